//! Fits the events to an observed application, which runs beside the cluster's servers or in their place.

use systems::System;
use systems::roles::SERVERS;

use super::topology::{SupportingService, Topology, server_names};
use super::{Each, Event, Writes, fill_in};

/// The nodes of the application's replicas.
pub fn replicas(system: &System, servers: usize) -> Vec<String> {
    let mut roles = system.roles().iter();
    match roles.find(|role| Some(role.name.as_str()) == system.application_role()) {
        Some(role) => role.nodes.clone(),
        None => server_names(servers),
    }
}

/// The target that selects every node of the cluster on which the application depends.
pub fn cluster_target(system: &System) -> Option<String> {
    if system.application_role() != Some(SERVERS) {
        return Some("all".to_owned());
    }
    let nodes = Vec::from_iter(system.role_nodes().cloned());
    (!nodes.is_empty()).then(|| nodes.join(","))
}

/// An event of the catalogue as an assessment of the application has it, if it does.
pub(super) fn fit(mut event: Event, system: &System, topology: &Topology) -> Option<Event> {
    let servers = topology.members.len();
    let are_servers_replicas = system.application_role() == Some(SERVERS);
    if event.of_application {
        if let Some(kind) = event.in_turn {
            let replicas = SupportingService {
                name: String::new(),
                nodes: replicas(system, servers),
                shared_ports: Vec::new(),
            };
            event.faults = super::services::turns(&replicas, &event.faults[0], kind);
        } else if event.faults[0].target.as_deref() == Some("all") {
            event.faults[0].target = Some(cluster_target(system)?);
        }
    } else {
        let concerns_roles = event.each == Some(Each::Role);
        // The loss of the only server, or of every role, is the event `outage`.
        let is_outage = servers == 1 && event.each == Some(Each::Server)
            || are_servers_replicas && event.writes == Writes::Stop && system.roles().len() == 1;
        if are_servers_replicas && !concerns_roles || is_outage || event.servers > servers {
            return None;
        }
        event.title = match event.title_beside_application.take() {
            Some(title) => title,
            None if topology.shares_events => return None,
            None => format!("{{cluster}}: {}", event.title),
        };
        if servers == 1 && !concerns_roles {
            event.title = event
                .title
                .replace("{cluster}'s leader", "{cluster}")
                .replace("{cluster}'s servers restart in turn", "{cluster} restarts");
            // Nothing can take over from the only server, or from its disk.
            if event.writes == Writes::Resume || event.id.starts_with("disk-") {
                event.writes = Writes::Stop;
            }
        }
        if are_servers_replicas {
            // The application's leader takes the place of the cluster's, and its lease that of the election timeout.
            for fault in &mut event.faults {
                fill_in(fault, "election", "lease");
            }
        } else if !concerns_roles {
            outlast_lease(&mut event);
        }
    }
    event.title = event.title.replace("{cluster}", &topology.cluster);
    Some(event)
}

/// An application rides out a shorter fault on its lease, even if it cannot renew that.
fn outlast_lease(event: &mut Event) {
    let has_to_resume = event.writes == Writes::Resume;
    let is_single = event.faults.len() == 1;
    let Some(last) = event.faults.last_mut() else {
        return;
    };
    if let Some(length) = &mut last.duration
        && length.contains("election")
        && (is_single || has_to_resume)
    {
        *length += " + 1 lease";
    }
    if !has_to_resume {
        last.awaits_failover = None;
    }
}
