//! The source location of a cell, for errors that are found after its suite has been resolved.

use std::ops::Range;
use std::sync::Arc;

use params::SpecError;
use toml::Spanned;

use super::raw::RawCell;
use super::{Cell, Suite};

/// The text that a cell was resolved from.
#[derive(Debug)]
pub struct Origin {
    pub(super) path: String,
    pub(super) source: Arc<str>,
    pub(super) span: Range<usize>,
    pub(super) raw: RawCell,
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
        let raw = &origin.raw;
        let of = |value: &Option<Spanned<String>>| value.as_ref().map(Spanned::span);
        let workload = raw.workload.as_ref().map(Spanned::span);
        let span = match setting {
            Setting::Workload => workload,
            Setting::WorkloadParam(name) => {
                let given = raw.workload_params.get(name).map(Spanned::span);
                given.or(workload)
            }
            Setting::Resource => of(&raw.resource),
            Setting::System => of(&raw.system),
        };
        let span = span.unwrap_or(origin.span.clone());
        SpecError::at(&origin.path, &origin.source, span, message)
    }
}
