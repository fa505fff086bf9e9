//! The service under test. On each node it continuously sends heartbeats to all others, and writes
//! its tick count and the number of heartbeats from each peer to a file.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::time::Duration;

use cluster::clock::monotonic_ns;
use cluster::{Node, ServiceSpec};

/// The first argument that makes this program the service.
const SUBCOMMAND: &str = "peer";
const PORT: u16 = 4000;
const FILE: &str = "heard";
const TIME: &str = "time";
const TICK: Duration = Duration::from_millis(5);

/// Runs this process as the service if its first argument is the subcommand.
pub fn dispatch() -> bool {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.split_first() {
        Some((first, peers)) if first == SUBCOMMAND => exchange_heartbeats(peers),
        _ => false,
    }
}

/// Sends and counts heartbeats forever. `peers` is this node's name, followed by every other node
/// as `name=address`.
fn exchange_heartbeats(peers: &[String]) -> bool {
    let (me, peers) = peers.split_first().expect("a name");
    let socket = UdpSocket::bind(("0.0.0.0", PORT)).expect("a socket");
    socket.set_read_timeout(Some(TICK)).expect("a timeout");
    let peers: Vec<(&str, &str)> = peers
        .iter()
        .map(|peer| peer.split_once('=').unwrap())
        .collect();
    let mut received: BTreeMap<String, u64> = BTreeMap::new();
    let mut ticks = 0_u64;
    loop {
        ticks += 1;
        for (_, addr) in &peers {
            socket.send_to(me.as_bytes(), (*addr, PORT)).expect("sent");
        }
        let mut name = [0; 32];
        let next_ns = monotonic_ns() + TICK.as_nanos() as u64;
        while monotonic_ns() < next_ns {
            if let Ok((len, _)) = socket.recv_from(&mut name) {
                let name = String::from_utf8_lossy(&name[..len]).into_owned();
                *received.entry(name).or_default() += 1;
            }
        }
        let lines = received
            .iter()
            .map(|(name, count)| format!("{name} {count}\n"));
        let text = format!("{me} {ticks}\n") + &lines.collect::<String>();
        // A reader must never see a partly written file.
        for (file, text) in [(TIME, wall_clock_ms().to_string()), (FILE, text)] {
            std::fs::write("new", text).expect("written");
            std::fs::rename("new", file).expect("renamed");
        }
    }
}

/// Milliseconds since 1970, as this process reads them.
#[expect(clippy::disallowed_methods, reason = "the clock that faults move")]
pub fn wall_clock_ms() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.expect("a time after 1970").as_millis() as u64
}

/// The last wall-clock reading of a node's service, in milliseconds.
pub async fn reported_wall_clock_ms(node: &Node) -> u64 {
    let text = node.fetch_from(TIME, 0).await.expect("a file");
    let text = String::from_utf8(text.to_vec()).expect("text");
    text.parse().expect("a time")
}

/// The specification of the heartbeat service for `node`, with the other `nodes` as its peers.
pub fn service(node: &Node, nodes: &[Node]) -> ServiceSpec {
    let this = std::env::current_exe()
        .expect("this program")
        .display()
        .to_string();
    let mut argv = vec![this, SUBCOMMAND.to_owned(), node.name().to_owned()];
    let others = nodes.iter().filter(|other| other.name() != node.name());
    argv.extend(others.map(|other| format!("{}={}", other.name(), other.addr())));
    ServiceSpec {
        name: "peer".to_owned(),
        argv,
        env: Vec::new(),
        log: "peer.log".to_owned(),
    }
}

/// A service's tick count (under its own node's name) and the heartbeats received from each peer.
pub async fn read_heartbeats(node: &Node) -> BTreeMap<String, u64> {
    let Ok(file) = node.fetch_from(FILE, 0).await else {
        return BTreeMap::new();
    };
    let text = String::from_utf8(file.to_vec()).expect("text");
    let count = |line: &str| {
        let (name, count) = line.split_once(' ').expect("a name and a count");
        (name.to_owned(), count.parse().expect("a count"))
    };
    text.lines().map(count).collect()
}
