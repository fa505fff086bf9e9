//! The client for conclave, schism's built-in coordination service. `system.toml` defines how the
//! service starts; the crate `conclave` implements it.

mod replica;
mod watch;

use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use conclave::api::{self, ErrorBody};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client::{Call, Client, DEFAULT_KEY, Failure, Op, OpTimeout, Program, Route, Setup};
use crate::http::{Answer, Endpoint};
use crate::leases::{Grant, Leaseholder, Leases, NOT_HELD, saturating_millis};
use crate::protocol::REPLICA_STATE;
use crate::watch::Subscription;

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
        "padded-values",
        "add",
        "final-read",
        "generate",
        "status",
        REPLICA_STATE,
    ],
    client: |setup, thread| {
        let published = (setup.workload == "leader").then(|| Value::from(thread));
        Box::new(Conclave {
            grants: LeaseClient {
                nodes: Connections::new(setup, thread),
                published,
            },
            watch: (setup.workload == "watch").then(Subscription::default),
            held: Leaseholder::default(),
            nodes: Connections::new(setup, thread),
            is_counter: setup.workload == "counter",
        })
    },
};

struct Conclave {
    grants: LeaseClient,
    watch: Option<Subscription>,
    held: Leaseholder,
    nodes: Connections,
    /// Whether `add` increments a counter instead of inserting into a set.
    is_counter: bool,
}

#[async_trait(?Send)]
impl Client for Conclave {
    async fn invoke(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let call = &mut Call { op, timeout };
        if let Some(subscription) = &mut self.watch
            && !matches!(&*op.f, "status" | REPLICA_STATE)
        {
            return watch::invoke_watch_op(&mut self.nodes, subscription, call).await;
        }
        match &*op.f {
            "acquire" | "renew" | "release" => self.held.invoke(&mut self.grants, call).await,
            "read" => self.nodes.read(call, false).await,
            "read-serializable" => self.nodes.read(call, true).await,
            "write" => self.nodes.write(call).await,
            "cas" => self.nodes.cas(call).await,
            "add" if self.is_counter => self.nodes.increment_counter(call).await,
            "add" => self.nodes.add_to_set(call).await,
            "final-read" => self.nodes.final_read(call).await,
            "generate" => self.nodes.generate_id(call).await,
            "status" => self.nodes.query_status(call).await,
            REPLICA_STATE => (self.nodes.replica_state(call).await).map_err(Failure::harmless),
            _ => Err(Failure::unknown_function(op)),
        }
    }
}

/// The connections of one worker; see [`Endpoint`]. A non-leader rejects a request and names the
/// leader. That is a definite failure, and only the next operation goes to the leader.
#[derive(Debug)]
struct Connections {
    setup: Rc<Setup>,
    endpoints: Vec<Endpoint>,
    route: Route,
}

impl Connections {
    fn new(setup: &Rc<Setup>, thread: u64) -> Connections {
        let endpoints = setup.nodes.iter().map(|node| Endpoint::new(node.addr));
        Connections {
            endpoints: endpoints.collect(),
            route: Route::new(setup.nodes.len(), thread),
            setup: Rc::clone(setup),
        }
    }

    async fn request<T: Serialize, R: DeserializeOwned>(
        &mut self,
        call: &mut Call<'_>,
        path: &'static str,
        body: &T,
    ) -> Result<R, Failure> {
        let node = self.route.choose(call.op.node);
        let posted = self.endpoints[node].post(path, body, call.timeout).await;
        let response = posted.inspect_err(|_| self.route.avoid(node))?;
        parse_response(&response).map_err(|error| {
            self.update_route(node, &error);
            error.into_failure()
        })
    }

    /// Chooses the server for the next operation after an error response.
    fn update_route(&mut self, node: usize, error: &ResponseError) {
        match error {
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

    /// Opens a session for one lease. Any failure is definite, because no lock was requested yet.
    async fn open_session(&mut self, call: &mut Call<'_>, ttl: Duration) -> Result<u64, Failure> {
        let open = api::OpenRequest {
            ttl_ms: saturating_millis(ttl),
        };
        let opened = self.request(call, "/session/open", &open).await;
        let api::Opened { session, .. } = opened.map_err(Failure::harmless)?;
        Ok(session)
    }
}

/// The lease operations for locks and elections; an election also publishes a value.
#[derive(Debug)]
struct LeaseClient {
    nodes: Connections,
    /// The value that an election's observers see (the worker's number); `None` for plain locks.
    published: Option<Value>,
}

#[async_trait(?Send)]
impl Leases for LeaseClient {
    async fn acquire(&mut self, call: &mut Call<'_>, ttl: Duration) -> Result<Grant, Failure> {
        // Use a new session each time, so that the lease lasts a full TTL. The session of a failed
        // attempt expires by itself.
        let session = self.nodes.open_session(call, ttl).await?;
        let key = call.op.key_or(DEFAULT_KEY);
        let nodes = &mut self.nodes;
        let api::Granted { token } = match self.published.clone() {
            None => {
                let acquire = api::AcquireRequest { key, session };
                nodes.request(call, "/lock/acquire", &acquire).await?
            }
            Some(value) => {
                let campaign = api::CampaignRequest {
                    key,
                    session,
                    value,
                };
                let path = "/leader/campaign";
                nodes.request(call, path, &campaign).await?
            }
        };
        Ok(Grant {
            token,
            session,
            ttl,
        })
    }

    async fn renew(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure> {
        let session = grant.session;
        let renew = api::SessionRequest { session };
        let renewed = self.nodes.request(call, "/session/renew", &renew).await;
        let api::Renewed { .. } =
            renewed.map_err(|failure| map_error_code_to_not_held(failure, "no-session"))?;
        Ok(())
    }

    async fn release(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure> {
        let release = api::ReleaseRequest {
            key: call.op.key_or(DEFAULT_KEY),
            session: grant.session,
            token: grant.token,
        };
        let path = match self.published {
            None => "/lock/release",
            Some(_) => "/leader/resign",
        };
        let released = self.nodes.request(call, path, &release).await;
        let api::Done {} =
            released.map_err(|failure| map_error_code_to_not_held(failure, "not-holder"))?;
        Ok(())
    }
}

/// Translates conclave's definite error `code` to the protocol's `not-held`.
fn map_error_code_to_not_held(failure: Failure, code: &str) -> Failure {
    match failure {
        Failure::Definite(error) if error == code => NOT_HELD,
        other => other,
    }
}

impl Connections {
    async fn read(&mut self, call: &mut Call<'_>, serializable: bool) -> Result<Value, Failure> {
        let key = call.op.key_or(DEFAULT_KEY);
        let get = api::GetRequest { key, serializable };
        let response = self.request(call, "/kv/get", &get).await;
        // A read has no effect, so any failure is definite.
        let api::GetResponse { value, .. } = response.map_err(Failure::harmless)?;
        Ok(value)
    }

    async fn write(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let put = api::PutRequest {
            key: call.op.key_or(DEFAULT_KEY),
            value: call.op.value.clone(),
        };
        let api::Written { .. } = self.request(call, "/kv/put", &put).await?;
        Ok(call.op.value.clone())
    }

    async fn cas(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        let Some([old, new]) = op.value.as_array().map(Vec::as_slice) else {
            return Err(Failure::bad_argument(op, "[old, new]"));
        };
        self.compare_and_swap(call, old, new).await
    }

    async fn compare_and_swap(
        &mut self,
        call: &mut Call<'_>,
        old: &Value,
        new: &Value,
    ) -> Result<Value, Failure> {
        let cas = api::CasRequest {
            key: call.op.key_or(DEFAULT_KEY),
            old: old.clone(),
            new: new.clone(),
        };
        let api::Written { .. } = self.request(call, "/kv/cas", &cas).await?;
        Ok(call.op.value.clone())
    }

    async fn add_to_set(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let add = api::AddRequest {
            key: call.op.key_or(DEFAULT_KEY),
            v: call.op.value.clone(),
        };
        let api::Written { .. } = self.request(call, "/set/add", &add).await?;
        Ok(call.op.value.clone())
    }

    async fn final_read(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        // Read a named node's local state, to compare nodes; otherwise read linearizably.
        let read = api::SetReadRequest {
            key: call.op.key_or(DEFAULT_KEY),
            local: call.op.node.is_some(),
        };
        let read = self.request(call, "/set/read", &read).await;
        let api::SetReadResponse { values, .. } = read.map_err(Failure::harmless)?;
        Ok(Value::Array(values))
    }

    async fn generate_id(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let api::Id { id } = self.request(call, "/ids/generate", &json!({})).await?;
        Ok(Value::from(id))
    }

    /// Increments a counter with a read and a compare-and-set. A conflict fails without a retry.
    async fn increment_counter(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let op = call.op;
        let Some(by) = op.value.as_i64() else {
            return Err(Failure::bad_argument(op, "an integer"));
        };
        let sum = self.read(call, false).await?;
        let new = Value::from(sum.as_i64().unwrap_or(0) + by);
        self.compare_and_swap(call, &sum, &new).await
    }

    /// Reports a node's leader and term and, if requested, whether it can serve clients.
    async fn query_status(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let node = self.route.choose(call.op.node);
        let endpoint = &mut self.endpoints[node];
        let status: api::Status = parse_response(&endpoint.get("/status", call.timeout).await?)
            .map_err(ResponseError::into_failure)?;
        let check_readiness = call.op.value == Value::Bool(true);
        let ready = !check_readiness || endpoint.get("/health", call.timeout).await?.status == 200;
        Ok(json!({
            "ready": ready,
            "leader": status.leader,
            "term": status.term,
        }))
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ResponseError {
    /// An error body from the server.
    Server(Box<ErrorBody>),
    /// The HTTP status of an unparsable response, which leaves the outcome unknown.
    Unparsable(u16),
}

impl ResponseError {
    /// Converts to a failure that is definite only if the server marked it so.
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

pub(crate) fn parse_response<R: DeserializeOwned>(response: &Answer) -> Result<R, ResponseError> {
    let unparsable = ResponseError::Unparsable(response.status);
    if response.status == 200 {
        return serde_json::from_slice(&response.body).map_err(|_| unparsable);
    }
    match serde_json::from_slice(&response.body) {
        Ok(body) => Err(ResponseError::Server(Box::new(body))),
        Err(_) => Err(unparsable),
    }
}
