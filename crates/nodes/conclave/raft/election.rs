//! Leader election and step-down.

use super::{Body, Position, Raft, Role};

impl Raft {
    pub(super) fn become_follower(&mut self, term: u64, leader: Option<u64>) {
        self.reset_for_term(term);
        self.role = Role::Follower;
        self.leader = leader;
    }

    /// Enters `term` and resets the leader, timers, votes and read rounds.
    fn reset_for_term(&mut self, term: u64) {
        if term != self.hard.term {
            self.hard.term = term;
            self.hard.vote = None;
        }
        self.leader = None;
        self.elapsed = 0;
        self.since_heartbeat = 0;
        self.votes.clear();
        self.rounds.clear();
        self.randomize_election_timeout();
    }

    /// Follows the sender of a leader's message in the current term, and resets the election timer.
    pub(super) fn record_leader_contact(&mut self, leader: u64) {
        if self.role != Role::Follower {
            self.become_follower(self.hard.term, Some(leader));
        }
        self.leader = Some(leader);
        self.elapsed = 0;
    }

    /// Whether check-quorum is on and a leader was heard from within the election timeout.
    pub(super) fn has_live_leader(&self) -> bool {
        self.config.check_quorum
            && self.leader.is_some()
            && self.elapsed < self.config.election_ticks
    }

    /// Starts a pre-vote round or, without pre-vote, an election.
    pub(super) fn campaign(&mut self) {
        if self.config.pre_vote {
            self.reset_for_term(self.hard.term);
            self.role = Role::PreCandidate;
            self.request_votes(self.hard.term + 1);
        } else {
            self.start_election();
        }
    }

    fn start_election(&mut self) {
        self.reset_for_term(self.hard.term + 1);
        self.role = Role::Candidate;
        self.hard.vote = Some(self.config.id);
        self.request_votes(self.hard.term);
    }

    fn request_votes(&mut self, term: u64) {
        let last = self.log.last();
        let others: Vec<u64> = self.followers.keys().copied().collect();
        for id in others {
            let body = match self.role {
                Role::PreCandidate => Body::PreVote { last },
                _ => Body::Vote { last },
            };
            self.send_with_term(term, id, body);
        }
        self.count_vote(self.config.id, true, self.role);
    }

    pub(super) fn handle_vote_request(
        &mut self,
        candidate: u64,
        term: u64,
        last: Position,
        is_pre_vote: bool,
    ) {
        let can_vote = match self.hard.vote {
            Some(vote) => vote == candidate,
            None => self.leader.is_none(),
        };
        // A pre-vote for a later term is independent of the vote in this term.
        let can_vote = can_vote || is_pre_vote && term > self.hard.term;
        let granted = can_vote && last >= self.log.last();
        if granted && !is_pre_vote {
            self.hard.vote = Some(candidate);
            self.elapsed = 0;
        }
        // A rejection carries this node's term, which the candidate may not know.
        let term = if granted { term } else { self.hard.term };
        let response = if is_pre_vote {
            Body::PreVoteAnswer { granted }
        } else {
            Body::VoteAnswer { granted }
        };
        self.send_with_term(term, candidate, response);
    }

    /// Counts a vote or pre-vote response, if the node still has the role that requested it.
    pub(super) fn count_vote(&mut self, from: u64, granted: bool, requester_role: Role) {
        if self.role != requester_role {
            return;
        }
        self.votes.entry(from).or_insert(granted);
        let tally = |kind: bool| self.votes.values().filter(|vote| **vote == kind).count();
        if tally(true) >= self.quorum_size() {
            match self.role {
                Role::PreCandidate => self.start_election(),
                _ => self.become_leader(),
            }
        } else if tally(false) >= self.quorum_size() {
            self.become_follower(self.hard.term, None);
        }
    }

    fn become_leader(&mut self) {
        self.reset_for_term(self.hard.term);
        self.role = Role::Leader;
        self.leader = Some(self.config.id);
        self.start_replication();
    }
}
