//! Observers: poll every server for its view of the leader.
//!
//! The system's own client sends the request from the server's node, so that a partition does not
//! hide that node's view. If a node does not respond, the reason is recorded. Responses can be
//! slow, so each is recorded with the time of its request.

mod board;
mod report;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use checkers::leaders::MALFORMED_STATUS;
use cluster::{Node, ServiceSpec};
use history::clock::Clock;
use history::{Event, Kind, Process};
use serde_json::Value;
use systems::protocol::{Hello, NodeAddr};
use tokio::sync::mpsc;

pub use self::board::LeaderTracker;
use self::report::StatusReport;
use super::client_session::{CallError, ClientSession, Request, Response};
use super::clients::{ClientError, start_and_handshake};

/// The interval at which each node is polled.
pub const SAMPLE_EVERY: Duration = Duration::from_millis(100);
const RESPONSE_WITHIN: Duration = Duration::from_millis(500);
/// The service name of the client process on a server node.
pub const OBSERVER: &str = "observer";
/// The client function that reports readiness and the leader.
pub const STATUS: &str = "status";

/// Why a status request or readiness check failed.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    /// The client reported an error, or a server that is not ready.
    #[error("{0}")]
    Refused(String),
    #[error("{MALFORMED_STATUS}: {0}")]
    Malformed(String),
    /// The client did not respond.
    #[error(transparent)]
    CallError(#[from] CallError),
    /// The client could not be restarted.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The server's port accepts no connections.
    #[error(transparent)]
    Node(#[from] cluster::Error),
}

impl StatusError {
    /// Whether the server is at fault, rather than its client or the node's agent.
    pub fn concerns_server(&self) -> bool {
        match self {
            StatusError::Refused(_) | StatusError::CallError(CallError::Timeout(_)) => true,
            StatusError::Node(error) => error.refusal().is_some(),
            _ => false,
        }
    }
}

/// The system's client on one server node.
pub struct Observer {
    node: Node,
    spec: ServiceSpec,
    hello: Hello,
    port: SocketAddr,
    session: ClientSession,
}

impl Observer {
    /// Starts the client on a node. `port` is the server's client address.
    pub async fn start(
        node: &Node,
        spec: ServiceSpec,
        hello: Hello,
        port: SocketAddr,
        within: Duration,
    ) -> Result<Observer, ClientError> {
        let session = ClientSession::new(start_and_handshake(node, &spec, &hello, within).await?);
        Ok(Observer {
            node: node.clone(),
            spec,
            hello,
            port,
            session,
        })
    }

    /// Starts the same client on a spare node, and adds that node to the servers in its handshake.
    pub fn start_on_spare_node(
        &self,
        node: Node,
        within: Duration,
    ) -> impl Future<Output = Result<Observer, ClientError>> + use<> {
        let (spec, mut hello) = (self.spec.clone(), self.hello.clone());
        let port = SocketAddr::new(node.addr(), self.port.port());
        hello.nodes.push(NodeAddr {
            id: node.name().to_owned(),
            addr: port.to_string(),
        });
        async move { Observer::start(&node, spec, hello, port, within).await }
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn supports_status(&self) -> bool {
        self.session.supports(STATUS)
    }

    pub fn supports(&self, function: &str) -> bool {
        self.session.supports(function)
    }

    /// Performs an operation of the workload.
    pub async fn call(
        &mut self,
        request: &Request<'_>,
        within: Duration,
    ) -> Result<Response, CallError> {
        self.session.call(request, within).await
    }

    /// Checks that the server is ready for clients.
    pub async fn check_ready(&mut self, within: Duration) -> Result<(), StatusError> {
        if self.supports_status() {
            let status = self.status(true, within).await?;
            return match status.node.ready {
                Some(false) => Err(StatusError::Refused(
                    "the server reports that it is not ready".to_owned(),
                )),
                _ => Ok(()),
            };
        }
        match self.port.port() {
            0 => Ok(()),
            _ => Ok(self.node.connect(self.port, within).await?),
        }
    }

    /// Requests the server's view of the leader, and with `ready`, also its readiness.
    pub async fn status(
        &mut self,
        ready: bool,
        within: Duration,
    ) -> Result<StatusReport, StatusError> {
        let request = Request {
            thread: 0,
            node: Some(self.node.name()),
            f: STATUS,
            key: Value::Null,
            value: if ready {
                Value::Bool(true)
            } else {
                Value::Null
            },
            timeout: within,
        };
        match self.session.call(&request, within).await {
            Ok(Response::Ok(value)) => StatusReport::parse(value)
                .map_err(|error| StatusError::Malformed(error.to_string())),
            Ok(Response::Fail(why) | Response::Info(why)) => Err(StatusError::Refused(why)),
            Err(CallError::Ended) => {
                // The kernel may have killed the client. Start another for the next request.
                let greeted =
                    start_and_handshake(&self.node, &self.spec, &self.hello, within).await?;
                self.session = ClientSession::new(greeted);
                Err(CallError::Ended.into())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Polls one server until the task is aborted, and records every response.
pub async fn poll_leader(
    observer: Arc<tokio::sync::Mutex<Observer>>,
    clock: Clock,
    sink: mpsc::UnboundedSender<Event>,
) {
    let name = observer.lock().await.node().name().to_owned();
    let mut ticks = tokio::time::interval(SAMPLE_EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut groups = BTreeSet::new();
    loop {
        ticks.tick().await;
        let mut observer = observer.lock().await;
        let asked_ns = clock.now();
        let response = observer.status(false, RESPONSE_WITHIN).await;
        drop(observer);
        let (status, error) = match response {
            Ok(status) => (status, None),
            Err(error) => (
                StatusReport::for_missing_reply(&groups),
                Some(error.to_string()),
            ),
        };
        for (group, mut value) in status.into_leader_events(&mut groups) {
            value["asked_ns"] = asked_ns.into();
            let mut event =
                Event::new(0, Process::observer(), Kind::Info, "leader", value).with_node(&name);
            event.key = group.map(Value::from);
            event.error.clone_from(&error);
            if sink.send(event).is_err() {
                return;
            }
        }
    }
}
