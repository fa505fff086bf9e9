//! The leader's role: replicating the log, tracking follower progress and confirming leadership.

use bytes::Bytes;

use super::{Body, Raft, Role, Snapshot};

/// Entries that may be on their way to one follower.
const ENTRIES_UNDER_WAY: u64 = 8_192;

/// Another node, as its leader sees it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Follower {
    /// Up to here its log is known to be the leader's.
    matched: u64,
    /// The next entry to be sent to it.
    next: u64,
    /// The commit index that it was last told with entries.
    told: u64,
    sending: Sending,
    /// Whether it seems to lack what was sent to it: that may have been lost on the way.
    doubtful: bool,
    /// Whether it said anything since the leader last looked whether it has a quorum.
    heard: bool,
    /// The last question whether the leader leads that it answered.
    round: u64,
}

/// How entries are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Sending {
    /// One message, until it is known where the logs meet.
    #[default]
    Probing,
    /// That message is on its way.
    Waiting,
    /// As they come.
    Streaming,
    /// A snapshot that ends at this index is on its way.
    Snapshot(u64),
}

impl Raft {
    /// The first thing that a leader does is to append an entry of its term: only with that one
    /// are those before it committed.
    pub(super) fn begin_to_replicate(&mut self) {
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
            let heard = self.followers.values_mut();
            let heard = heard.filter_map(|one| std::mem::take(&mut one.heard).then_some(()));
            if heard.count() + 1 < self.quorum() && self.config.check_quorum {
                return self.follow(self.hard.term, None);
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
        let all: Vec<(u64, u64)> = all.map(|(id, one)| (*id, one.matched)).collect();
        for (id, matched) in all {
            let commit = commit.min(matched);
            let round = self.round;
            self.send(id, Body::Heartbeat { commit, round });
        }
    }

    /// Asks all whether this node still leads; [`super::Ready::confirmed`] has the answer to this
    /// number when a quorum has given it.
    pub fn ask_whether_leading(&mut self) -> u64 {
        self.round += 1;
        self.rounds.push((self.round, self.hard.commit));
        self.send_heartbeats();
        self.confirm();
        self.round
    }

    fn confirm(&mut self) {
        let of_followers = self.followers.values().map(|one| one.round);
        let answered = self.reached_by_quorum(of_followers.collect(), self.round);
        let answers = self.rounds.extract_if(.., |(round, _)| *round <= answered);
        self.confirmed.extend(answers);
    }

    /// The highest number that a quorum has got to, this node with its own included.
    fn reached_by_quorum(&self, mut numbers: Vec<u64>, own: u64) -> u64 {
        numbers.push(own);
        numbers.sort_unstable_by(|one, other| other.cmp(one));
        numbers[self.quorum() - 1]
    }

    pub(super) fn advance_commit(&mut self) {
        let matched = self.followers.values().map(|one| one.matched).collect();
        let index = self.reached_by_quorum(matched, self.saved);
        // Entries of older terms are committed only with one of this term: until then another node
        // may still be elected that does not have them.
        if index <= self.hard.commit || self.log.term(index) != Some(self.hard.term) {
            return;
        }
        let committed = self.log.range(self.hard.commit + 1, index);
        let bytes: usize = committed.map(|entry| entry.data.len()).sum();
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(bytes);
        self.hard.commit = index;
    }

    /// A follower has answered.
    pub(super) fn hear_follower(&mut self, from: u64, body: &Body) {
        let (last, shared) = (
            self.log.last().index,
            match body {
                Body::Refused { shared, .. } => self.log.last_shared(*shared).index,
                _ => 0,
            },
        );
        let Some(one) = self
            .followers
            .get_mut(&from)
            .filter(|_| self.role == Role::Leader)
        else {
            return;
        };
        one.heard = true;
        match *body {
            Body::Appended { index } => {
                one.next = one.next.max(index + 1);
                one.matched = one.matched.max(index);
                one.sending = match one.sending {
                    Sending::Snapshot(end) if one.matched < end => one.sending,
                    _ => {
                        if one.sending != Sending::Streaming {
                            one.next = one.matched + 1;
                        }
                        Sending::Streaming
                    }
                };
                self.advance_commit();
            }
            Body::Refused { after, .. } => {
                // The follower lost entries that it had acknowledged, for example with its disk.
                if shared < one.matched {
                    one.matched = 0;
                }
                let is_old = match one.sending {
                    Sending::Streaming => after <= one.matched,
                    Sending::Snapshot(_) => true,
                    Sending::Probing | Sending::Waiting => after + 1 != one.next,
                };
                if !is_old {
                    one.next = after.min(shared + 1).max(one.matched + 1);
                    one.sending = Sending::Probing;
                }
            }
            Body::HeartbeatAnswer { round } => {
                one.round = one.round.max(round);
                if one.sending == Sending::Waiting {
                    one.sending = Sending::Probing;
                }
                one.doubtful = one.matched < last;
                self.confirm();
            }
            _ => {}
        }
    }

    /// Sends each follower what it lacks.
    pub(super) fn send_entries(&mut self) {
        let all: Vec<u64> = self.followers.keys().copied().collect();
        for id in all {
            while self.send_entries_to(id) {}
        }
    }

    /// Sends one message. Returns whether there may be more to send.
    fn send_entries_to(&mut self, id: u64) -> bool {
        let (last, commit) = (self.log.last().index, self.hard.commit);
        let Some(one) = self.followers.get_mut(&id) else {
            return false;
        };
        let is_due = match one.sending {
            Sending::Probing => true,
            Sending::Streaming => {
                let under_way = one.next - one.matched - 1;
                one.next <= last && under_way < ENTRIES_UNDER_WAY
                    || one.told < commit.min(one.next - 1)
                    || one.doubtful
            }
            Sending::Waiting | Sending::Snapshot(_) => false,
        };
        if !is_due {
            return false;
        }
        let Some(term) = self.log.term(one.next - 1) else {
            // It is not in the log any more. Who says nothing could not take a snapshot either.
            if one.heard {
                one.sending = Sending::Snapshot(self.log.start().index);
                self.snapshots_for.push(id);
            }
            return false;
        };
        let after = super::Position {
            term,
            index: one.next - 1,
        };
        let entries = self.log.batch(one.next, self.config.message_bytes_max);
        let is_streaming = one.sending == Sending::Streaming;
        one.doubtful = false;
        if is_streaming {
            one.next += entries.len() as u64;
            one.told = commit;
        } else {
            one.sending = Sending::Waiting;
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
        if let Some(one) = self.followers.get_mut(&to) {
            one.sending = Sending::Snapshot(snapshot.last.index);
            self.send(to, Body::Snapshot(snapshot));
        }
    }

    /// A snapshot has left for that node, or could not.
    pub fn snapshot_sent(&mut self, to: u64, is_sent: bool) {
        if let Some(one) = self.followers.get_mut(&to)
            && let Sending::Snapshot(end) = one.sending
        {
            let from = if is_sent { end } else { 0 };
            one.next = one.matched.max(from) + 1;
            // Its next answer to a heartbeat says that it is there.
            one.sending = Sending::Waiting;
        }
    }

    /// Messages to that node are being lost.
    pub fn unreachable(&mut self, id: u64) {
        if let Some(one) = self.followers.get_mut(&id)
            && one.sending == Sending::Streaming
        {
            one.next = one.matched + 1;
            one.sending = Sending::Waiting;
        }
    }
}
