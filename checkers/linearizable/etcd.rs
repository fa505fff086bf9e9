//! The semantics of etcd's store, and a linearizability check based on its revisions.
//!
//! Every change creates the next revision, and every response reports the store's revision. This
//! orders all but the indeterminate operations: each revision's change precedes the operations that
//! observed it. A revision that no acknowledged operation created is a *gap*. It must come from an
//! indeterminate operation, or from a lease expiry, which deletes the lease's keys. All assignments
//! to the gaps are tracked together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustc_hash::FxHashSet;
use verdict::numbers::NULL;

use crate::model::{Shortcut, Timed};
use crate::order::{Stages, known_order};

/// What is asked of all keys at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct EtcdOp {
    pub(crate) ask: Arc<Request>,
    /// What it answered, if anybody knows.
    pub(crate) answer: Option<Arc<Answer>>,
}

/// A request to the store.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Request {
    /// If all keys are as expected the first parts are done, or else the others.
    Txn {
        expected: Vec<Expected>,
        then: Vec<Part>,
        otherwise: Vec<Part>,
    },
    /// All keys with this lease go.
    Revoke(i64),
}

/// What a key should be like; 0 is one that does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Expected {
    pub(crate) key: Arc<str>,
    pub(crate) revision: Option<i64>,
    pub(crate) version: Option<i64>,
}

/// A part of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Part {
    Get {
        from: Arc<str>,
        /// The first key that is not wanted; one key alone is if there is none.
        end: Option<Arc<str>>,
        limit: u64,
        keys_only: bool,
    },
    Put {
        key: Arc<str>,
        value: u32,
        lease: i64,
    },
    Delete(Arc<str>),
}

/// What was answered.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Answer {
    /// That of the store, after it.
    pub(crate) revision: i64,
    pub(crate) succeeded: bool,
    /// For each part.
    pub(crate) parts: Vec<PartResult>,
}

/// The result of one part of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct PartResult {
    pub(crate) entries: Vec<Entry>,
    pub(crate) count: u64,
    pub(crate) deleted: u64,
}

/// A key and what it has.
pub(crate) type Entry = (Arc<str>, KeyState);

/// The state of a key. In a response, a revision or version of 0 means unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct KeyState {
    pub(crate) value: u32,
    pub(crate) revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

/// All keys, and the revision of the last change.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Store {
    pub(crate) revision: i64,
    pub(crate) keys: BTreeMap<Arc<str>, KeyState>,
}

/// The revision of a new store, which is empty.
pub(crate) const NEW: i64 = 1;

impl Request {
    /// Whether it changes nothing, whatever is there.
    pub(crate) fn only_looks(&self) -> bool {
        let looks = |part: &Part| matches!(part, Part::Get { .. });
        match self {
            Request::Txn {
                then, otherwise, ..
            } => then.iter().chain(otherwise).all(looks),
            Request::Revoke(_) => false,
        }
    }

    /// Whether it made a revision, if that can be told by the answer.
    pub(crate) fn made_revision(&self, answer: &Answer) -> Option<bool> {
        match self {
            Request::Txn {
                then, otherwise, ..
            } => {
                let done = if answer.succeeded { then } else { otherwise };
                let mut done = done.iter().zip(&answer.parts);
                Some(done.any(|(part, said)| match part {
                    Part::Get { .. } => false,
                    Part::Put { .. } => true,
                    Part::Delete(_) => said.deleted > 0,
                }))
            }
            Request::Revoke(_) => None,
        }
    }
}

impl Answer {
    /// Whether this was said of what is there; it may leave out what was not recorded.
    pub(crate) fn fits(&self, is: &Answer) -> bool {
        let known = |said: i64, is: i64| said == 0 || said == is;
        let entry = |(said, is): (&Entry, &Entry)| {
            said.0 == is.0
                // Only keys were asked for.
                && (is.1.value == NULL || said.1.value == is.1.value)
                && known(said.1.revision, is.1.revision)
                && known(said.1.version, is.1.version)
        };
        let part = |(said, is): (&PartResult, &PartResult)| {
            (said.count, said.deleted, said.entries.len())
                == (is.count, is.deleted, is.entries.len())
                && said.entries.iter().zip(&is.entries).all(entry)
        };
        self.revision == is.revision
            && self.succeeded == is.succeeded
            && self.parts.len() == is.parts.len()
            && self.parts.iter().zip(&is.parts).all(part)
    }
}

impl Store {
    /// An empty one.
    pub(crate) fn new() -> Store {
        Store {
            revision: NEW,
            keys: BTreeMap::new(),
        }
    }

    /// The store after something was asked, and the answer.
    pub(crate) fn after(&self, ask: &Request) -> (Store, Answer) {
        let mut next = self.clone();
        let mut parts = Vec::new();
        let mut succeeded = true;
        match ask {
            Request::Txn {
                expected,
                then,
                otherwise,
            } => {
                succeeded = expected.iter().all(|expected| {
                    let held = self.keys.get(&expected.key).copied().unwrap_or_default();
                    expected
                        .revision
                        .is_none_or(|revision| held.revision == revision)
                        && expected
                            .version
                            .is_none_or(|version| held.version == version)
                });
                let done = if succeeded { then } else { otherwise };
                parts.extend(done.iter().map(|part| next.part(part, self.revision + 1)));
            }
            Request::Revoke(lease) => {
                let before = next.keys.len();
                next.keys.retain(|_, held| held.lease != *lease);
                if next.keys.len() < before {
                    next.revision = self.revision + 1;
                }
            }
        }
        let revision = next.revision;
        let answer = Answer {
            revision,
            succeeded,
            parts,
        };
        (next, answer)
    }

    /// Does a part of a transaction that makes this revision, if it changes anything.
    fn part(&mut self, part: &Part, revision: i64) -> PartResult {
        match part {
            Part::Get {
                from,
                end,
                limit,
                keys_only,
            } => self.get(from, end.as_ref(), *limit, *keys_only),
            Part::Put { key, value, lease } => {
                let version = self.keys.get(key).map_or(0, |held| held.version) + 1;
                let held = KeyState {
                    value: *value,
                    revision,
                    version,
                    lease: *lease,
                };
                self.keys.insert(key.clone(), held);
                self.revision = revision;
                PartResult::default()
            }
            Part::Delete(key) => {
                let deleted = u64::from(self.keys.remove(key).is_some());
                if deleted > 0 {
                    self.revision = revision;
                }
                PartResult {
                    deleted,
                    ..PartResult::default()
                }
            }
        }
    }

    fn get(
        &self,
        from: &Arc<str>,
        end: Option<&Arc<str>>,
        limit: u64,
        keys_only: bool,
    ) -> PartResult {
        let mut entries: Vec<Entry> = match end {
            None => self
                .keys
                .get_key_value(from)
                .into_iter()
                .collect::<Vec<_>>(),
            // That is how etcd writes a range without an end.
            Some(end) if &**end == "\0" => self.keys.range(from.clone()..).collect(),
            Some(end) if end <= from => Vec::new(),
            Some(end) => self.keys.range(from.clone()..end.clone()).collect(),
        }
        .into_iter()
        .map(|(key, held)| (key.clone(), *held))
        .collect();
        let count = entries.len() as u64;
        if limit > 0 {
            entries.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        }
        if keys_only {
            entries.iter_mut().for_each(|(_, held)| held.value = NULL);
        }
        PartResult {
            entries,
            count,
            deleted: 0,
        }
    }

    /// The leases of keys.
    fn leases(&self) -> BTreeSet<i64> {
        let leases = self.keys.values().map(|held| held.lease);
        leases.filter(|&lease| lease != 0).collect()
    }
}

/// More ways to fill the gaps than this are not followed.
const WAYS_MAX: usize = 4096;

/// One assignment of operations to the gaps so far.
#[derive(Clone, PartialEq, Eq, Hash)]
struct GapAssignment {
    store: Store,
    /// The places of operations without an answer that made a revision, in their order.
    used: Vec<u32>,
}

/// An operation whose response reports a revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RevisionedOp {
    revision: i64,
    /// Whether it only saw the revision, as far as the answer tells.
    looks: bool,
    place: u32,
}

/// Whether there is an order.
pub(crate) fn decide(ops: &[Timed<EtcdOp>]) -> Shortcut {
    let mut known: Vec<RevisionedOp> = (0u32..)
        .zip(ops)
        .filter_map(|(place, timed)| {
            let answer = timed.op.answer.as_ref()?;
            Some(RevisionedOp {
                revision: answer.revision,
                looks: timed.op.ask.made_revision(answer) != Some(true),
                place,
            })
        })
        .collect();
    known.sort_unstable();
    let made_one = |pair: &[RevisionedOp]| {
        pair[0].revision == pair[1].revision && !pair[0].looks && !pair[1].looks
    };
    if let Some(pair) = known.windows(2).find(|pair| made_one(pair)) {
        let places = pair.iter().map(|known| known.place as usize).collect();
        return Shortcut::not_linearizable(places, |told| {
            format!("{} and {} created the same revision", told[0], told[1])
        });
    }
    let slots: Vec<&[RevisionedOp]> = known.chunk_by(|a, b| a.revision == b.revision).collect();
    let mut stages = Stages::new(ops, 2 * slots.len());
    for (slot, all) in (0u32..).zip(&slots) {
        for known in *all {
            stages.put(2 * slot + u32::from(known.looks), known.place);
        }
    }
    if let Some(clash) = stages.clash() {
        return known_order(clash, None);
    }
    let follow = Replay {
        ops,
        known: &known,
        deadlines: stages.deadlines(),
    };
    follow.all(&slots)
}

/// Replays operations in revision order.
struct Replay<'o> {
    ops: &'o [Timed<EtcdOp>],
    known: &'o [RevisionedOp],
    deadlines: Vec<u32>,
}

impl Replay<'_> {
    /// Holds all answers against the store, in the order of revisions.
    fn all(&self, slots: &[&[RevisionedOp]]) -> Shortcut {
        let mut ways = vec![GapAssignment {
            store: Store::new(),
            used: Vec::new(),
        }];
        for (slot, all) in slots.iter().enumerate() {
            let first = all[0];
            let before = first.revision - i64::from(!first.looks);
            ways = match self.fill(ways, before, self.deadlines[2 * slot], all) {
                None => return Shortcut::None,
                Some(ways) if ways.is_empty() => {
                    let last = slot
                        .checked_sub(1)
                        .map(|last| slots[last][0].place as usize);
                    let places = std::iter::once(first.place as usize).chain(last);
                    return Shortcut::not_linearizable(places.collect(), |told| {
                        format!(
                            "{} reports a revision that implies more changes than were requested",
                            told[0]
                        )
                    });
                }
                Some(ways) => ways,
            };
            for known in *all {
                let op = &self.ops[known.place as usize].op;
                let fitting = |way: &GapAssignment| {
                    let (store, is) = way.store.after(&op.ask);
                    let fits = op.answer.as_ref().is_some_and(|said| said.fits(&is));
                    let used = way.used.clone();
                    fits.then_some(GapAssignment { store, used })
                };
                let next: Vec<GapAssignment> = ways.iter().filter_map(fitting).collect();
                if next.is_empty() {
                    return self.misfit(&ways[0].store, *known);
                }
                ways = next;
            }
        }
        Shortcut::Linearizable
    }

    /// All ways to come to a revision; nothing if there are too many.
    fn fill(
        &self,
        ways: Vec<GapAssignment>,
        to: i64,
        deadline: u32,
        all: &[RevisionedOp],
    ) -> Option<Vec<GapAssignment>> {
        let is_there = |way: &GapAssignment| way.store.revision == to;
        if ways.iter().all(is_there) {
            return Some(ways);
        }
        let unanswered: Vec<u32> = (0u32..)
            .zip(self.ops)
            .take_while(|(_, timed)| timed.call < deadline)
            .filter(|(_, timed)| timed.op.answer.is_none())
            .map(|(place, _)| place)
            .collect();
        let (mut done, mut open) = ways
            .into_iter()
            .partition::<Vec<GapAssignment>, _>(is_there);
        let mut seen: FxHashSet<GapAssignment> = FxHashSet::default();
        while let Some(way) = open.pop() {
            let mut add = |store: Store, by: Option<u32>| {
                let mut used = way.used.clone();
                if let Some(by) = by {
                    used.insert(used.partition_point(|&other| other < by), by);
                }
                let next = GapAssignment { store, used };
                if next.store.revision == way.store.revision + 1 && seen.insert(next.clone()) {
                    match is_there(&next) {
                        true => done.push(next),
                        false => open.push(next),
                    }
                }
            };
            for &place in unanswered.iter().filter(|place| !way.used.contains(place)) {
                let ask = &self.ops[place as usize].op.ask;
                add(way.store.after(ask).0, Some(place));
            }
            for lease in way.store.leases() {
                add(way.store.after(&Request::Revoke(lease)).0, None);
            }
            // One that was answered may have made just this revision.
            for known in all
                .iter()
                .filter(|known| known.revision == way.store.revision + 1)
            {
                let ask = &self.ops[known.place as usize].op.ask;
                if matches!(**ask, Request::Revoke(_)) {
                    add(way.store.after(ask).0, None);
                }
            }
            if seen.len() > WAYS_MAX {
                return None;
            }
        }
        Some(done)
    }

    /// An answer that does not show what was there, and what had left that.
    fn misfit(&self, store: &Store, known: RevisionedOp) -> Shortcut {
        let op = &self.ops[known.place as usize].op;
        let (_, is) = store.after(&op.ask);
        let said = op.answer.as_ref().map_or(&[][..], |said| &said.parts);
        let entries = |parts: &[PartResult]| -> Vec<Entry> {
            parts.iter().flat_map(|part| part.entries.clone()).collect()
        };
        let (said, is) = (entries(said), entries(&is.parts));
        let mut others = is.iter().filter(|entry| !said.contains(entry));
        let revision = others
            .next()
            .map_or(known.revision, |(_, held)| held.revision);
        let mut makers = self.known.iter().rev().filter(|other| !other.looks);
        let maker = makers.find(|other| other.revision <= revision && other.place != known.place);
        let places = std::iter::once(known).chain(maker.copied());
        let places = places.map(|known| known.place as usize).collect();
        Shortcut::not_linearizable(places, |told| match told {
            [wrong, maker] => format!("{wrong} does not match the store's state after {maker}"),
            _ => format!("{} does not match the store's state", told[0]),
        })
    }
}
