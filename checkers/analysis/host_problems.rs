//! Parses the `host` and `asked` events of a history. [`super::host`] describes their effect on
//! bounds.

use history::{EventRef, History, ValueRef};

use crate::spans::{Spans, join};

/// One `host` event.
#[derive(Debug, Clone, Copy)]
pub struct HostProblem<'h> {
    pub why: &'h str,
    pub from: u64,
    pub until: u64,
    pub waited: u64,
    pub node: Option<&'h str>,
}

impl<'h> HostProblem<'h> {
    fn of(event: EventRef<'h>) -> Option<HostProblem<'h>> {
        if !event.is_observer() || event.f() != "host" {
            return None;
        }
        let value = event.value();
        let ns = |name| value.get(name).and_then(ValueRef::as_u64);
        let until = ns("until_ns").unwrap_or(event.time());
        Some(HostProblem {
            why: value.get("why").and_then(ValueRef::as_str).unwrap_or("?"),
            from: ns("from_ns").unwrap_or(until).min(until),
            until,
            waited: ns("waited_ns").unwrap_or(0),
            node: event.node(),
        })
    }

    pub fn span(&self) -> (u64, u64) {
        (self.from, self.until)
    }
}

pub fn problems(history: &History) -> impl Iterator<Item = HostProblem<'_>> {
    history.harness_events().filter_map(HostProblem::of)
}

/// When the harness or an agent did not run, so that events were recorded late.
pub fn stalls(history: &History) -> Spans {
    let stalls = problems(history).filter(|problem| matches!(problem.why, "stopped" | "suspended"));
    join(stalls.map(|problem| problem.span()).collect())
}

/// The start of a host suspension, if this event reports one. Other clocks keep running during it,
/// while the run's clock does not.
pub fn suspension_start(event: EventRef<'_>) -> Option<u64> {
    let problem = HostProblem::of(event).filter(|problem| problem.why == "suspended")?;
    Some(problem.from)
}

/// The last `asked` event, which records that the workload stopped.
pub fn workload_stop_event(history: &History) -> Option<EventRef<'_>> {
    let mut events = history.harness_events();
    events.rfind(|event| event.is_observer() && event.f() == "asked")
}

/// When the workload stopped sending requests, if the history records it.
pub fn workload_end_time(history: &History) -> Option<u64> {
    workload_stop_event(history)?
        .value()
        .get("until_ns")?
        .as_u64()
}
