//! The switch: reads each frame that a node sends, applies the policy of its directed link, and
//! forwards it immediately or after a delay. It runs on the single thread of the sandbox's pid 1,
//! so a new matrix takes effect atomically between two frames.
//!
//! Frames come from packet sockets on the sandbox's ends of the nodes' virtual Ethernet pairs. Each
//! is preceded by a `virtio_net_hdr`, which keeps segmentation and checksums offloaded: a TCP
//! stream passes in pieces of up to 64 KiB, and no checksum is ever computed or broken.
//!
//! The matrix in effect when a frame is read applies to it. A broadcast or multicast frame is copied
//! to every other node, and each copy is subject to the policy of its own link (see `stations.rs`).
//! Loss is decided on arrival by a per-link random generator: the
//! same seed drops the same frames of a link, regardless of traffic on others. Delayed frames keep
//! their order within a link, with the exceptions in `link.rs`.
//!
//! A frame in flight when its link is partitioned is dropped when it is due. When a link's latency
//! is lowered, frames in flight arrive no later than a newly sent one. Otherwise they would hold
//! back later frames, and the latency would persist after the link was healed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::unistd::{read, write};
use random::Seed;

use super::gate::Gate;
use super::limits::{Admission, Limits};
use super::link::{Delivery, ETHERNET_HEAD_BYTES, Link, Schedule, is_probe, transport_ports};
use super::protocol::TapRequest;
use super::stations::MacTable;
use super::tap::{Response, Tap, VNET_HEAD_BYTES};
use crate::actions::Action;
use crate::actions::step::Direction;
use crate::clock::monotonic_ns;
use crate::journal::{self, Change};
use crate::links::{Applied, LinkCounters, LinkPolicy};
use crate::traffic::Traffic;

/// The largest offloaded segment that the kernel delivers, with room to spare.
const FRAME_BYTES_MAX: usize = 128 << 10;
/// The maximum number of frames forwarded from one node before other nodes and requests are served.
const FRAMES_AT_ONCE: usize = 32;

/// A frame in flight, ordered by due time and then by arrival.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct DelayedFrame {
    schedule: Schedule,
    sequence: u64,
    copies: usize,
    from: usize,
    to: usize,
    frame: Vec<u8>,
}

pub struct Switch {
    names: Vec<String>,
    seed: u64,
    ports: Vec<OwnedFd>,
    links: Vec<Link>,
    stations: MacTable,
    limits: Limits,
    taps: Vec<Option<Box<Tap>>>,
    gates: Vec<Gate>,
    /// The responses to tap requests that the event loop has yet to send.
    pub(super) responses: Vec<Response>,
    counters: LinkCounters,
    held: BinaryHeap<Reverse<DelayedFrame>>,
    sequence: u64,
    generation: u64,
    timer: TimerFd,
    buffer: Vec<u8>,
}

impl Switch {
    /// Creates a switch with one port per node and no impairments. The ports' devices must exist.
    pub fn new(names: Vec<String>, seed: u64, devices: &[String]) -> io::Result<Self> {
        let ports = devices
            .iter()
            .map(|name| open_port(name))
            .collect::<io::Result<Vec<_>>>()?;
        let n = names.len();
        let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
        Ok(Self {
            counters: LinkCounters::new(n),
            names,
            seed,
            ports,
            links: (0..n * n).map(|_| Link::default()).collect(),
            stations: MacTable::default(),
            limits: Limits::default(),
            taps: (0..n).map(|_| None).collect(),
            gates: (0..n).map(|_| Gate::default()).collect(),
            responses: Vec::new(),
            held: BinaryHeap::new(),
            sequence: 0,
            generation: 0,
            timer: TimerFd::new(ClockId::CLOCK_MONOTONIC, flags)?,
            buffer: vec![0; FRAME_BYTES_MAX],
        })
    }

    pub fn port_count(&self) -> usize {
        self.ports.len()
    }

    pub fn port(&self, index: usize) -> BorrowedFd<'_> {
        self.ports[index].as_fd()
    }

    /// The timer, which becomes readable when a delayed frame is due; then call
    /// [`Switch::deliver_due_frames`].
    pub fn timer(&self) -> BorrowedFd<'_> {
        self.timer.as_fd()
    }

    /// Replaces all link policies. Unlisted links become unimpaired.
    pub fn apply_policies(&mut self, impaired: &[(u16, u16, LinkPolicy)]) -> Applied {
        let n = self.names.len();
        let impaired = impaired
            .iter()
            .map(|&(from, to, policy)| (usize::from(from), usize::from(to), policy))
            .filter(|&(from, to, _)| from < n && to < n);
        let mut policies = vec![Vec::new(); n * n];
        for (from, to, policy) in impaired.clone() {
            policies[from * n + to].push(policy);
        }
        for (link, policies) in self.links.iter_mut().zip(policies) {
            link.set_policies(policies);
        }
        self.generation += 1;
        let at_ns = monotonic_ns();
        self.reschedule_delayed(at_ns);
        let named = impaired
            .map(|(from, to, policy)| (self.names[from].clone(), self.names[to].clone(), policy));
        journal::record(|| Change::Links(named.collect()));
        Applied {
            at_ns,
            first_ns: at_ns,
            generation: self.generation,
        }
    }

    /// Reschedules delayed frames so that none arrives later than a frame sent now. The order
    /// within a link is preserved.
    fn reschedule_delayed(&mut self, now_ns: u64) {
        let n = self.names.len();
        let mut held = std::mem::take(&mut self.held).into_vec();
        for Reverse(frame) in &mut held {
            let link = &mut self.links[frame.from * n + frame.to];
            link.reschedule_frame(&frame.frame[VNET_HEAD_BYTES..], &mut frame.schedule, now_ns);
        }
        self.held = held.into();
        if let Some(Reverse(next)) = self.held.peek() {
            self.arm_timer(next.schedule.due_ns);
        }
    }

    pub fn counters(&mut self) -> &LinkCounters {
        for (port, overruns) in self.ports.iter().zip(&mut self.counters.overruns) {
            *overruns += read_overruns(port).unwrap_or(0);
        }
        self.counters.at_ns = monotonic_ns();
        &self.counters
    }

    pub fn traffic(&self) -> Traffic {
        Traffic {
            nodes: self.ports.len(),
            links: self.links.iter().map(|link| link.traffic.clone()).collect(),
        }
    }

    /// Forwards the pending frames of one node, up to a limit.
    pub fn forward_pending_frames(&mut self, from: usize) {
        let mut buffer = std::mem::take(&mut self.buffer);
        for _ in 0..FRAMES_AT_ONCE {
            match read(&self.ports[from], &mut buffer) {
                Ok(len) if len >= VNET_HEAD_BYTES + ETHERNET_HEAD_BYTES => {
                    self.forward(from, &buffer[..len]);
                }
                Ok(_) => {}
                Err(Errno::EINTR) => {}
                Err(_) => break,
            }
        }
        self.buffer = buffer;
    }

    fn forward(&mut self, from: usize, frame: &[u8]) {
        let n = self.ports.len();
        let receiver = self
            .stations
            .unicast_receiver(from, &frame[VNET_HEAD_BYTES..], n);
        let receivers = receiver.map_or(0..n, |to| to..to + 1);
        for to in receivers.filter(|&to| to != from) {
            match self.limits.admit(to, frame) {
                Admission::Admitted => {}
                Admission::Dropped => continue,
                Admission::Refused(reset) => {
                    self.send(to, from, &reset);
                    continue;
                }
            }
            if !self.offer_to_tap(from, to, Direction::Request, frame)
                && !self.offer_to_tap(to, from, Direction::Reply, frame)
                && !self.gates[to].take_frame(from, frame, &mut self.responses)
            {
                self.send(from, to, frame);
            }
        }
    }

    /// Returns whether a tap on `node` has taken the frame.
    fn offer_to_tap(
        &mut self,
        node: usize,
        peer: usize,
        direction: Direction,
        frame: &[u8],
    ) -> bool {
        let Some(tap) = &mut self.taps[node] else {
            return false;
        };
        let is_taken = tap.take_frame(direction, (peer, &self.names[peer]), frame, monotonic_ns());
        self.flush_tap(node);
        is_taken
    }

    pub(super) fn handle_tap_request(&mut self, id: u64, node: usize, request: TapRequest) {
        if let TapRequest::Act(call) = &request
            && let Action::ConnectionLimit(limit) = call.action
        {
            let report = self.limits.run_stage(node, limit, call);
            return self.responses.push((id, Ok(serde_json::json!(report))));
        }
        match request {
            TapRequest::HoldNextReply => self.open_gate(node, Some(id)),
            TapRequest::PassReplies => {
                self.open_gate(node, None);
                self.responses.push((id, Ok(serde_json::Value::Null)));
            }
            request => {
                let tap = self.taps[node].get_or_insert_default();
                tap.handle(id, request, monotonic_ns());
                self.flush_tap(node);
            }
        }
    }

    fn open_gate(&mut self, node: usize, next: Option<u64>) {
        for (from, frame) in self.gates[node].open(next, &mut self.responses) {
            self.send(from, node, &frame);
        }
    }

    fn flush_tap(&mut self, node: usize) {
        let Some(tap) = &mut self.taps[node] else {
            return;
        };
        self.responses.append(&mut tap.responses);
        for (peer, direction, frame) in std::mem::take(&mut tap.frames) {
            match direction {
                Direction::Request => self.send(node, peer, &frame),
                Direction::Reply => {
                    if !self.gates[node].take_frame(peer, &frame, &mut self.responses) {
                        self.send(peer, node, &frame);
                    }
                }
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, frame: &[u8]) {
        let link = &mut self.links[from * self.ports.len() + to];
        if !is_probe(&frame[VNET_HEAD_BYTES..]) {
            link.traffic.sent += 1;
            link.traffic.packets += u64::from(transport_ports(&frame[VNET_HEAD_BYTES..]).is_some());
        }
        if link.is_passthrough() {
            self.deliver(from, to, frame);
            return;
        }
        let stream = || {
            let name = format!("{}>{}", self.names[from], self.names[to]);
            Seed::new(self.seed).named(&name).stream()
        };
        let admitted = link.admit_frame(&frame[VNET_HEAD_BYTES..], monotonic_ns(), stream);
        let Some(Delivery { copies, schedule }) = admitted else {
            self.counters.at_mut(from, to).dropped += 1;
            return;
        };
        let Some(schedule) = schedule else {
            (0..copies).for_each(|_| self.deliver(from, to, frame));
            return;
        };
        let due_ns = schedule.due_ns;
        self.counters.at_mut(from, to).held += 1;
        self.sequence += 1;
        let held = DelayedFrame {
            schedule,
            sequence: self.sequence,
            copies,
            from,
            to,
            frame: frame.to_vec(),
        };
        let first = self
            .held
            .peek()
            .is_none_or(|Reverse(next)| due_ns < next.schedule.due_ns);
        self.held.push(Reverse(held));
        if first {
            self.arm_timer(due_ns);
        }
    }

    fn deliver(&mut self, from: usize, to: usize, frame: &[u8]) {
        self.stations.learn(from, to, &frame[VNET_HEAD_BYTES..]);
        let sent = write(&self.ports[to], frame);
        let count = self.counters.at_mut(from, to);
        match sent {
            Ok(_) => {
                count.delivered += 1;
                count.bytes += (frame.len() - VNET_HEAD_BYTES) as u64;
            }
            Err(_) => count.overflowed += 1,
        }
    }

    /// Delivers the delayed frames that are due, unless their link has been partitioned.
    pub fn deliver_due_frames(&mut self) {
        // Reading resets the timer. Ignore failure: it may not have expired.
        let mut expirations = [0_u8; 8];
        let _ = read(&self.timer, &mut expirations);
        let n = self.ports.len();
        let now_ns = monotonic_ns();
        while let Some(Reverse(next)) = self.held.peek() {
            if next.schedule.due_ns > now_ns {
                let due_ns = next.schedule.due_ns;
                self.arm_timer(due_ns);
                return;
            }
            let Some(Reverse(held)) = self.held.pop() else {
                return;
            };
            let link = &mut self.links[held.from * n + held.to];
            self.counters.at_mut(held.from, held.to).held -= 1;
            if !link.release_due_frame(&held.frame[VNET_HEAD_BYTES..], held.schedule) {
                self.counters.at_mut(held.from, held.to).dropped += 1;
            } else {
                (0..held.copies).for_each(|_| self.deliver(held.from, held.to, &held.frame));
            }
        }
    }

    fn arm_timer(&self, due_ns: u64) {
        let at = TimeSpec::from_duration(Duration::from_nanos(due_ns.max(1)));
        let set = self.timer.set(
            Expiration::OneShot(at),
            TimerSetTimeFlags::TFD_TIMER_ABSTIME,
        );
        debug_assert!(set.is_ok(), "a timer accepts every time since boot");
    }
}

/// Opens a packet socket on a device, with an offload header on every frame.
pub fn open_port(device: &str) -> io::Result<OwnedFd> {
    let kind = libc::SOCK_RAW | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    // SAFETY: no pointers. Protocol 0 receives nothing until the socket is bound.
    let raw = unsafe { libc::socket(libc::AF_PACKET, kind, 0) };
    Errno::result(raw)?;
    // SAFETY: the descriptor is new and has no other owner.
    let socket = unsafe { OwnedFd::from_raw_fd(raw) };
    for option in [
        PACKET_VNET_HDR,
        libc::PACKET_IGNORE_OUTGOING,
        PACKET_QDISC_BYPASS,
    ] {
        set_socket_option(&socket, libc::SOL_PACKET, option, 1)?;
    }
    let buffer_bytes = 8 << 20;
    for (forced, plain) in [
        (libc::SO_RCVBUFFORCE, libc::SO_RCVBUF),
        (libc::SO_SNDBUFFORCE, libc::SO_SNDBUF),
    ] {
        // Only the host's root may exceed the buffer limit; other users get the maximum.
        if set_socket_option(&socket, libc::SOL_SOCKET, forced, buffer_bytes).is_err() {
            set_socket_option(&socket, libc::SOL_SOCKET, plain, buffer_bytes)?;
        }
    }
    let index = nix::net::if_::if_nametoindex(device)?;
    // SAFETY: `sockaddr_ll` is plain data, for which zero is a valid value.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = index as i32;
    let len = std::mem::size_of_val(&address) as u32;
    // SAFETY: the address is a `sockaddr_ll` of the given length and outlives the call.
    let bound = unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), len) };
    Errno::result(bound)?;
    Ok(socket)
}

/// Socket options for offload headers and for bypassing the qdisc (`linux/if_packet.h`).
const PACKET_VNET_HDR: i32 = 15;
const PACKET_QDISC_BYPASS: i32 = 20;

fn set_socket_option(socket: &OwnedFd, level: i32, option: i32, value: i32) -> io::Result<()> {
    let len = std::mem::size_of_val(&value) as u32;
    // SAFETY: the value is an integer of the given length and outlives the call.
    let set = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            option,
            (&raw const value).cast(),
            len,
        )
    };
    Errno::result(set)?;
    Ok(())
}

/// The number of frames that the kernel dropped on this socket since the last call.
fn read_overruns(socket: &OwnedFd) -> io::Result<u64> {
    // `struct tpacket_stats`: packets, drops.
    let mut statistics = [0_u32; 2];
    let mut len = std::mem::size_of_val(&statistics) as u32;
    let into = (&raw mut statistics).cast();
    // SAFETY: `len` is the size of the buffer that `into` points to.
    let got = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_PACKET,
            libc::PACKET_STATISTICS,
            into,
            &raw mut len,
        )
    };
    Errno::result(got)?;
    Ok(u64::from(statistics[1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delayed_frames_are_ordered_by_due_time_then_arrival() {
        let held = |due_ns, sequence| {
            Reverse(DelayedFrame {
                schedule: Schedule {
                    due_ns,
                    reordered: false,
                },
                sequence,
                copies: 1,
                from: 0,
                to: 1,
                frame: Vec::new(),
            })
        };
        let mut heap = BinaryHeap::from([held(5, 1), held(3, 2), held(3, 3), held(4, 4)]);
        let order: Vec<u64> =
            std::iter::from_fn(|| heap.pop().map(|Reverse(held)| held.sequence)).collect();
        assert_eq!(order, [2, 3, 4, 1]);
    }
}
