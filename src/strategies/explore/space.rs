//! Everything that the trials of a search may vary, and the step from a table of settings to a cell
//! that can run.

use std::collections::BTreeSet;

use anyhow::bail;
use cluster::{Backend, Machine};
use nemeses::{Effect, Fault, PlannedFault};
use params::{Params, exact_ns};
use toml::{Table, Value};

use super::record::{FAULT_FEATURE, Search};
use crate::base::error::error_text;
use crate::definitions::machines;
use crate::definitions::suite::default_params;
use crate::definitions::suite::scenarios::{
    ANY, Choices, Expansion, Need, Scenario, alternate_families,
};
use crate::definitions::suite::settings::{
    CLIENTS, SYSTEM_PARAMS, WORKLOAD_PARAMS, changed_settings,
};
use crate::definitions::suite::{self, Cell};
use crate::run::attach::Attacher;
use crate::strategies::cell_table::{params_of, set_param, table_of_plan};
use crate::strategies::workload_choice::{COVERAGE, WorkloadChoice};

pub const CHECKER_PARAMS: &str = "checker-params";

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
    /// The hosts of the SSH backend.
    pub machines: Vec<Machine>,
    /// Assigns trials to the cluster of an attach file.
    pub attacher: Option<Attacher>,
    /// The functions that the client supports.
    pub functions: Vec<String>,
    /// The system's version; empty if its programs are on other hosts.
    pub version: String,
    pub workloads: Vec<WorkloadChoice>,
    pub faults: Vec<&'static dyn Fault>,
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

    /// Resolves the table of a cell as a suite would, and puts the cell on the search's backend.
    pub fn resolve(&self, mut table: Table) -> anyhow::Result<Cell> {
        table.insert("system".to_owned(), self.system.as_str().into());
        table.entry("id").or_insert("trial".into());
        let text = suite::suite_of_one_cell(&self.base.suite, table);
        let mut suite = suite::parse("trial", &text)?;
        let mut cell = suite.cells.remove(0);
        // The definition's files may change while the search runs.
        cell.system = self.base.system.clone();
        cell.cluster.backend = self.base.cluster.backend.clone();
        cell.cluster.image = self.base.cluster.image.clone();
        cell.times.start_within = self.base.times.start_within;
        cell.checks.known = self.base.checks.known.clone();
        cell.include_clients_in_random_plans();
        cell.schedule.has_independent_servers = self.has_independent_servers;
        if let Some(attacher) = &self.attacher {
            cell.cluster.attach.clone_from(&self.base.cluster.attach);
            if let Some(refusal) = attacher.assign(&mut cell)?.into_iter().next() {
                bail!(refusal);
            }
        } else if matches!(cell.cluster.backend, Backend::Machines(_)) {
            let hosts = machines::assign_to_nodes(&self.machines, &cell.roster_with_spares());
            cell.cluster.backend = Backend::Machines(hosts?);
        }
        Ok(cell)
    }

    /// Resolves the text of a run's `plan.toml`.
    pub fn resolve_plan(&self, plan: &str) -> anyhow::Result<Cell> {
        self.resolve(table_of_plan(plan)?)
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
        let mut table = table_of_plan(&cell.to_toml(cell.seed.unwrap_or(0), &[]))?;
        let at_ns = cell.times.time_limit;
        let for_ns = cell.default_fault_duration_ns();
        let failover = Table::from_iter([
            ("at".to_owned(), exact_ns(at_ns).into()),
            ("fault".to_owned(), fault.into()),
            ("target".to_owned(), "holder".into()),
            ("for".to_owned(), exact_ns(for_ns).into()),
        ]);
        if let Value::Array(faults) = table.entry("faults").or_insert(Value::Array(Vec::new())) {
            faults.push(failover.into());
        }
        let limit = exact_ns(at_ns + for_ns + AFTER_FAILOVER_NS);
        table.insert("time-limit".to_owned(), limit.into());
        self.resolve(table)
    }

    /// The cell of each workload with each number of servers, the largest first, or why it is invalid.
    pub fn plain_cells(&self) -> impl Iterator<Item = anyhow::Result<Cell>> {
        self.nodes.iter().rev().flat_map(move |&nodes| {
            self.workloads.iter().map(move |choice| {
                let mut table = choice.fixed.clone();
                table.insert("nodes".to_owned(), (nodes as i64).into());
                self.resolve(table)
            })
        })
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
        for cell in self.plain_cells().flatten() {
            if let Ok(expansion) = self.expand(scenario, &cell) {
                let mut table = table_of_plan(&cell.to_toml(0, &[]))?;
                table.remove("time-limit");
                if let Some(Value::Table(params)) = table.get_mut(SYSTEM_PARAMS) {
                    params.remove(systems::host_names::BY_NAME);
                }
                table.insert("faults".to_owned(), expansion.faults.into());
                if let Some(Value::Table(params)) = table.get_mut(WORKLOAD_PARAMS) {
                    params.retain(|name, _| !CLIENTS.contains(&name));
                    params.extend(expansion.workload_params);
                }
                match self.resolve(table) {
                    Ok(_) => return Ok(()),
                    Err(why) => error = error.or(Some(why)),
                }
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
                .filter_map(|it| cell.find_fault(it.get("fault")?.as_str()?));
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
            match is_word || setting.value.is_boolean() {
                true => format!("{} = {}", setting.key(), setting.value),
                false => setting.key(),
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

/// The table of a cell that runs the workloads of these tables, with the other settings of the first.
pub(super) fn combine_workloads(tables: &[Table]) -> Option<Table> {
    let (first, further) = tables.split_first()?;
    let mut combined = first.clone();
    for table in further {
        let name = table.get("workload")?.as_str()?;
        if let Some(params) = table.get(WORKLOAD_PARAMS) {
            set_param(&mut combined, WORKLOAD_PARAMS, name, params);
        }
        for (name, value) in params_of(table, CHECKER_PARAMS) {
            set_param(&mut combined, CHECKER_PARAMS, name, value);
        }
    }
    if !further.is_empty() {
        let names = tables
            .iter()
            .filter_map(|table| table.get("workload").cloned());
        combined.insert("workload".to_owned(), Vec::from_iter(names).into());
    }
    Some(combined)
}

/// The table of a cell with only one of its workloads.
pub(super) fn table_of_workload(cell: &Table, name: &str) -> Table {
    let mut alone = cell.clone();
    let names = alone.insert("workload".to_owned(), name.into());
    let first = names
        .as_ref()
        .and_then(|it| it.get(0).unwrap_or(it).as_str());
    let all = cell.get(WORKLOAD_PARAMS).and_then(Value::as_table);
    let params = match first == Some(name) {
        true => params_of(cell, WORKLOAD_PARAMS)
            .filter(|it| !it.1.is_table())
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
        false => {
            alone.retain(|key, _| !key.starts_with("resource"));
            let own = all.and_then(|all| all.get(name)?.as_table());
            own.cloned().unwrap_or_default()
        }
    };
    alone.insert(WORKLOAD_PARAMS.to_owned(), Value::Table(params));
    alone
}
