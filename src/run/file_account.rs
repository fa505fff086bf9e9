//! `schism file-account`: prints what one replica changes in the directory that the replicas share.
//!
//! `schism isolate` makes the kernel suspend each call that may replace, create, extend or remove a file, and
//! sends the listener here. Those calls go on unchanged, unless the run holds one. A pause then interrupts that
//! call, and the kernel repeats it when the replica wakes up, which makes it a late write.

mod calls;
mod changes;

use std::convert::Infallible;
use std::fs;
use std::io::{IoSlice, IoSliceMut};
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use anyhow::{Context as _, bail};
use cluster::seccomp::Listener;
use nix::errno::Errno;
use nix::libc::seccomp_notif;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use serde_json::json;

use self::calls::{FileCall, SELECTORS, SharedDir};
use self::changes::{Changes, now_s};
use super::accounts;

/// The file in which the controller names the form of the call to hold, and a number for that hold.
pub const HOLD_FILE: &str = "account.hold";
/// An abstract socket, of which each node has its own.
const SOCKET: &str = "schism-file-account";
const POLL_MS: u8 = 20;
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The way from a process that is about to become a replica to the account of its node.
pub(super) struct Connection {
    socket: UnixDatagram,
    dir: SharedDir,
}

impl Connection {
    /// `None` if this node keeps no such account.
    pub(super) fn open(original: &Path, scratch: &Path) -> Option<Connection> {
        let socket = UnixDatagram::unbound().ok()?;
        let address = SocketAddr::from_abstract_name(SOCKET).ok()?;
        socket.connect_addr(&address).ok()?;
        let dir = SharedDir::new(original, scratch);
        Some(Connection { socket, dir })
    }

    /// Puts this process, and all that it starts, under the account.
    pub(super) fn submit(self) -> anyhow::Result<()> {
        let listener = Listener::install(SELECTORS, 0)?;
        let dir = serde_json::to_vec(&self.dir)?;
        sendmsg::<()>(
            self.socket.as_raw_fd(),
            &[IoSlice::new(&dir)],
            &[ControlMessage::ScmRights(&[listener.0.as_raw_fd()])],
            MsgFlags::empty(),
            None,
        )?;
        Ok(())
    }
}

/// One start of the replica, with the processes that it has started.
struct Program {
    listener: Listener,
    dir: SharedDir,
    held: Option<HeldCall>,
}

struct HeldCall {
    /// The content of [`HOLD_FILE`] that asked for it.
    order: String,
    form: u32,
    since_s: f64,
    thread: u32,
    /// `None` once it is released, while the kernel has not repeated it yet.
    waiting: Option<seccomp_notif>,
}

struct Account {
    programs: Vec<Program>,
    changes: Changes,
    /// The latest order that has caught a call.
    last_order: String,
}

/// Keeps the account of the replica with this address until it is killed.
pub fn serve(address: IpAddr, has_appends: bool) -> anyhow::Result<Infallible> {
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?)?;
    let mut account = Account {
        programs: Vec::new(),
        changes: Changes::new(address, has_appends)?,
        last_order: String::new(),
    };
    accounts::append(&json!({ "ready": true }))?;
    loop {
        let events = account.wait(&socket)?;
        // A file that was closed before a call must be read before that call goes on.
        account.changes.report_closed_files()?;
        for index in (0..account.programs.len()).rev() {
            if events[index].contains(PollFlags::POLLIN) {
                if let Ok(notification) = account.programs[index].listener.receive() {
                    account.handle(index, notification)?;
                }
            } else if events[index].contains(PollFlags::POLLHUP) {
                account.programs.remove(index);
                continue;
            }
            account.release_if_due(index)?;
        }
        if events[events.len() - 1].contains(PollFlags::POLLIN) {
            account.programs.push(accept(&socket)?);
            account.changes.note_start();
        }
    }
}

fn accept(socket: &UnixDatagram) -> anyhow::Result<Program> {
    let mut bytes = vec![0; MESSAGE_BYTES_MAX];
    let mut space = nix::cmsg_space!(i32);
    let mut buffers = [IoSliceMut::new(&mut bytes)];
    let flags = MsgFlags::empty();
    let message = recvmsg::<()>(socket.as_raw_fd(), &mut buffers, Some(&mut space), flags)?;
    let Some(ControlMessageOwned::ScmRights(fds)) = message.cmsgs()?.next() else {
        bail!("a replica has sent no listener");
    };
    let length = message.bytes;
    Ok(Program {
        // SAFETY: the message has brought a new descriptor.
        listener: Listener(unsafe { OwnedFd::from_raw_fd(fds[0]) }),
        dir: serde_json::from_slice(&bytes[..length])?,
        held: None,
    })
}

fn current_order() -> String {
    fs::read_to_string(HOLD_FILE).unwrap_or_default()
}

impl Account {
    /// The events of each program, of the closed files, and of the socket.
    fn wait(&self, socket: &UnixDatagram) -> anyhow::Result<Vec<PollFlags>> {
        let listeners = self.programs.iter().map(|program| program.listener.as_fd());
        let all = listeners.chain([self.changes.as_fd(), socket.as_fd()]);
        let mut polled = Vec::from_iter(all.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
        let is_holding = self.programs.iter().any(|program| program.held.is_some());
        let timeout = if is_holding || self.changes.has_pending() {
            POLL_MS.into()
        } else {
            PollTimeout::NONE
        };
        match poll(&mut polled, timeout) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error).context("cannot wait for file calls"),
        }
        let events = polled.iter().map(PollFd::revents);
        Ok(Vec::from_iter(
            events.map(|it| it.unwrap_or(PollFlags::empty())),
        ))
    }

    fn handle(&mut self, index: usize, notification: seccomp_notif) -> anyhow::Result<()> {
        let program = &mut self.programs[index];
        let Some(call) = FileCall::decode(&notification, &program.dir) else {
            program.listener.resume(&notification);
            return Ok(());
        };
        self.changes.forget_draft(&call);
        let (form, order) = (call.form(), current_order());
        let is_repeat = |held: &mut HeldCall| held.thread == notification.pid && held.form == form;
        let repeated = program.held.take_if(is_repeat);
        let sent_s = repeated.as_ref().map_or_else(now_s, |held| held.since_s);
        let is_ordered = order.split(' ').next() == Some(&form.to_string());
        if is_ordered && (repeated.is_some() || order != self.last_order) {
            accounts::append(&json!({ "held": order }))?;
            self.last_order.clone_from(&order);
            program.held = Some(HeldCall {
                order,
                form,
                since_s: sent_s,
                thread: notification.pid,
                waiting: Some(notification),
            });
            return Ok(());
        }
        let prepared = self.changes.prepare(call, sent_s);
        if program.listener.resume(&notification) {
            self.changes.confirm(prepared)?;
        } else if let Some(held) = repeated {
            program.held = Some(held);
        }
        Ok(())
    }

    fn release_if_due(&mut self, index: usize) -> anyhow::Result<()> {
        let held = self.programs[index].held.as_mut();
        let released = held.filter(|held| held.order != current_order());
        match released.and_then(|held| held.waiting.take()) {
            Some(notification) => self.handle(index, notification),
            None => Ok(()),
        }
    }
}
