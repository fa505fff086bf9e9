//! Operations, their errors, and the output to the harness.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use serde_json::{json, Value};

/// A waiting thread reads the clock this often; a gap of four slices is a pause of the process.
const SLICE: Duration = Duration::from_millis(50);

/// The address of each node, such as `n1` and `10.9.0.1:2379`.
pub type Nodes = BTreeMap<String, String>;

/// Runs one worker's operations sequentially, on one thread. It must never retry a request.
pub trait Client {
    /// Performs an operation, and returns its result.
    fn invoke(&mut self, op: &Op) -> Result<Value, Error>;
}

/// Why an operation did not succeed. `?` only ever gives [`Error::Unknown`].
#[derive(Debug)]
pub enum Error {
    /// The operation did not and will not take effect. The text begins with a code, such as `held`.
    Fail(String),
    /// The outcome is unknown.
    Unknown(Box<dyn std::error::Error + Send + Sync>),
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for Error {
    fn from(error: E) -> Error {
        Error::Unknown(error.into())
    }
}

/// The protocol's code for a network error or one of its causes.
pub(crate) fn error_code(error: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    use ErrorKind::*;
    match error.downcast_ref().map(io::Error::kind) {
        Some(TimedOut | WouldBlock) => Some("timeout"),
        Some(ConnectionRefused | HostUnreachable | NetworkUnreachable) => Some("unreachable"),
        Some(ConnectionReset | BrokenPipe | UnexpectedEof) => Some("connection-lost"),
        _ => error_code(error.source()?),
    }
}

/// An operation: run `f` on `node` with `key` and `value`, within `timeout`.
#[derive(Debug, Clone)]
pub struct Op {
    /// The function.
    pub f: String,
    /// The name of the server to contact.
    pub node: String,
    /// The key, or `default`.
    pub key: String,
    /// The argument.
    pub value: Value,
    /// The logical process in the history.
    pub process: u64,
    /// The time that remained when the call began; never zero.
    pub timeout: Duration,
    pub(crate) reply: Arc<Mutex<Value>>,
    pub(crate) claim: Arc<Mutex<Claim>>,
    pub(crate) variant: String,
}

/// What the library believes about one `acquire`.
#[derive(Debug, Default)]
pub(crate) struct Claim {
    pub is_lost: bool,
    /// The report of a loss. It is set from the grant until the loss, the release or the next `acquire`.
    pub event: Option<Value>,
}

impl Claim {
    pub fn report_if_lost(&mut self) {
        if let Some(event) = self.event.take_if(|_| self.is_lost) {
            send(&event);
        }
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the program")
}

impl Op {
    /// The way of use to test, one of those given to `declare_variants`.
    pub fn variant(&self) -> &str {
        &self.variant
    }

    /// How long an `acquire` waits for the lock before it fails with `held`. With zero it tries once.
    pub fn wait_limit(&self) -> Duration {
        Duration::from_millis(self.value["wait_ms"].as_u64().unwrap_or(0))
    }

    /// Passes on the library's signal that the lock of this `acquire` is lost. Any thread may call
    /// it at any time, on a clone of the operation.
    pub fn lost(&self) {
        let mut claim = lock(&self.claim);
        claim.is_lost = true;
        claim.report_if_lost();
    }

    /// Names the server and the consensus group or shard that serve the operation. Call it before
    /// sending, so that a failure names them too.
    pub fn served_by(&self, node: Option<&str>, group: Option<&str>) {
        for (field, name) in [("node", node), ("group", group)] {
            if let Some(name) = name {
                lock(&self.reply)[field] = name.into();
            }
        }
    }

    /// Reports an event about the key, such as `lost`, at any time and from any thread.
    pub fn tell(&self, event: &str, value: Value) {
        send(&self.event(event, value));
    }

    pub(crate) fn event(&self, f: &str, value: Value) -> Value {
        json!({"x": "event", "f": f, "process": self.process, "key": self.key, "value": value})
    }

    /// Calls `poll` with a short time limit until it returns a value or `timeout` has passed. A pause
    /// of the process does not count.
    pub fn wait<T>(&self, poll: impl FnMut(Duration) -> Option<T>) -> Option<T> {
        wait(&mut { self.timeout }, poll)
    }
}

/// Like [`Op::wait`], and subtracts the wait from `left`.
pub(crate) fn wait<T>(
    left: &mut Duration,
    mut poll: impl FnMut(Duration) -> Option<T>,
) -> Option<T> {
    loop {
        let began = Instant::now();
        let value = poll(SLICE);
        let elapsed = began.elapsed();
        if elapsed < 4 * SLICE {
            *left = left.saturating_sub(elapsed);
        }
        if value.is_some() || left.is_zero() {
            return value;
        }
    }
}

/// Sends a line to the harness. From the first one on, all other output goes to the log.
pub(crate) fn send(message: &Value) {
    extern "C" {
        fn dup2(old: i32, new: i32) -> i32;
    }
    static OUTPUT: OnceLock<Mutex<File>> = OnceLock::new();
    let output = OUTPUT.get_or_init(|| {
        let own = io::stdout()
            .as_fd()
            .try_clone_to_owned()
            .expect("standard output");
        // SAFETY: it takes no pointers, and both descriptors stay open.
        assert_eq!(unsafe { dup2(2, 1) }, 1);
        Mutex::new(own.into())
    });
    lock(output)
        .write_all(format!("{message}\n").as_bytes())
        .expect("the harness reads the replies");
}
