//! Derives from a cell what its nodes need from their backend.

use cluster::{Backend, NodeNeeds, Privileges};
use nemeses::Effect;
use systems::System;

use super::probe::needs_host_view;
use crate::run::deploy::Layout;
use crate::suite::Cell;

/// Programs that create namespaces, which the default seccomp profiles deny.
const SANDBOXES: &[&str] = &["unshare", "bwrap", "nsenter"];

/// What the programs of a system need in a container.
pub(super) fn privileges_of(system: &System) -> Privileges {
    if !system.is_confined() {
        return Privileges::UNCONFINED;
    }
    let mut privileges = Privileges::default();
    privileges.any_system_call = system.mentions(SANDBOXES);
    privileges
}

/// What the nodes of a cell need for its systems, and for every fault that it may inject.
pub fn needs(cell: &Cell) -> NodeNeeds {
    let mut needs = NodeNeeds::default();
    needs.actions = cell
        .actions()
        .into_iter()
        .map(|(_, action)| action)
        .collect();
    needs.isolated = crate::machines::isolated(cell);
    let Backend::Containers(engine) = &cell.backend else {
        return needs;
    };
    let resource = cell.has_vault().then_some(&cell.resource);
    let all = &mut needs.privileges;
    for system in std::iter::once(&cell.system).chain(resource) {
        let own = privileges_of(system);
        all.any_system_call |= own.any_system_call;
        all.tracing |= own.tracing;
        all.host_view |= own.host_view || needs_host_view(system, &engine.image);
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
