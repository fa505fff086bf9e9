//! Derives commit-order constraints from each transaction's causal past.
//!
//! A vector clock records the prefix of each session that precedes a transaction. It is kept only
//! while a reader or session successor of that transaction remains. For each read and session, the
//! check finds the last write of the key that is visible to the reader but not to the writer:
//!
//! ```text
//! key x   [ session 0: 3 9 | session 2: 1 4 7 ]    numbers within the session, with a cursor each
//!                        ^                ^        where the last search ended
//! ```
//!
//! Sessions and reads form chains of at most k sessions. Without session order there are no such
//! chains, so [`derive_sessionless_constraints`] searches backwards from each reader. That is
//! superlinear, but needed only if the history is not causal with session order.

use verdict::{Budget, Exhausted};

use super::query::{Constraint, VisibilityQuery};
use super::ready::{SPEND_EVERY, TopoSort};
use crate::anomalies::OrderKind;
use crate::id::to_id;
use crate::input::NEVER;
use crate::registers::{INIT, RegisterTxns};

/// Derives the constraints that the causal order does not already imply, keeping only the last
/// writer of each session. Returns `None` if the causal order is cyclic.
pub(super) fn derive_constraints(
    query: VisibilityQuery<'_>,
    budget: &Budget,
) -> Result<Option<Vec<Constraint>>, Exhausted> {
    let mut sweep = ClockSweep::new(query, budget)?;
    let mut ends: Vec<u32> = Vec::new();
    if query.needs == OrderKind::Realtime {
        let committed = &query.registers.committed;
        let ended = |&txn: &u32| {
            committed[txn as usize] && (query.after[txn as usize] as usize) < committed.len()
        };
        ends.extend((0..to_id(committed.len())).filter(ended));
        ends.sort_by_key(|&txn| query.after[txn as usize]);
        sweep.clocks.add_references(&ends);
    }
    let mut ready = TopoSort::new(query.registers, true);
    let mut ends = ends.into_iter().peekable();
    for txn in (0..).take(query.registers.len()) {
        if txn % SPEND_EVERY == 0 {
            sweep.charge_budget(budget)?;
        }
        while let Some(end) = ends.next_if(|&end| query.after[end as usize] <= txn) {
            if !ready.is_emitted(end) {
                return Ok(None);
            }
            sweep.join_completed_txn_clock(end);
        }
        if query.registers.committed[txn as usize] && !ready.add_txn(txn) {
            sweep.save_realtime_clock(txn);
        }
        while let Some(txn) = ready.pop_ready() {
            sweep.compute_clock_and_constraints(txn);
        }
    }
    Ok(Some(sweep.found))
}

struct ClockSweep<'a> {
    query: VisibilityQuery<'a>,
    sessions: Sessions,
    writes: WritersByKey,
    clocks: VectorClocks,
    /// The join of the clocks of all real-time predecessors of the current transaction.
    ended: Vec<u32>,
    clock: Vec<u32>,
    steps: u64,
    found: Vec<Constraint>,
}

impl<'a> ClockSweep<'a> {
    fn new(query: VisibilityQuery<'a>, budget: &Budget) -> Result<ClockSweep<'a>, Exhausted> {
        let sessions = Sessions::of(query.registers, query.session);
        let width = sessions.starts.len() - 1;
        let writes = WritersByKey::of(query.registers, &sessions);
        budget.hold(query.registers.heap_bytes() + 12 * writes.positions.len() as u64)?;
        Ok(ClockSweep {
            query,
            writes,
            clocks: VectorClocks::new(query.registers, width),
            ended: vec![0; width],
            clock: vec![0; width],
            sessions,
            steps: 0,
            found: Vec::new(),
        })
    }

    fn charge_budget(&mut self, budget: &Budget) -> Result<(), Exhausted> {
        budget.spend(std::mem::take(&mut self.steps) + u64::from(SPEND_EVERY))?;
        let clocks = 4 * self.clocks.numbers.len() as u64;
        let found = 12 * self.found.capacity() as u64;
        budget.hold(self.query.registers.heap_bytes() + clocks + found)
    }

    fn join_completed_txn_clock(&mut self, txn: u32) {
        join_clocks(&mut self.ended, self.clocks.clock_of(txn));
        self.clocks.release_reference(txn);
    }

    /// Saves the vector clock of the real-time predecessors of a transaction that still waits for a
    /// dependency.
    fn save_realtime_clock(&mut self, txn: u32) {
        if self.query.needs == OrderKind::Realtime {
            self.clocks.set_clock(txn, &self.ended);
        }
    }

    fn compute_clock_and_constraints(&mut self, txn: u32) {
        let registers = self.query.registers;
        if self.clocks.has_clock(txn) {
            self.clock.copy_from_slice(self.clocks.clock_of(txn));
        } else {
            self.clock.copy_from_slice(&self.ended);
        }
        let previous = registers.previous[txn as usize];
        if previous != NEVER {
            join_clocks(&mut self.clock, self.clocks.clock_of(previous));
        }
        let reads = registers.reads(txn);
        let writers = reads.iter().map(|read| read.writer);
        let others = || writers.clone().filter(|&writer| writer != INIT);
        for writer in others() {
            join_clocks(&mut self.clock, self.clocks.clock_of(writer));
        }
        self.steps += (self.clock.len() * (reads.len() + 1)) as u64;
        for read in reads {
            self.add_read_constraints(txn, read.key, read.writer);
        }
        if previous != NEVER {
            self.clocks.release_reference(previous);
        }
        for writer in others() {
            self.clocks.release_reference(writer);
        }
        let (session, position) = self.sessions.session_and_position(self.query.session, txn);
        self.clock[session] = position + 1;
        self.clocks.set_clock(txn, &self.clock);
        self.clocks.drop_if_unused(txn);
    }

    /// Adds a constraint for each session with a write of `key` that is visible to `reader` but not
    /// to `writer`.
    fn add_read_constraints(&mut self, reader: u32, key: u32, writer: u32) {
        let known = (writer != INIT).then(|| self.clocks.clock_of(writer));
        self.steps += 1;
        for block in self.writes.session_groups_of(key) {
            let block = &mut self.writes.blocks[block];
            let session = block.session as usize;
            let (upto, from) = (self.clock[session], known.map_or(0, |row| row[session]));
            if upto <= from {
                continue;
            }
            let positions = &self.writes.positions[block.start as usize..block.end as usize];
            let Some(position) = block
                .last_write_before(positions, upto)
                .filter(|&position| position >= from)
            else {
                continue;
            };
            self.found.push(Constraint {
                first: self.sessions.txn_at(session, position),
                second: writer,
                reader,
            });
        }
    }
}

fn join_clocks(clock: &mut [u32], other: &[u32]) {
    for (mine, theirs) in clock.iter_mut().zip(other) {
        *mine = (*mine).max(*theirs);
    }
}

/// The committed transactions, grouped by session.
struct Sessions {
    starts: Vec<u32>,
    txns: Vec<u32>,
    /// The position of each transaction in its session.
    positions: Vec<u32>,
}

impl Sessions {
    fn of(registers: &RegisterTxns, session: &[u32]) -> Sessions {
        let committed = || {
            (0..)
                .zip(session)
                .filter(|(txn, _)| registers.committed[*txn as usize])
        };
        let count = session.iter().max().map_or(0, |most| *most as usize + 1);
        let mut starts = vec![0; count + 1];
        let mut positions = vec![0; session.len()];
        for (txn, &session) in committed() {
            let session: u32 = session;
            positions[txn as usize] = starts[session as usize + 1];
            starts[session as usize + 1] += 1;
        }
        for at in 0..count {
            starts[at + 1] += starts[at];
        }
        let mut txns = vec![0; starts[count] as usize];
        for (txn, &session) in committed() {
            txns[(starts[session as usize] + positions[txn as usize]) as usize] = txn;
        }
        Sessions {
            starts,
            txns,
            positions,
        }
    }

    fn session_and_position(&self, session: &[u32], txn: u32) -> (usize, u32) {
        (session[txn as usize] as usize, self.positions[txn as usize])
    }

    fn txn_at(&self, session: usize, position: u32) -> u32 {
        self.txns[(self.starts[session] + position) as usize]
    }
}

/// The writes of one key in one session.
struct SessionWrites {
    session: u32,
    start: u32,
    end: u32,
    /// The index at which the previous search ended, where the next one starts.
    hint: u32,
}

impl SessionWrites {
    /// The greatest of the sorted `positions` below `limit`, by exponential search from the
    /// previous result.
    fn last_write_before(&mut self, positions: &[u32], limit: u32) -> Option<u32> {
        let at = self.hint as usize;
        let count = if positions[at] < limit {
            let mut step = 1;
            while at + step < positions.len() && positions[at + step] < limit {
                step *= 2;
            }
            let end = (at + step).min(positions.len());
            at + positions[at..end].partition_point(|&position| position < limit)
        } else {
            positions[..at].partition_point(|&position| position < limit)
        };
        self.hint = to_id(count.saturating_sub(1));
        count.checked_sub(1).map(|at| positions[at])
    }
}

/// The writers of each key, grouped by session and in session order.
struct WritersByKey {
    /// For each key, the index of its first entry in `blocks`.
    starts: Vec<u32>,
    blocks: Vec<SessionWrites>,
    positions: Vec<u32>,
}

impl WritersByKey {
    fn of(registers: &RegisterTxns, sessions: &Sessions) -> WritersByKey {
        let keys = registers.key_count();
        let mut ends = vec![0u32; keys + 1];
        for &key in sessions
            .txns
            .iter()
            .flat_map(|&txn| registers.written_keys(txn))
        {
            ends[key as usize + 1] += 1;
        }
        for key in 0..keys {
            ends[key + 1] += ends[key];
        }
        // The session and position of each write, grouped by key.
        let mut written = vec![(0u32, 0u32); ends[keys] as usize];
        for (session, range) in (0..).zip(sessions.starts.windows(2)) {
            let txns = &sessions.txns[range[0] as usize..range[1] as usize];
            for (position, &txn) in (0..).zip(txns) {
                for &key in registers.written_keys(txn) {
                    written[ends[key as usize] as usize] = (session, position);
                    ends[key as usize] += 1;
                }
            }
        }
        let mut writes = WritersByKey {
            starts: vec![0],
            blocks: Vec::new(),
            positions: written.iter().map(|&(_, position)| position).collect(),
        };
        let mut start = 0;
        for end in ends.iter().take(keys) {
            let mut from = start;
            for block in written[start as usize..*end as usize].chunk_by(|a, b| a.0 == b.0) {
                writes.blocks.push(SessionWrites {
                    session: block[0].0,
                    start: from,
                    end: from + to_id(block.len()),
                    hint: 0,
                });
                from += to_id(block.len());
            }
            writes.starts.push(to_id(writes.blocks.len()));
            start = *end;
        }
        writes
    }

    fn session_groups_of(&self, key: u32) -> std::ops::Range<usize> {
        self.starts[key as usize] as usize..self.starts[key as usize + 1] as usize
    }
}

/// The vector clocks of the transactions that are still referenced.
struct VectorClocks {
    width: usize,
    numbers: Vec<u32>,
    free: Vec<u32>,
    /// The row of each transaction's clock in `numbers`.
    row: Vec<u32>,
    /// The number of remaining references to each transaction's clock.
    uses: Vec<u32>,
}

impl VectorClocks {
    fn new(registers: &RegisterTxns, width: usize) -> VectorClocks {
        let mut uses = vec![0; registers.len()];
        let writers = registers.all_reads().iter().map(|read| read.writer);
        for other in writers.chain(registers.previous.iter().copied()) {
            if other != NEVER {
                uses[other as usize] += 1;
            }
        }
        VectorClocks {
            width,
            numbers: Vec::new(),
            free: Vec::new(),
            row: vec![NEVER; registers.len()],
            uses,
        }
    }

    fn add_references(&mut self, txns: &[u32]) {
        for &txn in txns {
            self.uses[txn as usize] += 1;
        }
    }

    fn has_clock(&self, txn: u32) -> bool {
        self.row[txn as usize] != NEVER
    }

    fn clock_of(&self, txn: u32) -> &[u32] {
        let start = self.row[txn as usize] as usize * self.width;
        &self.numbers[start..start + self.width]
    }

    fn set_clock(&mut self, txn: u32, clock: &[u32]) {
        let row = &mut self.row[txn as usize];
        if *row == NEVER {
            *row = self.free.pop().unwrap_or_else(|| {
                let next = to_id(self.numbers.len() / self.width);
                self.numbers.resize(self.numbers.len() + self.width, 0);
                next
            });
        }
        let start = *row as usize * self.width;
        self.numbers[start..start + self.width].copy_from_slice(clock);
    }

    fn release_reference(&mut self, txn: u32) {
        self.uses[txn as usize] -= 1;
        self.drop_if_unused(txn);
    }

    fn drop_if_unused(&mut self, txn: u32) {
        if self.uses[txn as usize] == 0 {
            self.free.push(self.row[txn as usize]);
            self.row[txn as usize] = NEVER;
        }
    }
}

/// The number of backward steps before the search is abandoned.
const STEPS_MAX: u64 = 1 << 30;

/// Derives the constraints without session order, by searching backwards from each reader.
pub(super) fn derive_sessionless_constraints(
    registers: &RegisterTxns,
    budget: &Budget,
) -> Result<Vec<Constraint>, Exhausted> {
    let mut found = Vec::new();
    let mut seen = vec![NEVER; registers.len()];
    let (mut open, mut steps, mut charged) = (Vec::new(), 0, 0);
    for reader in (0..).take(registers.len()) {
        open.push(reader);
        while let Some(txn) = open.pop() {
            for read in registers.reads(txn) {
                steps += 1;
                let other = read.writer;
                if other == INIT || seen[other as usize] == reader || other == reader {
                    continue;
                }
                seen[other as usize] = reader;
                open.push(other);
                steps += registers.written_keys(other).len() as u64;
                let writes_it =
                    |key: u32| registers.written_keys(other).binary_search(&key).is_ok();
                for missed in registers.reads(reader) {
                    if missed.writer != other && writes_it(missed.key) {
                        found.push(Constraint {
                            first: other,
                            second: missed.writer,
                            reader,
                        });
                    }
                }
                steps += registers.reads(reader).len() as u64;
            }
            if steps - charged > u64::from(SPEND_EVERY) {
                budget.spend(steps - charged)?;
                budget.hold(registers.heap_bytes() + 12 * found.len() as u64)?;
                charged = steps;
            }
            if steps > STEPS_MAX {
                return Err(Exhausted::Steps);
            }
        }
    }
    Ok(found)
}
