//! The whole operation behind an event number: its invocation and completion, as recorded.

use history::{EventRef, Kind};
use maud::{Html, html};

use crate::text;

/// The most bytes of one value, and of all values of a page, that are shown in full.
const VALUE_BYTES_MAX: usize = 128 << 10;
const PAGE_BYTES_MAX: usize = 384 << 10;
/// How much of a value is shown even if the page's budget is spent.
const VALUE_BYTES_MIN: usize = 1 << 10;

/// Renders the operations of a page, within a budget for the size of their values.
pub(super) struct Operations {
    bytes_left: usize,
}

impl Operations {
    pub(super) fn new() -> Operations {
        let bytes_left = PAGE_BYTES_MAX;
        Operations { bytes_left }
    }

    /// Renders an event together with its invocation or completion.
    pub(super) fn render(&mut self, event: EventRef<'_>) -> Html {
        let mut events = Vec::from_iter([event].into_iter().chain(event.partner()));
        events.sort_by_key(|event| event.index());
        html! {
            @for &event in &events { (self.render_event(event)) }
            @match events[..] {
                [invocation, completion] => p.muted {
                    "Latency: " (text::format_duration(completion.time().saturating_sub(invocation.time())))
                },
                _ => @if event.kind() == Kind::Invoke { p.muted { "The operation never completed." } },
            }
        }
    }

    fn render_event(&mut self, event: EventRef<'_>) -> Html {
        let (ns, process) = (event.time(), event.process());
        let is_client = !event.is_nemesis() && !event.is_observer();
        let client = text::client_node(event.history(), process).filter(|_| is_client);
        html! {
            p {
                b { "event " (event.index()) ": " (event.kind().name()) " " (event.f()) }
                " at " (format!("{}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000)) " s · process " (process)
                @if let Some(client) = client.filter(|client| *client != process.to_string()) { " on " (client) }
                @if let Some(node) = event.node() { " · node " (node) }
                @if let Some(key) = event.key() { " · key " code { (self.fit(&key.to_string())) } }
            }
            @if let Some(error) = event.error() { pre { "error: " (self.fit(error)) } }
            pre { (self.fit(&event.value().to_string())) }
        }
    }

    /// The whole text, or its start if it exceeds the budget.
    fn fit(&mut self, value: &str) -> String {
        let room = self.bytes_left.clamp(VALUE_BYTES_MIN, VALUE_BYTES_MAX);
        self.bytes_left = self.bytes_left.saturating_sub(value.len().min(room));
        if value.len() <= room {
            return value.to_owned();
        }
        let end = (0..=room).rfind(|&end| value.is_char_boundary(end));
        format!(
            "{}… ({} in total; the rest is in history.jsonl)",
            &value[..end.unwrap_or(0)],
            text::format_bytes(value.len() as u64)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_whole_until_the_budget_is_spent() {
        let mut operations = Operations::new();
        let value = "€".repeat(VALUE_BYTES_MAX / 3);
        let shown = Vec::from_iter((0..100).map(|_| operations.fit(&value)));
        assert_eq!(shown[0], value);
        assert!(shown[99].ends_with("(131 kB in total; the rest is in history.jsonl)"));
        assert!(shown.concat().len() < PAGE_BYTES_MAX + 110 * VALUE_BYTES_MIN);
    }
}
