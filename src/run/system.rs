//! The stage that starts the system under test on the cluster and waits until it is ready.

use std::time::Duration;

use cluster::Cluster;
use cluster::actions::Action;
use cluster::actions::names::Names;
use history::clock::Clock;
use systems::host_names;
use systems::protocol::Hello;
use tokio::sync::oneshot;

use super::context::RunContext;
use super::deploy::{self, Observers};
use super::error::error_in;
use super::journal::{Abort, Journal, abort_in_stage};
use super::testbed::Testbed;
use super::{attached, exits, ports, volume};
use crate::definitions::suite::VAULT;
use crate::run::preflight::actions::prepare_node;

/// A system that is ready for clients.
pub(super) struct RunningSystem {
    pub observers: Observers,
    pub hello: Hello,
    /// Receives the name of the first node whose agent is lost.
    pub lost_node: oneshot::Receiver<String>,
    /// The shell script that starts the system's client.
    pub client_script: String,
}

/// Starts the system, or attaches to it, and records its version in the testbed.
pub(super) async fn start(
    run: &mut RunContext,
    testbed: &mut Testbed,
    journal: &mut Journal,
) -> Result<RunningSystem, Abort> {
    let cluster = &testbed.cluster;
    let exits = &testbed.exits;
    let facts = &mut testbed.facts;
    let cell = &run.cell;
    let layout = &run.layout;
    journal.announce_stage("system");
    ports::ensure_ports_free(cell, layout, cluster)
        .await
        .map_err(abort_in_stage("system"))?;
    let failure = abort_in_stage::<anyhow::Error>("system");
    let actions = run.needed_actions();
    prepare_nodes(run, cluster, &actions)
        .await
        .map_err(&failure)?;
    if cell.uses_names() {
        // On other backends the agent would add addresses to the network device of a real host.
        if cell.cluster.backend != cluster::Backend::Local {
            let why = "`by-name` needs the cluster's DNS: use `--backend local`";
            return Err(Abort::Failed("system", why.to_owned()));
        }
        let action = Action::Names(Names::Serve(
            cluster
                .nodes()
                .iter()
                .map(|it| host_names::host_name(it.name()))
                .collect(),
        ));
        for node in cluster.nodes() {
            prepare_node(node, &action, None)
                .await
                .map_err(abort_in_stage("system"))?;
        }
    }
    let dir = run.dir.join(cell.system_dir());
    let client = deploy::client_script(&cell.system, &cell.system_params, &dir, cluster)
        .map_err(&failure)?;
    let lost_node = exits::watch_agent_loss(cluster);
    let hello = layout.client_hello(cell, cluster);
    let pods = testbed.pods.as_ref();
    let hello = attached::attach(cell, cluster, pods, exits, &client, hello, journal);
    let mut hello = hello.await.map_err(&failure)?;
    let within = Duration::from_nanos(cell.times.start_within);
    let observer = deploy::observer_script(cell, &dir, cluster).map_err(&failure)?;
    let clock = Clock::start();
    let started = deploy::start(cell, layout, cluster, exits, &observer, &hello, within);
    let observers = tokio::select! {
        started = started => match started {
            Ok(observers) => observers,
            Err(_) if deploy::has_lacked_space(cell, layout, cluster).await => {
                let why = format!(
                    "the servers found no space on the disk of {}: free some, or pass --results another place",
                    run.dir.display()
                );
                return Err(Abort::Failed("disk", why));
            }
            Err(error) => return Err(failure(error)),
        },
        () = run.until_cancelled() => return Err(Abort::Interrupted),
    };
    let first_start_ns = clock.now();
    if cell.uses_names() && host_names::is_set(&cell.system_params, host_names::CLIENTS_BY_NAME) {
        for node in &mut hello.nodes {
            node.addr = format!(
                "{}:{}",
                host_names::host_name(&node.id),
                cell.system.port_of(&node.id)
            );
        }
    }
    let actions: Vec<Action> = actions.iter().filter_map(Action::at_readiness).collect();
    prepare_nodes(run, cluster, &actions)
        .await
        .map_err(&failure)?;
    match &cell.cluster.attach {
        Some(attach) => {
            let pods = testbed.pods.as_deref();
            attached::read_version(cell, attach, cluster, pods, facts, journal).await
        }
        None => {
            facts.read_version(run, cluster, journal).await;
            let checked = cell
                .system
                .check_version(&cell.system_params, &facts.version);
            checked.map_err(|why| Abort::Failed("system", why))?;
            if cell.nemesis.faults.is_empty() {
                facts.read_settings(run, cluster).await.map_err(&failure)?;
            }
        }
    }
    // A selected commit has no order.
    if systems::look::version_in(&facts.version).is_some_and(|it| cell.is_bug_fixed_in(&it)) {
        run.cell.drop_expectation();
        journal.note(format!(
            "no violation is expected: version {} has the fix",
            facts.version
        ));
    }
    for cell in [&mut run.cell, &mut run.suite_cell] {
        cell.schedule.first_start_ns = first_start_ns;
    }
    tokio::select! {
        done = volume::establish(run, cluster, &client, &hello, &observers) => done.map_err(&failure)?,
        () = run.until_cancelled() => return Err(Abort::Interrupted),
    }
    journal.record_success("system");
    Ok(RunningSystem {
        observers,
        hello,
        lost_node,
        client_script: client,
    })
}

/// Prepares the system's nodes for the faults' actions, and the protected resource if a fault
/// targets it.
async fn prepare_nodes(
    run: &RunContext,
    cluster: &Cluster,
    actions: &[Action],
) -> anyhow::Result<()> {
    let targets_resource = run
        .cell
        .nemesis
        .faults
        .iter()
        .any(|fault| fault.target().contains(VAULT));
    let servers = run.layout.system_nodes().map(String::as_str);
    for node in servers
        .chain(targets_resource.then_some(VAULT))
        .filter_map(|name| cluster.node(name))
    {
        let data_dir = run.cell.system_on_node(node.name()).data_dir();
        for action in actions {
            prepare_node(node, action, data_dir)
                .await
                .map_err(error_in(node.name()))?;
        }
    }
    Ok(())
}
