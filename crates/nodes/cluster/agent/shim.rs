//! The shim: a small process between the agent and each service. As the service's subreaper it
//! makes the process tree exact: its descendants are all of the service's processes and no others,
//! including those that were orphaned, left their session or cleared their environment.
//!
//! ```text
//! agent -- shim -- main process -- children
//!            `---- orphans
//! ```
//!
//! The shim is a fork of the agent that never calls `exec`. It closes inherited descriptors, writes
//! two records to a pipe (the main process's pid, then its wait status) and exits when it has no
//! descendants left, which closes the pipe.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, OsString};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::ptr;

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::unistd::pipe2;

use crate::backends::containers::init::container::Container;
use crate::backends::containers::init::user::Identity;
use crate::error::{Refusal, RefusalKind};

/// Environment variables that are the same for every program.
pub(crate) const FIXED_ENV: &[(&str, &str)] = &[("LANG", "C.UTF-8"), ("TZ", "UTC")];

/// A program with its `execve` arguments prebuilt, so that nothing is allocated after the fork.
pub(super) struct Program {
    path: CString,
    argv: Vec<CString>,
    envp: Vec<CString>,
    /// Whether the program is part of the harness, like a client, and so is root in a container.
    pub is_harness: bool,
}

impl Program {
    /// Resolves the executable and builds the `argv` and `envp` strings.
    pub(super) fn new(argv: &[String], env: &[(String, String)]) -> Result<Self, Refusal> {
        let cannot = |what: &str| Refusal::new(RefusalKind::CannotStart, what);
        let name = argv.first().ok_or_else(|| cannot("the command is empty"))?;
        let c_string = |bytes: Vec<u8>| {
            CString::new(bytes)
                .map_err(|_| cannot("NUL byte in an argument or environment variable"))
        };
        let own = ["PATH", "HOME"]
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name)?)));
        let fixed = FIXED_ENV.iter().map(|&(name, value)| (name, value.into()));
        let mut variables: BTreeMap<&str, OsString> = own.chain(fixed).collect();
        let image = Container::current().into_iter().flat_map(Container::env);
        variables.extend(image.map(|(name, value)| (name, value.into())));
        variables.extend(
            env.iter()
                .map(|(name, value)| (name.as_str(), value.into())),
        );
        let argv = argv.iter().cloned().map(String::into_bytes);
        let envp = variables
            .into_iter()
            .map(|(name, value)| [name.as_bytes(), value.as_bytes()].join(&b'='));
        Ok(Self {
            is_harness: false,
            path: find_executable(name)?,
            argv: argv.map(c_string).collect::<Result<_, _>>()?,
            envp: envp.map(c_string).collect::<Result<_, _>>()?,
        })
    }
}

/// Looks a program up as `execvp` would.
fn find_executable(name: &str) -> Result<CString, Refusal> {
    let found = which::which(name).ok();
    let missing = || {
        let message = format!("cannot find executable `{name}` on this node");
        Refusal::new(RefusalKind::CannotStart, message)
    };
    let found = found.ok_or_else(missing)?;
    CString::new(found.as_os_str().as_bytes()).map_err(|_| missing())
}

pub(super) struct Stdio {
    pub stdin: OwnedFd,
    pub stdout: OwnedFd,
    pub stderr: OwnedFd,
}

/// The shim and main process of a started service.
pub(super) struct ServiceProcess {
    /// The shim's pid: the root of the process tree, but not part of the service.
    pub shim: i32,
    pub pid: i32,
    /// A pipe with the main process's 4-byte wait status. It closes when all have exited.
    pub status: OwnedFd,
}

/// Forks the shim, which forks the service. Returns once the service has called `exec`.
pub(super) fn launch(program: &Program, stdio: Stdio) -> Result<ServiceProcess, Refusal> {
    let identity = Container::current().map(|container| {
        if program.is_harness {
            Ok(Identity::Harness)
        } else {
            container.prepare_service_identity()
        }
    });
    let identity = identity
        .transpose()
        .map_err(Refusal::io("give the node's files to the image's USER"))?;
    let pipe =
        || pipe2(OFlag::O_CLOEXEC).map_err(|error| Refusal::io("create a pipe")(error.into()));
    let (status, status_out) = pipe()?;
    let (failure, failure_out) = pipe()?;
    let pointers = |strings: &[CString]| -> Vec<*const libc::c_char> {
        let pointers = strings.iter().map(|string| string.as_ptr());
        pointers.chain([ptr::null()]).collect()
    };
    let exec = Exec {
        identity,
        path: &program.path,
        argv: &pointers(&program.argv),
        envp: &pointers(&program.envp),
        fds: [
            stdio.stdin.as_raw_fd(),
            stdio.stdout.as_raw_fd(),
            stdio.stderr.as_raw_fd(),
            status_out.as_raw_fd(),
            failure_out.as_raw_fd(),
        ],
    };
    // SAFETY: the child calls `become_shim` at once, which makes system calls only: it does not
    // allocate, lock or unwind, and so does not care what other threads held at the fork.
    let shim = match unsafe { raw_fork() } {
        // SAFETY: this is the forked child, which owns nothing that needs cleanup.
        0 => unsafe { become_shim(&exec) },
        pid => Errno::result(pid).map_err(|error| Refusal::io("fork")(error.into()))?,
    };
    drop((stdio, status_out, failure_out));
    let mut status = File::from(status);
    let mut pid = [0; 4];
    status
        .read_exact(&mut pid)
        .map_err(Refusal::io("read the status of a new process"))?;
    let mut errno = Vec::new();
    File::from(failure)
        .read_to_end(&mut errno)
        .map_err(Refusal::io("read the status of a new process"))?;
    if let Ok(errno) = errno.try_into().map(i32::from_ne_bytes) {
        let error = io::Error::from_raw_os_error(errno);
        let message = format!("cannot execute {}: {error}", program.path.to_string_lossy());
        return Err(Refusal::new(RefusalKind::CannotStart, message));
    }
    Ok(ServiceProcess {
        shim,
        pid: i32::from_ne_bytes(pid),
        status: status.into(),
    })
}

/// The arguments of the shim and the service, all allocated before the fork.
struct Exec<'a> {
    identity: Option<Identity<'a>>,
    path: &'a CStr,
    argv: &'a [*const libc::c_char],
    envp: &'a [*const libc::c_char],
    /// Standard input, output and error; the pipes for status and for a failed execution.
    fds: [i32; 5],
}

const STATUS_FD: i32 = 3;
const FAILURE_FD: i32 = 4;

/// Forks without the C library's handlers.
///
/// # Safety
/// The child must restrict itself to system calls: locks may be held by threads it does not have.
unsafe fn raw_fork() -> i32 {
    // SAFETY: without flags this is plain fork; no memory is shared and no pointer is passed.
    unsafe { libc::syscall(libc::SYS_clone, libc::SIGCHLD, 0, 0, 0, 0) as i32 }
}

/// The shim's main function: forks the service and reaps its descendants.
///
/// # Safety
/// Only in the child of a fork: it replaces the process's descriptors and never returns.
unsafe fn become_shim(exec: &Exec<'_>) -> ! {
    // SAFETY: system calls on descriptors, signal sets and buffers that live on this stack or were
    // made before the fork. Nothing here allocates, locks or unwinds.
    unsafe {
        let name = c"schism-shim";
        libc::prctl(libc::PR_SET_NAME, name.as_ptr());
        libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1);
        libc::setsid();
        // A service that signals everything it sees must not hit the shim.
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const all, ptr::null_mut());
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        // Move the descriptors above the target range first, so that `dup2` clobbers none.
        let mut high = [0; 5];
        for (at, fd) in exec.fds.into_iter().enumerate() {
            high[at] = libc::fcntl(fd, libc::F_DUPFD, 16);
        }
        for (at, fd) in high.into_iter().enumerate() {
            libc::dup2(fd, at as i32);
        }
        libc::close_range(FAILURE_FD as u32 + 1, u32::MAX, 0);
        let main = raw_fork();
        if main == 0 {
            become_service(exec);
        }
        // The service's standard descriptors must close when the service closes them.
        libc::close_range(0, 2, 0);
        libc::close(FAILURE_FD);
        libc::write(STATUS_FD, (&raw const main).cast(), 4);
        loop {
            let mut status = 0;
            let pid = libc::waitpid(-1, &raw mut status, 0);
            if pid == main {
                libc::write(STATUS_FD, (&raw const status).cast(), 4);
            } else if pid < 0 && *libc::__errno_location() != libc::EINTR {
                libc::_exit(0);
            }
        }
    }
}

/// Executes the service, or writes `errno` to the failure pipe.
///
/// # Safety
/// The same requirements as for [`become_shim`] apply.
unsafe fn become_service(exec: &Exec<'_>) -> ! {
    // SAFETY: as in `become_shim`; the pointers end with null and point to strings that the parent
    // made before the fork.
    unsafe {
        libc::close(STATUS_FD);
        libc::fcntl(FAILURE_FD, libc::F_SETFD, libc::FD_CLOEXEC);
        libc::setsid();
        // The Rust runtime ignores SIGPIPE, and that disposition survives `exec`.
        libc::signal(libc::SIGPIPE, libc::SIG_DFL);
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, ptr::null_mut());
        if exec
            .identity
            .is_none_or(|identity| identity.assume().is_ok())
        {
            libc::execve(exec.path.as_ptr(), exec.argv.as_ptr(), exec.envp.as_ptr());
        }
        let errno = *libc::__errno_location();
        libc::write(FAILURE_FD, (&raw const errno).cast(), 4);
        libc::_exit(127)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_controllers_environment_is_not_inherited() {
        // Cargo sets it for every test.
        assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
        let given = [("PATH", "/x"), ("HOME", "/y"), ("MORE", "z")];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let program = Program::new(&["sh".to_owned()], &given).unwrap();
        let variables = program.envp.iter().map(|variable| variable.to_bytes());
        let expected: [&[u8]; 5] = [
            b"HOME=/y",
            b"LANG=C.UTF-8",
            b"MORE=z",
            b"PATH=/x",
            b"TZ=UTC",
        ];
        assert!(variables.eq(expected));
    }

    #[test]
    fn programs_are_resolved_like_execvp() {
        let program = |argv: &[&str]| {
            let argv: Vec<String> = argv.iter().map(|&arg| arg.to_owned()).collect();
            Program::new(&argv, &[("PATH".to_owned(), "/x".to_owned())])
        };
        let shell = program(&["sh", "-c", "true"]).unwrap();
        assert!(shell.path.to_bytes().ends_with(b"/sh"));
        for bad in [&["no-such-program"][..], &["/etc/passwd"], &["/"], &[]] {
            let refusal = program(bad).err().unwrap();
            assert_eq!(refusal.kind, RefusalKind::CannotStart, "{bad:?}");
        }
    }
}
