//! Builds the counterexample for a log anomaly.

use history::{EventRef, History, Op, Outcome};

use super::log::{Anomaly, Logs};
use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};

const LOST: ViolationKind = ViolationKind::new("lost-message", "Lost message");
const CONFLICT: ViolationKind =
    ViolationKind::new("two-messages-at-offset", "Two messages at offset");
const ABORTED: ViolationKind = ViolationKind::new("aborted-message", "Aborted message");
const REPEATED: ViolationKind = ViolationKind::new("duplicate-message", "Duplicate message");
const REORDERED: ViolationKind = ViolationKind::new("out-of-order", "Out of order");
const SKIPPED: ViolationKind = ViolationKind::new("skipped-message", "Skipped message");
const WENT_BACK: ViolationKind = ViolationKind::new("poll-went-back", "Poll went back");
const UNCOMMITTED: ViolationKind = ViolationKind::new("uncommitted-message", "Uncommitted message");
const CYCLE: ViolationKind = ViolationKind::new("write-read-cycle", "Write-read cycle");
const RECONSUMED: ViolationKind = ViolationKind::new("consumed-twice", "Consumed twice");
const GROUP_SKIPPED: ViolationKind =
    ViolationKind::new("skipped-by-the-group", "Skipped by the group");

pub(super) fn explain(history: &History, logs: &Logs<'_>, anomaly: Anomaly<'_>) -> Violation {
    let mut explainer = Explainer {
        logs,
        story: Story::default(),
    };
    let (kind, subject) = explainer.classify(&anomaly);
    let summary = explainer.explain(anomaly);
    explainer.story.add_faults_within(history);
    explainer.story.violation(kind, subject, summary)
}

struct Explainer<'l, 'h> {
    logs: &'l Logs<'h>,
    story: Story,
}

impl<'h> Explainer<'_, 'h> {
    fn classify(&self, anomaly: &Anomaly<'h>) -> (ViolationKind, Subject) {
        let value = |message| Subject::Value(self.format_value(message));
        match *anomaly {
            Anomaly::Lost(message) => (LOST, value(message)),
            Anomaly::Conflict { messages, .. } => (CONFLICT, value(messages[1])),
            Anomaly::Aborted(message) => (ABORTED, value(message)),
            Anomaly::Repeated { message, .. } => (REPEATED, value(message)),
            Anomaly::Reordered { messages, .. } => (REORDERED, value(messages[1])),
            Anomaly::Skipped { message, .. } => (SKIPPED, value(message)),
            Anomaly::WentBack { polls, .. } => (WENT_BACK, Subject::client(polls[1])),
            Anomaly::Uncommitted { message, .. } => (UNCOMMITTED, value(message)),
            Anomaly::Cycle => (CYCLE, Subject::System),
            Anomaly::Reconsumed { message, .. } => (RECONSUMED, value(message)),
            Anomaly::GroupSkipped { message, .. } => (GROUP_SKIPPED, value(message)),
        }
    }

    fn explain(&mut self, anomaly: Anomaly<'h>) -> String {
        match anomaly {
            Anomaly::Lost(message) => self.explain_lost(message),
            Anomaly::Conflict {
                offset,
                messages,
                response,
            } => {
                let [first, second] = messages.map(|message| self.format_value(message));
                for (message, response) in messages.into_iter().zip(response) {
                    self.add_offset_row(message, offset, response);
                }
                let log = self.log_name_of(messages[0]);
                format!("{CONFLICT} {offset} of {log}: {first} and {second}")
            }
            Anomaly::Aborted(message) => {
                self.add_send_row(message);
                self.add_delivery_row(message);
                let (value, log) = (self.format_value(message), self.log_name_of(message));
                format!(
                    "{ABORTED}: message {value} of {log} was delivered, although its send failed"
                )
            }
            Anomaly::Repeated {
                message,
                offset,
                response,
            } => {
                self.add_send_row(message);
                self.add_delivery_row(message);
                self.add_offset_row(message, offset, response);
                let (value, log) = (self.format_value(message), self.log_name_of(message));
                let first = self.logs.messages[message as usize].offset.unwrap_or(0);
                format!(
                    "{REPEATED}: message {value} of {log} was sent once, and is at offsets {first} and {offset}"
                )
            }
            Anomaly::Reordered {
                messages,
                offsets,
                response,
            } => {
                for ((message, offset), response) in messages.into_iter().zip(offsets).zip(response)
                {
                    self.add_offset_row(message, offset, response);
                }
                let [first, second] = messages.map(|message| self.format_value(message));
                let (who, log) = (words::who(response[1]), self.log_name_of(messages[0]));
                format!(
                    "{REORDERED}: {who} sent {first} and then {second} to {log}, which stored \
                     them in reverse order"
                )
            }
            Anomaly::Skipped {
                message,
                offsets,
                polls,
            } => {
                self.add_send_row(message);
                self.add_delivery_row(message);
                let log = self.log_name_of(message);
                self.add_poll_rows(&log, offsets, polls);
                let (who, value) = (words::who(polls[1]), self.format_value(message));
                let [from, to] = offsets;
                format!(
                    "{SKIPPED}: {who} advanced from offset {from} to {to} of {log} without \
                     receiving {value}"
                )
            }
            Anomaly::WentBack {
                log,
                offsets,
                polls,
            } => {
                let log = self.log_name(log);
                self.add_poll_rows(&log, offsets, polls);
                let [from, to] = offsets;
                let who = words::who(polls[1]);
                format!("{WENT_BACK}: {who} received offset {to} of {log} after offset {from}")
            }
            Anomaly::Uncommitted { message, poll } => {
                let (who, value) = (words::who(poll), self.format_value(message));
                let log = self.log_name_of(message);
                self.story.add(
                    poll,
                    format!(
                        "{who} sends {value} to {log}, and receives it in the same transaction"
                    ),
                );
                format!(
                    "{UNCOMMITTED}: message {value} of {log} was delivered to the transaction that \
                     sent it"
                )
            }
            Anomaly::Cycle => self.explain_cycle(),
            Anomaly::Reconsumed { message, polls } => self.explain_reconsumed(message, polls),
            Anomaly::GroupSkipped {
                message,
                offset,
                poll,
            } => self.explain_group_skipped(message, offset, poll),
        }
    }

    fn explain_cycle(&mut self) -> String {
        let cycle = &self.logs.cycle;
        for (&(reader, message), &(writer, _)) in cycle.iter().zip(cycle.iter().cycle().skip(1)) {
            let (value, log) = (self.format_value(message), self.log_name_of(message));
            let (who, writer) = (words::who(reader), words::who(writer));
            let note = format!(
                "{who} commits, having received {value} of {log} from the transaction of {writer}"
            );
            self.story.add(reader, note);
        }
        format!(
            "{CYCLE}: {} transactions each received a message of the next, before it could commit",
            cycle.len()
        )
    }

    fn explain_reconsumed(&mut self, message: u32, polls: [EventRef<'h>; 2]) -> String {
        let (value, log) = (self.format_value(message), self.log_name_of(message));
        for poll in polls {
            let who = words::who(poll);
            self.story.add(
                poll,
                format!("{who} receives {value} from {log}, and commits its offset"),
            );
        }
        let [first, second] = polls.map(words::who);
        let received = if first == second {
            format!("{first} twice received")
        } else {
            format!("{first} and {second} both received")
        };
        format!("{RECONSUMED}: {received} {value} of {log}, and committed its offset")
    }

    fn explain_group_skipped(&mut self, message: u32, offset: u64, poll: EventRef<'h>) -> String {
        self.add_send_row(message);
        self.add_delivery_row(message);
        let (value, log) = (self.format_value(message), self.log_name_of(message));
        let who = words::who(poll);
        self.story.add(
            poll,
            format!("{who} consumes offset {offset} of {log} for the group"),
        );
        format!("{GROUP_SKIPPED}: it consumed offset {offset} of {log}, but never {value}")
    }

    fn explain_lost(&mut self, message: u32) -> String {
        self.add_send_row(message);
        let known = &self.logs.messages[message as usize];
        let (value, log) = (self.format_value(message), self.log_name_of(message));
        let offset = known.offset.unwrap_or(0);
        if let Some((later, poll)) = self.logs.next_delivered_offset(known.log, offset) {
            let who = words::who(poll);
            self.story
                .add(poll, format!("{who} receives offset {later} of {log}"));
        }
        format!(
            "{LOST}: message {value} was acknowledged at offset {offset} of {log} and never \
             delivered"
        )
    }

    fn log_name(&self, log: u32) -> String {
        format!("log {}", self.logs.names[log as usize])
    }

    fn log_name_of(&self, message: u32) -> String {
        self.log_name(self.logs.messages[message as usize].log)
    }

    fn format_value(&self, message: u32) -> String {
        words::value(self.logs.messages[message as usize].value)
    }

    fn add_send_row(&mut self, message: u32) {
        let Some(send) = self.logs.messages[message as usize].send else {
            return;
        };
        let (who, value) = (words::who(send.invoke), self.format_value(message));
        let log = self.log_name_of(message);
        let outcome = match send.outcome() {
            Outcome::Ok => "which is acknowledged",
            Outcome::Fail => "which fails",
            Outcome::Info => "with an unknown outcome",
        };
        self.story.add(
            send.invoke,
            format!("{who} sends {value} to {log}, {outcome}"),
        );
    }

    fn add_delivery_row(&mut self, message: u32) {
        if let Some(poll) = self.logs.messages[message as usize].poll {
            let (who, value) = (words::who(poll), self.format_value(message));
            let log = self.log_name_of(message);
            self.story
                .add(poll, format!("{who} receives {value} from {log}"));
        }
    }

    fn add_offset_row(&mut self, message: u32, offset: u64, response: EventRef<'h>) {
        let (who, value) = (words::who(response), self.format_value(message));
        let log = self.log_name_of(message);
        let is_send = |op: Op<'_>| op.f() == "send";
        let is_acknowledgement = response
            .partner()
            .is_some_and(|invoke| is_send(invoke.op()));
        let note = if is_acknowledgement {
            format!("the send of {value} by {who} is acknowledged at offset {offset} of {log}")
        } else {
            format!("{who} finds {value} at offset {offset} of {log}")
        };
        self.story.add(response, note);
    }

    /// Adds rows for the polls that returned two consecutive offsets; they may be the same poll.
    fn add_poll_rows(&mut self, log: &str, offsets: [u64; 2], polls: [EventRef<'h>; 2]) {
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
