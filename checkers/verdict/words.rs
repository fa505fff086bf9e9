//! Formats names, values and times, and builds counterexamples of at most ten rows.

use std::ops::Range;

use history::{EventRef, FaultEvent, FaultPhase, History, NONE, Process, Programs, ValueRef};

use crate::actors;
pub use crate::violation::slug;
use crate::{Row, Subject, Violation, ViolationKind};

/// The maximum number of rows in a counterexample.
pub const ROWS_MAX: usize = 10;

const VALUE_CHARS_MAX: usize = 60;

/// Formats the client of an event. A named process appears as its name (`A`). A numbered one
/// appears as its node from the header's `clients` (`c1`), as `process 3 on c1` if the node has
/// several clients, or else as `process 3`.
pub fn who(event: EventRef<'_>) -> String {
    let name = process(event.process());
    match actors::node(event.history(), event.process()) {
        Some(_) if matches!(event.process(), Process::Name(_)) => name,
        Some((node, true)) => node.to_owned(),
        Some((node, false)) => format!("{name} on {node}"),
        None => name,
    }
}

/// Formats a process: `A` or `process 3`.
pub fn process(process: &Process) -> String {
    match process {
        Process::Number(number) => format!("process {number}"),
        Process::Name(name) => name.clone(),
    }
}

/// Formats a value, truncating a long one.
pub fn value(value: ValueRef<'_>) -> String {
    let text = value.in_words();
    if text.chars().count() <= VALUE_CHARS_MAX {
        return text;
    }
    let head: String = text.chars().take(VALUE_CHARS_MAX).collect();
    format!("{head}...")
}

/// Formats a key as a suffix: ` of L` for a string key, ` of key 4` for any other key, and empty
/// without a key.
pub fn of_key(history: &History, key: u32) -> String {
    if key == NONE {
        return String::new();
    }
    let key = history.key_value(key);
    match key.as_str() {
        Some(_) => format!(" of {}", value(key)),
        None => format!(" of key {}", value(key)),
    }
}

/// Formats a key as a suffix: ` on L` for a string key, ` on key 4` for any other key, and empty
/// without a key.
pub fn on_key(history: &History, key: u32) -> String {
    of_key(history, key).replacen(" of ", " on ", 1)
}

/// Formats a number with a leading space; empty for `None`.
pub fn number(number: Option<i128>) -> String {
    number.map_or_else(String::new, |number| format!(" {number}"))
}

/// Formats a count with the words that agree with it: `1 element is`, `2 elements are`.
pub fn counted(count: impl std::fmt::Display, one: &str, many: &str) -> String {
    let count = count.to_string();
    format!("{count} {}", if count == "1" { one } else { many })
}

/// Joins operations as `a and b`, or gives only their number if there are many.
pub fn all_of<T: AsRef<str>>(operations: &[T]) -> String {
    const NAMED_MAX: usize = 4;
    if operations.len() > NAMED_MAX {
        return format!("{} other operations", operations.len());
    }
    let named: Vec<&str> = operations.iter().map(AsRef::as_ref).collect();
    named.join(" and ")
}

/// Formats a duration: `11.2 s` or `350 ms`.
pub fn span(ns: u64) -> String {
    if ns >= 1_000_000_000 {
        format!("{}.{} s", ns / 1_000_000_000, ns / 100_000_000 % 10)
    } else {
        format!("{} ms", ns / 1_000_000)
    }
}

/// Formats a timestamp: `15.100 s`.
pub fn at(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1_000)
}

/// Converts nanoseconds to whole milliseconds.
pub fn ms(ns: u64) -> u64 {
    ns / 1_000_000
}

/// Describes a fault event: `fault: freeze of c1 begins`.
pub fn fault(event: EventRef<'_>) -> String {
    let target = FaultEvent::of(event)
        .target()
        .map_or_else(String::new, |target| format!(" of {}", value(target)));
    let phase = match FaultEvent::of(event).phase() {
        Some(FaultPhase::Begin) => " begins",
        Some(FaultPhase::End) => " ends",
        _ => "",
    };
    format!("fault: {}{target}{phase}", event.f())
}

impl Subject {
    /// The key with this id, or the system if there is none.
    pub fn key(history: &History, id: impl Into<Option<u32>>) -> Subject {
        match id.into() {
            None | Some(NONE) => Subject::System,
            Some(id) => Subject::Key(value(history.key_value(id))),
        }
    }

    /// The node with this name, or the system if there is none.
    pub fn node<'n>(name: impl Into<Option<&'n str>>) -> Subject {
        let name = name.into();
        name.map_or(Subject::System, |name| Subject::Node(name.to_owned()))
    }

    /// The client of an event.
    pub fn client(event: EventRef<'_>) -> Subject {
        Subject::Client(who(event))
    }
}

/// Collects the rows of a counterexample in any order.
#[derive(Default)]
pub struct Story {
    rows: Vec<Row>,
}

impl Story {
    /// Adds an event with a note on its role, unless it is already present or there is no room.
    pub fn add(&mut self, event: EventRef<'_>, note: impl Into<String>) {
        if self.rows.len() < ROWS_MAX && self.rows.iter().all(|row| row.event != event.index()) {
            self.rows.push(Row::new(event.index(), note));
        }
    }

    /// Adds the fault events in this range, latest first, while there is room. Only the last
    /// thousand events are examined. Periodic maintenance gets one row, to leave room for the rest.
    pub fn add_faults(&mut self, history: &History, events: Range<usize>) {
        let start = events.start.max(events.end.saturating_sub(1000));
        let mut has_maintenance = false;
        for index in (start..events.end.min(history.len())).rev() {
            if self.rows.len() >= ROWS_MAX {
                return;
            }
            let event = history.event(index);
            if !event.is_nemesis() {
                continue;
            }
            let recorded = FaultEvent::of(event);
            let is_maintenance =
                recorded.is_periodic() && recorded.programs() == Some(Programs::Running);
            if !(is_maintenance && has_maintenance) {
                self.add(event, fault(event));
            }
            has_maintenance |= is_maintenance;
        }
    }

    /// Adds the fault events between the first and last row, while there is room.
    pub fn add_faults_within(&mut self, history: &History) {
        let events = || self.rows.iter().map(|row| row.event);
        if let (Some(from), Some(to)) = (events().min(), events().max()) {
            self.add_faults(history, from..to);
        }
    }

    /// The kind that involves those of `functions` which a client invokes in one of the rows.
    pub fn kind_involving(&self, history: &History, functions: &[&str]) -> ViolationKind {
        let events = self.rows.iter().map(|row| history.event(row.event));
        let of_clients = events.filter(|event| !event.is_nemesis() && !event.is_observer());
        ViolationKind::involving(
            of_clients
                .map(|event| event.f())
                .filter(|f| functions.contains(f)),
        )
    }

    /// Builds the violation, with its rows in history order.
    pub fn violation(self, kind: ViolationKind, subject: Subject, summary: String) -> Violation {
        Violation {
            kind: Some(kind),
            subject,
            ..self.finish(summary)
        }
    }

    /// Builds a counterexample without a kind, with its rows in history order.
    pub fn finish(mut self, summary: impl Into<String>) -> Violation {
        self.rows.sort_by_key(|row| row.event);
        Violation::new(summary, self.rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_operations_are_counted_instead_of_listed() {
        assert_eq!(all_of(&["a", "b"]), "a and b");
        assert_eq!(all_of(&["a"; 260]), "260 other operations");
    }

    #[test]
    fn clients_are_named_by_their_nodes() {
        let history = testing::script::history(
            "lock",
            r#"
            param threads 3
            param clients {"0":"c1","1":"c2","2":"c1"}
            0-1 4 read x null -> 1
            2-3 5 read x null -> 1
            4-5 A read x null -> 1"#,
        );
        let asked = [0, 2, 4].map(|at| who(history.event(at)));
        assert_eq!(asked, ["c2", "process 5 on c1", "A"]);
    }

    #[test]
    fn durations_are_formatted_in_seconds_or_milliseconds() {
        assert_eq!(span(350_000_000), "350 ms");
        assert_eq!(span(11_250_000_000), "11.2 s");
        assert_eq!(span(0), "0 ms");
    }

    #[test]
    fn a_counterexample_has_at_most_ten_rows_in_history_order() {
        let history = testing::script::history(
            "register",
            "0 nemesis cut - {\"target\":\"n1\"}\n".repeat(20).as_str(),
        );
        let mut story = Story::default();
        story.add(history.event(19), "the end");
        story.add_faults(&history, 0..20);
        let counterexample = story.finish("x");
        assert_eq!(counterexample.rows.len(), ROWS_MAX);
        assert!(counterexample.rows.is_sorted_by_key(|row| row.event));
        assert_eq!(counterexample.rows[9].note, "the end");
        assert_eq!(counterexample.rows[0].note, "fault: cut of n1");
    }
}
