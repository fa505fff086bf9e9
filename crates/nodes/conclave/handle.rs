//! The interface to the node's thread: sends inputs, and receives responses and status updates.
//! [`crate::node`] processes the inputs.

use crate::error::Error;
use crate::frames::FrameFile;
use crate::machine::{Command, Machine, Outcome};
use crate::pending::{ReadReply, Refusal, WriteReply};
use crate::raft::{Message, Role};
use std::sync::{Arc, RwLock};
use tokio::sync::{mpsc, oneshot, watch};

/// An event for the node's thread to process.
#[derive(Debug)]
pub enum Input {
    /// A message from another node.
    Peer(Box<Message>),
    /// The peer with this id is unreachable.
    Unreachable(u64),
    /// The result of sending a snapshot to a peer.
    SnapshotSent {
        /// The peer's Raft id.
        to: u64,
        /// Whether the snapshot was sent.
        ok: bool,
    },
    /// A new snapshot was written to a temporary file.
    SnapshotStaged {
        /// The last log index that the snapshot includes.
        index: u64,
        /// The temporary file, or the error from writing it.
        file: Result<FrameFile, Error>,
    },
    /// A client's write request.
    Write(Command, WriteReply),
    /// A client's linearizable read request.
    Read(ReadReply),
}

/// A node's local view of the cluster, published after every step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The node's role.
    pub role: Role,
    /// The leader's Raft id, if known.
    pub leader: Option<u64>,
    /// The current term.
    pub term: u64,
    /// The commit index.
    pub commit: u64,
    /// The last applied index.
    pub applied: u64,
    /// The last log index.
    pub last_index: u64,
}

/// The interface through which request handlers reach the node's thread.
#[derive(Clone, Debug)]
pub struct Handle {
    inputs: mpsc::UnboundedSender<Input>,
    status: watch::Receiver<NodeStatus>,
    machine: Arc<RwLock<Machine>>,
}

impl Handle {
    /// Creates a handle from the node's input channel, status channel and state machine.
    pub fn new(
        inputs: mpsc::UnboundedSender<Input>,
        status: watch::Receiver<NodeStatus>,
        machine: Arc<RwLock<Machine>>,
    ) -> Handle {
        Handle {
            inputs,
            status,
            machine,
        }
    }

    /// Proposes a command and waits for its outcome.
    pub async fn write(&self, command: Command) -> Result<Outcome, Refusal> {
        let (reply, response) = oneshot::channel();
        // A stopping node drops its inputs, so the command may or may not have been proposed.
        let _ = self.inputs.send(Input::Write(command, reply));
        response.await.unwrap_or(Err(Refusal::Unknown))
    }

    /// Waits until [`Handle::look`] shows every write acknowledged before this call.
    pub async fn confirm(&self) -> Result<(), Refusal> {
        let (reply, response) = oneshot::channel();
        let _ = self.inputs.send(Input::Read(reply));
        response
            .await
            .unwrap_or(Err(Refusal::Unavailable("the node is stopping")))
    }

    /// Calls `read` with the node's local state machine.
    pub fn look<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        read(
            &self
                .machine
                .read()
                .unwrap_or_else(|poisoned| poisoned.into_inner()),
        )
    }

    /// The node's current status.
    pub fn belief(&self) -> NodeStatus {
        *self.status.borrow()
    }

    /// Subscribes to changes of the node's status.
    pub fn beliefs(&self) -> watch::Receiver<NodeStatus> {
        self.status.clone()
    }
}
