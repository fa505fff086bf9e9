//! Draws the kinds of fault in a random plan.

use std::collections::BTreeMap;

use nemeses::{Effect, Fault, Requirement};
use random::Dice;

use crate::definitions::suite::Cell;
use crate::definitions::suite::default_params;
use crate::strategies::explore::record::{FAULT_FEATURE, Search};
use crate::strategies::explore::space::Space;

/// The number of fault families in a trial is one of these.
const FAMILY_COUNTS: &[usize] = &[0, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3];
/// An untested fault is no longer preferred once this many trials have planned it.
pub(super) const UNTESTED_TRIALS_MAX: usize = 3;

/// A fault that has affected no trial with a verdict. Some apply to few workloads, and would
/// otherwise be left to one trial, or to none.
pub(super) fn pick_untested_fault(
    dice: &mut Dice,
    space: &Space,
    search: &Search,
) -> Option<&'static Fault> {
    let untested = search.untested_faults();
    let is_due = |fault: &&Fault| {
        let feature = format!("{FAULT_FEATURE}{}", fault.name());
        let trials = search.trials.iter();
        let planned = trials.filter(|trial| trial.features.contains(&feature));
        !fault.random_targets().is_empty()
            && untested.contains(&fault.name())
            && planned.count() < UNTESTED_TRIALS_MAX
    };
    let due = Vec::from_iter(space.faults.iter().copied().filter(is_due));
    dice.pick(&due).copied()
}

/// Faults that act alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Family {
    Pause,
    Exit,
    Partition,
    Impairment,
    Clock,
    Disk,
    Damage,
    Reconfiguration,
    Other,
    /// Maintenance, which runs beside the faults of any family.
    Background,
}

impl Family {
    /// How often the family is drawn. Faults that cause a recovery or a failover run the most code.
    /// Among the others, more than two members add no weight.
    fn weight(self, members: usize, cell: &Cell) -> u64 {
        let can_fail_over = cell.cluster.nodes > 1 || cell.effective_timing().ttl_ns.is_some();
        match self {
            Family::Exit => 4,
            Family::Pause | Family::Partition if can_fail_over => 4,
            _ => members.min(2) as u64,
        }
    }
}

fn family_of(fault: &Fault) -> Family {
    match fault.effect(&default_params(fault)) {
        _ if fault.damages_data() => Family::Damage,
        _ if fault.is_gradual() => Family::Reconfiguration,
        Effect::Frozen => Family::Pause,
        Effect::Ended { .. } => Family::Exit,
        Effect::Cut => Family::Partition,
        Effect::Impaired(_) => Family::Impairment,
        Effect::ClockMoved { .. } | Effect::MachineClockMoved { .. } => Family::Clock,
        Effect::Transparent => Family::Background,
        _ if fault.requirements().contains(&Requirement::DataDir) => Family::Disk,
        Effect::Degraded { .. } | Effect::Outage => Family::Other,
    }
}

/// The names of the system's maintenance commands, each with a chance of one in `odds`.
pub(super) fn draw_maintenance(
    dice: &mut Dice,
    space: &Space,
    cell: &Cell,
    odds: u64,
) -> Vec<&'static str> {
    let all = space.faults.iter().copied();
    let all = all.filter(|&fault| family_of(fault) == Family::Background && cell.can_draw(fault));
    all.filter(|_| dice.below(odds) == 0)
        .map(Fault::name)
        .collect()
}

/// The names of one fault from each of a few families, and of some maintenance commands.
pub(super) fn draw_faults(
    dice: &mut Dice,
    space: &Space,
    cell: &Cell,
    families_min: usize,
) -> Vec<&'static str> {
    let mut families: BTreeMap<Family, Vec<&'static str>> = BTreeMap::new();
    for &fault in space.faults.iter().filter(|&&fault| cell.can_draw(fault)) {
        let family = families.entry(family_of(fault)).or_default();
        family.push(fault.name());
    }
    families.remove(&Family::Background);
    let mut names = draw_maintenance(dice, space, cell, 4);
    let count = dice.pick(FAMILY_COUNTS).copied().unwrap_or(0);
    let mut families = Vec::from_iter(families);
    for _ in 0..count.max(families_min) {
        let weights = families
            .iter()
            .map(|(one, all)| one.weight(all.len(), cell));
        if let Some(index) = dice.weighted_index(&Vec::from_iter(weights)) {
            names.extend(dice.pick(&families.remove(index).1));
        }
    }
    names
}
