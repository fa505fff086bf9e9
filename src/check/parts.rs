//! Gives each checker only the operations of its own workload, if a run had several.

use std::collections::BTreeMap;

use checkers::{CheckResult, Count, Reason, Scope, Verdict, Witness};
use history::{History, WorkloadPart};

/// Whether a built-in checker examines the run as a whole, whatever its workloads.
pub fn sees_all_workloads(checker: &str) -> bool {
    let scope = checkers::declaration(checker).map(|declared| declared.scope);
    ["coverage", "stats"].contains(&checker) || scope.is_some_and(|it| it != Scope::Workload)
}

/// Runs a checker on each workload that lists it, or else on the first. Returns its violations, or
/// one other result.
pub fn check_each_workload<W: Witness>(
    checker: &str,
    history: &History,
    mut check: impl FnMut(&History) -> Vec<CheckResult<W>>,
) -> Vec<CheckResult<W>> {
    let mut parts = WorkloadPart::all_of(&history.header);
    if parts.is_empty() || sees_all_workloads(checker) {
        return check(history);
    }
    let lists = |part: &WorkloadPart| part.checkers.iter().any(|name| name == checker);
    match parts.iter().any(lists) {
        true => parts.retain(lists),
        false => parts.truncate(1),
    }
    let mut results = Vec::new();
    for part in &parts {
        let (own, indices) = match part.history(history) {
            Ok(own) => own,
            Err(error) => return vec![CheckResult::unknown(Reason::Bug(error.to_string()))],
        };
        for mut checked in check(&own) {
            let rows = checked
                .counterexample
                .iter_mut()
                .flat_map(Witness::rows_mut);
            rows.for_each(|row| row.event = indices[row.event]);
            results.push((part.name.as_str(), checked));
        }
    }
    combine_results(results)
}

fn combine_results<W>(results: Vec<(&str, CheckResult<W>)>) -> Vec<CheckResult<W>> {
    let mut by_rank: BTreeMap<u8, Vec<CheckResult<W>>> = BTreeMap::new();
    let (mut counts, mut notes): (Vec<Count>, _) = (Vec::new(), Vec::new());
    let is_shared = results.iter().any(|(name, _)| *name != results[0].0);
    for (workload, mut checked) in results {
        let rank = match checked.verdict {
            Verdict::Invalid => 0,
            Verdict::Unknown(_) => 1,
            Verdict::Valid => 2,
        };
        counts.extend(checked.counts.drain(..).map(|count| match is_shared {
            true if count.of.is_none() => count.of(workload),
            _ => count,
        }));
        notes.append(&mut checked.notes);
        by_rank.entry(rank).or_default().push(checked);
    }
    let Some((rank, mut worst)) = by_rank.pop_first() else {
        return Vec::new();
    };
    if rank > 0 {
        worst.truncate(1);
    }
    (worst[0].counts, worst[0].notes) = (counts, notes);
    worst
}
