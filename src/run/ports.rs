//! Refuses hosts on which a port of the test is already in use. Clients cannot tell an existing
//! server from the one that schism starts, and would write into it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use cluster::{Backend, Cluster, Node, RefusalKind};
use futures_util::future::join_all;

use super::deploy::Layout;
use crate::definitions::suite::Cell;

/// The host connects to itself, so only a firewall or a full backlog takes this long.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// Checks the declared ports of the system on all servers, and those of the protected resource.
/// Each is probed by a connection on which nothing is sent. Only existing hosts are checked: the
/// other backends give each node a new network stack.
///
/// # Errors
/// One line for each port that is not known to be free, with its node, its host and a remedy.
pub async fn ensure_ports_free(
    cell: &Cell,
    layout: &Layout,
    cluster: &Cluster,
) -> anyhow::Result<()> {
    let Backend::Machines(machines) = &cell.cluster.backend else {
        return Ok(());
    };
    let mut wanted: Vec<(&Node, SocketAddr)> = Vec::new();
    for node in cluster.nodes() {
        let ports: Vec<u16> = match cell.system.role_of(node.name()) {
            _ if cell.is_attached(node.name()) => continue,
            Some(role) => role.ports.clone(),
            None if layout.clients.iter().any(|client| client == node.name()) => continue,
            None => cell
                .system_on_node(node.name())
                .ports_of(node.name())
                .collect(),
        };
        wanted.extend(
            ports
                .into_iter()
                .map(|port| (node, SocketAddr::new(node.addr(), port))),
        );
    }
    let mut errors = Vec::new();
    let probes = join_all(
        wanted
            .iter()
            .map(|&(node, addr)| check_port_is_free(node, addr)),
    )
    .await;
    for (&(node, addr), probed) in wanted.iter().zip(probes) {
        let mut earlier = wanted
            .iter()
            .filter(|(other, _)| other.index() < node.index());
        let shared = earlier.find(|(_, other)| *other == addr).map(|(other, _)| {
            let other = other.name();
            anyhow!("{other} needs {addr} too; add a host, or change `port` in system.toml")
        });
        if let Some(error) = probed.err().or(shared) {
            let host = machines[node.index()].name();
            errors.push(format!("{}, on {host}: {error}", node.name()));
        }
    }
    ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

async fn check_port_is_free(node: &Node, addr: SocketAddr) -> anyhow::Result<()> {
    let Err(error) = node.connect(addr, CONNECT_WITHIN).await else {
        bail!(
            "{addr} is already in use by a server that schism did not start; stop that server, \
             use another host, or change the port in system.toml"
        );
    };
    match error.refusal() {
        Some(refusal) if refusal.kind == RefusalKind::Unreachable => Ok(()),
        _ => bail!(
            "cannot verify that {addr} is free ({error}); check the host's listeners and firewall"
        ),
    }
}
