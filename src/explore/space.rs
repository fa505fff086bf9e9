//! Everything that the trials of a search may vary, and the step from a table of settings to a cell
//! that can run.

use std::collections::BTreeSet;

use cluster::{Backend, Machine};
use nemeses::Fault;
use params::Params;
use toml::{Table, Value};
use workloads::Workload;

use super::record::FAULT_FEATURE;
use crate::attach::Attacher;
use crate::machines;
use crate::preflight::clients::missing_workload_functions;
use crate::shrink::settings::{WORKLOAD_PARAMS, changed_settings};
use crate::suite::{self, Cell};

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
    pub nodes: Vec<usize>,
    /// Whether faults can start at calls on the data directory.
    pub has_disk_layer: bool,
    /// The dotted keys of the parameters that the user has set.
    pub pinned: Vec<String>,
    /// The system parameters of `--control`.
    pub control: Params,
}

/// A workload, with the settings that all its trials have.
pub struct WorkloadChoice {
    pub workload: &'static dyn Workload,
    pub fixed: Table,
}

impl WorkloadChoice {
    /// The functions that a cell of this workload needs and a client lacks; `None` if its workload
    /// parameters are invalid.
    pub fn missing_functions(&self, cell: &Table, client: &[String]) -> Option<Vec<&'static str>> {
        let given = cell.get(WORKLOAD_PARAMS).and_then(Value::as_table);
        let given = given.into_iter().flatten();
        let given = given.map(|(name, value)| (name.clone(), serde_json::json!(value)));
        let params = Params::resolve(self.workload.params(), given).ok()?;
        self.workload.validate(&params).ok()?;
        Some(missing_workload_functions(client, self.workload, &params))
    }
}

impl Space {
    /// Resolves the table of a cell as a suite would, and puts the cell on the search's backend.
    pub fn resolve(&self, mut table: Table) -> Result<Cell, String> {
        table.insert("system".to_owned(), self.system.as_str().into());
        table.entry("id").or_insert("trial".into());
        let text = suite::suite_of_one_cell(&self.base.suite, table);
        let mut suite = suite::parse("trial", &text).map_err(|error| error.to_string())?;
        let mut cell = suite.cells.remove(0);
        // The definition's files may change while the search runs.
        cell.system = self.base.system.clone();
        cell.cluster.backend = self.base.cluster.backend.clone();
        cell.cluster.image = self.base.cluster.image.clone();
        cell.checks.known = self.base.checks.known.clone();
        if let Some(attacher) = &self.attacher {
            cell.cluster.attach.clone_from(&self.base.cluster.attach);
            let refusals = attacher
                .assign(&mut cell)
                .map_err(|error| error.to_string())?;
            refusals.into_iter().next().map_or(Ok(()), Err)?;
        } else if matches!(cell.cluster.backend, Backend::Machines(_)) {
            let hosts = machines::assign_to_nodes(&self.machines, &cell.roster_with_spares());
            cell.cluster.backend = Backend::Machines(hosts.map_err(|why| why.to_string())?);
        }
        Ok(cell)
    }

    /// Resolves the text of a run's `plan.toml`.
    pub fn resolve_plan(&self, plan: &str) -> Result<Cell, String> {
        let suite: Table = plan.parse().map_err(|error| format!("{error}"))?;
        let cell = suite.get("cell").and_then(|cells| cells.get(0));
        let cell = cell.and_then(Value::as_table);
        self.resolve(cell.ok_or("the plan has no cell")?.clone())
    }

    /// The features of a cell whose faults have been drawn. A finding is avoided, and recognized,
    /// by those of its smallest plan.
    pub fn features(&self, cell: &Cell) -> BTreeSet<String> {
        let faults = cell.nemesis.faults.iter().map(|fault| fault.fault.name());
        let settings = changed_settings(cell, &self.pinned).into_iter();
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

/// Sets `table.name` in the table of a cell.
pub fn set_param(cell: &mut Table, table: &str, name: &str, value: impl serde::Serialize) {
    let params = cell.entry(table).or_insert(Table::new().into());
    if let (Value::Table(params), Ok(value)) = (params, Value::try_from(value)) {
        params.insert(name.to_owned(), value);
    }
}

/// Whether the table of a cell has `table.name`.
pub fn has_param(cell: &Table, table: &str, name: &str) -> bool {
    cell.get(table)
        .is_some_and(|params| params.get(name).is_some())
}
