//! The client interface: operations and their outcomes.
//!
//! A [`Client`] runs one worker's operations sequentially, in a process on a client node;
//! [`crate::driver`] handles the protocol. An operation succeeds, fails and will never take effect
//! ([`Failure::Definite`]), or has an unknown outcome ([`Failure::Indefinite`]). Checking depends
//! on the difference between the last two. I/O errors convert only to indefinite failures, so `?`
//! is always safe and a definite failure must be explicit.
//!
//! Clients never retry, reconnect during an operation or follow redirects: that could apply an
//! operation twice or hide an unavailable node.

use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::error::Error;
use crate::protocol::{Hello, Invoke, ServedBy};

/// A built-in client program, run as `schism client NAME`.
#[derive(Debug, Clone, Copy)]
pub struct Program {
    /// The name of the system that the client connects to.
    pub name: &'static str,
    /// The supported functions.
    pub can: &'static [&'static str],
    /// Creates the client for a worker, given its thread number.
    pub client: fn(&Rc<Setup>, u64) -> Box<dyn Client>,
}

/// The client program `none`, which supports no function, for systems without a client.
pub(crate) static NONE: Program = Program {
    name: "none",
    can: &[],
    client: |_, _| Box::new(NoFunctions),
};

struct NoFunctions;

#[async_trait(?Send)]
impl Client for NoFunctions {
    async fn invoke(&mut self, op: &Op, _: &mut OpTimeout) -> Result<Value, Failure> {
        Err(Failure::unknown_function(op))
    }
}

/// Performs the operations of one worker.
#[async_trait(?Send)]
pub trait Client {
    /// Performs an operation and returns its result.
    ///
    /// # Errors
    /// [`Failure::Definite`] only if the operation certainly did not and will not take effect.
    async fn invoke(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure>;

    /// The server and group that served the last operation, if known. Called once after each
    /// operation.
    fn take_served_by(&mut self) -> ServedBy {
        ServedBy::default()
    }
}

/// The failure of an operation. The text is an error code from `docs/reference/client-protocol.md`,
/// optionally followed by a colon and details.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The operation did not and will not take effect.
    Definite(Cow<'static, str>),
    /// The operation may have taken effect, or may do so later.
    Indefinite(Cow<'static, str>),
}

impl Failure {
    /// A failure of an operation that did not and will not take effect.
    pub fn definite(error: impl Into<Cow<'static, str>>) -> Failure {
        Failure::Definite(error.into())
    }

    /// A failure of an operation whose outcome is unknown.
    pub fn indefinite(error: impl Into<Cow<'static, str>>) -> Failure {
        Failure::Indefinite(error.into())
    }

    /// Converts to a definite failure with the same text. Use it for a step without side effects,
    /// whose failure means that the operation did not take effect.
    #[must_use]
    pub fn harmless(self) -> Failure {
        match self {
            Failure::Definite(error) | Failure::Indefinite(error) => Failure::Definite(error),
        }
    }

    /// The error code and details.
    pub fn text(&self) -> &str {
        match self {
            Failure::Definite(error) | Failure::Indefinite(error) => error,
        }
    }

    /// Whether this is a definite failure with the given code, ignoring any details.
    pub(crate) fn is_definite_with_code(&self, code: &str) -> bool {
        matches!(self, Failure::Definite(error) if error.split(':').next() == Some(code))
    }

    /// The definite failure for an invalid argument.
    pub fn bad_argument(op: &Op, expected: &str) -> Failure {
        let (f, value) = (&op.f, &op.value);
        Failure::definite(format!("bad-argument: {f} takes {expected}, not {value}"))
    }

    /// The definite failure for an unsupported function.
    pub fn unknown_function(op: &Op) -> Failure {
        Failure::definite(format!("unknown-function: {}", op.f))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::indefinite(format!("connection-lost: {error}"))
    }
}

/// The key of operations that specify none.
pub const DEFAULT_KEY: &str = "default";

/// An operation for a client to perform.
#[derive(Debug, Clone, PartialEq)]
pub struct Op {
    /// The request id, which the response repeats.
    pub id: u64,
    /// The logical process in the history.
    pub process: u64,
    /// The worker that performs the operation.
    pub thread: u64,
    /// The target server, as an index into the handshake's nodes; `None` lets the client choose.
    pub node: Option<usize>,
    /// The operation's function name, such as `read`.
    pub f: String,
    /// The key, a string or an integer; null for none.
    pub key: Value,
    /// The argument.
    pub value: Value,
    /// How long to wait for the system.
    pub timeout: Duration,
}

impl Op {
    /// Converts an invocation to an owned operation, resolving its node name.
    ///
    /// # Errors
    /// A definite failure if the node is not in `nodes`.
    pub fn new(invoke: Invoke<'_>, nodes: &[String]) -> Result<Op, Failure> {
        let node = match invoke.node {
            None => None,
            Some(name) => {
                let index = nodes.iter().position(|node| *node == name);
                Some(index.ok_or_else(|| Failure::definite(format!("unknown-node: {name}")))?)
            }
        };
        Ok(Op {
            id: invoke.id,
            process: invoke.process,
            thread: invoke.thread,
            node,
            f: invoke.f.into_owned(),
            key: invoke.key.into_owned(),
            value: invoke.value.into_owned(),
            timeout: Duration::from_millis(invoke.timeout_ms),
        })
    }

    /// The key as a string, or `default` if the operation has no key.
    pub fn key_or(&self, default: &str) -> String {
        match &self.key {
            Value::Null => default.to_owned(),
            Value::String(key) => key.clone(),
            other => other.to_string(),
        }
    }

    /// An unsigned integer field of the argument object.
    pub fn int(&self, name: &str) -> Option<u64> {
        self.value.get(name).and_then(Value::as_u64)
    }
}

/// The remaining timeout of an operation. Only time spent waiting for the system counts, so a
/// client that sleeps or is paused between steps still sends its next request. Process pauses
/// during a wait do not count either, so the client still reads the reply.
#[derive(Debug, Clone, Copy)]
pub struct OpTimeout {
    left: Duration,
}

/// Waits are split into slices of this length. A slice that ends more than one slice late was
/// interrupted by a pause.
const SLICE: Duration = Duration::from_millis(100);

/// The operation's timeout expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedOut;

impl OpTimeout {
    /// A timeout with `left` remaining.
    pub fn new(left: Duration) -> OpTimeout {
        OpTimeout { left }
    }

    /// Waits for a future, and deducts the wait from the remaining time.
    ///
    /// # Errors
    /// [`TimedOut`] if the remaining time runs out first.
    pub async fn wait<T>(&mut self, future: impl Future<Output = T>) -> Result<T, TimedOut> {
        let mut future = pin!(future);
        loop {
            let (began, slice) = (Instant::now(), self.left.min(SLICE));
            let waited = tokio::time::timeout_at(began + slice, future.as_mut()).await;
            let elapsed = began.elapsed();
            if elapsed <= slice + SLICE {
                self.left = self.left.saturating_sub(elapsed);
            }
            if waited.is_ok() || self.left.is_zero() {
                return waited.map_err(|_| TimedOut);
            }
        }
    }
}

/// An operation in progress, with the time that remains for its requests.
pub(crate) struct Call<'a> {
    pub op: &'a Op,
    pub timeout: &'a mut OpTimeout,
}

/// The test configuration from the handshake, shared by all workers of a client process.
#[derive(Debug)]
pub struct Setup {
    /// The server nodes, in handshake order.
    pub nodes: Vec<Node>,
    /// The workload.
    pub workload: String,
    /// Parameters of the workload and of its clients.
    pub params: Map<String, Value>,
}

/// A server node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The node's name.
    pub name: String,
    /// The node's client address.
    pub addr: SocketAddr,
}

impl Setup {
    /// Builds the configuration from the harness's handshake message.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if an address is not an IP address with a port, or there is no node.
    pub fn new(hello: Hello) -> Result<Setup, Error> {
        let nodes = hello.nodes.into_iter().map(|node| {
            let addr = parse_socket_addr(&node.addr)?;
            let name = node.id;
            Ok(Node { name, addr })
        });
        let nodes = nodes.collect::<Result<Vec<Node>, Error>>()?;
        if nodes.is_empty() {
            return Err(Error::Unsupported("the `hello` lists no nodes".to_owned()));
        }
        Ok(Setup {
            nodes,
            workload: hello.workload,
            params: hello.params,
        })
    }

    #[cfg(test)]
    pub(crate) fn for_test(workload: &str, nodes: u8) -> Setup {
        let nodes = (1..=nodes).map(|at| Node {
            name: format!("n{at}"),
            addr: ([10, 9, 0, at], 7100).into(),
        });
        Setup {
            nodes: nodes.collect(),
            workload: workload.to_owned(),
            params: Map::new(),
        }
    }

    /// The names of the server nodes.
    pub fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }
}

fn parse_socket_addr(text: &str) -> Result<SocketAddr, Error> {
    // Host names are not resolved: DNS uses the network, and faults must not change which server a
    // client contacts.
    text.parse()
        .map_err(|_| Error::Unsupported(format!("`{text}` is not an IP address with a port")))
}

/// A worker's default server, the presumed leader, for operations that specify none. It changes
/// only between operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    presumed_leader: usize,
    nodes: usize,
}

impl Route {
    /// Starts at a node chosen by the thread number, to spread workers over the nodes.
    pub fn new(nodes: usize, thread: u64) -> Route {
        let presumed_leader = usize::try_from(thread).unwrap_or(0) % nodes;
        Route {
            presumed_leader,
            nodes,
        }
    }

    /// The requested server, or else the presumed leader.
    pub fn choose(&self, requested: Option<usize>) -> usize {
        requested.unwrap_or(self.presumed_leader)
    }

    /// Directs later operations to the leader that a node reported.
    pub fn hint(&mut self, leader: usize) {
        self.presumed_leader = leader;
    }

    /// Directs later operations to the next node, if `node` is the current default.
    pub fn avoid(&mut self, node: usize) {
        if self.presumed_leader == node {
            self.presumed_leader = (node + 1) % self.nodes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_io_error_is_never_definite() {
        fn fail_with_io_error() -> Result<(), Failure> {
            Err(io::Error::from(io::ErrorKind::ConnectionRefused))?;
            Ok(())
        }
        assert!(matches!(fail_with_io_error(), Err(Failure::Indefinite(_))));
    }

    #[test]
    fn an_operation_for_an_unknown_node_fails_definitely() {
        let nodes = ["n1".to_owned()];
        let op = |node| {
            let invoke = Invoke {
                id: 1,
                process: 2,
                thread: 2,
                node,
                f: Cow::Borrowed("read"),
                key: Cow::Owned(json!(7)),
                value: Cow::Owned(Value::Null),
                timeout_ms: 5,
            };
            Op::new(invoke, &nodes)
        };
        assert_eq!(op(Some(Cow::Borrowed("n1"))).unwrap().node, Some(0));
        assert_eq!(op(None).unwrap().key_or("x"), "7");
        assert_eq!(
            op(Some(Cow::Borrowed("n2"))),
            Err(Failure::definite("unknown-node: n2"))
        );
    }

    #[test]
    fn a_route_changes_only_on_a_hint_or_a_failure_of_its_node() {
        let mut route = Route::new(3, 4);
        assert_eq!(route.choose(None), 1);
        assert_eq!(route.choose(Some(0)), 0);
        route.avoid(0);
        assert_eq!(
            route.choose(None),
            1,
            "another node's failure must not change the route"
        );
        route.avoid(1);
        assert_eq!(route.choose(None), 2);
        route.hint(0);
        assert_eq!(route.choose(None), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_pause_does_not_consume_the_timeout() {
        let mut op_timeout = OpTimeout::new(Duration::from_secs(2));
        let reply = tokio::time::sleep(Duration::from_secs(41));
        let pause = tokio::time::advance(Duration::from_secs(40));
        let (waited, ()) = tokio::join!(op_timeout.wait(reply), pause);
        assert_eq!(waited, Ok(()));
        let late = tokio::time::sleep(Duration::from_millis(1_500));
        assert_eq!(op_timeout.wait(late).await, Err(TimedOut));
    }

    #[tokio::test(start_paused = true)]
    async fn op_timeout_counts_only_time_spent_waiting() {
        let mut op_timeout = OpTimeout::new(Duration::from_secs(2));
        tokio::time::sleep(Duration::from_secs(60)).await;
        let wait = tokio::time::sleep(Duration::from_millis(1_500));
        assert_eq!(op_timeout.wait(wait).await, Ok(()));
        let wait = tokio::time::sleep(Duration::from_millis(1_500));
        assert_eq!(op_timeout.wait(wait).await, Err(TimedOut));
        assert_eq!(op_timeout.wait(async { 7 }).await, Ok(7));
    }
}
