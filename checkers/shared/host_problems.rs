//! Parses the `host` and `asked` events of a history. [`super::host`] describes their effect on bounds.

use history::{EventRef, History, ValueRef};

use crate::shared::spans::{Spans, join};

/// One `host` event.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostProblem<'h> {
    pub(crate) why: &'h str,
    pub(crate) from: u64,
    pub(crate) until: u64,
    pub(crate) waited: u64,
    pub(crate) node: Option<&'h str>,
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

    pub(crate) fn span(&self) -> (u64, u64) {
        (self.from, self.until)
    }
}

pub(crate) fn troubles(history: &History) -> impl Iterator<Item = HostProblem<'_>> {
    history.events().filter_map(HostProblem::of)
}

/// When the harness or an agent did not run, so that events were recorded late.
pub(crate) fn stalls(history: &History) -> Spans {
    let stalls = troubles(history).filter(|trouble| matches!(trouble.why, "stopped" | "suspended"));
    join(stalls.map(|trouble| trouble.span()).collect())
}

/// When the machine was suspended, if this event says so: clocks that go on meanwhile show more
/// time than that of the run.
pub(crate) fn suspended_at(event: EventRef<'_>) -> Option<u64> {
    let trouble = HostProblem::of(event).filter(|trouble| trouble.why == "suspended")?;
    Some(trouble.from)
}

/// The last `asked` event, which records that the workload stopped.
pub(crate) fn workload_stop(history: &History) -> Option<EventRef<'_>> {
    let mut events = history.events();
    events.rfind(|event| event.is_observer() && event.f() == "asked")
}

/// When the workload stopped sending requests, if the history records it.
pub(crate) fn workload_end(history: &History) -> Option<u64> {
    workload_stop(history)?.value().get("until_ns")?.as_u64()
}
