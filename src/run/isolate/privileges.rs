//! Takes away an isolated server's user, capabilities and inherited descriptors.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::libc::{self, c_ulong};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl::set_no_new_privs;
use nix::sys::stat::Mode;
use nix::unistd::{getegid, geteuid, write};

/// The server's user and group. Because it is not 0, `exec` clears the capabilities.
pub(super) const ID: u32 = 1000;

/// Enters a user namespace in which the caller is [`ID`]. `process` is its directory in `/proc`.
///
/// The namespace also denies access to `/proc/PID/root` of the node's other processes.
pub(super) fn change_user(process: &File) -> Result<()> {
    let files = [
        ("setgroups", "deny".to_owned()),
        ("uid_map", format!("{ID} {} 1", geteuid())),
        ("gid_map", format!("{ID} {} 1", getegid())),
    ];
    unshare(CloneFlags::CLONE_NEWUSER).context("cannot create a user namespace")?;
    for (name, content) in files {
        openat(process, name, OFlag::O_WRONLY, Mode::empty())
            .and_then(|file| write(file, content.as_bytes()))
            .with_context(|| format!("cannot write /proc/self/{name}"))?;
    }
    Ok(())
}

/// Lets only the standard streams survive `exec`.
pub(super) fn release_descriptors() -> Result<()> {
    // The host's `/dev/null` is on a writable mount, where `chmod /dev/stdin` would change it.
    let null = File::options().read(true).write(true).open("/dev/null")?;
    let device = null.metadata()?.rdev();
    for stream in 0..3 {
        if fs::metadata(format!("/dev/fd/{stream}"))?.rdev() == device {
            // SAFETY: the stream stays open, on the same device.
            Errno::result(unsafe { libc::dup2(null.as_raw_fd(), stream) })?;
        }
    }
    let flags = libc::CLOSE_RANGE_CLOEXEC;
    // SAFETY: the call only sets a flag, so every descriptor stays valid.
    Errno::result(unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, flags) })?;
    Ok(())
}

/// Ensures that no program gains a capability when it is executed.
pub(super) fn drop_all() -> Result<()> {
    for capability in 0..c_ulong::from(u64::BITS) {
        // SAFETY: the call takes only integers.
        match Errno::result(unsafe { libc::prctl(libc::PR_CAPBSET_DROP, capability) }) {
            // The kernel has no more capabilities.
            Err(Errno::EINVAL) => break,
            dropped => dropped?,
        };
    }
    Ok(set_no_new_privs()?)
}
