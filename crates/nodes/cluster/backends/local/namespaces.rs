//! Primitives that create and enter namespaces for the sandbox and its nodes. Callers are
//! single-threaded, so forking is safe.

use std::fs;
use std::io;
use std::os::fd::{BorrowedFd, FromRawFd, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getegid, geteuid};

use crate::emulation::step::{StepResult, step};

/// Makes the kernel kill this process when the thread that forked it exits.
///
/// # Errors
/// If the kernel refuses.
pub fn die_with_parent() -> io::Result<()> {
    Ok(prctl::set_pdeathsig(Signal::SIGKILL)?)
}

/// Takes over an inherited descriptor and keeps it from being inherited further.
pub(crate) fn adopt_inherited_fd(fd: i32) -> io::Result<OwnedFd> {
    // SAFETY: the descriptor was passed to this process for this purpose, and nothing else uses it.
    let owned = unsafe { OwnedFd::from_raw_fd(fd) };
    fcntl(&owned, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    Ok(owned)
}

/// Sets or clears close-on-exec on a descriptor.
pub(crate) fn set_fd_flags(channel: i32, flag: FdFlag) -> io::Result<()> {
    // SAFETY: callers pass a descriptor that this process has inherited and keeps open.
    let channel = unsafe { BorrowedFd::borrow_raw(channel) };
    fcntl(channel, FcntlArg::F_SETFD(flag))?;
    Ok(())
}

/// Enters new namespaces. An unprivileged user first becomes root of a user namespace; returns
/// whether that was necessary.
pub(super) fn enter_namespaces() -> StepResult<bool> {
    let flags = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWIPC;
    if geteuid().is_root() {
        match unshare(flags) {
            // Root without `CAP_SYS_ADMIN`, as in a container, may still create a user namespace.
            Err(Errno::EPERM) => {}
            result => return step("create namespaces", result).map(|()| false),
        }
    }
    enter_user_namespace()?;
    step("create namespaces", unshare(flags))?;
    Ok(true)
}

/// Becomes root of a new user namespace that maps only this user.
pub(super) fn enter_user_namespace() -> StepResult<()> {
    let (uid, gid) = (geteuid(), getegid());
    step(
        "create a user namespace",
        unshare(CloneFlags::CLONE_NEWUSER),
    )?;
    step("deny setgroups", fs::write("/proc/self/setgroups", "deny"))?;
    step(
        "map the user",
        fs::write("/proc/self/uid_map", format!("0 {uid} 1\n")),
    )?;
    step(
        "map the group",
        fs::write("/proc/self/gid_map", format!("0 {gid} 1\n")),
    )
}

/// Stops mounts from propagating to the host, and mounts a new `/proc`.
pub(crate) fn isolate_mounts() -> StepResult<()> {
    // Slave rather than private, so that the host's unmounts still propagate here.
    let none: Option<&str> = None;
    let slave = MsFlags::MS_SLAVE | MsFlags::MS_REC;
    step("isolate the mounts", mount(none, "/", none, slave, none))?;
    mount_proc()
}

/// Mounts the `/proc` of this process's pid namespace.
pub(super) fn mount_proc() -> StepResult<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let none: Option<&str> = None;
    step(
        "mount /proc",
        mount(Some("proc"), "/proc", Some("proc"), flags, none),
    )
}

/// `fork` into new namespaces; `None` in the child.
pub(crate) fn fork_into_namespaces(flags: u64) -> io::Result<Option<Pid>> {
    // SAFETY: `clone_args` is plain data, for which zero is a valid value.
    let mut args: libc::clone_args = unsafe { std::mem::zeroed() };
    args.flags = flags;
    args.exit_signal = libc::SIGCHLD as u64;
    let len = std::mem::size_of_val(&args);
    // SAFETY: the arguments outlive the call. Without CLONE_VM the child is a copy, as after fork,
    // and this process has one thread, so that no lock is held in the copy.
    let pid = unsafe { libc::syscall(libc::SYS_clone3, &raw const args, len) };
    let pid = Errno::result(pid)?;
    Ok((pid != 0).then(|| Pid::from_raw(pid as i32)))
}
