//! One worker: calls its client on another thread, so that it can answer when a call blocks.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{json, Value};

use crate::protocol::{error_code, lock, send, wait, Claim, Client, Error, Op};

/// A library that honors its timeout answers within this much more.
const GRACE: Duration = Duration::from_millis(500);

type Outcome = Result<Value, Error>;
type Make = dyn Fn() -> Result<Box<dyn Client>, Error> + Send + Sync;

pub(crate) struct Setup {
    pub can: Vec<String>,
    pub names: Vec<String>,
    pub reads: Vec<String>,
    pub releases_late: bool,
    pub keeps_blocked: bool,
    pub waits: bool,
    pub signals_loss: bool,
    pub variant: String,
    pub make: Box<Make>,
}

enum Call {
    Invoke(Op),
    /// Follows this `acquire` after its timeout, and has no outcome.
    Abandon(Arc<Pending>),
}

/// An `acquire` that outlasted its timeout.
struct Pending {
    op: Op,
    /// Whether it is too late to join. An operation that has joined holds the mutex while it waits.
    is_taken: Mutex<bool>,
}

/// Releases a lock that the harness does not know of, and that the library would renew forever.
fn release_late_grant(client: &mut dyn Client, mut op: Op, token: Value) {
    (op.f, op.value) = ("release".to_owned(), json!({ "token": token }));
    eprintln!(
        "release of process {}: releasing a lock that was granted too late",
        op.process
    );
    if let Err(error) = client.invoke(&op) {
        eprintln!("release of process {}: {error:?}", op.process);
    }
}

/// The thread of one client. Its first outcome is that of creating the client.
struct Caller {
    calls: Sender<Call>,
    outcomes: Receiver<Outcome>,
    is_created: bool,
    /// Whether the outcome of a call that timed out is still to come.
    is_blocked: bool,
}

impl Caller {
    fn start(setup: Arc<Setup>) -> Caller {
        let ((calls, ops), (done, outcomes)) = (mpsc::channel(), mpsc::channel());
        std::thread::spawn(move || match (setup.make)() {
            Ok(mut client) => {
                done.send(Ok(Value::Null))?;
                let mut token = None;
                for call in ops {
                    match (call, token.take()) {
                        (Call::Invoke(op), _) => {
                            let outcome = client.invoke(&op);
                            let grant = outcome
                                .as_ref()
                                .ok()
                                .filter(|it| it.as_bool() != Some(false));
                            token = grant.map(|grant| grant["token"].clone());
                            done.send(outcome)?;
                        }
                        (Call::Abandon(pending), token) => {
                            let is_joined = std::mem::replace(&mut *lock(&pending.is_taken), true);
                            let releases = (setup.releases_late || setup.waits) && !is_joined;
                            if let Some(token) = token.filter(|_| releases) {
                                release_late_grant(&mut *client, pending.op.clone(), token);
                            }
                        }
                    }
                }
                Ok(())
            }
            Err(error) => done.send(Err(error)),
        });
        Caller {
            calls,
            outcomes,
            is_created: false,
            is_blocked: false,
        }
    }

    fn wait(&self, left: &mut Duration) -> Option<Outcome> {
        wait(left, |slice| self.outcomes.recv_timeout(slice).ok())
    }
}

pub(crate) struct Worker {
    setup: Arc<Setup>,
    keeps_blocked: bool,
    next_node: u64,
    caller: Option<Caller>,
    /// The grants, by key.
    claims: HashMap<String, Arc<Mutex<Claim>>>,
    pending: Option<Arc<Pending>>,
}

fn timeout() -> Error {
    std::io::Error::from(ErrorKind::TimedOut).into()
}

impl Worker {
    pub fn new(setup: Arc<Setup>, thread: u64) -> Worker {
        Worker {
            keeps_blocked: setup.keeps_blocked,
            setup,
            next_node: thread,
            caller: None,
            claims: HashMap::new(),
            pending: None,
        }
    }

    pub fn handle(&mut self, request: &Value) {
        let names = &self.setup.names;
        let next_node = || &*names[(self.next_node % names.len() as u64) as usize];
        let mut op = Op {
            f: request["f"].as_str().expect("a function").to_owned(),
            node: request["node"]
                .as_str()
                .unwrap_or_else(next_node)
                .to_owned(),
            key: match &request["key"] {
                Value::Null => "default".to_owned(),
                Value::String(key) => key.clone(),
                number => number.to_string(),
            },
            value: request["value"].clone(),
            process: request["process"].as_u64().expect("a process"),
            timeout: Duration::from_millis(request["timeout_ms"].as_u64().expect("a timeout")),
            reply: Arc::new(Mutex::new(json!({"id": request["id"]}))),
            claim: Arc::default(),
            variant: self.setup.variant.clone(),
        };
        let (is_sent, outcome) = self.perform(&mut op);
        self.next_node += u64::from(outcome.is_err());
        let (kind, field, content) = match outcome {
            Ok(value) => ("ok", "value", value),
            Err(Error::Fail(why)) => ("fail", "error", why.into()),
            Err(Error::Unknown(why)) => {
                let (kind, other) = if is_sent {
                    ("info", "unknown")
                } else {
                    ("fail", "unavailable")
                };
                (
                    kind,
                    "error",
                    format!("{}: {why}", error_code(&*why).unwrap_or(other)).into(),
                )
            }
        };
        let mut reply = lock(&op.reply);
        (reply["x"], reply[field]) = (kind.into(), content);
        send(&reply);
        if op.f == "acquire" && kind == "ok" && reply["value"].as_bool() != Some(false) {
            self.record_grant(&op, &reply["value"]["token"]);
        }
    }

    /// Follows the reply to an `acquire`, so that a loss is never reported before its grant.
    fn record_grant(&mut self, op: &Op, token: &Value) {
        self.claims.insert(op.key.clone(), op.claim.clone());
        let value = (!token.is_null()).then(|| json!({ "token": token }));
        let mut claim = lock(&op.claim);
        claim.event = Some(op.event("lost", value.into()));
        claim.report_if_lost();
    }

    /// Answers from what the library has signalled, from a pending `acquire`, or by calling the
    /// client. Also returns whether the operation may have had an effect.
    fn perform(&mut self, op: &mut Op) -> (bool, Outcome) {
        match &*op.f {
            "acquire" | "release" => {
                if let Some(claim) = self.claims.remove(&op.key) {
                    lock(&claim).event = None;
                }
            }
            "renew" if self.setup.signals_loss => {
                if self.claims.get(&op.key).is_none_or(|it| lock(it).is_lost) {
                    return (false, Err(Error::Fail("not-held".to_owned())));
                } else if !self.setup.can.contains(&op.f) {
                    return (false, Ok(Value::Null));
                }
            }
            _ => {}
        }
        if let Some(outcome) = self.join(op) {
            return (true, outcome);
        }
        let limit = op.timeout;
        let prepared = self.prepare(op);
        let is_sent = prepared.is_ok() && !self.setup.reads.contains(&op.f);
        (is_sent, prepared.and_then(|()| self.call(op, limit)))
    }

    /// Waits for the pending `acquire`, if the operation repeats it.
    fn join(&mut self, op: &mut Op) -> Option<Outcome> {
        let (pending, caller) = (self.pending.as_ref()?, self.caller.as_mut()?);
        let mut is_taken = lock(&pending.is_taken);
        if *is_taken || op.f != "acquire" || op.key != pending.op.key {
            return None;
        }
        let Some(outcome) = caller.wait(&mut (op.timeout + GRACE)) else {
            return Some(Err(timeout()));
        };
        (*is_taken, caller.is_blocked) = (true, false);
        op.claim = pending.op.claim.clone();
        Some(outcome)
    }

    /// Ensures that there is an idle client for the operation.
    fn prepare(&mut self, op: &mut Op) -> Result<(), Error> {
        if !self.setup.can.contains(&op.f) {
            return Err(Error::Fail(format!("unknown-function: {}", op.f)));
        }
        if let Some(caller) = self.caller.as_ref().filter(|caller| caller.is_blocked) {
            let late = if self.keeps_blocked {
                caller.wait(&mut op.timeout)
            } else {
                caller.outcomes.try_recv().ok()
            };
            match late {
                Some(outcome) => {
                    eprintln!("an earlier call returned {outcome:?} after its timeout")
                }
                None if self.keeps_blocked => {
                    let why = "client-blocked: an earlier call has not returned; pass op.timeout to the library";
                    return Err(Error::Fail(why.to_owned()));
                }
                None => {
                    eprintln!(
                        "{} of process {}: replacing the client object, which is still blocked",
                        op.f, op.process
                    );
                    self.caller = None;
                }
            }
        }
        let caller = self
            .caller
            .get_or_insert_with(|| Caller::start(self.setup.clone()));
        if !caller.is_created {
            let created = caller.wait(&mut op.timeout).ok_or_else(timeout)?;
            caller.is_created = true;
            created.inspect_err(|_| self.caller = None)?;
        }
        Ok(())
    }

    /// `limit` is the operation's whole timeout.
    fn call(&mut self, op: &mut Op, limit: Duration) -> Outcome {
        self.keeps_blocked |= op.f == "acquire";
        op.timeout = op.timeout.max(Duration::from_millis(1));
        let caller = self.caller.as_mut().expect("a prepared client");
        caller.calls.send(Call::Invoke(op.clone()))?;
        let outcome = caller.wait(&mut (op.timeout + GRACE));
        caller.is_blocked = outcome.is_none();
        if caller.is_blocked && op.f == "acquire" {
            op.timeout = limit;
            let pending = Arc::new(Pending {
                op: op.clone(),
                is_taken: Mutex::new(false),
            });
            self.pending = self.setup.waits.then(|| pending.clone());
            caller.calls.send(Call::Abandon(pending))?;
        }
        outcome.ok_or_else(timeout)?
    }
}
