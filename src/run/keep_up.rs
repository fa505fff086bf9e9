//! The run behind `schism up`: the usual startup and teardown, with commands and faults on request
//! in place of a workload.

mod events;
mod faults;
mod health;

use std::collections::BTreeMap;

use anyhow::bail;
use cluster::{Cluster, NodeEventKind};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use history::clock::Clock;
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use self::events::EventLog;
use self::faults::{FaultControl, FaultResolver};
use self::health::HealthCheck;
use super::context::{RunContext, RunSpec};
use super::exits::describe_exit;
use super::journal::{Abort, Journal, abort_in_stage};
use super::recording::SharedState;
use super::testbed::Testbed;
use super::{deploy, secrets, system};
use crate::run::up::control::{NodeStatus, Status};
use crate::run::up::publish::Publisher;
use crate::run::up::{self, Kind, Listener, session};
use dispatcher::state::RunState;
use support::error::error_text;
use support::output;

/// Keeps the cluster of a cell running until it is cancelled, and returns the violations and the
/// errors of its stages. The nodes are only prepared for the cell's faults. `publish` is
/// the first loopback port, or 0.
pub async fn keep_up(
    spec: RunSpec,
    listener: Listener,
    resolve_fault: FaultResolver,
    publish: Option<u16>,
) -> (Vec<String>, Vec<String>) {
    let mut violations = Vec::new();
    let mut run = RunContext::new(spec);
    let mut journal = Journal::new(&run);
    match Testbed::create(&mut run, &mut journal).await {
        Ok(mut testbed) => {
            let run = &mut run;
            let journal = &mut journal;
            let served = serve(
                run,
                &mut testbed,
                &listener,
                resolve_fault,
                publish,
                journal,
            )
            .await;
            match served {
                Ok(found) => violations = found,
                Err(abort) => journal.record_abort(abort),
            }
            testbed.destroy(run, journal).await;
        }
        Err(abort) => journal.record_abort(abort),
    }
    secrets::redact(&mut run, &mut journal, &mut []);
    let errors = journal.stages.into_iter().filter_map(|stage| stage.error);
    (violations, errors.collect())
}

/// Starts the system, serves requests until the run is cancelled, heals the faults, and returns the
/// violations.
async fn serve(
    run: &mut RunContext,
    testbed: &mut Testbed,
    listener: &Listener,
    resolve_fault: FaultResolver,
    publish: Option<u16>,
    journal: &mut Journal,
) -> Result<Vec<String>, Abort> {
    if run.staging.is_some() {
        output::eprintln(format_args!(
            "the logs may have secrets, so they are in {} until the cluster has stopped",
            run.dir.join("nodes").display()
        ));
    }
    let system = system::start(run, testbed, journal).await?;
    let prepared = run.cell.clone();
    run.cell.nemesis.faults.clear();
    let run = &*run;
    let cluster = &testbed.cluster;
    let (status, _publisher) = describe_and_publish(run, testbed, publish)
        .await
        .map_err(abort_in_stage("cluster"))?;
    let clock = Clock::start();
    let state = RunState::default();
    let (sink, observed) = mpsc::unbounded_channel();
    let observers = &system.observers;
    let clients = Default::default();
    let shared = SharedState::new(run, testbed, observers, clients, clock, state, sink).await?;
    let events = EventLog::start(observed, clock, shared.state.clone());
    let health = HealthCheck::new(run, &shared, observers, events, &status.version);
    let health = health.map_err(abort_in_stage("drive"))?;
    // Its events tell an out-of-memory kill or a full disk from a crash.
    let host_monitor = shared.monitor_host(run);
    let control = FaultControl::new(&health, prepared, &shared, resolve_fault, status.clone());
    up::print_nodes(&status);
    output::line(format_args!(
        "{} is ready (version {}). Use `schism exec n1 -- COMMAND` and `schism fault`; Ctrl-C stops the cluster.",
        status.system, status.version
    ));
    let served = serve_requests(run, cluster, listener, &control).await;
    if let Err(why) = control.finish().await {
        journal.record_failure("heal", error_text(why));
    }
    match served {
        Ok(()) => {
            output::eprintln("checking the cluster before it stops");
            journal.record_result("logs", &health.check().await);
            if !health.nemesis().is_all_healed() {
                let why = "a fault failed to heal, so readiness and the logs were not checked";
                journal.record_failure("heal", why.to_owned());
            }
        }
        Err(abort) => journal.record_abort(abort),
    }
    host_monitor.finish().await;
    shared.system.stop_observers();
    Ok(health.violations())
}

async fn serve_requests(
    run: &RunContext,
    cluster: &Cluster,
    listener: &Listener,
    control: &FaultControl<'_>,
) -> Result<(), Abort> {
    let answer = async |mut stream: UnixStream| {
        let (kind, payload) = up::receive(&mut stream).await.ok()?;
        if kind != Kind::Control {
            session::serve(stream, &payload, cluster, run.cell.system.secrets()).await;
            return Some(());
        }
        let reply = control.answer(serde_json::from_slice(&payload).ok()?).await;
        let reply = (run.cell.system.secrets()).hide(serde_json::to_string(&reply).ok()?);
        up::send(&mut stream, kind, reply.as_bytes()).await.ok()
    };
    let mut events = cluster.events();
    let mut sessions = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            () = run.until_cancelled() => return Ok(()),
            Some(event) = events.next() => report_node_event(&event.node, event.kind)?,
            stream = listener.accept() => {
                sessions.push(answer(stream.map_err(abort_in_stage("cluster"))?));
            }
            Some(_) = sessions.next() => {}
        }
    }
}

async fn describe_and_publish(
    run: &RunContext,
    testbed: &Testbed,
    first_port: Option<u16>,
) -> anyhow::Result<(Status, Option<Publisher>)> {
    let cluster = &testbed.cluster;
    let system = &run.cell.system;
    let layout = &run.layout;
    let relay = deploy::find_node(
        cluster,
        layout.clients.first().unwrap_or(&layout.servers[0]),
    )?;
    let executable = deploy::own_executable_on_nodes(cluster)?;
    let mut publisher = first_port.map(|port| Publisher::new(relay.clone(), executable, port));
    let mut nodes = Vec::new();
    for (node, facts) in cluster.nodes().iter().zip(&testbed.facts.nodes) {
        let is_server = layout.servers.contains(&facts.name);
        let client_port = Some(system.port_of(&facts.name)).filter(|&port| is_server && port > 0);
        let mut published = BTreeMap::new();
        for port in system.ports_of(&facts.name).filter(|_| is_server) {
            if let Some(publisher) = &mut publisher {
                let at = publisher.publish((node.addr(), port).into()).await?;
                published.insert(port, at.to_string());
            }
        }
        nodes.push(NodeStatus {
            name: facts.name.clone(),
            role: facts.role.clone(),
            address: client_port.map_or(facts.addr.clone(), |it| format!("{}:{it}", facts.addr)),
            endpoint: client_port.and_then(|port| published.get(&port).cloned()),
            published,
        });
    }
    if first_port.is_some() && nodes.iter().all(|node| node.published.is_empty()) {
        bail!("there is no port to publish: set `port` in system.toml");
    }
    let status = Status {
        system: system.name().to_owned(),
        version: testbed.facts.version.clone(),
        nodes,
        ledger: std::path::absolute(run.dir.join("faults.jsonl"))?,
        ..Status::default()
    };
    Ok((status, publisher))
}

fn report_node_event(node: &str, event: NodeEventKind) -> Result<(), Abort> {
    match event {
        NodeEventKind::AgentLost { .. } => {
            return Err(Abort::Failed(
                "cluster",
                format!("lost the connection to {node}"),
            ));
        }
        NodeEventKind::ServiceExit { service, exit, .. }
            if !service.starts_with(session::SERVICE_PREFIX)
                && !super::deploy::is_helper(&service) =>
        {
            output::eprintln(format_args!(
                "{node}: {service} exited ({})",
                describe_exit(&exit)
            ));
        }
        _ => {}
    }
    Ok(())
}
