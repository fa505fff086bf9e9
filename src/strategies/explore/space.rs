//! Everything that the trials of a search may vary, and the step from their settings to a cell
//! that can run.

use std::collections::BTreeSet;

use nemeses::{Effect, Fault, PlannedFault};
use params::{Params, exact_ns};
use toml::{Table, Value};

use super::record::{FAULT_FEATURE, Search};
use crate::definitions::suite::default_params;
use crate::definitions::suite::scenarios::{
    ANY, Choices, Expansion, Need, Scenario, alternate_families,
};
use crate::definitions::suite::settings::changed_settings;
use crate::definitions::suite::{self, Cell, CellSpec, FaultEntry, StoredPlan};
use crate::strategies::placement::Hosts;
use crate::strategies::workload_choice::{COVERAGE, WorkloadChoice};
use support::error::error_text;

/// The faults that can end a plan with a failover. A killed holder cannot write late, so it adds no
/// anomaly of its own.
const FAILOVER_FAULTS: [&str; 3] = ["kill", "cut", "freeze"];
const AFTER_FAILOVER_NS: u64 = 1_000_000_000;

/// The functions of a lock, of a holder, and of the program that observes the servers.
const LIBRARY_FUNCTIONS: [&str; 11] = [
    "acquire",
    "renew",
    "release",
    "wait",
    "put",
    "get",
    "status",
    "replica-state",
    "check-access",
    "delete-prefix",
    "fill",
];

/// The names that the flags of a search select or skip.
pub struct Selection {
    pub workload: Vec<String>,
    pub skip_workload: Vec<String>,
    pub fault: Vec<String>,
    pub skip_fault: Vec<String>,
    pub scenario: Vec<String>,
}

pub struct Space {
    /// A cell with the system, the backend and the known violations of all trials.
    pub base: Cell,
    /// The value of the key `system`.
    pub system: String,
    pub hosts: Hosts,
    /// The functions that the client supports.
    pub functions: Vec<String>,
    /// The system's version; empty if its programs are on other hosts.
    pub version: String,
    pub workloads: Vec<WorkloadChoice>,
    pub faults: Vec<&'static Fault>,
    pub scenarios: Vec<Scenario>,
    /// The first trials of scenarios, by their index.
    pub opening: Vec<(usize, Side)>,
    /// The functions to park, in the order of their trials; `None` before the profile.
    pub function_groups: Option<Vec<FunctionGroup>>,
    pub affected: Vec<crate::strategies::affects::Affected>,
    pub nodes: Vec<usize>,
    /// Whether the system reports a leader.
    pub has_leader: bool,
    /// Whether the servers send each other nothing.
    pub has_independent_servers: bool,
    /// Whether the servers do not sync their data.
    pub lacks_syncs: bool,
    /// How long a new client takes to complete its first operation, in whole seconds.
    pub startup_ns: u64,
    /// The faults that apply to the system, but that this host cannot inject.
    pub refused_faults: Vec<String>,
    /// Whether faults can start at calls on the data directory.
    pub has_disk_layer: bool,
    /// The dotted keys of the parameters that the user has set.
    pub pinned: Vec<String>,
    /// The system parameters of `--control`.
    pub control: Params,
}

/// The functions that one trial parks.
pub struct FunctionGroup {
    pub scenario: String,
    /// The index of the workload whose profile has them.
    pub workload: usize,
    pub functions: Vec<String>,
}

/// Which workloads a trial has. Those with leases wait long for a reply, and all workloads share that
/// timeout, so they cannot run beside the others while a server is unresponsive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Both,
    WithoutLeases,
    WithLeases,
}

impl Space {
    /// Whether the system is a lock library: its client offers locks, and nothing else.
    pub fn is_library(&self) -> bool {
        let functions = || self.functions.iter().map(String::as_str);
        !self.base.is_observed()
            && functions().any(|it| it == "acquire")
            && functions().all(|it| LIBRARY_FUNCTIONS.contains(&it))
    }

    /// Resolves a cell as a suite would, and puts it on the search's backend.
    pub fn resolve(&self, spec: &CellSpec) -> anyhow::Result<Cell> {
        self.complete(spec.resolve(&self.base.suite, "trial", &self.base.system)?)
    }

    /// Resolves the text of a run's `plan.toml`.
    pub fn resolve_plan(&self, plan: &str) -> anyhow::Result<Cell> {
        self.resolve_stored(StoredPlan::parse(plan)?)
    }

    pub(super) fn resolve_stored(&self, plan: StoredPlan) -> anyhow::Result<Cell> {
        self.complete(plan.resolve(&self.base.suite, &self.base.system)?)
    }

    /// Adds what all cells of the search share.
    fn complete(&self, mut cell: Cell) -> anyhow::Result<Cell> {
        cell.times.start_within = self.base.times.start_within;
        cell.checks.known = self.base.checks.known.clone();
        cell.include_clients_in_random_plans();
        cell.schedule.has_independent_servers = self.has_independent_servers;
        self.hosts.place(&mut cell, &self.base)?;
        Ok(cell)
    }

    /// Ends the plan of an observed application with a fault on the holder, unless it has one. A
    /// pass requires a failover, which also shows that the earlier faults have left one possible.
    pub(super) fn with_failover(&self, cell: Cell) -> anyhow::Result<Cell> {
        let roster = cell.roster();
        let stops_holder = |fault: &PlannedFault| {
            let is_on_leader = fault.needs_leader(&roster) && fault.effect().hits_programs();
            (fault.silences_holder() || fault.target() == "leader" && is_on_leader)
                && fault.effect().stops()
                && fault.trigger.is_none()
                && fault
                    .for_ns
                    .is_none_or(|ns| Some(ns) > cell.effective_timing().ttl_ns)
        };
        let mut usable = FAILOVER_FAULTS.iter();
        let fault = usable.find(|&&name| self.faults.iter().any(|it| it.name() == name));
        let is_needed = cell.is_observed()
            && cell.cluster.nodes > 1
            && !cell.nemesis.faults.iter().any(stops_holder);
        let Some(&fault) = fault.filter(|_| is_needed) else {
            return Ok(cell);
        };
        // The stored form of a plan has every derived time, so the new fault cannot move the drawn ones.
        let mut plan = StoredPlan::parse(&cell.to_toml(cell.seed.unwrap_or(0), &[]))?;
        let at_ns = cell.times.time_limit;
        let for_ns = cell.default_fault_duration_ns();
        let failover = FaultEntry::new(fault, "holder")
            .starting_at(exact_ns(at_ns))
            .lasting(exact_ns(for_ns));
        plan.append_fault(failover, at_ns + for_ns + AFTER_FAILOVER_NS);
        self.resolve_stored(plan)
    }

    /// The settings of each workload with each number of servers, the largest first.
    fn plain_specs(&self) -> Vec<CellSpec> {
        let mut specs = Vec::new();
        for &nodes in self.nodes.iter().rev() {
            for choice in &self.workloads {
                specs.push(CellSpec {
                    nodes: Some(nodes),
                    ..choice.fixed.clone()
                });
            }
        }
        specs
    }

    /// The cell of each of those settings, or why it is invalid.
    pub fn plain_cells(&self) -> impl Iterator<Item = anyhow::Result<Cell>> {
        self.plain_specs()
            .into_iter()
            .map(|spec| self.resolve(&spec))
    }

    /// The properties that some trial asserts.
    pub fn guarantees(&self) -> Vec<String> {
        let asserts = self
            .plain_cells()
            .flatten()
            .flat_map(|cell| cell.checks.asserts);
        Vec::from_iter(BTreeSet::from_iter(asserts.filter(|name| name != COVERAGE)))
    }

    /// Whether two workloads keep apart with any client. A suite may combine more, because its author
    /// knows the client: two workloads without keys may well use the same data.
    pub(super) fn can_run_together(&self, one: &WorkloadChoice, other: &WorkloadChoice) -> bool {
        let [first, second] = if other.has_leases() {
            [other, one]
        } else {
            [one, other]
        };
        let [a, b] = [first, second].map(WorkloadChoice::declaration);
        let mut functions = a.operations.functions.keys();
        let has_other_keys = first.has_leases() || a.has_numbered_keys != b.has_numbered_keys;
        has_other_keys
            && !(a.observes_whole_store || b.observes_whole_store)
            && !functions.any(|name| b.operations.functions.contains_key(name))
            && suite::can_run_beside(&self.base.system, first.workload, second.workload).is_ok()
    }

    pub(super) fn scenario_choices(&self) -> Choices<'_> {
        Choices {
            faults: Some(&self.faults),
            has_leader: self.has_leader,
            lacks_disk_layer: !self.has_disk_layer,
            function: Some(ANY),
            ..Choices::default()
        }
    }

    /// Checks that a scenario gives a valid plan in some cell, if it applies to any.
    pub fn check_scenario(&self, scenario: &Scenario) -> anyhow::Result<()> {
        let mut error = None;
        for mut spec in self.plain_specs() {
            let plain = self.resolve(&spec);
            let Ok(expansion) = plain.and_then(|cell| self.expand(scenario, &cell)) else {
                continue;
            };
            spec.faults = expansion.faults;
            spec.workload_params.extend(expansion.workload_params);
            match self.resolve(&spec) {
                Ok(_) => return Ok(()),
                Err(why) => error = error.or(Some(why)),
            }
        }
        error.map_or(Ok(()), Err)
    }

    /// Removes the scenarios that no trial can have, and returns their names, each with a reason.
    pub fn remove_inapplicable_scenarios(&mut self) -> Vec<(String, String)> {
        let cells = Vec::from_iter(self.plain_cells().flatten());
        let mut removed = Vec::new();
        for scenario in std::mem::take(&mut self.scenarios) {
            let groups = self
                .function_groups
                .as_ref()
                .filter(|_| scenario.aims_at_function());
            if groups.is_some_and(|all| all.iter().all(|it| it.scenario != scenario.name)) {
                removed.push((
                    scenario.name,
                    "it needs functions of a Go program that its target runs".to_owned(),
                ));
                continue;
            }
            let reason = |cell| self.expand(&scenario, cell).err().map(error_text);
            match cells.iter().map(reason).collect::<Option<Vec<_>>>() {
                None => self.scenarios.push(scenario),
                Some(all) => {
                    removed.push((scenario.name, all.first().cloned().unwrap_or_default()))
                }
            }
        }
        self.faults.retain(|fault| {
            !fault.random_targets().is_empty()
                || self.scenarios.iter().any(|it| it.may_inject(fault.name()))
        });
        if let Some(groups) = &mut self.function_groups {
            groups.retain(|group| self.scenarios.iter().any(|it| it.name == group.scenario));
        }
        alternate_families(&mut self.scenarios);
        self.opening = (0..self.scenarios.len())
            .filter(|&at| !self.scenarios[at].aims_at_function())
            .flat_map(|at| {
                self.sides_of(&self.scenarios[at], &cells)
                    .iter()
                    .map(move |&side| (at, side))
            })
            .collect();
        removed
    }

    /// Whether some workloads have leases and some do not.
    pub(super) fn has_both_sides(&self) -> bool {
        let leases = || self.workloads.iter().map(WorkloadChoice::has_leases);
        leases().any(|has| has) && leases().any(|has| !has)
    }

    /// The faults of a scenario as it is written, or why it does not apply to the cell.
    fn expand(&self, scenario: &Scenario, cell: &Cell) -> anyhow::Result<Expansion> {
        let mut expansion = Expansion::default();
        expansion.add(scenario, cell, &mut self.scenario_choices())?;
        Ok(expansion)
    }

    fn sides_of(&self, scenario: &Scenario, cells: &[Cell]) -> &'static [Side] {
        let silences_servers = |cell: &Cell| {
            let expansion = self.expand(scenario, cell).unwrap_or_default();
            let mut faults = expansion
                .faults
                .iter()
                .filter_map(|entry| cell.find_fault(&entry.fault));
            cell.cluster.nodes > 1
                && faults.any(|it| {
                    matches!(
                        it.effect(&default_params(it)),
                        Effect::Frozen | Effect::Cut | Effect::Degraded { exits: [_] }
                    )
                })
        };
        match scenario.needs {
            Some(Need::Reads) => &[Side::WithoutLeases],
            None if self.has_both_sides() && cells.iter().any(silences_servers) => {
                &[Side::WithoutLeases, Side::WithLeases]
            }
            _ => &[Side::Both],
        }
    }

    /// The features of a cell whose faults have been drawn. A finding is avoided, and recognized,
    /// by those of its smallest plan.
    pub fn features(&self, cell: &Cell) -> BTreeSet<String> {
        let faults = cell.nemesis.faults.iter().map(|fault| fault.fault.name());
        let settings = cell.workloads().into_iter().flat_map(|one| {
            let alone = Cell {
                workload: one.workload,
                workload_params: one.params,
                further_workloads: Vec::new(),
                ..cell.clone()
            };
            changed_settings(&alone, &self.pinned)
        });
        let settings = settings.map(|setting| {
            let text = setting.value.as_str();
            let is_word = text.is_some_and(|text| params::parse_duration(text).is_err());
            if is_word || setting.value.is_boolean() {
                format!("{} = {}", setting.key(), setting.value)
            } else {
                setting.key()
            }
        });
        let least = self.nodes.iter().min().copied().unwrap_or(1);
        let sizes = self.nodes.iter();
        let sizes = sizes.filter(|&&nodes| least < nodes && nodes <= cell.cluster.nodes);
        faults
            .map(|name| format!("{FAULT_FEATURE}{name}"))
            .chain(settings)
            .chain(sizes.map(|nodes| format!("nodes >= {nodes}")))
            .collect()
    }
}

impl Search {
    /// Records what the trials are drawn from, and adds to what is left out.
    pub fn describe_space(
        &mut self,
        space: &Space,
        mut left_out: Vec<String>,
        other_scenarios: Vec<(String, String)>,
    ) {
        self.workloads = Vec::from_iter(
            space
                .workloads
                .iter()
                .map(|it| it.workload.name().to_owned()),
        );
        self.faults = Vec::from_iter(space.faults.iter().map(|it| it.name().to_owned()));
        self.scenarios = Vec::from_iter(space.scenarios.iter().map(|it| it.name.clone()));
        self.add_milestones(space.base.system.milestones().keys());
        self.functions.extend(
            space
                .function_groups
                .iter()
                .flatten()
                .flat_map(|it| it.functions.clone()),
        );
        (self.guarantees, self.other_scenarios) = (space.guarantees(), other_scenarios);
        left_out.retain(|why| !self.left_out.contains(why));
        self.left_out.extend(left_out);
    }
}

/// A cell that runs the workloads of these cells, with the other settings of the first.
pub(super) fn combine_workloads(specs: Vec<CellSpec>) -> Option<CellSpec> {
    let mut specs = specs.into_iter();
    let mut combined = specs.next()?;
    for further in specs {
        let name = further.workloads.into_iter().next()?;
        if !further.workload_params.is_empty() {
            let params = further.workload_params.into();
            combined.workload_params.insert(name.clone(), params);
        }
        combined.checker_params.extend(further.checker_params);
        combined.workloads.push(name);
    }
    Some(combined)
}

/// The entries of `workload-params` that belong to one of these workloads.
pub(super) fn params_of_workload(all: &Table, workloads: &[String], name: &str) -> Table {
    if workloads.first().is_some_and(|first| first == name) {
        let mut own = all.clone();
        own.retain(|_, value| !value.is_table());
        return own;
    }
    let own = all.get(name).and_then(Value::as_table);
    own.cloned().unwrap_or_default()
}

/// A cell with only one of its workloads.
pub(super) fn with_only_workload(spec: &CellSpec, name: &str) -> CellSpec {
    CellSpec {
        workloads: vec![name.to_owned()],
        workload_params: params_of_workload(&spec.workload_params, &spec.workloads, name),
        ..spec.clone()
    }
}
