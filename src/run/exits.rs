//! Watches for services, client processes and agents that exit.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use anyhow::bail;
use cluster::{Cluster, Exit, Node, NodeEventKind};
use history::Event;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use super::deploy::{Programs, is_helper, log_file};
use super::logs::last_output::LastOutput;
use super::observations::observer_event;
use super::supervisor::Supervisor;
use crate::definitions::services::CLIENT_SERVICE;

use support::attached::kubernetes::{ExitCause, ServiceChange};

/// Tracks the services and client processes that exited or were killed.
#[derive(Clone, Default)]
pub struct Exits(Arc<Mutex<ExitsState>>, Supervisor);

/// The name of the observer event for an exit that the service's `restart` setting allows.
pub const EXPECTED_EXIT: &str = "expected-exit";

#[derive(Default)]
struct ExitsState {
    nodes: Vec<Node>,
    last_output: LastOutput,
    unexpected: Vec<ExitRecord>,
    /// Nodes that are leaving the cluster, or have left it.
    removed: BTreeSet<String>,
    /// Nodes whose exits are neither recorded nor followed by a restart.
    ignored: BTreeSet<String>,
    /// The programs whose exits are recorded, and the channel to the recorder.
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
    fn should_record_exit(&self, exited: &ExitRecord) -> bool {
        let watched = self.recorded.as_ref();
        let here = watched.and_then(|(programs, _)| programs.get(&exited.node));
        here.is_some_and(|names| names.contains(&exited.service))
    }

    fn record_exit(&self, f: &str, exited: &ExitRecord) {
        self.record_exit_with_excuse(f, exited, None);
    }

    fn record_exit_with_excuse(&self, f: &str, exited: &ExitRecord, excuse: Option<String>) {
        if let Some((_, sink)) = self
            .recorded
            .as_ref()
            .filter(|_| self.should_record_exit(exited))
        {
            let mut value = json!({ "service": exited.service, "how": exited.how });
            if let Some(excuse) = excuse {
                value["excuse"] = excuse.into();
            }
            // The recorder is gone when the run is being torn down.
            let is_recorded = sink.send(observer_event(f, &exited.node, value)).is_ok();
            if is_recorded && let Some(node) = self.nodes.iter().find(|it| it.name() == exited.node)
            {
                let ExitRecord { service, how, .. } = exited;
                self.last_output
                    .note_exit(node, service, log_file(service), how);
            }
        }
    }
}

impl Exits {
    /// Marks a node as removed or not. The exits of a removed member are recorded as `stop`, unless
    /// they are crash signals.
    pub fn set_node_removed(&self, node: &str, removed: bool) {
        let Ok(mut state) = self.0.lock() else { return };
        if removed {
            state.removed.insert(node.to_owned())
        } else {
            state.removed.remove(node)
        };
    }

    /// Leaves the services of a node down once they exit, and keeps that out of the history.
    pub(super) fn ignore_node(&self, node: &str) {
        if let Ok(mut state) = self.0.lock() {
            state.ignored.insert(node.to_owned());
        }
    }

    pub fn supervisor(&self) -> &Supervisor {
        &self.1
    }

    fn handle_exit(&self, exited: ExitRecord, pid: i32) {
        let Ok(mut state) = self.0.lock() else { return };
        if state.ignored.contains(&exited.node) {
            return;
        }
        if state.removed.contains(&exited.node) && !history::is_crash_signal(&exited.how) {
            state.record_exit("stop", &exited);
        } else if self.supervisor().restart_if_expected(
            &exited.node,
            &exited.service,
            pid,
            &exited.how,
        ) {
            state.record_exit(EXPECTED_EXIT, &exited);
        } else {
            state.record_exit("exit", &exited);
            state.unexpected.push(exited);
        }
    }

    /// Records a start or an exit of a service that Kubernetes restarts.
    pub fn handle_pod_change(&self, node: &str, service: &str, change: ServiceChange) {
        let ServiceChange::Exited(how, cause) = change else {
            return self.supervisor().note_start_by_kubernetes(node, service);
        };
        let allowed = (cause == ExitCause::Allowed).then_some(how.as_str());
        self.supervisor().note_exit_in_pod(node, service, allowed);
        let Ok(mut state) = self.0.lock() else { return };
        let node = node.to_owned();
        let service = service.to_owned();
        let exited = ExitRecord { node, service, how };
        match cause {
            ExitCause::Allowed => state.record_exit(EXPECTED_EXIT, &exited),
            ExitCause::Kubernetes(why) => {
                state.record_exit_with_excuse(EXPECTED_EXIT, &exited, Some(why))
            }
            ExitCause::FaultOrCrash => {
                state.record_exit("exit", &exited);
                state.unexpected.push(exited);
            }
        }
    }

    /// Starts recording the exits of these programs. First records a `start` for each, and the
    /// exits that have already happened.
    pub fn start_recording(&self, sink: mpsc::UnboundedSender<Event>, programs: Programs) {
        let Ok(mut state) = self.0.lock() else { return };
        for (node, names) in &programs {
            for name in names {
                let _ = sink.send(observer_event("start", node, json!({ "service": name })));
            }
        }
        state.recorded = Some((programs, sink));
        for exited in &state.unexpected {
            state.record_exit("exit", exited);
        }
    }

    /// Checks that services of the protected resource exited only when a fault killed them.
    /// `killed` lists a service once for each fault that killed it.
    pub fn reject_unplanned_resource_exits(&self, mut killed: Vec<String>) -> anyhow::Result<()> {
        let Ok(state) = self.0.lock() else {
            return Ok(());
        };
        let is_ours =
            |exited: &&ExitRecord| !is_harness_service(exited) && !state.should_record_exit(exited);
        let is_unplanned = |exited: &&ExitRecord| {
            let fault = killed.iter().position(|service| *service == exited.service);
            fault.map(|at| killed.swap_remove(at)).is_none()
        };
        match state.unexpected.iter().filter(is_ours).find(is_unplanned) {
            Some(ExitRecord { node, service, how }) => bail!("{node}: {service} exited ({how})"),
            None => Ok(()),
        }
    }

    /// The exit status or signal of a service, if it has exited.
    pub fn exit_status(&self, node: &str, service: &str) -> Option<String> {
        let exited = self.find_unexpected(|it| it.node == node && it.service == service)?;
        Some(exited.how)
    }

    /// Describes the exit of a service other than a client, if there was one.
    pub(super) fn describe_server_exit(&self) -> Option<String> {
        let ExitRecord { node, service, how } =
            self.find_unexpected(|it| !is_harness_service(it) && it.service != CLIENT_SERVICE)?;
        Some(format!("{service} on {node} ended with {how}"))
    }

    pub(super) fn first_service_exit(&self) -> Option<ExitRecord> {
        self.find_unexpected(|it| !is_harness_service(it))
    }

    fn find_unexpected(&self, is_wanted: impl Fn(&ExitRecord) -> bool) -> Option<ExitRecord> {
        let state = self.0.lock().ok()?;
        state.unexpected.iter().find(|it| is_wanted(it)).cloned()
    }
}

/// Whether the exited service belongs to the harness, and so may exit at any time.
fn is_harness_service(exited: &ExitRecord) -> bool {
    is_helper(&exited.service)
}

/// Starts a task that tracks the service exits that agents report. Those of the services in pods
/// arrive through [`Exits::handle_pod_change`] instead.
pub fn watch_exits(cluster: &Cluster) -> Exits {
    let supervisor = Supervisor::default();
    let state = ExitsState {
        nodes: cluster.nodes().to_vec(),
        last_output: supervisor.last_output(),
        ..ExitsState::default()
    };
    let exits = Exits(Arc::new(Mutex::new(state)), supervisor);
    let own = exits.clone();
    let mut events = cluster.events();
    let pods = Vec::from_iter(cluster.nodes().iter().filter_map(Node::pod));
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let NodeEventKind::ServiceExit {
                service, exit, pid, ..
            } = event.kind
                && !pods
                    .iter()
                    .any(|pod| pod.agent.name() == event.node && pod.containers.contains(&service))
            {
                let how = describe_exit(&exit);
                let node = event.node;
                own.handle_exit(ExitRecord { node, service, how }, pid);
            }
        }
    });
    exits
}

/// Receives the name of the first node whose agent is lost. Destroying the cluster also counts as a
/// loss.
pub fn watch_agent_loss(cluster: &Cluster) -> oneshot::Receiver<String> {
    let (sender, lost) = oneshot::channel();
    let mut events = cluster.events();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let NodeEventKind::AgentLost { .. } = event.kind {
                // Ignore failure: the receiver may have been dropped.
                let _ = sender.send(event.node);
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
