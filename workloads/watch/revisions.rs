//! Mixes operations on revisions into the writes: reads at old revisions, alone or in a transaction
//! that writes, and compactions directly after a delete.

use params::Params;
use serde_json::{Value, json};

use super::protocol::{COMPACT, READ_AT, WRITE, WRITE_READ_AT};
use crate::clients::Route;
use crate::generator::{Context, Generator, Invocation, Next, Outcome, Update};
use crate::random::{Random, Seed};
use crate::workload::Setup;

pub(super) const OLD_READ_RATIO: &str = "old-read-ratio";
pub(super) const OLD_READ_TXN_RATIO: &str = "old-read-txn-ratio";
pub(super) const COMPACT_DELETE_RATIO: &str = "compact-delete-ratio";

/// Selects a share of the opportunities, beginning with the first, so that even a short run has the
/// operation.
#[derive(Debug, Clone, Copy)]
struct Share {
    ratio: f64,
    credit: f64,
}

impl Share {
    fn new(ratio: f64) -> Share {
        let credit = if ratio > 0.0 { 1.0 } else { 0.0 };
        Share { ratio, credit }
    }

    fn is_due(self) -> bool {
        self.credit >= 1.0
    }

    /// Passes one opportunity, and returns whether it was selected.
    fn advance(&mut self) -> bool {
        let is_due = self.is_due();
        self.credit += self.ratio - if is_due { 1.0 } else { 0.0 };
        is_due
    }
}

/// What the operation that was proposed last was made from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Proposal {
    Compaction,
    Put,
    Delete,
}

/// Wraps the routed writes. It must also receive the watchers' events.
#[derive(Debug, Clone)]
pub(super) struct RevisionOps {
    writes: Box<dyn Generator>,
    route: Route,
    random: Random,
    reads: Share,
    transactions: Share,
    compactions: Share,
    /// Whether each thread's latest write is a delete.
    deleting: Vec<bool>,
    /// The lowest and the highest acknowledged revision.
    acknowledged: Option<(u64, u64)>,
    compacted: u64,
    /// The thread and revision of a delete that is to be compacted.
    due_compaction: Option<(usize, u64)>,
    proposed: Proposal,
}

impl RevisionOps {
    pub(super) fn new(
        writes: Box<dyn Generator>,
        params: &Params,
        setup: &Setup,
        seed: Seed,
    ) -> RevisionOps {
        RevisionOps {
            writes,
            route: Route::new(params, setup),
            random: seed.stream(),
            reads: Share::new(params.ratio(OLD_READ_RATIO)),
            transactions: Share::new(params.ratio(OLD_READ_TXN_RATIO)),
            compactions: Share::new(params.ratio(COMPACT_DELETE_RATIO)),
            deleting: vec![false; setup.threads],
            acknowledged: None,
            compacted: 0,
            due_compaction: None,
            proposed: Proposal::Put,
        }
    }

    /// Draws an acknowledged revision. A third of the draws are the latest one and a third follow
    /// the workload's last compaction, so that reads succeed however often the system compacts.
    fn draw_revision(&self, random: &mut Random) -> Option<u64> {
        let (first, last) = self.acknowledged?;
        let from = [first, self.compacted.clamp(first, last), last][random.below(3) as usize];
        Some(from + random.below((last - from).saturating_add(1)))
    }
}

impl Generator for RevisionOps {
    fn next(&mut self, context: &Context) -> Next {
        if let Some((thread, revision)) = self.due_compaction
            && context.free.contains(thread)
        {
            self.proposed = Proposal::Compaction;
            let op = Invocation {
                thread,
                f: COMPACT,
                key: Value::Null,
                value: revision.into(),
                server: self.route.server_for_thread(thread),
            };
            let at = context.time;
            return Next::Op { at, op };
        }
        let mut next = self.writes.next(context);
        let Next::Op { op, .. } = &mut next else {
            return next;
        };
        self.proposed = if op.value.is_null() {
            Proposal::Delete
        } else {
            Proposal::Put
        };
        // Only `accept` advances the stream, so that the result does not depend on polling.
        if let Some(revision) = self.draw_revision(&mut self.random.clone()) {
            if self.reads.is_due() {
                (op.f, op.value) = (READ_AT, json!({ "revision": revision }));
            } else if self.proposed == Proposal::Put && self.transactions.is_due() {
                let value = json!({"value": op.value, "revision": revision});
                (op.f, op.value) = (WRITE_READ_AT, value);
            }
        }
        next
    }

    fn accept(&mut self) {
        if self.proposed == Proposal::Compaction {
            self.due_compaction = None;
            return;
        }
        self.writes.accept();
        let mut random = self.random.clone();
        if self.draw_revision(&mut random).is_some()
            && !self.reads.advance()
            && self.proposed == Proposal::Put
        {
            self.transactions.advance();
        }
        self.random = random;
    }

    fn update(&mut self, update: &Update<'_>) {
        self.writes.update(update);
        match (update.f, update.outcome) {
            (COMPACT, Outcome::Invoked) => {
                self.compacted = self.compacted.max(update.value.as_u64().unwrap_or(0));
            }
            (WRITE | WRITE_READ_AT, Outcome::Invoked) => {
                self.deleting[update.thread] = update.value.is_null();
            }
            (WRITE | WRITE_READ_AT, Outcome::Ok) => {
                let Some(revision) = update.value["revision"].as_u64() else {
                    return;
                };
                let (first, last) = self.acknowledged.unwrap_or((revision, revision));
                self.acknowledged = Some((first.min(revision), last.max(revision)));
                if self.deleting[update.thread]
                    && revision > self.compacted
                    && self.compactions.advance()
                {
                    self.due_compaction = Some((update.thread, revision));
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::super::WORKLOAD;
    use super::*;
    use crate::simulate::{Completion, simulate};
    use crate::workload::Workload;

    #[test]
    fn old_reads_straddle_the_compactions_that_follow_deletes() {
        let names = [OLD_READ_RATIO, OLD_READ_TXN_RATIO, COMPACT_DELETE_RATIO];
        let given = names.map(|name| (name.to_owned(), json!(0.2)));
        let params = Params::resolve(WORKLOAD.params(), given).unwrap();
        let (latest, compacted, deleted) = (Cell::new(0), Cell::new(0), Cell::new(0));
        let mut reads = Vec::new();
        let mut compactions = 0;
        let model = |_: u64, op: &Invocation| {
            if let Some(revision) = op.value["revision"].as_u64() {
                assert!((1..=latest.get()).contains(&revision));
                reads.push((op.f, revision < compacted.get()));
            }
            if op.f == COMPACT {
                assert_eq!(op.value, deleted.get());
                compacted.set(deleted.get());
                compactions += 1;
            } else if matches!(op.f, WRITE | WRITE_READ_AT) {
                latest.set(latest.get() + 1);
                if op.value.is_null() {
                    deleted.set(latest.get());
                }
            }
            Completion::after(1, Outcome::Ok).value(json!({"revision": latest.get()}))
        };
        let generator = WORKLOAD.generator(&params, &Setup::with_servers(3, 6, 7));
        simulate(generator, 6, 10_000_000_000, model);
        assert!((15..35).contains(&compactions), "{compactions}");
        let functions = WORKLOAD.functions(&params);
        for f in [READ_AT, WRITE_READ_AT] {
            assert!(reads.contains(&(f, true)) && reads.contains(&(f, false)));
            assert!(functions.iter().any(|&(name, _)| name == f));
        }
    }
}
