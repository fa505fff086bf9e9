//! The client protocol: JSON lines between the harness and a client program, as types.
//!
//! The harness sends one [`Hello`] and then [`Invoke`] lines. The client responds once to the hello
//! and once to each id, and may send unsolicited events. `docs/reference/client-protocol.md` is the
//! specification, and `schism client-test` checks conformance. This module does no I/O; the
//! client's I/O is in `systems::driver`.
//!
//! Both ends handle hundreds of thousands of lines per second, so lines are serialized directly
//! into a caller-owned buffer and parsed without copying names. Parsing is strict: an unexpected
//! key is an error, so a misspelled key is never ignored.

use std::borrow::Cow;
use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The protocol version that this crate implements.
pub const PROTOCOL: u32 = 1;

/// The handshake parameter with the prefix for all keys, when testing an existing (attached)
/// cluster.
pub const KEY_PREFIX: &str = "key_prefix";
/// The function that deletes all keys under [`KEY_PREFIX`]. A client that supports it must apply
/// the prefix to every key.
pub const DELETE_PREFIX: &str = "delete-prefix";
/// The optional function that fails if the client's credentials do not suffice. A client that
/// supports it must write nothing for it, also not at its start.
pub const CHECK_ACCESS: &str = "check-access";

/// The optional function that returns a server's own copy of the data.
pub const REPLICA_STATE: &str = "replica-state";

/// The optional function that stores a value of a given size, which no workload reads.
pub const FILL: &str = "fill";

const QUOTED_CHARS_MAX: usize = 300;

/// A protocol violation, with the offending line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem} in the line `{line}`")]
pub struct ProtocolError {
    /// A description of the violation.
    pub problem: String,
    /// The line, shortened when it is long.
    pub line: String,
}

impl ProtocolError {
    pub fn new(problem: impl ToString, line: &[u8]) -> ProtocolError {
        let line = String::from_utf8_lossy(line);
        let shown = crate::masking::excerpt(&line, QUOTED_CHARS_MAX);
        let mut quoted = shown.trim_end().to_owned();
        if shown.len() < line.len() {
            quoted.push_str("...");
        }
        ProtocolError {
            problem: problem.to_string(),
            line: quoted,
        }
    }

    /// The error for a line that exceeds `bytes_max`, given its beginning.
    pub fn too_long(begin: &[u8], bytes_max: usize) -> ProtocolError {
        let mebibytes = bytes_max >> 20;
        ProtocolError::new(format!("more than {mebibytes} MiB"), begin)
    }
}

/// The first line that a client receives, which describes the test.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hello {
    /// The version of the protocol, [`PROTOCOL`].
    pub protocol: u32,
    /// The name of the system under test, such as `conclave`.
    pub system: String,
    /// The server nodes.
    pub nodes: Vec<NodeAddr>,
    /// The workload's name, such as `lock`.
    pub workload: String,
    /// The seed of the run, for clients that draw random numbers.
    pub seed: u64,
    /// Parameters of the workload and of its clients: `holder`, `ttl_ms`, ...
    #[serde(default)]
    pub params: Map<String, Value>,
    /// The protected resource, if the workload has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vault: Option<VaultAddr>,
}

/// A server node's name and client address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeAddr {
    /// The node's name, as in the `node` of an invocation.
    pub id: String,
    /// IP address and port.
    pub addr: String,
}

/// The protected resource's client address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VaultAddr {
    /// IP address and port.
    pub addr: String,
}

/// A request to perform an operation. Its fields borrow from the parsed line or the generator.
#[derive(Debug, Clone, PartialEq)]
pub struct Invoke<'a> {
    /// The request id, which the response must repeat.
    pub id: u64,
    /// The logical process in the history.
    pub process: u64,
    /// The worker that performs the operation, and owns sessions and connections. Unlike `process`,
    /// it does not change after an indefinite failure. Defaults to `process`.
    pub thread: u64,
    /// The target server; `None` lets the client choose.
    pub node: Option<Cow<'a, str>>,
    /// The operation's function name, such as `read`.
    pub f: Cow<'a, str>,
    /// The key, a string or an integer; null for none.
    pub key: Cow<'a, Value>,
    /// The argument.
    pub value: Cow<'a, Value>,
    /// How long the client waits for the system, in milliseconds.
    pub timeout_ms: u64,
}

/// A line from the harness to a client.
#[derive(Debug, Clone, PartialEq)]
pub enum Request<'a> {
    /// The handshake, which is the first line.
    Hello(Box<Hello>),
    /// An operation.
    Invoke(Invoke<'a>),
}

/// A line from a client to the harness.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply<'a> {
    /// The handshake response.
    Hello(ClientHello),
    /// The operation succeeded.
    Ok {
        /// The id of the invocation.
        id: u64,
        /// The operation's result.
        value: Value,
    },
    /// The operation did not and will not take effect.
    Fail {
        /// The id of the invocation.
        id: u64,
        /// An error code, optionally followed by a colon and details.
        error: Cow<'a, str>,
    },
    /// The operation may have taken effect, or may do so later.
    Info {
        /// The id of the invocation.
        id: u64,
        /// The reason why the outcome is unknown.
        error: Cow<'a, str>,
    },
    /// An unsolicited event.
    Event(ClientEvent<'a>),
}

/// The server and group that served or refused a request, if its reply names them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServedBy {
    /// The server.
    pub node: Option<String>,
    /// The consensus group or shard.
    pub group: Option<String>,
}

/// A client's handshake response: its identity and capabilities.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientHello {
    /// The client's name and version.
    pub client: String,
    /// The supported functions.
    pub can: Vec<String>,
    /// The maximum number of pending operations; at least 1.
    pub max_in_flight: u32,
    /// `background` if the client's library renews leases itself, so that `renew` only checks that
    /// the lease is still held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renews: Option<Renews>,
}

/// How a client's leases are renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Renews {
    /// The client's library renews leases for as long as the client runs.
    Background,
}

/// What a successful `release` proves, as the `release` key of a client's handshake declares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Release {
    /// It succeeds only if the client still owns the lock.
    ChecksOwner,
}

/// How a client uses its lock library, as its handshake declares.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockUse {
    /// `acquire` honors `wait_ms`.
    pub waits: bool,
    /// The client passes on the library's signal of a loss, and `renew` says what the library believes.
    pub signals_loss: bool,
    /// The ways of use, of which the first is the default.
    pub variants: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Acquire {
    Waits,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Loss {
    Signals,
}

/// The keys of a client's handshake for which [`ClientHello`] has no field.
#[derive(Debug, Clone, Default)]
pub struct HelloExtensions {
    pub release: Option<Release>,
    pub lock_use: LockUse,
}

impl HelloExtensions {
    /// Adds the keys to the last line of `out`, which must be a handshake response.
    pub fn add_to_last_hello(&self, out: &mut Vec<u8>) {
        out.truncate(out.len() - b"}\n".len());
        if let Some(release) = &self.release {
            out.extend_from_slice(b",\"release\":");
            write_json(out, release);
        }
        if self.lock_use.waits {
            out.extend_from_slice(b",\"acquire\":\"waits\"");
        }
        if self.lock_use.signals_loss {
            out.extend_from_slice(b",\"loss\":\"signals\"");
        }
        if !self.lock_use.variants.is_empty() {
            out.extend_from_slice(b",\"variants\":");
            write_json(out, &self.lock_use.variants);
        }
        out.extend_from_slice(b"}\n");
    }
}

/// An unsolicited event from a client, such as a lost lock or a watch notification.
#[derive(Debug, Clone, PartialEq)]
pub struct ClientEvent<'a> {
    /// The kind of event, such as `lost` or `event`.
    pub f: Cow<'a, str>,
    /// The affected process; `None` if the client has only one.
    pub process: Option<u64>,
    /// The key, null for none.
    pub key: Value,
    /// The event's payload.
    pub value: Value,
}

/// A string that borrows from the line unless it has escapes. (serde borrows a `Cow` only as a
/// direct field, not inside an `Option`.)
#[derive(Deserialize)]
#[serde(transparent)]
struct BorrowedStr<'a>(#[serde(borrow)] Cow<'a, str>);

/// The union of the keys of all request lines. It is flat because serde would buffer every line of
/// a tagged enum in a tree.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestLine<'a> {
    #[serde(borrow)]
    x: Cow<'a, str>,
    id: Option<u64>,
    process: Option<u64>,
    thread: Option<u64>,
    #[serde(borrow)]
    node: Option<BorrowedStr<'a>>,
    #[serde(borrow)]
    f: Option<BorrowedStr<'a>>,
    #[serde(default)]
    key: Value,
    #[serde(default)]
    value: Value,
    timeout_ms: Option<u64>,
    protocol: Option<u32>,
    system: Option<String>,
    nodes: Option<Vec<NodeAddr>>,
    workload: Option<String>,
    seed: Option<u64>,
    params: Option<Map<String, Value>>,
    vault: Option<VaultAddr>,
}

/// The union of the keys of all reply lines.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReplyLine<'a> {
    #[serde(borrow)]
    x: Cow<'a, str>,
    id: Option<u64>,
    #[serde(default)]
    value: Value,
    #[serde(borrow)]
    error: Option<BorrowedStr<'a>>,
    #[serde(borrow)]
    f: Option<BorrowedStr<'a>>,
    process: Option<u64>,
    #[serde(default)]
    key: Value,
    client: Option<String>,
    can: Option<Vec<String>>,
    max_in_flight: Option<u32>,
    renews: Option<Renews>,
    release: Option<Release>,
    acquire: Option<Acquire>,
    loss: Option<Loss>,
    variants: Option<Vec<String>>,
    node: Option<String>,
    group: Option<String>,
}

/// Why a JSON object is not a message of the protocol. It is returned in a box, which keeps the
/// results of parsing small.
#[derive(Debug, thiserror::Error)]
enum MessageError {
    #[error("unknown kind `{0}` (hello, invoke)")]
    UnknownRequest(String),
    #[error("unknown kind `{0}` (hello, ok, fail, info, event)")]
    UnknownReply(String),
    #[error("`{key}` does not belong in a `{kind}` line")]
    UnexpectedKey { kind: String, key: &'static str },
    #[error("a `{kind}` line needs `{key}`")]
    MissingKey {
        kind: &'static str,
        key: &'static str,
    },
    #[error("`key` is neither a string nor a number")]
    KeyType,
    #[error("unsupported protocol {0}, expected {expected}", expected = PROTOCOL)]
    UnsupportedProtocol(u32),
    #[error("`max_in_flight` must be at least 1")]
    ZeroMaxInFlight,
    #[error("`variants` must be distinct names of letters, digits, `-` and `_`")]
    InvalidVariants,
}

/// Fails if a key is present that does not belong in this kind of line.
fn reject_inapplicable_keys(
    kind: &str,
    keys: &[(&'static str, bool)],
) -> Result<(), Box<MessageError>> {
    match keys.iter().find(|(_, is_present)| *is_present) {
        Some(&(key, _)) => Err(Box::new(MessageError::UnexpectedKey {
            kind: kind.to_owned(),
            key,
        })),
        None => Ok(()),
    }
}

fn require_key<T>(
    value: Option<T>,
    kind: &'static str,
    key: &'static str,
) -> Result<T, Box<MessageError>> {
    value.ok_or_else(|| Box::new(MessageError::MissingKey { kind, key }))
}

impl<'a> Request<'a> {
    /// Parses a line, with or without its line feed.
    ///
    /// # Errors
    /// [`ProtocolError`] if the line is not a JSON object, has an unknown kind, or has a missing or
    /// unexpected key.
    pub fn parse(line: &'a [u8]) -> Result<Request<'a>, ProtocolError> {
        let parsed: RequestLine<'a> =
            serde_json::from_slice(line).map_err(|error| ProtocolError::new(error, line))?;
        let request = match &*parsed.x {
            "invoke" => parsed.into_invoke().map(Request::Invoke),
            "hello" => parsed
                .into_hello()
                .map(|hello| Request::Hello(Box::new(hello))),
            other => Err(Box::new(MessageError::UnknownRequest(other.to_owned()))),
        };
        request.map_err(|problem| ProtocolError::new(problem, line))
    }
}

impl<'a> RequestLine<'a> {
    fn into_invoke(self) -> Result<Invoke<'a>, Box<MessageError>> {
        reject_inapplicable_keys(
            "invoke",
            &[
                ("protocol", self.protocol.is_some()),
                ("system", self.system.is_some()),
                ("nodes", self.nodes.is_some()),
                ("workload", self.workload.is_some()),
                ("seed", self.seed.is_some()),
                ("params", self.params.is_some()),
                ("vault", self.vault.is_some()),
            ],
        )?;
        if !matches!(self.key, Value::Null | Value::String(_) | Value::Number(_)) {
            return Err(Box::new(MessageError::KeyType));
        }
        let process = require_key(self.process, "invoke", "process")?;
        Ok(Invoke {
            id: require_key(self.id, "invoke", "id")?,
            process,
            thread: self.thread.unwrap_or(process),
            node: self.node.map(|node| node.0),
            f: require_key(self.f, "invoke", "f")?.0,
            key: Cow::Owned(self.key),
            value: Cow::Owned(self.value),
            timeout_ms: require_key(self.timeout_ms, "invoke", "timeout_ms")?,
        })
    }

    fn into_hello(self) -> Result<Hello, Box<MessageError>> {
        reject_inapplicable_keys(
            "hello",
            &[
                ("id", self.id.is_some()),
                ("process", self.process.is_some()),
                ("thread", self.thread.is_some()),
                ("node", self.node.is_some()),
                ("f", self.f.is_some()),
                ("key", !self.key.is_null()),
                ("value", !self.value.is_null()),
                ("timeout_ms", self.timeout_ms.is_some()),
            ],
        )?;
        let protocol = require_key(self.protocol, "hello", "protocol")?;
        if protocol != PROTOCOL {
            return Err(Box::new(MessageError::UnsupportedProtocol(protocol)));
        }
        Ok(Hello {
            protocol,
            system: require_key(self.system, "hello", "system")?,
            nodes: require_key(self.nodes, "hello", "nodes")?,
            workload: require_key(self.workload, "hello", "workload")?,
            seed: require_key(self.seed, "hello", "seed")?,
            params: self.params.unwrap_or_default(),
            vault: self.vault,
        })
    }
}

impl<'a> Reply<'a> {
    /// Parses a line, with or without its line feed.
    ///
    /// # Errors
    /// [`ProtocolError`] if the line is not a JSON object, has an unknown kind, or has a missing or
    /// unexpected key.
    pub fn parse(line: &'a [u8]) -> Result<Reply<'a>, ProtocolError> {
        Reply::parse_with_extensions(line).map(|(reply, ..)| reply)
    }

    /// Parses a line, and also returns the keys for which [`Reply`] has no field.
    pub fn parse_with_extensions(
        line: &'a [u8],
    ) -> Result<(Reply<'a>, ServedBy, HelloExtensions), ProtocolError> {
        let parsed: ReplyLine<'a> =
            serde_json::from_slice(line).map_err(|error| ProtocolError::new(error, line))?;
        let served_by = ServedBy {
            node: parsed.node.clone(),
            group: parsed.group.clone(),
        };
        let extensions = HelloExtensions {
            release: parsed.release,
            lock_use: LockUse {
                waits: parsed.acquire.is_some(),
                signals_loss: parsed.loss.is_some(),
                variants: parsed.variants.clone().unwrap_or_default(),
            },
        };
        let reply = parsed.into_reply();
        Ok((
            reply.map_err(|problem| ProtocolError::new(problem, line))?,
            served_by,
            extensions,
        ))
    }
}

impl<'a> ReplyLine<'a> {
    fn into_reply(self) -> Result<Reply<'a>, Box<MessageError>> {
        let is_hello = self.x == "hello";
        let is_event = self.x == "event";
        let has_error = self.x == "fail" || self.x == "info";
        if !is_hello && !is_event && !has_error && self.x != "ok" {
            return Err(Box::new(MessageError::UnknownReply(self.x.into_owned())));
        }
        reject_inapplicable_keys(
            &self.x,
            &[
                ("id", (is_hello || is_event) && self.id.is_some()),
                ("value", (is_hello || has_error) && !self.value.is_null()),
                ("error", !has_error && self.error.is_some()),
                ("f", !is_event && self.f.is_some()),
                ("process", !is_event && self.process.is_some()),
                ("key", !is_event && !self.key.is_null()),
                ("client", !is_hello && self.client.is_some()),
                ("can", !is_hello && self.can.is_some()),
                ("max_in_flight", !is_hello && self.max_in_flight.is_some()),
                ("renews", !is_hello && self.renews.is_some()),
                ("release", !is_hello && self.release.is_some()),
                ("acquire", !is_hello && self.acquire.is_some()),
                ("loss", !is_hello && self.loss.is_some()),
                ("variants", !is_hello && self.variants.is_some()),
                ("node", (is_hello || is_event) && self.node.is_some()),
                ("group", (is_hello || is_event) && self.group.is_some()),
            ],
        )?;
        Ok(match &*self.x {
            "ok" => Reply::Ok {
                id: require_key(self.id, "ok", "id")?,
                value: self.value,
            },
            "fail" => Reply::Fail {
                id: require_key(self.id, "fail", "id")?,
                error: require_key(self.error, "fail", "error")?.0,
            },
            "info" => Reply::Info {
                id: require_key(self.id, "info", "id")?,
                error: require_key(self.error, "info", "error")?.0,
            },
            "event" => Reply::Event(ClientEvent {
                f: require_key(self.f, "event", "f")?.0,
                process: self.process,
                key: self.key,
                value: self.value,
            }),
            _ => Reply::Hello(self.into_client_hello()?),
        })
    }

    fn into_client_hello(self) -> Result<ClientHello, Box<MessageError>> {
        let max_in_flight = require_key(self.max_in_flight, "hello", "max_in_flight")?;
        if max_in_flight == 0 {
            return Err(Box::new(MessageError::ZeroMaxInFlight));
        }
        let mut seen = HashSet::new();
        for name in self.variants.iter().flatten() {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
            if name.is_empty() || !name.chars().all(is_allowed) || !seen.insert(name) {
                return Err(Box::new(MessageError::InvalidVariants));
            }
        }
        Ok(ClientHello {
            client: require_key(self.client, "hello", "client")?,
            can: require_key(self.can, "hello", "can")?,
            max_in_flight,
            renews: self.renews.or(self.loss.map(|_| Renews::Background)),
        })
    }
}

impl Hello {
    /// Appends the message to `out` as one JSON line.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"{\"x\":\"hello\",");
        append_fields_and_end_line(out, self);
    }
}

impl Invoke<'_> {
    /// Appends the message to `out` as one JSON line.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"{\"x\":\"invoke\",\"id\":");
        write_int(out, self.id);
        out.extend_from_slice(b",\"process\":");
        write_int(out, self.process);
        if self.thread != self.process {
            out.extend_from_slice(b",\"thread\":");
            write_int(out, self.thread);
        }
        if let Some(node) = &self.node {
            out.extend_from_slice(b",\"node\":");
            write_json(out, node);
        }
        out.extend_from_slice(b",\"f\":");
        write_json(out, &self.f);
        write_unless_null(out, b",\"key\":", &self.key);
        write_unless_null(out, b",\"value\":", &self.value);
        out.extend_from_slice(b",\"timeout_ms\":");
        write_int(out, self.timeout_ms);
        out.extend_from_slice(b"}\n");
    }
}

impl Reply<'_> {
    /// Appends the message to `out` as one JSON line.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Reply::Hello(hello) => {
                out.extend_from_slice(b"{\"x\":\"hello\",");
                append_fields_and_end_line(out, hello);
            }
            Reply::Ok { id, value } => {
                out.extend_from_slice(b"{\"x\":\"ok\",\"id\":");
                write_int(out, *id);
                write_unless_null(out, b",\"value\":", value);
                out.extend_from_slice(b"}\n");
            }
            Reply::Fail { id, error } => write_failure(out, b"{\"x\":\"fail\",\"id\":", *id, error),
            Reply::Info { id, error } => write_failure(out, b"{\"x\":\"info\",\"id\":", *id, error),
            Reply::Event(event) => {
                out.extend_from_slice(b"{\"x\":\"event\",\"f\":");
                write_json(out, &event.f);
                if let Some(process) = event.process {
                    out.extend_from_slice(b",\"process\":");
                    write_int(out, process);
                }
                write_unless_null(out, b",\"key\":", &event.key);
                write_unless_null(out, b",\"value\":", &event.value);
                out.extend_from_slice(b"}\n");
            }
        }
    }
}

impl ServedBy {
    /// Adds `node` and `group` to the last line of `out`, which must be a response.
    pub fn add_to_last_response(&self, out: &mut Vec<u8>) {
        out.truncate(out.len() - b"}\n".len());
        for (key, name) in [(",\"node\":", &self.node), (",\"group\":", &self.group)] {
            if let Some(name) = name {
                out.extend_from_slice(key.as_bytes());
                write_json(out, name);
            }
        }
        out.extend_from_slice(b"}\n");
    }
}

fn write_failure(out: &mut Vec<u8>, head: &[u8], id: u64, error: &str) {
    out.extend_from_slice(head);
    write_int(out, id);
    out.extend_from_slice(b",\"error\":");
    write_json(out, &error);
    out.extend_from_slice(b"}\n");
}

/// Appends an object's fields and closing brace, after an opening brace and first key in `out`.
fn append_fields_and_end_line<T: Serialize>(out: &mut Vec<u8>, object: &T) {
    let brace = out.len();
    write_json(out, object);
    out.remove(brace);
    out.push(b'\n');
}

fn write_unless_null(out: &mut Vec<u8>, key: &[u8], value: &Value) {
    if !value.is_null() {
        out.extend_from_slice(key);
        write_json(out, value);
    }
}

fn write_int(out: &mut Vec<u8>, int: u64) {
    out.extend_from_slice(itoa::Buffer::new().format(int).as_bytes());
}

fn write_json<T: Serialize>(out: &mut Vec<u8>, value: &T) {
    serde_json::to_writer(out, value).expect("values with string keys serialize to JSON");
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    const HELLO: &str = r#"{"x":"hello","protocol":1,"system":"conclave","nodes":[{"id":"n1","addr":"10.9.0.1:7100"}],"workload":"lock","seed":7,"params":{"holder":"naive"},"vault":{"addr":"10.9.0.9:7200"}}"#;

    #[test]
    fn the_examples_in_the_specification_parse() {
        let document = include_str!("../../../docs/reference/client-protocol.md");
        let mut lines = 0;
        for line in document.lines() {
            let read = match line.split_at_checked(3) {
                Some(("-> ", rest)) => Request::parse(rest.as_bytes()).map(|_| ()),
                Some(("<- ", rest)) => Reply::parse(rest.as_bytes()).map(|_| ()),
                _ => continue,
            };
            assert_eq!(read, Ok(()), "{line}");
            lines += 1;
        }
        assert!(lines >= 8, "the document has {lines} examples");
    }

    #[test]
    fn a_hello_round_trips() {
        let Ok(Request::Hello(hello)) = Request::parse(HELLO.as_bytes()) else {
            panic!("{HELLO}");
        };
        assert_eq!(hello.params["holder"], json!("naive"));
        let mut out = Vec::new();
        hello.write(&mut out);
        assert_eq!(String::from_utf8(out).unwrap(), format!("{HELLO}\n"));
    }

    #[test]
    fn the_thread_defaults_to_the_process() {
        for (line, thread) in [
            (
                r#"{"x":"invoke","id":1,"process":3,"f":"read","timeout_ms":9}"#,
                3,
            ),
            (
                r#"{"x":"invoke","id":1,"process":13,"thread":3,"f":"read","timeout_ms":9}"#,
                3,
            ),
        ] {
            match Request::parse(line.as_bytes()) {
                Ok(Request::Invoke(invoke)) => assert_eq!(invoke.thread, thread),
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn parsed_names_borrow_from_the_line() {
        let line = br#"{"x":"invoke","id":1,"process":3,"node":"n2","f":"read","timeout_ms":9}"#;
        match Request::parse(line) {
            Ok(Request::Invoke(invoke)) => {
                assert!(matches!(invoke.f, Cow::Borrowed("read")));
                assert!(matches!(invoke.node, Some(Cow::Borrowed("n2"))));
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_request_parse_error_quotes_the_line() {
        for (line, expected) in [
            ("hello there", "expected"),
            ("[1]", "invalid"),
            (r#"{"id":1}"#, "missing field `x`"),
            (r#"{"x":"invok","id":1}"#, "unknown kind `invok`"),
            (
                r#"{"x":"invoke","process":1,"f":"read","timeout_ms":1}"#,
                "needs `id`",
            ),
            (
                r#"{"x":"invoke","id":1,"process":1,"timeout_ms":1}"#,
                "needs `f`",
            ),
            (
                r#"{"x":"invoke","id":1,"process":1,"f":"read"}"#,
                "needs `timeout_ms`",
            ),
            (
                r#"{"x":"invoke","id":1,"process":1,"f":"read","timeout_ms":1,"kye":"x"}"#,
                "unknown field `kye`",
            ),
            (
                r#"{"x":"invoke","id":1,"process":1,"f":"read","timeout_ms":1,"key":[1]}"#,
                "neither a string nor a number",
            ),
            (
                r#"{"x":"invoke","id":1,"process":1,"f":"read","timeout_ms":1,"seed":2}"#,
                "`seed` does not belong",
            ),
            (
                r#"{"x":"hello","protocol":2,"system":"x","nodes":[],"workload":"w","seed":1}"#,
                "protocol 2",
            ),
        ] {
            let error = Request::parse(line.as_bytes()).expect_err(line);
            assert!(error.problem.contains(expected), "{line}: {error}");
            assert!(error.to_string().contains(line), "{error}");
        }
    }

    #[test]
    fn a_reply_parse_error_quotes_the_line() {
        for (line, expected) in [
            ("connected!", "expected"),
            (r#"{"x":"ok"}"#, "needs `id`"),
            (
                r#"{"x":"ok","id":1,"error":"no"}"#,
                "`error` does not belong",
            ),
            (r#"{"x":"fail","id":1}"#, "needs `error`"),
            (
                r#"{"x":"info","id":1,"error":"e","value":1}"#,
                "`value` does not belong",
            ),
            (r#"{"x":"event","key":"L"}"#, "needs `f`"),
            (
                r#"{"x":"hello","client":"c","can":[],"max_in_flight":0}"#,
                "must be at least 1",
            ),
            (r#"{"x":"hello","acquire":"blocks"}"#, "expected `waits`"),
            (r#"{"x":"ok","loss":"signals"}"#, "`loss` does not belong"),
            (
                r#"{"x":"hello","max_in_flight":1,"variants":["a","a"]}"#,
                "distinct names",
            ),
            (
                r#"{"x":"hello","max_in_flight":1,"variants":["../a"]}"#,
                "distinct names",
            ),
            (r#"{"x":"done","id":1}"#, "unknown kind `done`"),
        ] {
            let error = Reply::parse(line.as_bytes()).expect_err(line);
            assert!(error.problem.contains(expected), "{line}: {error}");
            assert!(error.to_string().contains(line), "{error}");
        }
    }

    #[test]
    fn a_long_line_is_truncated_in_the_error() {
        let error = Reply::parse(&[b'x'; 5_000]).unwrap_err();
        assert!(
            error.line.len() < 400 && error.line.ends_with("..."),
            "{error}"
        );
    }

    fn any_value() -> impl Strategy<Value = Value> {
        prop_oneof![
            Just(Value::Null),
            any::<i64>().prop_map(Value::from),
            any::<String>().prop_map(Value::from),
            any::<(i32, i32)>().prop_map(|(a, b)| json!([a, b])),
            (any::<String>(), any::<u64>()).prop_map(|(v, token)| json!({"v": v, "token": token})),
        ]
    }

    proptest! {
        #[test]
        fn requests_and_replies_round_trip(
            ids in any::<(u64, u64, u64, u64)>(),
            node in proptest::option::of(any::<String>()),
            f in any::<String>(),
            key in prop_oneof![Just(Value::Null), any::<i64>().prop_map(Value::from),
                               any::<String>().prop_map(Value::from)],
            value in any_value(),
        ) {
            let mut out = Vec::new();
            let invoke = Invoke {
                id: ids.0, process: ids.1, thread: ids.2, timeout_ms: ids.3,
                node: node.map(Cow::Owned), f: Cow::Owned(f.clone()),
                key: Cow::Owned(key.clone()), value: Cow::Owned(value.clone()),
            };
            invoke.write(&mut out);
            prop_assert_eq!(Request::parse(&out), Ok(Request::Invoke(invoke)));
            for reply in [
                Reply::Ok { id: ids.0, value: value.clone() },
                Reply::Fail { id: ids.0, error: Cow::Owned(f.clone()) },
                Reply::Info { id: ids.0, error: Cow::Owned(f.clone()) },
                Reply::Event(ClientEvent { f: Cow::Owned(f.clone()), process: Some(ids.1), key, value }),
            ] {
                out.clear();
                reply.write(&mut out);
                prop_assert_eq!(out.iter().filter(|byte| **byte == b'\n').count(), 1);
                prop_assert_eq!(Reply::parse(&out), Ok(reply));
            }
        }

        #[test]
        fn parsing_arbitrary_bytes_never_panics(line in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = Request::parse(&line);
            let _ = Reply::parse(&line);
        }
    }
}
