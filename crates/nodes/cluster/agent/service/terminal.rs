//! Leads a service's output to its log through a pseudoterminal. Most runtimes buffer what they write
//! to a file, but send each line to a terminal at once.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt as _;

use nix::fcntl::OFlag;
use nix::pty::{grantpt, posix_openpt, ptsname_r, unlockpt};
use nix::sys::termios::{SetArg, cfmakeraw, tcgetattr, tcsetattr};

/// Returns the descriptor to which the service writes. A thread of the agent copies the output, so a
/// pause of the service does not hold back what it has written.
pub(super) fn leading_to(mut log: File) -> io::Result<OwnedFd> {
    let mut master = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC)?;
    grantpt(&master)?;
    unlockpt(&master)?;
    let terminal = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NOCTTY)
        .open(ptsname_r(&master)?)?;
    // Otherwise each line feed would gain a carriage return.
    let mut settings = tcgetattr(&terminal)?;
    cfmakeraw(&mut settings);
    tcsetattr(&terminal, SetArg::TCSANOW, &settings)?;
    // The copy ends with an error when the last process has closed the terminal.
    std::thread::Builder::new().spawn(move || io::copy(&mut master, &mut log))?;
    Ok(terminal.into())
}
