//! Ends the services of Kubernetes pods. Nothing can keep them down, so such a fault lasts until
//! Kubernetes has restarted them.

use std::convert::Infallible;
use std::time::Duration;

use async_trait::async_trait;
use cluster::ProcessState;
use futures_util::future::{join_all, try_join_all};
use tokio::time::sleep;

use crate::deployment::{DeploymentError, PodRemoval};
use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::installed::{SIGKILL, any_still_alive};
use crate::processes::{
    ServiceError, combine_service_results, describe_processes, process_states_json,
};
use crate::strike::Strike;

/// The expected exits after the kubelet's SIGTERM: those of the fault `restart`, and 2. A signal's
/// default action cannot end the first process of a container, so Go's runtime exits with 2 instead.
/// A Go panic has that status too, and is found in the log.
pub(crate) const EXITS: &[&str] = &[
    "signal 15",
    "exit status 0",
    "exit status 1",
    "exit status 2",
    "exit status 143",
    "signal 9",
];

const POLL: Duration = Duration::from_millis(50);
/// The kubelet delays a restart by up to five minutes.
const STEP_WITHIN: Duration = Duration::from_secs(360);

pub(crate) fn targets_a_pod(strike: &Strike) -> bool {
    strike.nodes().into_iter().any(|node| is_pod(strike, node))
}

fn is_pod(strike: &Strike, node: &str) -> bool {
    strike.deployment().is_ok_and(|system| system.is_pod(node))
}

/// An injection that removes the target pods, or without `removal` kills their processes.
pub(crate) fn terminate(strike: Strike, removal: Option<PodRemoval>) -> Box<dyn Injection> {
    Box::new(PodTermination {
        strike,
        removal,
        before: Vec::new(),
        down_since_ns: None,
        summary: String::new(),
    })
}

/// Why the targets could not be ended or watched.
#[derive(Debug, thiserror::Error)]
enum PodError {
    #[error(transparent)]
    ListProcesses(cluster::Error),
    #[error(transparent)]
    Kill(ServiceError<cluster::Error>),
    #[error(transparent)]
    Deployment(#[from] DeploymentError),
}

impl From<PodError> for Evidence {
    fn from(error: PodError) -> Evidence {
        Evidence::says(error.to_string())
    }
}

struct PodTermination {
    strike: Strike,
    removal: Option<PodRemoval>,
    /// The processes of each target before the fault.
    before: Vec<Vec<ProcessState>>,
    down_since_ns: Option<u64>,
    summary: String,
}

impl PodTermination {
    async fn live_processes(&self) -> Result<Vec<Vec<ProcessState>>, PodError> {
        let changes = self.strike.cluster_changes();
        let all = self.strike.processes().iter();
        let all = all.map(|(node, process)| changes.live_processes(node, process));
        try_join_all(all).await.map_err(PodError::ListProcesses)
    }

    /// Waits until `is_done` holds for the node, the earlier and the present processes of each target.
    async fn wait_for(
        &self,
        is_done: impl Fn(&str, &[ProcessState], &[ProcessState]) -> bool,
    ) -> Result<Vec<Vec<ProcessState>>, PodError> {
        loop {
            let now = self.live_processes().await?;
            let mut all = self.strike.processes().iter().zip(&self.before).zip(&now);
            if all.all(|(((node, _), before), now)| is_done(node, before, now)) {
                return Ok(now);
            }
            let followed = self.strike.deployment()?.check_pods_followed();
            followed.map_err(DeploymentError::Failed)?;
            sleep(POLL).await;
        }
    }

    async fn wait_for_restart(&self) -> Result<(), PodError> {
        let restarted = self.wait_for(|node, before, now| {
            !is_pod(&self.strike, node) || !now.is_empty() && !any_still_alive(before, now)
        });
        restarted.await.map(drop)
    }

    fn evidence(&self, states: &[Vec<ProcessState>], what: &str) -> Proof {
        let all = self.strike.processes().iter().zip(states);
        let all = all.map(|((node, name), states)| process_states_json(node, name, states));
        combine_service_results(all.map(Ok::<_, Infallible>), |done| {
            format!("{} {what}", describe_processes(done))
        })
    }

    /// Ends the targets, and returns a result for each: the name of a removed pod, or nothing.
    async fn end_targets(&self) -> Vec<Result<String, PodError>> {
        let strike = &self.strike;
        if let Some(removal) = self.removal {
            let remove = async |node| {
                let removed = strike.deployment()?.remove_pod(node, removal).await;
                Ok(removed.map_err(DeploymentError::Failed)?)
            };
            return join_all(strike.nodes().into_iter().map(remove)).await;
        }
        let kills = strike.processes().iter().map(async |(node, process)| {
            let (changes, is_ours) = (strike.cluster_changes(), !is_pod(strike, node));
            let killed = changes.terminate(node, process, SIGKILL, Duration::ZERO, is_ours);
            (killed.await.map(|_| String::new()))
                .map_err(|error| PodError::Kill(ServiceError::new(node, process, error)))
        });
        join_all(kills).await
    }
}

#[async_trait]
impl Injection for PodTermination {
    fn strike(&self) -> &Strike {
        &self.strike
    }

    fn step_timeout(&self) -> Duration {
        STEP_WITHIN
    }

    async fn install(&mut self) -> Proof {
        self.before = self.live_processes().await?;
        let mut targets = self.strike.processes().iter().zip(&self.before);
        if let Some(((node, process), _)) = targets.find(|(_, before)| before.is_empty()) {
            return Err(format!("{process} on {node} is not running").into());
        }
        let ended: Result<Vec<_>, _> = self.end_targets().await.into_iter().collect();
        let names = ended?.join(", ");
        self.wait_for(|_, before, now| !any_still_alive(before, now))
            .await?;
        self.down_since_ns = Some(self.strike.now());
        self.summary = match self.removal {
            None => "killed".to_owned(),
            Some(PodRemoval::Delete) => format!("exited at the deletion of {names}"),
            Some(PodRemoval::Evict) => format!("exited at the eviction of {names}"),
        };
        self.evidence(&self.before, &self.summary)
    }

    async fn verify(&mut self) -> Proof {
        let now = self.live_processes().await?;
        if self
            .before
            .iter()
            .zip(&now)
            .any(|(before, now)| any_still_alive(before, now))
        {
            Err("an old process is still running".to_owned().into())
        } else {
            self.evidence(&self.before, &self.summary)
        }
    }

    async fn hold(&mut self, _until_ns: Option<u64>) -> Proof {
        // This extends a derived time limit.
        self.strike
            .run
            .records()
            .get_mut(self.strike.id())
            .awaits_condition = true;
        let restarted = tokio::time::timeout(STEP_WITHIN, self.wait_for_restart());
        tokio::select! {
            // Healing reports a failure.
            _ = restarted => {}
            _ = self.strike.wait_until(None) => {}
        }
        Ok(Evidence::says(String::new()))
    }

    async fn heal(&mut self) -> Proof {
        let strike = &self.strike;
        for (node, process) in strike
            .processes()
            .iter()
            .filter(|it| !is_pod(strike, &it.0))
        {
            let restarted = strike.cluster_changes().restart(node, process).await;
            restarted.map_err(|error| ServiceError::new(node, process, error))?;
        }
        let Some(since_ns) = self.down_since_ns else {
            return Ok(Evidence::says("nothing was ended".to_owned()));
        };
        self.wait_for_restart().await?;
        let downtime_ns = strike.now() - since_ns;
        strike.annotate("downtime_ns", downtime_ns);
        let downtime = format!("down for {:.1} s", downtime_ns as f64 / 1e9);
        (strike.run).update_outcome(strike.id(), |it| it.evidence += &format!("; {downtime}"));
        Ok(Evidence::says(downtime))
    }

    async fn verify_healed(&mut self) -> Proof {
        let (now, system) = (self.live_processes().await?, self.strike.deployment()?);
        let ended = self.strike.processes().iter().zip(&now);
        for ((node, process), now) in ended.filter(|_| self.down_since_ns.is_some()) {
            if now.is_empty() && !system.may_exit(node, process) {
                self.strike.attribute_heal_failure_to_system();
                return Err(
                    format!("{process} on {node}: exited immediately after starting").into(),
                );
            }
        }
        self.evidence(&now, "running")
    }
}
