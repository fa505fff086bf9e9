//! Reads the TCP segment in a frame, and forges resets.

use std::net::{Ipv4Addr, SocketAddrV4};

/// `struct virtio_net_hdr` without the fields of mergeable buffers.
pub(crate) const VNET_HEAD_BYTES: usize = 10;
const IPV4: [u8; 2] = [0x08, 0x00];
const TCP: u8 = 6;

pub(crate) const FIN: u8 = 0x01;
pub(crate) const SYN: u8 = 0x02;
pub(crate) const RST: u8 = 0x04;
pub(crate) const ACK: u8 = 0x10;

/// The addresses of a connection's client and server.
pub(crate) type FlowKey = (SocketAddrV4, SocketAddrV4);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub mac: [u8; 6],
    pub addr: SocketAddrV4,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Segment<'f> {
    pub from: Endpoint,
    pub to: Endpoint,
    pub seq: u32,
    pub ack: u32,
    pub flags: u8,
    pub payload: &'f [u8],
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

impl Segment<'_> {
    /// `None` unless the frame, which begins with its offload header, has TCP over IPv4.
    pub fn parse(frame: &[u8]) -> Option<Segment<'_>> {
        let ethernet = frame.get(VNET_HEAD_BYTES..)?;
        let ip = ethernet.get(14..)?;
        if field(ethernet, 12)? != IPV4 || *ip.get(9)? != TCP {
            return None;
        }
        let tcp =
            ip.get(usize::from(ip[0] & 0x0f) * 4..usize::from(u16::from_be_bytes(field(ip, 2)?)))?;
        let endpoint = |mac, addr, port| {
            let addr = SocketAddrV4::new(
                Ipv4Addr::from(field::<4>(ip, addr)?),
                u16::from_be_bytes(field(tcp, port)?),
            );
            Some(Endpoint {
                mac: field(ethernet, mac)?,
                addr,
            })
        };
        Some(Segment {
            from: endpoint(6, 12, 0)?,
            to: endpoint(0, 16, 2)?,
            seq: u32::from_be_bytes(field(tcp, 4)?),
            ack: u32::from_be_bytes(field(tcp, 8)?),
            flags: *tcp.get(13)?,
            payload: tcp.get(usize::from(tcp[12] >> 4) * 4..)?,
        })
    }

    /// A receiver accepts a reset only with the sequence number that it expects next.
    pub fn reset(from: Endpoint, to: Endpoint, seq: u32) -> Segment<'static> {
        Segment {
            from,
            to,
            seq,
            ack: 0,
            flags: RST,
            payload: &[],
        }
    }

    /// What a closed port answers to this SYN.
    pub fn refusal(&self) -> Segment<'static> {
        Segment {
            ack: self.end(),
            flags: RST | ACK,
            ..Segment::reset(self.to, self.from, 0)
        }
    }

    pub fn has(&self, flags: u8) -> bool {
        self.flags & flags != 0
    }

    /// The sequence number after the segment.
    pub fn end(&self) -> u32 {
        self.seq
            .wrapping_add(self.payload.len() as u32 + u32::from(self.has(SYN | FIN)))
    }

    pub fn to_frame(self) -> Vec<u8> {
        let (from, to) = (self.from.addr, self.to.addr);
        let addresses = [from.ip().octets(), to.ip().octets()].concat();
        let mut tcp = [
            &from.port().to_be_bytes()[..],
            &to.port().to_be_bytes(),
            &self.seq.to_be_bytes(),
            &self.ack.to_be_bytes(),
            &[0x50, self.flags, 0, 0, 0, 0, 0, 0],
            self.payload,
        ]
        .concat();
        let length = tcp.len() as u16;
        let sum = checksum(&[&addresses[..], &[0, TCP], &length.to_be_bytes(), &tcp].concat());
        tcp[16..18].copy_from_slice(&sum);
        let mut ip = [
            &[0x45, 0][..],
            &(20 + length).to_be_bytes(),
            &[0, 0, 0x40, 0, 64, TCP, 0, 0],
            &addresses,
        ]
        .concat();
        let sum = checksum(&ip);
        ip[10..12].copy_from_slice(&sum);
        [
            &[0; VNET_HEAD_BYTES][..],
            &self.to.mac,
            &self.from.mac,
            &IPV4,
            &ip,
            &tcp,
        ]
        .concat()
    }
}

/// The Internet checksum of RFC 1071.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = bytes
        .chunks(2)
        .map(|word| u32::from(word[0]) << 8 | u32::from(*word.get(1).unwrap_or(&0)));
    let fold = |sum: u32| (sum & 0xffff) + (sum >> 16);
    (!(fold(fold(words.sum())) as u16)).to_be_bytes()
}
