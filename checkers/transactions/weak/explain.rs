//! Renders a violation of a weak isolation level as text.

use verdict::Violation;
use verdict::words::{self, ROWS_MAX, Story};

use super::query::{Step, StepReason, VersionOrder, Visibility};
use crate::anomalies::OrderKind;
use crate::explain::{TxnNames, describe_write};
use crate::finding::{cycle_of_two, cycle_text, shortened};
use crate::graph::Dep;
use crate::input::{NEVER, Transactions};
use crate::registers::{INIT, Read, RegisterTxns};
use verdict::EdgeKind;

#[derive(Clone, Copy)]
pub(crate) struct Explainer<'a, 'h> {
    pub(crate) txns: &'a Transactions<'h>,
    pub(crate) registers: &'a RegisterTxns,
    pub(crate) after: &'a [u32],
    pub(crate) order: Option<VersionOrder<'a>>,
}

/// The maximum number of intermediate transactions to name on a causal path.
const BETWEEN_MAX: usize = 4;

impl Explainer<'_, '_> {
    pub(crate) fn explain_violation(
        self,
        visibility: Visibility,
        needs: OrderKind,
        steps: &[Step],
    ) -> Violation {
        let anomaly = visibility.anomaly_kind().with_order(needs);
        let mut names = TxnNames::default();
        let mut story = Story::default();
        if let [step] = steps {
            let StepReason::VisibleTo(reader) = step.why else {
                unreachable!("only a read of the initial value needs no other transaction");
            };
            let text = self.explain_stale_read(&mut names, needs, step.txn, INIT, reader);
            self.add_txn_note(&mut story, &mut names, step.txn, "wrote first");
            let note = self.add_txn_note(&mut story, &mut names, reader, &text);
            let summary = format!("{anomaly}: {note}");
            let (writer, reader) = (names.name_of(step.txn), names.name_of(reader));
            let cycle = cycle_of_two(&writer, EdgeKind::Visible, &reader, EdgeKind::Rw);
            return names.add_missing_rows(
                self.txns,
                names.violation(self.txns, story, anomaly, summary, cycle),
            );
        }
        let order = Vec::from_iter(steps.iter().map(|step| {
            let kind = match step.why {
                StepReason::Dep(dep) => dep.into(),
                StepReason::VisibleTo(_) | StepReason::Earlier(_) => EdgeKind::Ww,
            };
            (names.name_of(step.txn), kind)
        }));
        for (at, step) in steps.iter().enumerate() {
            let next = steps[(at + 1) % steps.len()].txn;
            let (a, b) = (names.name_of(step.txn), names.name_of(next));
            let (txn, text) = match step.why {
                StepReason::VisibleTo(reader) => {
                    let text = self.explain_stale_read(&mut names, needs, step.txn, next, reader);
                    (reader, format!("{text}, so {a} commits before {b}"))
                }
                StepReason::Dep(dep) => (step.txn, self.explain_edge(dep, &a, &b, step.txn, next)),
                StepReason::Earlier(key) => {
                    (step.txn, self.explain_ww_edge(key, &a, &b, step.txn, next))
                }
            };
            if at + 1 < ROWS_MAX || at + 1 == steps.len() {
                self.add_txn_note(&mut story, &mut names, txn, &text);
            }
        }
        let cycle = shortened(order);
        let summary = format!(
            "{anomaly}: each would have to commit before the next: {}",
            cycle_text(&cycle)
        );
        names.add_missing_rows(
            self.txns,
            names.violation(self.txns, story, anomaly, summary, cycle),
        )
    }

    /// Adds a row that describes `txn`, and returns its text.
    fn add_txn_note(self, story: &mut Story, names: &mut TxnNames, txn: u32, text: &str) -> String {
        let event = self.txns.event(txn);
        let note = format!("{} ({}) {text}", names.name_of(txn), words::who(event));
        story.add(event, note.clone());
        note
    }

    fn explain_edge(self, dep: Dep, a: &str, b: &str, from: u32, to: u32) -> String {
        match dep {
            Dep::Session => format!("is earlier than {b} in the same session, so {a} < {b}"),
            Dep::Realtime => format!("completed before {b} began, so {a} < {b}"),
            _ => {
                let mut reads = self.registers.reads(to).iter();
                let key = reads.find(|read| read.writer == from).map(|read| read.key);
                let what = key.map_or_else(String::new, |key| describe_write(self.txns, from, key));
                format!("wrote {what}, which {b} read, so {a} < {b}")
            }
        }
    }

    fn explain_ww_edge(self, key: u32, a: &str, b: &str, from: u32, to: u32) -> String {
        let (first, second) = (
            describe_write(self.txns, from, key),
            describe_write(self.txns, to, key),
        );
        format!("wrote {first}, which precedes {second} of {b}, so {a} commits before {b}")
    }

    /// Explains that `reader` read a key from `second` although it saw `first`, which also wrote
    /// that key.
    fn explain_stale_read(
        self,
        names: &mut TxnNames,
        needs: OrderKind,
        first: u32,
        second: u32,
        reader: u32,
    ) -> String {
        let writes = self.registers.written_keys(first);
        let mut reads = self.registers.reads(reader).iter();
        let is_stale = |read: &&Read| match self.order {
            Some(order) => order.wrote_later_version(self.registers, first, **read),
            None => writes.binary_search(&read.key).is_ok(),
        };
        let read = reads
            .rfind(|read| read.writer == second && is_stale(read))
            .expect("a key that one wrote and the other read");
        let what = match second {
            INIT if self.order.is_some() => format!("nothing in {}", self.txns.key_text(read.key)),
            INIT => format!("the initial value of {}", self.txns.key_text(read.key)),
            _ => format!(
                "{} of {}",
                describe_write(self.txns, second, read.key),
                names.name_of(second)
            ),
        };
        let visibility = self.explain_visibility(names, needs, first, reader);
        format!(
            "read {what}, though {visibility} {}, which wrote {}",
            names.name_of(first),
            describe_write(self.txns, first, read.key)
        )
    }

    /// Explains why `first` is visible to `reader`.
    fn explain_visibility(
        self,
        names: &mut TxnNames,
        needs: OrderKind,
        first: u32,
        reader: u32,
    ) -> String {
        let mut reads = self.registers.reads(reader).iter();
        if let Some(read) = reads.find(|read| read.writer == first) {
            return format!("it read {} of", describe_write(self.txns, first, read.key));
        }
        let path = self.causal_path(needs, first, reader);
        match path.as_deref() {
            Some([]) => "in session or real-time order it follows".to_owned(),
            Some(between) if between.len() <= BETWEEN_MAX => {
                let between: Vec<String> = between.iter().map(|&txn| names.name_of(txn)).collect();
                format!("through {} it follows", between.join(", "))
            }
            _ => "it follows".to_owned(),
        }
    }

    /// The intermediate transactions on a shortest path from `first` to `reader`, through reads,
    /// session order and at most one real-time edge.
    fn causal_path(self, needs: OrderKind, first: u32, reader: u32) -> Option<Vec<u32>> {
        let mut later = vec![NEVER; self.registers.len()];
        let mut open = std::collections::VecDeque::from([reader]);
        while let Some(txn) = open.pop_front() {
            let ended = needs == OrderKind::Realtime && self.after[first as usize] <= txn;
            if ended || txn == first {
                let mut between = Vec::new();
                let mut at = if txn == first {
                    later[txn as usize]
                } else {
                    txn
                };
                while at != reader && at != NEVER {
                    between.push(at);
                    at = later[at as usize];
                }
                return Some(between);
            }
            let previous = self.registers.previous[txn as usize];
            let previous = (needs > OrderKind::Data).then_some(previous);
            let writers = self.registers.reads(txn).iter().map(|read| read.writer);
            for other in writers.chain(previous) {
                if other != NEVER && other != reader && later[other as usize] == NEVER {
                    later[other as usize] = txn;
                    open.push_back(other);
                }
            }
        }
        None
    }
}
