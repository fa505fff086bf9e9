//! The coverage that a run of a cell needs in order to pass. The crate `policy` compares it with
//! the history.

use checkers::Situation;
use nemeses::{Effect, PlannedFault};
use policy::ASSUMED_ELECTION_NS;
use policy::{Exposure, FaultObligation, Obligations, OptionalFaults, Scenario};

use super::{Cell, CellWorkload, Expect};

impl Cell {
    /// The coverage that a run needs in order to pass. The random faults must have been drawn.
    pub fn obligations(&self) -> Obligations {
        let expected = self
            .checks
            .expect
            .as_ref()
            .map_or(&[][..], Expect::violations);
        let mut optional = self.checks.asserts.clone();
        optional.retain(|name| {
            self.checks.asserts_all
                && checkers::declaration(name).is_some_and(|declared| declared.optional)
                && !self.sets_checker_params(name)
                && !expected.contains(name)
        });
        let faults = (1..)
            .zip(&self.nemesis.faults)
            .map(|(id, fault)| FaultObligation {
                id,
                label: format!(
                    "{} {} {}",
                    fault.fault.name(),
                    fault.target(),
                    fault.start()
                ),
                for_ns: fault.for_ns,
                effective_ns: self.min_duration_ns(fault),
                permanent: fault.effect().stays(),
                scenario: self.required_scenario(fault),
            });
        Obligations {
            workload_ns: self.times.time_limit,
            faults: faults.collect(),
            handover: self.needs_lock_contention(),
            election_ns: self.timing().election_timeout_ns,
            optional,
        }
    }

    /// What decides whether a fault owes a scenario, once its target and duration are known.
    pub fn exposure(&self) -> Exposure {
        let mut exposure = Exposure::default();
        let silencing = (1..)
            .zip(&self.nemesis.faults)
            .filter(|(_, it)| it.effect().stops() && !it.is_flapping());
        exposure.silencing = silencing.map(|(id, _)| id).collect();
        let lease_ns = self
            .effective_timing()
            .ttl_ns
            .unwrap_or(ASSUMED_ELECTION_NS);
        exposure.lease_ns = self.needs_lock_contention().then_some(lease_ns);
        exposure.reading = self.reading_workloads();
        exposure
    }

    /// The workloads that read from the servers, and have an asserted checker of stale reads.
    fn reading_workloads(&self) -> Vec<String> {
        let mut all = self.workloads();
        let names = self.workload_names();
        let is_checked_by = |one: &CellWorkload, name: &str| {
            let is_first = one.name() == self.workload.name();
            match self.checks.custom_checkers.get(name) {
                Some(custom) => {
                    custom.model && (name == one.name() || is_first && !names.contains(&name))
                }
                None => {
                    checkers::needs(name, Situation::IsolatedRead)
                        && (one.workload.checkers(&one.params).contains(&name)
                            || is_first && self.checkers_of_no_workload().contains(&name))
                }
            }
        };
        all.retain(|one| {
            one.declaration().reads_servers
                && self.checks.asserts.iter().any(|it| is_checked_by(one, it))
        });
        all.iter().map(|one| one.name().to_owned()).collect()
    }

    /// Whether the plan may require a read of an isolated server, although its clients are free to
    /// avoid that server.
    pub fn may_avoid_isolated_read(&self) -> bool {
        let election_ns = self
            .timing()
            .election_timeout_ns
            .unwrap_or(ASSUMED_ELECTION_NS);
        let may_isolate = |it: &PlannedFault| {
            it.effect() == Effect::Cut
                && !it.is_flapping()
                && it.for_ns.is_none_or(|ns| ns > election_ns)
        };
        let reading = self.reading_workloads();
        let is_free = |one: &CellWorkload| {
            let mut params = one.params.iter();
            reading.iter().any(|name| name == one.name())
                && !params.any(|(name, value)| name == "route" && value == "fixed")
        };
        self.workloads().iter().any(is_free) && self.nemesis.faults.iter().any(may_isolate)
    }

    /// The faults that need not take effect, if there are any.
    pub fn optional_faults(&self) -> Option<OptionalFaults> {
        let optional = (1..)
            .zip(&self.nemesis.faults)
            .filter(|(_, fault)| fault.optional);
        let ids: Vec<u64> = optional.map(|(id, _)| id).collect();
        (!ids.is_empty()).then(|| OptionalFaults::new(ids))
    }

    /// How long a fault must last to count: the longest timeout that it is planned to exceed, or
    /// else half its duration.
    fn min_duration_ns(&self, fault: &PlannedFault) -> u64 {
        let timing = self.effective_timing();
        let roster = self.roster();
        let hits_client = fault.is_aimed_at_clients(&roster) || fault.needs_holder(&roster);
        let lease_ns = timing
            .ttl_ns
            .filter(|_| hits_client || fault.for_ns.is_some());
        let planned_ns = fault.for_ns.unwrap_or(u64::MAX);
        let election_ns = timing
            .election_timeout_ns
            .or(fault.for_ns.is_none().then_some(ASSUMED_ELECTION_NS));
        let timeouts = lease_ns.into_iter().chain(election_ns);
        timeouts
            .filter(|&ns| ns < planned_ns)
            .max()
            .unwrap_or(planned_ns / 2)
    }

    fn required_scenario(&self, fault: &PlannedFault) -> Option<Scenario> {
        // The requested lease shows what the fault is meant to do, whichever lease was granted.
        let timing = self.timing();
        let outlasts =
            |ns: Option<u64>| fault.for_ns.unwrap_or(u64::MAX) > ns.unwrap_or(ASSUMED_ELECTION_NS);
        if fault.silences_holder() && self.needs_lock_contention() && outlasts(timing.ttl_ns) {
            return Some(Scenario::Takeover);
        }
        (fault.isolates_server()
            && outlasts(timing.election_timeout_ns)
            && !self.reading_workloads().is_empty())
        .then_some(Scenario::IsolatedRead)
    }
}
