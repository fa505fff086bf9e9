//! Injects faults by having the agent of each target node run an action, such as failing disk
//! calls.

use std::time::Duration;

use async_trait::async_trait;
use cluster::actions::{Action, ActionCall, Stage};
use futures_util::future::{join_all, try_join_all};
use serde_json::json;

use crate::deployment::DeploymentError;
use crate::effect::{ANY_EXIT, CRASH, Effect};
use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::installed::SIGKILL;
use crate::processes::{ServiceTermination, combine_service_results};
use crate::strike::Strike;

/// How long a service may take to exit after the last injected error.
pub(crate) const EXIT_GRACE: Duration = Duration::from_secs(1);

/// How long a server that was restarted on damaged data may take to become ready or to exit.
const START_GRACE: Duration = Duration::from_secs(15);

/// The state of the target services while an action is in effect.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum ServiceState {
    /// The services keep running, with this effect.
    Running(Effect),
    /// The services are paused with their whole node, including its agent.
    Suspended,
    /// The services may exit and log fatal errors, but not crash. Any that exited are restarted
    /// after healing.
    MayStop,
    /// Like `MayStop`, but the services get I/O errors and so may also crash.
    MayExit,
    /// Like `MayStop`, and other faults may pause or kill the services meanwhile.
    Stalled,
    /// The services are killed before the installation and restarted after healing.
    Down,
    /// The services are killed before the installation, and restarted on the damaged data once the
    /// damage is verified. They may then exit or crash, and if so are restarted after healing.
    OnDamagedData,
}

impl ServiceState {
    pub(crate) fn may_exit(self) -> bool {
        matches!(
            self,
            ServiceState::MayStop | ServiceState::MayExit | ServiceState::Stalled
        )
    }

    pub(crate) fn effect(self) -> Effect {
        match self {
            ServiceState::Running(effect) => effect,
            ServiceState::Suspended => Effect::Frozen,
            ServiceState::MayStop | ServiceState::Stalled => {
                Effect::Degraded { exits: &[ANY_EXIT] }
            }
            ServiceState::MayExit => Effect::Degraded {
                exits: &[ANY_EXIT, CRASH],
            },
            // Other exits are excused by the damaged data, not by the fault.
            ServiceState::OnDamagedData => Effect::Degraded {
                exits: &["signal 9"],
            },
            ServiceState::Down => Effect::Ended {
                exits: &["signal 9"],
                restarted: true,
            },
        }
    }
}

/// Why a node's action cannot be built.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum ActionError {
    /// The fault's specification rejected the parameters with this message.
    #[error("{0}")]
    Params(String),
    #[error(transparent)]
    Script(#[from] DeploymentError),
}

/// Why a stage of an action failed on a node.
#[derive(Debug, thiserror::Error)]
enum StageError {
    #[error(transparent)]
    Action(#[from] ActionError),
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
}

/// The injection of a fault that node agents carry out as an [`Action`].
pub(crate) struct ActionInjection {
    processes: ServiceTermination,
    services: ServiceState,
    lead: Duration,
    /// Each node's action, or the error in building it.
    actions: Vec<(String, Result<Action, ActionError>)>,
}

impl ActionInjection {
    pub(crate) fn new(
        strike: Strike,
        services: ServiceState,
        lead: Duration,
        action: impl Fn(&str) -> Result<Action, ActionError>,
    ) -> ActionInjection {
        let actions = strike
            .nodes()
            .into_iter()
            .map(|node| (node.to_owned(), action(node)))
            .collect();
        ActionInjection {
            processes: ServiceTermination::new(strike, true),
            services,
            lead,
            actions,
        }
    }

    /// The injection of a user-defined fault with this declared effect.
    pub(crate) fn for_script(strike: &Strike, effect: Effect) -> ActionInjection {
        let services = match effect {
            Effect::Degraded { exits: [_, ..] } => ServiceState::MayStop,
            effect => ServiceState::Running(effect),
        };
        let script = |node: &str| {
            let script = strike.deployment()?.script(strike.id(), node);
            Ok(script.map_err(DeploymentError::Failed)?)
        };
        ActionInjection::new(strike.clone(), services, Duration::ZERO, script)
    }

    /// Runs one stage of the action on all target nodes concurrently.
    async fn run_stage(&self, stage: Stage) -> Proof {
        let strike = self.strike();
        let reports = self.actions.iter().map(async |(node, action)| {
            let here = strike.processes().iter().filter(|(other, _)| other == node);
            let call = ActionCall {
                fault: strike.id(),
                stage,
                action: action.clone()?,
                services: here.map(|(_, service)| service.clone()).collect(),
                data_dir: strike
                    .deployment()
                    .ok()
                    .and_then(|system| system.data_dir(node)),
            };
            let report = strike
                .cluster_changes()
                .run_action_stage(node, call)
                .await?;
            Ok(json!({ "node": node, "summary": report.summary, "facts": report.facts }))
        });
        let reports: Vec<Result<_, StageError>> = join_all(reports).await;
        combine_service_results(reports, |done| {
            let lines = done.iter().map(|report| {
                ["node", "summary"]
                    .map(|field| report[field].as_str().unwrap_or_default())
                    .join(": ")
            });
            lines.collect::<Vec<_>>().join("; ")
        })
    }

    /// Whether the action is a user's command that nothing undoes.
    fn is_single_command(&self) -> bool {
        matches!(self.actions.first(), Some((_, Ok(Action::Script(script)))) if script.heal.is_none())
    }

    async fn set_system_errors_expected(&self, expected: bool) -> Result<(), DeploymentError> {
        let strike = self.strike();
        let system = strike.deployment()?;
        let nodes = self
            .actions
            .iter()
            .map(|(node, _)| system.expect_errors(strike.id(), node, expected));
        try_join_all(nodes)
            .await
            .map(drop)
            .map_err(DeploymentError::Failed)
    }

    /// Records on which nodes healing restored the damaged data; errors are no longer expected
    /// there.
    async fn record_restored_data(&self, healed: &Evidence) -> Result<(), DeploymentError> {
        let strike = self.strike();
        let mut restored = serde_json::Map::new();
        for ((node, _), report) in self
            .actions
            .iter()
            .zip(healed.facts.as_array().into_iter().flatten())
        {
            if report["facts"]["restored"] == true {
                strike
                    .deployment()?
                    .expect_errors(strike.id(), node, false)
                    .await
                    .map_err(DeploymentError::Failed)?;
                restored.insert(node.clone(), strike.now().into());
            } else if report["facts"]["outdated"] == true {
                strike.annotate("outdated", true);
            }
        }
        strike.annotate("restored_ns", restored);
        Ok(())
    }
}

#[async_trait]
impl Injection for ActionInjection {
    fn strike(&self) -> &Strike {
        &self.processes.strike
    }

    fn step_timeout(&self) -> Duration {
        let scripts = self.actions.iter().filter_map(|(_, action)| match action {
            Ok(Action::Script(script)) => Some(script.timeout),
            _ => None,
        });
        Duration::from_secs(60) + self.lead + scripts.max().unwrap_or_default()
    }

    async fn install(&mut self) -> Proof {
        if !self.lead.is_zero() {
            self.run_stage(Stage::Arm).await?;
            let due_ns = self.strike().now() + self.lead.as_nanos() as u64;
            if self.strike().wait_until(Some(due_ns)).await {
                return Err(Evidence::says(
                    "the run ended before the fault was due".to_owned(),
                ));
            }
        }
        if self.services.may_exit() {
            // A service that exits stays down until healing, so such a fault is never instant.
            self.set_system_errors_expected(true).await?;
        } else if self.is_single_command() && self.strike().is_endless {
            // Only `for` or `until` can say that the command's effect outlasts the command.
            self.strike().mark_instant();
        }
        if matches!(
            self.services,
            ServiceState::Down | ServiceState::OnDamagedData
        ) {
            self.processes.terminate(SIGKILL, Duration::ZERO).await?;
        }
        if self.services == ServiceState::OnDamagedData {
            self.set_system_errors_expected(true).await?;
            self.strike().mark_data_damaged();
            self.strike().annotate("damaged_ns", self.strike().now());
        }
        self.run_stage(Stage::Install).await
    }

    async fn verify(&mut self) -> Proof {
        let evidence = self.run_stage(Stage::Verify).await?;
        if self.services == ServiceState::Stalled {
            self.strike().allow_overlapping_faults();
        }
        let is_script = matches!(self.actions.first(), Some((_, Ok(Action::Script(_)))));
        if is_script && self.services == ServiceState::Running(Effect::Transparent) {
            self.strike().release_claim();
        }
        if self.services == ServiceState::OnDamagedData {
            self.processes.restart().await?;
        }
        Ok(evidence)
    }

    async fn recheck(&mut self) -> Proof {
        if self.services == ServiceState::Down {
            self.processes.verify_exited().await?;
        }
        self.run_stage(Stage::Recheck).await
    }

    async fn heal(&mut self) -> Proof {
        if self.services == ServiceState::OnDamagedData {
            // Healing restores the data only of servers that exited on it, so wait until each is
            // ready or has exited.
            let system = self.strike().deployment()?;
            let started = join_all(self.actions.iter().map(|(node, _)| system.wait_ready(node)));
            let _ = tokio::time::timeout(START_GRACE, started).await;
        }
        let mut evidence = self.run_stage(Stage::Heal).await?;
        if self.services == ServiceState::OnDamagedData {
            self.record_restored_data(&evidence).await?;
        }
        if self.services.may_exit() {
            tokio::time::sleep(EXIT_GRACE).await;
            if matches!(self.actions.first(), Some((_, Ok(Action::Disk(_)))))
                && self.services == ServiceState::MayExit
            {
                crate::disk::stop_unready_servers(self.strike()).await?;
            }
            self.set_system_errors_expected(false).await?;
        }
        if self.services == ServiceState::Stalled {
            self.processes.strike.forbid_overlapping_faults();
        }
        if !matches!(
            self.services,
            ServiceState::Running(_) | ServiceState::Suspended
        ) {
            evidence.says += &format!("; {}", self.processes.restart().await?.says);
        }
        Ok(evidence)
    }

    // A service that exits when it is restarted is a finding of the `crash` checker, and does not
    // count against healing.
    async fn verify_healed(&mut self) -> Proof {
        let mut actions = self.actions.iter();
        if actions.any(|(_, action)| matches!(action, Ok(Action::Script(_)))) {
            self.strike().attribute_heal_failure_to_system();
        }
        self.run_stage(Stage::VerifyHealed).await
    }
}
