//! Finds settings that have no effect.
//!
//! A setting in `[defaults]` or a matrix part may apply to some cells only. It is refused if it
//! applies to none.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use params::SpecError;

use super::context::SuiteResolver;

/// Which settings of a suite file are used, by their position in it.
#[derive(Default)]
pub(super) struct SettingUsage {
    used: BTreeSet<usize>,
    unused: BTreeMap<usize, (Range<usize>, String)>,
}

impl SettingUsage {
    /// Records whether one cell uses a setting, and returns `is_used`.
    pub(super) fn record_use(
        &mut self,
        span: Range<usize>,
        is_used: bool,
        why_not: impl FnOnce() -> String,
    ) -> bool {
        if is_used {
            self.used.insert(span.start);
        } else {
            self.unused.insert(span.start, (span, why_not()));
        }
        is_used
    }

    /// Adds the uses by later cells.
    pub(super) fn merge(&mut self, later: SettingUsage) {
        self.used.extend(later.used);
        self.unused.extend(later.unused);
    }

    /// Refuses the first setting that no cell uses. A stored `plan.toml` only gets warnings:
    /// earlier releases copied unused defaults into it.
    pub(super) fn reject_unused(
        self,
        context: &SuiteResolver<'_>,
    ) -> Result<Vec<String>, SpecError> {
        let unused = self.unused.into_values();
        let mut unused = unused.filter(|(span, _)| !self.used.contains(&span.start));
        if Path::new(context.path).ends_with("plan.toml") {
            return Ok(unused.map(|(_, why)| why).collect());
        }
        unused.next().map_or(Ok(Vec::new()), |(span, why)| {
            Err(context
                .error_at(span, why)
                .help("remove it, or move it to a cell where it applies"))
        })
    }
}
