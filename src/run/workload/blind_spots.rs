//! What the checkers of a run cannot see of its system and workloads.

use crate::definitions::suite::{Cell, CellWorkload};
use support::check::parts::sees_all_workloads;

pub(super) fn describe(cell: &Cell) -> Vec<String> {
    let mut all = Vec::new();
    if cell.system.lacks_withheld_values() {
        all.push("the private values of the original configuration were not tested: this copy lacks them, so its servers got placeholders".to_owned());
    }
    for (index, one) in cell.workloads().iter().enumerate() {
        all.extend(describe_unchecked_results(cell, one, index == 0));
        all.extend(one.declaration().blind_spots.into_iter().map(str::to_owned));
    }
    all
}

fn describe_unchecked_results(cell: &Cell, one: &CellWorkload, is_first: bool) -> Option<String> {
    let workloads = cell.workload_names();
    let workload = one.name();
    let has_custom = cell.checks.custom_checkers.iter().any(|(name, checker)| {
        let is_of_workload = workloads.contains(&name.as_str());
        !checker.model || name == workload || is_first && !is_of_workload
    });
    if has_custom || one.workload.functions(&one.params).is_empty() {
        return None;
    }
    let mut built_in = one.workload.checkers(&one.params);
    if is_first {
        built_in.extend(cell.checkers_of_no_workload());
    }
    if built_in.iter().all(|name| sees_all_workloads(name)) {
        return Some(format!(
            "the results of `{workload}` were not checked: it has no model or checker"
        ));
    }
    let reads = cell.unchecked_reads(one, &built_in).join("` and `");
    (!reads.is_empty())
        .then(|| format!("no checker of `{workload}` examines the results of `{reads}`"))
}
