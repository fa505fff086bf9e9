//! The members of a consumer group, and the polls that drain it at the end of a run.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::operations::{END_MARKER, POLL, SUBSCRIBE, TXN, log_name};
use crate::generator::{Context, Generator, Next, Op, Outcome, Update, op};

/// How long the group gets to reach the end markers.
const DRAIN_NS: u64 = 20_000_000_000;
const POLL_INTERVAL_NS: u64 = 20_000_000;

/// Tracks which threads have a subscription.
#[derive(Debug, Clone)]
pub(super) struct Members {
    logs: u64,
    unsubscribed: BTreeSet<usize>,
}

impl Members {
    pub(super) fn new(logs: u64, threads: usize) -> Members {
        let unsubscribed = (0..threads).collect();
        Members { logs, unsubscribed }
    }

    pub(super) fn subscribe_op(&self) -> Op {
        op(SUBSCRIBE).value(Value::from_iter((0..self.logs).map(log_name)))
    }

    pub(super) fn is_subscribed(&self, thread: usize) -> bool {
        !self.unsubscribed.contains(&thread)
    }

    pub(super) fn update(&mut self, update: &Update<'_>) {
        let has_ended = update
            .error
            .is_some_and(|error| error.starts_with("no-session"));
        if update.f == SUBSCRIBE && update.outcome == Outcome::Ok {
            self.unsubscribed.remove(&update.thread);
        } else if [POLL, TXN].contains(&update.f) && has_ended {
            self.unsubscribed.insert(update.thread);
        }
    }
}

/// Polls on all threads until the group has consumed the end marker of every log. Every member
/// rejoins first, so that each run resumes from the committed offsets at least once.
#[derive(Debug, Clone)]
pub(super) struct Drain {
    members: Members,
    unfinished: BTreeSet<String>,
    deadline: Option<u64>,
    now: u64,
    due: u64,
}

impl Drain {
    pub(super) fn new(logs: u64, threads: usize) -> Drain {
        Drain {
            members: Members::new(logs, threads),
            unfinished: (0..logs).map(log_name).collect(),
            deadline: None,
            now: 0,
            due: 0,
        }
    }
}

impl Generator for Drain {
    fn next(&mut self, context: &Context) -> Next {
        self.now = context.time;
        let deadline = *self.deadline.get_or_insert(context.time + DRAIN_NS);
        if self.unfinished.is_empty() || context.time >= deadline {
            return Next::Done;
        }
        if context.time < self.due {
            return Next::Pending { until: self.due };
        }
        let Some(thread) = context.some_free() else {
            return Next::PENDING;
        };
        let op = if self.members.is_subscribed(thread) {
            op(POLL).value(json!([[POLL]]))
        } else {
            self.members.subscribe_op()
        };
        op.on_thread(thread).next(context)
    }

    fn accept(&mut self) {
        self.due = self.now + POLL_INTERVAL_NS;
    }

    fn update(&mut self, update: &Update<'_>) {
        self.members.update(update);
        let polled = update.value[0][1]
            .as_object()
            .filter(|_| update.outcome == Outcome::Ok);
        for (log, messages) in polled.into_iter().flatten() {
            if messages
                .as_array()
                .into_iter()
                .flatten()
                .any(|it| it[1] == END_MARKER)
            {
                self.unfinished.remove(log);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::Invocation;
    use crate::simulate::{Completion, StopReason, simulate};

    #[test]
    fn the_drain_ends_at_the_last_marker_or_gives_up() {
        for (marked, polls) in [(["log0", "log1"], 4..=4), (["log0", "log0"], 900..=1001)] {
            let mut logs = marked.into_iter().cycle();
            let model = move |_: u64, op: &Invocation| {
                if op.f == SUBSCRIBE {
                    return Completion::after(1_000, Outcome::Ok);
                }
                let value = json!([[POLL, {logs.next().unwrap(): [[5, END_MARKER]]}]]);
                Completion::after(1_000, Outcome::Ok).value(value)
            };
            let trace = simulate(Drain::new(2, 2), 2, 60_000_000_000, model);
            assert_eq!(trace.ended, StopReason::Done);
            assert!(polls.contains(&trace.invocations().count()), "{marked:?}");
        }
    }
}
