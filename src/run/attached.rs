//! The stages of a run against services that are already running. They do nothing in other runs.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use cluster::attachment::Attachment;
use cluster::{Cluster, Node, ServiceSpec, ShellCommand};
use futures_util::future::join_all;
use serde_json::Value;
use systems::protocol::{DELETE_PREFIX, Hello, Invoke, KEY_PREFIX};

use super::context::RunContext;
use super::error::StageError;
use super::identify::SystemFacts;
use super::journal::Journal;
use super::{clients, deploy, observe};
use crate::attach::target::AttachedCluster;
use crate::attach::{Service, inspect, quote};
use crate::suite::Cell;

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

fn attached_servers<'a>(
    attach: &'a AttachedCluster,
    cluster: &'a Cluster,
) -> impl Iterator<Item = (&'a Node, &'a Vec<Service>)> {
    attach
        .services
        .iter()
        .filter_map(|(name, services)| Some((cluster.node(name)?, services)))
}

/// Fails if the cluster is unhealthy now, or was in an earlier cell.
pub(super) async fn check_health(cell: &Cell) -> Result<(), String> {
    let Some(attach) = &cell.attach else {
        return Ok(());
    };
    if attach.halted.get().is_none()
        && let Err(why) = attach.health.check().await
    {
        attach.halted.get_or_init(|| why);
    }
    attach
        .halted
        .get()
        .map_or(Ok(()), |why| Err(format!("not started: {why}")))
}

/// Takes over the services, follows their logs, and adds the run's key prefix to the handshake.
pub(super) async fn attach(
    cell: &Cell,
    cluster: &Cluster,
    client: &str,
    mut hello: Hello,
    journal: &mut Journal,
) -> Result<Hello, StageError> {
    let Some(attach) = cell.attach.clone() else {
        return Ok(hello);
    };
    let prefix = attach.fresh_key_prefix();
    let options = match &attach.pods {
        Some(_) => "`--attach`",
        None => "`--machines` and `--attach`",
    };
    journal.notes.push(format!(
        "attached to running services with the key prefix {prefix}; a replay needs {options}"
    ));
    hello.params.insert(KEY_PREFIX.to_owned(), prefix.into());
    let secrets = cell.system.secrets();
    for (node, services) in attached_servers(&attach, cluster) {
        let attachment = Attachment {
            services: services.iter().map(Service::control).collect(),
            cleanup: ShellCommand {
                script: cleanup_script(client, &hello, node.name()),
                env: secrets.env().to_vec(),
                timeout: CLEANUP_WITHIN,
            },
        };
        node.attach(attachment)
            .await
            .map_err(|error| StageError::Attached(error.to_string()))?;
        for service in services {
            let name = service.control().name;
            // If the follower exits, the run fails as for any unwatched service.
            let follower = ServiceSpec {
                name: format!("log follower of {name}"),
                ..deploy::shell_service(&name, &service.follow_log, secrets)
            };
            node.start(&follower)
                .await
                .map_err(StageError::for_node(node))?;
        }
    }
    Ok(hello)
}

/// Reads the version and the digests of the main processes on the first server.
pub(super) async fn read_version(
    cell: &Cell,
    attach: &AttachedCluster,
    cluster: &Cluster,
    facts: &mut SystemFacts,
    journal: &mut Journal,
) {
    let Some((node, services)) = attached_servers(attach, cluster).next() else {
        return;
    };
    let exe = deploy::own_executable_on_nodes(cluster).unwrap_or_default();
    let installed = cell
        .system
        .version_line(&cell.system_params, &exe)
        .ok()
        .flatten();
    let installed = installed.filter(|_| services.iter().all(|service| !service.is_container));
    if let Some(script) = attach.version.clone().or(installed) {
        match inspect::run_script(node, &script)
            .await
            .map(|output| systems::look::version_in(&output))
        {
            Ok(Some(version)) => facts.version = version,
            Ok(None) => journal
                .notes
                .push("`version` printed no version".to_owned()),
            Err(why) => journal.notes.push(format!("`version` failed: {why}")),
        }
    }
    for service in services {
        if let Ok(inspection) = node.inspect(service.control()).await
            && let script = format!("sha256sum /proc/{}/exe", inspection.main.pid)
            && let Ok(output) = inspect::run_script(node, &script).await
            && let Some((digest, _)) = output.split_once(' ')
        {
            facts
                .programs
                .insert(inspection.main.command, digest.to_owned());
        }
    }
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
pub(super) async fn detach(run: &RunContext, cluster: &Cluster, journal: &mut Journal) {
    let cell = &run.cell;
    let Some(attach) = cell.attach.clone() else {
        return;
    };
    journal.announce_stage("detach");
    let was_halted = attach.halted.get().is_some();
    let checks = attached_service_errors(&attach, cluster).await;
    if let Some(lost) = checks.iter().find(|it| it.error.refusal().is_none()) {
        exclude_history_from_checking(run, &lost.error, journal);
    }
    let interference = checks.first().filter(|_| !was_halted);
    let interference = interference.map(|it| it.message.clone());
    let restored = async {
        let mut kills = Vec::new();
        for node in cluster.nodes() {
            if !cell.is_attached(node.name()) {
                kills.push(node.kill(clients::CLIENT_SERVICE, nix::libc::SIGKILL));
            }
            kills.push(node.kill(observe::OBSERVER, nix::libc::SIGKILL));
        }
        // Ignore errors: each of these programs runs only on some nodes.
        join_all(kills).await;
        let servers = attached_servers(&attach, cluster);
        let detached = join_all(Vec::from_iter(servers.map(|(node, _)| node.detach()))).await;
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
        let within = Duration::from_nanos(cell.settle);
        errors.extend(attach.health.wait_for_recovery(within).await.err());
    }
    match errors.first() {
        None => journal.record_success("detach"),
        Some(first) => {
            attach.halted.get_or_init(|| first.clone());
            journal.record_failure("detach", errors.join("\n"));
        }
    }
}

/// Waits until the health command fails, or a service exits or starts without a fault.
pub(super) async fn wait_for_unplanned_disruption(
    attach: Option<Arc<AttachedCluster>>,
    cluster: &Cluster,
) -> StageError {
    let Some(attach) = attach else {
        return std::future::pending().await;
    };
    let interference = async {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if let Some(first) = attached_service_errors(&attach, cluster).await.first() {
                return first.message.clone();
            }
        }
    };
    let why = tokio::select! {
        why = attach.health.wait_for_failure() => why,
        why = interference => why,
    };
    StageError::Attached(attach.halted.get_or_init(|| why).clone())
}

struct Disturbance {
    error: cluster::Error,
    /// The error, or its cause if Kubernetes knows it.
    message: String,
}

/// The errors of the servers that do not respond, or whose services exited or started without a
/// fault.
async fn attached_service_errors(attach: &AttachedCluster, cluster: &Cluster) -> Vec<Disturbance> {
    let checks: Vec<_> = attached_servers(attach, cluster)
        .map(|(node, _)| check_services_undisturbed(attach, node))
        .collect();
    join_all(checks)
        .await
        .into_iter()
        .filter_map(Result::err)
        .collect()
}

async fn check_services_undisturbed(
    attach: &AttachedCluster,
    node: &Node,
) -> Result<(), Disturbance> {
    let checked = tokio::time::timeout(RESPONSE_WITHIN, node.check_attached()).await;
    let closed = |_| Err(cluster::Error::Closed(node.name().to_owned()));
    let Err(error) = checked.unwrap_or_else(closed) else {
        return Ok(());
    };
    let cause = match attach.pods.as_ref().filter(|_| error.refusal().is_some()) {
        Some(pods) => pods.exit_cause(node.name()).await,
        None => None,
    };
    Err(Disturbance {
        message: cause.map_or(error.to_string(), |it| format!("{}: {it}", node.name())),
        error,
    })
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
