//! Raft messages between nodes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::log::{Entry, Position};

/// A message from one node to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The sender's id.
    pub from: u64,
    /// The receiver's id.
    pub to: u64,
    /// The sender's term; in pre-vote requests and grants, the term of the proposed election.
    pub term: u64,
    /// The payload.
    pub body: Body,
}

/// The payload of a Raft message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// A pre-vote request, which changes no state on the receiver.
    PreVote {
        /// The position of the sender's last log entry.
        last: Position,
    },
    /// The non-binding response to a pre-vote request.
    PreVoteAnswer {
        /// Whether the sender would vote for the candidate.
        granted: bool,
    },
    /// A vote request.
    Vote {
        /// The position of the sender's last log entry.
        last: Position,
    },
    /// The response to a vote request.
    VoteAnswer {
        /// Whether the sender voted for the candidate.
        granted: bool,
    },
    /// Log entries from the leader (AppendEntries).
    Append {
        /// The position just before `entries`.
        after: Position,
        /// The entries; there may be none.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: u64,
    },
    /// The sender's log matches the leader's up to this index.
    Appended {
        /// The last matching index.
        index: u64,
    },
    /// The sender rejects a [`Body::Append`], because its log lacks the preceding entry.
    Refused {
        /// The index of the missing preceding entry.
        after: u64,
        /// The last position at which the two logs may match.
        shared: Position,
    },
    /// The leader's heartbeat.
    Heartbeat {
        /// The leader's commit index, capped at the receiver's match index.
        commit: u64,
        /// The number of the leader's latest leadership check for linearizable reads.
        round: u64,
    },
    /// The response to a heartbeat.
    HeartbeatAnswer {
        /// The `round` of the heartbeat that is acknowledged.
        round: u64,
    },
    /// The leader's snapshot, for a follower that needs compacted entries.
    Snapshot(Snapshot),
    /// Tells a leader of an older term that the sender has a newer one.
    Deposed,
}

/// The serialized state machine at a log position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The last entry that the snapshot includes.
    pub last: Position,
    /// The serialized state machine.
    pub data: Bytes,
}

impl Body {
    /// Whether only a leader sends this kind of message.
    pub fn is_of_leader(&self) -> bool {
        matches!(
            self,
            Body::Append { .. } | Body::Heartbeat { .. } | Body::Snapshot(_)
        )
    }
}
