//! Aims an event at a supporting service, such as the store of a failover manager.

use systems::System;

use super::application::is_of_cluster;
use super::topology::SupportingService;
use super::{InTurn, fill_in};
use crate::definitions::suite::FaultEntry;

/// Time for the service to recover between two turns.
const BETWEEN_TURNS: &str = "10s";

/// The system's roles. A service on the servers' hosts takes the place of the role with its name, which has only some of its nodes.
pub(super) fn all(
    system: &System,
    colocated: Option<&SupportingService>,
    in_turn: Option<InTurn>,
) -> Vec<SupportingService> {
    let mut services = Vec::from_iter(colocated.cloned());
    for role in system.roles() {
        let is_application = system.application_role() == Some(&role.name);
        // A further store has the events of a store, and a cluster among them also loses each server in turn.
        let is_hit = is_of_cluster(role) || role.embedded.is_some() && in_turn.is_some();
        if is_hit && !is_application && services.iter().all(|service| service.name != role.name) {
            services.push(SupportingService {
                name: role.name.clone(),
                nodes: role.nodes.clone(),
                shared_ports: Vec::new(),
            });
        }
    }
    services
}

/// The faults of an event for this service; `None` if it has too few nodes for the event.
pub(super) fn aim(
    service: &SupportingService,
    faults: &[FaultEntry],
    in_turn: Option<InTurn>,
) -> Option<Vec<FaultEntry>> {
    let mut aimed = match in_turn {
        Some(_) if service.nodes.len() < 3 => return None,
        Some(kind) => turns(service, &faults[0], kind),
        None => faults.to_vec(),
    };
    for fault in &mut aimed {
        if service.shared_ports.is_empty() {
            fill_in(fault, "{}", &service.name);
        } else {
            spare_the_servers(service, fault);
        }
    }
    Some(aimed)
}

/// schism does not know which node leads a service, but that node has its turn too.
pub(super) fn turns(
    service: &SupportingService,
    fault: &FaultEntry,
    kind: InTurn,
) -> Vec<FaultEntry> {
    let mut turns = Vec::new();
    let mut at = "2s".to_owned();
    for (index, node) in service.nodes.iter().enumerate() {
        let target = match kind {
            InTurn::Node => node.clone(),
            InTurn::Link => format!(
                "{node}-{}",
                service.nodes[(index + 1) % service.nodes.len()]
            ),
        };
        turns.push(FaultEntry {
            target: Some(target),
            at: Some(at.clone()),
            ..fault.clone()
        });
        let duration = fault.duration.as_deref().unwrap_or_default();
        at += &format!(" + {duration} + {BETWEEN_TURNS}");
    }
    turns
}

fn spare_the_servers(service: &SupportingService, entry: &mut FaultEntry) {
    // This also drops `silent`, because the host stays.
    entry.params.clear();
    if entry.fault == "partition" {
        fill_in(entry, "leader-{}", "leader");
        let ports = Vec::from_iter(service.shared_ports.iter().map(u16::to_string));
        entry
            .params
            .insert("port".to_owned(), ports.join(",").into());
    } else {
        fill_in(entry, "{}", &service.nodes.join(","));
        entry
            .params
            .insert("process".to_owned(), service.name.as_str().into());
    }
}

#[cfg(test)]
mod tests {
    use toml::{Table, Value};

    use super::*;

    fn aimed(
        nodes: &str,
        shared_ports: &[u16],
        fault: &str,
        in_turn: Option<InTurn>,
    ) -> Vec<String> {
        let service = SupportingService {
            name: "store".to_owned(),
            nodes: nodes.split(',').map(str::to_owned).collect(),
            shared_ports: shared_ports.to_vec(),
        };
        let faults = aim(&service, &[toml::from_str(fault).unwrap()], in_turn).unwrap_or_default();
        let describe = |fault: &FaultEntry| {
            let fault = Table::try_from(fault).unwrap();
            let values = ["target", "at", "params"]
                .into_iter()
                .filter_map(|key| fault.get(key));
            Vec::from_iter(values.map(Value::to_string))
                .join(" ")
                .replace('"', "")
        };
        faults.iter().map(describe).collect()
    }

    #[test]
    fn every_node_and_a_link_of_each_has_a_turn() {
        let fault = "fault = 'partition'\nfor = '1s'";
        assert_eq!(
            aimed("a,b,c", &[], fault, Some(InTurn::Link)),
            [
                "a-b 2s",
                "b-c 2s + 1s + 10s",
                "c-a 2s + 1s + 10s + 1s + 10s"
            ]
        );
        assert_eq!(aimed("a,b,c", &[], fault, Some(InTurn::Node))[0], "a 2s");
        assert!(aimed("a,b", &[], fault, Some(InTurn::Node)).is_empty());
    }

    #[test]
    fn on_the_hosts_of_the_servers_only_the_service_fails() {
        let kill = "fault = 'kill'\ntarget = '{}'\nparams.silent = true";
        assert_eq!(aimed("a,b", &[], kill, None), ["store { silent = true }"]);
        assert_eq!(
            aimed("n1,b", &[1], kill, None),
            ["n1,b { process = store }"]
        );
        let cut = "fault = 'partition'\ntarget = 'leader-{}'";
        assert_eq!(aimed("a,b", &[], cut, None), ["leader-store"]);
        assert_eq!(aimed("n1,b", &[1, 2], cut, None), ["leader { port = 1,2 }"]);
    }
}
