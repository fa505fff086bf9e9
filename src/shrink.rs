//! Minimizes a plan while it still reproduces a violation: shorter, with fewer and earlier faults,
//! and with fewer clients.
//!
//! The search is greedy and tries the largest reductions first. A candidate that reproduces the
//! violation replaces the current plan; any other is discarded. The final plan has therefore
//! reproduced the violation and no smaller one has, although a candidate that reproduces it rarely
//! may have been discarded too early.

use std::collections::BTreeSet;

use nemeses::PlannedFault;
use params::format_ns;

use crate::suite::Cell;

/// The shortest time limit, and the unit to which limits are rounded.
const SECOND: u64 = 1_000_000_000;
/// The workload parameters that set the number of clients.
const CLIENTS: &[&str] = &["clients", "processes"];

/// The outcome of running a candidate plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrialOutcome {
    /// The plan reproduced the violation, this many nanoseconds after the workload began.
    Reproduced(u64),
    /// The plan did not reproduce the violation in its runs.
    NotReproduced,
    /// The search is out of time, or was interrupted.
    Stopped,
}

/// Minimizes a plan whose violation occurred after `violation_ns`. `try_plan` receives each
/// candidate with a description.
pub async fn minimize(
    cell: Cell,
    violation_ns: u64,
    mut try_plan: impl AsyncFnMut(&str, &Cell) -> TrialOutcome,
) -> Cell {
    let (mut best, mut violation_ns) = (cell, violation_ns);
    let mut rejected = BTreeSet::new();
    'smaller: loop {
        for (what, cell) in smaller_plans(&best, violation_ns) {
            if rejected.contains(&cell.digest()) {
                continue;
            }
            match try_plan(&what, &cell).await {
                TrialOutcome::Reproduced(after) => {
                    (best, violation_ns) = (cell, after);
                    continue 'smaller;
                }
                TrialOutcome::NotReproduced => rejected.insert(cell.digest()),
                TrialOutcome::Stopped => return best,
            };
        }
        return best;
    }
}

/// Describes the size of a plan: `2 faults, 9s, 3 clients`.
pub fn describe_size(cell: &Cell) -> String {
    let placement = cell.workload.placement(&cell.workload_params);
    format!(
        "{}, {}, {}",
        report::plural(cell.faults.len() as u64, "fault"),
        format_ns(cell.time_limit),
        report::plural(placement.threads() as u64, "client")
    )
}

/// The candidates that each reduce this plan in one way, with their descriptions.
fn smaller_plans(cell: &Cell, violation_ns: u64) -> Vec<(String, Cell)> {
    let mut all = Vec::new();
    // Events after the violation are irrelevant, except for operations in flight.
    let enough = (violation_ns.div_ceil(SECOND) + 1) * SECOND;
    if enough < cell.time_limit {
        let what = format!("time limit {}", format_ns(enough));
        all.push((what, with_time_limit(cell, enough)));
    }
    let count = cell.faults.len();
    let sizes = std::iter::successors(Some(count), |size| Some(size / 2));
    for size in sizes.take_while(|&size| size > 0) {
        for from in (0..count).step_by(size) {
            let to = count.min(from + size);
            let mut faults = cell.faults.clone();
            let gone: Vec<String> = faults
                .drain(from..to)
                .map(|fault| describe_fault(&fault))
                .collect();
            all.push((
                format!("without {}", gone.join(", ")),
                with_faults(cell, faults),
            ));
        }
    }
    if let Some(first) = cell.faults.first()
        && first.at_ns > SECOND
    {
        let sooner = first.at_ns / 2;
        let mut faults = cell.faults.clone();
        faults.iter_mut().for_each(|fault| fault.at_ns -= sooner);
        let what = format!("faults {} earlier", format_ns(sooner));
        all.push((what, with_faults(cell, faults)));
    }
    for &name in CLIENTS {
        let mut params = cell.workload_params.iter();
        let number = params.find(|(other, _)| *other == name);
        let Some(number) = number.and_then(|(_, value)| value.as_u64()) else {
            continue;
        };
        let fewer = BTreeSet::from([1, number / 2, number.saturating_sub(1)]);
        let fewer = fewer
            .into_iter()
            .filter(|fewer| (1..number).contains(fewer));
        all.extend(fewer.filter_map(|fewer| {
            let what = format!("{name} = {fewer}");
            Some((what, with_client_count(cell, name, fewer)?))
        }));
    }
    all
}

/// Describes a fault: `the freeze at 2s`.
fn describe_fault(fault: &PlannedFault) -> String {
    format!("the {} {}", fault.fault.name(), fault.start())
}

/// The plan with a shorter time limit, and without the faults that would start after it.
fn with_time_limit(cell: &Cell, time_limit: u64) -> Cell {
    let faults = cell.faults.iter().filter(|fault| fault.at_ns < time_limit);
    Cell {
        time_limit,
        ..with_faults(cell, faults.cloned().collect())
    }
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
        let sources = faults.iter().filter(is_source).count();
        source.is_some() && sources < faults.iter().filter(is_sibling).count()
    }) {
        faults.remove(orphan);
    }
    let is_planned = |name: &String| {
        cell.find_fault(name).is_none() || faults.iter().any(|fault| fault.fault.name() == name)
    };
    let required = cell.required.as_ref();
    let required = required.map(|names| names.iter().filter(|name| is_planned(name)));
    Cell {
        required: required.map(|names| names.cloned().collect()),
        faults,
        ..cell.clone()
    }
}

/// The plan with fewer clients, if the workload and the targets of its faults allow it.
fn with_client_count(cell: &Cell, name: &str, number: u64) -> Option<Cell> {
    let workload_params = cell.workload_params_with(name, number.into()).ok()?;
    cell.workload.validate(&workload_params).ok()?;
    let fewer = Cell {
        workload_params,
        ..cell.clone()
    };
    let (roster, timing) = (fewer.roster(), fewer.timing());
    let still_matches = |fault: &PlannedFault| {
        PlannedFault::of(fault.fault, fault.to_raw(), &roster, &timing).is_ok()
    };
    cell.faults.iter().all(still_matches).then_some(fewer)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: &str = r#"
        name = "s"
        [[cell]]
        id = "a"
        workload = "lock"
        workload-params = { clients = 5 }
        system = "conclave"
        time-limit = "40s"
        coverage = { required = ["kill", "freeze", "acquire"] }
        faults = [
            { at = "2s", fault = "kill", target = "leader", for = "1s" },
            { at = "6s", fault = "freeze", target = "holder", for = "1s" },
            { at = "14s", fault = "kill", target = "leader", for = "1s" },
            { at = "20s", fault = "freeze", target = "holder", for = "4s" },
            { at = "30s", fault = "kill", target = "leader", for = "1s" },
        ]
    "#;

    fn sample_plan() -> Cell {
        let mut suite = crate::suite::parse("s.toml", PLAN).unwrap();
        suite.cells.remove(0)
    }

    /// Simulates a plan whose violation needs a holder paused for 4 s, and two clients.
    fn fake_trial(cell: &Cell) -> TrialOutcome {
        let long = cell
            .faults
            .iter()
            .find(|fault| fault.for_ns == Some(4 * SECOND));
        let clients = cell.workload_params.int("clients");
        match long.map(|fault| fault.at_ns + 3 * SECOND) {
            Some(after) if after < cell.time_limit && clients > 1 => {
                TrialOutcome::Reproduced(after)
            }
            _ => TrialOutcome::NotReproduced,
        }
    }

    #[tokio::test]
    async fn faults_clients_and_time_that_are_not_needed_are_removed() {
        let mut tried = 0;
        let found = minimize(sample_plan(), 23 * SECOND, async |_: &str, cell: &Cell| {
            tried += 1;
            fake_trial(cell)
        });
        let found = found.await;
        assert_eq!(describe_size(&found), "1 fault, 5s, 2 clients");
        assert_eq!(found.required_coverage(), ["freeze", "acquire"]);
        assert!(tried < 30, "{tried}");
        // The minimized plan round-trips like any other.
        let text = found.to_toml(1, &[]);
        let read = crate::suite::parse("plan.toml", &text).unwrap();
        assert_eq!(read.cells[0].digest(), found.digest());
    }

    #[tokio::test]
    async fn running_out_of_time_returns_the_smallest_plan_so_far() {
        let mut left = 2;
        let found = minimize(sample_plan(), 23 * SECOND, async |_: &str, cell: &Cell| {
            left -= 1;
            match left {
                0 => TrialOutcome::Stopped,
                _ => fake_trial(cell),
            }
        });
        assert_eq!(describe_size(&found.await), "4 faults, 24s, 5 clients");
    }
}
