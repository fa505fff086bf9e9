//! The ways to make a plan smaller. Each function lists its candidates, largest reduction first.

use std::collections::BTreeSet;

use nemeses::{Effect, Fault, PlannedFault, RawFault, Requirement, TriggerEvent};
use params::SECOND;
use params::format_ns;

use crate::definitions::suite::settings::{CLIENTS, WORKLOAD_PARAMS, changed_settings};
use crate::definitions::suite::{Cell, default_params};

/// A smaller plan.
pub(super) struct Candidate {
    /// The reduction, for the user.
    pub what: String,
    /// The parts that the reduction takes away. If the violation needs them, so does any reduction
    /// that takes away more.
    pub removes: Vec<String>,
    pub cell: Cell,
}

impl Candidate {
    fn single(what: String, cell: Cell) -> Candidate {
        let removes = vec![what.clone()];
        Candidate {
            what,
            removes,
            cell,
        }
    }
}

/// Ends the plan soon after the violation. Later events are irrelevant, except for operations in
/// flight.
pub(super) fn shorter(cell: &Cell, violation_ns: u64) -> Vec<Candidate> {
    let time_limit = (violation_ns.div_ceil(SECOND) + 1) * SECOND;
    let faults = cell
        .nemesis
        .faults
        .iter()
        .filter(|fault| fault.at_ns < time_limit);
    let mut shorter = with_faults(cell, faults.cloned().collect());
    shorter.times.time_limit = time_limit;
    let what = format!("time limit {}", format_ns(time_limit));
    // A script that is cut short could not pass after a fix.
    Vec::from_iter(
        (time_limit < cell.times.time_limit && !cell.is_scripted())
            .then(|| Candidate::single(what, shorter)),
    )
}

/// All of `count` items, then their halves, their quarters and so on.
fn chunks(count: usize) -> impl Iterator<Item = std::ops::Range<usize>> {
    let sizes = std::iter::successors(Some(count), |size| Some(size / 2));
    sizes.take_while(|&size| size > 0).flat_map(move |size| {
        let starts = (0..count).step_by(size);
        starts.map(move |from| from..count.min(from + size))
    })
}

pub(super) fn fewer_faults(cell: &Cell) -> Vec<Candidate> {
    let without = |range| {
        let mut faults = cell.nemesis.faults.clone();
        let gone: Vec<PlannedFault> = faults.drain(range).collect();
        let names: Vec<String> = gone.iter().map(describe_fault).collect();
        Candidate {
            what: format!("without {}", names.join(", ")),
            removes: gone.iter().map(|fault| format!("{fault:?}")).collect(),
            cell: with_faults(cell, faults),
        }
    };
    chunks(cell.nemesis.faults.len()).map(without).collect()
}

/// Replaces a fault that another one triggers by a timed fault, and removes the other one.
pub(super) fn without_triggering_faults(cell: &Cell) -> Vec<Candidate> {
    let replace = |(index, fault): (usize, &PlannedFault)| {
        let trigger = fault.trigger.as_ref()?;
        let name = trigger.on.fault()?;
        let mut others = cell.nemesis.faults.iter();
        let source = others.position(|other| other.name.as_deref() == Some(name))?;
        let first = &cell.nemesis.faults[source];
        let waited_ns = match trigger.on {
            TriggerEvent::End(_) => first.for_ns?,
            _ => 0,
        };
        let inherits_target = fault.needs_trigger(&cell.roster());
        let raw = RawFault {
            at: params::exact_ns(first.at_ns + waited_ns + trigger.delay_ns),
            target: Some(if inherits_target { first } else { fault }.target()),
            ..fault.to_raw()
        };
        let mut timed = cell.plan_fault(fault.fault, raw).ok()?;
        timed.optional = fault.optional;
        timed.awaits_failover = fault.awaits_failover;
        let is_valid = timed.at_ns < cell.times.time_limit && !timed.needs_trigger(&cell.roster());
        let mut faults = cell.nemesis.faults.clone();
        faults[index] = timed;
        faults.remove(source);
        faults.sort_by_key(|fault| fault.at_ns);
        let what = format!("only {}, at a fixed time", describe_fault(fault));
        is_valid.then(|| Candidate::single(what, with_faults(cell, faults)))
    };
    cell.nemesis
        .faults
        .iter()
        .enumerate()
        .filter_map(replace)
        .collect()
}

/// Replaces each fault that stops a service and affects its disk by one that only stops it.
pub(super) fn with_intact_disks(cell: &Cell) -> Vec<Candidate> {
    let simplify = |planned: &PlannedFault| {
        let is_simpler = |fault: &&&Fault| {
            fault.requirements().is_empty()
                && fault.effect(&default_params(fault)) == planned.effect()
        };
        let applies = matches!(planned.effect(), Effect::Ended { .. })
            && planned.fault.requirements().contains(&Requirement::DataDir);
        let &fault = nemeses::FAULTS
            .iter()
            .find(is_simpler)
            .filter(|_| applies)?;
        let mut simpler = planned.clone();
        (simpler.fault, simpler.params) = (fault, default_params(fault));
        Some(simpler)
    };
    let all = cell.nemesis.faults.iter();
    let example = all
        .clone()
        .find_map(|it| Some((it.fault.name(), simplify(it)?.fault.name())));
    let faults = all
        .map(|it| simplify(it).unwrap_or_else(|| it.clone()))
        .collect();
    Vec::from_iter(example.map(|(from, to)| {
        Candidate::single(
            format!("{to} in place of {from}"),
            with_faults(cell, faults),
        )
    }))
}

pub(super) fn more_defaults(cell: &Cell, pinned: &[String]) -> Vec<Candidate> {
    let mut changed = changed_settings(cell, pinned);
    // Those of a script are fitted to its client, which may fail with others.
    changed.retain(|it| !cell.is_scripted() || !it.key().starts_with(WORKLOAD_PARAMS));
    let reset = |range: std::ops::Range<usize>| {
        let mut cell = cell.clone();
        let settings = &changed[range];
        for setting in settings {
            setting.reset_in(&mut cell);
        }
        let removes: Vec<String> = settings.iter().map(|setting| setting.key()).collect();
        is_valid(&cell).then(|| Candidate {
            what: format!("default {}", removes.join(", ")),
            removes,
            cell,
        })
    };
    chunks(changed.len()).filter_map(reset).collect()
}

pub(super) fn fewer_nodes(cell: &Cell) -> Vec<Candidate> {
    let counts = BTreeSet::from_iter(cell.system.node_counts());
    let with_nodes = |nodes| {
        let mut fewer = cell.clone();
        fewer.cluster.nodes = nodes;
        let drawable = fewer.drawable_faults();
        let is_possible = |planned: &PlannedFault| {
            let mut names = drawable.iter().map(|fault| fault.name());
            names.any(|name| name == planned.fault.name())
                || planned.fault.random_targets().is_empty()
        };
        (is_valid(&fewer) && fewer.nemesis.faults.iter().all(is_possible))
            .then(|| Candidate::single(format!("nodes = {nodes}"), fewer))
    };
    let fewer = counts
        .into_iter()
        .filter(|&nodes| nodes < cell.cluster.nodes && cell.cluster.attach.is_none());
    fewer.filter_map(with_nodes).collect()
}

pub(super) fn earlier_faults(cell: &Cell) -> Vec<Candidate> {
    let first = cell
        .nemesis
        .faults
        .first()
        .filter(|first| first.at_ns > SECOND);
    let shifted = first.map(|first| {
        let sooner = (first.at_ns / 2).next_multiple_of(1_000_000);
        let mut faults = cell.nemesis.faults.clone();
        faults.iter_mut().for_each(|fault| fault.at_ns -= sooner);
        let what = format!("faults {} earlier", format_ns(sooner));
        Candidate::single(what, with_faults(cell, faults))
    });
    Vec::from_iter(shifted)
}

pub(super) fn fewer_clients(cell: &Cell, pinned: &[String]) -> Vec<Candidate> {
    let mut all = Vec::new();
    for (name, value) in cell.workload_params.iter() {
        let is_pinned = pinned.contains(&format!("{WORKLOAD_PARAMS}.{name}"));
        let Some(number) = value
            .as_u64()
            .filter(|_| CLIENTS.contains(&name) && !is_pinned)
        else {
            continue;
        };
        let fewer = BTreeSet::from([1, number / 2, number.saturating_sub(1)]);
        let fewer = fewer
            .into_iter()
            .filter(|fewer| (1..number).contains(fewer));
        all.extend(fewer.filter_map(|fewer| {
            let cell = Cell {
                workload_params: cell.workload_params_with(name, fewer.into()).ok()?,
                ..cell.clone()
            };
            is_valid(&cell).then(|| Candidate::single(format!("{name} = {fewer}"), cell))
        }));
    }
    all
}

/// Describes a fault: `the freeze at 2s`.
fn describe_fault(fault: &PlannedFault) -> String {
    format!("the {} {}", fault.fault.name(), fault.start())
}

/// The plan with these faults. Removed faults are no longer required.
fn with_faults(cell: &Cell, mut faults: Vec<PlannedFault>) -> Cell {
    // A trigger cannot fire more often than the fault that it waits for.
    while let Some(orphan) = faults.iter().rposition(|fault| {
        let source = fault
            .trigger
            .as_ref()
            .and_then(|trigger| trigger.on.fault());
        let is_source = |other: &&PlannedFault| other.name.as_deref() == source;
        let is_sibling = |other: &&PlannedFault| other.trigger == fault.trigger;
        let occurrences = |source: &PlannedFault| match source.every {
            Some(every) => every.count.unwrap_or(u32::MAX.into()),
            None => 1,
        };
        let sources: u64 = faults.iter().filter(is_source).map(occurrences).sum();
        source.is_some() && sources < faults.iter().filter(is_sibling).count() as u64
    }) {
        faults.remove(orphan);
    }
    let is_planned = |name: &String| {
        cell.find_fault(name).is_none() || faults.iter().any(|fault| fault.fault.name() == name)
    };
    let mut smaller = cell.clone();
    if let Some(required) = &mut smaller.checks.required {
        required.retain(is_planned);
    }
    smaller.nemesis.faults = faults;
    smaller
}

/// Whether the workload, the system and every fault accept the cell's parameters and nodes.
fn is_valid(cell: &Cell) -> bool {
    let functions = cell.function_names();
    let still_applies = |fault: &PlannedFault| {
        let can_fire = match fault.trigger.as_ref().map(|trigger| &trigger.on) {
            Some(TriggerEvent::Op(on)) => functions.contains(&on.op),
            Some(TriggerEvent::Step(on)) => on
                .client
                .iter()
                .all(|it| cell.roster().clients.contains(it)),
            _ => true,
        };
        can_fire
            && fault.watched(&cell.roster()).is_none_or(|it| it.is_ok())
            && (cell.uses_names() || !fault.fault.requirements().contains(&Requirement::Names))
            && cell.plan_fault(fault.fault, fault.to_raw()).is_ok()
    };
    let system = cell
        .system
        .validate(cell.cluster.nodes, &cell.system_params);
    system.is_ok()
        && cell.check_zones().is_ok()
        && cell.workload.validate(&cell.workload_params).is_ok()
        && cell.nemesis.faults.iter().all(still_applies)
}
