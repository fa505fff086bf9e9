//! Drops the data that arrives on borrowed TCP sockets, with a socket filter. Acknowledgements still
//! arrive, so the requests of the sockets' owner are delivered as usual.

use std::io;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{SockType, getsockopt, sockopt};

use crate::ports::Ports;

/// The filters stay for this many polls. A borrowed socket stays open although its owner has closed
/// it, so that time is short.
const POLLS: usize = 50;
const POLL_PERIOD: Duration = Duration::from_millis(2);
/// The length of the array of `SO_MEMINFO` up to its count of dropped packets.
const MEMINFO_LEN: usize = libc::SK_MEMINFO_DROPS as usize + 1;

/// The connections to other nodes, on these ports, that the sockets' owners opened.
pub(super) fn outgoing_connections(mut sockets: Vec<TcpStream>, ports: Ports) -> Vec<TcpStream> {
    sockets.retain(|socket| getsockopt(socket, sockopt::SockType) == Ok(SockType::Stream));
    let listeners = sockets
        .iter()
        .filter(|&socket| getsockopt(socket, sockopt::AcceptConn) == Ok(true));
    let served = Vec::from_iter(listeners.filter_map(|it| Some(it.local_addr().ok()?.port())));
    sockets.retain(|socket| match (socket.local_addr(), socket.peer_addr()) {
        (Ok(local), Ok(peer)) => {
            local.ip() != peer.ip()
                && !served.contains(&local.port())
                && ports.selects(&[peer.port()])
        }
        _ => false,
    });
    sockets
}

/// Drops what arrives on these sockets for a short time, and calls `reset` for each one that has lost
/// data. A reply that is dropped just as the time ends is retransmitted.
pub(super) fn drop_next_replies<T>(
    sockets: &[TcpStream],
    reset: impl Fn(&TcpStream) -> io::Result<Option<T>>,
) -> io::Result<Vec<T>> {
    let (mut filters, mut results) = (Vec::new(), Vec::new());
    for socket in sockets {
        filters.extend(DataFilter::attach(socket)?);
    }
    for _ in 0..POLLS {
        #[expect(clippy::disallowed_methods, reason = "it runs on a blocking thread")]
        std::thread::sleep(POLL_PERIOD);
        for filter in filters.extract_if(.., |filter| filter.has_dropped_data()) {
            results.extend(reset(filter.socket)?);
        }
    }
    Ok(results)
}

/// A filter that drops the segments with data, until it is dropped itself.
struct DataFilter<'s> {
    socket: &'s TcpStream,
    earlier_drops: u32,
}

impl DataFilter<'_> {
    /// `None` if the socket has a filter already.
    fn attach(socket: &TcpStream) -> io::Result<Option<DataFilter<'_>>> {
        use libc::{BPF_ALU, BPF_JMP, BPF_K, BPF_LD, BPF_RET};
        if get_option(socket, libc::SO_GET_FILTER, &mut [])? > 0 {
            return Ok(None);
        }
        let step = |code: u32, jt, k| libc::sock_filter {
            code: code as u16,
            jt,
            jf: 0,
            k,
        };
        // The filter sees a segment from its TCP header on, whose length is in byte 12.
        let mut steps = [
            step(BPF_LD | libc::BPF_B | libc::BPF_ABS, 0, 12),
            step(BPF_ALU | libc::BPF_AND | BPF_K, 0, 0xf0),
            step(BPF_ALU | libc::BPF_RSH | BPF_K, 0, 2),
            step(libc::BPF_MISC | libc::BPF_TAX, 0, 0),
            step(BPF_LD | libc::BPF_W | libc::BPF_LEN, 0, 0),
            step(BPF_JMP | libc::BPF_JGT | libc::BPF_X, 1, 0),
            step(BPF_RET | BPF_K, 0, u32::MAX),
            step(BPF_RET | BPF_K, 0, 0),
        ];
        let program = libc::sock_fprog {
            len: steps.len() as u16,
            filter: steps.as_mut_ptr(),
        };
        let earlier_drops = dropped_packets(socket)?;
        set_option(socket, libc::SO_ATTACH_FILTER, &program)?;
        Ok(Some(DataFilter {
            socket,
            earlier_drops,
        }))
    }

    fn has_dropped_data(&self) -> bool {
        dropped_packets(self.socket).is_ok_and(|drops| drops != self.earlier_drops)
    }
}

impl Drop for DataFilter<'_> {
    fn drop(&mut self) {
        // It fails only if the filter is gone.
        let _ = set_option(self.socket, libc::SO_DETACH_FILTER, &0_i32);
    }
}

fn dropped_packets(socket: &TcpStream) -> io::Result<u32> {
    let mut counts = [0; MEMINFO_LEN];
    get_option(socket, libc::SO_MEMINFO, &mut counts)?;
    Ok(counts[MEMINFO_LEN - 1])
}

/// Reads a socket option, and returns the length that the kernel reports.
fn get_option(socket: &TcpStream, option: i32, value: &mut [u32]) -> io::Result<u32> {
    let (fd, mut len) = (socket.as_raw_fd(), size_of_val(value) as u32);
    let into = value.as_mut_ptr().cast();
    // SAFETY: `len` is the size of the buffer that `into` points to.
    Errno::result(unsafe { libc::getsockopt(fd, libc::SOL_SOCKET, option, into, &raw mut len) })?;
    Ok(len)
}

fn set_option<T>(socket: &TcpStream, option: i32, value: &T) -> io::Result<()> {
    let (fd, len) = (socket.as_raw_fd(), size_of_val(value) as u32);
    let value = std::ptr::from_ref(value).cast();
    // SAFETY: the value has the given length, and it and what it points to outlive the call.
    Errno::result(unsafe { libc::setsockopt(fd, libc::SOL_SOCKET, option, value, len) })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_request_arrives_and_its_reply_does_not() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut server = listener.accept().unwrap().0;
        let filter = DataFilter::attach(&client).unwrap().unwrap();
        assert!(DataFilter::attach(&client).unwrap().is_none());
        (&client).write_all(b"?").unwrap();
        server.read_exact(&mut [0]).unwrap();
        assert!(!filter.has_dropped_data());
        server.write_all(b"!").unwrap();
        while !filter.has_dropped_data() {
            std::thread::yield_now();
        }
        client.set_nonblocking(true).unwrap();
        let unread = (&client).read(&mut [0]).unwrap_err();
        assert_eq!(unread.kind(), io::ErrorKind::WouldBlock);
        drop(filter);
        client.set_nonblocking(false).unwrap();
        (&client).read_exact(&mut [0]).unwrap();
    }
}
