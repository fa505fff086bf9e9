//! One of the workloads of a cell.

use params::Params;
use workloads::{Declaration, Placement, Workload};

/// A workload with its parameters.
#[derive(Clone)]
pub struct CellWorkload {
    pub workload: &'static dyn Workload,
    pub params: Params,
}

impl CellWorkload {
    pub fn name(&self) -> &'static str {
        self.workload.name()
    }

    pub fn declaration(&self) -> Declaration {
        self.workload.declaration(&self.params).unwrap_or_default()
    }

    pub fn placement(&self) -> Placement {
        self.workload.placement(&self.params)
    }
}
