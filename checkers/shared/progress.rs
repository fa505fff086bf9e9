//! Finds the functions, keys, servers and groups ("units") that stopped making progress.
//!
//! A unit is a function, or a function on one key, at one server or in one consensus group. A unit
//! that made progress must do so again after the faults, unless its server is permanently down or
//! the cluster is left without a quorum. A run keeps its workload going while a unit is stalled,
//! and records how long it waited as a [`Window`]. Orphaned locks, stalled consumers and hangs are
//! found beside the units. A confirmed [`Suspicion`] is a violation, and the verdict policy makes any
//! other inconclusive.

mod consumers;
mod detector;
mod hangs;
mod locks;
mod stats;
mod streak;
#[cfg(test)]
mod tests;
mod units;

use history::{Event, EventRef, History, Kind, Operations, Process, Rule, ValueRef};
use serde_json::json;

use self::detector::StallDetector;
use self::units::ProgressUnits;
use crate::Violation;
use crate::shared::final_state::FinalState;
use crate::shared::host::{self, Host};
use crate::shared::leaders::views;
use crate::shared::suspicions::final_reads::refused_final_reads;
use crate::shared::suspicions::readiness::last_unready_ns;
pub use crate::shared::suspicions::suspicion::Suspicion as Stall;
use crate::shared::suspicions::suspicion::{Experiment, Suspicion, Symptom};

/// The function of the observer event that records a [`Window`].
const PROGRESS: &str = "progress";

/// The part of a run in which progress is judged, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Window {
    /// The end of the window. All healable faults have been healed by then.
    pub until_ns: u64,
    /// How long a unit may take to recover.
    pub within_ns: u64,
}

impl Window {
    /// Creates a window that ends at `until_ns` and allows `within_ns` for recovery.
    pub fn new(until_ns: u64, within_ns: u64) -> Window {
        Window {
            until_ns,
            within_ns,
        }
    }

    /// The last window that a run recorded, if any.
    pub fn of(history: &History) -> Option<Window> {
        history.events().rev().find_map(Window::from_event)
    }

    /// Whether an event records a window.
    pub fn is_recorded_by(event: &Event) -> bool {
        event.f == PROGRESS && event.process == Process::observer()
    }

    /// The window that a run recorded at its time limit, before it waited for any stalled unit.
    fn first(history: &History) -> Option<Window> {
        history.events().find_map(Window::from_event)
    }

    fn from_event(event: EventRef<'_>) -> Option<Window> {
        let value = (event.is_observer() && event.f() == PROGRESS).then(|| event.value())?;
        let ns = |name| value.get(name).and_then(ValueRef::as_u64);
        Some(Window::new(ns("until_ns")?, ns("within_ns")?))
    }

    /// The recovery time elapsed since `from_ns`, excluding host stalls, in nanoseconds.
    pub fn elapsed_since(self, from_ns: u64, history: &History) -> u64 {
        host::with_all_problems_excluded(history).undisturbed_time(from_ns, self.until_ns)
    }

    /// Converts the window to an observer event, whose time the recorder sets.
    pub fn to_event(self) -> Event {
        let value = json!({"until_ns": self.until_ns, "within_ns": self.within_ns});
        Event::new(0, Process::observer(), Kind::Info, PROGRESS, value)
    }
}

/// Finds what did not recover after the faults, widest scope first. Host stalls are excluded.
pub fn stalls(history: &History, window: Window) -> Vec<Suspicion> {
    find_stalls(history, window, &host::with_all_problems_excluded(history))
}

/// The confirmed stalls that the named checker reports: the widest of each symptom. `lease-stuck`
/// reports an orphaned lock if the run asserts it, and `availability` everything else.
pub(crate) fn violations_for(checker: &str, history: &History, host: &Host) -> Vec<Violation> {
    const LOCKS: &str = "lease-stuck";
    let asserts_locks = history
        .header
        .asserts
        .iter()
        .flatten()
        .any(|name| name == LOCKS);
    let mut stalls = Window::of(history).map_or(Vec::new(), |it| find_stalls(history, it, host));
    let mut seen = Vec::new();
    stalls.retain(|stall| {
        let is_new = stall.violation.is_some() && !seen.contains(&stall.symptom);
        seen.extend(is_new.then_some(stall.symptom));
        is_new && (asserts_locks && stall.symptom == Symptom::OrphanedLock) == (checker == LOCKS)
    });
    stalls
        .into_iter()
        .filter_map(|stall| stall.confirmed())
        .collect()
}

fn find_stalls(history: &History, window: Window, host: &Host) -> Vec<Suspicion> {
    let Some(operations) = Operations::of(&history.header) else {
        return Vec::new();
    };
    let now = window.until_ns;
    let state = FinalState::of(history, now);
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
    stalls.extend(refused_final_reads(history));
    stalls
}
