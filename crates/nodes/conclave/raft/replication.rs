//! The leader's role: replicating the log, tracking follower progress and confirming leadership.

use bytes::Bytes;

use super::{Body, Raft, Role, Snapshot};

/// The maximum number of unacknowledged entries per follower.
const IN_FLIGHT_ENTRIES_MAX: u64 = 8_192;

/// The leader's record of one follower's replication progress.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Follower {
    /// The last index at which the follower's log is known to match.
    matched: u64,
    /// The index of the next entry to send.
    next: u64,
    /// The commit index in the last streamed append.
    sent_commit: u64,
    mode: ReplicationMode,
    /// Whether the follower was behind at its last heartbeat response, so an append may have been
    /// lost.
    may_have_lost_entries: bool,
    /// Whether the follower has responded since the last quorum check.
    recently_active: bool,
    /// The latest leadership check for reads that the follower acknowledged.
    round: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReplicationMode {
    /// Send one append at a time until the match index is known.
    #[default]
    Probing,
    /// A probe is in flight.
    Waiting,
    /// Send new entries without waiting for responses.
    Streaming,
    /// A snapshot that ends at this index is in flight.
    Snapshot(u64),
}

impl Raft {
    /// Resets follower progress and appends the new leader's empty entry, which commits the entries
    /// of earlier terms.
    pub(super) fn start_replication(&mut self) {
        let next = self.log.last().index + 1;
        for follower in self.followers.values_mut() {
            let round = follower.round;
            *follower = Follower {
                next,
                round,
                ..Follower::default()
            };
        }
        self.uncommitted_bytes = 0;
        let fits = self.propose(Bytes::new());
        debug_assert!(fits.is_ok(), "an empty entry always fits");
    }

    pub(super) fn tick_as_leader(&mut self) {
        if self.elapsed >= self.config.election_ticks {
            self.elapsed = 0;
            let recently_active = self.followers.values_mut();
            let recently_active = recently_active
                .filter_map(|follower| std::mem::take(&mut follower.recently_active).then_some(()));
            if recently_active.count() + 1 < self.quorum_size() && self.config.check_quorum {
                return self.become_follower(self.hard.term, None);
            }
        }
        self.since_heartbeat += 1;
        if self.since_heartbeat >= self.config.heartbeat_ticks {
            self.send_heartbeats();
        }
    }

    fn send_heartbeats(&mut self) {
        self.since_heartbeat = 0;
        let commit = self.hard.commit;
        let all = self.followers.iter();
        let all: Vec<(u64, u64)> = all.map(|(id, follower)| (*id, follower.matched)).collect();
        for (id, matched) in all {
            let commit = commit.min(matched);
            let round = self.round;
            self.send(id, Body::Heartbeat { commit, round });
        }
    }

    /// Starts a read round and returns its number, which appears in [`super::Ready::confirmed`]
    /// once a quorum has confirmed leadership.
    pub fn ask_whether_leading(&mut self) -> u64 {
        self.round += 1;
        self.rounds.push((self.round, self.hard.commit));
        self.send_heartbeats();
        self.confirm_read_rounds();
        self.round
    }

    fn confirm_read_rounds(&mut self) {
        let follower_rounds = self.followers.values().map(|follower| follower.round);
        let acknowledged = self.highest_reached_by_quorum(follower_rounds.collect(), self.round);
        let confirmed_rounds = self
            .rounds
            .extract_if(.., |(round, _)| *round <= acknowledged);
        self.confirmed.extend(confirmed_rounds);
    }

    /// The highest value that a quorum has reached, given the followers' values and this node's.
    fn highest_reached_by_quorum(&self, mut numbers: Vec<u64>, own: u64) -> u64 {
        numbers.push(own);
        numbers.sort_unstable_by(|follower, other| other.cmp(follower));
        numbers[self.quorum_size() - 1]
    }

    pub(super) fn advance_commit(&mut self) {
        let matched = self
            .followers
            .values()
            .map(|follower| follower.matched)
            .collect();
        let index = self.highest_reached_by_quorum(matched, self.saved);
        // Entries of older terms are committed only together with one of this term; until then, a
        // node without them could be elected.
        if index <= self.hard.commit || self.log.term(index) != Some(self.hard.term) {
            return;
        }
        let committed = self.log.range(self.hard.commit + 1, index);
        let bytes: usize = committed.map(|entry| entry.data.len()).sum();
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(bytes);
        self.hard.commit = index;
    }

    /// Updates a follower's progress from its response.
    pub(super) fn handle_follower_response(&mut self, from: u64, body: &Body) {
        let (last, shared) = (
            self.log.last().index,
            match body {
                Body::Refused { shared, .. } => self.log.last_shared(*shared).index,
                _ => 0,
            },
        );
        let Some(follower) = self
            .followers
            .get_mut(&from)
            .filter(|_| self.role == Role::Leader)
        else {
            return;
        };
        follower.recently_active = true;
        match *body {
            Body::Appended { index } => {
                follower.next = follower.next.max(index + 1);
                follower.matched = follower.matched.max(index);
                follower.mode = match follower.mode {
                    ReplicationMode::Snapshot(end) if follower.matched < end => follower.mode,
                    _ => {
                        if follower.mode != ReplicationMode::Streaming {
                            follower.next = follower.matched + 1;
                        }
                        ReplicationMode::Streaming
                    }
                };
                self.advance_commit();
            }
            Body::Refused { after, .. } => {
                // The follower lost entries that it had acknowledged, for example with its disk.
                if shared < follower.matched {
                    follower.matched = 0;
                }
                let is_old = match follower.mode {
                    ReplicationMode::Streaming => after <= follower.matched,
                    ReplicationMode::Snapshot(_) => true,
                    ReplicationMode::Probing | ReplicationMode::Waiting => {
                        after + 1 != follower.next
                    }
                };
                if !is_old {
                    follower.next = after.min(shared + 1).max(follower.matched + 1);
                    follower.mode = ReplicationMode::Probing;
                }
            }
            Body::HeartbeatAnswer { round } => {
                follower.round = follower.round.max(round);
                if follower.mode == ReplicationMode::Waiting {
                    follower.mode = ReplicationMode::Probing;
                }
                follower.may_have_lost_entries = follower.matched < last;
                self.confirm_read_rounds();
            }
            _ => {}
        }
    }

    pub(super) fn send_entries(&mut self) {
        let all: Vec<u64> = self.followers.keys().copied().collect();
        for id in all {
            while self.send_entries_to(id) {}
        }
    }

    /// Sends one message. Returns whether there may be more to send.
    fn send_entries_to(&mut self, id: u64) -> bool {
        let (last, commit) = (self.log.last().index, self.hard.commit);
        let Some(follower) = self.followers.get_mut(&id) else {
            return false;
        };
        let is_due = match follower.mode {
            ReplicationMode::Probing => true,
            ReplicationMode::Streaming => {
                let in_flight = follower.next - follower.matched - 1;
                follower.next <= last && in_flight < IN_FLIGHT_ENTRIES_MAX
                    || follower.sent_commit < commit.min(follower.next - 1)
                    || follower.may_have_lost_entries
            }
            ReplicationMode::Waiting | ReplicationMode::Snapshot(_) => false,
        };
        if !is_due {
            return false;
        }
        let Some(term) = self.log.term(follower.next - 1) else {
            // The entries were compacted. Send a snapshot, but only to a responsive follower.
            if follower.recently_active {
                follower.mode = ReplicationMode::Snapshot(self.log.start().index);
                self.snapshots_for.push(id);
            }
            return false;
        };
        let after = super::Position {
            term,
            index: follower.next - 1,
        };
        let entries = self.log.batch(follower.next, self.config.message_bytes_max);
        let is_streaming = follower.mode == ReplicationMode::Streaming;
        follower.may_have_lost_entries = false;
        if is_streaming {
            follower.next += entries.len() as u64;
            follower.sent_commit = commit;
        } else {
            follower.mode = ReplicationMode::Waiting;
        }
        let body = Body::Append {
            after,
            entries,
            commit,
        };
        self.send(id, body);
        is_streaming
    }

    /// Sends a snapshot to a node that [`super::Ready::snapshots_for`] names.
    pub fn send_snapshot(&mut self, to: u64, snapshot: Snapshot) {
        if let Some(follower) = self.followers.get_mut(&to) {
            follower.mode = ReplicationMode::Snapshot(snapshot.last.index);
            self.send(to, Body::Snapshot(snapshot));
        }
    }

    /// Reports whether sending a snapshot to a follower succeeded.
    pub fn snapshot_sent(&mut self, to: u64, is_sent: bool) {
        if let Some(follower) = self.followers.get_mut(&to)
            && let ReplicationMode::Snapshot(end) = follower.mode
        {
            let from = if is_sent { end } else { 0 };
            follower.next = follower.matched.max(from) + 1;
            // Probing resumes at the follower's next heartbeat response.
            follower.mode = ReplicationMode::Waiting;
        }
    }

    /// Reports that a message to a follower was dropped, which stops streaming to it.
    pub fn unreachable(&mut self, id: u64) {
        if let Some(follower) = self.followers.get_mut(&id)
            && follower.mode == ReplicationMode::Streaming
        {
            follower.next = follower.matched + 1;
            follower.mode = ReplicationMode::Waiting;
        }
    }
}
