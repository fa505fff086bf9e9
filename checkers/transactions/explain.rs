//! Renders transaction names, values and cycles, in at most ten rows.

use history::{EventRef, Mop, MopKind, MopValue, Outcome, Word};
use verdict::words::{self, ROWS_MAX, Story};
use verdict::{EdgeKind, Row, Subject, TransactionAnomaly, Violation, ViolationKind};

use super::anomalies::{Anomaly, AnomalyKind, OrderKind};
use super::cycles::CycleAnomaly;
use super::finding::{cycle_text, shortened};
use super::graph::Dep;
use super::input::{NEVER, Transactions};
use super::report::AnomalyInstance;

/// The number of trailing elements shown of a list.
const ELEMENTS_MAX: usize = 6;

/// Names transactions T1, T2, ... in order of first mention.
#[derive(Default)]
pub(crate) struct TxnNames {
    txns: Vec<u32>,
}

impl TxnNames {
    /// Returns the name of a transaction, assigning one on first use.
    pub(crate) fn name_of(&mut self, txn: u32) -> String {
        let known = self.txns.iter().position(|&other| other == txn);
        let at = known.unwrap_or_else(|| {
            self.txns.push(txn);
            self.txns.len() - 1
        });
        format!("T{}", at + 1)
    }

    /// The violation that a story tells, with the transaction of each row.
    pub(crate) fn violation(
        &self,
        txns: &Transactions<'_>,
        story: Story,
        anomaly: Anomaly,
        summary: String,
        cycle: Vec<(String, EdgeKind)>,
    ) -> Violation {
        let mut violation =
            story.violation(ViolationKind::named(anomaly), Subject::System, summary);
        violation.anomaly = Some(TransactionAnomaly {
            name: anomaly.to_string(),
            cycle,
        });
        for row in &mut violation.rows {
            let index = self
                .txns
                .iter()
                .position(|&txn| txns.event(txn).index() == row.event);
            row.transaction = index.map(|index| format!("T{}", index + 1));
        }
        violation
    }

    /// Adds a context row for each named transaction that has no row, while there is room.
    pub(crate) fn add_missing_rows(
        &self,
        txns: &Transactions<'_>,
        mut counterexample: Violation,
    ) -> Violation {
        let rows = &mut counterexample.rows;
        for (&txn, number) in self.txns.iter().zip(1..) {
            let event = txns.event(txn);
            if rows.len() < ROWS_MAX && rows.iter().all(|row| row.event != event.index()) {
                let note = format!("T{number} ({})", words::who(event));
                rows.push(Row {
                    transaction: Some(format!("T{number}")),
                    ..Row::context(event.index(), note)
                });
            }
        }
        rows.sort_by_key(|row| row.event);
        counterexample
    }
}

impl<'h> Transactions<'h> {
    /// The completion of a transaction, or its invocation if the outcome is indeterminate.
    pub(crate) fn event(&self, txn: u32) -> EventRef<'h> {
        let txn = txn as usize;
        let is_determinate = self.outcome[txn] != Outcome::Info && self.complete[txn] != NEVER;
        let event = if is_determinate {
            self.complete[txn]
        } else {
            self.invoke[txn]
        };
        self.history.event(event as usize)
    }

    pub(crate) fn value_text(&self, word: Word) -> String {
        words::value(self.history.word(word))
    }

    pub(crate) fn mop_value_text(&self, mop: Mop) -> String {
        match mop.value() {
            MopValue::One(word) => self.value_text(word),
            _ => "null".to_owned(),
        }
    }

    /// Formats a key: `x` if it is a string, or else `key 3`.
    pub(crate) fn key_text(&self, key: u32) -> String {
        let key = self.history.word(self.keys.word(key));
        match key.as_str() {
            Some(_) => words::value(key),
            None => format!("key {}", words::value(key)),
        }
    }

    /// Formats a list, eliding the start of a long one.
    pub(crate) fn list_text(&self, list: &[Word]) -> String {
        let first = list.len().saturating_sub(ELEMENTS_MAX);
        let dots = if first > 0 { "... " } else { "" };
        let last: Vec<String> = list[first..]
            .iter()
            .map(|&word| self.value_text(word))
            .collect();
        format!("[{dots}{}]", last.join(" "))
    }
}

/// Builds the counterexample for `case`. `action` and `other` describe what its two transactions
/// did.
pub(crate) fn anomaly_counterexample(
    txns: &Transactions<'_>,
    kind: AnomalyKind,
    case: &AnomalyInstance,
    action: &str,
    other: &str,
) -> Violation {
    let (mut names, mut story) = (TxnNames::default(), Story::default());
    for (txn, text) in std::iter::once((case.txn, action)).chain(case.other.zip(Some(other))) {
        let (event, name) = (txns.event(txn), names.name_of(txn));
        story.add(event, format!("{name} ({}) {text}", words::who(event)));
    }
    let summary = format!("{}: T1 {action}", Anomaly::from(kind));
    names.violation(txns, story, kind.into(), summary, Vec::new())
}

/// Explains a cycle. `why` describes the data dependency between two transactions.
pub(crate) fn explain_cycle(
    txns: &Transactions<'_>,
    found: &CycleAnomaly,
    why: impl Fn(&mut TxnNames, u32, u32, Dep) -> String,
) -> Violation {
    let steps = &found.cycle.steps;
    let mut names = TxnNames::default();
    let order = Vec::from_iter(
        steps
            .iter()
            .map(|&(txn, dep)| (names.name_of(txn), dep.into())),
    );
    let mut story = Story::default();
    for (at, &(txn, dep)) in steps.iter().enumerate() {
        // Elide the middle of a long cycle, but keep its last step.
        if at + 1 >= ROWS_MAX && at + 1 < steps.len() {
            continue;
        }
        let (next, _) = steps[(at + 1) % steps.len()];
        let (a, b) = (names.name_of(txn), names.name_of(next));
        let reason = match dep {
            Dep::Session => format!("{a} is earlier than {b} in the same session"),
            Dep::Realtime => format!("{a} completed before {b} began"),
            Dep::Ww | Dep::Wr | Dep::Rw | Dep::Pass => why(&mut names, txn, next, dep),
        };
        let event = txns.event(txn);
        let client = words::who(event);
        story.add(event, format!("{a} ({client}): {reason}, so {a} < {b}"));
    }
    let (description, cycle) = (describe_cycle(found), shortened(order));
    let summary = format!("{}: {description}; {}", found.anomaly, cycle_text(&cycle));
    names.violation(txns, story, found.anomaly, summary, cycle)
}

/// Describes the length and the dependency kinds of a cycle.
fn describe_cycle(found: &CycleAnomaly) -> String {
    let made_of = match found.anomaly.kind {
        AnomalyKind::G0 => "writes",
        AnomalyKind::G1c => "writes and reads",
        AnomalyKind::GSingle => "dependencies and one anti-dependency",
        AnomalyKind::GNonadjacent => "dependencies and nonadjacent anti-dependencies",
        _ => "dependencies and anti-dependencies",
    };
    let orders = match found.anomaly.needs {
        OrderKind::Data => "",
        OrderKind::Process => " under session order",
        OrderKind::Realtime => " under real-time order",
    };
    let count = found.cycle.steps.len();
    format!("a cycle of {count} transactions through {made_of}{orders}")
}

/// Formats the last write of `txn` to `key`: `x = 3` for a register, `element 3 in x` for a list.
pub(crate) fn describe_write(txns: &Transactions<'_>, txn: u32, key: u32) -> String {
    let (word, mut mops) = (txns.keys.word(key), txns.mops(txn).iter());
    let last = mops.rfind(|mop| mop.kind() != MopKind::Read && mop.key() == word);
    let value = last.map_or_else(|| "null".to_owned(), |&mop| txns.mop_value_text(mop));
    match last.map(|mop| mop.kind()) {
        Some(MopKind::Append) => format!("element {value} in {}", txns.key_text(key)),
        _ => format!("{} = {value}", txns.key_text(key)),
    }
}
