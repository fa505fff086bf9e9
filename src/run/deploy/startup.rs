//! Starts the system, the protected resource and the observers.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::{Cluster, Node, ShellCommand};
use futures_util::future::try_join_all;
use systems::protocol::Hello;

use super::definition::NodeDefinition;
use super::diagnostics::{client_error, ensure_no_exits, log_tails};
use super::layout::{Layout, template_server};
use super::programs::shell_service;
use super::readiness::{Observers, POLL, has_leader, wait_for_port, wait_ready};
use crate::run::clients::HELLO_WITHIN;
use crate::run::error::StageError;
use crate::run::exits::Exits;
use crate::run::observe::{OBSERVER, Observer};
use crate::run::supervisor::RETRY_AFTER;
use crate::suite::{Cell, VAULT};

/// Starts the system on all servers and the protected resource, and waits until all are ready.
///
/// # Errors
/// The failure on a node with the tail of its log, or the unmet condition after a timeout.
pub async fn start(
    cell: &Cell,
    layout: &Layout,
    cluster: &Cluster,
    exits: &Exits,
    client: &str,
    hello: &Hello,
    within: Duration,
) -> Result<Observers, StageError> {
    let pending_reason = Mutex::default();
    let up = start_and_await_ready(cell, layout, cluster, exits, client, hello, &pending_reason);
    if let Ok(up) = tokio::time::timeout(within, up).await {
        return up;
    }
    let pending_reason = pending_reason.into_inner().unwrap_or_default();
    let logs = log_tails(cell, layout, cluster).await;
    Err(StageError::NotReady {
        within: params::format_ns(within.as_nanos() as u64),
        why: format!("{pending_reason}\n{logs}"),
    })
}

async fn start_and_await_ready(
    cell: &Cell,
    layout: &Layout,
    cluster: &Cluster,
    exits: &Exits,
    client: &str,
    hello: &Hello,
    pending_reason: &Mutex<String>,
) -> Result<Observers, StageError> {
    let set_pending = |what: String| {
        if let Ok(mut pending_reason) = pending_reason.lock() {
            *pending_reason = what;
        }
    };
    let servers = layout.template_servers(cluster);
    start_services(cell, layout, cluster, exits, &set_pending).await?;
    if let Some(node) = cluster.node(VAULT) {
        set_pending(format!("{VAULT} accepts no connections"));
        wait_for_port(
            cluster,
            node,
            template_server(node).port(cell.resource.port()),
            exits,
        )
        .await?;
    }
    let observers = servers.iter().map(async |server| {
        let node = find_node(cluster, &server.name)?;
        let port = server.port(cell.system.port_of(&server.name));
        let spec = shell_service(OBSERVER, client, cell.system.secrets());
        let started = Observer::start(node, spec, hello.clone(), port, HELLO_WITHIN).await;
        match started {
            Ok(started) => Ok(Arc::new(tokio::sync::Mutex::new(started))),
            Err(error) => Err(client_error(node, OBSERVER, error).await),
        }
    });
    set_pending("a client has not completed its handshake".to_owned());
    let observers = try_join_all(observers).await?;
    for observer in &observers {
        wait_ready(cluster, observer, exits, set_pending).await?;
    }
    set_pending("no node reports a leader".to_owned());
    while !has_leader(&observers).await {
        ensure_no_exits(cluster, exits).await?;
        tokio::time::sleep(POLL).await;
    }
    Ok(observers)
}

fn find_node<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Node, StageError> {
    let node = cluster.node(name);
    node.ok_or_else(|| StageError::NoNode(name.to_owned()))
}

/// Starts all services, and runs the `setup` and `after-start` hooks.
async fn start_services(
    cell: &Cell,
    layout: &Layout,
    cluster: &Cluster,
    exits: &Exits,
    set_pending: &impl Fn(String),
) -> Result<(), StageError> {
    let (supervisor, mut definitions) = (exits.supervisor(), Vec::new());
    for node in layout.service_nodes(cluster) {
        let definition = NodeDefinition::initial(cell, cluster, node)?;
        supervisor.configure(definition.policies()?);
        // The agent restarts attached services with the attach file's commands, and ignores the
        // policy's script.
        if cell.is_attached(node.name()) {
            continue;
        }
        for (path, content) in definition
            .services()?
            .into_iter()
            .flat_map(|service| service.files)
        {
            node.put_file(&path, content, 0o644)
                .await
                .map_err(StageError::node(node))?;
        }
        definitions.push(definition);
    }
    definitions.sort_by_key(start_stage_index);
    start_in_order(&definitions, cluster, exits, set_pending, false).await?;
    let setup_node = cell
        .system
        .setup()
        .and_then(|setup| cell.nodes_on(&setup.on).into_iter().next());
    for definition in &definitions {
        if [setup_node.as_deref(), Some(VAULT)].contains(&Some(definition.node.name())) {
            run_setup_hook(definition, cluster, exits, set_pending).await?;
        }
    }
    supervisor.mark_setup_done();
    start_in_order(&definitions, cluster, exits, set_pending, true).await?;
    while let Some(why) = supervisor.pending_reason(&[]) {
        set_pending(why);
        ensure_no_exits(cluster, exits).await?;
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

fn start_stage_index(definition: &NodeDefinition) -> usize {
    match definition.node.name() {
        VAULT => usize::MAX,
        name => definition.system.start_stage(name),
    }
}

/// Starts the services that run after the `setup` hook if `after_setup`, or else the others. Each
/// stage of `start-order` must accept connections before the next one starts.
async fn start_in_order(
    definitions: &[NodeDefinition],
    cluster: &Cluster,
    exits: &Exits,
    set_pending: &impl Fn(String),
    after_setup: bool,
) -> Result<(), StageError> {
    let mut previous: &[NodeDefinition] = &[];
    for stage in
        definitions.chunk_by(|one, other| start_stage_index(one) == start_stage_index(other))
    {
        let awaited = previous.iter().filter(|_| stage[0].node.name() != VAULT);
        for NodeDefinition { node, system, .. } in awaited {
            let name = node.name();
            if !after_setup
                && system
                    .services_on(name)
                    .any(|(_, service)| service.after_setup)
            {
                continue;
            }
            let role_ports = system.role_of(name).map(|role| role.ports.clone());
            for port in role_ports.unwrap_or_else(|| vec![system.port_of(name)]) {
                set_pending(format!(
                    "{name} accepts no connections on port {port}, which `start-order` waits for"
                ));
                wait_for_port(cluster, node, template_server(node).port(port), exits).await?;
            }
        }
        start_stage(stage, exits, after_setup).await?;
        previous = stage;
    }
    Ok(())
}

async fn start_stage(
    definitions: &[NodeDefinition],
    exits: &Exits,
    after_setup: bool,
) -> Result<(), StageError> {
    for NodeDefinition { node, system, .. } in definitions {
        let services: Vec<_> = system.services_on(node.name()).collect();
        for (name, service) in services {
            if service.after_setup == after_setup {
                exits
                    .supervisor()
                    .start(node.name(), name)
                    .await
                    .map_err(StageError::service(node, name))?;
            }
        }
    }
    Ok(())
}

/// Retries the `setup` hook until it succeeds, and stores the secrets that it generated.
async fn run_setup_hook(
    definition: &NodeDefinition,
    cluster: &Cluster,
    exits: &Exits,
    set_pending: &impl Fn(String),
) -> Result<(), StageError> {
    let NodeDefinition { node, system, .. } = definition;
    let Some(setup) = system.setup() else {
        return Ok(());
    };
    let script = system.printing_secrets(&definition.hook(&setup.run, None)?);
    let mut secrets = system.secrets().clone();
    set_pending(format!("`setup` on {} has not finished", node.name()));
    loop {
        // An attempt gets the secrets of the previous one. `start-within` limits them all.
        let command = ShellCommand {
            script: script.clone(),
            env: secrets.env().to_vec(),
            timeout: Duration::from_secs(24 * 3600),
        };
        let mut output = node.run(command).await.map_err(StageError::node(node))?;
        secrets = system.split_secrets(&mut output.stdout);
        if output.succeeded() {
            return Ok(system.set_secrets(secrets)?);
        }
        set_pending(secrets.hide(format!("`setup` on {} {output}", node.name())));
        ensure_no_exits(cluster, exits).await?;
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
