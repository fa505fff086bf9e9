//! Benchmarks of the local backend (`schism bench cluster`): cluster creation and teardown, the
//! switch against a direct veth pair, the time for a partition to take effect, the accuracy of
//! latency and packet loss, and the speed of the client stdio relay. All figures come from one run
//! on one host, so they are comparable.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use super::create_with_direct_pair;
use crate::clock::monotonic_ns;
use crate::cluster::Cluster;
use crate::emulation::addresses::direct_veth_addr;
use crate::error::Error;
use crate::links::LinkPolicy;
use crate::node::Pipe;
use crate::protocol::{Measurement, ServiceSpec};
use crate::spec::{Backend, ClusterSpec};

const UDP_PORT: u16 = 4001;
const TCP_PORT: u16 = 4002;
const BLAST_PORT: u16 = 4003;
/// The number of probes in flight at once.
const PROBE_BATCH: u32 = 100;

/// Summary statistics of a duration, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Spread {
    /// The minimum.
    pub min_ns: u64,
    /// The median.
    pub median_ns: u64,
    /// The 99th percentile.
    pub p99_ns: u64,
    /// The maximum.
    pub max_ns: u64,
    /// The number of samples.
    pub count: usize,
}

impl Spread {
    /// Summarizes the samples. All fields are zero if there are none.
    #[must_use]
    pub fn of(mut measured: Vec<u64>) -> Self {
        measured.sort_unstable();
        let at = |quantile: f64| {
            let index = (measured.len().saturating_sub(1)) as f64 * quantile;
            measured.get(index.round() as usize).copied().unwrap_or(0)
        };
        Self {
            min_ns: at(0.0),
            median_ns: at(0.5),
            p99_ns: at(0.99),
            max_ns: at(1.0),
            count: measured.len(),
        }
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [min, median, p99, max] =
            [self.min_ns, self.median_ns, self.p99_ns, self.max_ns].map(Duration::from_nanos);
        write!(
            f,
            "min {min:.1?}, median {median:.1?}, p99 {p99:.1?}, max {max:.1?}"
        )?;
        write!(f, " ({} samples)", self.count)
    }
}

/// The time to create and destroy clusters of one size.
#[derive(Debug, Clone, Serialize)]
pub struct Lifecycle {
    /// The number of nodes.
    pub nodes: usize,
    /// The time until every agent is ready.
    pub create: Spread,
    /// The time until no process is left.
    pub destroy: Spread,
}

/// The switch compared with a direct veth pair between the same two nodes.
#[derive(Debug, Clone, Serialize)]
pub struct Forwarding {
    /// Round trips of single datagrams through the switch.
    pub rtt_switch: Spread,
    /// Round trips over the direct pair.
    pub rtt_direct: Spread,
    /// The throughput of one TCP connection through the switch, in Mbit/s.
    pub tcp_switch_mbit_s: f64,
    /// The throughput over the direct pair, in Mbit/s.
    pub tcp_direct_mbit_s: f64,
}

/// How fast a partition takes effect, with one datagram sent every 20 microseconds.
#[derive(Debug, Clone, Serialize)]
pub struct Cuts {
    /// The time from the controller's request until the switch applied the partition.
    pub decision_to_effect: Spread,
    /// The time from the request to the last datagram's arrival; 0 if that was earlier.
    pub decision_to_last_delivered: Spread,
    /// The longest time by which a datagram arrived after the partition was applied.
    pub delivered_after_effect_max_ns: u64,
}

/// The accuracy of emulated latency and packet loss.
#[derive(Debug, Clone, Serialize)]
pub struct Accuracy {
    /// The configured one-way delay.
    pub delay_asked: Duration,
    /// Round trips with that delay.
    pub delay_rtt: Spread,
    /// The configured loss rate.
    pub loss_asked: f64,
    /// The measured loss rate.
    pub loss_measured: f64,
    /// The number of frames sent to measure loss.
    pub loss_frames: u64,
}

/// The speed of a client's standard input and output, through the agent and back.
#[derive(Debug, Clone, Serialize)]
pub struct Relay {
    /// Megabytes per second in each direction, in chunks of 64 KiB.
    pub bulk_mb_s: f64,
    /// Lines per second in each direction, with one write per 64-byte line.
    pub lines_s: f64,
    /// The round trip of one line.
    pub round_trip: Spread,
}

/// The results of all benchmarks.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Creation and teardown times for each cluster size.
    pub lifecycles: Vec<Lifecycle>,
    /// The latency and throughput of the switch.
    pub forwarding: Forwarding,
    /// How fast partitions take effect.
    pub cuts: Cuts,
    /// The accuracy of emulated latency and packet loss.
    pub accuracy: Accuracy,
    /// The speed of the client stdio relay.
    pub relay: Relay,
}

/// The sizes and repetitions of the benchmarks.
#[derive(Debug, Clone)]
pub struct Effort {
    /// The cluster sizes to create.
    pub sizes: Vec<usize>,
    /// How often a cluster of each size is created.
    pub repeats: usize,
    /// The number of partitions.
    pub cuts: usize,
    /// The number of round trips.
    pub pings: u32,
    /// The duration of each TCP transfer, through the switch and direct.
    pub tcp: Duration,
    /// The number of frames sent to measure loss.
    pub frames: u64,
    /// The number of bytes relayed in bulk. A quarter of it is relayed as lines.
    pub relay_bytes: usize,
}

impl Default for Effort {
    /// Settings with which the benchmarks take about half a minute.
    fn default() -> Self {
        Self {
            sizes: vec![3, 5, 9, 25],
            repeats: 7,
            cuts: 20,
            pings: 5000,
            tcp: Duration::from_secs(2),
            frames: 50_000,
            relay_bytes: 64 << 20,
        }
    }
}

/// Runs all benchmarks in sequence, with clusters below `dir`. `exe` is as in [`ClusterSpec::exe`].
///
/// # Errors
/// Any error from creating or using a cluster.
pub async fn run(dir: &Path, exe: Option<PathBuf>, effort: &Effort) -> Result<Report, Error> {
    let mut lifecycles = Vec::new();
    for &nodes in &effort.sizes {
        lifecycles.push(measure_lifecycle(&cluster_spec(dir, &exe, nodes), effort.repeats).await?);
    }
    let cluster = create_with_direct_pair(&cluster_spec(dir, &exe, 2), true).await?;
    let serve = Measurement::Serve {
        udp: UDP_PORT,
        tcp: TCP_PORT,
    };
    cluster.nodes()[1].measure(serve).await?;
    let report = Report {
        lifecycles,
        forwarding: measure_forwarding(&cluster, effort).await?,
        cuts: measure_partitions(&cluster, effort.cuts).await?,
        accuracy: measure_link_accuracy(&cluster, effort).await?,
        relay: measure_relay(&cluster, effort).await?,
    };
    cluster.destroy().await?;
    Ok(report)
}

fn cluster_spec(dir: &Path, exe: &Option<PathBuf>, nodes: usize) -> ClusterSpec {
    let nodes = (1..=nodes).map(|number| format!("n{number}")).collect();
    ClusterSpec {
        nodes,
        seed: 1,
        dir: dir.to_path_buf(),
        exe: exe.clone(),
        backend: Backend::Local,
        shared: Vec::new(),
    }
}

async fn measure_lifecycle(spec: &ClusterSpec, repeats: usize) -> Result<Lifecycle, Error> {
    let (mut created, mut destroyed) = (Vec::new(), Vec::new());
    for _ in 0..repeats {
        let began_ns = monotonic_ns();
        let cluster = create_with_direct_pair(spec, false).await?;
        let up_ns = monotonic_ns();
        cluster.destroy().await?;
        created.push(up_ns - began_ns);
        destroyed.push(monotonic_ns() - up_ns);
    }
    let nodes = spec.nodes.len();
    Ok(Lifecycle {
        nodes,
        create: Spread::of(created),
        destroy: Spread::of(destroyed),
    })
}

async fn measure_forwarding(cluster: &Cluster, effort: &Effort) -> Result<Forwarding, Error> {
    let n1 = &cluster.nodes()[0];
    let switched = cluster.nodes()[1].addr();
    let direct = IpAddr::V4(direct_veth_addr(1));
    let (count, lasting) = (effort.pings, effort.tcp);
    let rtt = async |to: IpAddr| {
        let to = SocketAddr::new(to, UDP_PORT);
        let gap = Duration::from_micros(100);
        let measured = n1.measure(Measurement::PingPong { to, count, gap }).await?;
        Ok::<_, Error>(Spread::of(measured.rtt_ns))
    };
    let tcp = async |to: IpAddr| {
        let to = SocketAddr::new(to, TCP_PORT);
        let measured = n1.measure(Measurement::Bulk { to, lasting }).await?;
        Ok::<_, Error>(measured.bytes as f64 * 8e3 / measured.elapsed_ns as f64)
    };
    Ok(Forwarding {
        rtt_switch: rtt(switched).await?,
        rtt_direct: rtt(direct).await?,
        tcp_switch_mbit_s: tcp(switched).await?,
        tcp_direct_mbit_s: tcp(direct).await?,
    })
}

async fn measure_partitions(cluster: &Cluster, repeats: usize) -> Result<Cuts, Error> {
    let network = cluster.network();
    let (n1, n2) = (&cluster.nodes()[0], &cluster.nodes()[1]);
    let mut cut = network.clear_matrix();
    *cut.at_mut(0, 1) = LinkPolicy::CUT;
    let (mut to_effect, mut to_last, mut after_effect) = (Vec::new(), Vec::new(), 0);
    for _ in 0..repeats {
        let listen = Measurement::Listen {
            port: BLAST_PORT,
            lasting: Duration::from_millis(400),
        };
        let listening = tokio::spawn({
            let n2 = n2.clone();
            async move { n2.measure(listen).await }
        });
        let blast = Measurement::Blast {
            to: SocketAddr::new(n2.addr(), BLAST_PORT),
            interval: Duration::from_micros(20),
            lasting: Duration::from_millis(300),
        };
        let blasting = tokio::spawn({
            let n1 = n1.clone();
            async move { n1.measure(blast).await }
        });
        tokio::time::sleep(Duration::from_millis(150)).await;
        let decided_ns = monotonic_ns();
        let applied = network.apply(&cut).await?;
        let lost = |_| Error::Closed("measurement".to_owned());
        blasting.await.map_err(lost)??;
        let received = listening.await.map_err(lost)??;
        network.apply(&network.clear_matrix()).await?;
        to_effect.push(applied.at_ns - decided_ns);
        to_last.push(received.last_ns.saturating_sub(decided_ns));
        after_effect = after_effect.max(received.last_ns.saturating_sub(applied.at_ns));
    }
    Ok(Cuts {
        decision_to_effect: Spread::of(to_effect),
        decision_to_last_delivered: Spread::of(to_last),
        delivered_after_effect_max_ns: after_effect,
    })
}

async fn measure_link_accuracy(cluster: &Cluster, effort: &Effort) -> Result<Accuracy, Error> {
    let network = cluster.network();
    let (n1, n2) = (&cluster.nodes()[0], &cluster.nodes()[1]);
    let delay_asked = Duration::from_millis(20);
    let mut matrix = network.clear_matrix();
    matrix.at_mut(0, 1).delay = delay_asked;
    network.apply(&matrix).await?;
    let to = SocketAddr::new(n2.addr(), UDP_PORT);
    let pings = Measurement::PingPong {
        to,
        count: 100,
        gap: Duration::ZERO,
    };
    let delayed = n1.measure(pings).await?;

    let loss_asked = 0.1;
    let mut matrix = network.clear_matrix();
    matrix.at_mut(0, 1).loss = loss_asked;
    network.apply(&matrix).await?;
    let before = network.counters().await?;
    let nonce = monotonic_ns();
    // Send batches that fit every buffer, each after the previous one was counted, so that only the
    // policy drops frames.
    let (mut sent, mut arrived) = (0, 0);
    while sent < effort.frames {
        n1.send_probe(n2.addr(), nonce, PROBE_BATCH).await?;
        sent += u64::from(PROBE_BATCH);
        loop {
            let now = network.counters().await?;
            let delivered = now.at(0, 1).delivered - before.at(0, 1).delivered;
            let dropped = now.at(0, 1).dropped - before.at(0, 1).dropped;
            arrived = n2.probe_count(nonce).await?;
            if delivered + dropped >= sent && arrived >= delivered {
                break;
            }
        }
    }
    network.apply(&network.clear_matrix()).await?;
    Ok(Accuracy {
        delay_asked,
        delay_rtt: Spread::of(delayed.rtt_ns),
        loss_asked,
        loss_measured: 1.0 - arrived as f64 / sent as f64,
        loss_frames: sent,
    })
}

async fn measure_relay(cluster: &Cluster, effort: &Effort) -> Result<Relay, Error> {
    let bulk = measure_relay_throughput(cluster, effort.relay_bytes, 64 << 10).await?;
    let lines = measure_relay_throughput(cluster, effort.relay_bytes / 4, 64).await?;
    let mut pipe = spawn_cat(cluster).await?;
    let mut round_trips = Vec::new();
    for _ in 0..effort.pings {
        let began_ns = monotonic_ns();
        pipe.stdin.write(Bytes::from_static(&[b'x'; 64])).await?;
        let mut received = 0;
        while received < 64 {
            let chunk = pipe.stdout.read().await;
            received += chunk.ok_or_else(|| Error::Closed("cat".to_owned()))?.len();
        }
        round_trips.push(monotonic_ns() - began_ns);
    }
    Ok(Relay {
        bulk_mb_s: bulk / 1e6,
        lines_s: lines / 64.0,
        round_trip: Spread::of(round_trips),
    })
}

async fn spawn_cat(cluster: &Cluster) -> Result<Pipe, Error> {
    let spec = ServiceSpec {
        name: format!("cat-{}", monotonic_ns()),
        argv: vec!["cat".to_owned()],
        env: Vec::new(),
        log: "cat.log".to_owned(),
    };
    cluster.nodes()[0].spawn(&spec).await
}

/// The throughput through an echoing client in bytes per second, with writes of `chunk_bytes`.
async fn measure_relay_throughput(
    cluster: &Cluster,
    bytes: usize,
    chunk_bytes: usize,
) -> Result<f64, Error> {
    let Pipe {
        stdin, mut stdout, ..
    } = spawn_cat(cluster).await?;
    let began_ns = monotonic_ns();
    let content = Bytes::from(vec![b'x'; chunk_bytes]);
    let writer = tokio::spawn(async move {
        for _ in 0..bytes / chunk_bytes {
            stdin.write(content.clone()).await?;
        }
        Ok::<(), Error>(())
    });
    let mut received = 0;
    while let Some(chunk) = stdout.read().await {
        received += chunk.len();
    }
    writer
        .await
        .map_err(|_| Error::Closed("cat".to_owned()))??;
    Ok(received as f64 * 1e9 / (monotonic_ns() - began_ns) as f64)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for lifecycle in &self.lifecycles {
            let nodes = lifecycle.nodes;
            writeln!(f, "create {nodes:>2} nodes      {}", lifecycle.create)?;
            writeln!(f, "destroy {nodes:>2} nodes     {}", lifecycle.destroy)?;
        }
        let (switch, direct) = (self.forwarding.rtt_switch, self.forwarding.rtt_direct);
        let added = Duration::from_nanos(switch.median_ns.saturating_sub(direct.median_ns));
        writeln!(f, "round trip, switch   {switch}")?;
        writeln!(f, "round trip, direct   {direct}")?;
        writeln!(f, "round trip, added    {added:.1?} (medians)")?;
        let switch = self.forwarding.tcp_switch_mbit_s;
        let direct = self.forwarding.tcp_direct_mbit_s;
        writeln!(f, "TCP, switch          {switch:.0} Mbit/s")?;
        writeln!(f, "TCP, direct          {direct:.0} Mbit/s")?;
        let drained = self.cuts.decision_to_last_delivered;
        let late = Duration::from_nanos(self.cuts.delivered_after_effect_max_ns);
        writeln!(f, "partition, applied   {}", self.cuts.decision_to_effect)?;
        writeln!(f, "partition, drained   {drained}")?;
        writeln!(
            f,
            "partition, overrun   last frame at most {late:.1?} after it was applied"
        )?;
        let accuracy = &self.accuracy;
        let (delay, frames) = (accuracy.delay_asked, accuracy.loss_frames);
        let (loss, measured) = (accuracy.loss_asked * 100.0, accuracy.loss_measured * 100.0);
        writeln!(f, "delay {delay:?} one way  {}", accuracy.delay_rtt)?;
        writeln!(f, "loss {loss:.1} %          {measured:.2} % of {frames}")?;
        let (bulk, lines) = (self.relay.bulk_mb_s, self.relay.lines_s);
        writeln!(f, "relay, bulk          {bulk:.0} MB/s each way")?;
        writeln!(f, "relay, 64-byte lines {lines:.0} lines/s each way")?;
        writeln!(f, "relay, round trip    {}", self.relay.round_trip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spread_reports_min_median_p99_and_max() {
        let spread = Spread::of((1..=101).rev().collect());
        let expected = Spread {
            min_ns: 1,
            median_ns: 51,
            p99_ns: 100,
            max_ns: 101,
            count: 101,
        };
        assert_eq!(spread, expected);
        assert_eq!(Spread::of(Vec::new()).max_ns, 0);
    }
}
