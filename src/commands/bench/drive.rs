//! `schism bench drive`: measures operations per second from generator to recorded completion. The
//! clients respond immediately, and operations take the same path as in a run: agents, namespaces
//! and the history file.

use std::path::Path;
use std::time::Duration;

use anyhow::bail;
use cluster::Backend;
use history::Header;
use history::clock::Clock;
use nix::time::ClockId;
use params::Params;
use serde_json::Map;
use systems::protocol::{Hello, PROTOCOL};
use systems::secrets::Secrets;
use tabled::builder::Builder;
use tabled::settings::Style;
use tokio::sync::{mpsc, watch};
use workloads::Setup;
use workloads::generator::Generator;

use crate::run::clients;
use crate::run::error::error_in;
use crate::run::{deploy, own_executable};
use dispatcher::drive::{self, Driver};
use dispatcher::recorder::Recorder;
use support::output;

/// The number of client threads, and so of concurrent operations, over all clients.
const THREADS: usize = 1000;

struct Measurement {
    ops: u64,
    seconds: f64,
    controller_cpu: f64,
    bytes_per_op: f64,
    file_bytes_per_op: f64,
}

/// Measures with one client process and with five, and prints a table.
pub async fn measure(seconds: u64) -> anyhow::Result<()> {
    let mut table = Builder::new();
    table.push_record([
        "client processes",
        "ops",
        "ops/s",
        "controller CPU, cores",
        "memory, bytes/op",
        "history file, bytes/op",
    ]);
    for clients in [1, 5] {
        let measured = measure_with_echo_clients(clients, seconds).await?;
        table.push_record([
            clients.to_string(),
            measured.ops.to_string(),
            format!("{:.0}", measured.ops as f64 / measured.seconds),
            format!("{:.2}", measured.controller_cpu / measured.seconds),
            format!("{:.1}", measured.bytes_per_op),
            format!("{:.0}", measured.file_bytes_per_op),
        ]);
    }
    output::line(table.build().with(Style::sharp()));
    output::line(format_args!(
        "{THREADS} concurrent operations; memory is the growth of the controller's resident set \
         during the workload"
    ));
    Ok(())
}

async fn measure_with_echo_clients(clients: usize, seconds: u64) -> anyhow::Result<Measurement> {
    let dir = tempfile::tempdir()?;
    let names: Vec<String> = (1..=clients).map(|number| format!("c{number}")).collect();
    let mut spec = deploy::cluster_spec(names, dir.path().join("nodes"), &Backend::Local);
    spec.seed = 1;
    let cluster = cluster::create(&spec, &cluster::NodeNeeds::unconfined()).await?;
    let exe = own_executable()?;
    let spec = deploy::shell_service(
        "client",
        &format!("exec '{exe}' {}", crate::commands::cli::ECHO_CLIENT),
        &Secrets::none(),
    );
    let (to_driver, incoming) = mpsc::channel(256);
    let hello = Hello {
        protocol: PROTOCOL,
        system: "echo".to_owned(),
        nodes: Vec::new(),
        workload: "register".to_owned(),
        seed: 1,
        params: Map::new(),
        vault: None,
    };
    let mut links = Vec::new();
    for (index, node) in cluster.nodes().iter().enumerate() {
        let mut launcher = clients::ClientLauncher::new(
            spec.clone(),
            hello.clone(),
            Vec::new(),
            index,
            to_driver.clone(),
        );
        let link = launcher.start(node).await;
        links.push(link.map_err(error_in(node.name()))?);
    }
    let result = measure_throughput(dir.path(), links, incoming, seconds).await;
    cluster.destroy().await?;
    result
}

async fn measure_throughput(
    dir: &Path,
    links: Vec<clients::ClientLink>,
    incoming: mpsc::Receiver<(usize, clients::FromClient)>,
    seconds: u64,
) -> anyhow::Result<Measurement> {
    let workload = workloads::find("register").expect("it is in the list");
    let params = Params::resolve(workload.params(), [("rate".to_owned(), 0.into())]);
    let params = params.expect("every register workload has a rate");
    let clock = Clock::start();
    let path = dir.join("history.jsonl");
    let header = Header::new("register", &[]);
    let recorder = Recorder::create(&path, &header, clock)?;
    let (_events, external) = mpsc::unbounded_channel();
    let mut driver = Driver::new(drive::Setup {
        clock,
        recorder,
        clients: links,
        incoming,
        external,
        threads: THREADS,
        servers: Vec::new(),
        op_timeout: 10_000_000_000,
        interceptor: None,
        ok: std::sync::Arc::default(),
    });
    let setup = Setup {
        servers: Vec::new(),
        threads: THREADS,
        seed: 1,
    };
    let generator = workload.generator(&params, &setup);
    let generator = generator.time_limit(seconds * 1_000_000_000).boxed();
    let (_keep, mut cancel) = watch::channel(false);
    let memory_before = resident_bytes();
    let cpu_before = cpu_seconds();
    driver.run(generator, &mut cancel).await;
    let elapsed = clock.now() as f64 / 1e9;
    let memory_after = resident_bytes();
    let cpu_after = cpu_seconds();
    let (recorder, stats, _) = driver.finish();
    if let Some(fault) = stats.protocol_errors.first() {
        bail!("echo client: {fault}");
    }
    recorder.finish()?;
    let file = std::fs::metadata(&path)?.len();
    let ops = stats.ok.max(1) as f64;
    Ok(Measurement {
        ops: stats.ok,
        seconds: elapsed,
        controller_cpu: cpu_after - cpu_before,
        bytes_per_op: memory_after.saturating_sub(memory_before) as f64 / ops,
        file_bytes_per_op: file as f64 / ops,
    })
}

/// The resident set size of this process.
fn resident_bytes() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = text.split_whitespace().nth(1);
    pages.and_then(|pages| pages.parse().ok()).unwrap_or(0) * 4096
}

/// The CPU time of this process in seconds, in user and kernel mode.
fn cpu_seconds() -> f64 {
    let time = ClockId::CLOCK_PROCESS_CPUTIME_ID.now();
    time.map_or(0.0, |it| Duration::from(it).as_secs_f64())
}
