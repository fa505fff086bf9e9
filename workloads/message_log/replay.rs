//! Reads the logs from their start: at the end of a run, and before a member is removed.

use std::collections::{BTreeMap, VecDeque};

use history::History;
use params::Params;

use super::operations::{
    ASSIGN, ATTEMPTS, ConsumerOffsets, END_MARKER, PAUSE_NS, POLL, SEND, log_name,
};
use crate::generator::{Context, Generator, Next, Outcome, Update, op};
use crate::readers::final_reads;

/// The condition that ends the replay of a log.
#[derive(Debug, Clone, Copy, PartialEq)]
enum ReplayEnd {
    /// The replay ends at an empty poll after the end marker, so that late messages are read too.
    AfterMarker,
    Marker,
    Offset(u64),
}

/// A consumer that reads each log from its start, one log after another.
#[derive(Debug, Clone, Default)]
pub(super) struct LogReplay {
    thread: usize,
    server: Option<usize>,
    logs: VecDeque<(u64, ReplayEnd)>,
    /// The limits on consecutive failed requests, and on consecutive polls without new messages.
    failures_max: u64,
    misses_max: u64,
    is_assigned: bool,
    positions: ConsumerOffsets,
    saw_marker: bool,
    failures: u64,
    misses: u64,
    due: u64,
}

impl LogReplay {
    /// Replays all logs through a server of the client's choice.
    pub(super) fn on_any_server(params: &Params) -> LogReplay {
        LogReplay {
            logs: (0..params.int("logs"))
                .map(|log| (log, ReplayEnd::AfterMarker))
                .collect(),
            failures_max: ATTEMPTS,
            misses_max: ATTEMPTS,
            ..LogReplay::default()
        }
    }

    /// Replays all logs through one server, which may reject requests because it is a follower.
    pub(super) fn on_server(server: usize, thread: usize, params: &Params) -> LogReplay {
        LogReplay {
            thread,
            server: Some(server),
            logs: (0..params.int("logs"))
                .map(|log| (log, ReplayEnd::Marker))
                .collect(),
            failures_max: final_reads::ATTEMPTS,
            misses_max: ATTEMPTS,
            ..LogReplay::default()
        }
    }

    /// Replays the logs on a departing member, up to the latest acknowledged messages.
    pub(super) fn on_departing_member(params: &Params, history: &History) -> Box<dyn Generator> {
        let mut ends: BTreeMap<&str, u64> = BTreeMap::new();
        let sent = history.ops_of(&[SEND]).filter_map(|send| {
            let mut part = send.output()?.as_list()?.next()?.as_list()?;
            Some((
                part.nth(1)?.as_str()?,
                part.next()?.as_list()?.next()?.as_u64()?,
            ))
        });
        for (log, offset) in sent {
            let end = ends.entry(log).or_default();
            *end = offset.max(*end);
        }
        let end = |log| Some((log, ReplayEnd::Offset(*ends.get(log_name(log).as_str())?)));
        LogReplay {
            logs: (0..params.int("logs")).filter_map(end).collect(),
            failures_max: final_reads::ATTEMPTS,
            misses_max: u64::MAX,
            ..LogReplay::default()
        }
        .boxed()
    }
}

impl Generator for LogReplay {
    fn next(&mut self, context: &Context) -> Next {
        let Some(&(log, _)) = self.logs.front() else {
            return Next::Done;
        };
        if context.time < self.due {
            return Next::Pending { until: self.due };
        }
        let op = if self.is_assigned {
            self.positions.poll_op(log)
        } else {
            op(ASSIGN)
        };
        let op = self
            .server
            .into_iter()
            .fold(op, |op, server| op.on_server(server));
        op.on_thread(self.thread).next(context)
    }

    fn accept(&mut self) {}

    fn update(&mut self, update: &Update<'_>) {
        if !update.outcome.is_completion() || update.thread != self.thread {
            return;
        }
        let (Some(&(_, end)), ASSIGN | POLL) = (self.logs.front(), update.f) else {
            return;
        };
        let is_ok = update.outcome == Outcome::Ok;
        self.failures = if is_ok { 0 } else { self.failures + 1 };
        if is_ok && update.f == ASSIGN {
            self.is_assigned = true;
            return;
        }
        let is_done = if let Some(messages) = self.positions.advance_past_polled_messages(update) {
            self.saw_marker |= messages.iter().any(|message| message[1] == END_MARKER);
            self.misses = 0;
            match end {
                ReplayEnd::AfterMarker => false,
                ReplayEnd::Marker => self.saw_marker,
                ReplayEnd::Offset(end) => messages
                    .iter()
                    .any(|message| message[0].as_u64() >= Some(end)),
            }
        } else {
            self.misses += 1;
            self.saw_marker && is_ok
        };
        if is_done {
            self.logs.pop_front();
            (self.saw_marker, self.misses) = (false, 0);
        } else if self.failures >= self.failures_max || self.misses >= self.misses_max {
            self.logs.clear();
        } else if self.misses > 0 {
            self.due = update.time + PAUSE_NS;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::generator::Invocation;
    use crate::simulate::{Completion, StopReason, simulate};

    fn single_log_params() -> Params {
        Params::resolve(super::super::PARAMS, [("logs".to_owned(), json!(1))]).unwrap()
    }

    /// The offsets that a consumer polls if it receives these batches, followed by empty ones.
    fn polled_offsets(replay: LogReplay, batches: Vec<Value>) -> Vec<u64> {
        let (server, mut batches) = (replay.server, batches.into_iter());
        let model = move |_: u64, op: &Invocation| {
            assert_eq!(op.server, server);
            let batch = (op.f == POLL).then(|| batches.next()).flatten();
            let value = json!([[POLL, {"log0": batch.unwrap_or(json!([]))}]]);
            Completion::after(1_000, Outcome::Ok).value(value)
        };
        let trace = simulate(replay, 2, 60_000_000_000, model);
        assert_eq!(trace.ended, StopReason::Done);
        let polls = trace.invocations().filter_map(|op| op.value[0][2].as_u64());
        polls.collect()
    }

    #[test]
    fn the_final_consumers_wait_for_the_end_marker() {
        let batches = vec![json!([[1, 1], [4, 2]]), json!([]), json!([[6, END_MARKER]])];
        assert_eq!(
            polled_offsets(
                LogReplay::on_any_server(&single_log_params()),
                batches.clone()
            ),
            [0, 5, 5, 7]
        );
        assert_eq!(
            polled_offsets(LogReplay::on_server(2, 1, &single_log_params()), batches),
            [0, 5, 5]
        );
    }

    #[test]
    fn a_consumer_does_not_poll_until_it_is_assigned() {
        let refuse = |_: u64, _: &Invocation| Completion::after(1_000, Outcome::Fail);
        let trace = simulate(
            LogReplay::on_any_server(&single_log_params()),
            2,
            60_000_000_000,
            refuse,
        );
        let calls: Vec<&str> = trace.invocations().map(|op| op.f).collect();
        assert_eq!(calls, [ASSIGN; 20]);
    }

    #[test]
    fn the_final_consumer_gives_up_on_an_empty_log() {
        assert_eq!(
            polled_offsets(LogReplay::on_any_server(&single_log_params()), Vec::new()),
            [0; 20]
        );
    }
}
