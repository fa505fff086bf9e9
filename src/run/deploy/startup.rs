//! Starts the system, the protected resource and the observers.

mod application;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::{Cluster, Node};
use futures_util::future::try_join_all;
use systems::hooks::Setup;
use systems::protocol::Hello;

use super::definition::NodeDefinition;
use super::diagnostics::{ensure_no_exits, explain_client_start, log_tails};
use super::layout::{Layout, find_node, hello_of_each_workload, server_template_vars};
use super::programs::{shell_command, shell_service};
use super::readiness::{Observers, POLL, RESPONSE_WITHIN, has_leader, wait_ready};
use crate::definitions::suite::{Cell, VAULT};
use crate::run::accounts;
use crate::run::clients::HELLO_WITHIN;
use crate::run::error::{error_in, not_ready, service_error};
use crate::run::exits::Exits;
use crate::run::observe::{OBSERVER, Observer};
use crate::run::supervisor::RETRY_AFTER;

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
) -> anyhow::Result<Observers> {
    let startup = Startup {
        cell,
        cluster,
        exits,
        pending_reason: Mutex::default(),
    };
    let up = startup.start_and_await_ready(layout, client, hello);
    if let Ok(up) = tokio::time::timeout(within, up).await {
        return up;
    }
    let pending_reason = startup.pending_reason.into_inner().unwrap_or_default();
    let logs = log_tails(cell, layout, cluster).await;
    let within = params::format_ns(within.as_nanos() as u64);
    Err(not_ready(within, format!("{pending_reason}\n{logs}")))
}

struct Startup<'a> {
    cell: &'a Cell,
    cluster: &'a Cluster,
    exits: &'a Exits,
    /// The condition that startup is waiting for.
    pending_reason: Mutex<String>,
}

impl Startup<'_> {
    fn set_wait_reason(&self, what: String) {
        if let Ok(mut pending_reason) = self.pending_reason.lock() {
            *pending_reason = what;
        }
    }

    async fn start_and_await_ready(
        &self,
        layout: &Layout,
        client: &str,
        hello: &Hello,
    ) -> anyhow::Result<Observers> {
        let cell = self.cell;
        let cluster = self.cluster;
        let exits = self.exits;
        let servers = layout.all_server_template_vars(cluster);
        self.start_services(layout).await?;
        for role in cell.system.roles() {
            self.await_embedded_system(role, hello).await?;
        }
        if let Some(node) = cluster.node(VAULT) {
            self.set_wait_reason(format!("{VAULT} accepts no connections"));
            self.wait_for_port(node, cell.resource.port()).await?;
        }
        let observers = servers.iter().map(async |server| {
            let node = find_node(cluster, &server.name)?;
            let port = server.port(cell.system.port_of(&server.name));
            let spec = shell_service(OBSERVER, client, cell.system.secrets());
            let hellos = hello_of_each_workload(cell, hello);
            let started = Observer::start(node, spec, hellos, port, HELLO_WITHIN).await;
            let observer = explain_client_start(node, OBSERVER, started).await?;
            anyhow::Ok(Arc::new(tokio::sync::Mutex::new(observer)))
        });
        self.set_wait_reason("a client has not completed its handshake".to_owned());
        let observers = try_join_all(observers).await?;
        self.await_servers(&observers).await?;
        if cell.system.matched_log().is_some() {
            self.prepare_application().await?;
        }
        if cell.system.reads_accounts() {
            self.set_wait_reason("the account of a store is not ready".to_owned());
            accounts::start(cell, cluster).await?;
        }
        for node in layout.service_nodes(cluster) {
            for (name, _) in cell.system.services_on(node.name()) {
                if self.awaits_servers(node.name(), name) && !cell.is_attached(node.name()) {
                    let started = exits.supervisor().start(node.name(), name).await;
                    started.map_err(service_error(node, name))?;
                }
            }
        }
        Ok(observers)
    }

    async fn await_servers(&self, observers: &Observers) -> anyhow::Result<()> {
        let (cluster, exits) = (self.cluster, self.exits);
        for observer in observers {
            wait_ready(cluster, observer, exits, |why| self.set_wait_reason(why)).await?;
        }
        self.set_wait_reason("no node reports a leader".to_owned());
        while !has_leader(observers).await {
            ensure_no_exits(cluster, exits).await?;
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// An application beside the servers starts when they are ready, so that its log begins without their errors.
    fn awaits_servers(&self, node: &str, service: &str) -> bool {
        let system = &self.cell.system;
        let is_prepared =
            (system.events()).is_some_and(|source| source.setup.is_some() || source.accounts);
        system.is_output_matched(node, service) && (system.role_of(node).is_some() || is_prepared)
    }

    /// Starts all services, and runs the `setup` and `after-start` hooks.
    async fn start_services(&self, layout: &Layout) -> anyhow::Result<()> {
        let cell = self.cell;
        let cluster = self.cluster;
        let exits = self.exits;
        let supervisor = exits.supervisor();
        let mut definitions = Vec::new();
        for node in layout.service_nodes(cluster) {
            let definition = NodeDefinition::at_run_start(cell, cluster, node)?;
            supervisor.configure(definition.policies()?);
            // The agent restarts attached services with the attach file's commands, and ignores the
            // policy's script.
            if cell.is_attached(node.name()) {
                continue;
            }
            let services = definition.services()?.into_iter();
            for (path, content) in services.flat_map(|service| service.files) {
                node.put_file(&path, content, 0o644)
                    .await
                    .map_err(error_in(node.name()))?;
            }
            definitions.push(definition);
        }
        definitions.sort_by_key(start_stage_index);
        self.start_services_in_order(&definitions, false).await?;
        let setup_node = cell
            .system
            .setup()
            .and_then(|setup| cell.nodes_for_placement(&setup.on).into_iter().next());
        for definition in &definitions {
            if [setup_node.as_deref(), Some(VAULT)].contains(&Some(definition.node.name())) {
                self.run_setup_hook(definition).await?;
            }
        }
        for embedded in cell.system.embedded_systems() {
            let runs_setup = |definition: &&NodeDefinition| {
                let is_on = |setup: &Setup| embedded.is_on(&setup.on, &definition.server.name);
                Arc::ptr_eq(&definition.system, embedded) && embedded.setup().is_some_and(is_on)
            };
            if let Some(definition) = definitions.iter().find(runs_setup) {
                self.run_setup_hook(definition).await?;
            }
        }
        supervisor.mark_setup_done();
        self.start_services_in_order(&definitions, true).await?;
        while let Some(service) = supervisor.unstarted_services(&[]).into_iter().next() {
            self.set_wait_reason(service.why);
            ensure_no_exits(cluster, exits).await?;
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    async fn wait_for_port(&self, node: &Node, port: u16) -> anyhow::Result<()> {
        let addr = server_template_vars(node).port(port);
        loop {
            ensure_no_exits(self.cluster, self.exits).await?;
            if port == 0 || node.connect(addr, RESPONSE_WITHIN).await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Starts the services that run after the `setup` hook if `after_setup`, or else the others. Each
    /// stage of `start-order` must accept connections before the next one starts.
    async fn start_services_in_order(
        &self,
        definitions: &[NodeDefinition],
        after_setup: bool,
    ) -> anyhow::Result<()> {
        let mut previous: &[NodeDefinition] = &[];
        for stage in
            definitions.chunk_by(|one, other| start_stage_index(one) == start_stage_index(other))
        {
            let awaited = previous.iter().filter(|_| stage[0].node.name() != VAULT);
            for definition in awaited {
                let NodeDefinition { node, system, .. } = definition;
                let name = definition.server.name.as_str();
                if !after_setup
                    && system
                        .services_on(name)
                        .any(|(_, service)| service.after_setup)
                {
                    continue;
                }
                let role_ports = system.role_of(name).map(|role| role.ports.clone());
                for port in role_ports.unwrap_or_else(|| vec![system.port_of(name)]) {
                    self.set_wait_reason(format!(
                    "{name} accepts no connections on port {port}, which `start-order` waits for"
                ));
                    self.wait_for_port(node, port).await?;
                }
            }
            self.start_services_of_stage(stage, after_setup).await?;
            previous = stage;
        }
        Ok(())
    }

    async fn start_services_of_stage(
        &self,
        stage: &[NodeDefinition],
        after_setup: bool,
    ) -> anyhow::Result<()> {
        for definition in stage {
            let NodeDefinition { node, system, .. } = definition;
            let services: Vec<_> = system.services_on(&definition.server.name).collect();
            for (name, service) in services {
                if service.after_setup == after_setup && !self.awaits_servers(node.name(), name) {
                    let started = self.exits.supervisor().start(node.name(), name).await;
                    started.map_err(service_error(node, name))?;
                }
            }
        }
        Ok(())
    }

    /// Retries the `setup` hook until it succeeds, and stores the secrets that it generated.
    async fn run_setup_hook(&self, definition: &NodeDefinition) -> anyhow::Result<()> {
        let NodeDefinition { node, system, .. } = definition;
        let Some(setup) = system.setup() else {
            return Ok(());
        };
        let script = system.printing_secrets(&definition.render_hook(&setup.run, None)?);
        let mut secrets = system.secrets().clone();
        self.set_wait_reason(format!("`setup` on {} has not finished", node.name()));
        loop {
            // An attempt gets the secrets of the previous one. `start-within` limits them all.
            let command = shell_command(&script, &secrets, Duration::from_secs(24 * 3600));
            let mut output = node.run(command).await.map_err(error_in(node.name()))?;
            secrets = system.split_secrets(&mut output.stdout);
            if output.succeeded() {
                return Ok(system.set_secrets(secrets)?);
            }
            self.set_wait_reason(secrets.hide(format!("`setup` on {} {output}", node.name())));
            ensure_no_exits(self.cluster, self.exits).await?;
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }
}

fn start_stage_index(definition: &NodeDefinition) -> usize {
    match definition.server.name.as_str() {
        VAULT => usize::MAX,
        name => definition.system.start_stage(name),
    }
}
