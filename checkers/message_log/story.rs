//! Builds the counterexample for a log anomaly.

use history::{EventRef, History, Op, Outcome};

use super::log::{Anomaly, Logs};
use crate::Counterexample;
use crate::words::{self, Story};

/// The counterexample for something that must not be.
pub(super) fn explain(history: &History, logs: &Logs<'_>, wrong: Anomaly<'_>) -> Counterexample {
    let mut told = Explainer {
        logs,
        story: Story::default(),
    };
    let summary = told.explain(wrong);
    told.story.add_faults_within(history);
    told.story.finish(summary)
}

/// Builds the rows and summary of a counterexample.
struct Explainer<'l, 'h> {
    logs: &'l Logs<'h>,
    story: Story,
}

impl<'h> Explainer<'_, 'h> {
    fn explain(&mut self, wrong: Anomaly<'h>) -> String {
        match wrong {
            Anomaly::Lost(message) => self.lost(message),
            Anomaly::Conflict {
                offset,
                messages,
                said,
            } => {
                let [first, second] = messages.map(|message| self.value(message));
                for (message, said) in messages.into_iter().zip(said) {
                    self.said(message, offset, said);
                }
                let log = self.log_of(messages[0]);
                format!("Two messages at offset {offset} of {log}: {first} and {second}")
            }
            Anomaly::Aborted(message) => {
                self.sent(message);
                self.came(message);
                let (value, log) = (self.value(message), self.log_of(message));
                format!("Aborted message: {value} of {log} was delivered, although its send failed")
            }
            Anomaly::Repeated {
                message,
                offset,
                said,
            } => {
                self.sent(message);
                self.came(message);
                self.said(message, offset, said);
                let (value, log) = (self.value(message), self.log_of(message));
                let first = self.logs.messages[message as usize].offset.unwrap_or(0);
                format!(
                    "Duplicate message: {value} of {log} was sent once, and is at offsets {first} and {offset}"
                )
            }
            Anomaly::Reordered {
                messages,
                offsets,
                said,
            } => {
                for ((message, offset), said) in messages.into_iter().zip(offsets).zip(said) {
                    self.said(message, offset, said);
                }
                let [first, second] = messages.map(|message| self.value(message));
                let (who, log) = (words::who(said[1]), self.log_of(messages[0]));
                format!(
                    "Out of order: {who} sent {first} and then {second} to {log}, which stored \
                     them in reverse order"
                )
            }
            Anomaly::Skipped {
                message,
                offsets,
                polls,
            } => {
                self.sent(message);
                self.came(message);
                let log = self.log_of(message);
                self.polled(&log, offsets, polls);
                let (who, value) = (words::who(polls[1]), self.value(message));
                let [from, to] = offsets;
                format!(
                    "Skipped message: {who} advanced from offset {from} to {to} of {log} without \
                     receiving {value}"
                )
            }
            Anomaly::WentBack {
                log,
                offsets,
                polls,
            } => {
                let log = self.name(log);
                self.polled(&log, offsets, polls);
                let [from, to] = offsets;
                let who = words::who(polls[1]);
                format!("Poll went back: {who} received offset {to} of {log} after offset {from}")
            }
            Anomaly::Uncommitted { message, poll } => {
                let (who, value) = (words::who(poll), self.value(message));
                let log = self.log_of(message);
                self.story.add(
                    poll,
                    format!(
                        "{who} sends {value} to {log}, and receives it in the same transaction"
                    ),
                );
                format!(
                    "Uncommitted message: {value} of {log} was delivered to the transaction that \
                     sent it"
                )
            }
        }
    }

    fn lost(&mut self, message: u32) -> String {
        self.sent(message);
        let known = &self.logs.messages[message as usize];
        let (value, log) = (self.value(message), self.log_of(message));
        let offset = known.offset.unwrap_or(0);
        if let Some((later, poll)) = self.logs.later(known.log, offset) {
            let who = words::who(poll);
            self.story
                .add(poll, format!("{who} receives offset {later} of {log}"));
        }
        format!(
            "Lost message: {value} was acknowledged at offset {offset} of {log} and never \
             delivered"
        )
    }

    fn name(&self, log: u32) -> String {
        format!("log {}", self.logs.names[log as usize])
    }

    fn log_of(&self, message: u32) -> String {
        self.name(self.logs.messages[message as usize].log)
    }

    fn value(&self, message: u32) -> String {
        words::value(self.logs.messages[message as usize].value)
    }

    /// Tells how a message was sent, if that is known.
    fn sent(&mut self, message: u32) {
        let Some(send) = self.logs.messages[message as usize].send else {
            return;
        };
        let (who, value) = (words::who(send.invoke), self.value(message));
        let log = self.log_of(message);
        let became = match send.outcome() {
            Outcome::Ok => "which is acknowledged",
            Outcome::Fail => "which fails",
            Outcome::Info => "with an unknown outcome",
        };
        self.story.add(
            send.invoke,
            format!("{who} sends {value} to {log}, {became}"),
        );
    }

    /// Tells who got a message first, if anybody did.
    fn came(&mut self, message: u32) {
        if let Some(poll) = self.logs.messages[message as usize].poll {
            let (who, value) = (words::who(poll), self.value(message));
            let log = self.log_of(message);
            self.story
                .add(poll, format!("{who} receives {value} from {log}"));
        }
    }

    /// Tells where an answer puts a message.
    fn said(&mut self, message: u32, offset: u64, said: EventRef<'h>) {
        let (who, value) = (words::who(said), self.value(message));
        let log = self.log_of(message);
        let is_send = |op: Op<'_>| op.f() == "send";
        let is_told = said.partner().is_some_and(|asked| is_send(asked.op()));
        let note = match is_told {
            true => {
                format!("the send of {value} by {who} is acknowledged at offset {offset} of {log}")
            }
            false => format!("{who} finds {value} at offset {offset} of {log}"),
        };
        self.story.add(said, note);
    }

    /// Tells two polls that follow each other, which may be one.
    fn polled(&mut self, log: &str, offsets: [u64; 2], polls: [EventRef<'h>; 2]) {
        let who = words::who(polls[0]);
        let [from, to] = offsets;
        if polls[0].index() == polls[1].index() {
            let note = format!("{who} receives offset {from} of {log}, and then offset {to}");
            self.story.add(polls[0], note);
            return;
        }
        for (offset, poll) in offsets.into_iter().zip(polls) {
            self.story
                .add(poll, format!("{who} receives offset {offset} of {log}"));
        }
    }
}
