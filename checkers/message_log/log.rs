//! Reconstructs the logs from all responses: the message at each offset, and its first delivery.

use std::collections::hash_map::Entry;

use history::{EventRef, History, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;
use verdict::numbers::Numbers;
use verdict::params;

use super::operations::{FUNCTIONS, ISOLATION, Part, came, parts};
use crate::shared::deliveries::DELIVERY;

/// A message of a log.
#[derive(Clone, Copy)]
pub(super) struct Message<'h> {
    pub(super) log: u32,
    pub(super) value: ValueRef<'h>,
    /// A send of it, one that was acknowledged if any was, and how many there were that may have
    /// happened.
    pub(super) send: Option<Op<'h>>,
    sends: u32,
    /// Its first offset that is known, and how many it has.
    pub(super) offset: Option<u64>,
    offsets: u32,
    /// The answer that brought it first.
    pub(super) poll: Option<EventRef<'h>>,
}

/// What an answer says of an offset.
#[derive(Clone, Copy)]
struct Place<'h> {
    message: u32,
    said: EventRef<'h>,
}

/// Things that are wrong in one way: how many, and the first of them.
#[derive(Default)]
pub(super) struct Class<'h> {
    pub(super) count: u64,
    first: Option<Anomaly<'h>>,
}

impl<'h> Class<'h> {
    pub(super) fn add(&mut self, wrong: Anomaly<'h>) {
        self.count += 1;
        self.first.get_or_insert(wrong);
    }
}

/// A violation, with messages identified by number.
#[derive(Clone, Copy)]
pub(super) enum Anomaly<'h> {
    /// Nobody got it.
    Lost(u32),
    /// Two answers speak of different messages at this offset.
    Conflict {
        offset: u64,
        messages: [u32; 2],
        said: [EventRef<'h>; 2],
    },
    /// It came although every send of it failed.
    Aborted(u32),
    /// It has one more offset than there were sends.
    Repeated {
        message: u32,
        offset: u64,
        said: EventRef<'h>,
    },
    /// What a client sent later has a smaller offset.
    Reordered {
        messages: [u32; 2],
        offsets: [u64; 2],
        said: [EventRef<'h>; 2],
    },
    /// A consumer went on after this message, which it did not get.
    Skipped {
        message: u32,
        offsets: [u64; 2],
        polls: [EventRef<'h>; 2],
    },
    /// A consumer got something that is not after what it had got.
    WentBack {
        log: u32,
        offsets: [u64; 2],
        polls: [EventRef<'h>; 2],
    },
    /// It came to the transaction that sent it.
    Uncommitted { message: u32, poll: EventRef<'h> },
}

/// Counts and anomalies of all logs.
#[derive(Default)]
pub(super) struct Findings<'h> {
    pub(super) acknowledged: u64,
    pub(super) polled: u64,
    pub(super) lost: Class<'h>,
    pub(super) conflicts: Class<'h>,
    pub(super) aborted: Class<'h>,
    pub(super) repeated: Class<'h>,
    pub(super) reordered: Class<'h>,
    pub(super) skipped: Class<'h>,
    pub(super) went_back: Class<'h>,
    pub(super) uncommitted: Class<'h>,
    pub(super) missing: u64,
    /// Acknowledged messages that no consumer is known to have reached.
    pub(super) unread: u64,
    pub(super) unexpected: u64,
}

impl<'h> Findings<'h> {
    /// The first anomaly of each kind, most severe first.
    pub(super) fn anomalies(&self) -> impl Iterator<Item = Anomaly<'h>> {
        let classes = [
            // What is at the place of another message is the cause of its loss.
            &self.conflicts,
            &self.lost,
            &self.aborted,
            &self.repeated,
            &self.reordered,
            &self.skipped,
            &self.went_back,
            &self.uncommitted,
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
}

/// The logs of a history.
pub(super) struct Logs<'h> {
    promised: Guarantees,
    pub(super) names: Vec<String>,
    by_name: FxHashMap<String, u32>,
    /// Logs whose names are numbers.
    by_number: FxHashMap<i64, u32>,
    values: Numbers,
    ids: FxHashMap<(u32, u32), u32>,
    pub(super) messages: Vec<Message<'h>>,
    places: FxHashMap<(u32, u64), Place<'h>>,
    /// The second offset of messages that have more than one.
    again: FxHashMap<u32, (u64, EventRef<'h>)>,
    /// By log, the offsets at which there certainly is something, in order, and what that is.
    pub(super) order: Vec<Vec<(u64, u32)>>,
    /// By log, the largest offset that came to anybody.
    ends: Vec<Option<u64>>,
    /// By log, between which offsets a consumer missed something that was sent nowhere else
    /// meanwhile.
    pub(super) passed: Vec<Vec<(u64, u64)>>,
    pub(super) unanswered_polls: u64,
    pub(super) found: Findings<'h>,
}

impl<'h> Logs<'h> {
    /// Reads all answers.
    pub(super) fn of(history: &'h History) -> Logs<'h> {
        let delivery = DELIVERY.word(&history.header);
        let mut logs = Logs {
            promised: Guarantees {
                no_loss: delivery != "at-most-once",
                no_repeat: delivery != "at-least-once",
                fail_is_certain: params::FAILS.word(&history.header) == "certain",
                is_committed: ISOLATION.word(&history.header) == "read-committed",
            },
            names: Vec::new(),
            by_name: FxHashMap::default(),
            by_number: FxHashMap::default(),
            values: Numbers::default(),
            ids: FxHashMap::default(),
            messages: Vec::new(),
            places: FxHashMap::default(),
            again: FxHashMap::default(),
            order: Vec::new(),
            ends: Vec::new(),
            passed: Vec::new(),
            unanswered_polls: 0,
            found: Findings::default(),
        };
        for op in history.ops_of(FUNCTIONS) {
            for part in parts(op) {
                match part {
                    Part::Send { log, value, offset } => logs.send(op, log, value, offset),
                    Part::Poll(answer) if op.is_ok() => logs.poll(op, answer),
                    Part::Poll(_) => {
                        logs.unanswered_polls += u64::from(op.outcome() == Outcome::Info);
                    }
                }
            }
        }
        for (&(log, offset), place) in &logs.places {
            logs.order[log as usize].push((offset, place.message));
        }
        for offsets in &mut logs.order {
            offsets.sort_unstable();
        }
        logs
    }

    fn send(&mut self, op: Op<'h>, log: ValueRef<'h>, value: ValueRef<'h>, offset: Option<u64>) {
        let log = self.log(log);
        let id = self.message(log, value);
        let may_happen = op.outcome() != Outcome::Fail || !self.promised.fail_is_certain;
        let message = &mut self.messages[id as usize];
        message.sends += u32::from(may_happen);
        if op.is_ok() {
            self.found.acknowledged += 1;
        }
        if message.send.is_none_or(|known| !known.is_ok()) {
            message.send = Some(op);
        }
        if let (Some(offset), Some(said)) = (offset, op.completion) {
            self.place(id, offset, said);
        }
    }

    fn poll(&mut self, op: Op<'h>, answer: ValueRef<'h>) {
        let Some(said) = op.completion else { return };
        for (log, came) in came(answer) {
            let log = self.log_named(log);
            for (offset, value) in came {
                let id = self.message(log, value);
                self.found.polled += 1;
                self.messages[id as usize].poll.get_or_insert(said);
                if let Some(offset) = offset {
                    let end = &mut self.ends[log as usize];
                    *end = (*end).max(Some(offset));
                    self.place(id, offset, said);
                }
            }
        }
    }

    /// Notes that an answer speaks of a message at an offset.
    fn place(&mut self, id: u32, offset: u64, said: EventRef<'h>) {
        let message = &mut self.messages[id as usize];
        match self.places.entry((message.log, offset)) {
            Entry::Vacant(place) => {
                place.insert(Place { message: id, said });
                message.offsets += 1;
                if message.offset.is_some() {
                    self.again.entry(id).or_insert((offset, said));
                }
                message.offset.get_or_insert(offset);
            }
            Entry::Occupied(known) if known.get().message != id => {
                let known = known.get();
                self.found.conflicts.add(Anomaly::Conflict {
                    offset,
                    messages: [known.message, id],
                    said: [known.said, said],
                });
            }
            Entry::Occupied(_) => {}
        }
    }

    /// The number of a log to which something is sent.
    pub(super) fn log(&mut self, log: ValueRef<'h>) -> u32 {
        if let Some(name) = log.as_str() {
            return self.log_named(name);
        }
        let number = log.as_i64();
        if let Some(&known) = number.and_then(|number| self.by_number.get(&number)) {
            return known;
        }
        let known = self.log_named(&log.to_string());
        self.by_number.extend(number.map(|number| (number, known)));
        known
    }

    /// The number of a log of which something comes.
    pub(super) fn log_named(&mut self, name: &str) -> u32 {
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

    /// The number of a message.
    pub(super) fn message(&mut self, log: u32, value: ValueRef<'h>) -> u32 {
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

    /// Whether nobody may get what is not committed.
    pub(super) fn is_committed(&self) -> bool {
        self.promised.is_committed
    }

    /// Checks each message, once consumers were followed.
    pub(super) fn settle(&mut self) {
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
                self.unsent(id, message);
            } else if message.poll.is_none() && self.promised.no_loss {
                self.unpolled(id, message);
            }
            if self.promised.no_repeat
                && message.sends > 0
                && message.offsets > message.sends
                && let Some(&(offset, said)) = self.again.get(&id)
            {
                self.found.repeated.add(Anomaly::Repeated {
                    message: id,
                    offset,
                    said,
                });
            }
        }
    }

    /// A message that came and that nobody may have sent.
    fn unsent(&mut self, id: u32, message: Message<'h>) {
        match message.send {
            None => self.found.unexpected += 1,
            Some(send) if send.f() == "txn" && !self.promised.is_committed => {}
            Some(_) => self.found.aborted.add(Anomaly::Aborted(id)),
        }
    }

    /// A message that came to nobody.
    fn unpolled(&mut self, id: u32, message: Message<'h>) {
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
        match was_passed || self.unanswered_polls == 0 {
            true => self.found.lost.add(Anomaly::Lost(id)),
            false => self.found.missing += 1,
        }
    }

    /// The answer that brought something of a log from after an offset.
    pub(super) fn later(&self, log: u32, offset: u64) -> Option<(u64, EventRef<'h>)> {
        let order = &self.order[log as usize];
        let from = order.partition_point(|&(at, _)| at <= offset);
        let mut later = order[from..].iter();
        later.find_map(|&(at, id)| Some((at, self.messages[id as usize].poll?)))
    }
}
