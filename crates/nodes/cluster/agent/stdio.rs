//! The agent's channel over standard input and output. The controller may be remote and may
//! disappear without closing it, so the agent also detects silence.
//!
//! In a virtual machine, the channel is a character device connected to the host (`CharDevice`).

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::{SFlag, fstat};
use nix::unistd::{dup2_stdin, dup2_stdout, read, write};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::time::MissedTickBehavior;

use crate::protocol::HEARTBEAT_PERIOD;

pub(super) type Read = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type Write = Box<dyn AsyncWrite + Send + Unpin>;

/// Takes over standard input and output as the channel, and redirects them so that no other output
/// corrupts it. They may be pipes, a socket or a character device.
pub(super) fn take_stdio_as_channel() -> io::Result<(Read, Write)> {
    let input = io::stdin().as_fd().try_clone_to_owned()?;
    let output = io::stdout().as_fd().try_clone_to_owned()?;
    dup2_stdin(std::fs::File::open("/dev/null")?)?;
    dup2_stdout(io::stderr())?;
    let half = |fd: OwnedFd| {
        let socket = StdUnixStream::from(fd);
        socket.set_nonblocking(true)?;
        UnixStream::from_std(socket)
    };
    let kind = SFlag::from_bits_truncate(fstat(&input)?.st_mode) & SFlag::S_IFMT;
    if kind == SFlag::S_IFSOCK {
        return Ok((Box::new(half(input)?), Box::new(half(output)?)));
    }
    if kind == SFlag::S_IFCHR {
        return Ok((
            Box::new(CharDevice::open(input)?),
            Box::new(CharDevice::open(output)?),
        ));
    }
    let input = pipe::Receiver::from_owned_fd(input)?;
    Ok((
        Box::new(input),
        Box::new(pipe::Sender::from_owned_fd(output)?),
    ))
}

/// A character device, on which a short read does not mean that no more data is ready.
struct CharDevice(AsyncFd<OwnedFd>);

impl CharDevice {
    fn open(device: OwnedFd) -> io::Result<CharDevice> {
        let flags = OFlag::from_bits_retain(fcntl(&device, FcntlArg::F_GETFL)?);
        fcntl(&device, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        // SAFETY: the device is owned, so that its descriptor stays open and the same while it is
        // registered.
        Ok(CharDevice(unsafe { AsyncFd::register(device) }?))
    }
}

impl AsyncRead for CharDevice {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let mut ready = ready!(self.0.poll_read_ready(context))?;
            let read = ready.try_io(|device| Ok(read(device, into.initialize_unfilled())?));
            if let Ok(read) = read {
                return Poll::Ready(read.map(|bytes| into.advance(bytes)));
            }
        }
    }
}

impl AsyncWrite for CharDevice {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut ready = ready!(self.0.poll_write_ready(context))?;
            if let Ok(written) = ready.try_io(|device| Ok(write(device, bytes)?)) {
                return Poll::Ready(written);
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// The number of missed heartbeats after which the controller is considered gone.
const MISSED_HEARTBEATS_MAX: u32 = 10;

/// Counts the heartbeat periods since the controller's last message.
#[derive(Debug, Default)]
pub(super) struct Watchdog(AtomicU32);

impl Watchdog {
    pub(super) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// Waits until the controller has been silent for too long. Time in which the agent could not
    /// run, as in a suspended guest, does not count.
    pub(super) async fn wait_until_expired(&self) {
        let mut ticks = tokio::time::interval(HEARTBEAT_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if self.0.fetch_add(1, Ordering::Relaxed) > MISSED_HEARTBEATS_MAX {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn watchdog_expires_after_ten_silent_seconds() {
        let watchdog = Watchdog::default();
        let reset = async {
            for _ in 0..30 {
                tokio::time::sleep(HEARTBEAT_PERIOD).await;
                watchdog.reset();
            }
            std::future::pending::<()>().await;
        };
        let began = tokio::time::Instant::now();
        tokio::select! {
            () = watchdog.wait_until_expired() => {}
            () = reset => {}
        }
        let lasted = began.elapsed().as_secs();
        assert!((40..43).contains(&lasted), "{lasted} s");
    }
}
