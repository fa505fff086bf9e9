//! State shared by all injections of a run: the clock, installed changes, active faults, the ledger
//! and each fault's outcome so far. Scheduling is in `engine.rs`.

use std::collections::BTreeSet;
use std::future::Future;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::access::ClusterAccess;
use crate::active_faults::ActiveFaults;
use crate::effect::Effect;
use crate::event::{NemesisEvent, Phase};
use crate::evidence::{Evidence, Proof};
use crate::installed::{ClusterChanges, Unhealed};
use crate::ledger::{Entry, FaultOutcome, Ledger, Step, success_and_evidence};
use crate::window::Window;

/// Returns the nanoseconds since the run began.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// A callback that receives each nemesis event, to record it in the history.
pub type OnEvent = Box<dyn Fn(&NemesisEvent) + Send + Sync>;

/// The state shared by all injections of a run.
pub(crate) struct RunState {
    pub(crate) installed: ClusterChanges,
    clock: Clock,
    stop: watch::Receiver<bool>,
    active: Mutex<ActiveFaults>,
    /// Notified whenever a fault begins, ends or releases its targets.
    pub(crate) ended: Notify,
    /// The nodes that membership faults are adding or removing. The mutex is held during each
    /// change, because systems allow only one at a time.
    pub(crate) membership: tokio::sync::Mutex<BTreeSet<String>>,
    records: Mutex<FaultRecords>,
    on_event: OnEvent,
}

/// The ledger, and the state of each planned fault.
pub(crate) struct FaultRecords {
    pub(crate) ledger: Ledger,
    pub(crate) faults: Vec<FaultRecord>,
}

/// The current state of one planned fault.
pub(crate) struct FaultRecord {
    name: &'static str,
    /// What the current injection has done so far.
    pub(crate) effects: Vec<quorum::Effect>,
    effect: Effect,
    /// Whether the fault acts only once, at its start.
    pub(crate) is_instant: bool,
    pub(crate) outcome: FaultOutcome,
    /// Whether the fault's `begin` event was reported and its `end` event was not.
    pub(crate) open: bool,
    /// When the fault's installation began.
    pub(crate) since_ns: Option<u64>,
    /// Why healing could not be verified.
    pub(crate) remains: Option<String>,
    /// Whether a healing failure is attributed to the system under test rather than the harness.
    pub(crate) blames_system: bool,
    /// Whether the fault's task has finished.
    pub(crate) over: bool,
    /// Set to end the fault's hold before its duration has passed.
    pub(crate) hold_is_over: watch::Sender<bool>,
    /// Whether the fault waits for its `until` condition, for a bounded time.
    pub(crate) awaits_condition: bool,
    pub(crate) takeover: Takeover,
    /// Whether an earlier occurrence was verified, after which the ledger omits routine steps.
    pub(crate) is_repeating: bool,
    /// When the fault is meant to begin, once it is due.
    pub(crate) window: Option<Window>,
}

/// The progress of a kill that lands inside a fault, and ends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takeover {
    None,
    /// The kill waits for the fault's recheck.
    Requested,
    /// The fault waits for the kill.
    Rechecked,
    /// The kill waits for the fault's healing.
    Killed,
}

impl FaultRecord {
    /// Creates the record of a fault that is not due yet.
    pub(crate) fn new(id: u64, name: &'static str, effect: Effect, target: String) -> FaultRecord {
        let outcome = FaultOutcome {
            id,
            fault: name.to_owned(),
            target,
            resolved: String::new(),
            begin_ns: None,
            end_ns: None,
            landed: false,
            healed: true,
            evidence: "the run ended before the fault was due".to_owned(),
        };
        FaultRecord {
            name,
            effect,
            is_instant: false,
            outcome,
            open: false,
            since_ns: None,
            remains: None,
            blames_system: false,
            over: false,
            hold_is_over: watch::Sender::default(),
            awaits_condition: false,
            takeover: Takeover::None,
            is_repeating: false,
            window: None,
            effects: Vec::new(),
        }
    }

    /// Whether the fault has done its work, and only waits to be healed.
    fn is_dormant(&self) -> bool {
        let is_held = self.open && self.outcome.end_ns.is_none();
        is_held && (self.is_instant || self.effects.iter().all(|it| it.until_ns.is_some()))
    }

    fn to_event(&self, phase: Phase, majority: bool) -> NemesisEvent {
        let outcome = &self.outcome;
        let target = if outcome.resolved.is_empty() {
            &outcome.target
        } else {
            &outcome.resolved
        };
        NemesisEvent {
            id: outcome.id,
            fault: self.name,
            effect: self.effect,
            phase,
            target: target.clone(),
            since_ns: self.since_ns.filter(|_| phase == Phase::Begin),
            majority,
            verified: outcome.landed,
        }
    }
}

impl FaultRecords {
    /// Whether a fault other than `id` that may disrupt the servers is in progress.
    pub(crate) fn has_other_disruptive_fault(&self, id: u64) -> bool {
        let mut others = self.faults.iter().filter(|record| record.outcome.id != id);
        others.any(|record| {
            let is_active = record.since_ns.is_some() && !record.over && !record.is_dormant();
            is_active && record.effect != Effect::Transparent
        })
    }

    /// When the last of these faults ended; `None` if one is in place, or none has begun.
    pub(crate) fn last_end_ns(&self, ids: &[u64]) -> Option<u64> {
        let outcomes = self.faults.iter().map(|record| &record.outcome);
        let begun = outcomes.filter(|it| ids.contains(&it.id) && it.begin_ns.is_some());
        let ends: Option<Vec<u64>> = begun.map(|it| it.end_ns).collect();
        ends?.into_iter().max()
    }

    /// The record of a fault; ids start at 1.
    pub(crate) fn get_mut(&mut self, id: u64) -> &mut FaultRecord {
        &mut self.faults[id as usize - 1]
    }
}

impl RunState {
    pub(crate) fn new(
        records: FaultRecords,
        active: ActiveFaults,
        access: Arc<dyn ClusterAccess>,
        clock: Clock,
        stop: watch::Receiver<bool>,
        on_event: OnEvent,
    ) -> RunState {
        // Probes of an earlier nemesis on the same cluster must not be counted as ours.
        let first_nonce = RandomState::new().build_hasher().finish();
        RunState {
            installed: ClusterChanges::new(access, first_nonce),
            clock,
            stop,
            active: Mutex::new(active),
            ended: Notify::new(),
            membership: tokio::sync::Mutex::default(),
            records: Mutex::new(records),
            on_event,
        }
    }

    pub(crate) fn now(&self) -> u64 {
        (self.clock)()
    }

    /// Waits until `at_ns` (indefinitely for `None`) or until the run is stopped. Returns whether
    /// it was stopped.
    pub(crate) async fn wait_until(&self, at_ns: Option<u64>) -> bool {
        let mut stop = self.stop.clone();
        let until = async {
            match at_ns {
                None => std::future::pending().await,
                Some(at_ns) => loop {
                    match at_ns.saturating_sub(self.now()) {
                        0 => break,
                        left => sleep(Duration::from_nanos(left)).await,
                    }
                },
            }
        };
        tokio::select! {
            biased;
            // The sender lives as long as the nemesis, so a closed channel also means that the run
            // is over.
            _ = stop.wait_for(|&stopped| stopped) => true,
            () = until => false,
        }
    }

    /// Runs one step with a timeout, and records it. Returns whether it succeeded.
    pub(crate) async fn run_step(
        &self,
        id: u64,
        step: Step,
        limit: Duration,
        future: impl Future<Output = Proof>,
    ) -> bool {
        let limit = limit + self.installed.access.reconnection_time();
        let proof = timeout(limit, future)
            .await
            .unwrap_or_else(|_| Err(Evidence::says(format!("timed out after {limit:?}"))));
        self.write_ledger(Some(id), step, &proof);
        let (ok, evidence) = success_and_evidence(&proof);
        // The outcome keeps the verification evidence, or the first failure.
        self.update_outcome(id, |outcome| match step {
            Step::Installed | Step::Verified => outcome.evidence.clone_from(&evidence.says),
            Step::Held if !ok && outcome.landed => outcome.evidence.clone_from(&evidence.says),
            Step::Healed | Step::VerifiedHealed if !ok => {
                outcome.evidence += &format!("; not healed: {}", evidence.says);
            }
            _ => {}
        });
        ok
    }

    /// Writes a step to the ledger; `id` is `None` for the final cleanup.
    pub(crate) fn write_ledger(&self, id: Option<u64>, step: Step, proof: &Proof) {
        let t = self.now();
        let (ok, evidence) = success_and_evidence(proof);
        let mut records = self.records();
        if ok && step != Step::Verified && id.is_some_and(|id| records.get_mut(id).is_repeating) {
            return;
        }
        let outcome = id.map(|id| records.get_mut(id).outcome.clone());
        let entry = Entry {
            t,
            id,
            fault: outcome.as_ref().map(|outcome| outcome.fault.clone()),
            target: outcome.as_ref().map(|outcome| outcome.target.clone()),
            resolved: outcome
                .map(|outcome| outcome.resolved)
                .filter(|text| !text.is_empty()),
            step,
            ok,
            says: evidence.says.clone(),
            facts: evidence.facts.clone(),
        };
        records.ledger.append_entry(&entry);
    }

    pub(crate) fn begin_fault(&self, id: u64) {
        let majority = self.active_faults().has_majority();
        self.emit_event(id, Phase::Begin, majority);
    }

    pub(crate) fn end_fault(&self, id: u64) {
        let majority = self.active_faults().unregister(id);
        self.emit_event(id, Phase::End, majority);
        self.ended.notify_waiters();
    }

    fn emit_event(&self, id: u64, phase: Phase, majority: bool) {
        let event = {
            let mut records = self.records();
            let record = records.get_mut(id);
            record.open = phase == Phase::Begin;
            record.to_event(phase, majority)
        };
        (self.on_event)(&event);
    }

    pub(crate) fn update_outcome(&self, id: u64, change: impl FnOnce(&mut FaultOutcome)) {
        change(&mut self.records().get_mut(id).outcome);
    }

    /// Marks faults without a healing failure as healed, and returns those whose `end` event was
    /// not reported yet.
    pub(crate) fn finalize_outcomes(&self) -> Vec<u64> {
        let now = self.now();
        let mut open = Vec::new();
        for record in &mut self.records().faults {
            record.outcome.healed = record.remains.is_none();
            if record.open {
                record.outcome.end_ns.get_or_insert(now);
                open.push(record.outcome.id);
            }
        }
        open
    }

    /// The faults that the harness undid but could not verify as healed.
    pub(crate) fn faults_not_verified_healed(&self) -> Vec<Unhealed> {
        let records = self.records();
        let ours = records.faults.iter().filter(|record| !record.blames_system);
        let remains = ours.filter_map(|record| {
            let FaultOutcome {
                id,
                fault,
                resolved,
                ..
            } = &record.outcome;
            let what = format!("fault {id} ({fault} {resolved}) was not verified as healed");
            Some(Unhealed {
                what,
                reason: record.remains.clone()?,
            })
        });
        remains.collect()
    }

    pub(crate) fn records(&self) -> MutexGuard<'_, FaultRecords> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn active_faults(&self) -> MutexGuard<'_, ActiveFaults> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
