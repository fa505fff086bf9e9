//! The settings that a cell derives for versions 4 and 5 of the plan generator.

use cluster::actions::Action;
use nemeses::{DenseOptions, Effect, Fault, PlannedFault, RawFault};
use params::Params;
use params::SECOND;

use super::{Cell, default_params, needs_own_host};

/// The `version` of `random-faults` that draws dense plans.
pub(super) const DENSE: usize = 4;
/// The `version` whose dense plans also target clients.
pub const DENSE_WITH_CLIENTS: usize = 5;

/// The parameter that selects the calls which a disk fault affects.
const OPERATIONS: &str = "operations";

/// The shortest derived time limit.
const TIME_LIMIT_MIN_NS: u64 = 6 * SECOND;
/// With a derived time limit, new faults start for this long, and for at least two timeouts.
const FAULTS_FOR_NS: u64 = 10 * SECOND;

impl Cell {
    /// Makes the cell draw a dense plan. Its faults start at file calls if one of them needs the
    /// disk layer anyway.
    pub fn prepare_for_dense_plan(&mut self) {
        let mut options = DenseOptions {
            has_leader: true,
            may_extend: self.schedule.derives_time_limit,
            file_triggers: self
                .possible_faults()
                .any(|(fault, _)| uses_disk_layer(fault)),
            ..DenseOptions::default()
        };
        if !self.is_observed() {
            let functions = self.workload.functions(&self.workload_params);
            options.functions = functions.into_iter().map(|(name, _)| name).collect();
        }
        self.schedule.dense = Some(options);
        // A hold may well outlast so short a run, whatever `writes-per-hold` is.
        let handovers = self.workload_param("handovers");
        self.schedule.derives_handovers |=
            self.needs_lock_contention() && handovers.is_some_and(|times| times == "");
        if self.schedule.derives_time_limit {
            self.times.time_limit = TIME_LIMIT_MIN_NS.max(self.time_for_min_ok_ns());
            self.derive_fault_times_and_limit();
        }
    }

    /// Makes random plans, and [`Cell::can_draw`], use [`DENSE_WITH_CLIENTS`].
    pub fn include_clients_in_random_plans(&mut self) {
        self.schedule.generator = Some(DENSE_WITH_CLIENTS);
    }

    /// The targets from which a random plan draws; none for the fault's own list. Clients are
    /// targets if they hold locks, or if there are no links between servers to test.
    pub(super) fn random_targets(&self, fault: &'static Fault) -> Vec<String> {
        if self.schedule.generator != Some(DENSE_WITH_CLIENTS) || self.command.is_some() {
            return Vec::new();
        }
        let effect = fault.effect(&default_params(fault));
        let further: &[&str] = match effect {
            _ if !fault.requirements().is_empty() || needs_own_host(fault) => &[],
            Effect::Cut => &["hub", "waiter", "one of clients", "clients"],
            Effect::Impaired(_) => &["all-all", "waiter", "one of clients", "clients"],
            Effect::Frozen | Effect::Ended { exits: [_], .. } | Effect::ClockMoved { .. } => {
                &["holder", "waiter", "one of clients"]
            }
            _ => &[],
        };
        let own = fault.random_targets();
        let is_independent = self.schedule.has_independent_servers;
        let targets_clients = self.cluster.nodes == 1 || is_independent;
        let to_one_server =
            (is_independent && further.contains(&"clients")).then_some(&"clients-one");
        let further = further.iter().filter(|&target| {
            !own.contains(target) && (targets_clients || !target.ends_with("clients"))
        });
        let is_idle = |&target: &&str| {
            let raw = RawFault {
                at: "0s".to_owned(),
                fault: fault.name().to_owned(),
                target: Some(target.to_owned()),
                lasts: None,
                params: Default::default(),
            };
            is_independent
                && self
                    .plan_fault(fault, raw)
                    .is_ok_and(|it| self.has_idle_links(&it))
        };
        let all = own.iter().chain(further).chain(to_one_server).copied();
        all.filter(|target| self.has_holders() || !["holder", "waiter"].contains(target))
            .filter(|target| !is_idle(target))
            .map(str::to_owned)
            .collect()
    }

    /// Whether a fault is known to target only links that the system does not use.
    pub(super) fn has_idle_links(&self, fault: &PlannedFault) -> bool {
        self.schedule.has_independent_servers && fault.is_between_servers(&self.roster())
    }

    /// Makes the faults on syncs affect all calls, if the system is known not to sync.
    pub(super) fn widen_faults_on_absent_syncs(&mut self) {
        for planned in &mut self.nemesis.faults {
            if self.schedule.lacks_syncs && affects_only_syncs(planned.fault, &planned.params) {
                let all = Params::from_iter([(OPERATIONS.to_owned(), "all".into())]);
                planned.params = planned.params.merged(&all);
            }
        }
    }

    /// Raises a derived `settle` to the time for which TCP may back off after a drawn plan.
    pub(super) fn extend_settle_for_retransmissions(&mut self) {
        if self.schedule.dense.is_some() && self.schedule.derives_settle {
            self.times.settle = self
                .times
                .settle
                .max(self.retransmission_ns().next_multiple_of(SECOND));
        }
    }

    /// The time up to which a dense plan starts new faults.
    pub(super) fn dense_plan_end_ns(&self) -> u64 {
        let end_ns = self.times.time_limit.saturating_sub(self.post_heal_ns());
        if self.schedule.derives_time_limit {
            end_ns
                .max(FAULTS_FOR_NS)
                .max(2 * self.effective_timing().longest_ns())
        } else {
            end_ns
        }
    }
}

/// Whether a fault needs the layer that intercepts calls on the data directory.
pub fn uses_disk_layer(fault: &Fault) -> bool {
    let defaults = Params::resolve(&nemeses::declared(fault), []).unwrap_or_default();
    matches!(fault.action(&defaults), Some(Action::Disk(_)))
}

/// Whether a fault with these parameters leaves a system that does not sync untouched.
pub fn affects_only_syncs(fault: &Fault, params: &Params) -> bool {
    params
        .iter()
        .any(|(name, value)| name == OPERATIONS && value == "sync")
        && uses_disk_layer(fault)
}

#[cfg(test)]
mod tests {
    use params::SpecError;

    use super::*;
    use crate::definitions::suite::parse;

    fn parse_cell(rest: &str) -> Result<Cell, SpecError> {
        let text = format!("name = 's'\n[[cell]]\nid = 'a'\nsystem = 'etcd'\n{rest}");
        Ok(parse("s.toml", &text)?.cells.remove(0))
    }

    #[test]
    fn all_faults_are_those_that_apply_and_destroy_no_data() {
        let names = |nodes| {
            let rest = format!("workload = 'set'\nnodes = {nodes}\nrandom-faults.faults = 'all'");
            parse_cell(&rest).unwrap().nemesis.random_faults
        };
        let has = |nodes, name: &str| names(nodes).iter().any(|other| other == name);
        for name in ["cut", "remove-member", "transfer-leader"] {
            assert!(has(3, name) && !has(1, name), "{name}");
        }
        assert!(has(1, "power-loss") && has(1, "compact"));
        for name in ["wipe", "corrupt", "rollback", "machine-clock", "suspend"] {
            assert!(!has(3, name), "{name}");
        }
    }

    #[test]
    fn every_dense_plan_is_a_valid_suite_with_the_same_faults() {
        for rest in [
            "workload = 'lock'",
            "workload = 'watch'\nnodes = 1",
            "workload = 'register'\nnodes = 5\ntime-limit = '15s'",
        ] {
            let cell = parse_cell(&format!("{rest}\nrandom-faults.faults = 'all'")).unwrap();
            for seed in 0..40 {
                let drawn = cell.with_drawn_plan(seed).unwrap();
                let text = drawn.to_toml(seed, &[]);
                let stored = parse("s.toml", &text).unwrap_or_else(|why| panic!("{why}\n{text}"));
                assert_eq!(stored.cells[0].digest(), drawn.digest());
            }
        }
    }

    #[test]
    fn version_5_also_kills_holders_and_waiters_and_partitions_one_server_from_its_clients() {
        let targets = |rest: &str, fault: &str, version| {
            let random = format!("random-faults = {{ faults = ['{fault}'], version = {version} }}");
            let cell = parse_cell(&format!("{rest}\n{random}"))?;
            let plans = (0..40).map(|seed| cell.with_drawn_plan(seed).unwrap());
            let faults = plans.flat_map(|plan| plan.nemesis.faults);
            Ok::<_, SpecError>(Vec::from_iter(faults.map(|fault| fault.target())))
        };
        for (version, expected) in [(4, false), (5, true)] {
            let killed = targets("workload = 'lock'", "kill", version).unwrap();
            for target in ["holder", "waiter"] {
                assert_eq!(killed.iter().any(|it| it == target), expected, "{target}");
            }
            let cut = targets("workload = 'set'\nnodes = 1", "cut", version);
            assert_eq!(cut.is_ok(), expected);
        }
    }

    #[test]
    fn a_derived_settle_outlasts_the_partitions_of_a_dense_plan() {
        let drawn = |rest: &str, seed| {
            let random = "random-faults = { faults = ['cut'], version = 4 }";
            let cell = parse_cell(&format!("workload = 'set'\n{random}\n{rest}")).unwrap();
            cell.with_drawn_plan(seed).unwrap()
        };
        let cut_ns = |cell: &Cell| {
            cell.nemesis
                .faults
                .iter()
                .filter_map(|one| one.for_ns)
                .sum::<u64>()
        };
        let longest = (0..40)
            .max_by_key(|&seed| cut_ns(&drawn("", seed)))
            .unwrap();
        let cell = drawn("", longest);
        assert!(cell.times.settle > cut_ns(&cell) && cut_ns(&cell) > 15 * SECOND);
        assert_eq!(drawn("settle = '3s'", longest).times.settle, 3 * SECOND);
    }

    #[test]
    fn invalid_settings_of_a_dense_plan_are_refused() {
        for (random, expected) in [
            ("{ faults = 'every' }", "a list of faults, or \"all\""),
            (
                "{ faults = ['kill'], version = 4, rate = 9 }",
                "has no `rate`",
            ),
            ("{ faults = 'all', version = 2 }", "3 to 5"),
        ] {
            let error = parse_cell(&format!("random-faults = {random}")).unwrap_err();
            assert!(error.message.contains(expected), "{error}");
        }
    }
}
