//! Builds the observer events of a history. The recorder sets their times.

use history::{Event, Kind, Process};
use serde_json::Value;

/// An observation that concerns no single node.
pub(super) fn cluster_event(f: &str, value: Value) -> Event {
    Event::new(0, Process::observer(), Kind::Info, f, value)
}

pub(super) fn observer_event(f: &str, node: &str, value: Value) -> Event {
    cluster_event(f, value).with_node(node)
}
