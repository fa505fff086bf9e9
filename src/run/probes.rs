//! Sends probe writes: a fresh write to every server at a steady rate, however many are pending.
//!
//! Each server has a client process of its own on a client node. Its results become observer events,
//! which `liveness::probes` reads.

use std::borrow::Cow;
use std::time::Duration;

use checkers::impact::{FIRST_PROBE_KEY, PROBE_INTERVAL_NS, PROBE_KEYS, Probe};
use cluster::Cluster;
use futures_util::future::{join_all, try_join_all};
use history::Event;
use history::clock::Clock;
use params::Params;
use serde_json::Value;
use systems::client::Failure;
use systems::protocol::{Hello, Invoke};
use systems::transport::Message;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::client_session::{ClientSession, RESPONSE_SLACK, Request};
use super::clients::HELLO_WITHIN;
use super::context::RunContext;
use super::deploy;
use super::observe::FURTHER_OBSERVER;
use super::system::RunningSystem;
use crate::definitions::events::slow_interval;
use crate::definitions::services::STATUS;
use crate::definitions::suite::{Cell, CellWorkload};

/// The most writes that may be pending at one server. Each needs a client thread with its connection.
const PENDING_MAX: usize = 32;
/// Short enough that a client which honours it never reaches [`PENDING_MAX`].
const TIMEOUT: Duration = Duration::from_secs(1);
const SLOW_INTERVAL: Duration = Duration::from_millis(125);
/// The least time between two attempts to connect to a slow server. At the full rate, abandoned TLS
/// handshakes would keep a busy host overloaded.
const CONNECT_GAP_NS: u64 = 115 * params::MS;
const LOG: &str = "probe";

/// The client process that probes one server.
pub(super) struct ProbeClient {
    connection: ClientSession,
    server: String,
    function: &'static str,
    interval_ns: u64,
    /// Whether the last write timed out before it was sent, as while connecting.
    is_connecting: bool,
    sent_ns: u64,
    /// The id of each thread's pending write, and when it was sent.
    threads: [Option<(u64, u64)>; PENDING_MAX],
    /// The id and value of the last write, which differ between the clients.
    number: u64,
}

/// The interval of a cell's probes, if it is longer than usual.
pub(super) fn slow_probe_interval(cell: &Cell) -> Option<Duration> {
    slow_interval(cell.system_timing().election_timeout, SLOW_INTERVAL)
        .filter(|_| cell.sends_probes)
}

/// Starts a client for each server, if the cell probes.
pub(super) async fn connect(
    run: &RunContext,
    cluster: &Cluster,
    system: &RunningSystem,
) -> anyhow::Result<Vec<ProbeClient>> {
    let declared = run.cell.system.probe_function();
    let Some((function, workload)) = declared.filter(|_| run.cell.sends_probes) else {
        return Ok(Vec::new());
    };
    let workload = workloads::find(workload).expect("a built-in workload");
    let params = Params::resolve(workload.params(), []).expect("the defaults are valid");
    let hello = deploy::hello_of(&run.cell, &system.hello, &CellWorkload { workload, params });
    let timeout = Duration::from_nanos(run.cell.times.op_timeout);
    let interval_ns = slow_probe_interval(&run.cell)
        .map_or(PROBE_INTERVAL_NS, |interval| interval.as_nanos() as u64);
    let pairs = run
        .layout
        .servers
        .iter()
        .zip(run.layout.clients.iter().cycle());
    let clients = (0..).zip(pairs).map(async |(index, (server, client))| {
        let node = deploy::find_node(cluster, client)?;
        let mut spec = deploy::shell_service(LOG, &system.client_script, run.cell.system.secrets());
        spec.name = format!("{FURTHER_OBSERVER}{server}");
        let hello = Hello {
            seed: run.stream_seed(&spec.name),
            ..hello.clone()
        };
        let started = ClientSession::start(node, &spec, &hello, HELLO_WITHIN).await;
        let mut connection = deploy::explain_client_start(node, LOG, started).await?;
        let first = &run.layout.servers[0];
        prepare(&mut connection, [first, server], function, timeout).await;
        Ok(ProbeClient {
            connection,
            server: server.clone(),
            function,
            interval_ns,
            is_connecting: false,
            sent_ns: 0,
            threads: [None; PENDING_MAX],
            number: (index + 1) * 10_000_005,
        })
    });
    try_join_all(Vec::from_iter(clients)).await
}

/// Asks whether the first server is ready, at which a client creates the data of its workload, and
/// sends one write to the second. Asking every server would make an unused one look used.
///
/// A first write can be slow, and each probe that followed it would open another connection.
async fn prepare(
    session: &mut ClientSession,
    servers: [&str; 2],
    function: &str,
    timeout: Duration,
) {
    let calls = [
        (STATUS, Value::Null, true.into()),
        (function, FIRST_PROBE_KEY.into(), 0.into()),
    ];
    for (server, (f, key, value)) in servers.into_iter().zip(calls) {
        let request = Request {
            key,
            value,
            ..Request::to(server, f, timeout)
        };
        if session.supports(f) {
            // A follower may refuse. The run reports it if no later write succeeds either.
            let _ = session.call(&request, timeout + RESPONSE_SLACK).await;
        }
    }
}

/// The probes of a run while they write.
pub(super) struct Probes {
    stop: watch::Sender<()>,
    /// Each returns `Ok` if one of its writes succeeded, and else an error.
    tasks: Vec<JoinHandle<Result<(), String>>>,
}

impl Probes {
    pub fn start(
        clients: Vec<ProbeClient>,
        clock: Clock,
        sink: &mpsc::UnboundedSender<Event>,
    ) -> Probes {
        let (stop, stopped) = watch::channel(());
        let count = clients.len() as u64;
        let tasks = (0..).zip(clients).map(|(index, client)| {
            let first_ns = clock.now() + client.interval_ns * index / count;
            tokio::spawn(client.write_until(stopped.clone(), clock, first_ns, sink.clone()))
        });
        Probes {
            tasks: tasks.collect(),
            stop,
        }
    }

    /// Stops sending, and waits for the pending writes. Returns a note if no write ever succeeded.
    pub async fn finish(self) -> Option<String> {
        drop(self.stop);
        let results = join_all(self.tasks).await.into_iter().flatten();
        let error = results.reduce(|first, next| next.or(first))?.err()?;
        Some(format!(
            "no probe write succeeded, so only the workload measured outages: {error}"
        ))
    }
}

impl ProbeClient {
    async fn write_until(
        mut self,
        mut stopped: watch::Receiver<()>,
        clock: Clock,
        first_ns: u64,
        sink: mpsc::UnboundedSender<Event>,
    ) -> Result<(), String> {
        let period = Duration::from_nanos(self.interval_ns);
        let mut ticks = tokio::time::interval_at(clock.instant(first_ns).into(), period);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut deadline = None;
        let mut result = Err("the client did not answer".to_owned());
        while deadline.is_none_or(|at| clock.now() < at && self.threads.iter().any(Option::is_some))
        {
            tokio::select! {
                _ = stopped.changed(), if deadline.is_none() => {
                    deadline = Some(clock.now() + (TIMEOUT + RESPONSE_SLACK).as_nanos() as u64);
                }
                _ = ticks.tick() => if deadline.is_none() {
                    self.send(clock.now()).await;
                },
                bytes = self.connection.stdout.read() => {
                    let Some(bytes) = bytes else { break };
                    self.connection.transport.receive(&bytes);
                    for event in self.replies(clock.now()) {
                        result = result.or(event.error.clone().map_or(Ok(()), Err));
                        // The recorder is gone only during teardown.
                        let _ = sink.send(event);
                    }
                }
            }
        }
        result
    }

    /// Sends a write on the first free thread, so that a healthy server needs only one connection.
    async fn send(&mut self, now_ns: u64) {
        if self.is_connecting
            && self.interval_ns < CONNECT_GAP_NS
            && now_ns < self.sent_ns + CONNECT_GAP_NS
        {
            return;
        }
        self.sent_ns = now_ns;
        let usable = self.connection.hello.max_in_flight as usize;
        let Some(thread) = self.threads.iter().take(usable).position(Option::is_none) else {
            return;
        };
        self.number += 1;
        self.threads[thread] = Some((self.number, now_ns));
        let invoke = Invoke {
            id: self.number,
            process: self.number,
            thread: thread as u64,
            node: Some(Cow::Borrowed(&self.server)),
            f: Cow::Borrowed(self.function),
            key: Cow::Owned((FIRST_PROBE_KEY + self.number % PROBE_KEYS).into()),
            value: Cow::Owned(self.number.into()),
            timeout_ms: TIMEOUT.as_millis() as u64,
        };
        self.connection.transport.invoke(&invoke, invoke.id);
        let line = self.connection.transport.take_output();
        // If the client has exited, its output ends too.
        let _ = self.connection.stdin.write(line).await;
    }

    /// The events of the writes whose replies have arrived.
    fn replies(&mut self, now_ns: u64) -> Vec<Event> {
        let messages = std::iter::from_fn(|| self.connection.transport.next_served());
        let events = messages.flatten().filter_map(|(message, served_by)| {
            let Message::Response(id, result) = message else {
                return None;
            };
            let probe = Probe {
                start: self
                    .threads
                    .iter_mut()
                    .find_map(|it| it.take_if(|it| it.0 == id))?
                    .1,
                end: now_ns,
                server: served_by.node.as_deref().unwrap_or(&self.server),
                group: served_by.group.as_deref(),
                error: match &result {
                    Ok(_) => None,
                    Err(Failure::Definite(error) | Failure::Indefinite(error)) => Some(error),
                },
            };
            self.is_connecting = matches!(result, Err(Failure::Definite(_)))
                && Duration::from_nanos(probe.end - probe.start) > TIMEOUT / 2;
            Some(probe.to_event())
        });
        events.collect()
    }
}
