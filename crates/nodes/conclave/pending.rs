//! Client requests that wait for the log: writes for their entry, reads for their read index.
//!
//! A write is identified by its entry's index and term. When an entry is applied at that index, a
//! write with the same term completes, even if another leader committed it. A write with another
//! term was superseded, which is a definite failure. A write that times out is `unknown`.

use crate::machine::Outcome;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The reason why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This node is not the leader, and did nothing. Holds the leader's Raft id, if known.
    NotLeader(Option<u64>),
    /// The request did not and will not take effect.
    Unavailable(&'static str),
    /// Another leader's entry replaced the write in the log, so it will never take effect.
    Superseded,
    /// The outcome is unknown: the entry may be committed, now or later.
    Unknown,
}

/// The channel for a write's result.
pub type WriteReply = oneshot::Sender<Result<Outcome, Refusal>>;

/// The channel that signals when the state machine is recent enough to serve a read.
pub type ReadReply = oneshot::Sender<Result<(), Refusal>>;

/// Proposed writes that are waiting for their log entry to be applied.
#[derive(Debug, Default)]
pub struct Writes {
    waiting: BTreeMap<(u64, u64), (Instant, WriteReply)>,
}

impl Writes {
    /// Registers a write that was appended at this index and term.
    pub fn add(&mut self, index: u64, term: u64, now: Instant, reply: WriteReply) {
        self.waiting.insert((index, term), (now, reply));
    }

    /// Completes the writes up to an applied entry: the matching one with `outcome`, others as
    /// superseded.
    pub fn applied(&mut self, index: u64, term: u64, outcome: Option<&Outcome>) {
        while let Some(first) = self.waiting.first_entry().filter(|w| w.key().0 <= index) {
            let (key, (_, reply)) = first.remove_entry();
            let response = match outcome {
                Some(outcome) if key == (index, term) => Ok(outcome.clone()),
                // The write's entry was replaced.
                _ => Err(Refusal::Superseded),
            };
            let _ = reply.send(response);
        }
    }

    /// Completes the writes up to an installed snapshot's index with an unknown outcome.
    pub fn jumped(&mut self, index: u64) {
        while let Some(first) = self.waiting.first_entry().filter(|w| w.key().0 <= index) {
            let _ = first.remove().1.send(Err(Refusal::Unknown));
        }
    }

    /// Times out writes that have waited longer than `limit`.
    pub fn time_out(&mut self, now: Instant, limit: Duration) {
        let late = self
            .waiting
            .iter()
            .filter(|(_, (since, _))| now - *since > limit);
        for key in late.map(|(key, _)| *key).collect::<Vec<_>>() {
            if let Some((_, reply)) = self.waiting.remove(&key) {
                let _ = reply.send(Err(Refusal::Unknown));
            }
        }
    }

    /// The number of pending writes.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether there are no pending writes.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

/// Pending linearizable reads.
#[derive(Debug, Default)]
pub struct Reads {
    /// Reads that arrived after the last leadership check started.
    fresh: Vec<(Instant, ReadReply)>,
    /// Reads waiting for a quorum to confirm leadership, by read round.
    asked: VecDeque<(u64, Vec<(Instant, ReadReply)>)>,
    /// Reads waiting for the state machine to reach their read index.
    confirmed: Vec<(u64, Vec<(Instant, ReadReply)>)>,
}

impl Reads {
    /// Registers a new read.
    pub fn add(&mut self, now: Instant, reply: ReadReply) {
        self.fresh.push((now, reply));
    }

    /// Whether any read arrived after the last leadership check started.
    pub fn wants_to_ask(&self) -> bool {
        !self.fresh.is_empty()
    }

    /// Assigns all new reads to the leadership check with this round number.
    pub fn asked(&mut self, round: u64) {
        self.asked
            .push_back((round, std::mem::take(&mut self.fresh)));
    }

    /// Records that a quorum confirmed leadership in `round`, with `index` as the read index.
    pub fn confirm(&mut self, round: u64, index: u64) {
        if let Some(at) = self.asked.iter().position(|(id, _)| *id == round) {
            self.confirmed
                .extend(self.asked.remove(at).map(|(_, reads)| (index, reads)));
        }
    }

    /// Completes the reads whose read index has been applied.
    pub fn serve(&mut self, applied: u64) {
        for (_, reads) in self
            .confirmed
            .extract_if(.., |(index, _)| *index <= applied)
        {
            for (_, reply) in reads {
                let _ = reply.send(Ok(()));
            }
        }
    }

    /// Refuses all unconfirmed reads, after a change of leadership or term.
    pub fn refuse(&mut self, refusal: Refusal) {
        let asked = self.asked.drain(..).flat_map(|(_, reads)| reads);
        for (_, reply) in self.fresh.drain(..).chain(asked) {
            let _ = reply.send(Err(refusal));
        }
    }

    /// Times out reads that have waited longer than `limit`.
    pub fn time_out(&mut self, now: Instant, limit: Duration) {
        let asked = self.asked.iter_mut().map(|(_, reads)| reads);
        let confirmed = self.confirmed.iter_mut().map(|(_, reads)| reads);
        for reads in asked.chain(confirmed).chain([&mut self.fresh]) {
            for (_, reply) in reads.extract_if(.., |(since, _)| now - *since > limit) {
                let _ = reply.send(Err(Refusal::Unavailable("timed out waiting for a quorum")));
            }
        }
        self.asked.retain(|(_, reads)| !reads.is_empty());
        self.confirmed.retain(|(_, reads)| !reads.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_succeeds_only_if_index_and_term_match() {
        let mut writes = Writes::default();
        let now = Instant::now();
        let (mine, own_response) = oneshot::channel();
        let (other, other_response) = oneshot::channel();
        writes.add(7, 2, now, mine);
        writes.add(8, 2, now, other);
        writes.applied(7, 2, Some(&Outcome::Done));
        writes.applied(8, 3, Some(&Outcome::Done));
        assert_eq!(own_response.await.unwrap(), Ok(Outcome::Done));
        assert_eq!(other_response.await.unwrap(), Err(Refusal::Superseded));
        assert!(writes.is_empty());
    }

    #[tokio::test]
    async fn a_write_covered_by_a_snapshot_has_an_unknown_outcome() {
        let mut writes = Writes::default();
        let (reply, response) = oneshot::channel();
        writes.add(7, 2, Instant::now(), reply);
        writes.jumped(9);
        assert_eq!(response.await.unwrap(), Err(Refusal::Unknown));
    }

    #[tokio::test]
    async fn a_read_waits_for_quorum_and_for_the_state_machine() {
        let mut reads = Reads::default();
        let (reply, mut response) = oneshot::channel();
        reads.add(Instant::now(), reply);
        assert!(reads.wants_to_ask());
        reads.asked(1);
        assert!(!reads.wants_to_ask());
        reads.serve(100);
        assert!(response.try_recv().is_err());
        reads.confirm(1, 5);
        reads.serve(4);
        assert!(response.try_recv().is_err());
        reads.serve(5);
        assert_eq!(response.try_recv().unwrap(), Ok(()));
    }
}
