//! Finds consumers that get nothing while acknowledged messages wait.

use std::collections::BTreeMap;

use history::{Access, EventRef, History, Op, Operations, Outcome};
use verdict::Subject;

use super::streak::Streak;
use crate::suspicion::Symptom;
use analysis::error_codes::error_code;
use analysis::log_operations::{LogOp, polled_messages, sends_and_polls};
use verdict::words::counted;

/// What has happened to a queue or to a workload's logs since the last delivery.
#[derive(Default)]
struct Backlog<'h> {
    /// The acknowledgements of messages.
    acknowledged: Vec<EventRef<'h>>,
    /// When the last delivery was complete. It may have taken any message that was sent before then.
    delivered: Option<u64>,
    /// When the requests with an unknown outcome ended, each of which may have taken a message.
    maybe_taken: Vec<u64>,
    /// The requests that got nothing although a message was waiting.
    empty: Vec<Op<'h>>,
}

pub(super) fn found_queue_empty(op: &Op<'_>) -> bool {
    op.outcome() == Outcome::Fail && matches!(error_code(op), Some("no-message" | "empty"))
}

/// For each queue, and for the logs, the requests that have missed its backlog.
pub fn empty_deliveries<'h>(
    history: &'h History,
    operations: &Operations,
    healed: u64,
    now: u64,
) -> Vec<Streak<'h>> {
    let declared = history.functions().map(|f| operations.functions.get(f));
    let writes: Vec<bool> = declared
        .map(|one| one.is_some_and(|one| one.steady && one.access == Access::Write))
        .collect();
    // A function consumes if it writes, and reports an empty queue.
    let mut consumes = vec![false; writes.len()];
    for op in history.ops().filter(found_queue_empty) {
        consumes[op.invoke.f_id() as usize] = writes[op.invoke.f_id() as usize];
    }
    let mut backlogs: BTreeMap<_, Backlog<'h>> = BTreeMap::new();
    for op in history.ops() {
        let Some(reply) = op.completion.filter(|reply| reply.time() <= now) else {
            continue;
        };
        let function = op.invoke.f_id() as usize;
        let mut delivered = consumes[function].then(|| op.is_ok());
        let mut produces = writes[function] && !consumes[function];
        for (index, step) in sends_and_polls(op).enumerate() {
            produces &= index > 0;
            match step {
                LogOp::Send { .. } => produces = true,
                LogOp::Poll(output) => {
                    let any = polled_messages(output).any(|(_, mut all)| all.next().is_some());
                    delivered = delivered.max(Some(any));
                }
            }
        }
        let backlog = backlogs.entry(op.key_id()).or_default();
        match delivered {
            Some(true) => {
                backlog.acknowledged.clear();
                backlog.empty.clear();
                backlog.maybe_taken.retain(|&end| end > reply.time());
                backlog.delivered = backlog.delivered.max(Some(reply.time()));
            }
            Some(false) if op.outcome() == Outcome::Info => backlog.maybe_taken.push(reply.time()),
            Some(false) if op.is_ok() || found_queue_empty(&op) => {
                let waiting = backlog.acknowledged.get(backlog.maybe_taken.len());
                if waiting.is_some_and(|message| message.time().max(healed) < op.start()) {
                    backlog.empty.push(op);
                }
            }
            _ => {}
        }
        if produces && op.is_ok() && backlog.delivered <= Some(op.start()) {
            backlog.acknowledged.push(reply);
        }
    }
    let streaks = backlogs.into_values().filter_map(|backlog| {
        let (f, waiting) = (backlog.empty.last()?.f(), backlog.acknowledged.len());
        Some(Streak {
            symptom: Symptom::StalledConsumers,
            subject: Subject::Function(f.to_owned()),
            what: format!(
                "{} had been acknowledged, but {f} returned nothing",
                counted(waiting, "message", "messages")
            ),
            cause: (
                *backlog.acknowledged.get(backlog.maybe_taken.len())?,
                "a message is acknowledged after the last delivery",
            ),
            requests: backlog.empty,
        })
    });
    streaks.collect()
}
