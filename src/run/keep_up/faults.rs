//! Serves `schism fault`, `heal` and `status` on a cluster that `schism up` keeps running.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{anyhow, bail, ensure};
use nemeses::{Nemesis, PlannedFault, Requirement};
use tokio::task::JoinSet;

use super::health::HealthCheck;
use crate::definitions::suite::{self, Cell, uses_disk_layer};
use crate::run::nemesis::to_report_outcome;
use crate::run::recording::SharedState;
use crate::run::up::control::{Reply, Request, Status};

/// Resolves the text of a fault for the cluster.
pub type FaultResolver = Box<dyn Fn(&str) -> Result<PlannedFault, params::SpecError>>;

pub(super) struct FaultControl<'a> {
    shared: &'a SharedState<'a>,
    health: &'a HealthCheck<'a>,
    nemesis: Arc<Nemesis>,
    resolve: FaultResolver,
    /// The cell with the faults that its nodes were prepared for.
    prepared: Cell,
    status: Status,
    tasks: Mutex<JoinSet<()>>,
}

impl<'a> FaultControl<'a> {
    /// `prepared` has the faults of `--allow`.
    pub fn new(
        health: &'a HealthCheck<'a>,
        prepared: Cell,
        shared: &'a SharedState<'a>,
        resolve: FaultResolver,
        status: Status,
    ) -> FaultControl<'a> {
        FaultControl {
            health,
            shared,
            nemesis: health.nemesis(),
            resolve,
            prepared,
            status,
            tasks: Mutex::default(),
        }
    }

    pub async fn answer(&self, request: Request) -> Reply {
        let outcomes = match &request {
            Request::Fault(text) => self.inject(text).await,
            Request::Heal(ids) => self.heal(ids.clone()).await,
            Request::Status => Ok(self.nemesis.outcomes()),
        };
        let faults = match outcomes {
            Ok(outcomes) => outcomes.into_iter().map(to_report_outcome).collect(),
            // The requesting command prints the message as it is.
            Err(why) => return Reply::Refused(why.to_string()),
        };
        if matches!(request, Request::Fault(_)) {
            return Reply::Faults {
                faults,
                violations: Vec::new(),
            };
        }
        let checked = self.health.check().await;
        let violations = self.health.violations();
        match (checked, request) {
            (Err(error), _) if violations.is_empty() => Reply::Failed(error.to_string()),
            (_, Request::Status) => Reply::Status(Box::new(Status {
                leader: self.shared.state.leaders.leader(),
                faults,
                violations,
                ..self.status.clone()
            })),
            _ => Reply::Faults { faults, violations },
        }
    }

    async fn inject(&self, text: &str) -> anyhow::Result<Vec<nemeses::FaultOutcome>> {
        let planned =
            (self.resolve)(text).map_err(|error| anyhow!(suite::render(&error, false)))?;
        self.check_prepared(&planned)?;
        let nemesis = self.nemesis.clone();
        let id = self.nemesis.add(&planned);
        self.shared.system.add_to_plan(planned.clone());
        let lifecycle = async move { nemesis.run_added(id, &planned).await };
        (self.tasks.lock().unwrap_or_else(PoisonError::into_inner)).spawn(lifecycle);
        let outcome = self.nemesis.wait_until_injected(id).await;
        // A test must not go on beside a fault that it believes to have failed.
        Ok(vec![if outcome.landed {
            outcome
        } else {
            self.nemesis.end(id).await
        }])
    }

    /// Refuses a fault that needs something that only a starting cluster can get.
    fn check_prepared(&self, planned: &PlannedFault) -> anyhow::Result<()> {
        let fault = planned.fault;
        let prepared = &self.prepared;
        let is_allowed =
            (prepared.nemesis.faults.iter()).any(|other| other.fault.name() == fault.name());
        let in_containers = matches!(prepared.cluster.backend, cluster::Backend::Containers(_));
        let needs_preparation = uses_disk_layer(fault)
            || fault.damages_data()
            || fault.requirements().contains(&Requirement::Spare)
            || in_containers && fault.action(&planned.params).is_some()
            || in_containers && matches!(planned.effect(), nemeses::Effect::ClockMoved { .. });
        ensure!(
            is_allowed || !needs_preparation,
            "error: the nodes were not prepared for `{0}`: start the cluster with `--allow {0}`",
            fault.name()
        );
        Ok(())
    }

    async fn heal(&self, mut ids: Vec<u64>) -> anyhow::Result<Vec<nemeses::FaultOutcome>> {
        let all = self.nemesis.outcomes();
        if let Some(id) = ids.iter().find(|&&id| all.iter().all(|it| it.id != id)) {
            bail!("error: there is no fault {id}: `schism status` lists them");
        }
        if ids.is_empty() {
            ids.extend(all.iter().filter(|it| !it.healed).map(|it| it.id));
        }
        let ends = ids.into_iter().map(|id| self.nemesis.end(id));
        Ok(futures_util::future::join_all(ends).await)
    }

    /// Heals everything, and describes what remains.
    pub async fn finish(&self) -> anyhow::Result<()> {
        let ids = self.nemesis.outcomes().into_iter().map(|it| it.id);
        futures_util::future::join_all(ids.map(|id| self.nemesis.end(id))).await;
        let unhealed = self.nemesis.heal_all().await.into_iter();
        let unhealed = Vec::from_iter(unhealed.map(|it| format!("{}: {}", it.what, it.reason)));
        ensure!(unhealed.is_empty(), unhealed.join("; "));
        Ok(())
    }
}
