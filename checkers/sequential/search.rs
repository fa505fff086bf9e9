//! Searches for a total order of reads and writes that respects session order.
//!
//! A state is each session's position and each key's current version. The search first makes all
//! safe moves, which never need backtracking:
//!
//! - a read of the current version, which changes nothing;
//! - a cas of the current version with no other pending readers, since no write may intervene;
//! - a write whose readers, if any, are all next in their sessions: afterwards its key can be
//!   overwritten again, so no other move is blocked.
//!
//! A write is enabled once the version that it overwrites has no pending readers. If only writes
//! that block others remain, the search chooses one and backtracks on failure.

use history::{EventRef, History};
use rustc_hash::FxHashSet;

use crate::registers::accesses::{INITIAL, Registers};
use crate::registers::causality::{Link, Sessions};
use crate::registers::constraints::Constraints;
use crate::{Budget, Exhausted};

/// One read, write or cas of a session.
#[derive(Debug, Clone, Copy)]
struct Move {
    session: u32,
    key: u32,
    /// The version that the move reads, if any.
    reads: Option<u32>,
    /// The access index and version of the move's write, if any.
    writes: Option<(u32, u32)>,
}

struct Frame {
    /// The sessions that may move next, and how many of them were tried.
    options: Vec<u32>,
    tried: usize,
    /// The number of moves applied before this choice.
    moves: usize,
    fingerprint: u128,
}

struct Search<'r> {
    part: &'r Registers,
    sessions: &'r Sessions,
    /// How many accesses of each session have been applied.
    done: Vec<u32>,
    /// The current version of each key.
    current: Vec<u32>,
    /// The number of pending reads of each version; for the initial version, per key.
    readers: Vec<u32>,
    initial_readers: Vec<u32>,
    /// For each write, by access index: the writes that must follow it, and the number of pending
    /// writes that must precede it.
    after: Vec<Vec<u32>>,
    before: Vec<u32>,
    /// For each write, by access index: the earliest completion of it or of one of its readers.
    due: Vec<u32>,
    applied: Vec<(Move, u32)>,
    remaining: usize,
    fingerprint: u128,
}

/// Whether a total order exists that respects session order and explains every read.
pub(super) fn has_legal_order(
    history: &History,
    part: &Registers,
    sessions: &Sessions,
    constraints: &Constraints<Link>,
    budget: &Budget,
    choices: &mut u64,
) -> Result<bool, Exhausted> {
    let mut search = Search::new(history, part, sessions, constraints);
    let mut frames: Vec<Frame> = Vec::new();
    let mut failed: FxHashSet<u128> = FxHashSet::default();
    loop {
        budget.hold(64 * (part.accesses.len() + failed.len() + frames.len()) as u64)?;
        let options = search.apply_safe_moves(budget)?;
        if search.remaining == 0 {
            return Ok(true);
        }
        if !options.is_empty() && !failed.contains(&search.fingerprint) {
            frames.push(Frame {
                options,
                tried: 0,
                moves: search.applied.len(),
                fingerprint: search.fingerprint,
            });
        }
        loop {
            let Some(frame) = frames.last_mut() else {
                return Ok(false);
            };
            search.undo_to(frame.moves);
            if let Some(&session) = frame.options.get(frame.tried) {
                frame.tried += 1;
                *choices += 1;
                search.apply_next_move(session);
                break;
            }
            failed.insert(frame.fingerprint);
            frames.pop();
        }
    }
}

impl<'r> Search<'r> {
    fn new(
        history: &History,
        part: &'r Registers,
        sessions: &'r Sessions,
        constraints: &Constraints<Link>,
    ) -> Search<'r> {
        let count = part.accesses.len();
        let mut search = Search {
            part,
            sessions,
            done: vec![0; sessions.count()],
            current: vec![INITIAL; part.key_count()],
            readers: vec![0; part.writes.len() + 1],
            initial_readers: vec![0; part.key_count()],
            after: vec![Vec::new(); count],
            before: vec![0; count],
            due: vec![u32::MAX; count],
            applied: Vec::new(),
            remaining: count,
            fingerprint: 0,
        };
        for edge in constraints.iter() {
            if matches!(edge.why, Link::Missed(_)) {
                search.after[edge.from as usize].push(edge.to);
                search.before[edge.to as usize] += 1;
            }
        }
        for (index, access) in (0u32..).zip(&part.accesses) {
            let write = if access.is_write {
                Some(index)
            } else {
                part.write_of(access.version)
            };
            let response = history
                .event(access.event as usize)
                .partner()
                .filter(|_| access.answered);
            let answered = response.map_or(usize::MAX, EventRef::index);
            if let Some(write) = write {
                let due = &mut search.due[write as usize];
                *due = (*due).min(u32::try_from(answered).unwrap_or(u32::MAX));
            }
            if !access.is_write {
                *search.pending_readers_mut(access.version, access.key) += 1;
            }
        }
        search
    }

    fn pending_readers_mut(&mut self, version: u32, key: u32) -> &mut u32 {
        if version == INITIAL {
            &mut self.initial_readers[key as usize]
        } else {
            &mut self.readers[version as usize]
        }
    }

    /// The next move of a session; a cas is one move.
    fn next_move(&self, session: u32) -> Option<Move> {
        let indices = self.sessions.access_indices(session);
        let done = self.done[session as usize] as usize;
        let index = *indices.get(done)?;
        let access = self.part.accesses[index as usize];
        let of_write = |index: u32| (index, self.part.accesses[index as usize].version);
        if access.is_write {
            return Some(Move {
                session,
                key: access.key,
                reads: None,
                writes: Some(of_write(index)),
            });
        }
        let cas = indices.get(done + 1).filter(|&&next| {
            let next = self.part.accesses[next as usize];
            next.is_write && next.event == access.event
        });
        Some(Move {
            session,
            key: access.key,
            reads: Some(access.version),
            writes: cas.map(|&write| of_write(write)),
        })
    }

    fn is_enabled(&mut self, step: Move) -> bool {
        let current = self.current[step.key as usize];
        if step.reads.is_some_and(|version| version != current) {
            return false;
        }
        let own = u32::from(step.reads.is_some());
        step.writes.is_none_or(|(index, _)| {
            self.before[index as usize] == 0 && *self.pending_readers_mut(current, step.key) == own
        })
    }

    fn apply_move(&mut self, step: Move) {
        let key = step.key as usize;
        let before = self.current[key];
        self.fingerprint ^= self.session_progress_hash(step.session);
        if let Some(version) = step.reads {
            *self.pending_readers_mut(version, step.key) -= 1;
            self.done[step.session as usize] += 1;
            self.remaining -= 1;
        }
        if let Some((index, version)) = step.writes {
            self.fingerprint ^= hash_state_component(step.key, before, 1)
                ^ hash_state_component(step.key, version, 1);
            self.current[key] = version;
            for at in 0..self.after[index as usize].len() {
                let later = self.after[index as usize][at];
                self.before[later as usize] -= 1;
            }
            self.done[step.session as usize] += 1;
            self.remaining -= 1;
        }
        self.fingerprint ^= self.session_progress_hash(step.session);
        self.applied.push((step, before));
    }

    fn apply_next_move(&mut self, session: u32) {
        if let Some(step) = self.next_move(session) {
            self.apply_move(step);
        }
    }

    /// Undoes all moves but the first `moves`.
    fn undo_to(&mut self, moves: usize) {
        while self.applied.len() > moves {
            let Some((step, before)) = self.applied.pop() else {
                return;
            };
            self.fingerprint ^= self.session_progress_hash(step.session);
            if let Some((index, version)) = step.writes {
                self.fingerprint ^= hash_state_component(step.key, before, 1)
                    ^ hash_state_component(step.key, version, 1);
                self.current[step.key as usize] = before;
                for at in 0..self.after[index as usize].len() {
                    let later = self.after[index as usize][at];
                    self.before[later as usize] += 1;
                }
                self.done[step.session as usize] -= 1;
                self.remaining += 1;
            }
            if let Some(version) = step.reads {
                *self.pending_readers_mut(version, step.key) += 1;
                self.done[step.session as usize] -= 1;
                self.remaining += 1;
            }
            self.fingerprint ^= self.session_progress_hash(step.session);
        }
    }

    fn session_progress_hash(&self, session: u32) -> u128 {
        hash_state_component(session, self.done[session as usize], 0)
    }

    /// Applies all safe moves. Returns the sessions that can write next, earliest due write first.
    fn apply_safe_moves(&mut self, budget: &Budget) -> Result<Vec<u32>, Exhausted> {
        let count = u32::try_from(self.sessions.count()).unwrap_or(u32::MAX);
        loop {
            budget.spend(u64::from(count))?;
            let mut moved = self.apply_enabled_reads(count);
            let mut options: Vec<(u32, u32)> = Vec::new();
            for session in 0..count {
                let Some(step) = self.next_move(session) else {
                    continue;
                };
                let Some((index, version)) = step.writes.filter(|_| self.is_enabled(step)) else {
                    continue;
                };
                let moves = self.applied.len();
                self.apply_move(step);
                if step.reads.is_some() || self.readers[version as usize] == 0 {
                    moved = true;
                    continue;
                }
                budget.spend(u64::from(count))?;
                self.apply_enabled_reads(count);
                if self.readers[version as usize] == 0 {
                    moved = true;
                } else {
                    self.undo_to(moves);
                    options.push((self.due[index as usize], session));
                }
            }
            if !moved {
                options.sort_unstable();
                return Ok(options.into_iter().map(|(_, session)| session).collect());
            }
        }
    }

    /// Applies all reads of current versions, and returns whether there were any.
    fn apply_enabled_reads(&mut self, count: u32) -> bool {
        let mut moved = false;
        for session in 0..count {
            while let Some(step) = self.next_move(session) {
                if step.writes.is_some() || !self.is_enabled(step) {
                    break;
                }
                self.apply_move(step);
                moved = true;
            }
        }
        moved
    }
}

/// Hashes one component of a state. A state's fingerprint is the XOR of these hashes.
fn hash_state_component(id: u32, number: u32, kind: u64) -> u128 {
    let mix = |seed: u64| {
        let mut bits = (u64::from(id) << 32 | u64::from(number)) ^ seed.wrapping_add(kind << 7);
        for _ in 0..2 {
            bits = (bits ^ bits >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            bits = (bits ^ bits >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        }
        bits ^ bits >> 32
    };
    u128::from(mix(0x2545_f491_4f6c_dd1d)) << 64 | u128::from(mix(0x6a09_e667_f3bc_c908))
}
