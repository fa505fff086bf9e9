//! Infers a partial version order and the resulting dependencies.
//!
//! A version is a transaction's last write to a key, or the key's initial value. One version
//! precedes another if a transaction read the first and wrote the second (at read committed and
//! above, where any other order would form a cycle) or, if declared, if they were observed in that
//! order within a session or in real time. A read after the transaction's own write gives no
//! information about earlier versions. The initial value precedes all others; only versions without
//! another predecessor need that edge.
//!
//! Every reader of a version precedes every writer of a later one, which takes a quadratic number
//! of edges. If that is large, set vertices represent the writers:
//!
//! ```text
//! reader --rw--> [from w1 on] --pass--> w1, [from w2 on] --pass--> w2, ...
//! reader w2 --rw--> [up to w1] --pass--> w1        and [from w3 on]: not before itself
//! ```

use history::Header;
use verdict::params::{Param, Takes};

use crate::graph::{Dep, Deps, Edges, Graph};
use crate::id::to_id;
use crate::input::NEVER;
use crate::registers::{INIT, Read, RegisterTxns};
use crate::sets;

const fn flag_param(name: &'static str, about: &'static str) -> Param {
    Param {
        name,
        takes: Takes::Flag,
        default: "false",
        about,
    }
}

pub(super) const WFR_KEYS: Param = flag_param(
    "wfr_keys",
    "assume that writes follow reads: the version that a transaction reads precedes the one it \
     writes, even below read committed",
);

pub(super) const SEQUENTIAL_KEYS: Param = flag_param(
    "sequential_keys",
    "assume that each key is sequentially consistent: every session observes its versions in \
     order",
);

pub(super) const LINEARIZABLE_KEYS: Param = flag_param(
    "linearizable_keys",
    "assume that each key is linearizable: transactions observe its versions in real-time order",
);

/// The declared assumptions from which version order may be inferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VersionAssumptions {
    pub(super) wfr: bool,
    pub(super) sequential: bool,
    pub(super) linearizable: bool,
}

impl VersionAssumptions {
    pub(super) fn of(header: &Header) -> VersionAssumptions {
        let is_set = |param: Param| header.params.get(param.name) == Some(&true.into());
        VersionAssumptions {
            wfr: is_set(WFR_KEYS),
            sequential: is_set(SEQUENTIAL_KEYS),
            linearizable: is_set(LINEARIZABLE_KEYS),
        }
    }

    pub(super) fn any_declared(self) -> bool {
        self.wfr || self.sequential || self.linearizable
    }
}

pub(super) struct Versions<'r> {
    registers: &'r RegisterTxns,
    /// Edges from versions to later versions. Initial values are numbered after all written
    /// versions.
    pub(super) order: Graph,
    writers: Vec<u32>,
    /// The offset of each version in `readers`.
    reader_starts: Vec<u32>,
    readers: Vec<u32>,
    /// The versions of each cyclic component.
    pub(super) cycles: Vec<Vec<u32>>,
    /// Whether ww edges add information beyond the wr edges.
    has_ww: bool,
    /// Version and transaction of each read-modify-write, sorted.
    pub(super) updates: Vec<(u32, u32)>,
}

impl<'r> Versions<'r> {
    pub(super) fn of(
        registers: &'r RegisterTxns,
        assumptions: VersionAssumptions,
        after: &[u32],
        session: &[u32],
    ) -> Versions<'r> {
        let mut writers = vec![NEVER; registers.version_count()];
        for txn in (0..).take(registers.len()) {
            let versions = registers.written_version_ids(txn);
            writers[versions.start as usize..versions.end as usize].fill(txn);
        }
        let mut versions = Versions {
            registers,
            order: Graph::build(0, |_| {}),
            writers,
            reader_starts: Vec::new(),
            readers: Vec::new(),
            cycles: Vec::new(),
            has_ww: assumptions.any_declared(),
            updates: Vec::new(),
        };
        versions.index_readers();
        let mut pairs = Vec::new();
        versions.order_by_read_modify_writes(&mut pairs);
        if assumptions.sequential {
            versions.order_by_sessions(session, &mut pairs);
        }
        if assumptions.linearizable {
            versions.order_by_real_time(after, &mut pairs);
        }
        versions.build_version_order(&pairs);
        versions
    }

    /// The number of versions, including initial values.
    fn len(&self) -> usize {
        self.writers.len() + self.registers.key_count()
    }

    /// The version of `key` that `writer` wrote, or the initial version for [`INIT`].
    pub(super) fn version_of(&self, key: u32, writer: u32) -> Option<u32> {
        match writer {
            INIT => Some(to_id(self.writers.len()) + key),
            _ => self.registers.written_version(writer, key),
        }
    }

    /// The writer of a version; `None` for an initial value.
    pub(super) fn writer(&self, version: u32) -> Option<u32> {
        self.writers.get(version as usize).copied()
    }

    fn readers(&self, version: u32) -> &[u32] {
        let version = version as usize;
        let range = self.reader_starts[version]..self.reader_starts[version + 1];
        &self.readers[range.start as usize..range.end as usize]
    }

    fn index_readers(&mut self) {
        let registers = self.registers;
        let txns = (0..).take(registers.len());
        let reads = txns.flat_map(|txn| registers.reads(txn).iter().map(move |read| (txn, *read)));
        let version =
            |(txn, read): (u32, Read)| Some((txn, self.version_of(read.key, read.writer)?));
        let reads: Vec<(u32, u32)> = reads.filter_map(version).collect();
        let mut starts = vec![0u32; self.len() + 1];
        for &(_, version) in &reads {
            starts[version as usize + 1] += 1;
        }
        for at in 0..self.len() {
            starts[at + 1] += starts[at];
        }
        let mut next = starts.clone();
        let mut readers = vec![0; reads.len()];
        for (txn, version) in reads {
            let position = &mut next[version as usize];
            readers[*position as usize] = txn;
            *position += 1;
        }
        self.reader_starts = starts;
        self.readers = readers;
    }

    /// The reads of a transaction that precede its own write of their key.
    fn reads_before_write(&self, txn: u32) -> impl Iterator<Item = Read> {
        let reads = self.registers.reads(txn).iter().copied();
        reads.filter(|read| !read.follows_own_write)
    }

    /// Calls `each` with every key of a transaction, and the first and last version that it read or
    /// wrote.
    fn for_each_access(&self, txn: u32, mut each: impl FnMut(u32, u32, u32)) {
        let reads: Vec<Read> = self.reads_before_write(txn).collect();
        for (at, read) in reads.iter().enumerate() {
            let is_first = reads[..at].iter().all(|other| other.key != read.key);
            let Some(first) = self.version_of(read.key, read.writer).filter(|_| is_first) else {
                continue;
            };
            let last = self.registers.written_version(txn, read.key).or_else(|| {
                let last = reads.iter().rfind(|other| other.key == read.key)?;
                self.version_of(read.key, last.writer)
            });
            each(read.key, first, last.unwrap_or(first));
        }
        for (key, version) in self.registers.written_versions(txn) {
            if reads.iter().all(|read| read.key != key) {
                each(key, version, version);
            }
        }
    }

    fn order_by_read_modify_writes(&mut self, pairs: &mut Vec<(u32, u32)>) {
        for txn in (0..).take(self.registers.len()) {
            for (key, version) in self.registers.written_versions(txn) {
                let read = self.reads_before_write(txn).find(|read| read.key == key);
                if let Some(read) = read.and_then(|read| self.version_of(key, read.writer)) {
                    pairs.push((read, version));
                    self.updates.push((read, txn));
                }
            }
        }
        self.updates.sort_unstable();
        self.updates.dedup();
    }

    /// Orders the versions of each key as each session observed them.
    fn order_by_sessions(&self, session: &[u32], pairs: &mut Vec<(u32, u32)>) {
        let mut txns: Vec<u32> = (0..).take(self.registers.len()).collect();
        txns.retain(|&txn| self.registers.committed[txn as usize]);
        txns.sort_by_key(|&txn| session[txn as usize]);
        let mut last_observed = vec![(NEVER, NEVER); self.registers.key_count()];
        for txn in txns {
            let session = session[txn as usize];
            self.for_each_access(txn, |key, first, last| {
                let (of, before) =
                    std::mem::replace(&mut last_observed[key as usize], (session, last));
                if of == session && before != first {
                    pairs.push((before, first));
                }
                if first != last {
                    pairs.push((first, last));
                }
            });
        }
    }

    /// Orders each version that a transaction observed after those of its real-time predecessors,
    /// omitting transitive pairs.
    fn order_by_real_time(&self, after: &[u32], pairs: &mut Vec<(u32, u32)>) {
        // Key, transaction, first version and last version.
        let mut accesses: Vec<(u32, u32, u32, u32)> = Vec::new();
        for txn in (0..).take(self.registers.len()) {
            if self.registers.committed[txn as usize] {
                self.for_each_access(txn, |key, first, last| {
                    accesses.push((key, txn, first, last))
                });
            }
        }
        accesses.sort_unstable();
        for of_key in accesses.chunk_by(|a, b| a.0 == b.0) {
            // The frontier of completed transactions: first real-time successor and last version of
            // each.
            let mut latest: Vec<(u32, u32)> = Vec::new();
            let mut ends: Vec<usize> = (0..of_key.len()).collect();
            ends.sort_by_key(|&at| after[of_key[at].1 as usize]);
            let mut ends = ends.into_iter().peekable();
            for &(_, txn, first, last_version) in of_key {
                while let Some(end) = ends.next_if(|&end| after[of_key[end].1 as usize] <= txn) {
                    let (_, ended, _, last) = of_key[end];
                    latest.retain(|&(before, _)| before > ended);
                    latest.push((after[ended as usize], last));
                }
                if first != last_version {
                    pairs.push((first, last_version));
                }
                let others = latest.iter().filter(|&&(_, before)| before != first);
                pairs.extend(others.map(|&(_, before)| (before, first)));
            }
        }
    }

    /// Builds the version order from `pairs`, omitting keys on which it is cyclic.
    fn build_version_order(&mut self, pairs: &[(u32, u32)]) {
        let all = Graph::build(self.len(), |edges| {
            for &(from, to) in pairs {
                edges.add(from, to, Dep::Ww);
            }
        });
        self.cycles = all
            .strong_components(Deps::of(&[Dep::Ww]))
            .nontrivial_components();
        let mut is_cyclic = vec![false; self.registers.key_count()];
        for &version in self.cycles.iter().flatten() {
            is_cyclic[self.key_of(version) as usize] = true;
        }
        let kept = |version: u32| !is_cyclic[self.key_of(version) as usize];
        let mut has_earlier = vec![false; self.len()];
        for edge in all.all_edges() {
            has_earlier[edge.target() as usize] = true;
        }
        let order = Graph::build(self.len(), |edges| {
            for from in (0..).take(self.len()).filter(|&version| kept(version)) {
                for edge in all.outgoing(from) {
                    edges.add(from, edge.target(), Dep::Ww);
                }
            }
            for (version, &writer) in (0..).zip(&self.writers) {
                let is_first = !has_earlier[version as usize] && kept(version);
                if is_first && self.registers.committed[writer as usize] {
                    let initial = to_id(self.writers.len()) + self.key_of(version);
                    edges.add(initial, version, Dep::Ww);
                }
            }
        });
        self.order = order.without_parallel_edges();
    }

    pub(super) fn key_of(&self, version: u32) -> u32 {
        match self.writer(version) {
            None => version - to_id(self.writers.len()),
            Some(writer) => {
                let position = version - self.registers.written_version_ids(writer).start;
                self.registers.written_keys(writer)[position as usize]
            }
        }
    }

    /// The versions whose rw edges need auxiliary set vertices, each with the id of its first such
    /// vertex; and the total number of these vertices.
    fn allocate_set_vertices(&self) -> (Vec<(u32, u32)>, usize) {
        let mut first_set = Vec::new();
        let mut count = 0;
        for version in (0..).take(self.len()) {
            let before = self.readers(version).len();
            let after = self.order.outgoing(version).len();
            if sets::need_set_vertices(before, after) {
                first_set.push((version, to_id(self.registers.len() + count)));
                count += sets::set_vertex_count(after);
            }
        }
        (first_set, count)
    }

    /// Returns the number of auxiliary vertices needed, and a function that adds the ww and rw
    /// edges.
    pub(super) fn dependency_edge_builder(&self) -> (usize, impl Fn(&mut Edges)) {
        let (first_set, count) = self.allocate_set_vertices();
        (count, move |edges: &mut Edges| {
            let mut large = first_set.iter().peekable();
            for version in (0..).take(self.len()) {
                let later = self.order.outgoing(version);
                let later = || later.iter().filter_map(|edge| self.writer(edge.target()));
                if let Some(writer) = self.writer(version).filter(|_| self.has_ww) {
                    later().for_each(|other| edges.add(writer, other, Dep::Ww));
                }
                match large.next_if(|large| large.0 == version) {
                    Some(&(_, first)) => {
                        let mut later: Vec<u32> = later().collect();
                        later.sort_unstable();
                        sets::add_set_member_edges(later.iter().copied(), first, edges);
                        for &reader in self.readers(version) {
                            let own = later.binary_search(&reader).ok();
                            sets::add_rw_edges(reader, own, later.len(), first, edges);
                        }
                    }
                    None => {
                        for &reader in self.readers(version) {
                            later().for_each(|other| edges.add(reader, other, Dep::Rw));
                        }
                    }
                }
            }
        })
    }

    pub(super) fn heap_bytes(&self) -> u64 {
        let numbers = self.writers.capacity() + self.reader_starts.capacity();
        let numbers = numbers + self.readers.capacity() + 2 * self.updates.capacity();
        self.order.heap_bytes() + 4 * numbers as u64
    }
}
