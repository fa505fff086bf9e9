//! The system-independent holder of a lock or leadership. It acquires a lease from the system and
//! runs guarded operations on the protected resource.
//!
//! ```text
//! harness <-> holder <-> client program of the system   acquire renew release
//!                   `--> client program of the resource put get
//! ```
//!
//! The holder and its clients form one process tree on a client node, so they are paused together.
//! The parameter `holder` selects the safeguard:
//!
//! - `naive`: none. It writes with its token.
//! - `deadline`: checks its monotonic clock before each guarded operation. If the lease may have
//!   expired, it does not write, fails with `deadline-passed` and reports `lost`.
//! - `fenced`: like `naive`, but the resource rejects stale tokens.
//!
//! A lease is timed from when its request was *sent* (on `CLOCK_MONOTONIC`, which advances while
//! the process is paused), so the holder's deadline is never later than the server's.
//!
//! A pause between the check and the write defeats the check. To inject one there, the harness splits
//! a `put` into [`BARRIER_CHECK`] and [`BARRIER_PUT`]. Other writes sleep for `check-to-write-pause`
//! at that point.
//!
//! A client that implements `put` is its own holder, and its messages are only relayed. This lets
//! teams test their own holders.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::child::{Child, Errors, Events};
use crate::client::{Client, DEFAULT_KEY, Failure, Op, OpTimeout};
use crate::driver::{Greet, Handshake};
use crate::error::Error;
use crate::leases::{NOT_HELD, find_lease, saturating_millis};
use crate::outbox::Outbox;
use crate::protocol::{ClientEvent, ClientHello, Hello, Invoke, NodeAddr, ServedBy};

/// The functions that the holder adds to those of the system's client.
pub const FUNCTIONS: &[&str] = &["put", "get", "delete", "fence", "act", "run"];

/// The function for the first half of a split `put`: checks the lease without writing.
pub const BARRIER_CHECK: &str = "barrier-check";
/// The function for the second half of a split `put`: writes without checking the lease again. Must
/// directly follow [`BARRIER_CHECK`].
pub const BARRIER_PUT: &str = "barrier-put";

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// The program `schism holder`, configured with the shell commands of its two clients.
#[derive(Debug)]
pub struct Holders {
    /// The command of the system's client.
    pub client: String,
    /// The command of the protected resource's client.
    pub resource: String,
}

#[async_trait(?Send)]
impl Greet for Holders {
    async fn greet(&self, hello: Hello, outbox: &Rc<Outbox>) -> Result<Handshake, Error> {
        let safeguard = Safeguard::from_params(&hello.params)?;
        let pause = parse_pause_param(&hello.params)?;
        let record = record_function(&hello.params);
        let nodes: Vec<String> = hello.nodes.iter().map(|node| node.id.clone()).collect();
        let (system, events) = start_client(&self.client)?;
        let client_hello = system.greet(&hello, HANDSHAKE_TIMEOUT).await?;
        outbox.declare(system.hello_extensions());
        let system = Rc::new(system);
        forward_events("system", &system, events, outbox);
        let supports_put = client_hello.can.iter().any(|can| can == "put");
        if supports_put {
            let names = nodes.clone();
            return Ok(Handshake {
                hello: client_hello,
                nodes,
                client: Box::new(move |_| Box::new(ForwardingClient::new(&system, &names))),
            });
        }
        let addr = hello.vault.as_ref().map(|vault| vault.addr.clone());
        let (resource, events) = start_client(&self.resource)?;
        let to_resource = Hello {
            nodes: vec![NodeAddr {
                id: "vault".to_owned(),
                addr: addr.unwrap_or_default(),
            }],
            vault: None,
            ..hello
        };
        resource.greet(&to_resource, HANDSHAKE_TIMEOUT).await?;
        let resource = Rc::new(resource);
        forward_events("resource", &resource, events, outbox);
        let own = FUNCTIONS
            .iter()
            .chain(&[BARRIER_CHECK, BARRIER_PUT])
            .map(|&f| f.to_owned());
        let (outbox, names) = (Rc::clone(outbox), nodes.clone());
        Ok(Handshake {
            hello: ClientHello {
                can: client_hello.can.iter().cloned().chain(own).collect(),
                ..client_hello
            },
            nodes,
            client: Box::new(move |_| {
                Box::new(Holder {
                    system: ForwardingClient::new(&system, &names),
                    resource: ForwardingClient::new(&resource, &names),
                    outbox: Rc::clone(&outbox),
                    safeguard,
                    pause,
                    record,
                    held: BTreeMap::new(),
                    lost: BTreeMap::new(),
                    checked: None,
                })
            }),
        })
    }
}

/// The function that a lock holder calls on the protected resource to record a job execution.
pub fn record_function(params: &Map<String, Value>) -> &'static str {
    match params.get("unique") {
        Some(Value::Bool(true)) => "insert",
        _ => "put",
    }
}

fn start_client(line: &str) -> Result<(Child, Events), Error> {
    let shell = ["/bin/sh".to_owned()];
    Child::start(&shell, line, Path::new("."), &[], Errors::Passed)
}

/// Forwards a client program's unsolicited events. If the program exits or violates the protocol,
/// the holder exits with an error, so that the harness notices.
fn forward_events(role: &'static str, child: &Rc<Child>, mut events: Events, outbox: &Rc<Outbox>) {
    let (child, outbox) = (Rc::clone(child), Rc::clone(outbox));
    tokio::task::spawn_local(async move {
        while let Some(event) = events.recv().await {
            outbox.event(event);
        }
        // Workers first forward the last replies of the program.
        tokio::task::yield_now().await;
        outbox.abort(format!("{role}: {}", child.trouble().unwrap_or_default()));
    });
}

/// Forwards operations unchanged to a client program.
#[derive(Debug)]
struct ForwardingClient {
    child: Rc<Child>,
    nodes: Vec<String>,
    served_by: ServedBy,
}

impl ForwardingClient {
    fn new(child: &Rc<Child>, nodes: &[String]) -> ForwardingClient {
        ForwardingClient {
            child: Rc::clone(child),
            nodes: nodes.to_vec(),
            served_by: ServedBy::default(),
        }
    }

    async fn request(&mut self, op: &Op, f: &str, value: &Value) -> Result<Value, Failure> {
        let node = op.node.and_then(|node| self.nodes.get(node));
        let invoke = Invoke {
            id: 0,
            process: op.process,
            thread: op.thread,
            node: node.map(|node| Cow::Borrowed(node.as_str())),
            f: Cow::Borrowed(f),
            key: Cow::Borrowed(&op.key),
            value: Cow::Borrowed(value),
            timeout_ms: saturating_millis(op.timeout),
        };
        let (result, served_by) = self.child.request(invoke).await;
        self.served_by = served_by;
        result
    }
}

#[async_trait(?Send)]
impl Client for ForwardingClient {
    async fn invoke(&mut self, op: &Op, _: &mut OpTimeout) -> Result<Value, Failure> {
        self.request(op, &op.f, &op.value).await
    }

    fn take_served_by(&mut self) -> ServedBy {
        std::mem::take(&mut self.served_by)
    }
}

/// The check that a holder makes before a guarded operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Safeguard {
    /// No check: the lease is assumed to be valid.
    Unchecked,
    /// The lease's deadline is checked on the local monotonic clock.
    Deadline,
}

impl Safeguard {
    fn from_params(params: &Map<String, Value>) -> Result<Safeguard, Error> {
        match params.get("holder").and_then(Value::as_str) {
            None | Some("naive" | "fenced") => Ok(Safeguard::Unchecked),
            Some("deadline") => Ok(Safeguard::Deadline),
            Some(other) => Err(Error::Unsupported(format!(
                "unknown holder `{other}` (one of naive, deadline, fenced)"
            ))),
        }
    }
}

/// A lease that a worker believes it holds.
#[derive(Debug, Clone, PartialEq)]
struct HeldLease {
    /// The fencing token, if the system issues one.
    token: Option<u64>,
    ttl: Duration,
    deadline: Instant,
}

#[derive(Debug)]
struct Holder {
    system: ForwardingClient,
    resource: ForwardingClient,
    outbox: Rc<Outbox>,
    safeguard: Safeguard,
    pause: Duration,
    /// The protected resource's function that records a job execution.
    record: &'static str,
    /// The held leases, by key.
    held: BTreeMap<String, HeldLease>,
    /// The leases that were lost but not yet released, by key.
    lost: BTreeMap<String, HeldLease>,
    /// The argument of a write that passed [`BARRIER_CHECK`] and awaits [`BARRIER_PUT`].
    checked: Option<Value>,
}

impl Holder {
    async fn acquire(&mut self, op: &Op) -> Result<Value, Failure> {
        let sent = Instant::now();
        let granted = self.system.request(op, &op.f, &op.value).await?;
        if granted == Value::Bool(false) {
            return Ok(granted);
        }
        let ttl = parse_ttl_field(&granted)
            .or(parse_ttl_field(&op.value))
            .unwrap_or(FOREVER);
        self.lost.remove(&op.key_or(DEFAULT_KEY));
        self.held.insert(
            op.key_or(DEFAULT_KEY),
            HeldLease {
                token: granted.get("token").and_then(Value::as_u64),
                ttl,
                deadline: sent + ttl.min(FOREVER),
            },
        );
        Ok(granted)
    }

    async fn renew(&mut self, op: &Op) -> Result<Value, Failure> {
        let sent = Instant::now();
        let key = self.find_held_key(op).ok_or(NOT_HELD)?;
        let renewed = self.system.request(op, &op.f, &op.value).await;
        match (&renewed, self.held.get_mut(&key)) {
            (Ok(reply), Some(held)) => {
                held.ttl = parse_ttl_field(reply).unwrap_or(held.ttl);
                held.deadline = sent + held.ttl.min(FOREVER);
            }
            (Err(failure), _) if is_not_held_error(failure) => self.mark_lease_lost(op, key),
            _ => {}
        }
        renewed
    }

    /// Releases a lease. A lost lease is released too, to test that the system leaves the
    /// successor's lease intact.
    async fn release(&mut self, op: &Op) -> Result<Value, Failure> {
        let lost = || find_lease(&self.lost, op, |lost| lost.token);
        let key = self.find_held_key(op).or_else(lost).ok_or(NOT_HELD)?;
        let released = self.system.request(op, &op.f, &op.value).await;
        if released.is_ok() || released.as_ref().is_err_and(is_not_held_error) {
            self.held.remove(&key);
            self.lost.remove(&key);
        }
        released
    }

    fn find_held_key(&self, op: &Op) -> Option<String> {
        find_lease(&self.held, op, |held| held.token)
    }

    /// Checks the lease as the safeguard requires, and returns the write's argument with the
    /// fencing token added.
    fn check_lease(&mut self, op: &Op) -> Result<Value, Failure> {
        let key = self.find_held_key(op);
        let held = key.as_ref().and_then(|key| self.held[key].token);
        let token = op.int("token").or(held);
        match (self.safeguard, key) {
            (Safeguard::Unchecked, None) if token.is_none() => return Err(NOT_HELD),
            (Safeguard::Unchecked, _) => {}
            (Safeguard::Deadline, None) => return Err(NOT_HELD),
            (Safeguard::Deadline, Some(key)) => {
                if Instant::now() >= self.held[&key].deadline {
                    self.mark_lease_lost(op, key);
                    return Err(Failure::definite("deadline-passed"));
                }
            }
        }
        let mut value = op.value.as_object().cloned().unwrap_or_default();
        if let Some(token) = token {
            value.insert("token".to_owned(), token.into());
        }
        Ok(Value::Object(value))
    }

    async fn check_lease_then_pause(&mut self, op: &Op) -> Result<Value, Failure> {
        let value = self.check_lease(op)?;
        if !self.pause.is_zero() {
            tokio::time::sleep(self.pause).await;
        }
        Ok(value)
    }

    fn mark_lease_lost(&mut self, op: &Op, key: String) {
        let lease = self.held.remove(&key);
        let token = lease.as_ref().and_then(|lease| lease.token);
        self.lost.extend(lease.map(|lease| (key.clone(), lease)));
        self.outbox.event(ClientEvent {
            f: Cow::Borrowed("lost"),
            process: Some(op.process),
            key: Value::from(key),
            value: json!({ "token": token.or(op.int("token")) }),
        });
    }

    /// Executes a scheduled job by recording the execution in the protected resource, under its own
    /// key.
    async fn run_job(&mut self, op: &Op) -> Result<Value, Failure> {
        let token = self.check_lease_then_pause(op).await?["token"].as_u64();
        let row = Op {
            key: format!("{}/{}", op.key_or(DEFAULT_KEY), op.value).into(),
            value: json!({"v": op.value, "token": token.unwrap_or(0)}),
            ..op.clone()
        };
        self.resource.request(&row, self.record, &row.value).await?;
        Ok(op.value.clone())
    }

    /// Checks the lease, then sends the operation to the protected resource with its fencing token.
    async fn guarded_write(&mut self, op: &Op) -> Result<Value, Failure> {
        let value = self.check_lease_then_pause(op).await?;
        self.resource.request(op, &op.f, &value).await
    }
}

fn parse_ttl_field(value: &Value) -> Option<Duration> {
    value.get("ttl_ms")?.as_u64().map(Duration::from_millis)
}

fn is_not_held_error(failure: &Failure) -> bool {
    failure.is_definite_with_code(NOT_HELD.text())
}

/// The TTL of a lease that never expires: longer than any test.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

#[async_trait(?Send)]
impl Client for Holder {
    async fn invoke(&mut self, op: &Op, _: &mut OpTimeout) -> Result<Value, Failure> {
        let checked = self.checked.take();
        match &*op.f {
            BARRIER_CHECK => {
                self.checked = Some(self.check_lease(op)?);
                Ok(Value::Null)
            }
            BARRIER_PUT => {
                let value = checked.ok_or_else(|| Failure::bad_argument(op, "a checked write"))?;
                self.resource.request(op, "put", &value).await
            }
            "acquire" => self.acquire(op).await,
            "renew" => self.renew(op).await,
            "release" => self.release(op).await,
            "put" | "delete" | "fence" => self.guarded_write(op).await,
            "run" => self.run_job(op).await,
            "get" => self.resource.request(op, &op.f, &op.value).await,
            "act" => self.check_lease_then_pause(op).await.map(|_| Value::Null),
            _ => self.system.request(op, &op.f, &op.value).await,
        }
    }

    /// Reports only the system's server and group, because the resource is not under test.
    fn take_served_by(&mut self) -> ServedBy {
        self.system.take_served_by()
    }
}

/// The parameter for the sleep between check and write: a duration string, or milliseconds.
const PAUSE: &str = "check-to-write-pause";

fn parse_pause_param(params: &Map<String, Value>) -> Result<Duration, Error> {
    let wrong = |found: &dyn std::fmt::Display| {
        let message = format!("`{PAUSE}`: expected a duration or milliseconds, found {found}");
        Error::Unsupported(message)
    };
    match params.get(PAUSE) {
        None => Ok(Duration::ZERO),
        Some(Value::String(text)) => params::parse_duration(text)
            .map(Duration::from_nanos)
            .map_err(|error| wrong(&error)),
        Some(value) => value
            .as_u64()
            .map(Duration::from_millis)
            .ok_or_else(|| wrong(value)),
    }
}
