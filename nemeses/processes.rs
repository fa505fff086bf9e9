//! Shared by process faults: process selection, evidence, and stopping and restarting services.

use std::fmt::Display;
use std::slice;
use std::time::Duration;

use async_trait::async_trait;
use cluster::{ProcessState, service_and_program};
use futures_util::future::join_all;
use params::{Param, ParamKind};
use serde::Serialize;
use serde_json::{Value, json};

use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::installed::any_still_alive;
use crate::strike::Strike;

pub(crate) const PROCESS: Param = Param {
    name: "process",
    kind: ParamKind::Text(""),
    about: "the service or client program to target on the node; empty for all",
};

pub(crate) const COMMAND: Param = Param {
    name: "command",
    kind: ParamKind::Text(""),
    about: "target only this program of a service, named as in `ps -o comm`; empty for all",
};

/// An error that concerns one service or client on a node.
#[derive(Debug, thiserror::Error)]
#[error("{process} on {node}: {cause}")]
pub(crate) struct ServiceError<E> {
    node: String,
    process: String,
    cause: E,
}

impl<E> ServiceError<E> {
    pub(crate) fn new(node: &str, process: &str, cause: E) -> ServiceError<E> {
        ServiceError {
            node: node.to_owned(),
            process: process.to_owned(),
            cause,
        }
    }
}

impl<E: Display> From<ServiceError<E>> for Evidence {
    fn from(error: ServiceError<E>) -> Evidence {
        Evidence::says(error.to_string())
    }
}

/// Why a service was not terminated or restarted as planned.
#[derive(Debug, thiserror::Error)]
enum TerminationError {
    #[error(transparent)]
    Cluster(cluster::Error),
    #[error("did not exit within {grace:?} and was killed")]
    Killed { grace: Duration },
    #[error("some processes are still running")]
    StillRunning,
    #[error("{command} ({pid}) is alive")]
    Alive { command: String, pid: i32 },
    #[error("exited immediately after starting")]
    ExitedAtStart,
    #[error("an old process is still running")]
    OldProcess,
}

/// The process states of one service, as JSON for the ledger.
pub(crate) fn process_states_json<T: Serialize>(node: &str, process: &str, states: &[T]) -> Value {
    json!({ "node": node, "process": process, "states": states })
}

/// Combines per-service results into the result of one step, which fails if any of them failed.
pub(crate) fn combine_service_results<E: Display>(
    parts: impl IntoIterator<Item = Result<Value, E>>,
    says: impl FnOnce(&[Value]) -> String,
) -> Proof {
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for part in parts {
        match part {
            Ok(facts) => done.push(facts),
            Err(error) => failed.push(error.to_string()),
        }
    }
    if failed.is_empty() {
        let says = says(&done);
        Ok(Evidence::new(says, Value::Array(done)))
    } else {
        Err(Evidence::new(failed.join("; "), Value::Array(done)))
    }
}

/// Describes the processes in this evidence data: `3 processes on n1, n2`.
pub(crate) fn describe_processes(facts: &[Value]) -> String {
    let states = |facts: &Value| facts["states"].as_array().map_or(0, Vec::len);
    let processes: usize = facts.iter().map(states).sum();
    let mut nodes: Vec<&str> = facts
        .iter()
        .filter_map(|facts| facts["node"].as_str())
        .collect();
    nodes.dedup();
    let plural = if processes == 1 {
        "process"
    } else {
        "processes"
    };
    format!("{processes} {plural} on {}", nodes.join(", "))
}

/// The services and clients that one injection terminates and may later restart.
pub(crate) struct ServiceTermination {
    pub(crate) strike: Strike,
    /// Whether the services are restarted when the fault ends.
    restarted: bool,
    /// Whether the step succeeds although a service had to be killed after its grace period.
    pub(crate) may_kill: bool,
    /// The processes of each service before termination.
    before: Vec<Vec<ProcessState>>,
}

impl ServiceTermination {
    pub(crate) fn new(strike: Strike, restarted: bool) -> ServiceTermination {
        ServiceTermination {
            before: vec![Vec::new(); strike.processes().len()],
            restarted,
            may_kill: false,
            strike,
        }
    }

    /// An injection that terminates the services with `signal`, and restarts them on healing.
    pub(crate) fn into_injection(self, signal: i32, grace: Duration) -> Box<dyn Injection> {
        Box::new(SignalInjection {
            services: self,
            signal,
            grace,
        })
    }

    /// Signals all services and waits for their processes to exit. Any that remain after `grace`
    /// are killed, and the step fails.
    pub(crate) async fn terminate(&mut self, signal: i32, grace: Duration) -> Proof {
        let (installed, restarted) = (self.strike.cluster_changes(), self.restarted);
        let ended = self.strike.processes().iter().map(async |(node, process)| {
            let ended = installed
                .terminate(node, process, signal, grace, restarted)
                .await;
            ended
                .map_err(|error| ServiceError::new(node, process, TerminationError::Cluster(error)))
        });
        let ended = join_all(ended).await;
        let mut parts = Vec::new();
        let all = ended.into_iter().zip(self.strike.processes());
        for (before, (ended, (node, process))) in self.before.iter_mut().zip(all) {
            parts.push(ended.and_then(|ended| {
                let in_context = |cause| Err(ServiceError::new(node, process, cause));
                let (gone, by) = (ended.gone, ended.signal);
                let seen = process_states_json(node, process, &ended.processes);
                *before = ended.processes;
                match gone {
                    true if by == signal || self.may_kill => Ok(seen),
                    true => in_context(TerminationError::Killed { grace }),
                    false => in_context(TerminationError::StillRunning),
                }
            }));
        }
        combine_service_results(parts, |done| {
            format!("{} terminated", describe_processes(done))
        })
    }

    /// Verifies that the processes have exited and were not respawned.
    pub(crate) async fn verify_exited(&self) -> Proof {
        let installed = self.strike.cluster_changes();
        let all = self.strike.processes().iter().zip(&self.before);
        let live_processes = all.map(async |((node, process), before)| {
            let in_context = |cause| ServiceError::new(node, process, cause);
            let live_processes = installed.live_processes(node, process).await;
            let mut live_processes =
                live_processes.map_err(|error| in_context(TerminationError::Cluster(error)))?;
            if service_and_program(process).1.is_some() {
                // A service may legitimately respawn one of its own programs.
                live_processes.retain(|process| any_still_alive(slice::from_ref(process), before));
            }
            match live_processes.first() {
                Some(alive) => Err(in_context(TerminationError::Alive {
                    command: alive.command.clone(),
                    pid: alive.pid,
                })),
                None => Ok(json!({ "node": node, "process": process, "living": 0 })),
            }
        });
        let live_processes = join_all(live_processes).await;
        combine_service_results(live_processes, |_| {
            let ended: usize = self.before.iter().map(Vec::len).sum();
            format!("all processes exited: {ended}")
        })
    }

    /// Restarts the services, unless they are configured to stay down.
    pub(crate) async fn restart(&self) -> Proof {
        if !self.restarted {
            return Ok(Evidence::says("not restarted, as configured".to_owned()));
        }
        let installed = self.strike.cluster_changes();
        let started = self.strike.processes().iter().map(async |(node, process)| {
            let started = installed.restart(node, process).await;
            let started = started.map_err(|error| ServiceError::new(node, process, error))?;
            Ok(json!({ "node": node, "process": process, "started": started }))
        });
        let started: Vec<Result<_, ServiceError<cluster::Error>>> = join_all(started).await;
        combine_service_results(started, |done| {
            let started = done.iter().filter(|service| service["started"] == true);
            format!("services started: {}", started.count())
        })
    }

    /// Verifies that the services are running, with only new processes.
    pub(crate) async fn verify_restarted(&self) -> Proof {
        if !self.restarted {
            return Ok(Evidence::says("not restarted, as configured".to_owned()));
        }
        let installed = self.strike.cluster_changes();
        let mut parts = Vec::new();
        for ((node, process), before) in self.strike.processes().iter().zip(&self.before) {
            let in_context = |cause| ServiceError::new(node, process, cause);
            // A start script may take a while to reach the program that was killed.
            let (service, _) = service_and_program(process);
            let may_exit =
                self.strike
                    .deployment
                    .as_ref()
                    .is_some_and(|system| system.may_exit(node, service))
                    || self.strike.run.active_faults().is_claimed_by_other_fault(
                        &(node.clone(), process.clone()),
                        self.strike.id(),
                    );
            parts.push(match installed.live_processes(node, service).await {
                Err(error) => Err(in_context(TerminationError::Cluster(error))),
                Ok(now) if now.is_empty() && !may_exit => {
                    self.strike.attribute_heal_failure_to_system();
                    Err(in_context(TerminationError::ExitedAtStart))
                }
                Ok(now) if any_still_alive(before, &now) => {
                    Err(in_context(TerminationError::OldProcess))
                }
                Ok(now) => Ok(process_states_json(node, process, &now)),
            });
        }
        combine_service_results(parts, |done| {
            format!("{}, all new", describe_processes(done))
        })
    }
}

struct SignalInjection {
    services: ServiceTermination,
    signal: i32,
    grace: Duration,
}

#[async_trait]
impl Injection for SignalInjection {
    fn strike(&self) -> &Strike {
        &self.services.strike
    }

    async fn install(&mut self) -> Proof {
        self.services.terminate(self.signal, self.grace).await
    }

    async fn verify(&mut self) -> Proof {
        self.services.verify_exited().await
    }

    async fn heal(&mut self) -> Proof {
        self.services.restart().await
    }

    async fn verify_healed(&mut self) -> Proof {
        self.services.verify_restarted().await
    }
}
