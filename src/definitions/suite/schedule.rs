//! The timing of a run: derived fault times, random faults, handovers and the time limit.
//!
//! Derived times follow the lease. A system may grant a longer one than requested, so a run derives
//! them again after the first grant.

use nemeses::{Choices, DenseOptions, Plan, PlannedFault, Timing};
use params::SECOND;
use params::{Params, exact_ns, format_ns};
use random::Seed;
use serde::{Deserialize, Serialize};

use super::Cell;
use super::lifetime::derived_duration_ns;
use super::scaled::ScaledTimes;

/// How long the workload runs before a fault that has no `at`.
pub const WARM_UP_NS: u64 = 2 * SECOND;
/// How long a standby of an observed application may take to notice a free lock and start working.
const APPLICATION_TAKEOVER_NS: u64 = 5 * SECOND;

/// A seed for a cell that has none. It fits in the 53 bits of a JSON number.
pub fn fresh_seed() -> u64 {
    Seed::fresh().number() >> 11
}

/// Which times of a cell are derived, and the settings that they are derived from.
#[derive(Debug, Clone, Default)]
pub struct Schedule {
    /// Whether the time limit is derived from the faults.
    pub derives_time_limit: bool,
    /// Ends the workload this long after the last fault has really ended, in place of the derived
    /// time limit. A run goes on by itself while the cluster has not recovered.
    pub(crate) tail_ns: Option<u64>,
    /// Whether `op-timeout` is derived from the faults.
    pub derives_op_timeout: bool,
    pub(super) derives_handovers: bool,
    pub(super) derives_settle: bool,
    /// Which times of each listed fault are derived. Cleared when the random faults are drawn.
    pub(super) faults: Vec<DerivedTimes>,
    /// Whether `random-faults` has `faults = "all"`, which an attached cluster narrows.
    pub draws_all_faults: bool,
    /// The `version` of `random-faults`.
    pub(super) generator: Option<usize>,
    /// Whether a search has found that the servers send each other nothing.
    pub(crate) has_independent_servers: bool,
    /// Whether a search has found that the servers do not sync their data.
    pub(crate) lacks_syncs: bool,
    pub(crate) profiling: Option<Profiling>,
    /// How long the system took to become ready at the start of the run.
    pub(crate) first_start_ns: u64,
    /// The options of a dense plan, which also shortens the time after its faults.
    pub dense: Option<DenseOptions>,
    /// The `rate` of `random-faults`.
    pub(super) rate: Option<u64>,
    /// The cell's `fault-jitter`. Cleared when it is applied.
    pub(super) jitter_ns: u64,
    /// How long the workload takes to get going, by which a search delays the whole plan. Cleared
    /// when it is applied.
    pub(crate) startup_ns: u64,
    granted_ttl_ns: Option<u64>,
    /// How long the cell's command takes without faults, once that is known.
    command_ns: u64,
}

/// Which times of a fault are derived.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct DerivedTimes {
    pub(super) start: bool,
    pub(super) duration: bool,
    pub(super) scaled: ScaledTimes,
}

/// What a search learns from a run about its Go programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profiling {
    /// Which nodes run one. No process is changed.
    FindPrograms,
    CountCalls,
}

impl Cell {
    /// The cell with its derived times fitted to the lease that the system granted.
    pub fn with_granted_ttl(&self, ttl_ns: u64) -> Cell {
        let mut cell = self.clone();
        if Some(ttl_ns) > self.timing().ttl_ns {
            // A client may report what is left of the lease; rounding keeps plans reproducible.
            cell.schedule.granted_ttl_ns = Some(ttl_ns.min(3600 * SECOND).next_multiple_of(SECOND));
            cell.derive_fault_times_and_limit();
        }
        cell
    }

    /// The cell with its derived times fitted to how long its command takes without faults.
    pub fn with_command_duration(&self, ns: u64) -> Cell {
        let mut cell = self.clone();
        // A fixed time limit may have no room for longer faults.
        if cell.schedule.derives_time_limit {
            cell.schedule.command_ns = ns.next_multiple_of(SECOND);
            cell.derive_fault_times_and_limit();
        }
        cell
    }

    /// The cell with its jitter applied and its random faults drawn from the seed, sorted by start
    /// time.
    pub fn with_drawn_plan(&self, seed: u64) -> Result<Cell, nemeses::Error> {
        let mut cell = self.clone();
        let jitter_ms = std::mem::take(&mut cell.schedule.jitter_ns) / 1_000_000;
        let delay_ns = Seed::new(seed).dice("jitter").below(jitter_ms + 1) * 1_000_000;
        for fault in &mut cell.nemesis.faults {
            fault.at_ns += delay_ns;
        }
        cell.nemesis.faults.extend(self.random_plan(seed)?);
        cell.widen_faults_on_absent_syncs();
        let startup_ns = std::mem::take(&mut cell.schedule.startup_ns);
        for fault in &mut cell.nemesis.faults {
            fault.at_ns += startup_ns;
        }
        cell.times.time_limit += startup_ns;
        cell.nemesis.faults.sort_by_key(|planned| planned.at_ns);
        cell.nemesis.random_faults.clear();
        cell.schedule.faults.clear();
        cell.derive_fault_times_and_limit();
        cell.shorten_op_timeout();
        cell.extend_settle_for_retransmissions();
        if std::mem::take(&mut cell.schedule.derives_handovers) {
            if cell.schedule.dense.is_some() && cell.schedule.derives_time_limit {
                // Leave time for the handover after the faults.
                cell.times.time_limit += cell.handover_ns().next_multiple_of(SECOND);
            }
            cell.set_workload_param("handovers", cell.lock_release_times());
        }
        Ok(cell)
    }

    /// The cell's timing, with the lease replaced by the longest time until an abandoned lock is
    /// free.
    pub fn effective_timing(&self) -> Timing {
        let mut timing = self.timing();
        timing.ttl_ns = self.lease_ns(&timing).map(|ns| self.expiry_ns(ns));
        timing
    }

    fn expiry_ns(&self, lease_ns: u64) -> u64 {
        let slack = self.system.lease_slack(&self.system_params);
        (lease_ns as f64 * slack.expiry_factor) as u64 + slack.lock_delay_ns
    }

    /// How long the workload must go on after a fault is healed, if the time limit is derived.
    pub fn post_heal_ns(&self) -> u64 {
        if self.schedule.dense.is_some() {
            // The workload goes on by itself for as long as a unit is stalled.
            return SECOND;
        }
        (5 * SECOND).max(2 * self.system_timing().election_timeout.unwrap_or(0))
    }

    /// How long the workload must go on after a fault begins, if the time limit is derived.
    pub fn duration_and_recovery_ns(&self, fault: &PlannedFault) -> u64 {
        self.expected_duration_ns(fault) + self.post_heal_ns()
    }

    /// The longest delay of the triggers of the faults that the plan lists after this one.
    pub fn delay_after_ns(&self, fault: u64) -> u64 {
        let later = self.nemesis.faults.iter().skip(fault as usize);
        let delays = later.filter_map(|fault| Some(fault.trigger.as_ref()?.delay_ns));
        delays.max().unwrap_or(0)
    }

    pub(super) fn derive_fault_times_and_limit(&mut self) {
        let duration_ns = self.default_fault_duration_ns();
        let mut previous_end_ns = 0;
        let timing = self.effective_timing();
        for (fault, derived) in self.nemesis.faults.iter_mut().zip(&self.schedule.faults) {
            derived.scaled.apply(fault, &timing);
            if derived.start {
                fault.at_ns = previous_end_ns + WARM_UP_NS;
            }
            if derived.duration {
                fault.for_ns = fault
                    .for_ns
                    .and(Some(derived_duration_ns(fault, duration_ns)));
            }
            if fault.trigger.is_none() && fault.every.is_none() {
                let for_ns = fault.for_ns.unwrap_or(duration_ns);
                let for_ns = fault
                    .until
                    .as_ref()
                    .map_or(for_ns, |_| for_ns.min(duration_ns));
                previous_end_ns = fault.at_ns + fault.overhead_ns() + for_ns;
            }
        }
        if self.schedule.derives_time_limit {
            let ends = self
                .nemesis
                .faults
                .iter()
                .map(|fault| self.time_needed_ns(fault));
            // Triggers are given time to fire one after another, after the last timed fault.
            let waits = self
                .nemesis
                .faults
                .iter()
                .filter(|fault| !fault.optional && fault.started_by_phase().is_none())
                .filter_map(|fault| Some(fault.trigger.as_ref()?.delay_ns + duration_ns));
            self.times.time_limit = (ends.max().unwrap_or(0) + waits.sum::<u64>())
                .max(self.times.time_limit)
                .next_multiple_of(SECOND);
        }
    }

    /// Warnings about a plan that is valid, but whose faults may have no effect.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        // A scenario chooses its durations on purpose.
        let mut names = self
            .nemesis
            .faults
            .iter()
            .filter_map(|it| it.name.as_deref());
        if !self.nemesis.faults.is_empty()
            && self.tapped_clients().is_empty()
            && names.all(|name| super::scenarios::scenario_of_fault(name).is_none())
            && let Ok(plan) = Plan::new(
                self.roster(),
                0,
                self.nemesis.faults.clone(),
                self.nemesis.max_harmed,
            )
        {
            warnings.extend(plan.notes(&self.effective_timing()));
        }
        for planned in &self.nemesis.faults {
            if planned
                .for_ns
                .is_some_and(|for_ns| planned.at_ns + for_ns > self.times.time_limit)
                && planned.until.is_none()
                && !planned.optional
            {
                let name = planned.fault.name();
                let at = format_ns(planned.at_ns);
                warnings.push(format!("the {name} at {at} outlasts the time limit"));
            }
        }
        warnings
    }

    fn lease_ns(&self, timing: &Timing) -> Option<u64> {
        timing.ttl_ns.max(self.schedule.granted_ttl_ns)
    }

    /// The default duration of a fault: long enough for an election, and for a lease to expire and
    /// another client to acquire the lock, or for a whole execution of the command after that.
    pub(crate) fn default_fault_duration_ns(&self) -> u64 {
        let timing = self.timing();
        let takeover_ns = self.lease_ns(&timing).map(|lease_ns| {
            let expiry_ns = self.expiry_ns(lease_ns);
            if self.is_observed() {
                return expiry_ns + lease_ns.max(APPLICATION_TAKEOVER_NS);
            }
            let ns = |name| {
                self.workload_param(name)
                    .map_or(0, |_| self.workload_params.duration_ns(name))
            };
            expiry_ns + lease_ns.max(2 * ns("backoff") + ns("check-to-write-pause"))
        });
        // A script is about its clients, which need no election.
        if let Some(ns) = takeover_ns.filter(|_| self.is_scripted()) {
            return ns;
        }
        (2 * timing.longest_ns()).max(takeover_ns.unwrap_or(0)) + 2 * self.schedule.command_ns
    }

    /// How long a released lock may take to reach another client.
    fn handover_ns(&self) -> u64 {
        3 * self.workload_params.duration_ns("backoff")
    }

    /// The times at which locks are released, once before the faults and once after them, if there
    /// is time.
    fn lock_release_times(&self) -> String {
        let takes_ns = self.handover_ns();
        let first_ns = self
            .nemesis
            .faults
            .first()
            .map_or(self.times.time_limit, |fault| fault.at_ns);
        let early_ns = (first_ns / 4).min(SECOND / 2);
        let early = (early_ns + takes_ns <= first_ns).then_some(early_ns);
        let end_ns = |fault: &PlannedFault| {
            fault.at_ns
                + fault
                    .for_ns
                    .unwrap_or_else(|| self.default_fault_duration_ns())
        };
        let late = if self.has_fault_with_unplanned_end() {
            Some("after-faults".to_owned())
        } else {
            let ends = self.nemesis.faults.iter().map(end_ns);
            let late = ends.max().map(|ns| ns + workloads::HANDOVER_DELAY_NS);
            late.filter(|late_ns| late_ns + takes_ns <= self.times.time_limit)
                .map(exact_ns)
        };
        let times: Vec<String> = early.map(exact_ns).into_iter().chain(late).collect();
        if times.is_empty() {
            exact_ns(early_ns)
        } else {
            times.join(",")
        }
    }

    /// Whether only the run shows when some fault ends for the last time. An optional fault may
    /// never begin.
    fn has_fault_with_unplanned_end(&self) -> bool {
        self.nemesis.faults.iter().any(|fault| {
            !fault.optional
                && (fault.until.is_some() || fault.trigger.is_some() || fault.every.is_some())
        })
    }

    fn random_plan(&self, seed: u64) -> Result<Vec<PlannedFault>, nemeses::Error> {
        if self.nemesis.random_faults.is_empty() {
            return Ok(Vec::new());
        }
        let names = self.nemesis.random_faults.iter();
        let faults: Vec<_> = names
            .filter_map(|name| self.find_fault(name))
            .map(|fault| (fault, self.random_targets(fault)))
            .collect();
        let choices = |until_ns: u64| Choices {
            faults: faults.clone(),
            holders: self.has_holders(),
            from_ns: WARM_UP_NS.min(until_ns / 10),
            until_ns,
            max_harmed: self.nemesis.max_harmed,
        };
        let roster = self.roster();
        let timing = self.effective_timing();
        let stream = Seed::new(seed).part("plan").number();
        if let Some(options) = &self.schedule.dense {
            let choices = Choices {
                from_ns: SECOND.min(self.times.time_limit / 4),
                ..choices(self.dense_plan_end_ns())
            };
            return nemeses::dense_plan(stream, &choices, options, &roster, &timing);
        }
        let every_ns = self.schedule.rate.map(|rate| 60 * SECOND / rate);
        let mut until_ns = self.times.time_limit;
        if self.schedule.derives_time_limit {
            // A derived limit has time for each kind of fault.
            let each_ns = every_ns.unwrap_or(3 * timing.longest_ns());
            let mut all_ns = WARM_UP_NS + 3 * timing.longest_ns();
            for &(fault, _) in &faults {
                let defaults = Params::resolve(&nemeses::declared(fault), []).unwrap_or_default();
                all_ns += each_ns + 2 * fault.overhead(&defaults).as_nanos() as u64;
            }
            until_ns = until_ns
                .max(all_ns)
                .max(WARM_UP_NS + 6 * timing.longest_ns());
        }
        nemeses::sparse_plan(stream, &choices(until_ns), every_ns, &roster, &timing)
    }
}
