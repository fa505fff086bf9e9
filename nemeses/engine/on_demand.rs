//! Faults that are added while the nemesis runs, as by `schism fault`.

use std::time::Duration;

use super::Nemesis;
use super::targeting::Claim;
use crate::evidence::Evidence;
use crate::faults::WAIT;
use crate::ledger::{FaultOutcome, Step};
use crate::plan::PlannedFault;
use crate::run::FaultRecord;

/// The interval between attempts to claim a target that is absent or occupied.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Nemesis {
    /// Registers a fault outside the plan, and returns its id for [`Nemesis::run_added`].
    pub fn add(&self, planned: &PlannedFault) -> u64 {
        let id = {
            let faults = &mut self.run.records().faults;
            let id = faults.len() as u64 + 1;
            let (name, effect) = (planned.fault.name(), planned.effect());
            faults.push(FaultRecord::new(id, name, effect, planned.target()));
            id
        };
        self.run.active_faults().describe(id, planned);
        id
    }

    /// Injects an added fault now, and heals it after its duration or at [`Nemesis::end`].
    pub async fn run_added(&self, id: u64, planned: &PlannedFault) {
        let run = &self.run;
        run.write_ledger(Some(id), Step::Asked, &Ok(Evidence::says(String::new())));
        let give_up_ns = run.now() + planned.params.duration_ns(WAIT.name);
        loop {
            match self.claim_target(id, planned, Claim::immediate(&[])).await {
                Ok(strike) => break self.inject_and_heal(planned, strike, None).await,
                Err(_) if run.now() < give_up_ns => tokio::time::sleep(POLL_INTERVAL).await,
                Err(error) => {
                    let reason = error.to_string();
                    run.update_outcome(id, |outcome| outcome.evidence.clone_from(&reason));
                    break run.write_ledger(
                        Some(id),
                        Step::NotLanded,
                        &Err(Evidence::says(reason)),
                    );
                }
            }
        }
        run.records().get_mut(id).over = true;
        run.ended.notify_waiters();
    }

    /// Whether every fault has ended and was healed.
    pub fn is_all_healed(&self) -> bool {
        let records = self.run.records();
        records.faults.iter().all(|it| it.over && it.outcome.healed)
    }

    /// Whether a fault may be acting without having reported its beginning yet.
    pub fn has_unreported_fault(&self) -> bool {
        let records = self.run.records();
        records.faults.iter().any(|it| !it.over && !it.open)
    }

    /// Waits until a fault's injection has been verified or has failed.
    pub async fn wait_until_injected(&self, id: u64) -> FaultOutcome {
        self.wait_for_faults(&[id], |record| record.open || record.over)
            .await;
        self.run.records().get_mut(id).outcome.clone()
    }

    /// Heals a fault now, and waits until that has been verified or has failed.
    pub async fn end(&self, id: u64) -> FaultOutcome {
        self.wait_until_injected(id).await;
        (self.run.records().get_mut(id).hold_is_over).send_replace(true);
        self.wait_for_faults(&[id], |record| record.over).await;
        self.run.records().get_mut(id).outcome.clone()
    }
}
