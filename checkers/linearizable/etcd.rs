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
use crate::order::{Stages, explain_order_conflict};

/// An atomic operation on the whole store.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct EtcdOp {
    pub(crate) request: Arc<Request>,
    /// The response; `None` for an indeterminate operation.
    pub(crate) answer: Option<Arc<Response>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Request {
    /// Runs `then` if all comparisons hold, and `otherwise` if not.
    Txn {
        expected: Vec<Comparison>,
        then: Vec<TxnOp>,
        otherwise: Vec<TxnOp>,
    },
    /// Deletes all keys attached to this lease.
    Revoke(i64),
}

/// A comparison of a key's revision or version; 0 means that the key does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Comparison {
    pub(crate) key: Arc<str>,
    pub(crate) revision: Option<i64>,
    pub(crate) version: Option<i64>,
}

/// A get, put or delete within a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum TxnOp {
    Get {
        from: Arc<str>,
        /// The exclusive end of the range; `None` for a single key.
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

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Response {
    /// The store's revision after the request.
    pub(crate) revision: i64,
    pub(crate) succeeded: bool,
    /// The result of each operation in the transaction.
    pub(crate) parts: Vec<TxnOpResult>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct TxnOpResult {
    pub(crate) entries: Vec<KeyEntry>,
    pub(crate) count: u64,
    pub(crate) deleted: u64,
}

pub(crate) type KeyEntry = (Arc<str>, KeyState);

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
pub(crate) const INITIAL_REVISION: i64 = 1;

impl Request {
    /// Whether the request is read-only in every state.
    pub(crate) fn is_read_only(&self) -> bool {
        let is_read = |part: &TxnOp| matches!(part, TxnOp::Get { .. });
        match self {
            Request::Txn {
                then, otherwise, ..
            } => then.iter().chain(otherwise).all(is_read),
            Request::Revoke(_) => false,
        }
    }

    /// Whether the request created a revision; `None` if the response does not show that.
    pub(crate) fn did_create_revision(&self, answer: &Response) -> Option<bool> {
        match self {
            Request::Txn {
                then, otherwise, ..
            } => {
                let done = if answer.succeeded { then } else { otherwise };
                let mut done = done.iter().zip(&answer.parts);
                Some(done.any(|(part, recorded)| match part {
                    TxnOp::Get { .. } => false,
                    TxnOp::Put { .. } => true,
                    TxnOp::Delete(_) => recorded.deleted > 0,
                }))
            }
            Request::Revoke(_) => None,
        }
    }
}

impl Response {
    /// Whether this recorded response matches the model's response, ignoring unrecorded fields.
    pub(crate) fn matches(&self, actual: &Response) -> bool {
        let known = |recorded: i64, actual: i64| recorded == 0 || recorded == actual;
        let entry = |(recorded, actual): (&KeyEntry, &KeyEntry)| {
            recorded.0 == actual.0
                // A keys-only get returns no values.
                && (actual.1.value == NULL || recorded.1.value == actual.1.value)
                && known(recorded.1.revision, actual.1.revision)
                && known(recorded.1.version, actual.1.version)
        };
        let part = |(recorded, actual): (&TxnOpResult, &TxnOpResult)| {
            (recorded.count, recorded.deleted, recorded.entries.len())
                == (actual.count, actual.deleted, actual.entries.len())
                && recorded.entries.iter().zip(&actual.entries).all(entry)
        };
        self.revision == actual.revision
            && self.succeeded == actual.succeeded
            && self.parts.len() == actual.parts.len()
            && self.parts.iter().zip(&actual.parts).all(part)
    }
}

impl Store {
    pub(crate) fn new() -> Store {
        Store {
            revision: INITIAL_REVISION,
            keys: BTreeMap::new(),
        }
    }

    /// Applies a request, and returns the new store and the response.
    pub(crate) fn apply_request(&self, request: &Request) -> (Store, Response) {
        let mut next = self.clone();
        let mut parts = Vec::new();
        let mut succeeded = true;
        match request {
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
                parts.extend(
                    done.iter()
                        .map(|part| next.apply_txn_op(part, self.revision + 1)),
                );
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
        let answer = Response {
            revision,
            succeeded,
            parts,
        };
        (next, answer)
    }

    /// Applies one operation of a transaction. Any change gets `revision`.
    fn apply_txn_op(&mut self, part: &TxnOp, revision: i64) -> TxnOpResult {
        match part {
            TxnOp::Get {
                from,
                end,
                limit,
                keys_only,
            } => self.read_range(from, end.as_ref(), *limit, *keys_only),
            TxnOp::Put { key, value, lease } => {
                let version = self.keys.get(key).map_or(0, |held| held.version) + 1;
                let held = KeyState {
                    value: *value,
                    revision,
                    version,
                    lease: *lease,
                };
                self.keys.insert(key.clone(), held);
                self.revision = revision;
                TxnOpResult::default()
            }
            TxnOp::Delete(key) => {
                let deleted = u64::from(self.keys.remove(key).is_some());
                if deleted > 0 {
                    self.revision = revision;
                }
                TxnOpResult {
                    deleted,
                    ..TxnOpResult::default()
                }
            }
        }
    }

    fn read_range(
        &self,
        from: &Arc<str>,
        end: Option<&Arc<str>>,
        limit: u64,
        keys_only: bool,
    ) -> TxnOpResult {
        let mut entries: Vec<KeyEntry> = match end {
            None => self
                .keys
                .get_key_value(from)
                .into_iter()
                .collect::<Vec<_>>(),
            // etcd encodes an unbounded range this way.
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
        TxnOpResult {
            entries,
            count,
            deleted: 0,
        }
    }

    fn attached_leases(&self) -> BTreeSet<i64> {
        let leases = self.keys.values().map(|held| held.lease);
        leases.filter(|&lease| lease != 0).collect()
    }
}

/// The maximum number of `GapAssignment`s to track.
const ASSIGNMENTS_MAX: usize = 4096;

/// One way to attribute the unexplained revisions so far to indeterminate operations and lease
/// expiries.
#[derive(Clone, PartialEq, Eq, Hash)]
struct GapAssignment {
    store: Store,
    /// The sorted indices of the indeterminate operations that created a revision.
    used: Vec<u32>,
}

/// An operation whose response reports a revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RevisionedOp {
    revision: i64,
    /// Whether the operation only observed the revision, as far as its response shows.
    is_read: bool,
    index: u32,
}

/// Checks linearizability by replaying the operations in revision order.
pub(crate) fn check_by_replay(ops: &[Timed<EtcdOp>]) -> Shortcut {
    let mut known: Vec<RevisionedOp> = (0u32..)
        .zip(ops)
        .filter_map(|(index, timed)| {
            let answer = timed.op.answer.as_ref()?;
            Some(RevisionedOp {
                revision: answer.revision,
                is_read: timed.op.request.did_create_revision(answer) != Some(true),
                index,
            })
        })
        .collect();
    known.sort_unstable();
    let made_one = |pair: &[RevisionedOp]| {
        pair[0].revision == pair[1].revision && !pair[0].is_read && !pair[1].is_read
    };
    if let Some(pair) = known.windows(2).find(|pair| made_one(pair)) {
        let indices = pair.iter().map(|known| known.index as usize).collect();
        return Shortcut::not_linearizable(indices, |ops_text| {
            format!(
                "{} and {} created the same revision",
                ops_text[0], ops_text[1]
            )
        });
    }
    let slots: Vec<&[RevisionedOp]> = known.chunk_by(|a, b| a.revision == b.revision).collect();
    let mut stages = Stages::new(ops, 2 * slots.len());
    for (slot, all) in (0u32..).zip(&slots) {
        for known in *all {
            stages.add_op(2 * slot + u32::from(known.is_read), known.index);
        }
    }
    if let Some(conflict) = stages.find_real_time_conflict() {
        return explain_order_conflict(conflict, None);
    }
    let replay = RevisionReplay {
        ops,
        known: &known,
        deadlines: stages.completion_deadlines(),
    };
    replay.check_responses(&slots)
}

/// Replays operations in revision order.
struct RevisionReplay<'o> {
    ops: &'o [Timed<EtcdOp>],
    known: &'o [RevisionedOp],
    deadlines: Vec<u32>,
}

impl RevisionReplay<'_> {
    /// Compares every response with the store, in revision order.
    fn check_responses(&self, slots: &[&[RevisionedOp]]) -> Shortcut {
        let mut assignments = vec![GapAssignment {
            store: Store::new(),
            used: Vec::new(),
        }];
        for (slot, all) in slots.iter().enumerate() {
            let first = all[0];
            let before = first.revision - i64::from(!first.is_read);
            assignments = match self.fill_revision_gaps(
                assignments,
                before,
                self.deadlines[2 * slot],
                all,
            ) {
                None => return Shortcut::None,
                Some(assignments) if assignments.is_empty() => {
                    let last = slot
                        .checked_sub(1)
                        .map(|last| slots[last][0].index as usize);
                    let indices = std::iter::once(first.index as usize).chain(last);
                    return Shortcut::not_linearizable(indices.collect(), |ops_text| {
                        format!(
                            "{} reports a revision that implies more changes than were requested",
                            ops_text[0]
                        )
                    });
                }
                Some(assignments) => assignments,
            };
            for known in *all {
                let op = &self.ops[known.index as usize].op;
                let fitting = |assignment: &GapAssignment| {
                    let (store, actual) = assignment.store.apply_request(&op.request);
                    let fits = op
                        .answer
                        .as_ref()
                        .is_some_and(|recorded| recorded.matches(&actual));
                    let used = assignment.used.clone();
                    fits.then_some(GapAssignment { store, used })
                };
                let next: Vec<GapAssignment> = assignments.iter().filter_map(fitting).collect();
                if next.is_empty() {
                    return self.report_response_mismatch(&assignments[0].store, *known);
                }
                assignments = next;
            }
        }
        Shortcut::Linearizable
    }

    /// Extends each assignment with indeterminate operations and lease expiries until the store
    /// reaches revision `target_revision`. `None` if there are too many ways to do so.
    fn fill_revision_gaps(
        &self,
        assignments: Vec<GapAssignment>,
        target_revision: i64,
        deadline: u32,
        next_ops: &[RevisionedOp],
    ) -> Option<Vec<GapAssignment>> {
        let is_there = |assignment: &GapAssignment| assignment.store.revision == target_revision;
        if assignments.iter().all(is_there) {
            return Some(assignments);
        }
        let indeterminate: Vec<u32> = (0u32..)
            .zip(self.ops)
            .take_while(|(_, timed)| timed.call < deadline)
            .filter(|(_, timed)| timed.op.answer.is_none())
            .map(|(index, _)| index)
            .collect();
        let (mut done, mut open) = assignments
            .into_iter()
            .partition::<Vec<GapAssignment>, _>(is_there);
        let mut seen: FxHashSet<GapAssignment> = FxHashSet::default();
        while let Some(assignment) = open.pop() {
            let mut add = |store: Store, by: Option<u32>| {
                let mut used = assignment.used.clone();
                if let Some(by) = by {
                    used.insert(used.partition_point(|&other| other < by), by);
                }
                let next = GapAssignment { store, used };
                if next.store.revision == assignment.store.revision + 1 && seen.insert(next.clone())
                {
                    if is_there(&next) {
                        done.push(next)
                    } else {
                        open.push(next)
                    }
                }
            };
            for &index in indeterminate
                .iter()
                .filter(|index| !assignment.used.contains(index))
            {
                let request = &self.ops[index as usize].op.request;
                add(assignment.store.apply_request(request).0, Some(index));
            }
            for lease in assignment.store.attached_leases() {
                add(
                    assignment.store.apply_request(&Request::Revoke(lease)).0,
                    None,
                );
            }
            // An acknowledged revoke may have created this revision.
            for known in next_ops
                .iter()
                .filter(|known| known.revision == assignment.store.revision + 1)
            {
                let request = &self.ops[known.index as usize].op.request;
                if matches!(**request, Request::Revoke(_)) {
                    add(assignment.store.apply_request(request).0, None);
                }
            }
            if seen.len() > ASSIGNMENTS_MAX {
                return None;
            }
        }
        Some(done)
    }

    /// Reports a response that does not match the store, with the write that produced the state.
    fn report_response_mismatch(&self, store: &Store, known: RevisionedOp) -> Shortcut {
        let op = &self.ops[known.index as usize].op;
        let (_, actual) = store.apply_request(&op.request);
        let recorded = op
            .answer
            .as_ref()
            .map_or(&[][..], |recorded| &recorded.parts);
        let entries = |parts: &[TxnOpResult]| -> Vec<KeyEntry> {
            parts.iter().flat_map(|part| part.entries.clone()).collect()
        };
        let (recorded, actual) = (entries(recorded), entries(&actual.parts));
        let mut others = actual.iter().filter(|entry| !recorded.contains(entry));
        let revision = others
            .next()
            .map_or(known.revision, |(_, held)| held.revision);
        let mut makers = self.known.iter().rev().filter(|other| !other.is_read);
        let maker = makers.find(|other| other.revision <= revision && other.index != known.index);
        let indices = std::iter::once(known).chain(maker.copied());
        let indices = indices.map(|known| known.index as usize).collect();
        Shortcut::not_linearizable(indices, |ops_text| match ops_text {
            [wrong, maker] => format!("{wrong} does not match the store's state after {maker}"),
            _ => format!("{} does not match the store's state", ops_text[0]),
        })
    }
}
