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

pub use self::board::LeaderBoard;
use self::report::StatusReport;
use super::client_session::{CallError, ClientSession, Request, Response};
use super::clients::{ClientError, greet};

/// How often each node is asked.
pub const SAMPLE_EVERY: Duration = Duration::from_millis(100);
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// The name of the client program on a server node.
pub const OBSERVER: &str = "observer";
/// The function that it is asked.
pub const STATUS: &str = "status";

/// Why a status request or readiness check failed.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    /// It says so itself.
    #[error("{0}")]
    Refused(String),
    /// Its client program said nothing.
    #[error(transparent)]
    CallError(#[from] CallError),
    /// The client program cannot be used.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Its port accepts no connections.
    #[error(transparent)]
    Node(#[from] cluster::Error),
}

/// The client program of the system on one server node.
pub struct Observer {
    node: Node,
    spec: ServiceSpec,
    hello: Hello,
    port: SocketAddr,
    talk: ClientSession,
}

impl Observer {
    /// Starts it. `port` is where the server accepts clients.
    ///
    /// # Errors
    /// [`ClientError`], if it does not answer the hello.
    pub async fn start(
        node: &Node,
        spec: ServiceSpec,
        hello: Hello,
        port: SocketAddr,
        within: Duration,
    ) -> Result<Observer, ClientError> {
        let talk = ClientSession::new(greet(node, &spec, &hello, within).await?);
        Ok(Observer {
            node: node.clone(),
            spec,
            hello,
            port,
            talk,
        })
    }

    /// Starts the same client on a spare node, which it is told about as one more server.
    ///
    /// # Errors
    /// As [`Observer::start`].
    pub fn start_on(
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

    /// Its node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Whether it can say who leads.
    pub fn knows_status(&self) -> bool {
        self.talk.can(STATUS)
    }

    /// Performs an operation of the workload.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn ask(
        &mut self,
        request: &Request<'_>,
        within: Duration,
    ) -> Result<Response, CallError> {
        self.talk.ask(request, within).await
    }

    /// Whether clients can use the server.
    ///
    /// # Errors
    /// Why it seems that they cannot.
    pub async fn is_ready(&mut self, within: Duration) -> Result<(), StatusError> {
        if self.knows_status() {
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

    /// Who leads, as the server sees it; with `ready`, also whether it can be used.
    ///
    /// # Errors
    /// Why nothing is known.
    pub async fn status(
        &mut self,
        ready: bool,
        within: Duration,
    ) -> Result<StatusReport, StatusError> {
        let question = Request {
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
        match self.talk.ask(&question, within).await {
            Ok(Response::Ok(value)) => StatusReport::parse(value)
                .map_err(|error| StatusError::Refused(format!("{MALFORMED_STATUS}: {error}"))),
            Ok(Response::Fail(why) | Response::Info(why)) => Err(StatusError::Refused(why)),
            Err(CallError::Ended) => {
                // The kernel may have ended it. The next question finds another.
                let greeted = greet(&self.node, &self.spec, &self.hello, within).await?;
                self.talk = ClientSession::new(greeted);
                Err(CallError::Ended.into())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Asks one server for as long as the task lives, and reports every answer.
pub async fn watch(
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
        let answer = observer.status(false, ANSWER_WITHIN).await;
        drop(observer);
        let (status, error) = match answer {
            Ok(status) => (status, None),
            Err(error) => (StatusReport::silent(&groups), Some(error.to_string())),
        };
        for (group, mut value) in status.observations(&mut groups) {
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
