//! Formats the plan link, system, faults and evidence of runs for a published report.

use std::collections::BTreeSet;

use checkers::CheckResult;

use super::document::Span;
use super::layout::RUNS;
use crate::text;
use records::result::RunResult;

/// A link to a run's plan. Its text has the run id, which remains visible in print.
pub(super) fn plan_link(run: &RunResult) -> Span {
    Span::Link(
        format!("plan {}", run.id),
        format!("{RUNS}/{}/plan.toml", run.id),
    )
}

/// The system's name and version: `etcd 3.4.23`.
pub(super) fn system_and_version(run: &RunResult) -> String {
    format!("{} {}", run.system.name, run.system.version)
}

/// The run's distinct faults: `cut isolate, freeze holder`.
pub(super) fn describe_faults(run: &RunResult) -> String {
    let faults = run
        .faults
        .iter()
        .map(|fault| format!("{} {}", fault.fault, fault.target));
    let faults: BTreeSet<String> = faults.collect();
    if faults.is_empty() {
        "no fault".to_owned()
    } else {
        faults.into_iter().collect::<Vec<_>>().join(", ")
    }
}

/// Sums a checker's evidence counts over its passing results: `1,204 writes that were accepted`.
pub(super) fn evidence_totals<'a>(
    name: &str,
    passes: impl Iterator<Item = &'a CheckResult>,
) -> String {
    let Some(checker) = checkers::find(name) else {
        return String::new();
    };
    let passes: Vec<&CheckResult> = passes.collect();
    let evidence = checker.evidence().iter().map(|evidence| {
        let counts = evidence.counts.iter();
        let counted: u64 = counts
            .flat_map(|count| passes.iter().filter_map(|checked| checked.counted(count)))
            .sum();
        format!(
            "{} {}",
            text::format_thousands(counted),
            evidence.about(checker)
        )
    });
    evidence.collect::<Vec<_>>().join(", ")
}
