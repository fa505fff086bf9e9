//! The stages of a run against services that are already running. They do nothing in other runs.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{anyhow, bail};
use cluster::attachment::Attachment;
use cluster::{Cluster, Node, ServiceSpec};
use futures_util::future::join_all;
use history::clock::Clock;
use params::shell::quote;
use serde_json::Value;
use systems::protocol::{DELETE_PREFIX, Hello, Invoke, KEY_PREFIX};

use super::context::RunContext;
use super::error::error_in;
use super::exits::Exits;
use super::identify::SystemFacts;
use super::journal::Journal;
use super::{deploy, observe};
use crate::definitions::services::CLIENT_SERVICE;
use crate::definitions::services::service_names;
use crate::definitions::suite::Cell;
use crate::run::attach::inspect;
use dispatcher::state::RunState;
use support::attached::kubernetes::LivePods;
use support::attached::script::run_script;
use support::attached::service::Service;
use support::attached::target::AttachedCluster;
use support::error::error_text;

const SUCCESS_POLL: Duration = Duration::from_millis(10);
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// The timeout for an agent's response. The connection to a lost agent stays open while its host
/// restores the services.
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);
const UNCHECKED_HISTORY: &str = "history.unchecked.jsonl";
const DELETE_TIMEOUT_MS: u64 = 5_000;
/// How long the hosts try to remove the run's keys.
const CLEANUP_WITHIN: Duration = Duration::from_secs(60);
/// The timeout for detaching, which exceeds the sum of the timeouts of the steps on the host.
const DETACH_WITHIN: Duration = Duration::from_secs(300);

fn attached_servers<'a>(cell: &Cell, cluster: &'a Cluster) -> Vec<&'a Node> {
    Vec::from_iter(
        cluster
            .nodes()
            .iter()
            .filter(|node| cell.is_attached(node.name())),
    )
}

/// Fails if the cluster is unhealthy now, or was in an earlier cell.
pub(super) async fn check_health(cell: &Cell) -> anyhow::Result<()> {
    let Some(attach) = &cell.cluster.attach else {
        return Ok(());
    };
    if attach.halted().is_none() || attach.is_deployed() {
        let checked = attach.health.check().await;
        *attach.halted() = checked.err().map(error_text);
    }
    let halted = attach.halted();
    halted
        .as_ref()
        .map_or(Ok(()), |why| Err(anyhow!("not started: {why}")))
}

/// Takes over the services, follows their logs, and adds the run's key prefix to the handshake.
pub(super) async fn attach(
    cell: &Cell,
    cluster: &Cluster,
    pods: Option<&Arc<LivePods>>,
    exits: &Exits,
    client: &str,
    mut hello: Hello,
    journal: &mut Journal,
) -> anyhow::Result<Hello> {
    let Some(attach) = cell.cluster.attach.clone() else {
        return Ok(hello);
    };
    let mut note = "attached to running services".to_owned();
    let prefix = cell.needs_key_prefix().then(|| attach.fresh_key_prefix());
    note.extend(
        prefix
            .as_ref()
            .map(|prefix| format!(" with the key prefix {prefix}")),
    );
    // Even an empty prefix tells a client that schism did not configure the servers.
    hello
        .params
        .insert(KEY_PREFIX.to_owned(), prefix.unwrap_or_default().into());
    let options = pods.map_or("`--machines` and `--attach`", |_| "`--attach`");
    journal.note(format!("{note}; a replay needs {options}"));
    let secrets = cell.system.secrets();
    for node in attached_servers(cell, cluster) {
        // The services of a pod are attached by the agent inside it.
        let services = attach.services_of(node.name(), None);
        let script = cell
            .needs_key_prefix()
            .then(|| cleanup_script(client, &hello, node.name()));
        let attachment = Attachment {
            services: services.iter().map(Service::control).collect(),
            cleanup: deploy::shell_command(&script.unwrap_or_default(), secrets, CLEANUP_WITHIN),
        };
        node.attach(attachment).await?;
        for service in services {
            let name = service.control().name;
            // If the follower exits, the run fails as for any unwatched service.
            let follower = ServiceSpec {
                name: format!("log follower of {name}"),
                ..deploy::shell_service(&name, &service.follow_log, secrets)
            };
            node.start(&follower).await.map_err(error_in(node.name()))?;
        }
    }
    if let Some(pods) = pods {
        let exits = exits.clone();
        let on_change =
            move |node: &str, service: &str, change| exits.handle_pod_change(node, service, change);
        pods.follow(cluster, &cell.system, Arc::new(on_change))
            .await?;
        let faults = Vec::from_iter(
            cell.possible_faults()
                .map(|(it, params)| it.effect(&params)),
        );
        if faults.iter().any(|effect| !effect.hits_programs()) {
            let routes = inspect::survey_routes(cell, cluster).await?;
            pods.routes.get_or_init(|| routes);
        }
    }
    Ok(hello)
}

/// Reads the version and the digests of the main processes on the first server.
pub(super) async fn read_version(
    cell: &Cell,
    attach: &AttachedCluster,
    cluster: &Cluster,
    pods: Option<&LivePods>,
    facts: &mut SystemFacts,
    journal: &mut Journal,
) {
    let Some(node) = attached_servers(cell, cluster)
        .first()
        .map(|it| it.beside_services())
    else {
        return;
    };
    let services = attach.services_of(node.name(), pods);
    let tag = pods.and_then(LivePods::image).and_then(image_tag);
    if let Some(version) = tag.and_then(systems::look::version_in) {
        facts.version = version;
    }
    let exe = deploy::own_executable_on_nodes(cluster).unwrap_or_default();
    let installed = cell
        .system
        .version_line(&cell.system_params, &exe)
        .ok()
        .flatten();
    let installed = installed.filter(|_| services.iter().all(|service| !service.is_container));
    if let Some(script) = attach.version.clone().or(installed) {
        let output = run_script(&node, &script).await;
        match output.map(|output| systems::look::version_in(&output)) {
            Ok(Some(version)) => facts.version = version,
            Ok(None) => journal.note("`version` printed no version"),
            Err(why) => journal.note(error_text(why.context("`version` failed"))),
        }
    }
    for service in services {
        if let Ok(inspection) = node.inspect(service.control()).await
            && let script = format!("sha256sum /proc/{}/exe", inspection.main.pid)
            && let Ok(output) = run_script(&node, &script).await
            && let Some((digest, _)) = output.split_once(' ')
        {
            facts
                .programs
                .insert(inspection.main.command, digest.to_owned());
        }
    }
}

/// The tag of an image reference, which may also have a registry's port and a digest.
fn image_tag(image: &str) -> Option<&str> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    name.split_once(':').map(|(_, tag)| tag)
}

/// Renames the history so that it is not checked, after a server's agent was lost. A host that
/// loses the controller deletes the run's keys, which clients on other hosts would see as lost
/// data.
fn exclude_history_from_checking(run: &RunContext, lost: &cluster::Error, journal: &mut Journal) {
    if !run.history_path().exists() {
        return;
    }
    journal.stopped_by = None;
    let outcome = match std::fs::rename(run.history_path(), run.dir.join(UNCHECKED_HISTORY)) {
        Ok(()) => format!("the history is stored as {UNCHECKED_HISTORY}"),
        Err(error) => format!("disregard any violation (cannot rename the history: {error})"),
    };
    journal.record_failure(
        "detach",
        format!("{lost}, so its host may have deleted the run's keys early; {outcome}"),
    );
}

/// Restores the services and removes the run's keys. After any failure, no further cell runs.
pub(super) async fn detach(
    run: &RunContext,
    cluster: &Cluster,
    pods: Option<&LivePods>,
    journal: &mut Journal,
) {
    let cell = &run.cell;
    let Some(attach) = cell.cluster.attach.clone() else {
        return;
    };
    journal.announce_stage("detach");
    let was_halted = attach.halted().is_some();
    let servers = attached_servers(cell, cluster);
    let errors = attached_service_errors(&servers).await;
    if let Some(lost) = errors.iter().find(|error| error.refusal().is_none())
        && cell.needs_key_prefix()
    {
        exclude_history_from_checking(run, lost, journal);
    }
    let interference = first_disruption(&errors, pods).filter(|_| !was_halted);
    if let Some(pods) = pods
        && let Err(why) = pods.stop_and_save_events(&run.dir.join("nodes")).await
    {
        journal.note(error_text(why.context("the Kubernetes events are missing")));
    }
    let restored = async {
        let observers = Vec::from_iter((0..cell.workloads().len()).map(observe::service_name));
        let mut kills = Vec::new();
        for node in cluster.nodes() {
            if !cell.is_attached(node.name()) {
                kills.push(node.kill(CLIENT_SERVICE, nix::libc::SIGKILL));
            }
            kills.extend(
                observers
                    .iter()
                    .map(|name| node.kill(name, nix::libc::SIGKILL)),
            );
        }
        // Ignore errors: each of these programs runs only on some nodes.
        join_all(kills).await;
        skip_cleanup_through_stopped_pods(cell, &servers).await;
        let detached = join_all(agents_of(&servers).iter().map(Node::detach)).await;
        let errors = detached
            .into_iter()
            .filter_map(Result::err)
            .map(|error| format!("cannot confirm the restoration: {error}"));
        interference.into_iter().chain(errors).collect()
    };
    let restored = tokio::time::timeout(DETACH_WITHIN, restored).await;
    let mut errors: Vec<String> =
        restored.unwrap_or_else(|_| vec![format!("timed out after {DETACH_WITHIN:?}")]);
    if errors.is_empty() && !was_halted {
        let within = Duration::from_nanos(cell.times.settle);
        let recovered = attach.health.wait_for_recovery(within).await;
        errors.extend(recovered.err().map(error_text));
    }
    match errors.first() {
        None => journal.record_success("detach"),
        Some(first) => {
            attach.halted().get_or_insert_with(|| first.clone());
            journal.record_failure("detach", errors.join("\n"));
        }
    }
}

/// Leaves the removal of the run's keys to the servers whose pods are running, if there are any.
async fn skip_cleanup_through_stopped_pods(cell: &Cell, servers: &[&Node]) {
    let mut stopped = Vec::new();
    for node in servers.iter().filter(|node| node.pod().is_some()) {
        for service in service_names(cell, node.name()) {
            if !node
                .processes(&service)
                .await
                .is_ok_and(|all| !all.is_empty())
            {
                stopped.push(node);
                break;
            }
        }
    }
    for node in stopped.iter().filter(|_| stopped.len() < servers.len()) {
        // Detaching reports a lost agent.
        let _ = node.attach(Attachment::without_cleanup(Vec::new())).await;
    }
}

/// Waits until each workload that runs from the start has succeeded on an attached cluster.
pub(super) async fn wait_for_first_success(
    cell: &Cell,
    state: &RunState,
    ok: &AtomicU64,
    clock: Clock,
) -> anyhow::Result<()> {
    // A command has passed once already.
    let has_to_wait =
        cell.cluster.attach.is_some() && !cell.nemesis.faults.is_empty() && cell.command.is_none();
    let Some(successes) = state.successes.as_ref().filter(|_| has_to_wait) else {
        return Ok(());
    };
    let missing = |workload: &str| {
        if cell.is_observed() {
            (ok.load(Ordering::Relaxed) == 0).then_some("operation")
        } else {
            let qualifier = (workload != cell.workload.name()).then_some(workload);
            successes.missing(qualifier, &state.operations)
        }
    };
    let workloads = cell.initial_workloads();
    while let Some((name, what)) = workloads.iter().find_map(|it| Some((it, missing(it)?))) {
        if clock.now() >= cell.times.time_limit {
            bail!(
                "no fault was injected, because no {what} succeeded in {} of the workload `{name}`: \
                 see the errors in the history, and check the client's credentials and permissions",
                params::format_ns(cell.times.time_limit)
            );
        }
        tokio::time::sleep(SUCCESS_POLL).await;
    }
    Ok(())
}

/// Waits until the health command fails, or a service exits or starts in a way that ends the run.
pub(super) async fn wait_for_unplanned_disruption(
    attach: Option<Arc<AttachedCluster>>,
    servers: Vec<String>,
    cluster: &Cluster,
    pods: Option<&LivePods>,
) -> anyhow::Error {
    let Some(attach) = attach else {
        return std::future::pending().await;
    };
    let servers = Vec::from_iter(servers.iter().filter_map(|name| cluster.node(name)));
    let interference = async {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if let Some(why) = first_disruption(&attached_service_errors(&servers).await, pods) {
                return why;
            }
        }
    };
    let why = tokio::select! {
        why = attach.health.wait_for_failure() => why,
        why = interference => why,
    };
    anyhow!(attach.halted().get_or_insert(why).clone())
}

fn first_disruption(errors: &[cluster::Error], pods: Option<&LivePods>) -> Option<String> {
    errors
        .first()
        .map(ToString::to_string)
        .or_else(|| pods?.problem())
}

/// The agents of these servers, and those inside their pods.
fn agents_of(servers: &[&Node]) -> Vec<Node> {
    let inside = servers
        .iter()
        .filter_map(|node| node.pod())
        .map(|pod| pod.agent);
    servers.iter().copied().cloned().chain(inside).collect()
}

/// The errors of the servers that do not respond, or whose services exited or started without a
/// fault.
async fn attached_service_errors(servers: &[&Node]) -> Vec<cluster::Error> {
    let within = if servers.iter().any(|node| node.pod().is_some()) {
        RESPONSE_WITHIN + cluster::kubectl::RECONNECT_WITHIN
    } else {
        RESPONSE_WITHIN
    };
    let checks = agents_of(servers).into_iter().map(|agent| async move {
        let checked = tokio::time::timeout(within, agent.check_attached()).await;
        checked.unwrap_or_else(|_| Err(cluster::Error::Closed(agent.name().to_owned())))
    });
    join_all(checks)
        .await
        .into_iter()
        .filter_map(Result::err)
        .collect()
}

/// A script that starts a new client and deletes the key prefix through one server. It needs no
/// controller.
fn cleanup_script(client: &str, hello: &Hello, node: &str) -> String {
    let delete = Invoke {
        id: 1,
        process: 0,
        thread: 0,
        node: Some(node.into()),
        f: DELETE_PREFIX.into(),
        key: Cow::Owned(Value::Null),
        value: Cow::Borrowed(&hello.params[KEY_PREFIX]),
        timeout_ms: DELETE_TIMEOUT_MS,
    };
    let mut input = Vec::new();
    hello.write(&mut input);
    delete.write(&mut input);
    format!(
        "printf %s {} | /bin/sh -c {}",
        quote(&String::from_utf8_lossy(&input)),
        quote(client)
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_image_tag_is_neither_a_port_nor_a_digest() {
        let images = [
            "example.com:5000/etcd:v3.5.1@sha256:12",
            "example.com:5000/etcd@sha256:12",
        ];
        assert_eq!(images.map(super::image_tag), [Some("v3.5.1"), None]);
    }
}
