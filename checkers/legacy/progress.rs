//! Finds the functions, keys, servers and groups ("units") that stopped making progress.
//!
//! A unit is a function, or a function on one key, at one server or in one consensus group. A unit
//! that made progress must do so again after the faults, unless its server is permanently down or
//! the cluster is left without a quorum. A run keeps its workload going while a unit is stalled,
//! and records how long it waited as a [`Window`]. Orphaned locks, stalled consumers and hangs are
//! found beside the units. A confirmed [`Suspicion`] is a violation, and the verdict policy makes any
//! other inconclusive.

mod detector;
mod hangs;
mod stats;
mod units;

use history::{History, Operations, Rule};
use liveness::Window;
use liveness::streaks::{consumers, locks};

use self::detector::StallDetector;
use self::units::ProgressUnits;
use crate::final_state::final_state;
use analysis::host::{self, Host};
use analysis::leaders::views;
use liveness::FinalState;
use liveness::final_reads::refused_final_reads;
use liveness::readiness::{Unready, rounds};
use liveness::suspicion::{Experiment, Suspicion, Symptom, reported_by};
use verdict::Violation;

/// Finds what did not recover after the faults, widest scope first. Host stalls are excluded.
pub fn stalls(history: &History, window: Window) -> Vec<Suspicion> {
    find_stalls(history, window, &host::with_all_problems_excluded(history))
}

/// The confirmed stalls that the named checker reports.
pub(crate) fn violations_for(checker: &str, history: &History, host: &Host) -> Vec<Violation> {
    let stalls = Window::of(history).map_or(Vec::new(), |it| find_stalls(history, it, host));
    reported_by(checker, history, &stalls)
}

fn find_stalls(history: &History, window: Window, host: &Host) -> Vec<Suspicion> {
    let Some(operations) = Operations::of(&history.header) else {
        return Vec::new();
    };
    let now = window.until_ns;
    let state = final_state(history, now);
    if !state.can_serve {
        return Vec::new();
    }
    let experiment = Experiment::of(history);
    let bound = history.header.param_ms("availability_bound_ms");
    let within_ns = window.within_ns.max(bound.unwrap_or(0));
    let detector = StallDetector {
        history,
        now,
        within_ns,
        experiment: experiment.as_ref(),
        host,
        state: &state,
        unready_ns: last_unready_ns(history, &state, now),
        has_leaders: views(history).any(|view| view.leader.is_some()),
        time_limit_ns: Window::first(history)
            .filter(|_| history.header.follows(Rule::HOLDER_AFTER_FAULTS))
            .map(|window| window.until_ns),
    };
    let mut stalls = Vec::new();
    if let Some(experiment) = &experiment {
        let locks = locks::refusals_of_free_locks(history, state.healed_ns, now);
        let consumers = consumers::empty_deliveries(history, &operations, state.healed_ns, now);
        let streaks = locks.into_iter().chain(consumers);
        stalls.extend(streaks.filter_map(|streak| detector.decide_streak(streak)));
        stalls.extend(hangs::find_hangs(
            history,
            &operations,
            experiment,
            (now, within_ns),
        ));
    }
    let units = ProgressUnits::of(history, &operations, &state, now);
    let stats_by_unit = units.sorted_by_scope().into_iter();
    stalls.extend(stats_by_unit.filter_map(|(unit, stats)| detector.detect_stall(unit, stats)));
    stalls.extend(refused_final_reads(history, final_state));
    stalls
}

/// The latest time up to `now` at which a server that should be up was still starting or electing.
fn last_unready_ns(history: &History, state: &FinalState<'_>, now: u64) -> u64 {
    let delays_requests = |reason: &Unready| {
        matches!(reason.symptom, Symptom::NotReady | Symptom::NoLeader)
            && !(reason.node.as_deref()).is_some_and(|node| state.down.contains(&node))
    };
    let mut rounds = rounds(history).into_iter();
    let last = rounds.rfind(|(event, all)| event.time() <= now && all.iter().any(delays_requests));
    last.map_or(0, |(event, _)| event.time())
}
