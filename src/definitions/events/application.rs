//! Fits the events to an observed application, which runs beside the cluster's servers or in their place.

use systems::System;
use systems::roles::{Role, SERVERS};

use super::topology::{SupportingService, Topology, server_names};
use super::{Each, Event, Schedule, Writes, fill_in, is_supported};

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
    let roles = system.roles().iter().filter(|role| is_of_cluster(role));
    let nodes = Vec::from_iter(roles.flat_map(|role| role.nodes.clone()));
    (!nodes.is_empty()).then(|| nodes.join(","))
}

/// Whether a role is a part of the cluster, and neither a further store nor a helper such as a mock.
pub(super) fn is_of_cluster(role: &Role) -> bool {
    role.quorum > 0 && role.embedded.is_none()
}

/// The stores after the first, each with its role and the name by which the user knows it.
pub fn further_stores(system: &System) -> Vec<(&Role, &System, String)> {
    let mut stores = Vec::new();
    for role in system.roles() {
        if let Some(embedded) = &role.embedded {
            let name = embedded.system.name();
            let has_own_name = name.replace('-', "") != role.name;
            let shown = if has_own_name { &role.name } else { name };
            stores.push((role, &*embedded.system, shown.to_owned()));
        }
    }
    stores
}

/// The event for each store that supports it. That of the first store keeps its id.
pub(super) fn for_each_store(event: &Event, system: &System, topology: &Topology) -> Vec<Event> {
    let aimed = |store: &System, shown: &str, target: String| {
        let mut event = event.clone();
        event.title = event.title.replace("{cluster}", shown);
        event.faults[0].target = Some(target);
        // A system also knows the faults of those that its roles run.
        let is_own =
            |name: &str| nemeses::find(name).is_some() || store.faults().any(|it| it.0 == name);
        if !event.any_of.is_empty() {
            let fault = event
                .any_of
                .iter()
                .find(|it| is_own(it) && is_supported(store, it))?;
            fill_in(&mut event.faults[0], "{}", &fault.clone());
        }
        Some(event)
    };
    let first = cluster_target(system).and_then(|all| aimed(system, &topology.cluster, all));
    let mut events = Vec::from_iter(first.map(|event| Event {
        store: Some(topology.cluster.clone()),
        ..event
    }));
    for (role, store, shown) in further_stores(system) {
        events.extend(aimed(store, &shown, role.name.clone()).map(|event| Event {
            id: format!("{}-{shown}", event.id),
            store: Some(store.name().to_owned()),
            ..event
        }));
    }
    events
}

/// An event of the catalogue as an assessment of the application has it, if it does.
pub(super) fn fit(mut event: Event, system: &System, topology: &Topology) -> Option<Event> {
    let servers = topology.members.len();
    let are_servers_replicas = system.application_role() == Some(SERVERS);
    if event.of_application {
        let nodes = replicas(system, servers);
        let needs_successor = event
            .schedules
            .iter()
            .any(|it| it.pauses() || *it == Schedule::LongJob);
        if !event.schedules.is_empty() && !system.reads_accounts()
            || needs_successor && nodes.len() == 1
        {
            return None;
        }
        for fault in &mut event.faults {
            fill_in(fault, "{copies}", &nodes.join(","));
        }
        // Nothing can take over from the only copy.
        if nodes.len() == 1 && event.writes == Writes::Resume {
            event.writes = Writes::Stop;
            event.measures_lease = false;
            for fault in &mut event.faults {
                fault.awaits_failover = None;
            }
        }
        if let Some(kind) = event.in_turn {
            let replicas = SupportingService {
                name: String::new(),
                nodes,
                shared_ports: Vec::new(),
            };
            event.faults = super::services::turns(&replicas, &event.faults[0], kind);
        }
    } else {
        let concerns_roles = event.each == Some(Each::Role);
        event.store = Some(topology.cluster.clone());
        let own_roles = system.roles().iter().filter(|role| is_of_cluster(role));
        // The loss of the only server, or of every role, is the event `outage`.
        let is_outage = servers == 1 && event.each == Some(Each::Server)
            || are_servers_replicas && event.writes == Writes::Stop && own_roles.count() == 1;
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
