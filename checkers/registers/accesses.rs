//! Extracts register reads and writes by session, and the write that each read observed.
//!
//! If written values are distinct, a read's value identifies its write, and the history reduces to
//! small integers:
//!
//! ```text
//! access   session  key  what   version
//!   0         0      0   write     1      the first write of the history
//!   1         1      0   read      1      it saw that write
//!   2         1      1   read      0      it saw the initial value
//! ```
//!
//! A session is a process up to its first indeterminate operation. Later operations form a new
//! session, unless `sessions` is `thread`. Failed operations and indeterminate reads are omitted.
//! An indeterminate write may take effect at any later time; an indeterminate cas is treated as
//! such a write. A successful cas is a read of the old value and a write of the new one.

use history::{EventRef, History, NONE, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;
use serde_json::Value;
use verdict::params::{self, Param, Takes};

use crate::actors::{self, Actors};
use crate::ident::Ident;
use crate::{Budget, CheckResult, Reason, words};
use analysis::faults::{ClientFaults, faults};
use analysis::fields::param_names;

/// Identifies a write, and the reads that observed it. Writes are numbered from 1 in order of
/// invocation.
pub(crate) type Version = u32;

/// The value before the first write of a key.
pub(crate) const INITIAL: Version = 0;

/// The version of a value for which no write has been seen yet.
const UNWRITTEN: Version = u32::MAX;

/// The read functions. Serializable reads may be stale, but weaker models still apply to them.
const READS: &[&str] = &["read", "read-init", "read-serializable"];

/// The parameter that defines the extent of a session.
pub(crate) const SESSIONS: Param = Param {
    name: "sessions",
    takes: Takes::Word(&["process", "thread"]),
    default: "process",
    about: "`process`: a session is a process, up to its first indeterminate operation; `thread`: \
            it continues with the thread's next process; each indeterminate operation is its own \
            session. Killing a client ends its sessions",
};

/// The parameters of the checkers that read registers by session.
pub(crate) const PARAMS: &[Param] = &[
    SESSIONS,
    params::INITIAL,
    params::STARTS_EMPTY,
    params::READS,
    params::NIL_READS,
    params::FAILS,
    actors::THREADS,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Access {
    /// The event index of the invocation.
    pub(crate) event: u32,
    pub(crate) session: u32,
    /// The key, numbered from 0 in order of first use; see [`Registers::key`].
    pub(crate) key: u32,
    pub(crate) version: Version,
    pub(crate) is_write: bool,
    /// Whether the access certainly took effect; false only for indeterminate writes.
    pub(crate) answered: bool,
}

impl Access {
    /// The access's response, or its invocation if the outcome is unknown.
    pub(crate) fn last_event(self, history: &History) -> EventRef<'_> {
        let op = history.event(self.event as usize).op();
        op.completion.filter(|_| self.answered).unwrap_or(op.invoke)
    }
}

/// All accesses in order of invocation, which is also session order.
pub(crate) struct Registers {
    pub(crate) accesses: Vec<Access>,
    /// The access index of each write; that of version `v` is at `v - 1`.
    pub(crate) writes: Vec<u32>,
    pub(crate) sessions: u32,
    /// The history's id of each key; [`NONE`] for the unnamed key.
    keys: Vec<u32>,
    /// For each key, two write events of one value that was read, if any; the first is [`NONE`] for
    /// the initial value. Reads of such values are omitted.
    pub(crate) ambiguous: Vec<Option<[u32; 2]>>,
    /// The first read of a value that was never written. Such reads are omitted from `accesses`.
    pub(crate) unwritten: Option<Access>,
}

/// One value of one key: its version, its first two writes, and whether it was read.
#[derive(Clone, Copy)]
struct Slot {
    version: Version,
    writers: [u32; 2],
    is_read: bool,
}

struct AccessExtractor<'h> {
    reads: Vec<&'h str>,
    initial: Option<&'h Value>,
    nil_unknown: bool,
    fails_uncertain: bool,
    actors: Option<Actors>,
    /// The client kills not yet reached, in reverse order: the event index and the session's owner.
    kills: Vec<(usize, u32)>,
    /// The current session of each process or thread.
    session_of: Vec<u32>,
    key_of: FxHashMap<u32, u32>,
    texts: FxHashMap<Ident, u64>,
    slot_of: FxHashMap<(u32, u64), u32>,
    slots: Vec<Slot>,
    versions: Version,
    found: Registers,
}

/// The kills of clients, last first, each with a thread or process whose session it ends.
fn session_ending_kills(history: &History, by_thread: bool) -> Vec<(usize, u32)> {
    let actors = &Actors::of(history);
    let kills = ClientFaults::of(history, actors, &faults(history))
        .ended
        .into_iter()
        .rev();
    if by_thread {
        return kills.collect();
    }
    let of_processes = |(event, thread)| {
        let processes = (0..).take(history.process_count());
        processes
            .filter(move |&process| actors.of_process(process) == thread)
            .map(move |process| (event, process))
    };
    kills.flat_map(of_processes).collect()
}

impl Registers {
    /// Extracts the accesses of a history, in one pass over the operations and one over the reads.
    ///
    /// # Errors
    /// If the budget is exhausted.
    pub(crate) fn of(history: &History, budget: &Budget) -> Result<Registers, Reason> {
        let header = &history.header;
        let more = param_names(header, params::READS.name);
        let by_thread = SESSIONS.word(header) == "thread";
        let mut reader = AccessExtractor {
            reads: READS.iter().copied().chain(more).collect(),
            initial: header.params.get(params::INITIAL.name),
            nil_unknown: params::NIL_READS.word(header) == "unknown",
            fails_uncertain: params::FAILS.word(header) == "uncertain",
            actors: by_thread.then(|| Actors::of(history)),
            kills: session_ending_kills(history, by_thread),
            session_of: vec![NONE; history.process_count()],
            key_of: FxHashMap::default(),
            texts: FxHashMap::default(),
            slot_of: FxHashMap::default(),
            slots: Vec::new(),
            versions: 0,
            found: Registers {
                accesses: Vec::new(),
                writes: Vec::new(),
                sessions: 0,
                keys: Vec::new(),
                ambiguous: Vec::new(),
                unwritten: None,
            },
        };
        let exhausted = |limit| Reason::exhausted(limit, "reading the history".to_owned());
        for (count, op) in history.ops().enumerate() {
            if count.is_multiple_of(4096) {
                budget.spend(4096).map_err(exhausted)?;
                budget.hold(reader.heap_bytes()).map_err(exhausted)?;
            }
            reader.add_op(op);
        }
        Ok(reader.finish())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.accesses.is_empty()
    }

    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// The access index of a version's write; `None` for the initial value.
    pub(crate) fn write_of(&self, version: Version) -> Option<u32> {
        let at = version.checked_sub(1)?;
        self.writes.get(at as usize).copied()
    }

    /// The index of the write that a read observed; `None` for a write or the initial value.
    pub(crate) fn source_write(&self, access: &Access) -> Option<u32> {
        self.write_of(access.version).filter(|_| !access.is_write)
    }

    /// Adds the counts of keys, sessions, reads, writes, indeterminate writes, and reads of another
    /// session's write.
    pub(crate) fn add_counts(&self, result: CheckResult) -> CheckResult {
        let count = |is: &dyn Fn(&Access) -> bool| {
            self.accesses.iter().filter(|&access| is(access)).count() as u64
        };
        let of_other = |access: &Access| {
            let write = self.source_write(access);
            write.is_some_and(|write| self.accesses[write as usize].session != access.session)
        };
        result
            .count("keys", self.keys.len() as u64)
            .count("sessions", u64::from(self.sessions))
            .count("reads", count(&|access| !access.is_write))
            .count(
                "values_read",
                count(&|access| !access.is_write && access.version != INITIAL),
            )
            .count(
                "writes",
                count(&|access| access.is_write && access.answered),
            )
            .count(
                "unanswered",
                count(&|access| access.is_write && !access.answered),
            )
            .count("seen_of_others", count(&of_other))
    }

    /// The accesses at these sorted indices, without the indeterminate writes that none of them
    /// read. The indices must include every write that they read.
    pub(crate) fn subset(&self, indices: &[u32]) -> Registers {
        let mut seen = vec![false; self.writes.len() + 1];
        for &index in indices {
            let access = &self.accesses[index as usize];
            seen[access.version as usize] |= !access.is_write;
        }
        let mut version_of = vec![INITIAL; self.writes.len() + 1];
        let mut part = Registers {
            accesses: Vec::with_capacity(indices.len()),
            writes: Vec::new(),
            sessions: self.sessions,
            keys: self.keys.clone(),
            ambiguous: Vec::new(),
            unwritten: None,
        };
        for &index in indices {
            let access = self.accesses[index as usize];
            if !access.is_write || access.answered || seen[access.version as usize] {
                if access.is_write {
                    part.writes
                        .push(u32::try_from(part.accesses.len()).unwrap_or(NONE));
                    version_of[access.version as usize] =
                        u32::try_from(part.writes.len()).unwrap_or(NONE);
                }
                part.accesses.push(access);
            }
        }
        for access in &mut part.accesses {
            access.version = version_of[access.version as usize];
        }
        part
    }

    /// These access indices and those of the writes that they read, sorted.
    pub(crate) fn with_observed_writes(&self, indices: &[u32]) -> Vec<u32> {
        let accesses = indices.iter().map(|&index| &self.accesses[index as usize]);
        let read = accesses.filter_map(|access| self.source_write(access));
        let mut all: Vec<u32> = indices.iter().copied().chain(read).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// The access indices of each key, in order.
    pub(crate) fn by_key(&self) -> AccessesByKey {
        let mut starts = vec![0u32; self.keys.len() + 1];
        for access in &self.accesses {
            starts[access.key as usize + 1] += 1;
        }
        for key in 0..self.keys.len() {
            starts[key + 1] += starts[key];
        }
        let mut next = starts.clone();
        let mut indices = vec![0u32; self.accesses.len()];
        for (index, access) in (0u32..).zip(&self.accesses) {
            let at = &mut next[access.key as usize];
            indices[*at as usize] = index;
            *at += 1;
        }
        AccessesByKey { starts, indices }
    }

    /// Formats a key: `key x`, or `the register`.
    pub(crate) fn format_key(&self, history: &History, key: u32) -> String {
        match self.keys[key as usize] {
            NONE => "the register".to_owned(),
            id => format!("key {}", words::value(history.key_value(id))),
        }
    }

    /// Formats the value of an access.
    pub(crate) fn format_value(&self, history: &History, access: &Access) -> String {
        let op = history.event(access.event as usize).op();
        if !access.is_write {
            let read = op.output().filter(|_| op.f() != "cas");
            return words::value(read.unwrap_or_else(|| cas_argument(op.input(), 0)));
        }
        words::value(written_value(op))
    }

    /// Explains why some reads cannot be matched to a write; `None` if all can.
    pub(crate) fn describe_ambiguity(&self, history: &History) -> Option<String> {
        let (key, events) = (0u32..)
            .zip(&self.ambiguous)
            .find_map(|(key, events)| Some((key, (*events)?)))?;
        let writer = |event: u32| match event {
            NONE => "the initial value".to_owned(),
            event => format!("event {event}"),
        };
        let last = history.event(events[1] as usize).op();
        Some(format!(
            "{} of {} keys: {} had {} written to it twice ({}, {}), so reads of that value are \
             ambiguous",
            self.ambiguous.iter().flatten().count(),
            self.keys.len(),
            self.format_key(history, key),
            words::value(written_value(last)),
            writer(events[0]),
            writer(events[1]),
        ))
    }
}

pub(crate) struct AccessesByKey {
    starts: Vec<u32>,
    indices: Vec<u32>,
}

impl AccessesByKey {
    pub(crate) fn access_indices(&self, key: usize) -> &[u32] {
        &self.indices[self.starts[key] as usize..self.starts[key + 1] as usize]
    }
}

/// An item of a cas argument; the whole value if it is not a list.
fn cas_argument(value: ValueRef<'_>, at: usize) -> ValueRef<'_> {
    value
        .as_list()
        .and_then(|mut items| items.nth(at))
        .unwrap_or(value)
}

/// The new value of a `write` or `cas`.
fn written_value(op: Op<'_>) -> ValueRef<'_> {
    if op.f() == "cas" {
        cas_argument(op.input(), 1)
    } else {
        op.input()
    }
}

impl<'h> AccessExtractor<'h> {
    fn heap_bytes(&self) -> u64 {
        let slots = self.slots.len() * (size_of::<Slot>() + 2 * size_of::<((u32, u64), u32)>());
        (self.found.accesses.capacity() * size_of::<Access>() + slots) as u64
    }

    fn add_op(&mut self, op: Op<'h>) {
        let outcome = match op.outcome() {
            Outcome::Fail if self.fails_uncertain => Outcome::Info,
            outcome => outcome,
        };
        let f = op.f();
        let is_cas = f == "cas";
        let is_change = is_cas || f == "write";
        if is_change || self.reads.contains(&f) {
            let answered = outcome == Outcome::Ok;
            if is_change && outcome != Outcome::Fail {
                if is_cas && answered {
                    self.add_access(op, cas_argument(op.input(), 0), false, true);
                }
                self.add_access(op, written_value(op), true, answered);
            } else if let Some(value) = op
                .output()
                .filter(|value| !(self.nil_unknown && value.is_null()))
                && !is_change
            {
                self.add_access(op, value, false, true);
            }
        }
        if outcome == Outcome::Info && self.actors.is_none() {
            self.session_of[op.process_id() as usize] = NONE;
        }
    }

    /// The session of this invocation. With sessions by thread, each indeterminate operation gets
    /// its own.
    fn assign_session(&mut self, invoke: EventRef<'_>, answered: bool) -> u32 {
        while let Some((_, owner)) = self.kills.pop_if(|kill| kill.0 < invoke.index()) {
            self.session_of[owner as usize] = NONE;
        }
        let process = invoke.process_id();
        let owner = match &self.actors {
            Some(_) if !answered => None,
            Some(actors) => Some(actors.of_process(process)),
            None => Some(process),
        };
        let next = self.found.sessions;
        if let Some(owner) = owner {
            let known = &mut self.session_of[owner as usize];
            if *known != NONE {
                return *known;
            }
            *known = next;
        }
        self.found.sessions = next + 1;
        next
    }

    fn add_access(&mut self, op: Op<'h>, value: ValueRef<'h>, is_write: bool, answered: bool) {
        let id = op.key_id().unwrap_or(NONE);
        let next = u32::try_from(self.found.keys.len()).unwrap_or(NONE);
        let key = *self.key_of.entry(id).or_insert(next);
        if key == next {
            self.found.keys.push(id);
            self.found.ambiguous.push(None);
        }
        let slot = self.intern_value_slot(key, value);
        let event = u32::try_from(op.invoke.index()).unwrap_or(NONE);
        let session = self.assign_session(op.invoke, answered);
        let mut version = slot;
        let seen = &mut self.slots[slot as usize];
        if is_write {
            self.versions += 1;
            version = self.versions;
            if seen.version == UNWRITTEN {
                seen.version = version;
                seen.writers[0] = event;
            } else if seen.writers[1] == NONE {
                seen.writers[1] = event;
            }
        } else {
            seen.is_read = true;
        }
        self.found.accesses.push(Access {
            event,
            session,
            key,
            // For a read, this is the slot until all writes are known.
            version,
            is_write,
            answered,
        });
    }

    /// The index in `slots` of a key's value, allocated on first use.
    fn intern_value_slot(&mut self, key: u32, value: ValueRef<'_>) -> u32 {
        let bits = match Ident::of(value) {
            Ident::Word(bits) => bits,
            text @ Ident::Text(_) => {
                // No packed word has all its three lowest bits set.
                let next = (self.texts.len() as u64) << 3 | 7;
                *self.texts.entry(text).or_insert(next)
            }
        };
        let next = u32::try_from(self.slots.len()).unwrap_or(NONE);
        let slot = *self.slot_of.entry((key, bits)).or_insert(next);
        if slot == next {
            let is_initial = match self.initial {
                None => value.is_null(),
                Some(initial) => value.to_json() == *initial,
            };
            self.slots.push(Slot {
                version: if is_initial { INITIAL } else { UNWRITTEN },
                writers: [NONE; 2],
                is_read: false,
            });
        }
        slot
    }

    fn finish(mut self) -> Registers {
        let found = &mut self.found;
        for (&(key, _), &slot) in &self.slot_of {
            let Slot {
                writers, is_read, ..
            } = self.slots[slot as usize];
            if is_read && writers[1] != NONE {
                // Keep the earliest, so that the result does not depend on hash order.
                let first = &mut found.ambiguous[key as usize];
                if first.is_none_or(|[_, event]| writers[1] < event) {
                    *first = Some(writers);
                }
            }
        }
        let slots = &self.slots;
        found.accesses.retain_mut(|access| {
            if access.is_write {
                return true;
            }
            let slot = slots[access.version as usize];
            access.version = slot.version;
            if slot.version == UNWRITTEN {
                found.unwritten.get_or_insert(*access);
            }
            slot.version != UNWRITTEN && slot.writers[1] == NONE
        });
        let indices = (0u32..).zip(&found.accesses);
        found.writes = indices
            .filter(|(_, access)| access.is_write)
            .map(|(index, _)| index)
            .collect();
        self.found
    }
}
