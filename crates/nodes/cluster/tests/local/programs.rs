//! Programs that tests run on nodes. They are the test binary under another name, so they need no
//! external dependencies.

use std::io::{BufRead, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use sha2::{Digest, Sha256};

/// The port of all test programs.
pub(crate) const PORT: u16 = 4000;

/// Runs the test program that the arguments name; `false` if they name none.
pub(crate) fn run_requested_program() -> bool {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let number = |arg: &str| arg.parse::<u64>().expect("a number");
    match args[..] {
        ["bench", dir] => crate::support::block_on_test(benchmark_local_backend(dir)),
        ["controller", dir] => crate::support::block_on_test(crate::lifecycle::run_controller(dir)),
        ["accept"] => accept_connections(),
        ["blast", to] => flood_datagrams(to),
        ["count"] => count_datagrams(),
        ["echo"] => echo_datagrams(),
        ["ping", to, count, gap_ms] => ping(to, number(count), number(gap_ms)),
        ["send", to, bytes] => send_random_bytes(to, number(bytes) as usize),
        ["receive"] => print_digest_of_tcp_stream(),
        ["hammer"] => crate::hammer::run_clock_reader(),
        #[cfg(target_arch = "x86_64")]
        ["inside", how] => crate::inside::suspend_child_in_vdso_prologue(how),
        ["tamper"] => crate::hammer::tamper_with_vdso(),
        ["lines", count] => print_then_count_input_lines(number(count)),
        _ => return false,
    }
    true
}

/// Measures the local backend, as thoroughly as `schism bench cluster` does.
async fn benchmark_local_backend(dir: &str) {
    let effort = cluster::bench::Effort::default();
    let report = cluster::bench::run(dir.as_ref(), None, &effort).await;
    print!("{}", report.expect("a report"));
}

fn end_of_input_flag() -> Arc<AtomicBool> {
    let ended = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&ended);
    std::thread::spawn(move || {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        flag.store(true, Ordering::SeqCst);
    });
    ended
}

/// Sends datagrams as fast as possible until its input ends, then prints their number.
fn flood_datagrams(to: &str) {
    let ended = end_of_input_flag();
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    println!("ready");
    let mut sent = 0_u64;
    while !ended.load(Ordering::Relaxed) {
        // Sending over a partitioned link must not fail.
        socket
            .send_to(&sent.to_le_bytes(), (to, PORT))
            .expect("sent");
        sent += 1;
    }
    println!("{sent}");
}

/// Counts datagrams until its input ends, then prints their number.
fn count_datagrams() {
    let socket = UdpSocket::bind(("0.0.0.0", PORT)).expect("a socket");
    let received = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&received);
    std::thread::spawn(move || {
        let mut datagram = [0; 64];
        while socket.recv(&mut datagram).is_ok() {
            counter.fetch_add(1, Ordering::SeqCst);
        }
    });
    println!("ready");
    std::io::stdin()
        .read_to_end(&mut Vec::new())
        .expect("input");
    println!("{}", received.load(Ordering::SeqCst));
}

fn echo_datagrams() {
    let socket = UdpSocket::bind(("0.0.0.0", PORT)).expect("a socket");
    println!("ready");
    let mut datagram = [0; 2048];
    while let Ok((len, from)) = socket.recv_from(&mut datagram) {
        socket.send_to(&datagram[..len], from).expect("sent");
    }
}

/// Pings every `gap_ms`, and prints the responses in arrival order as `number:microseconds`.
fn ping(to: &str, count: u64, gap_ms: u64) {
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    socket.connect((to, PORT)).expect("an address");
    let wait = Duration::from_millis(500 + gap_ms);
    socket.set_read_timeout(Some(wait)).expect("a timeout");
    let sender = socket.try_clone().expect("a socket");
    std::thread::spawn(move || {
        for number in 0..count {
            let ping = [number, cluster::clock::monotonic_ns()].map(u64::to_le_bytes);
            sender.send(ping.as_flattened()).expect("sent");
            if gap_ms > 0 {
                #[expect(clippy::disallowed_methods, reason = "the pause is the point")]
                std::thread::sleep(Duration::from_millis(gap_ms));
            }
        }
    });
    let mut pong = [[0; 8]; 2];
    let mut line = String::new();
    while socket.recv(pong.as_flattened_mut()).is_ok() {
        let [number, sent_ns] = pong.map(u64::from_le_bytes);
        let rtt_ns = cluster::clock::monotonic_ns() - sent_ns;
        line.push_str(&format!("{number}:{} ", rtt_ns / 1000));
    }
    println!("{line}");
}

/// Sends pseudo-random bytes over TCP and prints their digest.
fn send_random_bytes(to: &str, bytes: usize) {
    let mut socket = TcpStream::connect((to, PORT)).expect("connected");
    let (mut digest, mut state) = (Sha256::new(), 1_u64);
    let mut piece = vec![0; 64 << 10];
    let mut rest = bytes;
    while rest > 0 {
        for word in piece.as_chunks_mut::<8>().0 {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            word.copy_from_slice(&state.to_le_bytes());
        }
        let len = rest.min(piece.len());
        digest.update(&piece[..len]);
        socket.write_all(&piece[..len]).expect("sent");
        rest -= len;
    }
    println!("{bytes} {:x?}", digest.finalize().as_slice());
}

/// Reads one TCP connection to its end, and prints the length and digest of the data.
fn print_digest_of_tcp_stream() {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).expect("a port");
    println!("ready");
    let (mut socket, _) = listener.accept().expect("a connection");
    let (mut digest, mut bytes) = (Sha256::new(), 0);
    let mut piece = vec![0; 256 << 10];
    while let len @ 1.. = socket.read(&mut piece).expect("received") {
        digest.update(&piece[..len]);
        bytes += len;
    }
    println!("{bytes} {:x?}", digest.finalize().as_slice());
}

/// Prints `count` short lines, then reads as many and prints the number read.
fn print_then_count_input_lines(count: u64) {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    for number in 0..count {
        writeln!(out, "{{\"x\":\"ok\",\"id\":{number}}}").expect("written");
    }
    out.flush().expect("written");
    let received = std::io::stdin().lock().lines().take(count as usize).count();
    writeln!(out, "{received}").expect("written");
}

/// Accepts TCP connections on port 80, and closes them.
fn accept_connections() {
    let listener = TcpListener::bind("0.0.0.0:80").expect("a port");
    listener.incoming().for_each(drop);
}
