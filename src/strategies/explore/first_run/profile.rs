//! Finds the Go functions that the leader and the holders run, for the scenarios that park one.

use std::collections::{BTreeMap, BTreeSet};

use checkers::leaders::views;
use history::History;
use nemeses::Requirement;

use super::short_cell::{SECOND, short_cell};
use crate::definitions::suite::Profiling;
use crate::definitions::suite::scenarios::Need;
use crate::run::PROFILE;
use crate::strategies::explore::observation::{Observation, Observer};
use crate::strategies::explore::space::{FunctionGroup, Space};

const PROFILE_NS: u64 = 4 * SECOND;
/// A function that a profile saw less often would keep a trial waiting.
const CALLS_MIN: u64 = 2;
/// How many functions a trial parks, one after another.
const PER_TRIAL: usize = 4;

type Calls = BTreeMap<String, u64>;

fn calls_by_node(history: &History) -> BTreeMap<&str, Calls> {
    let events = history
        .harness_events()
        .filter(|it| it.is_observer() && it.f() == PROFILE);
    events
        .filter_map(|it| {
            Some((
                it.node()?,
                serde_json::from_value(it.value().to_json()).ok()?,
            ))
        })
        .collect()
}

/// The functions of the leader or of the clients, each with whether other servers run it too.
fn functions_of(history: &History, of_holders: bool) -> BTreeSet<(bool, String)> {
    let servers = checkers::servers(history);
    let calls = calls_by_node(history);
    let leader = views(history)
        .filter(|it| it.is_claim())
        .last()
        .map(|it| it.node());
    let is_wanted = |node: &str| {
        if of_holders {
            !servers.contains(&node)
        } else {
            Some(node) == leader
        }
    };
    let is_shared = |name: &String| {
        !of_holders
            && servers.iter().any(|&it| {
                !is_wanted(it) && calls.get(it).is_some_and(|all| all.contains_key(name))
            })
    };
    let own = calls
        .iter()
        .filter(|(node, _)| is_wanted(node))
        .flat_map(|(_, counts)| counts);
    // A client's package `main` is the test's own code.
    let own = own
        .filter(|(name, count)| **count >= CALLS_MIN && !(of_holders && name.starts_with("main.")));
    own.map(|(name, _)| (is_shared(name), name.clone()))
        .collect()
}

/// Profiles a workload without leases and one with them, if the first run saw a Go program. Returns
/// what the search must leave out.
pub(super) async fn find_functions(
    space: &mut Space,
    observer: Observer<'_>,
    first: &Observation,
) -> Option<String> {
    let has_go = first
        .history()
        .is_some_and(|it| !calls_by_node(&it).is_empty());
    let scenarios = Vec::from_iter(
        space
            .scenarios
            .iter()
            .filter(|it| has_go && it.aims_at_function()),
    );
    let mut seen = BTreeSet::new();
    let mut groups = Vec::new();
    for has_leases in [false, true].into_iter().filter(|_| !scenarios.is_empty()) {
        let side = space
            .workloads
            .iter()
            .enumerate()
            .filter(|(_, choice)| choice.has_leases() == has_leases);
        let Some((workload, choice)) = side
            .min_by_key(|(_, choice)| scenarios[0].missing_params(&choice.declaration().tunable))
        else {
            continue;
        };
        let Ok(mut cell) = short_cell(space, choice, &[]) else {
            continue;
        };
        (cell.times.time_limit, cell.schedule.profiling) =
            (PROFILE_NS + space.startup_ns, Some(Profiling::CountCalls));
        let Some(history) = observer.run(&cell).await.ok().and_then(|it| it.history()) else {
            continue;
        };
        for scenario in scenarios
            .iter()
            .filter(|it| has_leases || it.needs != Some(Need::Leases))
        {
            let mut functions = Vec::from_iter(functions_of(
                &history,
                scenario.watches_clients() && !cell.is_observed(),
            ));
            functions.retain(|(_, name)| seen.insert((&scenario.name, name.clone())));
            groups.extend(functions.chunks(PER_TRIAL).enumerate().map(|(at, chunk)| {
                let functions = chunk.iter().map(|(_, name)| name.clone()).collect();
                (
                    (chunk[0].0, at),
                    FunctionGroup {
                        scenario: scenario.name.clone(),
                        workload,
                        functions,
                    },
                )
            }));
        }
    }
    // Code that only a leader runs is the most likely to assume that it still leads.
    groups.sort_by_key(|&(rank, _)| rank);
    let is_left_out = groups.is_empty() && !scenarios.is_empty();
    if groups.is_empty()
        && space
            .scenarios
            .iter()
            .all(|it| it.aims_at_function() || !it.has_function_trigger())
    {
        space
            .faults
            .retain(|it| !it.requirements().contains(&Requirement::Function));
    }
    space.function_groups = Some(groups.into_iter().map(|(_, group)| group).collect());
    is_left_out.then(|| {
        "parking goroutines, because a profile found no function of a leader or a holder".to_owned()
    })
}
