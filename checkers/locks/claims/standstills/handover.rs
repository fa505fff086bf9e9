//! Tells whether a fault at a reply of a handover hit a refusal instead, by the order of the messages.
//!
//! The handover begins when the holder is asked to release, so a poll can reach the server first. The
//! switch skips such a refusal only if it equals an earlier one.

use history::{History, Lease, Op};
use serde::Deserialize;

use super::{SUBJECT, end_of, is_granted, is_of_subject};
use crate::MESSAGE;

/// A request that was unanswered for this long when the release began is waiting in the server.
const BLOCKED_NS: u64 = 40_000_000;

#[derive(Deserialize)]
struct Message {
    at_ns: u64,
    server: String,
    connection: u64,
    direction: String,
    step: String,
    command: String,
    keep_alive: bool,
    fault: Option<u64>,
}

impl Message {
    fn is_reply_of_handover(&self) -> bool {
        self.direction == "reply" && self.step == "handover"
    }

    fn asks_for(&self, reply: &Message) -> bool {
        self.direction == "request" && self.server == reply.server && self.command == reply.command
    }
}

/// Whether a fault hit the reply to a poll that raced with the release, and left the lock free.
pub(super) fn hit_refusal(history: &History, ops: &[Op<'_>]) -> bool {
    let messages = Vec::from_iter(
        history
            .harness_events()
            .filter(|it| it.is_observer() && it.f() == MESSAGE && it.node() == Some(SUBJECT))
            .filter_map(|it| serde_json::from_value::<Message>(it.value().to_json()).ok())
            .filter(|it| !it.keep_alive),
    );
    let ttl = Lease::default_ns(&history.header).unwrap_or(0);
    messages
        .iter()
        .filter(|it| it.fault.is_some() && it.is_reply_of_handover())
        .any(|hit| {
            raced_with_release(hit, &messages, ops) && left_lock_free(hit, &messages, ops, ttl)
        })
}

/// Whether the request was sent before the release had ended, and without a notification of it.
fn raced_with_release(hit: &Message, messages: &[Message], ops: &[Op<'_>]) -> bool {
    let Some(release) = ops
        .iter()
        .rfind(|op| op.f() == "release" && op.start() <= hit.at_ns)
    else {
        return false;
    };
    let answers_early_poll = |reply: &Message| {
        let request = messages.iter().rfind(|it| {
            it.asks_for(reply) && it.connection == reply.connection && it.at_ns <= reply.at_ns
        });
        request.is_some_and(|it| {
            (release.start().saturating_sub(BLOCKED_NS)..end_of(release)).contains(&it.at_ns)
        })
    };
    messages
        .iter()
        .filter(|it| it.is_reply_of_handover() && (release.start()..=hit.at_ns).contains(&it.at_ns))
        .all(answers_early_poll)
}

/// Whether another request won the lock well before a lease from this reply could have expired.
fn left_lock_free(hit: &Message, messages: &[Message], ops: &[Op<'_>], ttl: u64) -> bool {
    let soon = hit.at_ns..hit.at_ns.saturating_add(ttl / 4 * 3);
    let grants = ops
        .iter()
        .filter(|op| is_granted(op) && soon.contains(&end_of(op)));
    grants.min_by_key(|op| end_of(op)).is_some_and(|grant| {
        let is_repetition =
            |it: &Message| it.asks_for(hit) && (hit.at_ns..end_of(grant)).contains(&it.at_ns);
        !is_of_subject(grant) || messages.iter().any(is_repetition)
    })
}
