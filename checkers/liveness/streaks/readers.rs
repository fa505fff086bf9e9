//! Finds one consumer of a log that gets nothing, although others get the messages at its position.

use std::collections::BTreeMap;

use analysis::log_operations::{LogOp, polled_messages, sends_and_polls};
use history::{EventRef, Op, ValueRef};
use verdict::Subject;

use super::streak::Streak;
use crate::final_state::FinalState;
use crate::requests::Requests;
use crate::suspicion::Symptom;

/// The polls of one consumer and log since it last got a message.
struct Misses<'h> {
    /// The reply in which another consumer got a message that this one asks for.
    delivery: EventRef<'h>,
    polls: Vec<Op<'h>>,
}

/// The log and the offset of an operation's poll, if its consumer reads that log by itself.
fn position(op: Op<'_>) -> Option<(&str, u64)> {
    op.input().as_list()?.find_map(|step| {
        let mut fields = step.as_list()?;
        if fields.next().and_then(ValueRef::as_str) != Some("poll") {
            return None;
        }
        Some((fields.next()?.as_str()?, fields.next()?.as_u64()?))
    })
}

/// The highest offset among the messages that an operation polled.
fn highest_offset(op: Op<'_>) -> Option<u64> {
    let mut offsets = Vec::new();
    for step in sends_and_polls(op) {
        if let LogOp::Poll(output) = step {
            for (_, messages) in polled_messages(output) {
                offsets.extend(messages.map(|(offset, _)| offset.unwrap_or(0)));
            }
        }
    }
    offsets.into_iter().max()
}

/// For each consumer and log, the empty polls after the faults that should have had a message.
pub(crate) fn left_behind<'h>(requests: &Requests<'h>, state: &FinalState<'_>) -> Vec<Streak<'h>> {
    // For each log, the highest offset that anyone has got since the faults, with that reply.
    let mut delivered: BTreeMap<&str, Vec<(u64, EventRef<'h>)>> = BTreeMap::new();
    let mut misses: BTreeMap<(u32, &str), Misses<'h>> = BTreeMap::new();
    for request in requests.all.iter().filter(|it| it.start > state.healed_ns) {
        let op = request.op;
        let (Some((log, offset)), Some(reply), true) = (position(op), op.completion, op.is_ok())
        else {
            continue;
        };
        let deliveries = delivered.entry(log).or_default();
        if let Some(highest) = highest_offset(op) {
            misses.remove(&(request.thread, log));
            if deliveries.last().is_none_or(|last| last.0 < highest) {
                deliveries.push((highest, reply));
            }
        } else if op.node().is_none_or(|node| !state.down.contains(&node))
            && let Some(&(_, delivery)) =
                deliveries.get(deliveries.partition_point(|it| it.0 < offset))
            && delivery.time() < op.start()
        {
            let polls = Vec::new();
            let own = misses.entry((request.thread, log));
            own.or_insert(Misses { delivery, polls }).polls.push(op);
        }
    }
    let mut streaks = Vec::new();
    for ((thread, log), Misses { delivery, polls }) in misses {
        let client = requests.clients[thread as usize];
        streaks.push(Streak {
            symptom: Symptom::StalledConsumers,
            subject: match client {
                Some(name) => Subject::Client(name.into()),
                None => Subject::Function(polls[0].f().to_owned()),
            },
            what: format!("others got the next messages of {log}, but thread {thread} got none"),
            cause: (delivery, "another consumer gets the message"),
            requests: polls,
        });
    }
    streaks
}
