//! The control channel and event loop of the switch process. It uses no async runtime or threads,
//! so a process that forks nodes can also run the switch.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use bytes::{Bytes, BytesMut};
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::unistd::{read, write};
use serde::de::DeserializeOwned;

use super::protocol::SwitchRequest;
use super::step::{StepError, StepResult, step};
use super::switch::Switch;
use crate::envelope::{FromPeer, ToPeer};
use crate::frame::Frame;

/// The channel to the controller: a socket, or two pipes.
pub struct ControlChannel {
    input: OwnedFd,
    output: OwnedFd,
    read: BytesMut,
}

impl ControlChannel {
    pub fn new(input: OwnedFd, output: OwnedFd) -> io::Result<ControlChannel> {
        for fd in [&input, &output] {
            let flags = OFlag::from_bits_retain(fcntl(fd, FcntlArg::F_GETFL)?);
            fcntl(fd, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        }
        Ok(ControlChannel {
            input,
            output,
            read: BytesMut::new(),
        })
    }

    /// Waits for the next request. Exits the process if the channel is closed.
    pub fn next_request<T: DeserializeOwned>(&mut self) -> StepResult<(u64, T)> {
        loop {
            if let Some(request) = self.try_next_request()? {
                return Ok(request);
            }
            step(
                "wait for a request",
                wait_for_fd(&self.input, PollFlags::POLLIN),
            )?;
        }
    }

    /// The next request, if one has arrived.
    fn try_next_request<T: DeserializeOwned>(&mut self) -> StepResult<Option<(u64, T)>> {
        let mut buffer = vec![0_u8; 64 << 10];
        loop {
            if let Some(frame) = step("read a request", Frame::decode(&mut self.read))? {
                let Frame::Message { json, .. } = frame else {
                    return Err(StepError::NoRequest);
                };
                let message: ToPeer<T> = step("read a request", serde_json::from_slice(&json))?;
                return Ok(Some((message.id, message.call)));
            }
            match read(&self.input, &mut buffer) {
                Ok(0) | Err(Errno::ECONNRESET) => std::process::exit(0),
                Ok(len) => self.read.extend_from_slice(&buffer[..len]),
                Err(Errno::EAGAIN) => return Ok(None),
                Err(Errno::EINTR) => {}
                Err(error) => return step("read the control channel", Err(error)),
            }
        }
    }

    /// Sends an encoded [`FromPeer`] message.
    pub fn send(&self, json: Vec<u8>) -> StepResult<()> {
        let mut bytes = BytesMut::new();
        let blob = Bytes::new();
        Frame::Message {
            json: json.into(),
            blob,
        }
        .encode(&mut bytes);
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            match write(&self.output, rest) {
                Ok(len) => rest = &rest[len..],
                Err(Errno::EINTR) => {}
                Err(Errno::EAGAIN) => {
                    step("answer", wait_for_fd(&self.output, PollFlags::POLLOUT))?
                }
                Err(error) => return step("answer", Err(error)),
            }
        }
        Ok(())
    }
}

fn wait_for_fd(fd: &OwnedFd, event: PollFlags) -> Result<(), Errno> {
    match poll(&mut [PollFd::new(fd.as_fd(), event)], PollTimeout::NONE) {
        Ok(_) | Err(Errno::EINTR) => Ok(()),
        Err(error) => Err(error),
    }
}

/// An additional event source for the switch's event loop.
pub struct EventSource<'a> {
    pub event: BorrowedFd<'a>,
    pub act: &'a mut dyn FnMut() -> StepResult<()>,
}

/// Handles incoming frames, delayed frames that are due, and requests. Returns only on an error.
pub fn run_switch_loop(
    control: &mut ControlChannel,
    mut switch: Switch,
    mut extra: Option<EventSource<'_>>,
) -> StepResult<()> {
    let n = switch.port_count() as u64;
    let (timer_key, control_key, extra_key) = (n, n + 1, n + 2);
    let epoll = step(
        "create an epoll instance",
        Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC),
    )?;
    let watch = |fd: BorrowedFd<'_>, key: u64| {
        step(
            "watch a descriptor",
            epoll.add(fd, EpollEvent::new(EpollFlags::EPOLLIN, key)),
        )
    };
    for port in 0..switch.port_count() {
        watch(switch.port(port), port as u64)?;
    }
    watch(switch.timer(), timer_key)?;
    watch(control.input.as_fd(), control_key)?;
    if let Some(extra) = &extra {
        watch(extra.event, extra_key)?;
    }
    raise_scheduling_priority();
    let mut events = [EpollEvent::empty(); 64];
    loop {
        let ready = match epoll.wait(&mut events, EpollTimeout::NONE) {
            Ok(ready) => ready,
            Err(Errno::EINTR) => continue,
            Err(error) => return step("wait", Err(error)),
        };
        let keys = || events[..ready].iter().map(EpollEvent::data);
        // Handle requests first, so that a new matrix does not wait behind frames.
        if keys().any(|key| key == control_key) {
            while let Some((id, request)) = control.try_next_request()? {
                control.send(match request {
                    SwitchRequest::Apply { links } => {
                        FromPeer::encode_response(id, Ok(switch.apply_policies(&links)))
                    }
                    SwitchRequest::Tap { node, request } => {
                        switch.handle_tap_request(id, node, request);
                        continue;
                    }
                    SwitchRequest::Counters => FromPeer::encode_response(id, Ok(switch.counters())),
                    SwitchRequest::Traffic => FromPeer::encode_response(id, Ok(switch.traffic())),
                })?;
            }
        }
        for key in keys() {
            if key < n {
                switch.forward_pending_frames(key as usize);
            } else if key == timer_key {
                switch.deliver_due_frames();
            } else if key == extra_key
                && let Some(extra) = &mut extra
            {
                (extra.act)()?;
            }
        }
        for (id, result) in switch.responses.drain(..) {
            control.send(FromPeer::encode_response(id, result))?;
        }
    }
}

/// The scheduler time slice that the switch requests: it forwards a few frames and waits again.
const SLICE_NS: u64 = 100_000;

/// Requests a short time slice and, if permitted, a higher priority, because the nodes compete with
/// the switch for CPUs. The nodes already exist and do not inherit it. If the kernel refuses,
/// latency varies more under load.
fn raise_scheduling_priority() {
    // SAFETY: `sched_attr` is plain data, for which zero is a valid value: the ordinary policy.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    attributes.size = std::mem::size_of_val(&attributes) as u32;
    attributes.sched_runtime = SLICE_NS;
    for nice in [-10, 0] {
        attributes.sched_nice = nice;
        // SAFETY: the attributes outlive the call; 0 is this thread, and there are no flags.
        let granted =
            unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
        if granted == 0 {
            return;
        }
    }
}
