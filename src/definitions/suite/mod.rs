//! Suites: cells read from a spec file and resolved, so that every setting is explicit.
//!
//! `raw.rs` defines the grammar, and `resolve.rs` builds cells from the parsed file. A resolved
//! cell round-trips through [`Cell::to_toml`].

mod all_cells;
mod assertions;
mod budgets;
pub mod built_in;
mod cell;
mod cell_text;
#[cfg(test)]
mod checker_tests;
mod command;
mod context;
mod custom_checkers;
mod defaults;
mod dense;
mod derivations;
pub mod docs;
mod error;
mod fault_catalog;
#[cfg(test)]
mod fault_tests;
mod faults;
mod fields;
mod known_file;
mod lifetime;
mod misplaced;
mod names;
mod obligations;
mod origin;
mod outages;
mod overrides;
mod phases;
mod plan_file;
mod raw;
mod recovery;
mod resolve;
mod scaled;
pub mod scenarios;
mod schedule;
pub mod settings;
mod spec;
mod stored_plan;
mod triggers;
mod usage;
mod user_workloads;
mod volume;
mod warning;
mod workloads;
mod zones;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use params::{Params, SpecError};
use records::night::identity::Identity;

pub use self::workloads::{CellWorkload, can_run_beside};
pub use cell::{Cell, Checks, ClusterSetup, NemesisPlan, Times, VAULT};
pub use command::UserCommand;
use context::SuiteResolver;
pub use custom_checkers::model_checker;
pub use dense::{DENSE_WITH_CLIENTS, affects_only_syncs, uses_disk_layer};
pub use derivations::Derivations;
pub use error::{print_error, render};
pub use fault_catalog::{default_params, needs_own_host, needs_pods, unmet_requirement};
pub use known_file::load_known;
use origin::Origin;
pub use origin::Setting;
pub use phases::{Action, Step};
pub use policy::Expect;
use raw::RawSuite;
pub use scaled::with_fixed_unit;
pub use schedule::Profiling;
pub use schedule::{WARM_UP_NS, fresh_seed};
pub use spec::{CellSpec, FaultEntry, RandomFaults, set_param};
pub use stored_plan::{StoredPlan, table_of_plan};
pub use user_workloads::{
    check_model_functions, driven_workloads_of, find_user_workload, workloads_of,
};
pub use volume::{Volume, parse_size, parse_speed};
pub use warning::Warning;

#[derive(Debug, Default)]
pub struct Suite {
    pub name: String,
    pub about: String,
    /// How many cells may run at once.
    pub jobs: usize,
    /// The time limit of a suite run.
    pub deadline: Duration,
    /// The time for rerunning and shrinking new violations.
    pub follow_up: Duration,
    /// Whether a fault that costs more than in earlier suite runs fails the suite run.
    pub fail_on_regression: bool,
    pub cells: Vec<Cell>,
    /// The id prefixes that are excluded from the matrix, each with its reason.
    pub without: BTreeMap<String, String>,
    /// Warnings to show before the suite runs.
    pub warnings: Vec<Warning>,
    /// Whether the suite comes from a command line without `--workload`, and so sends no operations.
    pub omits_workload: bool,
    /// The suite's digest and run id, and whether only some of its cells are selected.
    pub identity: Identity,
    /// The source location of each cell, by id.
    pub origins: BTreeMap<String, Origin>,
}

impl Suite {
    /// Adds a warning that concerns no single cell.
    pub fn warn(&mut self, message: String) {
        let cell = None;
        self.warnings.push(Warning { cell, message });
    }

    fn with_digest(mut self) -> Suite {
        self.identity.suite_digest = Some(plan_file::suite_digest(&self.cells));
        self
    }

    /// A suite of other cells, with this suite's `jobs` and `deadline`.
    pub fn with_other_cells(&self, name: String, about: &str, cells: Vec<Cell>) -> Suite {
        Suite {
            name,
            about: about.to_owned(),
            jobs: self.jobs,
            deadline: self.deadline,
            cells,
            ..Suite::default()
        }
    }
}

/// Reads a spec file.
///
/// # Errors
/// The error in the file, with its location. An unreadable file is reported the same way.
pub fn load(path: &Path) -> Result<Suite, SpecError> {
    load_with_overrides(path, &Params::default())
}

/// Reads a spec file, and sets these parameters in every system that declares them.
pub fn load_with_overrides(path: &Path, overrides: &Params) -> Result<Suite, SpecError> {
    load_without_digest(path, overrides).map(Suite::with_digest)
}

/// Reads a suite that will not run. Its digest would take as long as resolving it.
pub fn load_without_digest(path: &Path, overrides: &Params) -> Result<Suite, SpecError> {
    let suite = read_suite_file(path, false, overrides)?;
    suite.check_overrides(overrides).map(|()| suite)
}

/// Splits `NAME@VERSION`, unless a directory relative to `base` has that whole name.
pub fn split_version_unless_dir<'a>(base: &Path, system: &'a str) -> (&'a str, Option<&'a str>) {
    if base.join(system).is_dir() {
        (system, None)
    } else {
        systems::software::split_version(system)
    }
}

fn read_suite_file(path: &Path, is_included: bool, overrides: &Params) -> Result<Suite, SpecError> {
    let shown = path.display().to_string();
    let built_in = built_in::find(path).map(str::to_owned);
    match (
        std::fs::read_to_string(path),
        built_in.or_else(|| built_in::at_version(&shown)),
    ) {
        (Ok(source), _) => resolve_suite(&shown, &source, is_included, overrides),
        // A directory may have the name of a built-in suite.
        (Err(error), Some(source))
            if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) =>
        {
            resolve_suite(&shown, &source, is_included, overrides)
        }
        (Err(error), _) => {
            let names = built_in::SUITES.iter().map(|(name, _)| *name);
            let names = names.collect::<Vec<_>>().join(", ");
            let help = format!("built-in suites: {names}");
            Err(SpecError::unreadable(path, &error).help(help))
        }
    }
}

/// Parses a spec from memory. `path` appears in messages, and directories are resolved relative to
/// it.
pub fn parse(path: &str, source: &str) -> Result<Suite, SpecError> {
    resolve_suite(path, source, false, &Params::default()).map(Suite::with_digest)
}

fn resolve_suite(
    path: &str,
    source: &str,
    is_included: bool,
    overrides: &Params,
) -> Result<Suite, SpecError> {
    let mut context = SuiteResolver::new(path, source);
    context.overrides = overrides.clone();
    let mut raw: RawSuite =
        toml::from_str(source).map_err(|error| misplaced::grammar_error(path, source, &error))?;
    raw.cell_tables()
        .try_for_each(|cell| context.respell_checker_params(&mut cell.checker_params))?;
    let name = raw.name.get_ref().clone();
    names::check_suite_name(&name)
        .map_err(|why| context.error_at(raw.name.span(), why.to_string()))?;
    let duration = |text, field| {
        context
            .parse_duration(text, field)
            .map(Duration::from_nanos)
    };
    let mut ids = names::CellIds::default();
    let mut suite = Suite {
        name,
        about: std::mem::take(&mut raw.about),
        jobs: context.parse_count(raw.jobs.as_ref(), &fields::JOBS)?,
        deadline: duration(raw.deadline.as_ref(), &fields::DEADLINE)?,
        follow_up: duration(raw.follow_up.as_ref(), &fields::FOLLOW_UP)?,
        fail_on_regression: raw.fail_on_regression,
        without: (raw.without.iter())
            .map(|(begin, why)| (begin.get_ref().clone(), why.clone()))
            .collect(),
        ..Suite::default()
    };
    for include in &raw.include {
        let here = Path::new(path).parent().unwrap_or(Path::new(""));
        if is_included {
            let message = "includes cannot be nested: list them all in the top-level suite";
            return Err(context.error_at(include.span(), message));
        }
        let included = read_suite_file(&here.join(include.get_ref()), true, overrides)?;
        for mut cell in included.cells {
            ids.add(&cell.id).map_err(|why| {
                context.error_at(include.span(), format!("cell `{}`: {why}", cell.id))
            })?;
            cell.suite.clone_from(&suite.name);
            suite.cells.push(cell);
        }
        suite.fail_on_regression |= included.fail_on_regression;
        suite.warnings.extend(included.warnings);
        suite.without.extend(included.without);
        suite.origins.extend(included.origins);
    }
    let cells = raw
        .all_cells()
        .map_err(|(span, message)| context.error_at(span, message))?;
    if let Some(include) = raw.include.first()
        && cells.is_empty()
        && raw.defaults != raw::RawCell::default()
    {
        let error = context.error_at(
            include.span(),
            "`[defaults]` does not apply to included suites",
        );
        return Err(error.help("move the settings into the included file"));
    }
    context.add_cells(&mut suite, cells, &raw.defaults, ids)?;
    if suite.cells.is_empty() {
        let mut error = context.error_at(0..0, "the suite has no cell");
        error.selects_nothing = true;
        return Err(error.help("add a [[cell]] with an id, a workload and a system"));
    }
    suite.identity.partial = plan_file::is_stored_plan(&suite.cells, path, source);
    Ok(suite)
}

#[cfg(test)]
mod settings_tests;
#[cfg(test)]
mod tests;
