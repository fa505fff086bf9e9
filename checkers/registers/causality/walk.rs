//! Visits accesses in causal order, with one vector clock per session.
//!
//! A session that reads a value blocks until its write has been visited; sessions still blocked at
//! the end imply a causal cycle. A write's clock is kept at least until its last reader has been
//! visited.

use rustc_hash::FxHashMap;

use super::{CausalOrder, Inconsistency, Level, Link};
use crate::registers::accesses::{Access, INITIAL, Registers};
use crate::registers::constraints::{Before, Constraints};
use crate::{Budget, Exhausted};

/// The accesses of each session, in session order.
pub(crate) struct Sessions {
    starts: Vec<u32>,
    indices: Vec<u32>,
    session: Vec<u32>,
    /// The position of each access within its session.
    position: Vec<u32>,
}

impl Sessions {
    pub(crate) fn of(registers: &Registers) -> Sessions {
        let count = registers.sessions as usize;
        let session: Vec<u32> = registers
            .accesses
            .iter()
            .map(|access| access.session)
            .collect();
        let mut starts = vec![0u32; count + 1];
        for &session in &session {
            starts[session as usize + 1] += 1;
        }
        for at in 0..count {
            starts[at + 1] += starts[at];
        }
        let mut next = starts.clone();
        let mut indices = vec![0u32; session.len()];
        let mut position = vec![0u32; session.len()];
        for (index, &session) in (0u32..).zip(&session) {
            let at = &mut next[session as usize];
            indices[*at as usize] = index;
            position[index as usize] = *at - starts[session as usize];
            *at += 1;
        }
        Sessions {
            starts,
            indices,
            session,
            position,
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.starts.len() - 1
    }

    /// The indices of one session's accesses, in order.
    pub(crate) fn access_indices(&self, session: u32) -> &[u32] {
        let session = session as usize;
        &self.indices[self.starts[session] as usize..self.starts[session + 1] as usize]
    }

    pub(crate) fn position_in_session(&self, index: u32) -> u32 {
        self.position[index as usize]
    }

    pub(crate) fn session_of(&self, index: u32) -> u32 {
        self.session[index as usize]
    }

    pub(crate) fn next_in_session(&self, index: u32) -> Option<u32> {
        let next = self.position_in_session(index) as usize + 1;
        self.access_indices(self.session_of(index))
            .get(next)
            .copied()
    }
}

/// The writes of one key by one session, in its order.
struct Writer {
    session: u32,
    /// The position in the session and the access index of each write.
    writes: Vec<(u32, u32)>,
    /// Where the last search ended; the next one usually ends nearby.
    hint: usize,
    /// The access indices of the last write-order constraint inferred for this writer, to skip
    /// repeats.
    last_constraint: (u32, u32),
}

impl Writer {
    /// The last write among the first `count` accesses of the session.
    fn last_write_within(&mut self, count: u32) -> Option<u32> {
        let mut at = self.hint.min(self.writes.len());
        while at < self.writes.len() && self.writes[at].0 < count {
            at += 1;
        }
        while at > 0 && self.writes[at - 1].0 >= count {
            at -= 1;
        }
        self.hint = at;
        at.checked_sub(1).map(|last| self.writes[last].1)
    }
}

/// A vector clock: how many accesses of each session are in the causal past.
type Clock = Box<[u32]>;

struct CausalWalk<'r> {
    registers: &'r Registers,
    sessions: &'r Sessions,
    budget: &'r Budget,
    level: Level,
    /// How many accesses of each session have been visited.
    done: Vec<u32>,
    clocks: Vec<Option<Clock>>,
    /// The clock of each version's write.
    of_write: Vec<Option<Clock>>,
    /// For each version, the number of unvisited reads by other sessions.
    readers: Vec<u32>,
    /// Sessions that wait for a version to be written.
    waiting: FxHashMap<u32, Vec<u32>>,
    waits: Vec<bool>,
    /// The writers of each key.
    writers: Vec<Vec<Writer>>,
    clocks_alive: u64,
    steps: u64,
    constraints: Constraints<Link>,
    missed: u64,
    violation: Option<Inconsistency>,
}

/// Visits all accesses in causal order, and collects the write-order constraints and the first
/// violation.
pub(crate) fn walk_in_causal_order(
    registers: &Registers,
    sessions: &Sessions,
    level: Level,
    budget: &Budget,
) -> Result<CausalOrder, Exhausted> {
    let mut walk = CausalWalk::new(registers, sessions, level, budget);
    for (index, access) in (0u32..).zip(&registers.accesses) {
        walk.advance_session(access.session, index)?;
        if walk.violation.is_some() {
            break;
        }
    }
    if walk.violation.is_none() {
        walk.violation = walk.find_wait_cycle();
    }
    Ok(CausalOrder {
        constraints: walk.constraints,
        missed: walk.missed,
        violation: walk.violation,
    })
}

impl<'r> CausalWalk<'r> {
    fn new(
        registers: &'r Registers,
        sessions: &'r Sessions,
        level: Level,
        budget: &'r Budget,
    ) -> CausalWalk<'r> {
        let versions = registers.writes.len() + 1;
        let mut readers = vec![0; versions];
        let mut writers: Vec<Vec<Writer>> = Vec::new();
        writers.resize_with(registers.key_count(), Vec::new);
        let mut of_key_and_session: FxHashMap<(u32, u32), usize> = FxHashMap::default();
        for (index, access) in (0u32..).zip(&registers.accesses) {
            if !access.is_write {
                let write = registers.write_of(access.version);
                let own = write.is_none_or(|write| sessions.session_of(write) == access.session);
                readers[access.version as usize] += u32::from(!own);
                continue;
            }
            let of_key = &mut writers[access.key as usize];
            let at = *of_key_and_session
                .entry((access.key, access.session))
                .or_insert_with(|| {
                    of_key.push(Writer {
                        session: access.session,
                        writes: Vec::new(),
                        hint: 0,
                        last_constraint: (u32::MAX, u32::MAX),
                    });
                    of_key.len() - 1
                });
            of_key[at]
                .writes
                .push((sessions.position_in_session(index), index));
        }

        CausalWalk {
            registers,
            sessions,
            budget,
            level,
            done: vec![0; sessions.count()],
            clocks: vec![None; sessions.count()],
            of_write: vec![None; versions],
            readers,
            waiting: FxHashMap::default(),
            waits: vec![false; sessions.count()],
            writers,
            clocks_alive: 0,
            steps: 0,
            constraints: Constraints::new(
                u32::try_from(registers.accesses.len()).unwrap_or(u32::MAX),
            ),
            missed: 0,
            violation: None,
        }
    }

    /// Visits a session's accesses up to index `upto`, and those of the sessions that this
    /// unblocks.
    fn advance_session(&mut self, session: u32, upto: u32) -> Result<(), Exhausted> {
        let mut runnable = vec![session];
        while let Some(session) = runnable.pop() {
            while let Some(index) = self.next_access(session).filter(|&index| index <= upto) {
                let access = self.registers.accesses[index as usize];
                if !self.can_visit(&access) {
                    if !std::mem::replace(&mut self.waits[session as usize], true) {
                        self.waiting
                            .entry(access.version)
                            .or_default()
                            .push(session);
                    }
                    break;
                }
                self.visit_access(index, access)?;
                if self.violation.is_some() {
                    return Ok(());
                }
                if access.is_write
                    && let Some(waited) = self.waiting.remove(&access.version)
                {
                    for &session in &waited {
                        self.waits[session as usize] = false;
                    }
                    runnable.extend(waited);
                }
            }
        }
        Ok(())
    }

    fn next_access(&self, session: u32) -> Option<u32> {
        let done = self.done[session as usize] as usize;
        self.sessions.access_indices(session).get(done).copied()
    }

    /// Whether an access can be visited: it is a write, or the write that it read has been visited.
    fn can_visit(&self, access: &Access) -> bool {
        access.is_write
            || self.registers.write_of(access.version).is_none_or(|write| {
                self.sessions.position_in_session(write)
                    < self.done[self.sessions.session_of(write) as usize]
            })
    }

    fn visit_access(&mut self, index: u32, access: Access) -> Result<(), Exhausted> {
        let (session, version) = (access.session as usize, access.version as usize);
        let count = self.sessions.count();
        let mut clock = self.clocks[session].take().unwrap_or_else(|| {
            self.clocks_alive += 1;
            vec![0; count].into_boxed_slice()
        });
        if let Some(past) = self.of_write[version].as_ref().filter(|_| !access.is_write) {
            self.steps += count as u64;
            for (own, &other) in clock.iter_mut().zip(past.iter()) {
                *own = (*own).max(other);
            }
        }
        self.done[session] += 1;
        clock[session] = self.done[session];
        if access.is_write {
            if self.readers[version] > 0 || self.level == Level::Causal {
                self.clocks_alive += 1;
                self.of_write[version] = Some(clock.clone());
            }
        } else {
            self.add_write_order_constraints(index, access, &clock);
            let writer = self.registers.write_of(access.version);
            if writer.is_some_and(|write| self.sessions.session_of(write) != access.session) {
                self.readers[version] -= 1;
                if self.readers[version] == 0 && self.level != Level::Causal {
                    self.of_write[version] = None;
                    self.clocks_alive -= 1;
                }
            }
        }
        if self.done[session] as usize == self.sessions.access_indices(access.session).len() {
            self.clocks_alive -= 1;
        } else {
            self.clocks[session] = Some(clock);
        }
        if index.is_multiple_of(1024) || self.steps > 1 << 16 {
            self.budget.spend(1024 + std::mem::take(&mut self.steps))?;
            self.budget
                .hold(self.clocks_alive * 4 * count as u64 + self.constraints.heap_bytes())?;
        }
        Ok(())
    }

    /// Orders the writes to the key in a read's causal past before the write that it observed.
    fn add_write_order_constraints(&mut self, index: u32, access: Access, clock: &[u32]) {
        let registers = self.registers;
        let sessions = self.sessions;
        let seen = registers.write_of(access.version);
        let seen_clock = self.of_write[access.version as usize].as_deref();
        self.steps += self.writers[access.key as usize].len() as u64;
        for writer in &mut self.writers[access.key as usize] {
            let Some(write) = writer.last_write_within(clock[writer.session as usize]) else {
                continue;
            };
            let Some(seen) = seen else {
                self.violation = Some(Inconsistency::Initial { write, read: index });
                return;
            };
            let is_before = |one: u32, other: u32, clock: Option<&[u32]>| {
                let session = sessions.session_of(one);
                if session == sessions.session_of(other) {
                    return sessions.position_in_session(one)
                        <= sessions.position_in_session(other);
                }
                clock.is_some_and(|clock| {
                    clock[session as usize] > sessions.position_in_session(one)
                })
            };
            if is_before(write, seen, seen_clock) || writer.last_constraint == (write, seen) {
                continue;
            }
            writer.last_constraint = (write, seen);
            self.missed += 1;
            if self.level == Level::Convergent {
                self.constraints.add_edge(write, seen, Link::Missed(index));
                continue;
            }
            let version = registers.accesses[write as usize].version;
            if is_before(seen, write, self.of_write[version as usize].as_deref()) {
                self.violation = Some(Inconsistency::Cycle(vec![
                    Before {
                        from: seen,
                        to: write,
                        why: Link::Past,
                    },
                    Before {
                        from: write,
                        to: seen,
                        why: Link::Missed(index),
                    },
                ]));
                return;
            }
        }
        debug_assert!(access.version != INITIAL || seen.is_none());
    }

    /// Finds a cycle of blocked sessions, each waiting for a write that follows another's blocked
    /// read.
    fn find_wait_cycle(&self) -> Option<Inconsistency> {
        let first = (0..self.done.len()).find(|&session| self.waits[session])?;
        let mut reads: Vec<u32> = Vec::new();
        let mut at = u32::try_from(first).ok()?;
        let mut seen = vec![false; self.done.len()];
        while !std::mem::replace(&mut seen[at as usize], true) {
            let read = self.next_access(at)?;
            reads.push(read);
            at = self.sessions.session_of(self.observed_write(read)?);
        }
        let start = reads
            .iter()
            .position(|&read| self.sessions.session_of(read) == at)?;
        let blocked_reads = &reads[start..];
        let mut cycle = Vec::new();
        for (index, &read) in blocked_reads.iter().enumerate().rev() {
            let write = self.observed_write(read)?;
            let from = blocked_reads[(index + 1) % blocked_reads.len()];
            cycle.push(Before {
                from,
                to: write,
                why: Link::Session,
            });
            cycle.push(Before {
                from: write,
                to: read,
                why: Link::ReadsFrom,
            });
        }
        Some(Inconsistency::Cycle(cycle))
    }

    fn observed_write(&self, read: u32) -> Option<u32> {
        self.registers
            .write_of(self.registers.accesses[read as usize].version)
    }
}
