//! How long a run kept its workload going after healing.

use history::{Event, EventRef, History, Kind, Process, ValueRef};
use serde_json::json;

/// The function of the observer event that records a [`Window`].
const PROGRESS: &str = "progress";

/// The part of a run in which progress is judged, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
        history.harness_events().rev().find_map(Window::from_event)
    }

    /// Whether an event records a window.
    pub fn is_recorded_by(event: &Event) -> bool {
        event.f == PROGRESS && event.process == Process::observer()
    }

    /// The window that a run recorded at its time limit, before it waited for any stalled unit.
    pub fn first(history: &History) -> Option<Window> {
        history.harness_events().find_map(Window::from_event)
    }

    fn from_event(event: EventRef<'_>) -> Option<Window> {
        let value = (event.is_observer() && event.f() == PROGRESS).then(|| event.value())?;
        let ns = |name| value.get(name).and_then(ValueRef::as_u64);
        Some(Window::new(ns("until_ns")?, ns("within_ns")?))
    }

    /// Converts the window to an observer event, whose time the recorder sets.
    pub fn to_event(self) -> Event {
        let value = json!({"until_ns": self.until_ns, "within_ns": self.within_ns});
        Event::new(0, Process::observer(), Kind::Info, PROGRESS, value)
    }
}
