//! Reconstructs the logs from all responses: the message at each offset, and its first delivery.

use std::collections::hash_map::Entry;

use history::{EventRef, History, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;
use verdict::numbers::Numbers;
use verdict::params;

use crate::collections::deliveries::DELIVERY;
use analysis::log_operations::{
    FUNCTIONS, ISOLATION, LogOp, OFFSETS, TRANSACTIONS, polled_messages, sends_and_polls,
};

#[derive(Clone, Copy)]
pub(super) struct Message<'h> {
    pub(super) log: u32,
    pub(super) value: ValueRef<'h>,
    /// One send of the message, acknowledged if any was, and the number of sends that may have
    /// taken effect.
    pub(super) send: Option<Op<'h>>,
    pub(super) sends: u32,
    /// The message's first known offset, and its number of offsets.
    pub(super) offset: Option<u64>,
    offsets: u32,
    /// The poll response that first delivered the message.
    pub(super) poll: Option<EventRef<'h>>,
}

/// The message at an offset, with the first response that reported it.
#[derive(Clone, Copy)]
struct Slot<'h> {
    message: u32,
    response: EventRef<'h>,
}

/// The number of anomalies of one kind, and the first of them.
#[derive(Default)]
pub(super) struct AnomalyCount<'h> {
    pub(super) count: u64,
    first: Option<Anomaly<'h>>,
}

impl<'h> AnomalyCount<'h> {
    pub(super) fn record_anomaly(&mut self, anomaly: Anomaly<'h>) {
        self.count += 1;
        self.first.get_or_insert(anomaly);
    }
}

/// A violation, with messages identified by number.
#[derive(Clone, Copy)]
pub(super) enum Anomaly<'h> {
    /// An acknowledged message was never delivered.
    Lost(u32),
    /// Two responses report different messages at this offset.
    Conflict {
        offset: u64,
        messages: [u32; 2],
        response: [EventRef<'h>; 2],
    },
    /// A message was delivered although all its sends failed.
    Aborted(u32),
    /// A message has more offsets than sends.
    Repeated {
        message: u32,
        offset: u64,
        response: EventRef<'h>,
    },
    /// A client's later message has a smaller offset than its earlier one.
    Reordered {
        messages: [u32; 2],
        offsets: [u64; 2],
        response: [EventRef<'h>; 2],
    },
    /// A consumer advanced past this message without receiving it.
    Skipped {
        message: u32,
        offsets: [u64; 2],
        polls: [EventRef<'h>; 2],
    },
    /// A consumer received an offset that is not greater than its previous one.
    WentBack {
        log: u32,
        offsets: [u64; 2],
        polls: [EventRef<'h>; 2],
    },
    /// A message was delivered to the transaction that sent it.
    Uncommitted { message: u32, poll: EventRef<'h> },
    /// Transactions received each other's messages; see [`Logs::cycle`].
    Cycle,
    /// Two polls of a group received a message and committed its offset.
    Reconsumed {
        message: u32,
        polls: [EventRef<'h>; 2],
    },
    /// A group consumed this later offset, but never the message.
    GroupSkipped {
        message: u32,
        offset: u64,
        poll: EventRef<'h>,
    },
}

#[derive(Default)]
pub(super) struct LogFindings<'h> {
    pub(super) acknowledged: u64,
    pub(super) polled: u64,
    pub(super) lost: AnomalyCount<'h>,
    pub(super) conflicts: AnomalyCount<'h>,
    pub(super) aborted: AnomalyCount<'h>,
    pub(super) repeated: AnomalyCount<'h>,
    pub(super) reordered: AnomalyCount<'h>,
    pub(super) skipped: AnomalyCount<'h>,
    pub(super) went_back: AnomalyCount<'h>,
    pub(super) uncommitted: AnomalyCount<'h>,
    pub(super) cycles: AnomalyCount<'h>,
    pub(super) reconsumed: AnomalyCount<'h>,
    pub(super) group_skipped: AnomalyCount<'h>,
    /// Acknowledged messages after the last one that the group consumed.
    pub(super) unconsumed: u64,
    pub(super) missing: u64,
    /// Acknowledged messages that no consumer is known to have reached.
    pub(super) unread: u64,
    pub(super) unexpected: u64,
}

impl<'h> LogFindings<'h> {
    /// The first anomaly of each kind, most severe first.
    pub(super) fn anomalies(&self) -> impl Iterator<Item = Anomaly<'h>> {
        let classes = [
            // A conflicting message at an offset explains the loss of the original.
            &self.conflicts,
            &self.lost,
            &self.aborted,
            &self.repeated,
            &self.reordered,
            &self.skipped,
            &self.went_back,
            &self.uncommitted,
            &self.cycles,
            &self.group_skipped,
            &self.reconsumed,
        ];
        classes.into_iter().filter_map(|class| class.first)
    }
}

/// The delivery guarantees to check.
struct Guarantees {
    no_loss: bool,
    no_repeat: bool,
    fail_is_certain: bool,
    is_committed: bool,
    has_group: bool,
}

pub(super) struct Logs<'h> {
    guarantees: Guarantees,
    pub(super) names: Vec<String>,
    by_name: FxHashMap<String, u32>,
    /// The ids of logs whose names are integers.
    by_number: FxHashMap<i64, u32>,
    values: Numbers,
    ids: FxHashMap<(u32, u32), u32>,
    pub(super) messages: Vec<Message<'h>>,
    slots: FxHashMap<(u32, u64), Slot<'h>>,
    /// The second offset of messages that have more than one.
    second_offsets: FxHashMap<u32, (u64, EventRef<'h>)>,
    /// For each log, the known offsets in order, each with its message.
    pub(super) order: Vec<Vec<(u64, u32)>>,
    /// For each log, the largest delivered offset.
    ends: Vec<Option<u64>>,
    /// For each log, the offset ranges in which a consumer skipped a message.
    pub(super) passed: Vec<Vec<(u64, u64)>>,
    pub(super) unanswered_polls: u64,
    /// The first write-read cycle: each transaction's response, and its message from the next.
    pub(super) cycle: Vec<(EventRef<'h>, u32)>,
    pub(super) found: LogFindings<'h>,
}

impl<'h> Logs<'h> {
    pub(super) fn of(history: &'h History) -> Logs<'h> {
        let delivery = DELIVERY.word(&history.header);
        let mut logs = Logs {
            guarantees: Guarantees {
                no_loss: delivery != "at-most-once",
                no_repeat: delivery != "at-least-once",
                fail_is_certain: params::FAILS.word(&history.header) == "certain",
                is_committed: ISOLATION.word(&history.header) == "read-committed",
                has_group: OFFSETS.word(&history.header) == "committed",
            },
            names: Vec::new(),
            by_name: FxHashMap::default(),
            by_number: FxHashMap::default(),
            values: Numbers::default(),
            ids: FxHashMap::default(),
            messages: Vec::new(),
            slots: FxHashMap::default(),
            second_offsets: FxHashMap::default(),
            order: Vec::new(),
            ends: Vec::new(),
            passed: Vec::new(),
            unanswered_polls: 0,
            cycle: Vec::new(),
            found: LogFindings::default(),
        };
        for op in history.ops_of(FUNCTIONS) {
            for part in sends_and_polls(op) {
                match part {
                    LogOp::Send { log, value, offset } => logs.record_send(op, log, value, offset),
                    LogOp::Poll(output) if op.is_ok() => logs.record_poll(op, output),
                    LogOp::Poll(_) => {
                        logs.unanswered_polls += u64::from(op.outcome() == Outcome::Info);
                    }
                }
            }
        }
        for (&(log, offset), slot) in &logs.slots {
            logs.order[log as usize].push((offset, slot.message));
        }
        for offsets in &mut logs.order {
            offsets.sort_unstable();
        }
        logs
    }

    fn record_send(
        &mut self,
        op: Op<'h>,
        log: ValueRef<'h>,
        value: ValueRef<'h>,
        offset: Option<u64>,
    ) {
        let log = self.intern_log(log);
        let id = self.intern_message(log, value);
        let may_happen = op.outcome() != Outcome::Fail || !self.guarantees.fail_is_certain;
        let message = &mut self.messages[id as usize];
        message.sends += u32::from(may_happen);
        if op.is_ok() {
            self.found.acknowledged += 1;
        }
        if message.send.is_none_or(|known| !known.is_ok()) {
            message.send = Some(op);
        }
        if let (Some(offset), Some(response)) = (offset, op.completion) {
            self.record_offset(id, offset, response);
        }
    }

    fn record_poll(&mut self, op: Op<'h>, output: ValueRef<'h>) {
        let Some(response) = op.completion else {
            return;
        };
        for (log, messages) in polled_messages(output) {
            let log = self.intern_log_name(log);
            for (offset, value) in messages {
                let id = self.intern_message(log, value);
                self.found.polled += 1;
                self.messages[id as usize].poll.get_or_insert(response);
                if let Some(offset) = offset {
                    let end = &mut self.ends[log as usize];
                    *end = (*end).max(Some(offset));
                    self.record_offset(id, offset, response);
                }
            }
        }
    }

    fn record_offset(&mut self, id: u32, offset: u64, response: EventRef<'h>) {
        let message = &mut self.messages[id as usize];
        match self.slots.entry((message.log, offset)) {
            Entry::Vacant(slot) => {
                slot.insert(Slot {
                    message: id,
                    response,
                });
                message.offsets += 1;
                if message.offset.is_some() {
                    self.second_offsets.entry(id).or_insert((offset, response));
                }
                message.offset.get_or_insert(offset);
            }
            Entry::Occupied(known) if known.get().message != id => {
                let known = known.get();
                self.found.conflicts.record_anomaly(Anomaly::Conflict {
                    offset,
                    messages: [known.message, id],
                    response: [known.response, response],
                });
            }
            Entry::Occupied(_) => {}
        }
    }

    /// The id of the log that a send names, allocated on first use.
    pub(super) fn intern_log(&mut self, log: ValueRef<'h>) -> u32 {
        if let Some(name) = log.as_str() {
            return self.intern_log_name(name);
        }
        let number = log.as_i64();
        if let Some(&known) = number.and_then(|number| self.by_number.get(&number)) {
            return known;
        }
        let known = self.intern_log_name(&log.to_string());
        self.by_number.extend(number.map(|number| (number, known)));
        known
    }

    /// The id of the log with this name, allocated on first use.
    pub(super) fn intern_log_name(&mut self, name: &str) -> u32 {
        if let Some(&known) = self.by_name.get(name) {
            return known;
        }
        let next = u32::try_from(self.names.len()).expect("fewer than 2^32 logs");
        self.by_name.insert(name.to_owned(), next);
        self.names.push(name.to_owned());
        self.order.push(Vec::new());
        self.ends.push(None);
        self.passed.push(Vec::new());
        next
    }

    /// The id of a message, allocated on first use.
    pub(super) fn intern_message(&mut self, log: u32, value: ValueRef<'h>) -> u32 {
        let next = u32::try_from(self.messages.len()).expect("fewer than 2^32 messages");
        let id = *self.ids.entry((log, self.values.of(value))).or_insert(next);
        if id == next {
            self.messages.push(Message {
                log,
                value,
                send: None,
                sends: 0,
                offset: None,
                offsets: 0,
                poll: None,
            });
        }
        id
    }

    pub(super) fn is_read_committed(&self) -> bool {
        self.guarantees.is_committed
    }

    pub(super) fn has_group(&self) -> bool {
        self.guarantees.has_group
    }

    pub(super) fn forbids_loss(&self) -> bool {
        self.guarantees.no_loss
    }

    pub(super) fn forbids_repeats(&self) -> bool {
        self.guarantees.no_repeat
    }

    /// Finds lost, aborted and repeated messages. The consumers' order must have been checked
    /// first.
    pub(super) fn check_messages(&mut self) {
        for passed in &mut self.passed {
            passed.sort_unstable();
            let mut furthest = 0;
            for (_, to) in passed {
                furthest = furthest.max(*to);
                *to = furthest;
            }
        }
        for id in 0..self.messages.len() {
            let message = self.messages[id];
            let id = id as u32;
            if message.poll.is_some() && message.sends == 0 {
                self.classify_unsent_message(id, message);
            } else if message.poll.is_none() && self.guarantees.no_loss {
                self.classify_undelivered_message(id, message);
            }
            if self.guarantees.no_repeat
                && message.sends > 0
                && message.offsets > message.sends
                && let Some(&(offset, response)) = self.second_offsets.get(&id)
            {
                self.found.repeated.record_anomaly(Anomaly::Repeated {
                    message: id,
                    offset,
                    response,
                });
            }
        }
    }

    /// Classifies a delivered message that has no send that may have taken effect.
    fn classify_unsent_message(&mut self, id: u32, message: Message<'h>) {
        match message.send {
            None => self.found.unexpected += 1,
            Some(send) if TRANSACTIONS.contains(&send.f()) && !self.guarantees.is_committed => {}
            Some(_) => self.found.aborted.record_anomaly(Anomaly::Aborted(id)),
        }
    }

    /// Classifies a message that was never delivered.
    fn classify_undelivered_message(&mut self, id: u32, message: Message<'h>) {
        let log = message.log as usize;
        let is_acknowledged = message.send.is_some_and(Op::is_ok);
        let reached = message
            .offset
            .filter(|&offset| Some(offset) <= self.ends[log]);
        let Some(offset) = reached.filter(|_| is_acknowledged) else {
            self.found.unread += u64::from(is_acknowledged);
            return;
        };
        let passed = &self.passed[log];
        let before = passed.partition_point(|&(from, _)| from < offset);
        let was_passed = before > 0 && passed[before - 1].1 > offset;
        if was_passed || self.unanswered_polls == 0 {
            self.found.lost.record_anomaly(Anomaly::Lost(id))
        } else {
            self.found.missing += 1
        }
    }

    /// The first delivered offset of a log after `offset`, with the poll that delivered it.
    pub(super) fn next_delivered_offset(
        &self,
        log: u32,
        offset: u64,
    ) -> Option<(u64, EventRef<'h>)> {
        let order = &self.order[log as usize];
        let from = order.partition_point(|&(at, _)| at <= offset);
        let mut later = order[from..].iter();
        later.find_map(|&(at, id)| Some((at, self.messages[id as usize].poll?)))
    }
}
