//! Route netlink, as much of it as a cluster needs: pairs of virtual Ethernet devices, addresses,
//! routes and neighbours, devices up. It is not a general netlink library; messages are built in a
//! batch and go to the kernel in one system call.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, recv, sendto, socket,
};

use super::addresses::{Mac, node_mac, port_mac};

const NLMSG_HEAD_BYTES: usize = 16;
/// The acknowledgements of this many requests fit into a socket's default receive buffer.
const REQUESTS_AT_ONCE: usize = 64;
/// The attribute that describes the peer of a veth device (`linux/veth.h`).
const VETH_INFO_PEER: u16 = 1;
/// The state of a permanent neighbour entry (`linux/neighbour.h`).
const NUD_PERMANENT: u16 = 0x80;

pub struct VethEnd<'a> {
    pub name: &'a str,
    pub mac: Mac,
    /// The process in whose network namespace the device is created; `None` for the caller's.
    pub namespace_of: Option<i32>,
    pub up: bool,
}

#[derive(Default)]
pub struct NetlinkBatch {
    bytes: Vec<u8>,
    /// The offset of each request in `bytes`.
    starts: Vec<usize>,
}

impl NetlinkBatch {
    fn begin_message(&mut self, kind: u16, flags: i32) {
        self.starts.push(self.bytes.len());
        let flags = (libc::NLM_F_REQUEST | libc::NLM_F_ACK | flags) as u16;
        self.bytes.extend_from_slice(&0_u32.to_ne_bytes());
        self.bytes.extend_from_slice(&kind.to_ne_bytes());
        self.bytes.extend_from_slice(&flags.to_ne_bytes());
        self.bytes.extend_from_slice(&[0; 8]);
    }

    fn end_message(&mut self) {
        let start = self.starts.last().copied().unwrap_or_default();
        let len = (self.bytes.len() - start) as u32;
        self.bytes[start..start + 4].copy_from_slice(&len.to_ne_bytes());
    }

    fn push_link_header(&mut self, index: u32, up: bool) {
        let flags = if up { libc::IFF_UP as u32 } else { 0 };
        self.bytes
            .extend_from_slice(&[libc::AF_UNSPEC as u8, 0, 0, 0]);
        self.bytes.extend_from_slice(&index.to_ne_bytes());
        self.bytes.extend_from_slice(&flags.to_ne_bytes());
        self.bytes.extend_from_slice(&flags.to_ne_bytes());
    }

    fn push_attribute(&mut self, kind: u16, value: &[u8]) {
        self.push_nested_attribute(kind, |batch| batch.bytes.extend_from_slice(value));
    }

    fn push_nested_attribute(&mut self, kind: u16, fill: impl FnOnce(&mut Self)) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 4]);
        fill(self);
        let len = (self.bytes.len() - start) as u16;
        self.bytes[start..start + 2].copy_from_slice(&len.to_ne_bytes());
        self.bytes[start + 2..start + 4].copy_from_slice(&kind.to_ne_bytes());
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }

    fn push_veth_end(&mut self, end: &VethEnd<'_>) {
        let mut name = end.name.as_bytes().to_vec();
        name.push(0);
        self.push_attribute(libc::IFLA_IFNAME, &name);
        self.push_attribute(libc::IFLA_ADDRESS, &end.mac);
        if let Some(pid) = end.namespace_of {
            self.push_attribute(libc::IFLA_NET_NS_PID, &(pid as u32).to_ne_bytes());
        }
    }

    pub fn add_veth_pair(&mut self, near: &VethEnd<'_>, far: &VethEnd<'_>) {
        self.begin_message(libc::RTM_NEWLINK, libc::NLM_F_CREATE | libc::NLM_F_EXCL);
        self.push_link_header(0, near.up);
        self.push_veth_end(near);
        self.push_nested_attribute(libc::IFLA_LINKINFO, |batch| {
            batch.push_attribute(libc::IFLA_INFO_KIND, b"veth");
            batch.push_nested_attribute(libc::IFLA_INFO_DATA, |batch| {
                batch.push_nested_attribute(VETH_INFO_PEER, |batch| {
                    batch.push_link_header(0, far.up);
                    batch.push_veth_end(far);
                });
            });
        });
        self.end_message();
    }

    /// Creates the veth pair from the switch's `device` to `eth0` in the network namespace of `pid`.
    pub fn add_node_veth(&mut self, index: usize, device: &str, pid: i32) {
        let near = VethEnd {
            name: device,
            mac: port_mac(index),
            namespace_of: None,
            up: true,
        };
        let far = VethEnd {
            name: "eth0",
            mac: node_mac(index),
            namespace_of: Some(pid),
            up: false,
        };
        self.add_veth_pair(&near, &far);
    }

    pub fn set_link_up(&mut self, index: u32) {
        self.begin_message(libc::RTM_NEWLINK, 0);
        self.push_link_header(index, true);
        self.end_message();
    }

    /// Adds an address to a device, with a route for its prefix.
    pub fn add_address(&mut self, index: u32, addr: Ipv4Addr, prefix_bits: u8) {
        self.begin_message(libc::RTM_NEWADDR, libc::NLM_F_CREATE | libc::NLM_F_EXCL);
        self.end_address_message(index, addr, prefix_bits);
    }

    pub fn remove_address(&mut self, index: u32, addr: Ipv4Addr, prefix_bits: u8) {
        self.begin_message(libc::RTM_DELADDR, 0);
        self.end_address_message(index, addr, prefix_bits);
    }

    fn end_address_message(&mut self, index: u32, addr: Ipv4Addr, prefix_bits: u8) {
        self.bytes
            .extend_from_slice(&[libc::AF_INET as u8, prefix_bits, 0, 0]);
        self.bytes.extend_from_slice(&index.to_ne_bytes());
        self.push_attribute(libc::IFA_LOCAL, &addr.octets());
        self.push_attribute(libc::IFA_ADDRESS, &addr.octets());
        self.end_message();
    }

    /// Routes a network through a device, without a gateway.
    pub fn add_route(&mut self, index: u32, network: Ipv4Addr, prefix_bits: u8) {
        self.begin_message(libc::RTM_NEWROUTE, libc::NLM_F_CREATE | libc::NLM_F_EXCL);
        // `struct rtmsg`.
        self.bytes
            .extend_from_slice(&[libc::AF_INET as u8, prefix_bits, 0, 0]);
        self.bytes.extend_from_slice(&[
            libc::RT_TABLE_MAIN,
            libc::RTPROT_BOOT,
            libc::RT_SCOPE_LINK,
            libc::RTN_UNICAST,
        ]);
        self.bytes.extend_from_slice(&0_u32.to_ne_bytes());
        self.push_attribute(libc::RTA_DST, &network.octets());
        self.push_attribute(libc::RTA_OIF, &index.to_ne_bytes());
        self.end_message();
    }

    /// Adds a permanent neighbour entry, so that no ARP request is needed.
    pub fn add_neighbour(&mut self, index: u32, addr: Ipv4Addr, mac: Mac) {
        self.begin_message(libc::RTM_NEWNEIGH, libc::NLM_F_CREATE | libc::NLM_F_REPLACE);
        self.bytes
            .extend_from_slice(&[libc::AF_INET as u8, 0, 0, 0]);
        self.bytes.extend_from_slice(&index.to_ne_bytes());
        self.bytes.extend_from_slice(&NUD_PERMANENT.to_ne_bytes());
        self.bytes.extend_from_slice(&[0, 0]);
        self.push_attribute(libc::NDA_DST, &addr.octets());
        self.push_attribute(libc::NDA_LLADDR, &mac);
        self.end_message();
    }

    /// Executes the batch in the calling thread's network namespace.
    ///
    /// # Errors
    /// The kernel's first error. Later requests may still have been executed.
    pub fn send_to_kernel(self) -> io::Result<()> {
        let socket = socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            SockProtocol::NetlinkRoute,
        )?;
        let kernel = NetlinkAddr::new(0, 0);
        let mut first_error = None;
        for first in (0..self.starts.len()).step_by(REQUESTS_AT_ONCE) {
            let next = (first + REQUESTS_AT_ONCE).min(self.starts.len());
            let end = self.starts.get(next).copied().unwrap_or(self.bytes.len());
            let requests = &self.bytes[self.starts[first]..end];
            sendto(socket.as_raw_fd(), requests, &kernel, MsgFlags::empty())?;
            let mut answered = first;
            while answered < next {
                for errno in read_acks(&socket)? {
                    answered += 1;
                    if errno != 0 && first_error.is_none() {
                        first_error = Some(io::Error::from_raw_os_error(errno));
                    }
                }
            }
        }
        first_error.map_or(Ok(()), Err)
    }
}

/// Reads one datagram of acknowledgements and returns their error numbers, 0 for success.
fn read_acks(socket: &OwnedFd) -> io::Result<Vec<i32>> {
    let mut buffer = vec![0_u8; 32 << 10];
    let len = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
    let (mut rest, mut errors) = (&buffer[..len], Vec::new());
    let word = |bytes: &[u8], at: usize| {
        i32::from_ne_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
    };
    while rest.len() >= NLMSG_HEAD_BYTES + 4 {
        let message_len = word(rest, 0) as usize;
        let kind = u16::from_ne_bytes([rest[4], rest[5]]);
        if i32::from(kind) == libc::NLMSG_ERROR {
            errors.push(-word(rest, NLMSG_HEAD_BYTES));
        }
        let step = message_len
            .next_multiple_of(4)
            .clamp(NLMSG_HEAD_BYTES, rest.len());
        rest = &rest[step..];
    }
    Ok(errors)
}
