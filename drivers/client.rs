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

use crate::Error;
use crate::protocol::{Hello, Invoke, ServedBy};

/// A client program that comes with schism: `schism client NAME`.
#[derive(Debug, Clone, Copy)]
pub struct Program {
    /// The name of what it talks to.
    pub name: &'static str,
    /// The functions that it knows.
    pub can: &'static [&'static str],
    /// Makes the client of the worker with this number.
    pub client: fn(&Rc<Setup>, u64) -> Box<dyn Client>,
}

/// `schism client none`, for a system that has no client.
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

/// The operations of one worker.
#[async_trait(?Send)]
pub trait Client {
    /// Does an operation and says what came out.
    ///
    /// # Errors
    /// [`Failure::Definite`] only where it is certain that the operation had no effect and never
    /// will have one.
    async fn invoke(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure>;

    /// The server and group of the last operation, if known. It is called once after each.
    fn take_served_by(&mut self) -> ServedBy {
        ServedBy::default()
    }
}

/// Why an operation did not end well. The text is a code from the list in
/// `docs/client-protocol.md`, where more is to be said followed by a colon and words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// It did not happen and never will.
    Definite(Cow<'static, str>),
    /// It may have happened, or may yet.
    Indefinite(Cow<'static, str>),
}

impl Failure {
    /// It did not happen and never will.
    pub fn definite(error: impl Into<Cow<'static, str>>) -> Failure {
        Failure::Definite(error.into())
    }

    /// It may have happened, or may yet.
    pub fn indefinite(error: impl Into<Cow<'static, str>>) -> Failure {
        Failure::Indefinite(error.into())
    }

    /// The same text as a definite failure. For a step of an operation that has no effect of its
    /// own, so that the operation did not happen whatever became of the step.
    #[must_use]
    pub fn harmless(self) -> Failure {
        match self {
            Failure::Definite(error) | Failure::Indefinite(error) => Failure::Definite(error),
        }
    }

    /// The code and the words.
    pub fn text(&self) -> &str {
        match self {
            Failure::Definite(error) | Failure::Indefinite(error) => error,
        }
    }

    /// Whether it is a definite failure with this code, with or without words after it.
    pub(crate) fn is_definite(&self, code: &str) -> bool {
        matches!(self, Failure::Definite(error) if error.split(':').next() == Some(code))
    }

    /// An argument that the function cannot take: nothing was sent.
    pub fn bad_argument(op: &Op, expected: &str) -> Failure {
        let (f, value) = (&op.f, &op.value);
        Failure::definite(format!("bad-argument: {f} takes {expected}, not {value}"))
    }

    /// A function that the client does not know: nothing was sent.
    pub fn unknown_function(op: &Op) -> Failure {
        Failure::definite(format!("unknown-function: {}", op.f))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::indefinite(format!("connection-lost: {error}"))
    }
}

/// The key where an operation names none.
pub const DEFAULT_KEY: &str = "default";

/// An operation to be done.
#[derive(Debug, Clone, PartialEq)]
pub struct Op {
    /// The id that the answer carries.
    pub id: u64,
    /// The process that the history names.
    pub process: u64,
    /// The worker that does it.
    pub thread: u64,
    /// The server to ask, an index into the nodes of the hello; `None` leaves it to the client.
    pub node: Option<usize>,
    /// The function.
    pub f: String,
    /// The key, a string or an integer; null for none.
    pub key: Value,
    /// The argument.
    pub value: Value,
    /// How long to wait for the system.
    pub timeout: Duration,
}

impl Op {
    /// Takes an invocation for itself.
    ///
    /// # Errors
    /// A definite failure if it names a node that the hello did not.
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

    /// The key as a name: an integer in decimal digits, `default` where there is none.
    pub fn key_or(&self, default: &str) -> String {
        match &self.key {
            Value::Null => default.to_owned(),
            Value::String(key) => key.clone(),
            other => other.to_string(),
        }
    }

    /// A whole number of its argument, an object.
    pub fn int(&self, name: &str) -> Option<u64> {
        self.value.get(name).and_then(Value::as_u64)
    }
}

/// How long an operation may still wait for the system. Only time spent waiting is counted: what a
/// client does by itself, or is told to sleep, is not, so that a client that was frozen in between
/// still sends what it was about to send. Time during which the process is paused is not counted
/// either, so that it still reads the reply.
#[derive(Debug, Clone, Copy)]
pub struct OpTimeout {
    left: Duration,
}

/// A wait is cut into slices of this length. One that ends more than a slice late was interrupted
/// by a pause.
const SLICE: Duration = Duration::from_millis(100);

/// It took too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimedOut;

/// The former name of [`OpTimeout`].
#[deprecated(note = "use `OpTimeout`")]
pub type Patience = OpTimeout;

impl OpTimeout {
    /// That much.
    pub fn new(left: Duration) -> OpTimeout {
        OpTimeout { left }
    }

    /// Waits for something no longer than there is patience.
    ///
    /// # Errors
    /// [`TimedOut`] if it was not ready by then.
    pub async fn wait<T>(&mut self, what: impl Future<Output = T>) -> Result<T, TimedOut> {
        let mut what = pin!(what);
        loop {
            let (began, slice) = (Instant::now(), self.left.min(SLICE));
            let waited = tokio::time::timeout_at(began + slice, what.as_mut()).await;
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

/// What the clients of one process know of the test; shared by its workers.
#[derive(Debug)]
pub struct Setup {
    /// The server nodes, in the order of the hello.
    pub nodes: Vec<Node>,
    /// The workload.
    pub workload: String,
    /// Parameters of the workload and of its clients.
    pub params: Map<String, Value>,
}

/// A server node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Where it listens for clients.
    pub addr: SocketAddr,
}

impl Setup {
    /// Reads a hello.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if an address is not an IP address with a port, or there is no node.
    pub fn new(hello: Hello) -> Result<Setup, Error> {
        let nodes = hello.nodes.into_iter().map(|node| {
            let addr = socket_addr(&node.addr)?;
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

    /// One for tests.
    #[cfg(test)]
    pub(crate) fn sample(workload: &str, nodes: u8) -> Setup {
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

fn socket_addr(text: &str) -> Result<SocketAddr, Error> {
    // Names are not resolved: a resolver asks the network, and faults must not change whom a
    // client talks to.
    text.parse()
        .map_err(|_| Error::Unsupported(format!("`{text}` is not an IP address with a port")))
}

/// Which server a worker asks when an operation does not say: the one that it takes for the
/// leader. It learns only between operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    guess: usize,
    nodes: usize,
}

impl Route {
    /// Begins with some node, a different one for each of several workers.
    pub fn new(nodes: usize, thread: u64) -> Route {
        let guess = usize::try_from(thread).unwrap_or(0) % nodes;
        Route { guess, nodes }
    }

    /// The server to ask.
    pub fn choose(&self, asked: Option<usize>) -> usize {
        asked.unwrap_or(self.guess)
    }

    /// A node said who leads. The next operation goes there.
    pub fn hint(&mut self, leader: usize) {
        self.guess = leader;
    }

    /// A node was of no use. The next operation goes to another.
    pub fn avoid(&mut self, node: usize) {
        if self.guess == node {
            self.guess = (node + 1) % self.nodes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_io_error_is_never_definite() {
        fn fails() -> Result<(), Failure> {
            Err(io::Error::from(io::ErrorKind::ConnectionRefused))?;
            Ok(())
        }
        assert!(matches!(fails(), Err(Failure::Indefinite(_))));
    }

    #[test]
    fn an_operation_for_a_node_that_nobody_knows_is_not_done() {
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
    fn a_route_changes_only_when_it_is_told() {
        let mut route = Route::new(3, 4);
        assert_eq!(route.choose(None), 1);
        assert_eq!(route.choose(Some(0)), 0);
        route.avoid(0);
        assert_eq!(
            route.choose(None),
            1,
            "another node's trouble changes nothing"
        );
        route.avoid(1);
        assert_eq!(route.choose(None), 2);
        route.hint(0);
        assert_eq!(route.choose(None), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_does_not_use_up_patience() {
        let mut op_timeout = OpTimeout::new(Duration::from_secs(2));
        let reply = tokio::time::sleep(Duration::from_secs(41));
        let pause = tokio::time::advance(Duration::from_secs(40));
        let (waited, ()) = tokio::join!(op_timeout.wait(reply), pause);
        assert_eq!(waited, Ok(()));
        let late = tokio::time::sleep(Duration::from_millis(1_500));
        assert_eq!(op_timeout.wait(late).await, Err(TimedOut));
    }

    #[tokio::test(start_paused = true)]
    async fn only_waiting_uses_up_patience() {
        let mut op_timeout = OpTimeout::new(Duration::from_secs(2));
        tokio::time::sleep(Duration::from_secs(60)).await;
        let wait = tokio::time::sleep(Duration::from_millis(1_500));
        assert_eq!(op_timeout.wait(wait).await, Ok(()));
        let wait = tokio::time::sleep(Duration::from_millis(1_500));
        assert_eq!(op_timeout.wait(wait).await, Err(TimedOut));
        assert_eq!(op_timeout.wait(async { 7 }).await, Ok(7));
    }
}
