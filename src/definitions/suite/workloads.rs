//! Resolves the workloads of a cell: the first, which the cell's defaults follow, and any that run
//! beside it.

mod cell_workload;
mod checked_functions;
mod keys;

use std::collections::BTreeMap;

use history::{Access, qualified_function};
use params::{Params, SpecError};
use systems::System;
use toml::Spanned;
use workloads::{Declaration, Placement, Workload};

pub use self::cell_workload::CellWorkload;
use super::Cell;
use super::context::SuiteResolver;
use super::raw::{RawCell, RawParams};
use super::user_workloads::{
    check_model_functions, find_user_workload, user_workloads, workloads_of,
};

impl Cell {
    /// The cell's workloads, in order.
    pub fn workloads(&self) -> Vec<CellWorkload> {
        let all = self
            .workloads_with_params()
            .map(|(workload, params)| CellWorkload {
                workload,
                params: params.clone(),
            });
        all.collect()
    }

    /// Like [`Cell::workloads`], without copying the parameters.
    pub(super) fn workloads_with_params(
        &self,
    ) -> impl Iterator<Item = (&'static dyn Workload, &Params)> {
        let further = self.further_workloads.iter();
        std::iter::once((self.workload, &self.workload_params))
            .chain(further.map(|one| (one.workload, &one.params)))
    }

    /// The `rate` of each workload that has one.
    pub(super) fn request_rates(&self) -> impl Iterator<Item = u64> {
        self.workloads_with_params()
            .filter_map(|(_, params)| params.iter().find(|(name, _)| *name == "rate")?.1.as_u64())
    }

    pub fn workload_names(&self) -> Vec<&'static str> {
        let all = self.workloads_with_params();
        all.map(|(workload, _)| workload.name()).collect()
    }

    /// The client nodes and processes of all workloads.
    pub fn placement(&self) -> Placement {
        let all = self.workloads_with_params();
        workloads::combined_placement(all.map(|(workload, params)| workload.placement(params)))
    }

    /// The index in [`Cell::workloads`] of each client node's workload.
    pub fn workload_by_client(&self) -> Vec<usize> {
        let all = self.workloads().into_iter().enumerate();
        all.flat_map(|(index, one)| std::iter::repeat_n(index, one.placement().client_nodes))
            .collect()
    }

    /// The functions of all workloads, named as in the history.
    pub fn function_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for (index, one) in self.workloads().iter().enumerate() {
            let functions = one.workload.functions(&one.params).into_iter();
            names.extend(functions.map(|(f, _)| match index {
                0 => f.to_owned(),
                _ => qualified_function(one.name(), f),
            }));
        }
        names
    }

    /// The first workload's declaration, with the functions and needs of the others.
    pub fn workload_declaration(&self) -> Declaration {
        let mut all = (self.workload.declaration(&self.workload_params)).unwrap_or_default();
        for further in &self.further_workloads {
            let own = further.declaration();
            let functions = own.operations.functions.into_iter();
            let functions = functions.map(|(f, it)| (qualified_function(further.name(), &f), it));
            all.operations.functions.extend(functions);
            all.reads_servers |= own.reads_servers;
            all.op_timeout_min_ns = all.op_timeout_min_ns.max(own.op_timeout_min_ns);
            let refusals = own.operations.refusals.into_iter();
            all.operations
                .refusals
                .extend(refusals.map(|(f, it)| (qualified_function(further.name(), &f), it)));
        }
        all
    }

    /// The command that generates a workload's operations, if a program does.
    pub fn generator_program(&self, workload: &str) -> Option<&'static str> {
        let own = find_user_workload(&self.system, workload)?;
        own.generator.as_deref()
    }
}

/// The entries of `workload-params` for the first workload, and for each further one by its name.
pub(super) fn split_params(
    given: &RawParams,
    further: &[&str],
) -> (RawParams, BTreeMap<String, RawParams>) {
    let mut first = RawParams::new();
    let mut by_name = BTreeMap::new();
    for (name, value) in given {
        match value.get_ref().as_table() {
            Some(table) if further.contains(&name.get_ref().as_str()) => {
                let entries = table.iter().map(|(key, entry)| {
                    let key = Spanned::new(value.span(), key.clone());
                    (key, Spanned::new(value.span(), entry.clone()))
                });
                by_name.insert(name.get_ref().clone(), entries.collect());
            }
            _ => drop(first.insert(name.clone(), value.clone())),
        }
    }
    (first, by_name)
}

impl SuiteResolver<'_> {
    /// The workloads that a cell names or implies; at least one.
    pub(super) fn resolve_workloads(
        &self,
        raw: &RawCell,
        system: &System,
    ) -> Result<Vec<&'static dyn Workload>, SpecError> {
        user_workloads(system)?;
        let implied = match (system.events(), &raw.command) {
            (Some(_), _) => workloads::OBSERVED,
            (None, Some(_)) => workloads::COMMAND,
            (None, None) => workloads::STATUS,
        };
        let (span, names) = match &raw.workload {
            Some(names) => (names.span(), names.get_ref().0.clone()),
            None => (0..0, vec![implied.to_owned()]),
        };
        let error = |message: String| self.error_at(span.clone(), message);
        let mut all: Vec<&'static dyn Workload> = Vec::new();
        for name in names {
            let name = Spanned::new(span.clone(), name);
            let known = workloads_of(system);
            let found = known.clone().find(|one| one.name() == name.get_ref());
            let known = known
                .filter(|&one| may_support(system, one))
                .map(|workload| workload.name());
            let workload = self.ok_or_unknown_name_error("workload", &name, found, known)?;
            check_model_functions(system, workload.name())?;
            for &other in &all {
                can_run_beside(system, other, workload)
                    .map_err(|(why, help)| error(why).help(help))?;
            }
            all.push(workload);
        }
        let first = all.first().map(|first| first.name());
        let first = first.ok_or_else(|| error("expected at least one workload".to_owned()))?;
        let name = system.name();
        match (system.events().is_some(), first == workloads::OBSERVED) {
            (true, false) => Err(error(format!(
                "{name} has `[events]`, which only the workload `observed` records"
            ))
            .help("remove `workload`, and generate load with a service")),
            (false, true) => Err(error(format!("{name} has no `[events]` to observe"))
                .help("see `schism docs applications`")),
            _ => Ok(all),
        }
    }

    /// Resolves a further workload as if it were the cell's only one, so that it gets its derived
    /// defaults.
    pub(super) fn resolve_further_workload(
        &self,
        cell: &Cell,
        workload: &'static dyn Workload,
        raw: &RawCell,
    ) -> Result<CellWorkload, SpecError> {
        let mut alone = Cell {
            workload,
            workload_params: self.resolve_params(workload.params(), &raw.workload_params)?,
            further_workloads: Vec::new(),
            ..cell.clone()
        };
        alone.derive_defaults(raw);
        Ok(CellWorkload {
            workload,
            params: alone.workload_params,
        })
    }
}

/// Whether a workload is worth suggesting: the client is not known to lack a function that it needs
/// by default.
fn may_support(system: &System, workload: &dyn Workload) -> bool {
    let defaults = Params::resolve(workload.params(), []).unwrap_or_default();
    let needed = workload.functions(&defaults).into_iter().map(|(f, _)| f);
    system.events().is_some() == (workload.name() == workloads::OBSERVED)
        && (system.functions().is_none()
            || system.supports(needed, workload.vault(&defaults).is_some()))
}

/// Checks that `later` can run beside an earlier workload. The error has a remedy.
pub fn can_run_beside(
    system: &System,
    earlier: &dyn Workload,
    later: &dyn Workload,
) -> Result<(), (String, &'static str)> {
    let defaults = |one: &dyn Workload| Params::resolve(one.params(), []).unwrap_or_default();
    let functions = |one: &dyn Workload| {
        let declaration = one.declaration(&defaults(one)).unwrap_or_default();
        declaration.operations.functions
    };
    let a = earlier.name();
    let b = later.name();
    if let Some(idle) = [earlier, later]
        .into_iter()
        .find(|&one| functions(one).is_empty())
    {
        let why = format!("`{}` cannot run beside another workload", idle.name());
        return Err((why, "put it in a cell of its own"));
    }
    if later.vault(&defaults(later)).is_some() {
        let why = format!("`{b}` has a protected resource, so it must come first");
        return Err((why, "list at most one such workload, and list it first"));
    }
    let user = |name| find_user_workload(system, name);
    let is_numbered = |one: &dyn Workload| {
        one.declaration(&defaults(one))
            .is_some_and(|it| it.has_numbered_keys)
    };
    let has_keys = |one: &dyn Workload| {
        is_numbered(one) || user(one.name()).is_some_and(|it| it.generator.is_some())
    };
    let are_fixed = [a, b]
        .iter()
        .all(|name| user(name).is_some_and(|it| it.has_fixed_keys));
    // Two generators might both use no key.
    if a != b
        && !are_fixed
        && (is_numbered(earlier) && has_keys(later) || has_keys(earlier) && is_numbered(later))
    {
        return Ok(());
    }
    let own = functions(later);
    let mut shared = functions(earlier).into_iter();
    match shared.find(|(f, operation)| operation.access != Access::Read && own.contains_key(f)) {
        Some((f, _)) => Err((
            format!("`{a}` and `{b}` both write with `{f}`, so each could change the other's data"),
            "run them in separate cells",
        )),
        None => Ok(()),
    }
}
