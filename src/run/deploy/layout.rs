//! Assigns a cell's roles to nodes.

use std::path::PathBuf;

use anyhow::anyhow;
use cluster::{Backend, Cluster, ClusterSpec, Node};
use records::result::NodeInfo;
use systems::Server;
use systems::protocol::{Hello, NodeAddr, PROTOCOL, VaultAddr};

use super::read_only::hello_params;
use crate::definitions::suite::{Cell, VAULT};

/// The nodes of a cell, by role.
#[derive(Debug, Clone)]
pub struct Layout {
    /// `n1`, `n2`, ..., which run the system.
    pub servers: Vec<String>,
    /// Further servers, which run only while a fault makes them members.
    pub spares: Vec<String>,
    /// `c1`, `c2`, ..., which run the clients.
    pub clients: Vec<String>,
    /// The nodes of the system's other roles.
    pub roles: Vec<String>,
    /// Whether there is a node for the protected resource.
    pub vault: bool,
}

impl Layout {
    pub fn new(cell: &Cell) -> Layout {
        let roster = cell.roster();
        Layout {
            servers: roster.servers,
            spares: cell
                .roster_with_spares()
                .servers
                .split_off(cell.cluster.nodes),
            clients: roster.clients,
            roles: cell.system.role_nodes().cloned().collect(),
            vault: cell.has_resource(),
        }
    }

    /// All nodes, servers first.
    pub fn node_names(&self) -> Vec<String> {
        let vault = self.vault.then(|| VAULT.to_owned());
        self.servers
            .iter()
            .chain(&self.spares)
            .chain(&self.clients)
            .chain(&self.roles)
            .cloned()
            .chain(vault)
            .collect()
    }

    /// The nodes that may run services of the system.
    pub fn system_nodes(&self) -> impl Iterator<Item = &String> {
        self.servers.iter().chain(&self.spares).chain(&self.roles)
    }

    /// The nodes that run services from the start, in the order in which they start.
    pub fn service_nodes<'a>(&self, cluster: &'a Cluster) -> Vec<&'a Node> {
        let names = self.roles.iter().chain(&self.servers).map(String::as_str);
        names
            .chain(self.vault.then_some(VAULT))
            .filter_map(|name| cluster.node(name))
            .collect()
    }

    /// The name, role and address of each node, for the result.
    pub fn describe_nodes(&self, cell: &Cell, cluster: &Cluster) -> Vec<NodeInfo> {
        let role = |name: &str| match name {
            VAULT => "vault",
            name if self.clients.iter().any(|client| client == name) => "client",
            name if self.spares.iter().any(|spare| spare == name) => "spare",
            name => cell
                .system
                .role_of(name)
                .map_or("server", |role| &role.name),
        };
        cluster
            .nodes()
            .iter()
            .map(|node| NodeInfo {
                name: node.name().to_owned(),
                role: role(node.name()).to_owned(),
                addr: node.addr().to_string(),
            })
            .collect()
    }

    /// The servers' names, addresses and directories, for the system's templates.
    pub fn all_server_template_vars(&self, cluster: &Cluster) -> Vec<Server> {
        self.server_nodes(cluster)
            .map(server_template_vars)
            .collect()
    }

    pub fn server_nodes<'a>(&self, cluster: &'a Cluster) -> impl Iterator<Item = &'a Node> {
        self.servers.iter().filter_map(|name| cluster.node(name))
    }

    /// The handshake request for the clients of a cell, with the seed 0.
    pub fn client_hello(&self, cell: &Cell, cluster: &Cluster) -> Hello {
        let addr_of = |node: &Node, port| server_template_vars(node).port(port).to_string();
        let nodes = self.server_nodes(cluster).map(|node| NodeAddr {
            id: node.name().to_owned(),
            addr: addr_of(node, cell.system.port_of(node.name())),
        });
        let resource = cluster.node(VAULT).filter(|_| self.vault);
        let resource = resource.map(|node| addr_of(node, cell.resource.port()));
        Hello {
            protocol: PROTOCOL,
            system: cell.system.name().to_owned(),
            nodes: nodes.collect(),
            workload: cell.workload.name().to_owned(),
            seed: 0,
            params: hello_params(&cell.system, &cell.workloads()[0]),
            vault: resource.map(|addr| VaultAddr { addr }),
        }
    }
}

/// The handshake request of each workload, given that of the first.
pub fn hello_of_each_workload(cell: &Cell, first: &Hello) -> Vec<Hello> {
    let further = cell.further_workloads.iter();
    let further = further.map(|one| hello_of(cell, first, one));
    std::iter::once(first.clone()).chain(further).collect()
}

/// The handshake request of a workload other than the first. What the deployment has added stays, such
/// as the key prefix of an attached cluster.
pub fn hello_of(
    cell: &Cell,
    first: &Hello,
    one: &crate::definitions::suite::CellWorkload,
) -> Hello {
    let of_first = hello_params(&cell.system, &cell.workloads()[0]);
    let mut hello = first.clone();
    hello.params.retain(|name, _| !of_first.contains_key(name));
    hello.params.extend(hello_params(&cell.system, one));
    one.name().clone_into(&mut hello.workload);
    hello.vault = None;
    hello
}

pub fn find_node<'a>(cluster: &'a Cluster, name: &str) -> anyhow::Result<&'a Node> {
    let node = cluster.node(name);
    node.ok_or_else(|| anyhow!("the node {name} is missing"))
}

/// A node's name, address and directory, for templates.
pub fn server_template_vars(node: &Node) -> Server {
    Server {
        name: node.name().to_owned(),
        addr: node.addr(),
        dir: node.dir().to_owned(),
    }
}

/// A cluster with the seed 0 that shares no directory with its nodes.
pub fn cluster_spec(nodes: Vec<String>, dir: PathBuf, backend: &Backend) -> ClusterSpec {
    ClusterSpec {
        nodes,
        seed: 0,
        dir,
        exe: None,
        backend: backend.clone(),
        shared: Vec::new(),
    }
}
