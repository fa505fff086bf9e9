//! Tracks each client's position in each log, and checks the order of its sends and polls.

use history::{EventRef, History, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;

use super::log::{Anomaly, Logs};
use crate::collections::elements;
use analysis::log_operations::{
    FUNCTIONS, LogOp, TRANSACTIONS, polled_messages, polls_subscription, sends_and_polls,
};

#[derive(Clone, Copy)]
struct Position<'h> {
    offset: u64,
    response: EventRef<'h>,
    /// The client's number of failed polls at that time.
    failed_polls: u32,
}

#[derive(Clone, Default)]
struct Client<'h> {
    /// Whether the client is subscribed, so that its logs may be reassigned after each poll.
    is_subscribed: bool,
    /// The number of failed polls. A failed poll may or may not have advanced the position.
    failed_polls: u32,
    read: FxHashMap<u32, Position<'h>>,
    sent: FxHashMap<u32, (u64, u32, EventRef<'h>)>,
}

/// Records the messages that clients sent or received out of order.
pub(super) fn check_send_and_poll_order<'h>(history: &'h History, logs: &mut Logs<'h>) {
    let mut clients: Vec<Client<'h>> = Vec::new();
    let mut sent: Vec<u32> = Vec::new();
    for op in history.ops_of(FUNCTIONS) {
        let client = elements::entry_mut(&mut clients, op.process_id() as usize);
        if matches!(op.f(), "subscribe" | "assign") {
            client.read.clear();
            if op.outcome() != Outcome::Fail {
                client.is_subscribed = op.f() == "subscribe";
            }
            continue;
        }
        sent.clear();
        let mut has_polled = false;
        for part in sends_and_polls(op) {
            match part {
                LogOp::Send { log, value, offset } => {
                    let log = logs.intern_log(log);
                    let message = logs.intern_message(log, value);
                    sent.push(message);
                    if let (Some(offset), Some(response)) = (offset, op.completion) {
                        client.check_send(logs, log, offset, message, response);
                    }
                }
                LogOp::Poll(output) => {
                    has_polled = true;
                    if op.is_ok() {
                        client.check_poll(logs, op, output, &sent);
                    }
                }
            }
        }
        client.failed_polls += u32::from(has_polled && !op.is_ok());
    }
}

impl<'h> Client<'h> {
    fn check_send(
        &mut self,
        logs: &mut Logs<'h>,
        log: u32,
        offset: u64,
        message: u32,
        response: EventRef<'h>,
    ) {
        let last = self.sent.insert(log, (offset, message, response));
        if let Some((before, earlier, previous_response)) = last
            && offset < before
        {
            logs.found.reordered.record_anomaly(Anomaly::Reordered {
                messages: [earlier, message],
                offsets: [before, offset],
                response: [previous_response, response],
            });
        }
    }

    fn check_poll(&mut self, logs: &mut Logs<'h>, op: Op<'h>, output: ValueRef<'h>, sent: &[u32]) {
        let Some(response) = op.completion else {
            return;
        };
        // A member of a group keeps its subscription when its process is retired.
        if self.is_subscribed || (logs.has_group() && polls_subscription(op)) {
            self.read.clear();
        }
        let must_hide_own_sends =
            TRANSACTIONS.contains(&op.f()) && logs.is_read_committed() && !sent.is_empty();
        for (log, messages) in polled_messages(output) {
            let log = logs.intern_log_name(log);
            for (offset, value) in messages {
                if must_hide_own_sends {
                    let message = logs.intern_message(log, value);
                    if sent.contains(&message) {
                        let poll = response;
                        logs.found
                            .uncommitted
                            .record_anomaly(Anomaly::Uncommitted { message, poll });
                    }
                }
                match offset {
                    Some(offset) => self.seek_to(logs, log, offset, response),
                    None => {
                        self.read.remove(&log);
                    }
                }
            }
        }
    }

    fn seek_to(&mut self, logs: &mut Logs<'h>, log: u32, offset: u64, response: EventRef<'h>) {
        let failed_polls = self.failed_polls;
        let now = Position {
            offset,
            response,
            failed_polls,
        };
        let Some(last) = self.read.insert(log, now) else {
            return;
        };
        let (offsets, polls) = ([last.offset, offset], [last.response, response]);
        if offset <= last.offset {
            logs.found.went_back.record_anomaly(Anomaly::WentBack {
                log,
                offsets,
                polls,
            });
            return;
        }
        if offset == last.offset + 1 || failed_polls != last.failed_polls {
            return;
        }
        let order = &logs.order[log as usize];
        let next = order.partition_point(|&(at, _)| at <= last.offset);
        if let Some(&(at, message)) = order.get(next)
            && at < offset
        {
            logs.passed[log as usize].push((last.offset, offset));
            logs.found.skipped.record_anomaly(Anomaly::Skipped {
                message,
                offsets,
                polls,
            });
        }
    }
}
