//! Process pause: a process tree stops, keeps its connections and memory, and resumes later. Models
//! a garbage collector or hypervisor pause.

use std::convert::Infallible;
use std::time::Duration;

use async_trait::async_trait;
use cluster::{FreezeMethod, ProcessState};
use futures_util::future::join_all;
use serde_json::json;

use crate::effect::Effect;
use crate::evidence::{Evidence, Proof};
use crate::fault::{Fault, Mechanism};
use crate::injection::Injection;
use crate::processes::{
    COMMAND, PROCESS, ServiceError, combine_service_results, describe_processes,
    process_states_json,
};
use crate::strike::Strike;

const EVIDENCE: &str = "\
schism sends SIGSTOP, also to child processes, and verifies in `/proc` that every thread has
stopped.";

pub(super) static FAULT: Fault = Fault {
    name: "freeze",
    about: "pauses all processes of a service or client, and resumes them later",
    evidence: EVIDENCE,
    params: &[PROCESS, COMMAND],
    default_target: "leader",
    random_targets: &["leader", "follower", "minority", "holder"],
    random_params: &[],
    requirements: &[],
    mechanism: Mechanism::Nodes {
        check: |_| Ok(()),
        effect: |_| Effect::Frozen,
        arm: |strike| Box::new(FreezeInjection { strike }),
    },
};

/// How the processes of a service differ from their expected state.
#[derive(Debug, thiserror::Error)]
enum StateMismatch {
    #[error("{} ({}) is in state {}", .0.command, .0.pid, .0.state)]
    NotStopped(ProcessState),
    #[error("no process is running")]
    NoProcess,
    #[error("{} ({}) is still stopped", .0.command, .0.pid)]
    StillStopped(ProcessState),
}

struct FreezeInjection {
    strike: Strike,
}

#[async_trait]
impl Injection for FreezeInjection {
    fn strike(&self) -> &Strike {
        &self.strike
    }

    async fn install(&mut self) -> Proof {
        loop {
            let paused = self.pause_processes().await?;
            let Some(step) = self.run_time_until_next_write().await else {
                return Ok(paused);
            };
            self.heal().await?;
            let until_ns = self.strike.now() + step.as_nanos() as u64;
            if !step.is_zero() && self.strike.wait_until(Some(until_ns)).await {
                return self.pause_processes().await;
            }
        }
    }

    async fn verify(&mut self) -> Proof {
        let stopped = |process: &ProcessState| matches!(process.state, 'T' | 't' | 'Z' | 'X');
        self.check_process_states(
            |states| match states.iter().find(|process| !stopped(process)) {
                Some(running) => Err(StateMismatch::NotStopped(running.clone())),
                None if states.is_empty() => Err(StateMismatch::NoProcess),
                None => Ok("stopped"),
            },
        )
        .await
    }

    async fn heal(&mut self) -> Proof {
        let installed = self.strike.cluster_changes();
        let thawed = self.strike.processes().iter().map(async |(node, process)| {
            let thawed = installed.resume_process(node, process).await;
            let thawed = thawed.map_err(|error| ServiceError::new(node, process, error))?;
            Ok(match thawed {
                Some(thawed) => process_states_json(node, process, &thawed.processes),
                None => json!({ "node": node, "process": process, "gone": true }),
            })
        });
        let thawed: Vec<Result<_, ServiceError<cluster::Error>>> = join_all(thawed).await;
        combine_service_results(thawed, |done| {
            format!("{} resumed", describe_processes(done))
        })
    }

    async fn verify_healed(&mut self) -> Proof {
        self.check_process_states(|states| {
            match states
                .iter()
                .find(|process| matches!(process.state, 'T' | 't'))
            {
                Some(still) => Err(StateMismatch::StillStopped(still.clone())),
                None => Ok("running or exited"),
            }
        })
        .await
    }
}

impl FreezeInjection {
    async fn pause_processes(&self) -> Proof {
        let installed = self.strike.cluster_changes();
        let frozen = self.strike.processes().iter().map(async |(node, process)| {
            let frozen = installed.pause_process(node, process).await;
            let frozen = frozen.map_err(|error| ServiceError::new(node, process, error))?;
            Ok(process_states_json(node, process, &frozen.processes))
        });
        let frozen: Vec<Result<_, ServiceError<cluster::Error>>> = join_all(frozen).await;
        let method = FreezeMethod::Sigstop;
        combine_service_results(frozen, |done| {
            format!("{} paused, {method:?}", describe_processes(done))
        })
    }

    /// How long to resume a paused lock holder so that it reaches its next write; `None` if it can
    /// stay paused or there are several targets.
    async fn run_time_until_next_write(&self) -> Option<Duration> {
        let nodes = self.strike.nodes();
        let node = nodes.first().filter(|_| nodes.len() == 1)?;
        self.strike.targets.advance_pause(node).await
    }

    async fn check_process_states(
        &self,
        check: impl Fn(&[ProcessState]) -> Result<&'static str, StateMismatch>,
    ) -> Proof {
        let installed = self.strike.cluster_changes();
        let mut seen = Vec::new();
        let mut word = "";
        for (node, process) in self.strike.processes() {
            let states = installed.live_processes(node, process).await;
            let states = states.map_err(|error| ServiceError::new(node, process, error))?;
            let facts = process_states_json(node, process, &states);
            word = check(&states).map_err(|mismatch| {
                let error = ServiceError::new(node, process, mismatch);
                Evidence::new(error.to_string(), facts.clone())
            })?;
            seen.push(Ok::<_, Infallible>(facts));
        }
        combine_service_results(seen, |done| format!("{} {word}", describe_processes(done)))
    }
}
