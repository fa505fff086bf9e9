//! Tracks each client's position in each log, and checks the order of its sends and polls.

use history::{EventRef, History, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;

use super::log::{Anomaly, Logs};
use super::operations::{FUNCTIONS, Part, came, parts};
use crate::shared::elements;

/// A client's position in a log.
#[derive(Clone, Copy)]
struct Position<'h> {
    offset: u64,
    said: EventRef<'h>,
    /// How many polls of the client had failed until then.
    failed: u32,
}

/// What is known of one client.
#[derive(Clone, Default)]
struct Client<'h> {
    /// Whether the system says which logs it gets, and may say otherwise after each poll.
    is_subscribed: bool,
    /// After a poll that failed it may go on where it was before that, or after it.
    failed: u32,
    read: FxHashMap<u32, Position<'h>>,
    sent: FxHashMap<u32, (u64, u32, EventRef<'h>)>,
}

/// Notes what clients got or sent out of order.
pub(super) fn follow<'h>(history: &'h History, logs: &mut Logs<'h>) {
    let mut clients: Vec<Client<'h>> = Vec::new();
    let mut sent: Vec<u32> = Vec::new();
    for op in history.ops_of(FUNCTIONS) {
        let client = elements::at(&mut clients, op.process_id() as usize);
        if matches!(op.f(), "subscribe" | "assign") {
            client.read.clear();
            if op.outcome() != Outcome::Fail {
                client.is_subscribed = op.f() == "subscribe";
            }
            continue;
        }
        sent.clear();
        let mut has_polled = false;
        for part in parts(op) {
            match part {
                Part::Send { log, value, offset } => {
                    let log = logs.log(log);
                    let message = logs.message(log, value);
                    sent.push(message);
                    if let (Some(offset), Some(said)) = (offset, op.completion) {
                        client.send(logs, log, offset, message, said);
                    }
                }
                Part::Poll(answer) => {
                    has_polled = true;
                    if op.is_ok() {
                        client.poll(logs, op, answer, &sent);
                    }
                }
            }
        }
        client.failed += u32::from(has_polled && !op.is_ok());
    }
}

impl<'h> Client<'h> {
    fn send(
        &mut self,
        logs: &mut Logs<'h>,
        log: u32,
        offset: u64,
        message: u32,
        said: EventRef<'h>,
    ) {
        let last = self.sent.insert(log, (offset, message, said));
        if let Some((before, earlier, told)) = last
            && offset < before
        {
            logs.found.reordered.add(Anomaly::Reordered {
                messages: [earlier, message],
                offsets: [before, offset],
                said: [told, said],
            });
        }
    }

    fn poll(&mut self, logs: &mut Logs<'h>, op: Op<'h>, answer: ValueRef<'h>, sent: &[u32]) {
        let Some(said) = op.completion else { return };
        if self.is_subscribed {
            self.read.clear();
        }
        let is_secret = op.f() == "txn" && logs.is_committed() && !sent.is_empty();
        for (log, came) in came(answer) {
            let log = logs.log_named(log);
            for (offset, value) in came {
                if is_secret {
                    let message = logs.message(log, value);
                    if sent.contains(&message) {
                        let poll = said;
                        logs.found
                            .uncommitted
                            .add(Anomaly::Uncommitted { message, poll });
                    }
                }
                match offset {
                    Some(offset) => self.go_on(logs, log, offset, said),
                    None => {
                        self.read.remove(&log);
                    }
                }
            }
        }
    }

    fn go_on(&mut self, logs: &mut Logs<'h>, log: u32, offset: u64, said: EventRef<'h>) {
        let failed = self.failed;
        let now = Position {
            offset,
            said,
            failed,
        };
        let Some(last) = self.read.insert(log, now) else {
            return;
        };
        let (offsets, polls) = ([last.offset, offset], [last.said, said]);
        if offset <= last.offset {
            logs.found.went_back.add(Anomaly::WentBack {
                log,
                offsets,
                polls,
            });
            return;
        }
        if offset == last.offset + 1 || failed != last.failed {
            return;
        }
        let order = &logs.order[log as usize];
        let next = order.partition_point(|&(at, _)| at <= last.offset);
        if let Some(&(at, message)) = order.get(next)
            && at < offset
        {
            logs.passed[log as usize].push((last.offset, offset));
            logs.found.skipped.add(Anomaly::Skipped {
                message,
                offsets,
                polls,
            });
        }
    }
}
