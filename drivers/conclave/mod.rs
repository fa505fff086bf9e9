//! The client for conclave, schism's built-in coordination service. `system.toml` defines how the
//! service starts; the crate `conclave` implements it.

mod watch;

use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use conclave::api::{self, ErrorBody};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client::{Client, DEFAULT_KEY, Failure, Op, OpTimeout, Program, Route, Setup};
use crate::http::{Answer, Endpoint};
use crate::leases::{Grant, Leaseholder, Leases};
use crate::watch::Subscription;

/// `schism client conclave`.
pub(crate) static PROGRAM: Program = Program {
    name: "conclave",
    can: &[
        "acquire",
        "renew",
        "release",
        "read",
        "read-serializable",
        "write",
        "cas",
        "watch",
        "poll",
        "add",
        "final-read",
        "generate",
        "status",
    ],
    client: |setup, thread| {
        let published = (setup.workload == "leader").then(|| Value::from(thread));
        Box::new(Conclave {
            grants: Grants {
                nodes: Nodes::new(setup, thread),
                published,
            },
            watch: (setup.workload == "watch").then(Subscription::default),
            held: Leaseholder::default(),
            data: Data {
                nodes: Nodes::new(setup, thread),
            },
            counts: setup.workload == "counter",
        })
    },
};

/// All that one worker does.
struct Conclave {
    grants: Grants,
    watch: Option<Subscription>,
    held: Leaseholder,
    data: Data,
    /// Whether `add` adds to a number, and not to a set.
    counts: bool,
}

#[async_trait(?Send)]
impl Client for Conclave {
    async fn invoke(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        if let Some(subscription) = &mut self.watch
            && op.f != "status"
        {
            return watch::invoke(&mut self.data.nodes, subscription, op, op_timeout).await;
        }
        match &*op.f {
            "acquire" | "renew" | "release" => {
                self.held.invoke(&mut self.grants, op, op_timeout).await
            }
            "read" => self.data.read(op, false, op_timeout).await,
            "read-serializable" => self.data.read(op, true, op_timeout).await,
            "write" => self.data.write(op, op_timeout).await,
            "cas" => self.data.cas(op, op_timeout).await,
            "add" if self.counts => self.data.add_number(op, op_timeout).await,
            "add" => self.data.add(op, op_timeout).await,
            "final-read" => self.data.final_read(op, op_timeout).await,
            "generate" => self.data.generate(op, op_timeout).await,
            "status" => self.data.status(op, op_timeout).await,
            _ => Err(Failure::unknown_function(op)),
        }
    }
}

/// The connections of one worker. Each is opened when an operation needs it and never while one is
/// open; see [`Endpoint`]. A node that does not lead refuses, and says who does: that is a definite
/// failure, and only the next operation goes to the other node.
#[derive(Debug)]
struct Nodes {
    setup: Rc<Setup>,
    endpoints: Vec<Endpoint>,
    route: Route,
}

impl Nodes {
    fn new(setup: &Rc<Setup>, thread: u64) -> Nodes {
        let endpoints = setup.nodes.iter().map(|node| Endpoint::new(node.addr));
        Nodes {
            endpoints: endpoints.collect(),
            route: Route::new(setup.nodes.len(), thread),
            setup: Rc::clone(setup),
        }
    }

    async fn ask<T: Serialize, R: DeserializeOwned>(
        &mut self,
        op: &Op,
        path: &'static str,
        body: &T,
        op_timeout: &mut OpTimeout,
    ) -> Result<R, Failure> {
        let node = self.route.choose(op.node);
        let posted = self.endpoints[node].post(path, body, op_timeout).await;
        let answer = posted.inspect_err(|_| self.route.avoid(node))?;
        read_answer(&answer).map_err(|refused| {
            self.learn(node, &refused);
            refused.into_failure()
        })
    }

    /// Takes a hint for the next operation.
    fn learn(&mut self, node: usize, refused: &ResponseError) {
        match refused {
            ResponseError::Server(body) if body.error == "not-leader" => {
                let known = |name: &String| self.setup.nodes.iter().position(|n| n.name == *name);
                match body.leader.as_ref().and_then(known) {
                    Some(leader) => self.route.hint(leader),
                    None => self.route.avoid(node),
                }
            }
            ResponseError::Server(body) if body.definite => {}
            ResponseError::Server(_) | ResponseError::Unparsable(_) => self.route.avoid(node),
        }
    }

    /// A session for one lease. Whatever becomes of the request, no lock was asked for yet.
    async fn open_session(
        &mut self,
        op: &Op,
        ttl: Duration,
        op_timeout: &mut OpTimeout,
    ) -> Result<u64, Failure> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let open = api::OpenRequest { ttl_ms };
        let opened = self.ask(op, "/session/open", &open, op_timeout).await;
        let api::Opened { session, .. } = opened.map_err(Failure::harmless)?;
        Ok(session)
    }
}

/// Locks and leaderships, which differ in that a leader publishes something.
#[derive(Debug)]
struct Grants {
    nodes: Nodes,
    /// What observers of an election see, the worker's number; `None` for plain locks.
    published: Option<Value>,
}

#[async_trait(?Send)]
impl Leases for Grants {
    async fn acquire(
        &mut self,
        op: &Op,
        ttl: Duration,
        op_timeout: &mut OpTimeout,
    ) -> Result<Grant, Failure> {
        // A fresh session each time, so that the lease lasts for a whole TTL. That of an attempt
        // that failed ends by itself.
        let session = self.nodes.open_session(op, ttl, op_timeout).await?;
        let key = op.key_or(DEFAULT_KEY);
        let granted = match &self.published {
            None => {
                let acquire = api::AcquireRequest { key, session };
                self.nodes
                    .ask(op, "/lock/acquire", &acquire, op_timeout)
                    .await
            }
            Some(published) => {
                let value = published.clone();
                let campaign = api::CampaignRequest {
                    key,
                    session,
                    value,
                };
                self.nodes
                    .ask(op, "/leader/campaign", &campaign, op_timeout)
                    .await
            }
        };
        let api::Granted { token } = granted?;
        Ok(Grant {
            token,
            session,
            ttl,
        })
    }

    async fn renew(
        &mut self,
        op: &Op,
        grant: Grant,
        op_timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        let session = grant.session;
        let renew = api::SessionRequest { session };
        let renewed = self
            .nodes
            .ask(op, "/session/renew", &renew, op_timeout)
            .await;
        let api::Renewed { .. } = renewed.map_err(|failure| rename(failure, "no-session"))?;
        Ok(())
    }

    async fn release(
        &mut self,
        op: &Op,
        grant: Grant,
        op_timeout: &mut OpTimeout,
    ) -> Result<(), Failure> {
        let release = api::ReleaseRequest {
            key: op.key_or(DEFAULT_KEY),
            session: grant.session,
            token: grant.token,
        };
        let path = match self.published {
            None => "/lock/release",
            Some(_) => "/leader/resign",
        };
        let released = self.nodes.ask(op, path, &release, op_timeout).await;
        let api::Done {} = released.map_err(|failure| rename(failure, "not-holder"))?;
        Ok(())
    }
}

/// What the service calls differently than the protocol does.
fn rename(failure: Failure, code: &str) -> Failure {
    match failure {
        Failure::Definite(error) if error == code => Failure::definite("not-held"),
        other => other,
    }
}

/// Registers, sets and ids.
#[derive(Debug)]
struct Data {
    nodes: Nodes,
}

impl Data {
    async fn read(
        &mut self,
        op: &Op,
        serializable: bool,
        op_timeout: &mut OpTimeout,
    ) -> Result<Value, Failure> {
        let key = op.key_or(DEFAULT_KEY);
        let get = api::GetRequest { key, serializable };
        let got = self.nodes.ask(op, "/kv/get", &get, op_timeout).await;
        // A read changes nothing: without an answer it simply was not done.
        let api::GetResponse { value, .. } = got.map_err(Failure::harmless)?;
        Ok(value)
    }

    async fn write(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let put = api::PutRequest {
            key: op.key_or(DEFAULT_KEY),
            value: op.value.clone(),
        };
        let api::Written { .. } = self.nodes.ask(op, "/kv/put", &put, op_timeout).await?;
        Ok(op.value.clone())
    }

    async fn cas(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let Some([old, new]) = op.value.as_array().map(Vec::as_slice) else {
            return Err(Failure::bad_argument(op, "[old, new]"));
        };
        let cas = api::CasRequest {
            key: op.key_or(DEFAULT_KEY),
            old: old.clone(),
            new: new.clone(),
        };
        let api::Written { .. } = self.nodes.ask(op, "/kv/cas", &cas, op_timeout).await?;
        Ok(op.value.clone())
    }

    async fn add(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let add = api::AddRequest {
            key: op.key_or(DEFAULT_KEY),
            v: op.value.clone(),
        };
        let api::Written { .. } = self.nodes.ask(op, "/set/add", &add, op_timeout).await?;
        Ok(op.value.clone())
    }

    async fn final_read(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        // Of one node when it is named, to compare nodes with each other; else what holds.
        let read = api::SetReadRequest {
            key: op.key_or(DEFAULT_KEY),
            local: op.node.is_some(),
        };
        let read = self.nodes.ask(op, "/set/read", &read, op_timeout).await;
        let api::SetReadResponse { values, .. } = read.map_err(Failure::harmless)?;
        Ok(Value::Array(values))
    }

    async fn generate(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let api::Id { id } = self
            .nodes
            .ask(op, "/ids/generate", &json!({}), op_timeout)
            .await?;
        Ok(Value::from(id))
    }

    /// Adds to a number by compare-and-set. Who is overtaken fails, and does not try again.
    async fn add_number(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let Some(by) = op.value.as_i64() else {
            return Err(Failure::bad_argument(op, "an integer"));
        };
        let sum = self.read(op, false, op_timeout).await?;
        let cas = Op {
            value: json!([sum, sum.as_i64().unwrap_or(0) + by]),
            ..op.clone()
        };
        self.cas(&cas, op_timeout).await?;
        Ok(op.value.clone())
    }

    /// Who leads, as a node sees it; it is ready when it can serve clients.
    async fn status(&mut self, op: &Op, op_timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let node = self.nodes.route.choose(op.node);
        let endpoint = &mut self.nodes.endpoints[node];
        let status: api::Status = read_answer(&endpoint.get("/status", op_timeout).await?)
            .map_err(ResponseError::into_failure)?;
        let is_asked = op.value == Value::Bool(true);
        let ready = !is_asked || endpoint.get("/health", op_timeout).await?.status == 200;
        Ok(json!({
            "ready": ready,
            "leader": status.leader,
            "term": status.term,
        }))
    }
}

/// An error or unparsable response from conclave or the vault.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ResponseError {
    /// It says itself what it means.
    Server(Box<ErrorBody>),
    /// It cannot be read: whatever answered, nothing is known.
    Unparsable(u16),
}

impl ResponseError {
    /// Definite where the answer says so, and only there.
    pub(crate) fn into_failure(self) -> Failure {
        match self {
            ResponseError::Server(body) if body.definite => Failure::definite(body.error),
            ResponseError::Server(body) => Failure::indefinite(body.error),
            ResponseError::Unparsable(status) => {
                Failure::indefinite(format!("bad-answer: status {status}"))
            }
        }
    }
}

/// Reads an answer of conclave or the vault.
pub(crate) fn read_answer<R: DeserializeOwned>(answer: &Answer) -> Result<R, ResponseError> {
    let unread = ResponseError::Unparsable(answer.status);
    if answer.status == 200 {
        return serde_json::from_slice(&answer.body).map_err(|_| unread);
    }
    match serde_json::from_slice(&answer.body) {
        Ok(body) => Err(ResponseError::Server(Box::new(body))),
        Err(_) => Err(unread),
    }
}
