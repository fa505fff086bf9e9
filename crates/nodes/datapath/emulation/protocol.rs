//! Requests from the controller to the switch. They use the same transport as requests to an agent
//! (see `../protocol.rs`).

use serde::{Deserialize, Serialize};

use crate::links::LinkPolicy;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SwitchRequest {
    /// Replaces all link policies; unlisted links become unimpaired. Returns
    /// [`Applied`](crate::links::Applied).
    Apply { links: Vec<(u16, u16, LinkPolicy)> },
    /// Returns [`LinkCounters`](crate::links::LinkCounters).
    Counters,
    /// Returns [`Traffic`](crate::traffic::Traffic).
    Traffic,
    /// A request to the tap on a node. The first one starts the tap.
    Tap { node: usize, request: TapRequest },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum TapRequest {
    /// Forgets the messages so far, and begins a recording.
    Start(crate::actions::step::Recording),
    /// Begins the step with this name.
    Step(String),
    /// Returns the messages so far, and forgets them.
    TakeMessages,
    /// Runs a stage of a step trigger, a message fault or a connection limit, and returns its report.
    Act(Box<crate::actions::ActionCall>),
    /// Returns the [`Exchange`](crate::actions::step::Exchange)s since the last such request. From the first
    /// on, the tap keeps those in place of messages.
    TakeExchanges,
    /// Holds the next request of this form, or its reply, and is answered with the client's port then.
    Hold {
        fault: u64,
        form: u32,
        message: crate::actions::step::Direction,
    },
    /// Returns how many connections that has reset.
    EndHold(u64, crate::actions::step::HoldEnding),
    /// Delivers the held replies, and is answered when the next one is held.
    HoldNextReply,
    /// Delivers the held replies, and holds no more.
    PassReplies,
}

/// The first request to a standalone switch: the existing nodes to connect. The response follows
/// when they are connected.
#[derive(Debug, Serialize, Deserialize)]
pub struct Attach {
    pub seed: u64,
    pub nodes: Vec<AttachNode>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct AttachNode {
    pub name: String,
    /// A process in its network namespace, as the switch sees it.
    pub pid: i32,
}
