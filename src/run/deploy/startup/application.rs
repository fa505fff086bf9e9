//! What must be ready before the replicas of an application start: its other stores, its mocks, and
//! its own setup, such as migrations.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::future::{select_all, try_join_all};
use systems::protocol::{Hello, NodeAddr};
use systems::roles::Role;

use super::Startup;
use crate::run::clients::HELLO_WITHIN;
use crate::run::deploy::definition::NodeDefinition;
use crate::run::deploy::diagnostics::{explain_client_start, quotable};
use crate::run::deploy::layout::find_node;
use crate::run::deploy::programs::{script_in_dir, shell_command, shell_service};
use crate::run::error::error_in;
use crate::run::observe::{OBSERVER, Observer};
use support::sharing::logs::LOG_HEADING;

/// The file in which the first replica keeps the output of `setup`.
const SETUP_LOG: &str = "setup.log";
const SETUP_LINES: usize = 20;
/// `start-within` limits the whole start.
const UNLIMITED: Duration = Duration::from_hours(24);

impl Startup<'_> {
    /// Waits until the servers of the system that a role runs are ready, as its own client tells.
    pub(super) async fn await_embedded_system(
        &self,
        role: &Role,
        hello: &Hello,
    ) -> anyhow::Result<()> {
        let Some(embedded) = &role.embedded else {
            return Ok(());
        };
        let observe = async |name: &String| {
            let node = find_node(self.cluster, name)?;
            let definition = NodeDefinition::at_run_start(self.cell, self.cluster, node)?;
            let observer = start_observer(&definition, hello).await?;
            anyhow::Ok(Arc::new(tokio::sync::Mutex::new(observer)))
        };
        let servers = &role.nodes[..embedded.servers];
        let observers = try_join_all(servers.iter().map(observe)).await?;
        self.await_servers(&observers).await?;
        for name in servers {
            let stopped = find_node(self.cluster, name)?.stop(OBSERVER).await;
            stopped.map_err(error_in(name))?;
        }
        Ok(())
    }

    /// Waits for the ports of the roles, and then runs `setup` of `[events]`. Unlike the system's `setup`,
    /// it is not retried: a migration that failed halfway may not be safe to repeat.
    pub(super) async fn prepare_application(&self) -> anyhow::Result<()> {
        let (cell, cluster) = (self.cell, self.cluster);
        let application = cell.system.application_role();
        let roles = cell.system.roles().iter();
        for role in roles.filter(|role| Some(&*role.name) != application) {
            for name in role.nodes.iter().filter(|_| !role.ports.is_empty()) {
                let node = find_node(cluster, name)?;
                let ports = Vec::from_iter(role.ports.iter().map(u16::to_string)).join(" or ");
                self.set_wait_reason(format!("{name} accepts no connections on port {ports}"));
                // Some of them may listen only on the loopback device.
                let waits = role
                    .ports
                    .iter()
                    .map(|&port| self.wait_for_port(node, port));
                select_all(waits.map(Box::pin)).await.0?;
            }
        }
        let source = cell.system.events();
        let Some((source, hook)) = source.and_then(|it| Some((it, it.setup.as_ref()?))) else {
            return Ok(());
        };
        let replicas = cell.nodes_for_placement(&source.on);
        let node = find_node(cluster, replicas.first().context("there is no replica")?)?;
        let definition = NodeDefinition::at_run_start(cell, cluster, node)?;
        let script = definition.render_hook(hook, None)?;
        let script = format!("exec >{SETUP_LOG} 2>&1\n{script}");
        self.set_wait_reason(format!(
            "the setup command has not finished: see nodes/{}/{SETUP_LOG}",
            node.name()
        ));
        let command = shell_command(&script, cell.system.secrets(), UNLIMITED);
        let output = node.run(command).await.map_err(error_in(node.name()))?;
        let log = node.tail(SETUP_LOG, SETUP_LINES).await.unwrap_or_default();
        ensure!(
            output.succeeded(),
            "the setup command {output}\n{LOG_HEADING}\n{}",
            quotable(&log)
        );
        Ok(())
    }
}

async fn start_observer(definition: &NodeDefinition, hello: &Hello) -> anyhow::Result<Observer> {
    let NodeDefinition {
        node,
        server,
        system,
        params,
        executable,
        ..
    } = definition;
    let line = match system.status_line(params, executable)? {
        Some(line) => line,
        None => system.client_line(params, executable)?,
    };
    let dir = system.folder_on_nodes().context("it has no directory")?;
    let spec = shell_service(OBSERVER, &script_in_dir(dir, &line), system.secrets());
    let servers = definition.members.iter().map(|member| NodeAddr {
        id: member.name.clone(),
        addr: member.port(system.port_of(&member.name)).to_string(),
    });
    let hello = Hello {
        system: system.name().to_owned(),
        nodes: servers.collect(),
        ..hello.clone()
    };
    let port = server.port(system.port_of(&server.name));
    let started = Observer::start(node, spec, vec![hello], port, HELLO_WITHIN).await;
    let observer = explain_client_start(node, OBSERVER, started).await?;
    Ok(observer.asking_about(&server.name))
}
