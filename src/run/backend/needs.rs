//! Derives the requirements that a cell's nodes place on their backend.

use cluster::{Backend, NodeNeeds, Privileges};
use nemeses::Effect;
use systems::System;

use super::probe::needs_host_programs;
use crate::definitions::suite::Cell;
use crate::run::deploy::Layout;

/// Programs that create namespaces, which the default seccomp profiles deny.
const SANDBOXES: &[&str] = &["unshare", "bwrap", "nsenter"];

/// The container privileges that a system's programs need.
pub(super) fn privileges_of(system: &System) -> Privileges {
    if !system.is_confined() {
        return Privileges::UNCONFINED;
    }
    Privileges {
        any_system_call: system.mentions(SANDBOXES),
        ..Privileges::default()
    }
}

/// The node requirements of a cell's systems, and of every fault that it may inject.
pub fn node_needs(cell: &Cell) -> NodeNeeds {
    let mut needs = NodeNeeds {
        actions: cell
            .needed_actions()
            .into_iter()
            .map(|(_, action)| action)
            .collect(),
        isolated: crate::definitions::machines::nodes_needing_namespaces(cell),
        ..NodeNeeds::default()
    };
    let Backend::Containers(engine) = &cell.cluster.backend else {
        return needs;
    };
    let resource = cell.has_resource().then_some(&cell.resource);
    let all = &mut needs.privileges;
    for system in std::iter::once(&cell.system).chain(resource) {
        let own = privileges_of(system);
        all.any_system_call |= own.any_system_call;
        all.tracing |= own.tracing;
        all.host_view |= own.host_view || needs_host_programs(system, &engine.image);
    }
    let mut effects = cell
        .possible_faults()
        .map(|(fault, params)| fault.effect(&params));
    all.tracing |= effects.any(|effect| matches!(effect, Effect::ClockMoved { .. }));
    for node in Layout::new(cell).system_nodes() {
        let image = cell
            .system
            .role_of(node)
            .and_then(|role| role.image.clone());
        needs
            .images
            .extend(image.map(|image| (node.clone(), image)));
        let names = cell.system.host_names_of(node).map(str::to_owned);
        needs.host_names.insert(node.clone(), names.collect());
    }
    needs
}
