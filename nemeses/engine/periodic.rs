//! Faults with `every`. All occurrences share the fault's id and one outcome; each has its own pair
//! of history events.

use super::Nemesis;
use super::error::ClaimError;
use super::targeting::Claim;
use crate::evidence::Evidence;
use crate::ledger::{FaultOutcome, Step};
use crate::lifetime::Every;
use crate::plan::PlannedFault;
use crate::trigger::TriggerEvent;

/// The occurrences of a periodic fault so far.
#[derive(Default)]
struct Series {
    injected: Vec<FaultOutcome>,
    /// The number of occurrences whose target was absent or occupied.
    skipped: u64,
    last_skip_reason: Option<ClaimError>,
}

impl Nemesis {
    pub(super) async fn run_periodically(&self, id: u64, planned: &PlannedFault, every: Every) {
        let run = &self.run;
        let first_ns = match planned.trigger {
            Some(_)
                if self
                    .wait_until_fault_is_due(id, planned, planned.at_ns)
                    .await
                    .is_none() =>
            {
                return;
            }
            Some(_) => run.now(),
            None => match self.wait_for_planned_time(planned.at_ns).await {
                Some(at_ns) => at_ns,
                None => return,
            },
        };
        let (mut series, mut due_ns) = (Series::default(), first_ns);
        while every.count != Some(series.injected.len() as u64)
            && self.wait_for_occurrence(planned, first_ns, due_ns).await
        {
            if due_ns == first_ns {
                run.write_ledger(Some(id), Step::Asked, &Ok(Evidence::says(String::new())));
            }
            let has_time = series.injected.is_empty() || (self.has_time_for)(planned);
            if has_time && !self.run_occurrence(id, planned, &mut series).await {
                break;
            }
            let missed = run.now().saturating_sub(due_ns) / every.period_ns.max(1);
            due_ns += (missed + 1) * every.period_ns.max(1);
        }
        if let Some(why) = &series.last_skip_reason {
            let says = format!("skipped occurrences: {}; the last: {why}", series.skipped);
            run.write_ledger(Some(id), Step::NotLanded, &Err(Evidence::says(says)));
        }
        run.update_outcome(id, |outcome| series.summarize(planned, every, outcome));
    }

    /// Waits until an occurrence is due. Returns false if the run stops, or a phase heals the
    /// series, before that.
    async fn wait_for_occurrence(
        &self,
        planned: &PlannedFault,
        first_ns: u64,
        due_ns: u64,
    ) -> bool {
        let healed = async {
            let Some(name) = planned.started_by_phase() else {
                return std::future::pending().await;
            };
            let heal = TriggerEvent::PhaseHeal(name.clone());
            self.occurrences.wait_for_event(&heal, first_ns).await;
            let end = TriggerEvent::End(name.clone());
            // The step waits for an end, which the last occurrence may have had before it began.
            self.occurrences.record(end, self.run.now(), Vec::new());
        };
        tokio::select! {
            biased;
            () = healed => false,
            stopped = self.run.wait_until(Some(due_ns)) => !stopped,
        }
    }

    /// Injects and heals one occurrence, or skips it. Returns whether another may follow.
    async fn run_occurrence(&self, id: u64, planned: &PlannedFault, series: &mut Series) -> bool {
        let number = series.injected.len() as u64 + 1;
        let claim = Claim {
            attempt: number - 1 + series.skipped,
            ..Claim::immediate(&[])
        };
        let strike = match self.claim_target(id, planned, claim).await {
            Ok(strike) => strike,
            Err(why) => {
                series.skipped += 1;
                series.last_skip_reason = Some(why);
                return true;
            }
        };
        self.targets.annotate(id, "occurrence", number.into());
        self.run.update_outcome(id, |outcome| {
            (outcome.landed, outcome.end_ns) = (false, None);
        });
        self.inject_and_heal(planned, strike, None).await;
        let mut records = self.run.records();
        let record = records.get_mut(id);
        series.injected.push(record.outcome.clone());
        record.is_repeating |= record.outcome.landed;
        if record.outcome.healed {
            (record.since_ns, record.awaits_condition) = (None, false);
        }
        record.outcome.healed
    }
}

impl Series {
    /// Turns the outcome of the last occurrence into that of the series. Background maintenance
    /// needs one verified occurrence; any other fault needs all that were injected or asked for.
    fn summarize(&self, planned: &PlannedFault, every: Every, outcome: &mut FaultOutcome) {
        let Some(first) = self.injected.first() else {
            if let Some(why) = &self.last_skip_reason {
                outcome.evidence = format!("every occurrence was skipped: {why}");
            }
            return;
        };
        let injected = self.injected.len() as u64;
        let verified = self.injected.iter().filter(|one| one.landed).count() as u64;
        let asked = every.count.unwrap_or(injected);
        outcome.begin_ns = first.begin_ns;
        outcome.landed = verified == asked || (verified > 0 && planned.is_background());
        let mut targets = Vec::from_iter(self.injected.iter().map(|one| one.resolved.as_str()));
        targets.sort_unstable();
        targets.dedup();
        outcome.resolved = targets.join(" ");
        let detail = match self.injected.iter().rfind(|one| !one.landed) {
            _ if !outcome.healed => outcome.evidence.clone(),
            Some(failed) => format!("the last failure: {}", failed.evidence),
            None if injected < asked => "raise `time-limit`, or lower `repeat`".to_owned(),
            None => format!("the last: {}", outcome.evidence),
        };
        let skipped = match self.skipped {
            0 => String::new(),
            count => format!(", and {count} more skipped"),
        };
        outcome.evidence =
            format!("{verified} of {asked} occurrences were verified{skipped}; {detail}");
    }
}
