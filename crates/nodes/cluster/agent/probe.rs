//! Probes: datagrams between agents that carry a nonce and a sequence number. They verify what a
//! link really does to traffic, not merely that a rule was installed.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex};

use nix::sys::socket::{
    self, AddressFamily, SockFlag, SockProtocol, SockType, SockaddrStorage, setsockopt, sockopt,
};
use tokio::net::UdpSocket;

use crate::clock::monotonic_ns;
use crate::error::{Refusal, RefusalKind};
use crate::lock::lock;
pub(super) use crate::ports::PROBE_PORT as PORT;
use crate::protocol::{ProbeArrival, ProbeBurst};

/// The payload size of a probe: the nonce and the sequence number.
const PAYLOAD_BYTES: usize = 12;
const UDP_HEAD_BYTES: usize = 8;
/// The socket's receive buffer size, which fits simultaneous bursts from all other nodes.
const BUFFER_BYTES: usize = 4 << 20;

pub(super) struct ProbeSocket {
    socket: Arc<UdpSocket>,
    arrivals: Arc<Mutex<HashMap<u64, Vec<ProbeArrival>>>>,
}

impl ProbeSocket {
    /// Binds a UDP socket to `addr` and starts recording the probes that arrive.
    pub(super) async fn open(addr: SocketAddr) -> io::Result<Self> {
        let socket = Arc::new(UdpSocket::bind(addr).await?);
        setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES)
            .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &BUFFER_BYTES))?;
        let arrivals = Arc::<Mutex<HashMap<u64, Vec<ProbeArrival>>>>::default();
        let (receiver, recorded) = (Arc::clone(&socket), Arc::clone(&arrivals));
        tokio::spawn(async move {
            let mut datagram = [0_u8; PAYLOAD_BYTES];
            loop {
                // An error here only reports that an earlier send was refused.
                let Ok(len) = receiver.recv(&mut datagram).await else {
                    continue;
                };
                if let Some((nonce, rest)) = datagram[..len].split_first_chunk()
                    && let Ok(sequence) = rest.try_into().map(u32::from_le_bytes)
                {
                    let (nonce, at_ns) = (u64::from_le_bytes(*nonce), monotonic_ns());
                    lock(&recorded)
                        .entry(nonce)
                        .or_default()
                        .push(ProbeArrival { sequence, at_ns });
                }
            }
        });
        Ok(Self { socket, arrivals })
    }

    pub(super) async fn send(&self, to: SocketAddr, burst: ProbeBurst) -> Result<(), Refusal> {
        self.send_burst_datagrams(to, burst).await.map_err(|error| {
            let message = format!("cannot send a probe to {to}: {error}");
            Refusal::new(RefusalKind::Unreachable, message)
        })
    }

    async fn send_burst_datagrams(&self, to: SocketAddr, burst: ProbeBurst) -> io::Result<()> {
        let bytes = usize::from(burst.bytes).max(PAYLOAD_BYTES);
        let (mut socket, mut head) = (Arc::clone(&self.socket), Vec::new());
        if let Some(port) = burst.source_port {
            let from = SocketAddr::new(socket.local_addr()?.ip(), port);
            socket = Arc::new(match raw_socket(from) {
                Ok(raw) => {
                    // The checksum is optional in IPv4.
                    let fields = [port, to.port(), (UDP_HEAD_BYTES + bytes) as u16, 0];
                    head = fields.map(u16::to_be_bytes).concat();
                    raw
                }
                Err(_) => UdpSocket::bind(from).await?,
            });
        }
        for sequence in 0..burst.count {
            let mut datagram = [
                &head[..],
                &burst.nonce.to_le_bytes(),
                &sequence.to_le_bytes(),
            ]
            .concat();
            datagram.resize(head.len() + bytes, 0);
            socket.send_to(&datagram, to).await?;
        }
        Ok(())
    }

    pub(super) fn arrival_count(&self, nonce: u64) -> u64 {
        lock(&self.arrivals).get(&nonce).map_or(0, Vec::len) as u64
    }

    pub(super) fn arrivals(&self, nonce: u64) -> Vec<ProbeArrival> {
        lock(&self.arrivals)
            .get(&nonce)
            .cloned()
            .unwrap_or_default()
    }
}

/// A socket that sends from a UDP port without occupying it, since a service may use the port too.
/// Needs IPv4 and `CAP_NET_RAW`.
fn raw_socket(from: SocketAddr) -> io::Result<UdpSocket> {
    if !from.is_ipv4() {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let raw = socket::socket(AddressFamily::Inet, SockType::Raw, flags, SockProtocol::Udp)?;
    socket::bind(raw.as_raw_fd(), &SockaddrStorage::from(from))?;
    UdpSocket::from_std(raw.into())
}
