//! Finds the functions, keys, servers and groups ("units") that stopped making progress.
//!
//! A unit is a function, or a function on one key, at one server or in one consensus group. A unit
//! that made progress must do so again after the faults, unless its server is permanently down or
//! the cluster is left without a quorum. A run keeps its workload going while a unit is stalled,
//! and records how long it waited as a [`Window`]. Then `availability` reports sustained refusals
//! as a violation, and the verdict policy makes any other stall inconclusive.

mod stats;
#[cfg(test)]
mod tests;
mod units;

use history::{Event, EventRef, History, Kind, Operations, Process, Rule, ValueRef};
use serde_json::json;

use self::stats::RequestStats;
use self::units::{ProgressUnits, Scope, Unit};
use crate::Counterexample;
use crate::shared::final_state::FinalState;
use crate::shared::host::{self, Host};
use crate::shared::leaders::views;
use crate::words::{self, Story};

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

/// A function, key, server or group that made no progress after the faults were healed.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Stall {
    /// A description of what stalled and for how long.
    pub description: String,
    /// Whether requests fail, as opposed to being too rare or failing their preconditions.
    pub is_refused: bool,
    /// The counterexample, if requests were refused for longer than the allowed recovery time.
    pub violation: Option<Counterexample>,
}

/// Finds what did not recover after the faults, widest scope first. Host stalls are excluded.
pub fn stalls(history: &History, window: Window) -> Vec<Stall> {
    find_stalls(history, window, &host::with_all_problems_excluded(history))
}

/// The recovery violation with the widest scope in the history's progress window.
pub(crate) fn recovery_violation(history: &History, host: &Host) -> Option<Counterexample> {
    let stalls = find_stalls(history, Window::of(history)?, host);
    stalls.into_iter().find_map(|stall| stall.violation)
}

fn find_stalls(history: &History, window: Window, host: &Host) -> Vec<Stall> {
    let Some(operations) = Operations::of(&history.header) else {
        return Vec::new();
    };
    let state = FinalState::of(history, window.until_ns);
    if !state.can_serve {
        return Vec::new();
    }
    let units = ProgressUnits::of(history, &operations, &state, window.until_ns);
    let detector = StallDetector {
        history,
        window,
        host,
        state: &state,
        has_leaders: views(history).any(|view| view.leader.is_some()),
        time_limit_ns: Window::first(history)
            .filter(|_| history.header.follows(Rule::HOLDER_AFTER_FAULTS))
            .map(|window| window.until_ns),
    };
    let stats_by_unit = units.sorted_by_scope().into_iter();
    stats_by_unit
        .filter_map(|(unit, stats)| detector.detect_stall(unit, stats))
        .collect()
}

struct StallDetector<'a> {
    history: &'a History,
    window: Window,
    host: &'a Host,
    state: &'a FinalState<'a>,
    /// Whether any server ever named a leader.
    has_leaders: bool,
    /// When the planned part of the run ended, if the history's rules require a holder after it.
    time_limit_ns: Option<u64>,
}

impl StallDetector<'_> {
    fn detect_stall(&self, unit: &Unit<'_>, stats: &RequestStats<'_>) -> Option<Stall> {
        let (now, healed) = (self.window.until_ns, self.state.healed_ns);
        let stall = |description, is_refused| Stall {
            description,
            is_refused,
            violation: None,
        };
        if let Some(since) = stats.failing_since(unit, healed, now) {
            let error = stats.last_failure().and_then(|op| op.error());
            let description = format!(
                "{unit} failed for the last {} (failures: {}, the last: {})",
                words::span(now - since),
                stats.failures().len(),
                error.unwrap_or("no answer"),
            );
            return Some(Stall {
                violation: self.stall_counterexample(unit, stats, since, &description),
                ..stall(description, true)
            });
        }
        let unheld_since = || stats.without_holder_since(unit, self.time_limit_ns?);
        if let Some(since) = stats.overdue_since(unit, healed, now).or_else(unheld_since) {
            let description = format!("{unit} has not succeeded since {}", words::at(since));
            return Some(stall(description, false));
        }
        let (failed, tried) = stats
            .elevated_failure_rate(now)
            .filter(|_| self.state.is_intact)?;
        let description = format!(
            "{failed} of the last {tried} requests for {unit} failed, far more than before the faults"
        );
        Some(stall(description, true))
    }

    fn stall_counterexample(
        &self,
        unit: &Unit<'_>,
        stats: &RequestStats<'_>,
        since: u64,
        description: &str,
    ) -> Option<Counterexample> {
        let now = self.window.until_ns;
        let bound = self.history.header.param_ms("availability_bound_ms");
        let allowed = self.window.within_ns.max(bound.unwrap_or(0));
        let elapsed_ns = match stats.has_mostly_rejections() {
            true => self.host.running_time(since, now),
            false => self.host.undisturbed_time(since, now),
        };
        let is_proven = unit.targets_system
            && self.state.must_serve
            && stats.has_sustained_failures()
            && elapsed_ns >= allowed
            && match unit.scope {
                Scope::Server(server) => self.reported_healthy(server, now - allowed / 2),
                _ => self.any_server_reported_healthy(now - allowed / 2),
            };
        if !is_proven {
            return None;
        }
        let mut story = Story::default();
        let last_response = stats.last_response()?;
        story.add(last_response, "the last time that it is answered");
        let ends = [stats.failures().first()?, stats.failures().last()?];
        for (op, which) in ends.into_iter().zip(["first", "last"]) {
            let event = op.completion.unwrap_or(op.invoke);
            story.add(
                event,
                format!("the {which} failure with no fault to explain it"),
            );
        }
        story.add_faults(self.history, 0..ends[0].invoke.index());
        Some(story.finish(format!(
            "{} never recovered: {description}; {} is allowed",
            unit.scope.title(),
            words::span(allowed)
        )))
    }

    /// Whether some server has reported a healthy status since this time; true if the system has no
    /// status. Otherwise the cluster has not recovered, which is a separate obligation.
    fn any_server_reported_healthy(&self, since: u64) -> bool {
        let mut servers = crate::servers(self.history).into_iter();
        views(self.history).next().is_none()
            || servers.any(|server| self.reported_healthy(server, since))
    }

    /// Whether a server has reported only healthy statuses since this time. One that is still
    /// rejoining may only be slow, for example behind TCP retransmissions.
    fn reported_healthy(&self, server: &str, since: u64) -> bool {
        let own = views(self.history).filter(|view| view.node() == server);
        let mut recent = own
            .filter(|view| (since..self.window.until_ns).contains(&view.asked))
            .peekable();
        recent.peek().is_some()
            && recent.all(|view| {
                let leader = view.event.value().get("leader");
                let is_electing = self.has_leaders && leader.is_some_and(ValueRef::is_null);
                !view.is_silent() && !is_electing
            })
    }
}
