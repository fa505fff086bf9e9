//! Checks registers with distinct writes by zones, in O(n log n).
//!
//! A value's *cluster* is its write and the reads that returned it. Between the earliest return
//! and the latest call of a cluster the register certainly held that value: a *forward* zone. If
//! the latest call comes before the earliest return, all of the cluster overlaps, and it fits
//! into any one moment between the two: a *backward* zone.
//!
//! ```text
//!  write 1 |---|                            forward zone of 1: from the return of its write
//!                 read 1 |----|             to the call of its last read
//!              <-------->
//!  write 2   |---------------|              backward zone of 2: its one moment must not lie
//!            <--------------->              within the forward zone of another value
//! ```
//!
//! The register is linearizable if and only if the write of every value read was invoked before the
//! read returned, no two forward zones overlap, and no backward zone lies within a forward one
//! (Gibbons and Korach, Testing Shared Memories, 1997). An indeterminate write stays pending
//! forever if its value was read, and is ignored otherwise.
//!
//! A compare-and-set writes its new value right after its old one, so that clusters follow each
//! other in *blocks*: a write, its reads, the cas of its value, the reads of the new value, and so
//! on. The register is linearizable if and only if no value had two such successors, no operation
//! of a block returned before one of an earlier cluster of it was called, and the zones of blocks
//! are as above, from the earliest return to the latest call of the whole block: see
//! [`super::order`]. An indeterminate cas took effect if and only if its new value was observed.

use rustc_hash::FxHashMap;

use crate::model::{NEVER, Shortcut, Timed};

/// An interned register value. The initial value is [`INITIAL`].
pub type Val = u32;

/// The value before the first write.
pub(crate) const INITIAL: Val = 0;

/// A register operation, including its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// A read that returned this value.
    Read(Val),
    /// A write of this value.
    Write(Val),
    /// A cas that replaced the first value with the second.
    Cas(Val, Val),
    /// A failed cas, which observed a value other than this one.
    NotValue(Val),
}

impl Action {
    /// The value that the operation requires.
    pub(crate) fn required_value(self) -> Option<Val> {
        match self {
            Action::Read(value) | Action::Cas(value, _) => Some(value),
            Action::Write(_) | Action::NotValue(_) => None,
        }
    }

    /// The value that the operation writes, if any.
    pub(crate) fn written_value(self) -> Option<Val> {
        match self {
            Action::Write(value) | Action::Cas(_, value) => Some(value),
            Action::Read(_) | Action::NotValue(_) => None,
        }
    }
}

/// Checks a register. Inconclusive unless all written values differ from each other and from the
/// initial value.
pub(super) fn check_register(ops: &[Timed<Action>]) -> Shortcut {
    let Some(mut clusters) = ValueClusters::of(ops) else {
        return Shortcut::None;
    };
    let forked = clusters.link_cas_chains();
    let conflict = clusters
        .find_unwritten_value()
        .or(forked)
        .or_else(|| clusters.find_conflict_within_chain())
        .or_else(|| clusters.find_conflict_between_chains());
    match conflict {
        Some(indices) => Shortcut::Answers(indices),
        None if clusters.can_all_failed_cas_mismatch() => Shortcut::Linearizable,
        None => Shortcut::None,
    }
}

/// The write and the reads of one value, summarized by their first completion and last invocation.
#[derive(Debug, Clone, Copy)]
struct ValueCluster {
    /// The index of the operation that wrote the value.
    write: u32,
    first_return: ZoneBound,
    last_call: ZoneBound,
    /// If a cas wrote this value, the cluster of the value that it replaced.
    before: u32,
    /// If a cas replaced this value, the cluster of the new value.
    after: u32,
    /// The index of a completed operation that proves that the value was written.
    witness: u32,
}

/// A time, and the index of the operation that determines it, if any. Times are event indices plus
/// one, so that the initial write completes at 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ZoneBound {
    at: u32,
    index: u32,
}

/// Marks an absent operation or cluster.
const ABSENT: u32 = u32::MAX;

const EMPTY: ValueCluster = ValueCluster {
    write: ABSENT,
    first_return: ZoneBound {
        at: NEVER,
        index: ABSENT,
    },
    last_call: ZoneBound {
        at: 0,
        index: ABSENT,
    },
    before: ABSENT,
    after: ABSENT,
    witness: ABSENT,
};

/// The cluster of the initial value.
const FIRST: u32 = 0;

/// The Gibbons-Korach zone of a chain of values linked by cas, and the chain's first cluster.
#[derive(Debug, Clone, Copy)]
struct Zone {
    from: u32,
    to: u32,
    forward: bool,
    root: u32,
}

struct ValueClusters<'o> {
    ops: &'o [Timed<Action>],
    all: Vec<ValueCluster>,
    /// The cluster index of each value, if the values are too sparse to be indices themselves.
    indices: Option<FxHashMap<Val, u32>>,
}

impl<'o> ValueClusters<'o> {
    /// Groups the operations by value; `None` if a value is written twice.
    fn of(ops: &'o [Timed<Action>]) -> Option<ValueClusters<'o>> {
        let last = ops.iter().map(|timed| match timed.op {
            Action::Read(value) | Action::Write(value) | Action::NotValue(value) => value,
            Action::Cas(old, new) => old.max(new),
        });
        let last = last.max().unwrap_or(INITIAL) as usize;
        let dense = last < 4 * ops.len() + 64;
        let mut clusters = ValueClusters {
            ops,
            all: vec![EMPTY; if dense { last + 1 } else { 1 }],
            indices: (!dense).then(|| FxHashMap::from_iter([(INITIAL, FIRST)])),
        };
        clusters.all[FIRST as usize].first_return.at = 0;
        for (index, timed) in (0..ABSENT).zip(ops) {
            let (value, before) = match timed.op {
                Action::Read(value) => (value, None),
                Action::Cas(old, new) if old == new && timed.ret == NEVER => continue,
                Action::Cas(old, new) if old == new => (old, None),
                Action::Cas(old, new) => (new, Some(clusters.cluster_index(old))),
                Action::Write(value) => (value, Some(ABSENT)),
                Action::NotValue(_) => continue,
            };
            let cluster = clusters.cluster_index(value);
            let cluster = &mut clusters.all[cluster as usize];
            if let Some(before) = before {
                if cluster.write != ABSENT || value == INITIAL {
                    return None;
                }
                cluster.write = index;
                cluster.before = before;
            }
            let (call, ret) = (timed.call + 1, timed.ret.saturating_add(1));
            if ret < cluster.first_return.at {
                cluster.first_return = ZoneBound { at: ret, index };
            }
            if call > cluster.last_call.at {
                cluster.last_call = ZoneBound { at: call, index };
            }
        }
        Some(clusters)
    }

    fn cluster_index(&mut self, value: Val) -> u32 {
        match &mut self.indices {
            None => value,
            Some(indices) => *indices.entry(value).or_insert_with(|| {
                self.all.push(EMPTY);
                u32::try_from(self.all.len() - 1).unwrap_or(ABSENT)
            }),
        }
    }

    fn cluster_of(&self, value: Val) -> Option<&ValueCluster> {
        let index = match &self.indices {
            None => value,
            Some(indices) => *indices.get(&value)?,
        };
        self.all.get(index as usize)
    }

    fn completion_time_of(&self, index: u32) -> u32 {
        self.ops[index as usize].ret
    }

    /// The index of a completed operation that proves that the operation at `index` took effect;
    /// possibly `index` itself.
    fn completed_witness_of(&self, index: u32) -> u32 {
        let Timed { op, ret, .. } = self.ops[index as usize];
        match op {
            Action::Write(value) | Action::Cas(_, value) if ret == NEVER => self
                .cluster_of(value)
                .map_or(index, |cluster| cluster.witness),
            _ => index,
        }
    }

    /// Marks the values that were definitely written, and links each to the value that a cas
    /// replaced it with. If two cas operations replaced one value, returns the operations that
    /// prove the earliest such fork.
    fn link_cas_chains(&mut self) -> Option<Vec<usize>> {
        let mut forked: Option<[u32; 2]> = None;
        for certain in 0..self.all.len() as u32 {
            let mut witness = self.all[certain as usize].first_return.index;
            let mut at = certain;
            while witness != ABSENT && self.all[at as usize].witness == ABSENT {
                let cluster = &mut self.all[at as usize];
                if cluster.first_return.index != ABSENT {
                    witness = cluster.first_return.index;
                }
                cluster.witness = witness;
                let before = cluster.before;
                if before == ABSENT {
                    break;
                }
                let after = self.all[before as usize].after;
                if after == ABSENT {
                    self.all[before as usize].after = at;
                } else {
                    let both = [self.all[after as usize].witness, witness];
                    let known = |both: [u32; 2]| {
                        both.map(|index| self.completion_time_of(index))
                            .into_iter()
                            .max()
                    };
                    let first = forked.filter(|&first| known(first) < known(both));
                    forked = first.or(Some(both));
                }
                at = before;
            }
        }
        forked.map(|both| self.completed_witnesses_of(both))
    }

    /// Finds the earliest observation of a value whose write had not been invoked, and returns the
    /// operations that prove it.
    fn find_unwritten_value(&self) -> Option<Vec<usize>> {
        let happened = self.all[1..]
            .iter()
            .filter(|cluster| cluster.witness != ABSENT);
        let unwritten = happened.filter(|cluster| match self.ops.get(cluster.write as usize) {
            None => true,
            Some(write) => cluster.first_return.at <= write.call,
        });
        let shown = unwritten.map(|cluster| cluster.witness);
        let first = shown.min_by_key(|&index| self.completion_time_of(index));
        first.map(|index| self.completed_witnesses_of([index]))
    }

    /// The clusters in the cas chain that starts at `root`.
    fn cas_chain(&self, root: u32) -> impl Iterator<Item = &ValueCluster> {
        let at = |at: u32| self.all.get(at as usize);
        std::iter::successors(at(root), move |cluster| at(cluster.after))
    }

    /// The clusters that start a cas chain: those of the initial value and of plain writes.
    fn chain_roots(&self) -> impl Iterator<Item = u32> {
        let all = (FIRST..ABSENT).zip(&self.all);
        let roots = all.filter(|&(at, cluster)| {
            at == FIRST || (cluster.write != ABSENT && cluster.before == ABSENT)
        });
        roots.map(|(at, _)| at)
    }

    /// Finds a cas chain that is cyclic or whose order contradicts real time, and returns the
    /// operations that prove it.
    fn find_conflict_within_chain(&self) -> Option<Vec<usize>> {
        let mut linked = 0;
        for root in self.chain_roots() {
            let mut last_call = EMPTY.last_call;
            for (stage, cluster) in self.cas_chain(root).enumerate() {
                if stage > 0 && cluster.first_return.at < last_call.at {
                    let ends = [cluster.first_return.index, last_call.index];
                    return Some(self.completed_witnesses_of(ends));
                }
                last_call = last_call.max(cluster.last_call);
                linked += usize::from(stage > 0);
            }
        }
        let is_linked =
            |cluster: &&ValueCluster| cluster.before != ABSENT && cluster.witness != ABSENT;
        if self.all.iter().filter(is_linked).count() == linked {
            return None;
        }
        let mut in_circle: Vec<bool> = self.all.iter().map(|cluster| is_linked(&cluster)).collect();
        for root in self.chain_roots() {
            for cluster in self.cas_chain(root) {
                if let Some(after) = in_circle.get_mut(cluster.after as usize) {
                    *after = false;
                }
            }
        }
        let all = self.all.iter().zip(in_circle).filter(|&(_, is)| is);
        Some(self.completed_witnesses_of(all.map(|(cluster, _)| cluster.witness)))
    }

    /// Finds two cas chains whose zones conflict, and returns the operations that prove it.
    fn find_conflict_between_chains(&self) -> Option<Vec<usize>> {
        let mut open: Option<Zone> = None;
        let zones = self.zones();
        let order = sort_zones_by_start(&zones);
        for &zone in order.iter().filter_map(|&index| zones.get(index as usize)) {
            if let Some(around) = open
                && zone.from < around.to
                && (zone.forward || zone.to < around.to)
            {
                let bounds = [
                    self.chain_zone_bounds(around.root),
                    self.chain_zone_bounds(zone.root),
                ];
                let bounds = bounds.as_flattened().iter().map(|bound| bound.index);
                return Some(self.completed_witnesses_of(bounds));
            }
            if zone.forward {
                open = Some(zone);
            }
        }
        None
    }

    /// The zones of all cas chains, omitting unobserved indeterminate writes and an unobserved
    /// initial value.
    fn zones(&self) -> Vec<Zone> {
        let zones = self.chain_roots().filter_map(|root| {
            let [first_return, last_call] = self.chain_zone_bounds(root).map(|bound| bound.at);
            (first_return != NEVER && last_call != 0).then(|| Zone {
                from: first_return.min(last_call),
                to: first_return.max(last_call),
                forward: first_return < last_call,
                root,
            })
        });
        let mut all = Vec::with_capacity(self.chain_roots().count());
        all.extend(zones);
        all
    }

    /// The first completion and the last invocation in the cas chain that starts at `root`.
    fn chain_zone_bounds(&self, root: u32) -> [ZoneBound; 2] {
        let bounds = [EMPTY.first_return, EMPTY.last_call];
        self.cas_chain(root)
            .fold(bounds, |[first_return, last_call], cluster| {
                [
                    first_return.min(cluster.first_return),
                    last_call.max(cluster.last_call),
                ]
            })
    }

    /// The completed operations that prove that the operations at `indices` took effect. For a
    /// clearer counterexample, the result also has the writes of their values that had completed by
    /// then.
    fn completed_witnesses_of(&self, indices: impl IntoIterator<Item = u32>) -> Vec<usize> {
        let indices = indices.into_iter().filter(|&index| index != ABSENT);
        let mut witnesses: Vec<u32> = indices
            .map(|index| self.completed_witness_of(index))
            .collect();
        let last = witnesses
            .iter()
            .map(|&index| self.completion_time_of(index))
            .max();
        let writes = witnesses.iter().filter_map(|&index| {
            let (Action::Read(value) | Action::Write(value) | Action::Cas(_, value)) =
                self.ops[index as usize].op
            else {
                return None;
            };
            let write = self.cluster_of(value)?.write;
            (write != ABSENT && Some(self.completion_time_of(write)) <= last).then_some(write)
        });
        witnesses.extend(writes.collect::<Vec<u32>>());
        witnesses.sort_unstable();
        witnesses.dedup();
        witnesses.into_iter().map(|index| index as usize).collect()
    }

    /// Whether, in every linearization, each failed cas overlaps a time at which the register did
    /// not hold its expected value.
    fn can_all_failed_cas_mismatch(&self) -> bool {
        let others = self.ops.iter().filter_map(|timed| match timed.op {
            Action::NotValue(INITIAL) => Some((&self.all[FIRST as usize], timed)),
            Action::NotValue(value) => {
                let happened = |cluster: &&ValueCluster| cluster.witness != ABSENT;
                Some((self.cluster_of(value).filter(happened)?, timed))
            }
            _ => None,
        });
        let mut others = others.peekable();
        if others.peek().is_none() {
            return true;
        }
        let overwritten = self.overwrite_times();
        others.all(|(cluster, other)| {
            let (began, ended) = (other.call + 1, other.ret + 1);
            let write = self.ops.get(cluster.write as usize);
            let after = self.all.get(cluster.after as usize);
            let there = match self.ops.get(cluster.witness as usize) {
                Some(witness) => witness.ret + 1,
                None => 0,
            };
            let later = overwritten.partition_point(|&(call, _)| call <= there);
            let later = overwritten.get(later);
            write.is_some_and(|write| began <= write.call)
                || after.is_some_and(|after| after.first_return.at < ended)
                || later.is_some_and(|&(_, first_return)| first_return < ended)
        })
    }

    /// For each cas chain in invocation order, the invocation of its first write and the earliest
    /// completion in it or any later chain.
    fn overwrite_times(&self) -> Vec<(u32, u32)> {
        let blocks = self
            .chain_roots()
            .filter(|&root| root != FIRST)
            .map(|root| {
                let write = self.all[root as usize].write;
                let [first_return, _] = self.chain_zone_bounds(root);
                (self.ops[write as usize].call + 1, first_return.at)
            });
        let mut blocks: Vec<(u32, u32)> = blocks.collect();
        blocks.sort_unstable();
        let mut first = NEVER;
        for (_, first_return) in blocks.iter_mut().rev() {
            first = first.min(*first_return);
            *first_return = first;
        }
        blocks
    }
}

/// Indices of the zones, sorted by start time, which must be distinct. The result may be padded
/// with [`ABSENT`].
fn sort_zones_by_start(zones: &[Zone]) -> Vec<u32> {
    let last = zones.iter().map(|zone| zone.from).max().unwrap_or(0) as usize;
    let indices = (0..ABSENT).zip(zones);
    if last > 8 * zones.len() {
        let mut order: Vec<u32> = indices.map(|(index, _)| index).collect();
        order.sort_unstable_by_key(|&index| zones[index as usize].from);
        return order;
    }
    let mut order = vec![ABSENT; last + 1];
    for (index, zone) in indices {
        order[zone.from as usize] = index;
    }
    order
}
