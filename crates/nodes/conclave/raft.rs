//! The Raft consensus algorithm, with no clock, disk or network access.
//!
//! The caller ([`crate::node`]) supplies ticks ([`Raft::tick`]), messages ([`Raft::step`]) and
//! proposals ([`Raft::propose`]). [`Raft::ready`] returns messages to send immediately, state to
//! persist, messages to send after persisting, and committed entries. The caller confirms each
//! write with [`Raft::saved`].
//!
//! It follows Ongaro's dissertation (2014), with pre-vote (section 9.6), leaders that step down
//! without a quorum (6.2) and quorum-confirmed reads (6.4). Membership is fixed. Where the
//! dissertation leaves a choice, it follows etcd's library, which most production clusters run:
//!
//! - A node that has heard from a leader within the election timeout ignores candidates.
//! - A node with a newer term notifies a leader with an older one, so that the node can rejoin.
//! - A follower that rejects entries returns a hint of where the two logs may still match.
//!
//! Elections are in `raft/election.rs` and log replication in `raft/replication.rs`.

mod election;
mod log;
mod message;
mod replication;
#[cfg(test)]
mod simulation;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

pub use log::{Entry, Log, Position};
pub use message::{Body, Message, Snapshot};
use replication::Follower;

/// The Raft configuration of one node.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's id.
    pub id: u64,
    /// The ids of all nodes, including this one.
    pub voters: Vec<u64>,
    /// The minimum election timeout in ticks; the maximum is twice this.
    pub election_ticks: u32,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: u32,
    /// Whether a pre-vote round precedes each election.
    pub pre_vote: bool,
    /// Whether a leader steps down without a quorum, and nodes with a live leader ignore
    /// candidates.
    pub check_quorum: bool,
    /// The maximum size of the entries in one message.
    pub message_bytes_max: usize,
    /// The maximum size of uncommitted entries.
    pub uncommitted_bytes_max: usize,
    /// The seed for randomized election timeouts.
    pub seed: u64,
}

/// The Raft state that must survive a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HardState {
    /// The current term.
    pub term: u64,
    /// The candidate that this node voted for in the current term.
    pub vote: Option<u64>,
    /// The commit index. Losing it is safe, because the leader sends it again.
    pub commit: u64,
}

/// A node's role in the current term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Runs a pre-vote round.
    PreCandidate,
    /// Runs an election.
    Candidate,
    /// Replicates the log.
    Leader,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        })
    }
}

/// The work that the caller must do after ticks, messages and proposals.
#[derive(Debug, Default)]
pub struct Ready {
    /// Messages that may be sent immediately.
    pub messages: Vec<Message>,
    /// A snapshot from the leader, which replaces the log and the state machine.
    pub snapshot: Option<Snapshot>,
    /// Entries to persist. They replace all stored entries from the first one's index on.
    pub entries: Vec<Entry>,
    /// Term, vote and commit index, if one of them changed.
    pub hard: Option<HardState>,
    /// Whether the writes must be synced before [`Ready::messages_after`] are sent.
    pub must_sync: bool,
    /// Messages to send only after the entries and hard state are persisted.
    pub messages_after: Vec<Message>,
    /// Entries to be applied, in order. They are on disk already.
    pub committed: Vec<Entry>,
    /// Read rounds that a quorum has confirmed, each with its read index: the index to apply before
    /// serving the round's reads.
    pub confirmed: Vec<(u64, u64)>,
    /// Nodes that need a snapshot: see [`Raft::send_snapshot`].
    pub snapshots_for: Vec<u64>,
}

/// A proposal was refused because there is too much uncommitted data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too much uncommitted data")]
pub struct Full;

/// The Raft state machine of one node.
#[derive(Debug)]
pub struct Raft {
    config: Config,
    random: StdRng,
    log: Log,
    hard: HardState,
    role: Role,
    leader: Option<u64>,
    /// Ticks since the last message from the leader or, on the leader, since the last quorum check.
    elapsed: u32,
    /// The current randomized election timeout, in ticks.
    election_timeout: u32,
    since_heartbeat: u32,
    /// The vote or pre-vote responses received, by node.
    votes: BTreeMap<u64, bool>,
    /// The replication progress of the other nodes.
    followers: BTreeMap<u64, Follower>,
    /// The number of the latest read round, a quorum check of leadership for linearizable reads.
    round: u64,
    /// Unconfirmed read rounds, each with the commit index at its start.
    rounds: Vec<(u64, u64)>,
    uncommitted_bytes: usize,
    /// The last index returned in [`Ready::committed`].
    applied: u64,
    /// The last persisted index and hard state.
    saved: u64,
    saved_hard: HardState,
    /// Output for the next [`Ready`].
    messages: Vec<Message>,
    confirmed: Vec<(u64, u64)>,
    snapshots_for: Vec<u64>,
    installed: Option<Snapshot>,
}

impl Raft {
    /// Creates a follower from persisted state. `applied` is the state machine's last index.
    pub fn new(config: Config, log: Log, hard: HardState, applied: u64) -> Raft {
        let others = config.voters.iter().filter(|id| **id != config.id);
        let mut raft = Raft {
            random: StdRng::seed_from_u64(config.seed),
            followers: others.map(|id| (*id, Follower::default())).collect(),
            role: Role::Follower,
            leader: None,
            elapsed: 0,
            election_timeout: 0,
            since_heartbeat: 0,
            votes: BTreeMap::new(),
            round: 0,
            rounds: Vec::new(),
            uncommitted_bytes: 0,
            applied,
            saved: log.last().index,
            saved_hard: hard,
            messages: Vec::new(),
            confirmed: Vec::new(),
            snapshots_for: Vec::new(),
            installed: None,
            config,
            log,
            hard,
        };
        raft.randomize_election_timeout();
        raft
    }

    /// The node's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The leader of the current term, if known.
    pub fn leader(&self) -> Option<u64> {
        self.leader
    }

    /// The current term.
    pub fn term(&self) -> u64 {
        self.hard.term
    }

    /// The state that must survive a restart.
    pub fn hard_state(&self) -> HardState {
        self.hard
    }

    /// The commit index.
    pub fn commit(&self) -> u64 {
        self.hard.commit
    }

    /// The last index returned in [`Ready::committed`].
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The in-memory log.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Drops entries that a snapshot contains.
    pub fn compact(&mut self, index: u64) {
        self.log.compact(index.min(self.applied).min(self.saved));
    }

    /// Whether this node is leader and has committed an entry in its term. Only then is its commit
    /// index current enough to serve reads.
    pub fn may_read(&self) -> bool {
        self.role == Role::Leader && self.log.term(self.hard.commit) == Some(self.hard.term)
    }

    /// Advances time by one tick.
    pub fn tick(&mut self) {
        self.elapsed += 1;
        if self.role == Role::Leader {
            self.tick_as_leader();
        } else if self.elapsed >= self.election_timeout {
            self.campaign();
        }
    }

    /// Processes a message from another node.
    pub fn step(&mut self, message: Message) {
        let Message {
            from, term, body, ..
        } = message;
        if !self.followers.contains_key(&from) {
            return;
        }
        if term < self.hard.term {
            return self.respond_to_stale_term(from, &body);
        }
        if term > self.hard.term && !self.adopt_newer_term(term, from, &body) {
            return;
        }
        if body.is_of_leader() {
            // A term has two leaders only if a node forgot its vote.
            if self.role == Role::Leader {
                return;
            }
            self.record_leader_contact(from);
        }
        match body {
            Body::PreVote { last } => self.handle_vote_request(from, term, last, true),
            Body::Vote { last } => self.handle_vote_request(from, term, last, false),
            Body::PreVoteAnswer { granted } => self.count_vote(from, granted, Role::PreCandidate),
            Body::VoteAnswer { granted } => self.count_vote(from, granted, Role::Candidate),
            Body::Append {
                after,
                entries,
                commit,
            } => self.handle_append(from, after, entries, commit),
            Body::Heartbeat { commit, round } => {
                self.commit_to(commit);
                self.send(from, Body::HeartbeatAnswer { round });
            }
            Body::Snapshot(snapshot) => self.install_snapshot(from, snapshot),
            Body::Appended { .. } | Body::Refused { .. } | Body::HeartbeatAnswer { .. } => {
                self.handle_follower_response(from, &body);
            }
            // Only the term matters, and it was handled above.
            Body::Deposed => {}
        }
    }

    /// Responds to a message from an older term with the current term. A stale leader must learn
    /// it, or this node could never rejoin; so must a stale pre-candidate.
    fn respond_to_stale_term(&mut self, from: u64, body: &Body) {
        match body {
            Body::PreVote { .. } => self.send(from, Body::PreVoteAnswer { granted: false }),
            Body::Append { .. } | Body::Heartbeat { .. }
                if self.config.check_quorum || self.config.pre_vote =>
            {
                self.send(from, Body::Deposed);
            }
            _ => {}
        }
    }

    /// Adopts a message's newer term where Raft requires it. Returns false if the message is to be
    /// ignored.
    fn adopt_newer_term(&mut self, term: u64, from: u64, body: &Body) -> bool {
        match body {
            Body::PreVote { .. } | Body::Vote { .. } if self.has_live_leader() => return false,
            // These carry the term of an election that may never be held.
            Body::PreVote { .. } | Body::PreVoteAnswer { granted: true } => {}
            _ => self.become_follower(term, body.is_of_leader().then_some(from)),
        }
        true
    }

    fn send(&mut self, to: u64, body: Body) {
        self.send_with_term(self.hard.term, to, body);
    }

    fn send_with_term(&mut self, term: u64, to: u64, body: Body) {
        let from = self.config.id;
        self.messages.push(Message {
            from,
            to,
            term,
            body,
        });
    }

    /// Appends entries from the leader, or rejects them if the logs do not match at `after`.
    fn handle_append(&mut self, leader: u64, after: Position, entries: Vec<Entry>, commit: u64) {
        if after.index < self.hard.commit {
            let index = self.hard.commit;
            return self.send(leader, Body::Appended { index });
        }
        if !self.log.contains(after) {
            let shared = self.log.last_shared(after);
            let after = after.index;
            return self.send(leader, Body::Refused { after, shared });
        }
        let index = after.index + entries.len() as u64;
        for entry in entries {
            if !self.log.contains(entry.position()) {
                assert!(
                    entry.index > self.hard.commit,
                    "a committed entry would be lost"
                );
                self.saved = self.saved.min(entry.index - 1);
                self.log.put(entry);
            }
        }
        self.commit_to(commit.min(index));
        self.send(leader, Body::Appended { index });
    }

    fn commit_to(&mut self, index: u64) {
        self.hard.commit = self.hard.commit.max(index.min(self.log.last().index));
    }

    /// Installs a snapshot from the leader, unless the log already contains its last entry.
    fn install_snapshot(&mut self, leader: u64, snapshot: Snapshot) {
        let last = snapshot.last;
        if last.index > self.hard.commit {
            self.hard.commit = last.index;
            if !self.log.contains(last) {
                self.log = Log::after(last);
                self.applied = last.index;
                self.saved = last.index;
                self.installed = Some(snapshot);
            }
        }
        let index = self.hard.commit;
        self.send(leader, Body::Appended { index });
    }

    /// Takes the pending work; `None` if there is none.
    pub fn ready(&mut self) -> Option<Ready> {
        if self.role == Role::Leader {
            self.send_entries();
        }
        let entries: Vec<Entry> = self
            .log
            .range(self.saved + 1, self.log.last().index)
            .cloned()
            .collect();
        let term_and_vote = |hard: HardState| (hard.term, hard.vote);
        let is_new_term = term_and_vote(self.hard) != term_and_vote(self.saved_hard);
        // A leader may send entries before it has persisted them, because it does not count itself
        // until then. Its term and vote must be persisted first.
        let (messages, messages_after) = std::mem::take(&mut self.messages)
            .into_iter()
            .partition(|message| message.body.is_of_leader() && !is_new_term);
        let to_apply = self.hard.commit.min(self.saved);
        let committed: Vec<Entry> = self
            .log
            .range(self.applied + 1, to_apply)
            .cloned()
            .collect();
        self.applied = self.applied.max(to_apply);
        let ready = Ready {
            messages,
            snapshot: self.installed.take(),
            must_sync: !entries.is_empty() || is_new_term,
            entries,
            hard: (self.hard != self.saved_hard).then_some(self.hard),
            messages_after,
            committed,
            confirmed: std::mem::take(&mut self.confirmed),
            snapshots_for: std::mem::take(&mut self.snapshots_for),
        };
        let is_idle = ready.messages.is_empty()
            && ready.messages_after.is_empty()
            && ready.snapshot.is_none()
            && ready.hard.is_none()
            && !ready.must_sync
            && ready.committed.is_empty()
            && ready.confirmed.is_empty()
            && ready.snapshots_for.is_empty();
        (!is_idle).then_some(ready)
    }

    /// Confirms that the writes of the last [`Raft::ready`] are on disk.
    pub fn saved(&mut self) {
        self.saved = self.log.last().index;
        self.saved_hard = self.hard;
        if self.role == Role::Leader {
            self.advance_commit();
        }
    }

    fn randomize_election_timeout(&mut self) {
        let shortest = self.config.election_ticks.max(1);
        self.election_timeout = self.random.random_range(shortest..shortest * 2);
    }

    fn quorum_size(&self) -> usize {
        self.config.voters.len() / 2 + 1
    }

    /// Appends a command to the log and returns its index. Call it only on the leader.
    ///
    /// # Errors
    /// [`Full`] if there is too much uncommitted data.
    pub fn propose(&mut self, data: Bytes) -> Result<u64, Full> {
        let bytes = self.uncommitted_bytes + data.len();
        if self.uncommitted_bytes > 0 && bytes > self.config.uncommitted_bytes_max {
            return Err(Full);
        }
        self.uncommitted_bytes = bytes;
        let (index, term) = (self.log.last().index + 1, self.hard.term);
        self.log.put(Entry { index, term, data });
        Ok(index)
    }
}
