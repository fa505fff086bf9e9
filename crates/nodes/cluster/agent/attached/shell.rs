//! Runs scripts in a chosen mount namespace. Unlike a node's other programs, they have no shim and
//! what they start in the host's namespace outlives the node.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;

use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::unistd::{Pid, setsid};

use crate::agent::files::output_tail;
use crate::error::Refusal;
use crate::protocol::{CommandOutput, Exit, ShellCommand};

/// A shell wrapper that reports the exit status on a socket, because the agent may reap the process
/// first. The script is not an argument, so that `pgrep -f` in it does not match its own shell.
const WRAPPER: &str = r#"/bin/sh -ec 'eval "unset SCRIPT; $SCRIPT"' </dev/null; echo $? >&0"#;

/// Runs scripts in one mount namespace, which it keeps alive.
#[derive(Clone)]
pub(super) struct Shell(Arc<File>);

impl Shell {
    pub(super) fn in_mount_namespace_of(pid: Pid) -> Result<Shell, Refusal> {
        let path = format!("/proc/{pid}/ns/mnt");
        let namespace = File::open(&path).map_err(Refusal::io(format!("open {path}")))?;
        Ok(Shell(Arc::new(namespace)))
    }

    pub(super) fn processes(&self) -> io::Result<Vec<i32>> {
        let namespace = self.0.metadata()?.ino();
        let members = fs::read_dir("/proc")?.flatten().filter_map(|entry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            (fs::metadata(entry.path().join("ns/mnt")).ok()?.ino() == namespace).then_some(pid)
        });
        Ok(members.collect())
    }

    /// Runs a script in `/`, and kills its process group on timeout.
    pub(super) fn run(&self, command: &ShellCommand) -> io::Result<CommandOutput> {
        let (stdout, stderr) = (tempfile::tempfile()?, tempfile::tempfile()?);
        let (status, theirs) = UnixStream::pair()?;
        status.set_read_timeout(Some(command.timeout))?;
        let mut child = self
            .wrapper_command(command)
            .stdin(OwnedFd::from(theirs))
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?)
            .spawn()?;
        let mut line = String::new();
        let timed_out = BufReader::new(status).read_line(&mut line).is_err();
        if timed_out {
            let _ = killpg(Pid::from_raw(child.id() as i32), Signal::SIGKILL);
        }
        let _ = child.wait();
        if timed_out {
            return Err(io::Error::other(format!(
                "timed out after {:?}",
                command.timeout
            )));
        }
        let code = line.trim().parse();
        Ok(CommandOutput {
            exit: Exit::Code(code.map_err(|_| io::Error::other("its shell was killed"))?),
            stdout: output_tail(&stdout)?,
            stderr: output_tail(&stderr)?,
        })
    }

    #[expect(clippy::disallowed_methods, reason = "the agent starts this process")]
    fn wrapper_command(&self, command: &ShellCommand) -> Command {
        let inherited = ["PATH", "HOME"]
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name)?)));
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", WRAPPER])
            .env_clear()
            .envs(inherited)
            .envs(command.env.iter().cloned());
        shell.env("SCRIPT", &command.script);
        let namespace = Arc::clone(&self.0);
        // SAFETY: the closure only makes system calls.
        unsafe {
            shell.pre_exec(move || {
                setns(&*namespace, CloneFlags::CLONE_NEWNS)?;
                setsid()?;
                Ok(SigSet::empty().thread_set_mask()?)
            });
        }
        shell
    }
}
