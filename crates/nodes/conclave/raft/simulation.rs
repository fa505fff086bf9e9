//! Simulates many small clusters under the faults that Raft must tolerate: lost, duplicated and
//! delayed messages, partitions, and crashes at any point with recovery from disk.
//!
//! Invariants are checked after each step: one leader per term, committed entries never change, and
//! reads observe earlier commits. Finally all faults are healed and the cluster must recover. The
//! simulation must also detect a seeded bug.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::*;

const ELECTION_TICKS: u32 = 10;

/// A seeded bug that takes effect when a node restarts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bug {
    None,
    ForgetsVote,
    /// The node loses its last two log entries.
    LosesEntries,
}

struct Node {
    raft: Option<Raft>,
    log: Log,
    hard: HardState,
    snapshot: Option<Snapshot>,
    /// The number of committed entries at the start of each read round.
    read_rounds: BTreeMap<u64, u64>,
}

struct Simulation {
    random: StdRng,
    nodes: Vec<Node>,
    network: Vec<Message>,
    partitioned: BTreeSet<(u64, u64)>,
    committed_entries: Vec<Entry>,
    leaders: BTreeMap<u64, u64>,
    pre_vote: bool,
    check_quorum: bool,
    bug: Bug,
}

fn check_invariant(holds: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    holds.then_some(()).ok_or_else(what)
}

impl Simulation {
    fn new(seed: u64, bug: Bug) -> Simulation {
        let mut random = StdRng::seed_from_u64(seed);
        let size = [1, 3, 3, 3, 5][random.random_range(0..5)];
        let node = || Node {
            raft: None,
            log: Log::default(),
            hard: HardState::default(),
            snapshot: None,
            read_rounds: BTreeMap::new(),
        };
        let mut simulation = Simulation {
            nodes: (0..size).map(|_| node()).collect(),
            network: Vec::new(),
            partitioned: BTreeSet::new(),
            committed_entries: Vec::new(),
            leaders: BTreeMap::new(),
            pre_vote: random.random(),
            check_quorum: random.random(),
            bug,
            random,
        };
        (0..size).for_each(|at| simulation.start_node(at));
        simulation
    }

    fn start_node(&mut self, at: usize) {
        let config = Config {
            id: at as u64 + 1,
            voters: (1..=self.nodes.len() as u64).collect(),
            election_ticks: ELECTION_TICKS,
            heartbeat_ticks: 2,
            pre_vote: self.pre_vote,
            check_quorum: self.check_quorum,
            message_bytes_max: 60,
            uncommitted_bytes_max: 10_000,
            seed: self.random.random(),
        };
        let node = &mut self.nodes[at];
        match self.bug {
            Bug::ForgetsVote => node.hard.vote = None,
            Bug::LosesEntries => {
                let kept = node
                    .log
                    .last()
                    .index
                    .saturating_sub(2)
                    .max(node.log.start().index);
                let mut log = Log::after(node.log.start());
                node.log
                    .range(1, kept)
                    .cloned()
                    .for_each(|entry| log.put(entry));
                node.log = log;
                node.hard.commit = node.hard.commit.min(kept);
            }
            Bug::None => {}
        }
        let applied = node
            .snapshot
            .as_ref()
            .map_or(0, |snapshot| snapshot.last.index);
        node.read_rounds.clear();
        node.raft = Some(Raft::new(config, node.log.clone(), node.hard, applied));
    }

    fn enqueue_messages(&mut self, messages: Vec<Message>) {
        for message in messages {
            if self.partitioned.contains(&(message.from, message.to)) {
                self.report_dropped(&message);
                continue;
            }
            if self.random.random_bool(0.02) {
                self.network.push(message.clone());
            }
            self.network.push(message);
        }
    }

    fn report_dropped(&mut self, message: &Message) {
        if let Some(raft) = &mut self.nodes[message.from as usize - 1].raft {
            raft.unreachable(message.to);
            raft.snapshot_sent(message.to, false);
        }
    }

    /// Processes a node's pending Raft work. With `may_crash`, the node may crash before persisting
    /// it.
    fn process_ready(&mut self, at: usize, may_crash: bool) -> Result<(), String> {
        loop {
            let node = &mut self.nodes[at];
            let Some(ready) = node.raft.as_mut().and_then(Raft::ready) else {
                return self.check_one_leader_per_term(at);
            };
            self.enqueue_messages(ready.messages);
            if may_crash && self.random.random_bool(0.002) {
                self.nodes[at].raft = None;
                return Ok(());
            }
            let node = &mut self.nodes[at];
            for (round, index) in ready.confirmed {
                let floor = node.read_rounds.remove(&round).unwrap_or(0);
                check_invariant(index >= floor, || {
                    format!("a read at {index} after {floor} was committed")
                })?;
            }
            if let Some(snapshot) = ready.snapshot {
                node.log = Log::after(snapshot.last);
                node.snapshot = Some(snapshot);
            }
            for entry in ready.committed {
                let offset = entry.index as usize - 1;
                match self.committed_entries.get(offset) {
                    Some(committed_entries) => {
                        check_invariant(*committed_entries == entry, || {
                            format!("{entry:?} was applied where {committed_entries:?} was")
                        })?
                    }
                    None => {
                        check_invariant(offset == self.committed_entries.len(), || {
                            "a hole in the log".to_owned()
                        })?;
                        self.committed_entries.push(entry);
                    }
                }
            }
            ready
                .entries
                .into_iter()
                .for_each(|entry| node.log.put(entry));
            node.hard = ready.hard.unwrap_or(node.hard);
            let Some(raft) = &mut node.raft else { continue };
            raft.saved();
            for id in ready.snapshots_for {
                match &node.snapshot {
                    Some(snapshot) => raft.send_snapshot(id, snapshot.clone()),
                    None => raft.snapshot_sent(id, false),
                }
            }
            self.enqueue_messages(ready.messages_after);
        }
    }

    fn check_one_leader_per_term(&mut self, at: usize) -> Result<(), String> {
        let Some(raft) = &self.nodes[at].raft else {
            return Ok(());
        };
        if raft.role() == Role::Leader {
            let id = at as u64 + 1;
            let first = *self.leaders.entry(raft.term()).or_insert(id);
            check_invariant(first == id, || {
                format!("{first} and {id} lead in term {}", raft.term())
            })?;
        }
        Ok(())
    }

    fn deliver(&mut self, message: Message, may_crash: bool) -> Result<(), String> {
        let at = message.to as usize - 1;
        let sender = message.from as usize - 1;
        let is_snapshot = matches!(message.body, Body::Snapshot(_));
        if let Some(raft) = &mut self.nodes[at].raft {
            raft.step(message);
            self.process_ready(at, may_crash)?;
        }
        if is_snapshot && let Some(raft) = &mut self.nodes[sender].raft {
            raft.snapshot_sent(at as u64 + 1, true);
        }
        Ok(())
    }

    fn take_snapshot(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some(raft) = &mut node.raft else { return };
        let index = raft.applied();
        let Some(term) = raft.log().term(index).filter(|_| index > 0) else {
            return;
        };
        let last = Position { term, index };
        let data = Bytes::new();
        node.snapshot = Some(Snapshot { last, data });
        raft.compact(index.saturating_sub(3));
        node.log = raft.log().clone();
    }

    fn step(&mut self) -> Result<(), String> {
        let size = self.nodes.len();
        let at = self.random.random_range(0..size);
        match self.random.random_range(0..1000) {
            0..600 if !self.network.is_empty() => {
                let picked = self.random.random_range(0..self.network.len().min(12));
                let message = self.network.remove(picked);
                self.deliver(message, true)?;
            }
            600..850 => {
                if let Some(raft) = &mut self.nodes[at].raft {
                    raft.tick();
                }
                self.process_ready(at, true)?;
            }
            850..930 => {
                let data: [u8; 8] = self.random.random();
                if let Some(raft) = &mut self.nodes[at].raft
                    && raft.role() == Role::Leader
                {
                    let _ = raft.propose(Bytes::copy_from_slice(&data));
                }
                self.process_ready(at, true)?;
            }
            930..950 => {
                let committed_entries = self.committed_entries.len() as u64;
                let node = &mut self.nodes[at];
                if let Some(raft) = node.raft.as_mut().filter(|raft| raft.may_read()) {
                    node.read_rounds
                        .insert(raft.ask_whether_leading(), committed_entries);
                }
                self.process_ready(at, true)?;
            }
            950..955 => self.nodes[at].raft = None,
            955..975 if self.nodes[at].raft.is_none() => self.start_node(at),
            975..980 => {
                let other = self.random.random_range(0..size) as u64 + 1;
                self.partitioned.insert((at as u64 + 1, other));
            }
            980..984 => self.partitioned.clear(),
            984..990 => self.take_snapshot(at),
            990..995 if !self.network.is_empty() => {
                let picked = self.random.random_range(0..self.network.len());
                let lost = self.network.remove(picked);
                self.report_dropped(&lost);
            }
            _ => {}
        }
        Ok(())
    }

    /// Heals all faults, then checks that a new entry is committed and applied on every node.
    fn heal_and_check_recovery(&mut self) -> Result<(), String> {
        self.partitioned.clear();
        for at in 0..self.nodes.len() {
            if self.nodes[at].raft.is_none() {
                self.start_node(at);
            }
        }
        for round in 0..40 * ELECTION_TICKS {
            for at in 0..self.nodes.len() {
                let raft = self.nodes[at]
                    .raft
                    .as_mut()
                    .expect("all nodes were started");
                raft.tick();
                if round == 30 * ELECTION_TICKS && raft.role() == Role::Leader {
                    let _ = raft.propose(Bytes::from_static(b"the last"));
                }
                self.process_ready(at, false)?;
            }
            // Deliver every message within the same tick.
            for message in std::mem::take(&mut self.network) {
                self.deliver(message, false)?;
            }
        }
        let last = self
            .committed_entries
            .last()
            .map(|entry| entry.data.clone());
        check_invariant(last.as_deref() == Some(b"the last"), || {
            "the final entry was not committed".to_owned()
        })?;
        for node in &self.nodes {
            let applied = node.raft.as_ref().map_or(0, Raft::applied);
            check_invariant(applied == self.committed_entries.len() as u64, || {
                "a node did not catch up".to_owned()
            })?;
        }
        Ok(())
    }
}

fn run_simulation(seed: u64, bug: Bug) -> Result<(), String> {
    let run = || {
        let mut simulation = Simulation::new(seed, bug);
        for _ in 0..3000 {
            simulation.step()?;
        }
        simulation.heal_and_check_recovery()
    };
    catch_unwind(AssertUnwindSafe(run))
        .unwrap_or_else(|_| Err("the simulation panicked".to_owned()))
}

fn env_number(variable: &str, default: u64) -> u64 {
    let text = std::env::var(variable);
    text.map_or(default, |text| text.parse().expect("a number"))
}

#[test]
fn invariants_hold_under_random_faults() {
    for seed in 0..env_number("CONCLAVE_SIMULATIONS", 60) {
        if let Err(violation) = run_simulation(seed, Bug::None) {
            panic!("seed {seed}: {violation}");
        }
    }
}

#[test]
fn the_simulation_detects_seeded_bugs() {
    for bug in [Bug::ForgetsVote, Bug::LosesEntries] {
        let found = (0..400).any(|seed| run_simulation(seed, bug).is_err());
        assert!(found, "the seeded bug was not detected");
    }
}
