//! Reads the list of SSH hosts and assigns the nodes of a cell to them.

use std::path::Path;

use cluster::{Backend, Machine, Role};
use nemeses::{Capability, Roster};
use params::SpecError;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::definitions::suite::{Cell, VAULT};

/// The capabilities for which each node needs its own address.
pub const LINK_CAPABILITIES: [Capability; 3] =
    [Capability::Cut, Capability::Lose, Capability::Delay];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct MachinesFile {
    machine: Vec<Machine>,
}

/// Reads a `--machines` file.
pub fn load(path: &Path) -> Result<Vec<Machine>, SpecError> {
    Ok(read_toml_with_source::<MachinesFile>(path)?.0.machine)
}

pub fn read_toml_with_source<T: DeserializeOwned>(path: &Path) -> Result<(T, String), SpecError> {
    let name = path.display().to_string();
    let source = std::fs::read_to_string(path);
    let source = source.map_err(|error| SpecError::unreadable(path, &error))?;
    let parsed = toml::from_str(&source)
        .map_err(|error| SpecError::grammar(&name, &source, error.span(), error.message()))?;
    Ok((parsed, source))
}

/// Why the hosts cannot hold a cell's nodes.
#[derive(Debug, thiserror::Error)]
pub enum AssignError {
    #[error(
        "{servers} servers need one host each, but only {able} of the hosts can have the server role"
    )]
    TooFewServerHosts { servers: usize, able: usize },
    #[error("no host allows the client role")]
    NoClientHost,
}

/// Assigns a host to each node, in the order of the nodes. Each server gets its own host; the other
/// nodes share the least loaded hosts, preferring those without a server.
pub fn assign_to_nodes(machines: &[Machine], roster: &Roster) -> Result<Vec<Machine>, AssignError> {
    let may_be = |at: usize, role| {
        let roles = &machines[at].roles;
        roles.is_empty() || roles.contains(&role)
    };
    // The numbers of servers and of other nodes on each host.
    let mut has = vec![(0, 0); machines.len()];
    let mut assigned = Vec::new();
    let servers = roster.servers.len();
    let all = 0..machines.len();
    for _ in 0..servers {
        let free = all
            .clone()
            .filter(|&at| may_be(at, Role::Server) && has[at].0 == 0);
        // Prefer hosts that can only be servers.
        let Some(at) = free.min_by_key(|&at| may_be(at, Role::Client)) else {
            let able = all.filter(|&at| may_be(at, Role::Server)).count();
            return Err(AssignError::TooFewServerHosts { servers, able });
        };
        has[at].0 += 1;
        assigned.push(machines[at].clone());
    }
    for _ in 0..roster.clients.len() + roster.others.len() {
        let able = all.clone().filter(|&at| may_be(at, Role::Client));
        let Some(at) = able.min_by_key(|&at| has[at]) else {
            return Err(AssignError::NoClientHost);
        };
        has[at].1 += 1;
        assigned.push(machines[at].clone());
    }
    Ok(assigned)
}

/// The nodes that get their own network namespace: those that share a host, if the cell has network
/// faults or role nodes, whose ports could collide.
pub fn nodes_needing_namespaces(cell: &Cell) -> Vec<String> {
    let assigned = hosts_of(cell);
    let roster = cell.roster_with_spares();
    let has_link_faults = cell.possible_faults().any(|(fault, params)| {
        let needed = Capability::needed_by(fault, &params);
        needed.iter().any(|one| LINK_CAPABILITIES.contains(one))
    });
    if !has_link_faults && roster.others.iter().all(|name| name == VAULT) {
        return Vec::new();
    }
    let is_shared = |host: &Machine| assigned.iter().filter(|other| *other == host).count() > 1;
    let nodes = roster.names().zip(assigned);
    let sharing = nodes.filter(|(name, host)| is_shared(host) && !cell.is_attached(name));
    sharing.map(|(name, _)| name.to_owned()).collect()
}

/// The host of each node of a cell, servers first.
pub fn hosts_of(cell: &Cell) -> &[Machine] {
    match &cell.cluster.backend {
        Backend::Machines(hosts) => hosts,
        _ => &[],
    }
}

/// The first two nodes that share a host, and that host's name.
pub fn find_shared_host<'a>(
    assigned: &'a [Machine],
    names: &[&'a str],
) -> Option<(&'a str, &'a str, &'a str)> {
    let pairs = (0..assigned.len()).flat_map(|a| (0..a).map(move |b| (b, a)));
    let mut same = pairs.filter(|&(a, b)| assigned[a] == assigned[b]);
    same.next()
        .map(|(a, b)| (names[a], names[b], assigned[a].name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_machines(text: &str) -> Vec<Machine> {
        toml::from_str::<MachinesFile>(text).unwrap().machine
    }

    fn roster_with_clients(clients: usize) -> Roster {
        let names = |letter: &str, count| (1..=count).map(|at| format!("{letter}{at}")).collect();
        Roster {
            servers: names("n", 2),
            clients: names("c", clients),
            others: vec!["vault".to_owned()],
        }
    }

    fn assign_hosts_from_toml(
        machines_toml: &str,
        clients: usize,
    ) -> Result<Vec<String>, AssignError> {
        let assigned = assign_to_nodes(
            &parse_machines(machines_toml),
            &roster_with_clients(clients),
        )?;
        Ok(assigned.into_iter().map(|machine| machine.host).collect())
    }

    #[test]
    fn servers_get_their_own_hosts_and_clients_share() {
        let three = "[[machine]]\nhost = 'a'\n[[machine]]\nhost = 'b'\n[[machine]]\nhost = 'c'\n";
        assert_eq!(
            assign_hosts_from_toml(three, 2).unwrap(),
            ["a", "b", "c", "c", "c"]
        );
        let kept = format!("{three}roles = ['server']\n");
        assert_eq!(
            assign_hosts_from_toml(&kept, 2).unwrap(),
            ["c", "a", "b", "b", "b"]
        );
        assert!(
            assign_hosts_from_toml("[[machine]]\nhost = 'a'", 1)
                .unwrap_err()
                .to_string()
                .contains("2 servers")
        );
        let machines = assign_to_nodes(&parse_machines(three), &roster_with_clients(1)).unwrap();
        let names = ["n1", "n2", "c1", "vault"];
        assert_eq!(
            find_shared_host(&machines, &names),
            Some(("c1", "vault", "c"))
        );
        assert_eq!(find_shared_host(&machines[..3], &names), None);
    }
}
