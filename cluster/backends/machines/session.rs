//! One ssh session with one machine. A session is never used by two threads at once, and has one
//! channel at a time.

mod auth;
mod config;
mod connect;
mod error;
mod host_keys;

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
pub(super) use ssh2::Channel;
use ssh2::{BlockDirections, ErrorCode, ExtendedData, Session};

use self::error::SILENT_MAX_NS;
pub(super) use self::error::SshError;
use crate::clock::monotonic_ns;
use crate::spec::Machine;

/// How much waits in memory for a side that is slow.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// What libssh2 says when it would wait.
const AGAIN: ErrorCode = ErrorCode::Session(-37);
/// Separates the output of the user's shell startup files from that of a command.
const OUTPUT_MARKER: &str = "schism-output-follows";

/// A session, and its socket once more to wait for it.
pub(super) struct Login {
    session: Session,
    socket: OwnedFd,
    _proxy: Option<connect::Proxy>,
}

impl Login {
    /// Logs in on a machine, by way of others if need be.
    pub(super) fn to(machine: &Machine) -> Result<Login, SshError> {
        connect::log_in(&config::Target::of(machine)?, 0)
    }

    /// Runs a command to its end with this input; whether it succeeded, and what it said.
    pub(super) fn run(&self, command: &str, input: &[u8]) -> Result<(bool, String), SshError> {
        let mut channel = self.session.channel_session()?;
        // Both streams as one: whoever reads one of two to its end may wait for ever.
        channel.handle_extended_data(ExtendedData::Merge)?;
        channel.exec(command)?;
        // One that ends early says why.
        let _ = channel.write_all(input);
        let _ = channel.send_eof();
        let mut said = Vec::new();
        channel.read_to_end(&mut said)?;
        channel.wait_eof()?;
        channel.close()?;
        channel.wait_close()?;
        // What a signal ended has the status 0.
        let is_done = channel.exit_status()? == 0 && channel.exit_signal()?.exit_signal.is_none();
        Ok((is_done, String::from_utf8_lossy(&said).trim().to_owned()))
    }

    /// Starts a command whose input begins so.
    pub(super) fn start(&self, command: &str, input: &[&[u8]]) -> Result<Channel, SshError> {
        let mut channel = self.session.channel_session()?;
        channel.exec(&format!("echo {OUTPUT_MARKER} && exec {command}"))?;
        let (marker, mut skipped) = (format!("{OUTPUT_MARKER}\n"), Vec::new());
        while !skipped.ends_with(marker.as_bytes()) {
            let mut byte = [0];
            channel.read_exact(&mut byte)?;
            skipped.extend(byte);
        }
        for part in input {
            channel.write_all(part)?;
        }
        Ok(channel)
    }

    /// Carries bytes between a channel and a socket until the far side has ended. What comes on its
    /// standard error is written there. A side that is always heard may be lost.
    pub(super) fn carry(
        &self,
        channel: &mut Channel,
        near: &UnixStream,
        errors: &mut dyn Write,
        is_always_heard: bool,
    ) -> Result<(), SshError> {
        self.session.set_blocking(false);
        near.set_nonblocking(true)?;
        let (mut out, mut back) = (Vec::new(), Vec::new());
        let (mut is_open, mut is_ended) = (true, false);
        let mut buffer = vec![0; 64 << 10];
        let mut heard_ns = monotonic_ns();
        loop {
            let mut moved = 0;
            if back.len() < WAITING_BYTES_MAX {
                let len = ready(channel.read(&mut buffer))?.unwrap_or(0);
                back.extend_from_slice(&buffer[..len]);
                moved += len;
            }
            let len = ready(channel.stderr().read(&mut buffer))?.unwrap_or(0);
            errors.write_all(&buffer[..len])?;
            moved += len;
            if moved > 0 {
                heard_ns = monotonic_ns();
            }
            if !back.is_empty() {
                // A near side that has gone wants nothing more.
                let len = ready((&*near).write(&back)).unwrap_or(Some(back.len()));
                back.drain(..len.unwrap_or(0));
                moved += len.unwrap_or(0);
            }
            if channel.eof() && back.is_empty() {
                return Ok(());
            }
            if is_open && out.len() < WAITING_BYTES_MAX {
                let len = ready((&*near).read(&mut buffer)).unwrap_or(Some(0));
                is_open = len != Some(0);
                out.extend_from_slice(&buffer[..len.unwrap_or(0)]);
                moved += len.unwrap_or(0);
            }
            if !out.is_empty() {
                let len = ready(channel.write(&out))?.unwrap_or(0);
                out.drain(..len);
                moved += len;
            } else if !is_open && !is_ended {
                match channel.send_eof() {
                    Err(error) if error.code() == AGAIN => {}
                    ended => ended.map(|()| is_ended = true)?,
                }
            }
            if moved == 0 {
                if is_always_heard && monotonic_ns() - heard_ns > SILENT_MAX_NS {
                    return Err(SshError::Silent);
                }
                let has_room = (
                    out.len() < WAITING_BYTES_MAX,
                    back.len() < WAITING_BYTES_MAX,
                );
                self.wait(near, is_open && has_room.0, has_room.1, !back.is_empty())?;
            }
        }
    }

    /// Waits until something can go on.
    fn wait(&self, near: &UnixStream, read: bool, hear: bool, write: bool) -> io::Result<()> {
        let flag = |wanted: bool, flag: PollFlags| if wanted { flag } else { PollFlags::empty() };
        let blocked = self.session.block_directions();
        let sends = matches!(blocked, BlockDirections::Outbound | BlockDirections::Both);
        let far = flag(hear, PollFlags::POLLIN) | flag(sends, PollFlags::POLLOUT);
        let here = flag(read, PollFlags::POLLIN) | flag(write, PollFlags::POLLOUT);
        let mut fds = vec![PollFd::new(self.socket.as_fd(), far)];
        // One that is closed would be reported again and again.
        if !here.is_empty() {
            fds.push(PollFd::new(near.as_fd(), here));
        }
        match poll(&mut fds, PollTimeout::from(1000_u16)) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// `None` where it would have to be waited for.
fn ready<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}
