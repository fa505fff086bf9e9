//! A workload as a search or a sweep runs it.

use params::Params;
use workloads::{Declaration, Workload};

use crate::definitions::suite::CellSpec;
use deployments::functions::missing_workload_functions;

/// The checker that decides whether a run did enough, which is no guarantee of the system.
pub(super) const COVERAGE: &str = "coverage";

/// A workload, with the settings that all its cells have.
pub struct WorkloadChoice {
    pub workload: &'static dyn Workload,
    pub fixed: CellSpec,
}

impl WorkloadChoice {
    pub(super) fn params_in(&self, cell: &CellSpec) -> Option<Params> {
        let given = cell.workload_params.iter();
        let given = given.map(|(name, value)| (name.clone(), serde_json::json!(value)));
        Params::resolve(self.workload.params(), given).ok()
    }

    pub(super) fn params(&self) -> Params {
        self.params_in(&self.fixed).unwrap_or_default()
    }

    pub fn declaration(&self) -> Declaration {
        self.workload
            .declaration(&self.params())
            .unwrap_or_default()
    }

    pub fn has_leases(&self) -> bool {
        self.workload.vault(&self.params()).is_some() || self.workload.name() == workloads::OBSERVED
    }

    /// The checkers that read this workload's operations, as opposed to any run's. A workload without
    /// one stands for its own model.
    pub(super) fn own_checkers(&self) -> Vec<&'static str> {
        let mut names = self.workload.checkers(&self.params());
        names.retain(|&name| {
            let declared = checkers::declaration(name);
            name != COVERAGE && declared.is_none_or(|it| it.scope == checkers::Scope::Workload)
        });
        if names.is_empty() {
            vec![self.workload.name()]
        } else {
            names
        }
    }

    /// The functions that a cell of this workload needs and a client lacks; `None` if its workload
    /// parameters are invalid.
    pub fn missing_functions(
        &self,
        cell: &CellSpec,
        client: &[String],
    ) -> Option<Vec<&'static str>> {
        let params = self.params_in(cell)?;
        self.workload.validate(&params).ok()?;
        Some(missing_workload_functions(client, self.workload, &params))
    }
}
