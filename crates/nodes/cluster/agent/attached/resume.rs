//! Makes the kernel resume a paused process when the agent exits, even by SIGKILL.

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

use nix::errno::Errno;

/// The `fcntl` command that chooses the signal of `O_ASYNC`.
const F_SETSIG: i32 = 10;

/// Sends SIGCONT to a process when it is closed: each socket signals the hang-up of the other.
pub(super) struct ResumeOnExit {
    _sockets: [UnixStream; 2],
}

impl ResumeOnExit {
    pub fn of(pid: i32) -> io::Result<ResumeOnExit> {
        let sockets: [UnixStream; 2] = UnixStream::pair()?.into();
        for socket in &sockets {
            for (command, value) in [
                (libc::F_SETOWN, pid),
                (F_SETSIG, libc::SIGCONT),
                (libc::F_SETFL, libc::O_ASYNC),
            ] {
                // SAFETY: the socket is open, and these commands take an integer.
                Errno::result(unsafe { libc::fcntl(socket.as_raw_fd(), command, value) })?;
            }
        }
        Ok(ResumeOnExit { _sockets: sockets })
    }
}
