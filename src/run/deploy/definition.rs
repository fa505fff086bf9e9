//! Renders a system's services and hooks for one node.

use std::path::Path;
use std::sync::Arc;

use cluster::{Cluster, Node};
use params::{Params, SpecError};
use systems::hooks::{Hook, HookContext};
use systems::{Server, Service, System};

use super::layout::{Layout, server_template_vars};
use super::programs::own_executable_on_nodes;
use crate::definitions::suite::{Cell, VAULT};
use crate::run::supervisor::ServicePolicy;

/// Tells the system and resource definitions from [`Cell::with_fresh_definitions`] their
/// directories on the nodes, and the nodes of their roles. `dir` contains the run's copies of the
/// definitions.
pub fn bind_systems_to_cluster(cell: &Cell, dir: &Path, cluster: &Cluster) {
    let seen = |copy: String| cluster.seen(&dir.join(copy).canonicalize().unwrap_or_default());
    let nodes = cell
        .system
        .role_nodes()
        .filter_map(|name| cluster.node(name));
    cell.system.locate(
        seen(cell.system_dir()),
        nodes.map(server_template_vars).collect(),
    );
    let zones = cell.cluster.zones.nodes.iter();
    let zones = zones.flat_map(|(zone, nodes)| nodes.iter().map(|it| (it.clone(), zone.clone())));
    cell.system.set_zones(zones.collect());
    if cell.has_resource() && !Arc::ptr_eq(&cell.resource, &systems::VAULT) {
        cell.resource.locate(seen(cell.resource_dir()), Vec::new());
    }
}

/// A system or resource, with everything that its templates need on one node.
pub struct NodeDefinition {
    pub node: Node,
    /// The node as its templates see it. An embedded system has its own names for nodes.
    pub server: Server,
    pub system: Arc<System>,
    pub params: Params,
    pub members: Vec<Server>,
    pub executable: String,
}

impl NodeDefinition {
    /// The definition of a node at the start of a run.
    pub fn at_run_start(
        cell: &Cell,
        cluster: &Cluster,
        node: &Node,
    ) -> anyhow::Result<NodeDefinition> {
        let (system, params, members) = match node.name() {
            VAULT => (
                &cell.resource,
                &cell.resource_params,
                vec![server_template_vars(node)],
            ),
            _ => (
                &cell.system,
                &cell.system_params,
                Layout::new(cell).all_server_template_vars(cluster),
            ),
        };
        let executable = own_executable_on_nodes(cluster)?;
        Ok(NodeDefinition::new(
            node,
            system,
            params.clone(),
            members,
            executable,
        ))
    }

    /// The definition of a node of this system, or of the one that the node's role runs.
    pub fn new(
        node: &Node,
        system: &Arc<System>,
        params: Params,
        members: Vec<Server>,
        executable: String,
    ) -> NodeDefinition {
        let mut definition = NodeDefinition {
            node: node.clone(),
            server: server_template_vars(node),
            system: system.clone(),
            params,
            members,
            executable,
        };
        if let Some((embedded, name)) = system.embedded_on(node.name()) {
            definition.server.name = name;
            definition.system = embedded.clone();
            definition.params = embedded.defaults().clone();
            definition.members = system.embedded_servers(node.name());
        }
        definition
    }

    /// The node's start scripts and files.
    pub fn services(&self) -> Result<Vec<Service>, SpecError> {
        self.system
            .services(&self.server, &self.members, &self.params, &self.executable)
    }

    /// Renders a hook. `member` is the node that it adds or removes.
    pub fn render_hook(&self, hook: &Hook, member: Option<&Server>) -> Result<String, SpecError> {
        let context = HookContext {
            server: &self.server,
            members: &self.members,
            member,
            schism: &self.executable,
        };
        self.system.render(hook, context, &self.params)
    }

    /// The start and restart policy of each service on the node.
    pub fn policies(&self) -> Result<Vec<ServicePolicy>, SpecError> {
        let services = self
            .services()?
            .into_iter()
            .zip(self.system.services_on(&self.server.name));
        services
            .map(|(service, (_, definition))| {
                Ok(ServicePolicy {
                    node: self.node.clone(),
                    system: self.system.clone(),
                    name: service.name,
                    script: service.script,
                    expected_exits: definition.expected_exits().to_vec(),
                    after_start: definition
                        .after_start
                        .as_ref()
                        .map(|hook| self.render_hook(hook, None))
                        .transpose()?,
                })
            })
            .collect()
    }
}
