//! Generates the sends, polls and transactions of the main phase.

use params::Params;
use serde_json::{Value, json};

use super::group::Members;
use super::operations::{ConsumerOffsets, POLL, SEND, TXN, TXN_RATIO, is_subscribed, log_name};
use crate::generator::{Context, Generator, Next, Outcome, Update, op};
use crate::random::Random;

/// The share of the operations with which a member leaves its group and joins it again.
const REJOIN_RATIO: f64 = 0.01;
const TXN_SENDS_MAX: u64 = 3;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Step {
    Send { log: u64, message: u64 },
    Poll { log: u64 },
}

/// Generates sends and polls in equal proportions, and transactions of one poll and some sends.
#[derive(Debug, Clone)]
pub(super) struct Traffic {
    random: Random,
    logs: u64,
    txn_ratio: f64,
    /// The positions of each thread's assigned consumer.
    positions: Vec<ConsumerOffsets>,
    /// The group, if consumers subscribe.
    members: Option<Members>,
    /// The next operation; a member rejoins if it has no steps.
    steps: Vec<Step>,
    last_message: u64,
}

impl Traffic {
    pub(super) fn new(params: &Params, threads: usize, random: Random) -> Traffic {
        let logs = params.int("logs");
        Traffic {
            random,
            logs,
            txn_ratio: params.ratio(TXN_RATIO),
            positions: vec![ConsumerOffsets::default(); threads],
            members: is_subscribed(params).then(|| Members::new(logs, threads)),
            steps: vec![Step::Send { log: 0, message: 1 }],
            last_message: 1,
        }
    }

    fn send_to(&mut self, log: u64) -> Step {
        self.last_message += 1;
        let message = self.last_message;
        Step::Send { log, message }
    }

    fn render_step(&self, step: Step, thread: usize) -> Value {
        match step {
            Step::Send { log, message } => json!([SEND, log_name(log), message]),
            Step::Poll { .. } if self.members.is_some() => json!([POLL]),
            Step::Poll { log } => self.positions[thread].poll_step(log),
        }
    }
}

impl Generator for Traffic {
    fn next(&mut self, context: &Context) -> Next {
        let Some(thread) = context.some_free() else {
            return Next::PENDING;
        };
        let f = match (&self.members, &self.steps[..]) {
            (Some(members), steps) if steps.is_empty() || !members.is_subscribed(thread) => {
                return members.subscribe_op().on_thread(thread).next(context);
            }
            (_, [Step::Send { .. }]) => SEND,
            (_, [Step::Poll { .. }]) => POLL,
            _ => TXN,
        };
        let steps = self
            .steps
            .iter()
            .map(|&step| self.render_step(step, thread));
        op(f)
            .value(Value::from_iter(steps))
            .on_thread(thread)
            .next(context)
    }

    fn accept(&mut self) {
        self.steps.clear();
        let log = self.random.below(self.logs);
        if self.members.is_some() && self.random.chance(REJOIN_RATIO) {
            return;
        }
        if self.txn_ratio > 0.0 && self.random.chance(self.txn_ratio) {
            let sends = 1 + self.random.below(TXN_SENDS_MAX);
            for _ in 0..sends {
                let log = self.random.below(self.logs);
                let send = self.send_to(log);
                self.steps.push(send);
            }
            let at = self.random.below(sends + 1) as usize;
            return self.steps.insert(at, Step::Poll { log });
        }
        let step = if self.random.chance(0.5) {
            self.send_to(log)
        } else {
            Step::Poll { log }
        };
        self.steps.push(step);
    }

    fn update(&mut self, update: &Update<'_>) {
        if let Some(members) = &mut self.members {
            members.update(update);
        } else if update.outcome == Outcome::Ok && [POLL, TXN].contains(&update.f) {
            self.positions[update.thread].advance_past_polled_messages(update);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{PARAMS, SUBSCRIBE};
    use super::*;
    use crate::generator::Invocation;
    use crate::random::Seed;
    use crate::simulate::{Completion, Event, simulate};

    fn invocations(given: Value, model: impl FnMut(u64, &Invocation) -> Completion) -> Vec<Event> {
        let params = Params::resolve(PARAMS, given.as_object().unwrap().clone()).unwrap();
        let traffic = Traffic::new(&params, 1, Seed::new(1).stream());
        simulate(traffic, 1, 50_000_000, model)
            .invocations()
            .cloned()
            .collect()
    }

    #[test]
    fn a_transaction_has_one_poll_which_advances_the_consumer() {
        let mut offset = 0;
        let ops = invocations(json!({"txn-ratio": 1.0, "logs": 1}), |_, op| {
            offset += u64::from(op.f == TXN);
            let value = json!([[SEND, "log0", [0, 0]], [POLL, {"log0": [[offset.max(1) - 1, 0]]}]]);
            Completion::after(1_000_000, Outcome::Ok).value(value)
        });
        assert!(ops.len() > 20);
        for (at, op) in ops[1..].iter().enumerate() {
            let steps = op.value.as_array().unwrap();
            let polls = Vec::from_iter(steps.iter().filter(|step| step[0] == POLL));
            assert_eq!((op.f, polls), (TXN, vec![&json!([POLL, "log0", at])]));
        }
    }

    #[test]
    fn a_member_subscribes_first_and_again_when_its_session_is_gone() {
        let ops = invocations(json!({"consumers": "subscribed"}), |_, op| match op.f {
            POLL => Completion::after(1_000_000, Outcome::Fail).error("no-session"),
            _ => Completion::after(1_000_000, Outcome::Ok),
        });
        assert_eq!(
            (ops[0].f, &ops[0].value),
            (SUBSCRIBE, &json!(["log0", "log1"]))
        );
        let after_polls = Vec::from_iter(ops.windows(2).filter(|pair| pair[0].f == POLL));
        assert!(!after_polls.is_empty());
        assert!(
            after_polls
                .iter()
                .all(|pair| pair[0].value == json!([[POLL]]) && pair[1].f == SUBSCRIBE)
        );
    }
}
