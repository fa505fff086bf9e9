//! How the nemesis aims at the leader of an observed application, and waits for its successor.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::{Cluster, Tap};
use history::clock::Clock;
use nemeses::Effect;
use params::SECOND;

use crate::definitions::events::replicas;
use crate::definitions::suite::Cell;
use crate::run::observed::{ObservedLog, Trial};

/// A fault waits this long for the application to work, and two leases more.
const FAILOVER_WAIT_NS: u64 = 10 * SECOND;
/// A measured lease may be only a quick takeover between two jobs, while the lock of a job lasts much
/// longer. So the first fault that sees no takeover waits at least this long.
const FIRST_FAILOVER_WAIT_NS: u64 = 120 * SECOND;
const SAME_VICTIM_NS: u64 = 2 * SECOND;

pub(super) struct ApplicationTargets {
    pub log: ObservedLog,
    /// Whether its events are lines that patterns match, which include no renewals.
    is_matched: bool,
    /// Whether a line says which replica leads.
    has_claims: bool,
    /// Whether its lines are read promptly enough to count the replies between two of them.
    has_pattern: bool,
    /// What aims and times the faults instead, if the run holds a write.
    pub trial: Option<Trial>,
    shares_work: bool,
    /// A pause that is shorter than the lease costs most just before a renewal, so it must not follow one.
    aims_pauses: bool,
    /// For each fault of the plan, whether it hits the holder.
    hits_holder: Vec<bool>,
    taps: BTreeMap<String, Tap>,
    wait_ns_max: u64,
    time_limit: Option<Arc<AtomicU64>>,
    clock: Clock,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The holder that the latest fault on one has hit.
    victim: Option<String>,
    /// Where its pause was placed.
    aim: Option<String>,
    /// When the latest fault chose its victims.
    chosen_ns: u64,
    /// Whether a fault has waited for as long as it may.
    has_waited_in_vain: bool,
    /// When each fault began to wait for a failover.
    waiting_since_ns: BTreeMap<u64, u64>,
}

/// How much later the plan must run, so that its first fault does not pass between two jobs. A fault on the
/// holder has an aim of its own.
pub(super) fn delay_of_plan_ns(log: &ObservedLog, cell: &Cell) -> u64 {
    let timed = cell.nemesis.faults.iter();
    let timed = timed.filter(|fault| fault.trigger.is_none());
    let Some(first) = timed.min_by_key(|fault| fault.at_ns) else {
        return 0;
    };
    match first.for_ns {
        Some(for_ns) if cell.schedule.derives_time_limit && !first.needs_holder(&cell.roster()) => {
            log.delay_until_job_ns(first.at_ns, for_ns)
        }
        _ => 0,
    }
}

impl ApplicationTargets {
    pub fn new(
        log: ObservedLog,
        cell: &Cell,
        cluster: &Cluster,
        time_limit: &Arc<AtomicU64>,
        clock: Clock,
    ) -> ApplicationTargets {
        let roster = cell.roster();
        let faults = &cell.nemesis.faults;
        let lease_ns = cell.effective_timing().ttl_ns.unwrap_or(0);
        let mut taps = BTreeMap::new();
        let replicas = replicas(&cell.system, cell.cluster.nodes);
        for node in replicas.iter().filter_map(|name| cluster.node(name)) {
            if let Ok(tap) = cluster.network().tap(node.index()) {
                taps.insert(node.name().to_owned(), tap);
            }
        }
        let mut pauses = faults
            .iter()
            .filter(|fault| fault.effect() == Effect::Frozen);
        ApplicationTargets {
            trial: Trial::of(cell, &log, cluster, &taps),
            has_pattern: (cell.system.events()).is_some_and(|source| source.works.is_some()),
            log,
            is_matched: cell.system.matched_log().is_some(),
            has_claims: (cell.system.events()).is_some_and(|source| source.leads.is_some()),
            shares_work: cell.system.shares_work(&cell.system_params),
            aims_pauses: pauses
                .any(|pause| pause.awaits_failover || pause.for_ns.is_none_or(|ns| ns > lease_ns)),
            hits_holder: faults
                .iter()
                .map(|fault| fault.needs_holder(&roster))
                .collect(),
            taps,
            wait_ns_max: FAILOVER_WAIT_NS + 2 * lease_ns,
            time_limit: cell.schedule.derives_time_limit.then(|| time_limit.clone()),
            clock,
            state: Mutex::default(),
        }
    }

    /// Waits for the best moment to hit the holder, and returns it.
    pub async fn holder_at_write(&self, effect: Effect) -> Option<String> {
        let mut holder = self.log.holder();
        if let Some(trial) = &self.trial {
            holder = tokio::select! {
                victim = trial.victim() => victim.or(holder),
                never = self.keep_extending_time_limit() => match never {},
            };
        } else if !self.is_matched {
            self.log.next_active_holder().await?;
            if effect == Effect::Frozen {
                self.log.wait_until_renewal_due().await;
            }
            holder = self.log.holder();
        } else if self.aims_at(effect) {
            // The aim may take several intervals of work, which the plan did not foresee.
            let aiming = self.aim(effect);
            let (node, place) = tokio::select! {
                aimed = aiming => aimed.unzip(),
                never = self.keep_extending_time_limit() => match never {},
            };
            holder = node.or_else(|| self.log.holder());
            self.state().aim = place;
        } else if let Some(victim) = self.recent_victim() {
            holder = Some(victim);
        }
        self.state().victim.clone_from(&holder);
        self.note_choice();
        holder
    }

    /// The victim of a fault that has just begun. A second fault that comes with it hits the same replica,
    /// although another may have worked since.
    fn recent_victim(&self) -> Option<String> {
        let state = self.state();
        let is_recent = self.clock.now() < state.chosen_ns + SAME_VICTIM_NS;
        state.victim.clone().filter(|_| is_recent)
    }

    fn aims_at(&self, effect: Effect) -> bool {
        match effect {
            Effect::Frozen => self.aims_pauses,
            Effect::Ended { .. } | Effect::Cut => true,
            _ => false,
        }
    }

    /// The node to hit now, and the place in its work.
    async fn aim(&self, effect: Effect) -> Option<(String, String)> {
        let takes_turns = !self.has_claims && (self.shares_work || self.log.takes_turns().await);
        if takes_turns {
            return self.log.wait_until_within_job(&self.taps).await;
        } else if effect != Effect::Frozen || !self.has_pattern {
            return self.log.wait_until_within_job(&BTreeMap::new()).await;
        }
        let node = self.log.holder()?;
        let tap = self.taps.get(&node).cloned();
        let place = self.log.wait_for_check_of_lease(&node, tap).await?;
        Some((node, place))
    }

    async fn keep_extending_time_limit(&self) -> Infallible {
        loop {
            if let Some(limit) = &self.time_limit {
                let until_ns = (self.clock.now() + 2 * SECOND).next_multiple_of(SECOND);
                limit.fetch_max(until_ns, Ordering::Relaxed);
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Notes that a fault is about to begin. Only later work shows a takeover.
    pub fn note_choice(&self) {
        self.state().chosen_ns = self.clock.now();
    }

    /// Where the fault that has just been aimed is placed.
    pub fn take_aim(&self) -> Option<String> {
        self.state().aim.take()
    }

    pub async fn advance_pause(&self, node: &str) -> Option<Duration> {
        self.log.release_reply();
        self.log.run_time_until_next_pause(node).await
    }

    /// Whether the application may still resume its work during this fault, and has not.
    pub fn is_failover_undecided(&self, fault: u64) -> bool {
        let now_ns = self.clock.now();
        let mut state = self.state();
        let since_ns = *state.waiting_since_ns.entry(fault).or_insert(now_ns);
        let hits_holder = self.hits_holder.get(fault as usize - 1) == Some(&true);
        let victim = state.victim.as_deref().filter(|_| hits_holder);
        if self.log.is_working_without(victim, state.chosen_ns) {
            return false;
        }
        let mut wait_ns_max = self.wait_ns_max;
        if hits_holder && self.is_matched && !state.has_waited_in_vain {
            wait_ns_max = wait_ns_max.max(FIRST_FAILOVER_WAIT_NS);
        }
        let is_over = now_ns - since_ns >= wait_ns_max + self.log.work_interval().as_nanos() as u64;
        state.has_waited_in_vain |= is_over;
        !is_over
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
