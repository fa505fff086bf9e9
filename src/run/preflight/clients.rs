//! Compares the functions that a cell needs with those that its clients support. `run` and `plan`
//! refuse the same cells; they differ only in how they learn the functions.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cluster::Backend;
use params::{Params, SpecError};
use systems::System;
use systems::look::missing_functions;
use workloads::Workload;

use crate::definitions::services::STATUS;
use crate::definitions::suite::{Cell, CellWorkload, Setting, Suite, driven_workloads_of};
use crate::run::own_executable;
use deployments::functions::{find_param_avoiding_missing_functions, missing_workload_functions};

pub const NEEDS_WORKLOAD: &str = "this system needs `--workload`";

/// The findings of `schism plan` about the clients of a suite.
#[derive(Default)]
pub struct ClientReview {
    /// The errors for which `schism run` would refuse the suite.
    pub errors: Vec<SpecError>,
    /// The clients whose functions are unknown, and why.
    pub warnings: Vec<String>,
    may_start: bool,
    /// A cache of each client's functions.
    known: BTreeMap<ClientKey, Option<Vec<String>>>,
}

/// The name and directory of a system, and its client's command.
type ClientKey = (String, Option<PathBuf>, String);

/// Checks the clients of a suite without a cluster. With `may_start`, clients of the local backend
/// are started for their handshake, unless a built-in definition lists their functions.
pub async fn check_clients(suite: &Suite, may_start: bool) -> ClientReview {
    let mut review = ClientReview {
        may_start,
        ..ClientReview::default()
    };
    for cell in suite.cells.iter().filter(|cell| !cell.is_observed()) {
        let system = review.supported_functions(cell, &cell.system, &cell.system_params);
        if let Some(client_functions) = system.await {
            let errors = check_system_functions(suite, cell, &client_functions);
            review.errors.extend(errors);
        }
        if !cell.has_resource() || cell.resource.is_built_in() {
            continue;
        }
        let resource = review.supported_functions(cell, &cell.resource, &cell.resource_params);
        if let Some(client_functions) = resource.await {
            let error = check_resource_functions(suite, cell, &client_functions);
            review.errors.extend(error);
        }
    }
    review
}

impl ClientReview {
    async fn supported_functions(
        &mut self,
        cell: &Cell,
        system: &System,
        params: &Params,
    ) -> Option<Vec<String>> {
        let declared = system.functions();
        if system.is_built_in() && declared.is_some() {
            return declared;
        }
        if !self.may_start || cell.cluster.backend != Backend::Local {
            let why = "it was not started; list its `functions` in system.toml";
            return declared.or_else(|| self.warn_functions_unknown(system, why));
        }
        let key = (
            system.name().to_owned(),
            system.directory(),
            system.client_line(params, "schism").unwrap_or_default(),
        );
        if let Some(client_functions) = self.known.get(&key) {
            return client_functions.clone();
        }
        let exe = own_executable().unwrap_or_else(|_| "schism".to_owned());
        let within = Duration::from_nanos(cell.times.start_within);
        let client_functions = match system.probe_without_secrets(params, &exe, within).await {
            Ok(hello) => {
                self.errors.extend(system.check_functions(&hello).err());
                Some(hello.can)
            }
            // A suite may be planned on a host that will not run it.
            Err(error) => {
                declared.or_else(|| self.warn_functions_unknown(system, &error.to_string()))
            }
        };
        self.known.insert(key, client_functions.clone());
        client_functions
    }

    fn warn_functions_unknown(&mut self, system: &System, why: &str) -> Option<Vec<String>> {
        let name = system.name();
        let warning = format!("cannot tell which functions the client of {name} supports: {why}");
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
        None
    }
}

/// An error if the protected resource's client lacks a function that lock holders need.
pub(super) fn check_resource_functions(
    suite: &Suite,
    cell: &Cell,
    client_functions: &[String],
) -> Option<SpecError> {
    let header = cell.workload.header_params(&cell.workload_params);
    let needed = [systems::holder::record_function(&header), "get"];
    let missing = missing_functions(client_functions, needed, false);
    let message = format!(
        "the client of {} does not support {}, which a protected resource needs",
        cell.resource.name(),
        missing.join(", ")
    );
    (!missing.is_empty()).then(|| suite.error_at(cell, Setting::Resource, &message))
}

/// Errors for the functions that a cell needs and its client lacks.
pub(super) fn check_system_functions(
    suite: &Suite,
    cell: &Cell,
    client_functions: &[String],
) -> Vec<SpecError> {
    let check = |one| check_workload_functions(suite, cell, one, client_functions);
    let workloads = cell.workloads();
    let mut errors = Vec::from_iter(workloads.iter().filter_map(check));
    if suite.omits_workload
        && let Some(help) = suggest_workloads(&cell.system, client_functions)
    {
        return vec![
            suite
                .error_at(cell, Setting::System, NEEDS_WORKLOAD)
                .help(help),
        ];
    }
    let mut faults = cell.nemesis.faults.iter();
    if !client_functions.iter().any(|f| f == STATUS)
        && !cell.is_observed()
        && (faults.any(|it| it.needs_leader(&cell.roster()))
            || !cell.nemesis.random_faults.is_empty())
    {
        let message = format!(
            "a fault may target the leader, but the client of {} has no `{STATUS}` function to identify it",
            cell.system.name()
        );
        let error = suite.error_at(cell, Setting::System, &message);
        errors.push(error.help("give each fault a `target` such as `one` or `n1`, or `clients-n1` for the network of a single server"));
    }
    errors
}

fn check_workload_functions(
    suite: &Suite,
    cell: &Cell,
    one: &CellWorkload,
    client_functions: &[String],
) -> Option<SpecError> {
    let workload = one.workload;
    let params = &one.params;
    let name = cell.system.name();
    let missing = missing_workload_functions(client_functions, workload, params);
    if missing.is_empty() {
        return None;
    }
    let message = format!(
        "the client of {name} does not support {}, which the workload {} needs; it supports {}",
        missing.join(", "),
        workload.name(),
        client_functions.join(", "),
    );
    let supported = match supported_workloads(&cell.system, client_functions).join(", ") {
        none if none.is_empty() && client_functions == [STATUS] => workloads::STATUS.to_owned(),
        none if none.is_empty() => "none with operations; see `schism docs systems`".to_owned(),
        list => list,
    };
    let supported = format!("workloads that {name} supports: {supported}");
    Some(
        match find_param_avoiding_missing_functions(client_functions, workload, params) {
            Some((param, value)) => suite
                .error_at(cell, Setting::WorkloadParam(param), &message)
                .help(format!(
                    "set `{param} = {value}` in `workload-params`\n{supported}"
                )),
            None => suite
                .error_at(cell, Setting::Workload, &message)
                .help(supported),
        },
    )
}

/// The choices for a missing `--workload`; `None` if the client has no workload with operations. If
/// it has one, a default of `status` would turn a forgotten flag into a pass that checked no data.
pub fn suggest_workloads(system: &System, client_functions: &[String]) -> Option<String> {
    let mut names = supported_workloads(system, client_functions);
    names.first()?;
    names.extend(client_functions.iter().find(|f| *f == STATUS).cloned());
    Some(format!(
        "workloads that {} supports: {}",
        system.name(),
        names.join(", ")
    ))
}

/// The workloads that run with their defaults, or with one parameter changed.
fn supported_workloads(system: &System, client_functions: &[String]) -> Vec<String> {
    let describe = |workload: &dyn Workload| {
        let defaults = Params::resolve(workload.params(), []).ok()?;
        if missing_workload_functions(client_functions, workload, &defaults).is_empty() {
            return Some(workload.name().to_owned());
        }
        let (param, value) =
            find_param_avoiding_missing_functions(client_functions, workload, &defaults)?;
        Some(format!("{} (with `{param} = {value}`)", workload.name()))
    };
    driven_workloads_of(system)
        .into_iter()
        .filter_map(describe)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The line and the help of each error.
    async fn error_lines_and_hints(
        system: &str,
        workload: &str,
        params: &str,
    ) -> Vec<(usize, String)> {
        let source = format!(
            "name = 't'\n[[cell]]\nid = 'a'\nsystem = '{system}'\nworkload = '{workload}'\n\
             workload-params = {{ {params} }}"
        );
        let suite = crate::definitions::suite::parse("s.toml", &source).unwrap();
        let errors = check_clients(&suite, false).await.errors.into_iter();
        errors
            .map(|error| (error.place().0, error.help.unwrap()))
            .collect()
    }

    #[tokio::test]
    async fn unsupported_workload_error_lists_the_supported_ones() {
        let help =
            "workloads that postgres supports: register, set, ids, counter, append, wr, bank";
        assert_eq!(
            error_lines_and_hints("postgres", "lock", "").await,
            [(5, help.into())]
        );
        assert_eq!(error_lines_and_hints("postgres", "bank", "").await, []);
        assert_eq!(error_lines_and_hints("conclave", "job", "").await, []);
    }

    #[tokio::test]
    async fn a_parameter_that_needs_a_missing_function_is_named() {
        let refused = error_lines_and_hints("redis", "register", "read-kind = 'both'").await;
        assert_eq!(refused[0].0, 6);
        assert!(
            refused[0]
                .1
                .starts_with("set `read-kind = \"linearizable\"`")
        );
    }

    #[test]
    fn a_workload_is_supported_if_a_parameter_avoids_the_missing_function() {
        let client_functions = ["read", "write"].map(str::to_owned);
        assert_eq!(
            supported_workloads(&systems::VAULT, &client_functions),
            ["register (with `cas-ratio = 0.0`)"]
        );
    }

    #[test]
    fn a_workload_must_be_chosen_only_if_the_client_has_one_with_operations() {
        let suggested = |name| {
            let system = systems::find(name).unwrap();
            suggest_workloads(&system, &system.functions().unwrap())
        };
        assert_eq!(suggested("keepalived"), None);
        let help = suggested("postgres").unwrap();
        assert!(
            help.ends_with(": register, set, ids, counter, append, wr, bank, status"),
            "{help}"
        );
    }
}
