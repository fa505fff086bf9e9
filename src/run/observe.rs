//! Observers: poll every server for its view of the leader.
//!
//! The system's own client sends the request from the server's node, so that a partition does not
//! hide that node's view. If a node does not respond, the reason is recorded. Responses can be
//! slow, so each is recorded with the time of its request.

mod report;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use checkers::leaders::MALFORMED_STATUS;
use cluster::{Node, ServiceSpec};
use history::Event;
use history::clock::Clock;
use serde_json::Value;
use systems::protocol::{Hello, NodeAddr};
use tokio::sync::mpsc;

use self::report::StatusReport;
use super::client_session::{CallError, ClientSession, Request, Response};
use super::clients::ClientError;
use super::observations::observer_event;
use crate::definitions::events::slow_interval;
use crate::definitions::services::STATUS;
use crate::definitions::suite::Cell;

/// The interval at which each node is polled.
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
const SLOW_SAMPLE_EVERY: Duration = Duration::from_millis(300);
const RESPONSE_WITHIN: Duration = Duration::from_millis(500);
/// The service name of the client process on a server node.
pub const OBSERVER: &str = "observer";
/// The beginning of the service names of further client processes there, which share its log.
pub const FURTHER_OBSERVER: &str = "schism-observer-";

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

/// The service name of a server's client process with this index.
pub fn service_name(index: usize) -> String {
    match index {
        0 => OBSERVER.to_owned(),
        _ => format!("{FURTHER_OBSERVER}{index}"),
    }
}

/// The system's client on one server node. A client prepares, reads and compares the data of the
/// workload in its handshake, so there is a process for each. The first reports the leader.
pub struct Observer {
    node: Node,
    /// What the client calls that node.
    server: String,
    port: SocketAddr,
    processes: Vec<(ServiceSpec, Hello, ClientSession)>,
    has_exited: bool,
}

impl Observer {
    /// Starts the client on a node, once for each handshake. `port` is the server's client address.
    pub async fn start(
        node: &Node,
        mut spec: ServiceSpec,
        hellos: Vec<Hello>,
        port: SocketAddr,
        within: Duration,
    ) -> Result<Observer, ClientError> {
        let mut processes = Vec::new();
        for hello in hellos {
            let session = ClientSession::start(node, &spec, &hello, within).await?;
            processes.push((spec.clone(), hello, session));
            spec.name = service_name(processes.len());
        }
        Ok(Observer {
            node: node.clone(),
            server: node.name().to_owned(),
            port,
            processes,
            has_exited: false,
        })
    }

    /// Starts the same client on a spare node, and adds that node to the servers in its handshake.
    pub fn start_on_spare_node(
        &self,
        node: Node,
        within: Duration,
    ) -> impl Future<Output = Result<Observer, ClientError>> + use<> {
        let spec = self.processes[0].0.clone();
        let port = SocketAddr::new(node.addr(), self.port.port());
        let mut hellos = Vec::from_iter(self.processes.iter().map(|it| it.1.clone()));
        for hello in &mut hellos {
            hello.nodes.push(NodeAddr {
                id: node.name().to_owned(),
                addr: port.to_string(),
            });
        }
        async move { Observer::start(&node, spec, hellos, port, within).await }
    }

    /// For the client of an embedded system, which has its own name for the node.
    pub fn asking_about(mut self, server: &str) -> Observer {
        server.clone_into(&mut self.server);
        self
    }

    /// Whether the last [`Observer::call`] found its process gone.
    pub fn has_exited(&self) -> bool {
        self.has_exited
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn supports_status(&self) -> bool {
        self.supports(STATUS)
    }

    pub fn supports(&self, function: &str) -> bool {
        self.processes[0].2.supports(function)
    }

    /// Performs an operation of the workload with this index.
    pub async fn call(
        &mut self,
        workload: usize,
        request: &Request<'_>,
        within: Duration,
    ) -> Result<Response, CallError> {
        let response = self.processes[workload].2.call(request, within).await;
        self.has_exited = response == Err(CallError::Ended);
        response
    }

    /// Checks that the server is ready for the clients of every workload.
    pub async fn check_ready(&mut self, within: Duration) -> Result<(), StatusError> {
        if self.supports_status() {
            for workload in 0..self.processes.len() {
                if self.status_for(workload, true, within).await?.node.ready == Some(false) {
                    return Err(StatusError::Refused(
                        "the server reports that it is not ready".to_owned(),
                    ));
                }
            }
            return Ok(());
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
        self.status_for(0, ready, within).await
    }

    async fn status_for(
        &mut self,
        workload: usize,
        ready: bool,
        within: Duration,
    ) -> Result<StatusReport, StatusError> {
        let (spec, hello, session) = &mut self.processes[workload];
        let server = self.server.clone();
        let mut request = Request::to(&server, STATUS, within);
        request.value = ready.then_some(true).into();
        match session.call(&request, within).await {
            Ok(Response::Ok(value)) => StatusReport::parse(value)
                .map_err(|error| StatusError::Malformed(error.to_string())),
            Ok(Response::Fail(why) | Response::Info(why)) => Err(StatusError::Refused(why)),
            Err(CallError::Ended) => {
                // The kernel may have killed the client. Start another for the next request.
                *session = ClientSession::start(&self.node, spec, hello, within).await?;
                Err(CallError::Ended.into())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// The interval of a cell's polls, if it is longer than usual.
pub fn slow_poll_interval(cell: &Cell) -> Option<Duration> {
    // The figures of a service come from its own work, and a single server has no election.
    if cell.system.events().is_some_and(|source| source.accounts) {
        return Some(SLOW_SAMPLE_EVERY * if cell.cluster.nodes == 1 { 3 } else { 1 });
    }
    slow_interval(cell.system_timing().election_timeout, SLOW_SAMPLE_EVERY)
        .filter(|_| cell.sends_probes)
}

/// Polls one server until the task is aborted, and records every response.
pub async fn poll_leader(
    observer: Arc<tokio::sync::Mutex<Observer>>,
    slow_interval: Option<Duration>,
    clock: Clock,
    sink: mpsc::UnboundedSender<Event>,
) {
    let name = observer.lock().await.node().name().to_owned();
    // All servers are polled at the same times, so the controller wakes once for them.
    let every = slow_interval.unwrap_or(SAMPLE_EVERY);
    let mut ticks = tokio::time::interval_at(clock.instant(0).into(), every);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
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
            let mut event = observer_event("leader", &name, value);
            event.key = group.map(Value::from);
            event.error.clone_from(&error);
            if sink.send(event).is_err() {
                return;
            }
        }
    }
}
