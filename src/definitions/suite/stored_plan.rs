//! The `plan.toml` of an earlier run, which a strategy changes or runs again. `plan_file.rs` writes it.

use std::sync::Arc;

use anyhow::Context as _;
use params::exact_ns;
use systems::System;
use toml::{Spanned, Table};

use super::context::SuiteResolver;
use super::raw::{Names, RawCell, RawSuite};
use super::spec::Location;
use super::workloads::split_params;
use super::{Cell, FaultEntry};

#[derive(Clone)]
pub struct StoredPlan {
    raw: RawCell,
}

/// The table of a plan's cell, for reading some keys. Unlike a [`StoredPlan`], it may have any others.
pub fn table_of_plan(plan: &str) -> anyhow::Result<Table> {
    let suite: Table = plan.parse()?;
    let cell = suite.get("cell").and_then(|cells| cells.get(0)?.as_table());
    Ok(cell.context("the plan has no cell")?.clone())
}

impl StoredPlan {
    pub fn parse(plan: &str) -> anyhow::Result<StoredPlan> {
        let mut suite: RawSuite = toml::from_str(plan)?;
        let cell = suite.cells.pop().context("the plan has no cell")?;
        Ok(StoredPlan {
            raw: cell.into_inner(),
        })
    }

    /// The plan with only one of its workloads.
    pub fn with_only_workload(mut self, name: &str) -> StoredPlan {
        let Some(written) = self.raw.workload.take() else {
            return self;
        };
        let names = &written.get_ref().0;
        let further = Vec::from_iter(names.iter().skip(1).map(String::as_str));
        let (of_first, mut of_further) = split_params(&self.raw.workload_params, &further);
        if further.contains(&name) {
            self.raw.workload_params = of_further.remove(name).unwrap_or_default();
            // Only the first workload can have a protected resource.
            self.raw.resource = None;
            self.raw.resource_params.clear();
        } else {
            self.raw.workload_params = of_first;
        }
        self.raw.workload = Some(Spanned::new(written.span(), Names(vec![name.to_owned()])));
        self
    }

    /// Adds a last fault, and lets the workload run until `time_limit_ns`.
    pub fn append_fault(&mut self, fault: FaultEntry, time_limit_ns: u64) {
        let location = &mut Location::InFile(0..0);
        let faults = self.raw.faults.get_or_insert_default();
        faults.push(fault.into_raw(location));
        self.raw.time_limit = Some(location.of(exact_ns(time_limit_ns)));
    }

    /// The cell on `system`, in place of the copy that is stored beside the plan.
    pub fn resolve(self, suite: &str, system: &Arc<System>) -> anyhow::Result<Cell> {
        SuiteResolver::new(suite, "").resolve_alone(suite, self.raw, system)
    }
}
