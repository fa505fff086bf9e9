//! Presents a counterexample as a table of at most ten rows.
//!
//! The checker selects and annotates the events. This module adds times, descriptions and context:
//! each node's view of the leader, the active faults, and the faults and exits near the events.

mod context;

use checkers::{Row, TransactionFinding, Violation};
use history::{EventRef, History, Kind, Meaning, Outcome, ValueRef};

use super::timeline::Timeline;
use super::{text, transactions};

/// The most rows that a counterexample shows, besides exits and the checker's context rows.
const ROWS_MAX: usize = 10;
/// The text in the result column of an invocation whose completion has its own row.
const INVOKED: &str = "invoked";

/// A counterexample as a table.
pub struct CounterexampleView {
    /// The violation in one sentence.
    pub summary: String,
    /// The rows, in order of time.
    pub rows: Vec<CounterexampleRow>,
    /// How many of the checker's events are omitted.
    pub left_out: usize,
    /// How many faults between the rows have no row.
    pub faults_left_out: usize,
    /// The time of the violating event, in ns.
    pub violated_at: Option<u64>,
    /// The anomaly and its cycle, if the events are transactions.
    pub finding: Option<TransactionFinding>,
}

/// One event of a counterexample.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CounterexampleRow {
    /// The event's index in the history; `None` for a fault or an exit that was added as context.
    pub event: Option<usize>,
    /// The event's time, in ns.
    pub at: u64,
    /// The client that performed the event, and the server that it used.
    pub actor: String,
    /// The request or action.
    pub operation: String,
    /// The operation's result.
    pub result: String,
    /// The leader that the operation's server last reported; empty if it is unknown.
    pub leader: String,
    /// The active faults.
    pub fault: String,
    /// The checker's explanation.
    pub note: String,
    /// Whether this is the violating event.
    pub is_violation: bool,
    /// Whether the checker added the row as [context](Row::context).
    pub is_context: bool,
    /// The name that the checker gave the event's transaction.
    pub transaction: Option<String>,
    /// The micro-operations of the event's transaction.
    pub contents: Vec<String>,
}

impl CounterexampleView {
    /// Builds the table for a counterexample. A timeline adds leaders and faults.
    pub fn of(
        counterexample: &Violation,
        history: &History,
        timeline: Option<&Timeline>,
    ) -> CounterexampleView {
        let known = counterexample
            .rows
            .iter()
            .filter(|row| row.event < history.len());
        let (context, proof): (Vec<&Row>, Vec<&Row>) = known.partition(|row| row.is_context);
        let mut rows: Vec<CounterexampleRow> = Vec::new();
        let events: Vec<usize> = proof.iter().map(|row| row.event).collect();
        for row in proof {
            let event = history.event(row.event);
            let completion = event.partner().filter(|_| event.kind() == Kind::Invoke);
            let has_row = completion.is_some_and(|done| events.contains(&done.index()));
            rows.push(event_row(history, row, has_row, timeline));
        }
        let breaking = rows
            .iter()
            .rposition(|row| row.event.is_some_and(|at| !history.event(at).is_nemesis()));
        if let Some(breaking) = breaking {
            rows[breaking].is_violation = true;
        }
        let violated_at = breaking.map(|at| rows[at].at);
        let left_out = drop_middle_rows(&mut rows);
        for row in context.into_iter().take(ROWS_MAX) {
            let at = rows.partition_point(|other| other.event < Some(row.event));
            rows.insert(at, event_row(history, row, false, timeline));
        }
        let has_transactions = rows.iter().any(|row| !row.contents.is_empty());
        let faults_left_out =
            timeline.map_or(0, |it| context::insert_rows(&mut rows, history, &it.bands));
        CounterexampleView {
            summary: text::capitalised(&counterexample.summary),
            rows,
            left_out,
            faults_left_out,
            violated_at,
            finding: TransactionFinding::of(counterexample).filter(|_| has_transactions),
        }
    }

    /// Describes a lock counterexample in full sentences; `None` if no lock is involved.
    pub fn explain_in_prose(&self, history: &History) -> Option<String> {
        let events = || {
            self.rows
                .iter()
                .filter_map(|row| Some(history.event(row.event?)))
        };
        let is_of_lock = |event: EventRef<'_>| {
            let meaning = history.header.meaning(event.f());
            matches!(meaning, Meaning::Acquire | Meaning::Lost | Meaning::Guarded)
        };
        if !events().any(is_of_lock) {
            return None;
        }
        let mut sentences = Vec::new();
        for row in &self.rows {
            let event = row.event.map(|at| history.event(at));
            let sentence = match event {
                Some(_) if row.result == INVOKED => {
                    format!("{} invoked {}", row.actor, row.operation)
                }
                Some(event) => describe_lock_event(history, event),
                None => row.operation.clone(),
            };
            sentences.push(format!("At {} s {sentence}.", text::format_seconds(row.at)));
        }
        Some(sentences.join(" "))
    }

    /// The rows as lines for a terminal, without leaders and faults. If all times round to zero,
    /// event indices are shown instead.
    pub fn lines(&self) -> Vec<String> {
        let is_timed = self
            .rows
            .iter()
            .any(|row| text::format_seconds(row.at) != text::format_seconds(0));
        self.rows
            .iter()
            .map(|row| {
                let mark = if row.is_violation { "✗" } else { " " };
                let at = match row.event.filter(|_| !is_timed) {
                    Some(event) => format!("event {event:>6}"),
                    None => format!("{:>8} s", text::format_seconds(row.at)),
                };
                format!("{mark} {at}  {}", row.format_line())
            })
            .collect()
    }
}

impl CounterexampleRow {
    fn format_line(&self) -> String {
        // A transaction's note already names the actor.
        if self.operation == text::TRANSACTION && !self.note.is_empty() {
            return self.note.clone();
        }
        let mut text = format!("{}: {}", self.actor, self.operation);
        if !self.result.is_empty() {
            text.push_str(&format!(" → {}", self.result));
        }
        if !self.note.is_empty() {
            text.push_str(&format!("  ({})", self.note));
        }
        text
    }
}

fn event_row(
    history: &History,
    row: &Row,
    completion_follows: bool,
    timeline: Option<&Timeline>,
) -> CounterexampleRow {
    let event = history.event(row.event);
    let note = &row.note;
    let result = match (event.kind(), event.partner()) {
        (Kind::Invoke, _) if completion_follows => INVOKED.to_owned(),
        (Kind::Invoke, Some(done)) => {
            let latency = text::format_duration(done.time().saturating_sub(event.time()));
            format!(
                "{} (after {latency})",
                text::describe_result(history, event)
            )
        }
        _ => text::describe_result(history, event),
    };
    let node = event
        .node()
        .or_else(|| event.partner().and_then(EventRef::node));
    let seen = timeline.filter(|_| !event.is_nemesis() && !event.is_observer());
    CounterexampleRow {
        event: Some(event.index()),
        at: event.time(),
        actor: text::describe_actor(history, event),
        operation: text::describe_operation(history, event),
        result,
        leader: seen
            .and_then(|timeline| timeline.leader_seen_by_node(node, event.time()))
            .unwrap_or_default(),
        fault: timeline
            .map(|timeline| timeline.describe_faults_at(event.time()))
            .unwrap_or_default(),
        // A checker's note on a fault only repeats the operation column.
        note: if event.is_nemesis() && note.starts_with("fault: ") {
            String::new()
        } else {
            text::truncate_long(note)
        },
        is_violation: false,
        is_context: row.is_context,
        transaction: row.transaction.clone(),
        contents: transactions::contents(event),
    }
}

/// Describes an event of a lock counterexample, without its time or a full stop.
fn describe_lock_event(history: &History, event: EventRef<'_>) -> String {
    if event.is_nemesis() {
        return text::describe_operation(history, event);
    }
    let actor = text::describe_actor(history, event);
    if event.is_observer() {
        return format!("{actor}: {}", text::describe_result(history, event));
    }
    let actor = actor.split(" via ").next().unwrap_or(&actor);
    let op = match event.kind() {
        Kind::Invoke => Some(event.op()),
        _ => event.partner().map(EventRef::op),
    };
    let Some(op) = op else {
        return format!("{actor} {}", text::describe_operation(history, event));
    };
    let key = text::format_key(op.invoke);
    let part = |value: Option<ValueRef<'_>>, name: &str| {
        value
            .and_then(|value| value.get(name))
            .map(text::format_value)
    };
    let with_token = |token: Option<String>| {
        token
            .map(|token| format!(" with token {token}"))
            .unwrap_or_default()
    };
    let outcome = match op.outcome() {
        Outcome::Ok => "and it was accepted".to_owned(),
        Outcome::Fail => {
            let reason = op.error().unwrap_or("no reason given");
            format!("and it was refused ({reason})")
        }
        Outcome::Info => "and the outcome is unknown".to_owned(),
    };
    match (history.header.meaning(op.f()), op.is_ok()) {
        (Meaning::Acquire, true) => {
            let token = with_token(part(op.output(), "token"));
            format!("{actor} acquired {key}{token}")
        }
        (Meaning::Acquire, false) => format!("{actor} requested {key}, {outcome}"),
        (Meaning::Release, true) => format!("{actor} released {key}"),
        (Meaning::Guarded, _) if op.input().get("v").is_some() => {
            let v = part(Some(op.input()), "v").unwrap_or_default();
            let token = with_token(part(Some(op.input()), "token"));
            format!("{actor} wrote {key} = {v}{token}, {outcome}")
        }
        _ => format!(
            "{actor}: {}, {}",
            text::describe_operation(history, event),
            text::describe_result(history, event)
        ),
    }
}

/// Drops middle rows down to the limit, and returns how many. The violating row is near the end, so
/// it stays.
fn drop_middle_rows(rows: &mut Vec<CounterexampleRow>) -> usize {
    let left_out = rows.len().saturating_sub(ROWS_MAX);
    if left_out > 0 {
        let head = ROWS_MAX / 3;
        rows.drain(head..head + left_out);
    }
    left_out
}
