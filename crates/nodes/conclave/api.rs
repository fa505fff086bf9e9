//! The HTTP API of conclave and of the vault, its lock-protected resource, as serde types.
//!
//! HTTP/1.1 with JSON bodies. Every response other than 200 has an [`ErrorBody`] that states
//! whether the failure is definite (the request did not and will not take effect) or indefinite (it
//! may have taken effect, or may do so later). The handlers are in [`crate::routes`].
//!
//! | request | body -> response | served by |
//! |---|---|---|
//! | `GET /status` | -> [`Status`] | any node, immediately, from its local view |
//! | `GET /health` | -> 200 or 503 | any node: a leader is known and the log is applied |
//! | `GET /dump` | -> [`Dump`] | any node, from what it has applied |
//! | `POST /kv/get` | [`GetRequest`] -> [`GetResponse`] | leader; any node when `serializable` |
//! | `POST /kv/put` | [`PutRequest`] -> [`Written`] | leader |
//! | `POST /kv/cas` | [`CasRequest`] -> [`Written`]; 409 `mismatch` with `actual` | leader |
//! | `POST /session/open` | [`OpenRequest`] -> [`Opened`] | leader |
//! | `POST /session/renew` | [`SessionRequest`] -> [`Renewed`]; 404 `no-session` | leader |
//! | `POST /session/close` | [`SessionRequest`] -> [`Done`]; 404 `no-session` | leader |
//! | `POST /lock/acquire` | [`AcquireRequest`] -> [`Granted`]; 409 `held` with `holder`; 404 | leader |
//! | `POST /lock/release` | [`ReleaseRequest`] -> [`Done`]; 409 `not-holder` | leader |
//! | `POST /lock/holder` | [`HolderRequest`] -> [`HolderResponse`] | leader; any when `serializable` |
//! | `POST /leader/campaign` | [`CampaignRequest`] -> [`Granted`]; 409 `held`; 404 | leader |
//! | `POST /leader/resign` | [`ReleaseRequest`] -> [`Done`]; 409 `not-holder` | leader |
//! | `POST /leader/observe` | [`HolderRequest`] -> [`HolderResponse`] | leader; any when `serializable` |
//! | `POST /set/add` | [`AddRequest`] -> [`Written`] | leader |
//! | `POST /set/read` | [`SetReadRequest`] -> [`SetReadResponse`] | leader; any when `local` |
//! | `POST /ids/generate` | `{}` -> [`Id`] | leader |
//! | `POST /watch` | [`WatchRequest`] -> a stream of [`WatchLine`], one JSON object a line | any node |
//!
//! A non-leader returns 421 `not-leader` (definite), with `leader` and `addr` if known. It never
//! forwards, so reachability stays visible. 503 `unknown` means that a write's outcome is unknown;
//! 503 `unavailable` is definite.
//!
//! Revisions, session ids and fencing tokens are indexes in the replicated log: they only grow over
//! the whole history of a cluster. A JSON `null` value means "absent" everywhere.
//!
//! Guarantees: gets, puts and compare-and-sets are linearizable (`serializable`, `local`, `/dump`
//! and `/watch` instead show a prefix of the log). A session expires no earlier than its TTL after
//! its last acknowledged renewal was received and, under a stable leader, no later than TTL + two
//! election timeouts after it; a new leader resets every session's TTL. A lock has at most one
//! holder, and its token increases with every grant. A watch delivers every event of its key once
//! and in order from the requested revision, or returns `compacted`.
//!
//! The vault, the protected resource: `POST /put` [`VaultPut`] -> [`VaultAck`] or 409 `stale-token`
//! with `max`; `POST /insert` is like `/put`, but first returns 409 `duplicate` if the key has a
//! value; `POST /get` [`VaultKey`] -> [`VaultValue`]; `POST /fence` [`VaultFence`] and `POST
//! /delete` [`VaultFence`] -> [`VaultAck`] or 409. `GET /log` lists every accepted operation in
//! order.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// A node's local view of itself and the cluster, served without contacting other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The node's name.
    pub id: String,
    /// `leader`, `follower`, `candidate` or `pre-candidate`.
    pub role: String,
    /// The name of the leader, if this node knows one.
    pub leader: Option<String>,
    /// The node's current term.
    pub term: u64,
    /// The highest log index that the node knows to be committed.
    pub commit: u64,
    /// The highest log index applied to the node's state machine.
    pub applied: u64,
    /// The last index of the node's log.
    pub last_index: u64,
}

/// The body of every response whose status is not 200.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// A stable code: `not-leader`, `unknown`, `unavailable`, `superseded`, `mismatch`, `held`,
    /// `not-holder`, `no-session`, `stale-token`, `duplicate`, `bad-request`, `no-route`, `behind`.
    pub error: String,
    /// True if the request did not and will not take effect; false if its outcome is unknown.
    pub definite: bool,
    /// A human-readable explanation that supplements the code.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub detail: Option<String>,
    /// For `not-leader` errors: the leader's name, if known.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub leader: Option<String>,
    /// For `not-leader` errors: the leader's client address.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub addr: Option<String>,
    /// For `held` errors: the lock's current holder.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub holder: Option<Holder>,
    /// For `mismatch` errors: the register's actual value; null if absent.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub actual: Option<Value>,
    /// For `stale-token` errors: the highest fencing token accepted for the key.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub max: Option<u64>,
}

/// Reads a register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GetRequest {
    /// The register.
    pub key: String,
    /// Read this node's local state without a quorum check; the value may be stale.
    #[serde(default)]
    pub serializable: bool,
}

/// A register's value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GetResponse {
    /// The value; null when absent.
    pub value: Value,
    /// The revision of the last write; 0 if the register was never written.
    pub revision: u64,
}

/// Writes a register.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutRequest {
    /// The register.
    pub key: String,
    /// The new value; null deletes the register.
    pub value: Value,
}

/// Compares and sets a register.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CasRequest {
    /// The register.
    pub key: String,
    /// The expected value; null means absent.
    pub old: Value,
    /// The new value; null deletes the register.
    pub new: Value,
}

/// The response to a successful write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The revision (log index) of the write.
    pub revision: u64,
}

/// The empty response to a successful request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {}

/// Opens a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpenRequest {
    /// How long the session outlives its last renewal, in milliseconds; 1 to 86,400,000.
    pub ttl_ms: u64,
}

/// A new session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opened {
    /// The session id.
    pub session: u64,
    /// The session's TTL in milliseconds.
    pub ttl_ms: u64,
}

/// A request to renew or close a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SessionRequest {
    /// The session.
    pub session: u64,
}

/// The response to a successful renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewed {
    /// The TTL in milliseconds, counted from when the renewal was received.
    pub ttl_ms: u64,
}

/// Acquires a lock for a session, or returns 409 without waiting. Idempotent for the holding
/// session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcquireRequest {
    /// The lock.
    pub key: String,
    /// The session that requests the lock.
    pub session: u64,
}

/// Acquires leadership for a session, like a lock, and publishes a value with it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CampaignRequest {
    /// The election.
    pub key: String,
    /// The candidate's session.
    pub session: u64,
    /// The value that observers see, such as the candidate's name.
    pub value: Value,
}

/// The response to a successful acquire or campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Granted {
    /// The fencing token: greater than that of every earlier grant, of any lock.
    pub token: u64,
}

/// Releases a lock or resigns leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseRequest {
    /// The lock.
    pub key: String,
    /// The session that holds the lock.
    pub session: u64,
    /// The token of the grant.
    pub token: u64,
}

/// Reads the holder of a lock or the leader of an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HolderRequest {
    /// The lock.
    pub key: String,
    /// Read this node's local state; the result may be stale.
    #[serde(default)]
    pub serializable: bool,
}

/// The response to a [`HolderRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HolderResponse {
    /// The holder, if any.
    pub holder: Option<Holder>,
}

/// The holder of a lock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Holder {
    /// The holder's session id.
    pub session: u64,
    /// The fencing token of the grant.
    pub token: u64,
    /// The value published by the campaign; null for a plain lock.
    pub value: Value,
}

/// Adds an element to a set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddRequest {
    /// The set.
    pub key: String,
    /// The element.
    pub v: Value,
}

/// Reads a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetReadRequest {
    /// The set.
    pub key: String,
    /// Read this node's local state without a quorum check, for final reads on every node.
    #[serde(default)]
    pub local: bool,
}

/// The elements of a set, in no particular order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetReadResponse {
    /// The elements.
    pub values: Vec<Value>,
    /// The last log index that the elements reflect.
    pub applied: u64,
}

/// A generated unique id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Id {
    /// The id.
    pub id: u64,
}

/// Subscribes to the writes of one register, or of all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchRequest {
    /// The register to watch; all registers if absent.
    #[serde(default)]
    pub key: Option<String>,
    /// The first revision to deliver, usually the last one received plus one; the next revision if
    /// absent.
    #[serde(default)]
    pub from_revision: Option<u64>,
}

/// One JSON line of a watch stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum WatchLine {
    /// A register was written.
    Event(Event),
    /// Every event up to this revision has been sent. Sent first, and then whenever the watch is
    /// idle.
    Progress {
        /// The revision.
        progress: u64,
    },
    /// The requested events were compacted; this is the last line of the stream.
    Compacted {
        /// Always `compacted`.
        error: String,
        /// The oldest revision that is still available.
        oldest: u64,
    },
}

/// A register was written.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The revision of the write.
    pub revision: u64,
    /// The register.
    pub key: String,
    /// The new value; null if the register was deleted.
    pub value: Value,
}

/// The replicated state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionInfo {
    /// The session's TTL in milliseconds.
    pub ttl_ms: u64,
    /// The number of renewals.
    pub generation: u64,
}

/// The contents of a node's state machine, for comparing nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Dump {
    /// The last applied log index.
    pub applied: u64,
    /// The registers.
    pub kv: BTreeMap<String, GetResponse>,
    /// The live sessions.
    pub sessions: BTreeMap<u64, SessionInfo>,
    /// The holders of locks and leaderships.
    pub holders: BTreeMap<String, Holder>,
    /// How many elements each set has.
    pub sets: BTreeMap<String, usize>,
}

/// A write to the protected resource, with a fencing token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VaultPut {
    /// The key to write.
    pub key: String,
    /// The new value.
    pub v: Value,
    /// The fencing token that came with the lock.
    pub token: u64,
}

/// A request to read a key of the protected resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VaultKey {
    /// The key to read.
    pub key: String,
}

/// A request to raise a key's fencing token (`fence`) or to delete the key (`delete`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VaultFence {
    /// The key to fence or delete.
    pub key: String,
    /// The fencing token that came with the lock.
    pub token: u64,
}

/// The protected resource's acknowledgement of an accepted operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaultAck {
    /// The operation's sequence number among all accepted operations on all keys, from 1.
    pub seq: u64,
}

/// The state of one key in the protected resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VaultValue {
    /// The value; null when absent.
    pub v: Value,
    /// The fencing token of the last accepted operation on the key; 0 if there was none.
    pub token: u64,
    /// The sequence number of the last accepted operation on the key; 0 if there was none.
    pub seq: u64,
}

/// An operation that the protected resource accepted, as listed by `GET /log`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VaultEntry {
    /// The operation's sequence number.
    pub seq: u64,
    /// `put`, `fence` or `delete`.
    pub op: VaultOp,
    /// The operation's key.
    pub key: String,
    /// The fencing token that the operation presented.
    pub token: u64,
    /// The value of a `put`; null for other operations.
    #[serde(default)]
    pub v: Value,
}

/// The kind of an operation on the protected resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VaultOp {
    /// A value was written.
    Put,
    /// A fencing token was recorded without a write.
    Fence,
    /// The value was removed.
    Delete,
}
