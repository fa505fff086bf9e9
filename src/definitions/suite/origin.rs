//! The source location of a cell, for errors that are found after its suite has been resolved.

use std::ops::Range;
use std::sync::Arc;

use params::SpecError;
use toml::Spanned;

use super::raw::{RawCell, RawParams};
use super::{Cell, Suite};

/// The text that a cell was resolved from.
#[derive(Debug)]
pub struct Origin {
    path: String,
    source: Arc<str>,
    span: Range<usize>,
    workload: Option<Range<usize>>,
    workload_params: RawParams,
    resource: Option<Range<usize>>,
    system: Option<Range<usize>>,
}

impl Origin {
    pub(super) fn new(path: &str, source: Arc<str>, span: Range<usize>, raw: &RawCell) -> Origin {
        Origin {
            path: path.to_owned(),
            source,
            span,
            workload: raw.workload.as_ref().map(Spanned::span),
            workload_params: raw.workload_params.clone(),
            resource: raw.resource.as_ref().map(Spanned::span),
            system: raw.system.as_ref().map(Spanned::span),
        }
    }
}

/// The setting of a cell that an error is about.
#[derive(Debug, Clone, Copy)]
pub enum Setting<'a> {
    Workload,
    /// An entry of `workload-params`. If the entry is absent, the error points to `workload`.
    WorkloadParam(&'a str),
    Resource,
    System,
}

impl Suite {
    /// An error that points to a setting of one of the suite's cells.
    pub fn error_at(&self, cell: &Cell, setting: Setting<'_>, message: &str) -> SpecError {
        let message = format!("{}: {message}", cell.id);
        let Some(origin) = self.origins.get(&cell.id) else {
            return SpecError::at(&self.name, "", 0..0, message);
        };
        let workload = origin.workload.clone();
        let span = match setting {
            Setting::Workload => workload,
            Setting::WorkloadParam(name) => {
                let given = origin.workload_params.get(name).map(Spanned::span);
                given.or(workload)
            }
            Setting::Resource => origin.resource.clone(),
            Setting::System => origin.system.clone(),
        };
        let span = span.unwrap_or(origin.span.clone());
        SpecError::at(&origin.path, &origin.source, span, message)
    }
}
