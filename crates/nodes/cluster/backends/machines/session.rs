//! An SSH session with one host. It has one channel at a time, and is never used concurrently.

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

/// The maximum number of buffered bytes in each direction.
const BUFFERED_BYTES_MAX: usize = 1 << 20;
/// `LIBSSH2_ERROR_EAGAIN`: the call would block.
const AGAIN: ErrorCode = ErrorCode::Session(-37);
/// Separates the output of the user's shell startup files from that of a command.
const OUTPUT_MARKER: &str = "schism-output-follows";

/// An authenticated SSH session, with a duplicate of its socket for polling.
pub(super) struct SshSession {
    session: Session,
    socket: OwnedFd,
    _proxy: Option<connect::Proxy>,
}

impl SshSession {
    /// Connects and authenticates to a host, through jump hosts if configured.
    pub(super) fn connect(machine: &Machine) -> Result<SshSession, SshError> {
        connect::log_in(&config::SshTarget::for_machine(machine)?, 0)
    }

    /// Runs a command to completion with this input. Returns whether it succeeded, and its output.
    pub(super) fn run(&self, command: &str, input: &[u8]) -> Result<(bool, String), SshError> {
        let mut channel = self.session.channel_session()?;
        // Merge both streams: reading only one to its end could deadlock.
        channel.handle_extended_data(ExtendedData::Merge)?;
        channel.exec(command)?;
        // Ignore write errors: a command that exits early reports its own error.
        let _ = channel.write_all(input);
        let _ = channel.send_eof();
        let mut output = Vec::new();
        channel.read_to_end(&mut output)?;
        channel.wait_eof()?;
        channel.close()?;
        channel.wait_close()?;
        // A command that was killed by a signal has the exit status 0.
        let is_done = channel.exit_status()? == 0 && channel.exit_signal()?.exit_signal.is_none();
        Ok((is_done, String::from_utf8_lossy(&output).trim().to_owned()))
    }

    /// Starts a command, and writes `input` to its standard input.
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

    /// Relays bytes between `channel` and the socket `local` until the remote side closes, and
    /// copies remote standard error to `errors`. With `expects_heartbeats`, a long silence is an
    /// error.
    pub(super) fn relay(
        &self,
        channel: &mut Channel,
        local: &UnixStream,
        errors: &mut dyn Write,
        expects_heartbeats: bool,
    ) -> Result<(), SshError> {
        self.session.set_blocking(false);
        local.set_nonblocking(true)?;
        let (mut out, mut back) = (Vec::new(), Vec::new());
        let (mut is_open, mut is_ended) = (true, false);
        let mut buffer = vec![0; 64 << 10];
        let mut received_ns = monotonic_ns();
        loop {
            let mut moved = 0;
            if back.len() < BUFFERED_BYTES_MAX {
                let len = none_if_would_block(channel.read(&mut buffer))?.unwrap_or(0);
                back.extend_from_slice(&buffer[..len]);
                moved += len;
            }
            let len = none_if_would_block(channel.stderr().read(&mut buffer))?.unwrap_or(0);
            errors.write_all(&buffer[..len])?;
            moved += len;
            if moved > 0 {
                received_ns = monotonic_ns();
            }
            if !back.is_empty() {
                // Discard the data if the local side has closed.
                let len = none_if_would_block((&*local).write(&back)).unwrap_or(Some(back.len()));
                back.drain(..len.unwrap_or(0));
                moved += len.unwrap_or(0);
            }
            if channel.eof() && back.is_empty() {
                return Ok(());
            }
            if is_open && out.len() < BUFFERED_BYTES_MAX {
                let len = none_if_would_block((&*local).read(&mut buffer)).unwrap_or(Some(0));
                is_open = len != Some(0);
                out.extend_from_slice(&buffer[..len.unwrap_or(0)]);
                moved += len.unwrap_or(0);
            }
            if !out.is_empty() {
                let len = none_if_would_block(channel.write(&out))?.unwrap_or(0);
                out.drain(..len);
                moved += len;
            } else if !is_open && !is_ended {
                match channel.send_eof() {
                    Err(error) if error.code() == AGAIN => {}
                    ended => ended.map(|()| is_ended = true)?,
                }
            }
            if moved == 0 {
                if expects_heartbeats && monotonic_ns() - received_ns > SILENT_MAX_NS {
                    return Err(SshError::Silent);
                }
                let has_room = (
                    out.len() < BUFFERED_BYTES_MAX,
                    back.len() < BUFFERED_BYTES_MAX,
                );
                self.poll_sockets(local, is_open && has_room.0, has_room.1, !back.is_empty())?;
            }
        }
    }

    /// Waits up to a second until either socket is ready.
    fn poll_sockets(
        &self,
        local: &UnixStream,
        read: bool,
        read_remote: bool,
        write: bool,
    ) -> io::Result<()> {
        let flag = |wanted: bool, flag: PollFlags| if wanted { flag } else { PollFlags::empty() };
        let blocked = self.session.block_directions();
        let sends = matches!(blocked, BlockDirections::Outbound | BlockDirections::Both);
        let remote_events = flag(read_remote, PollFlags::POLLIN) | flag(sends, PollFlags::POLLOUT);
        let local_events = flag(read, PollFlags::POLLIN) | flag(write, PollFlags::POLLOUT);
        let mut fds = vec![PollFd::new(self.socket.as_fd(), remote_events)];
        // Without events to wait for, a closed socket would make `poll` return at once.
        if !local_events.is_empty() {
            fds.push(PollFd::new(local.as_fd(), local_events));
        }
        match poll(&mut fds, PollTimeout::from(1000_u16)) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn none_if_would_block<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}
