//! Triggers and faults at one message of a client's conversation. The switch performs them, on the
//! TCP connections that a tapped node has opened.
//!
//! A trigger's `Arm` stage returns when its message is held, with a description as the summary. Its
//! `Heal` stage releases the message, unless a [`MessageFault`] has taken it over.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The step of a waiting client from the moment at which another one releases the lock.
pub const HANDOVER: &str = "handover";
/// Announced like a step when that release has ended. The step remains [`HANDOVER`].
pub const RELEASED: &str = "handover: released";

/// The `nth` request or reply that a client exchanges with one server during a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StepTrigger {
    /// The function that the client was last asked to perform, or [`HANDOVER`].
    pub step: String,
    #[serde(default)]
    pub message: Direction,
    /// Counts only this command. Without one, see [`Message::counts_in`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub command: String,
    #[serde(default = "super::file_trigger::first")]
    pub nth: u64,
    /// Without a client, the first one that reaches the step fires the trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
}

impl fmt::Display for StepTrigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = match self.message {
            Direction::Request => "request",
            Direction::Reply => "reply",
        };
        if !self.command.is_empty() {
            write!(f, "`{}` ", self.command)?;
        }
        write!(f, "{message} {} of `{}`", self.nth, self.step)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    Request,
    /// Anything that the server sends, also a notification.
    #[default]
    Reply,
}

/// What happens to the message that a trigger holds, until the fault is healed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MessageFault {
    /// It is lost, and its connection is silent. Healing resets the connection.
    Drop,
    /// It is lost, and its connection is reset at once.
    Reset,
    /// It waits, with everything behind it.
    Delay,
    /// It waits, and so does everything on the client's other connections.
    Isolate,
    /// It is lost, and its server resets and refuses all connections of the client.
    Refuse,
}

/// What a tap records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Recording {
    /// The name of the workload's lock, if it has only one.
    pub lock: String,
    /// Whether the user has asked for whole payloads, which may have credentials.
    pub has_payloads: bool,
}

/// A message that the switch has seen. Times are those of `CLOCK_MONOTONIC`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub at_ns: u64,
    pub server: String,
    pub connection: u64,
    pub direction: Direction,
    pub step: String,
    /// Empty if no decoder knows the protocol.
    pub command: String,
    /// The `nth` of a trigger with this step and command; 0 if no trigger counts the message.
    pub nth: u64,
    pub keep_alive: bool,
    pub bytes: usize,
    /// The fields that a decoder knows to be harmless, and the lengths of others.
    pub text: String,
    /// The start of the payload, only with [`Recording::has_payloads`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub payload: String,
    /// Two numbers for a decoded request. Requests of one client share the first if they call the same
    /// script, statement or route, and the second if all their plain words agree too. The numbers count
    /// from 1, so unlike a digest they do not let a reader test a guessed password.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub form: Vec<usize>,
    /// `None` if the message was lost.
    pub delivered_ns: Option<u64>,
    /// The fault that the message triggered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<u64>,
}

impl Message {
    /// How much of a payload the switch keeps.
    pub const PAYLOAD_BYTES: usize = 1024;

    /// A keep-alive is noise, except as the renewal of a lease.
    pub fn counts_in(&self, step: &str) -> bool {
        !self.keep_alive || step == "renew"
    }
}

/// A request of an observed application, or the reply that gives one its place in a store's order. Times
/// are those of `CLOCK_MONOTONIC`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exchange {
    pub at_ns: u64,
    /// The client's port.
    pub port: u16,
    pub server: String,
    pub command: String,
    /// Requests share it if they call the same statement, script or route on keys of the same shape. It is 0
    /// for a request that cannot be held whole.
    pub form: u32,
    /// When a server last sent the client anything, so that the request rests on nothing newer.
    pub known_ns: u64,
    /// For a reply, the revision of etcd or the zxid of ZooKeeper that its request has created.
    pub position: Option<u64>,
}

/// What to do with the request of an observed application that the switch holds for a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HoldEnding {
    /// Delivers it, or stops waiting for one.
    Release,
    /// Loses it, and resets its connection.
    Discard,
    /// Keeps it, and resets the client's other connections.
    ResetOthers,
}
