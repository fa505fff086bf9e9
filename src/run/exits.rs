//! Watches for services, client processes and agents that exit.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use cluster::{Cluster, Exit, NodeEventKind};
use history::{Event, Kind, Process};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::deploy::{HELPERS, Programs};
use super::error::StageError;
use super::supervisor::Supervisor;

/// Services and client processes that ended, by themselves or by the nemesis.
#[derive(Clone, Default)]
pub struct Exits(Arc<Mutex<ExitsState>>, Supervisor);

/// The observer event for an exit that the service's `restart` lists.
pub const EXPECTED_EXIT: &str = "expected-exit";

#[derive(Debug, Default)]
struct ExitsState {
    seen: Vec<ExitRecord>,
    /// Nodes that are leaving the cluster, or have left it.
    removed: BTreeSet<String>,
    /// Whose exits are recorded, and where.
    recorded: Option<(Programs, mpsc::UnboundedSender<Event>)>,
}

/// The exit of a service on a node.
#[derive(Debug, Clone)]
pub(super) struct ExitRecord {
    pub(super) node: String,
    pub(super) service: String,
    pub(super) how: String,
}

impl ExitsState {
    fn is_watched(&self, ended: &ExitRecord) -> bool {
        let watched = self.recorded.as_ref();
        let here = watched.and_then(|(programs, _)| programs.get(&ended.node));
        here.is_some_and(|names| names.contains(&ended.service))
    }

    fn record(&self, f: &str, ended: &ExitRecord) {
        if let Some((_, sink)) = self.recorded.as_ref().filter(|_| self.is_watched(ended)) {
            let value = json!({ "service": ended.service, "how": ended.how });
            // The recorder is gone when the run is being torn down.
            let _ = sink.send(observed(f, &ended.node, value));
        }
    }
}

impl Exits {
    /// The exits of a removed member are recorded as `stop`, unless they are crash signals.
    pub fn set_removed(&self, node: &str, removed: bool) {
        let Ok(mut state) = self.0.lock() else { return };
        match removed {
            true => state.removed.insert(node.to_owned()),
            false => state.removed.remove(node),
        };
    }

    /// What starts the services, and restarts them after an expected exit.
    pub fn supervisor(&self) -> &Supervisor {
        &self.1
    }

    fn note(&self, ended: ExitRecord, pid: i32) {
        let Ok(mut state) = self.0.lock() else { return };
        if state.removed.contains(&ended.node) && !history::is_crash_signal(&ended.how) {
            state.record("stop", &ended);
        } else if self
            .supervisor()
            .exited(&ended.node, &ended.service, pid, &ended.how)
        {
            state.record(EXPECTED_EXIT, &ended);
        } else {
            state.record("exit", &ended);
            state.seen.push(ended);
        }
    }

    /// From now on, the exits of these programs are recorded in the history; first that they are
    /// watched, and which of them have ended already.
    pub fn report_to(&self, sink: mpsc::UnboundedSender<Event>, programs: Programs) {
        let Ok(mut state) = self.0.lock() else { return };
        for (node, names) in &programs {
            for name in names {
                let _ = sink.send(observed("start", node, json!({ "service": name })));
            }
        }
        state.recorded = Some((programs, sink));
        for ended in &state.seen {
            state.record("exit", ended);
        }
    }

    /// Checks that services of the protected resource exited only when a fault killed them.
    /// `killed` names a service once for each such fault.
    ///
    /// # Errors
    /// What ended, and how.
    pub fn check_resource(&self, mut killed: Vec<String>) -> Result<(), StageError> {
        let Ok(state) = self.0.lock() else {
            return Ok(());
        };
        let is_ours = |ended: &&ExitRecord| !is_helper(ended) && !state.is_watched(ended);
        let is_unplanned = |ended: &&ExitRecord| {
            let fault = killed.iter().position(|service| *service == ended.service);
            fault.map(|at| killed.swap_remove(at)).is_none()
        };
        match state
            .seen
            .iter()
            .filter(is_ours)
            .find(is_unplanned)
            .cloned()
        {
            Some(ExitRecord { node, service, how }) => Err(StageError::Ended {
                node,
                service,
                how,
                log: String::new(),
            }),
            None => Ok(()),
        }
    }

    /// How a program exited, if it has.
    pub fn of(&self, node: &str, service: &str) -> Option<String> {
        let state = self.0.lock().ok()?;
        let ended = state
            .seen
            .iter()
            .find(|ended| ended.node == node && ended.service == service)?;
        Some(ended.how.clone())
    }

    pub(super) fn first(&self) -> Option<ExitRecord> {
        let state = self.0.lock().ok()?;
        state.seen.iter().find(|ended| !is_helper(ended)).cloned()
    }
}

/// Whether it is a program that only helps to look at the system, and may come and go.
fn is_helper(ended: &ExitRecord) -> bool {
    HELPERS.contains(&ended.service.as_str())
}

/// An event that an observer saw on a node.
pub(super) fn observed(f: &str, node: &str, value: Value) -> Event {
    Event::new(0, Process::observer(), Kind::Info, f, value).with_node(node)
}

/// Listens to the agents' reports of services that ended.
pub fn watch_exits(cluster: &Cluster) -> Exits {
    let exits = Exits::default();
    let own = exits.clone();
    let mut events = cluster.events();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let NodeEventKind::ServiceExit {
                service, exit, pid, ..
            } = event.kind
            {
                own.note(
                    ExitRecord {
                        node: event.node,
                        service,
                        how: describe_exit(&exit),
                    },
                    pid,
                );
            }
        }
    });
    exits
}

/// The first node whose agent is lost, and with it all that ran there. Taking the cluster down is
/// seen as that, too.
pub fn watch_losses(cluster: &Cluster) -> oneshot::Receiver<String> {
    let (tell, lost) = oneshot::channel();
    let mut events = cluster.events();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let NodeEventKind::AgentLost { .. } = event.kind {
                // Nobody may want to know any more.
                let _ = tell.send(event.node);
                return;
            }
        }
    });
    lost
}

pub(super) fn describe_exit(exit: &Exit) -> String {
    match exit {
        &cluster::attachment::UNKNOWN_EXIT => "unknown status".to_owned(),
        Exit::Code(code) => format!("exit status {code}"),
        Exit::Signal(signal) => format!("signal {signal}"),
    }
}
