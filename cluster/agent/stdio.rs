//! The agent's channel over standard input and output. The controller may be remote and may
//! disappear without closing it, so the agent also detects silence.
//!
//! In a virtual machine, the channel is a character device connected to the host (`Port`).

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

/// Takes over standard input and output, so that nothing else gets in between: two pipes from a
/// container engine, a socket from others.
pub(super) fn take_over() -> io::Result<(Read, Write)> {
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
        return Ok((Box::new(Port::open(input)?), Box::new(Port::open(output)?)));
    }
    let input = pipe::Receiver::from_owned_fd(input)?;
    Ok((
        Box::new(input),
        Box::new(pipe::Sender::from_owned_fd(output)?),
    ))
}

/// A character device. It hands over what has come piece by piece, so that a short read does not
/// say, as it does for pipes and sockets, that nothing is left.
struct Port(AsyncFd<OwnedFd>);

impl Port {
    fn open(device: OwnedFd) -> io::Result<Port> {
        let flags = OFlag::from_bits_retain(fcntl(&device, FcntlArg::F_GETFL)?);
        fcntl(&device, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        // SAFETY: the device is owned, so that its descriptor stays open and the same while it is
        // registered.
        Ok(Port(unsafe { AsyncFd::register(device) }?))
    }
}

impl AsyncRead for Port {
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

impl AsyncWrite for Port {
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

/// After so many seconds without a word it is taken for gone.
const SILENT_BEATS: u32 = 10;

/// How long nothing was heard.
#[derive(Debug, Default)]
pub(super) struct Silence(AtomicU32);

impl Silence {
    pub(super) fn heard(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// Waits until the controller is gone. Time in which this process did not run does not count: a
    /// machine that slept has lost nobody.
    pub(super) async fn too_long(&self) {
        let mut ticks = tokio::time::interval(HEARTBEAT_PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if self.0.fetch_add(1, Ordering::Relaxed) > SILENT_BEATS {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_controller_is_gone_when_it_says_nothing_for_ten_seconds() {
        let silence = Silence::default();
        let heard = async {
            for _ in 0..30 {
                tokio::time::sleep(HEARTBEAT_PERIOD).await;
                silence.heard();
            }
            std::future::pending::<()>().await;
        };
        let began = tokio::time::Instant::now();
        tokio::select! {
            () = silence.too_long() => {}
            () = heard => {}
        }
        let lasted = began.elapsed().as_secs();
        assert!((40..43).contains(&lasted), "{lasted} s");
    }
}
