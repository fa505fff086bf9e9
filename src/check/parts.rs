//! Gives each checker only the operations of its own workload, if a run had several.

use checkers::{BlindSpot, Count, Findings, Reason, Scope, Verdict};
use history::{History, Rule, WorkloadPart};

fn scope_of(checker: &str) -> Option<Scope> {
    checkers::declaration(checker).map(|declared| declared.scope)
}

/// Whether a built-in checker applies to every workload, and so ignores what operations return.
pub fn sees_all_workloads(checker: &str) -> bool {
    checker == "coverage" || scope_of(checker).is_some_and(|it| it != Scope::Workload)
}

/// Runs a checker on each workload that it applies to: all for one that concerns any client, those
/// that list it, or else the first. Returns its violations, or one other result. If one of them may be
/// known, an undecided result follows them.
pub fn check_each_workload(
    checker: &str,
    history: &History,
    mut check: impl FnMut(&History) -> Vec<Findings>,
) -> Vec<Findings> {
    let mut parts = WorkloadPart::all_of(&history.header);
    let is_of_each = scope_of(checker) == Some(Scope::Clients)
        && history.header.follows(Rule::SEPARATE_WORKLOADS);
    if parts.is_empty() || sees_all_workloads(checker) && !is_of_each {
        return check(history);
    }
    let lists =
        |part: &WorkloadPart| is_of_each || part.checkers.iter().any(|name| name == checker);
    match parts.iter().any(lists) {
        true => parts.retain(lists),
        false => parts.truncate(1),
    }
    let mut results = Vec::new();
    for part in &parts {
        let (own, indices) = match part.history(history) {
            Ok(own) => own,
            Err(error) => return vec![Findings::unknown(Reason::Bug(error.to_string()))],
        };
        for mut checked in check(&own) {
            if let Some(violation) = &mut checked.counterexample {
                violation
                    .rows
                    .iter_mut()
                    .for_each(|row| row.event = indices[row.event]);
                if is_of_each {
                    violation.summary += &format!(", in the workload {}", part.name);
                }
            }
            results.push((part.name.as_str(), checked));
        }
    }
    if is_of_each {
        excuse_inapplicable(checker, &mut results);
    }
    combine_results(results, history.header.has_known_violation(checker))
}

/// Makes it a blind spot that a property does not apply to some workloads, if it holds for another.
fn excuse_inapplicable(checker: &str, results: &mut [(&str, Findings)]) {
    if results.iter().any(|(_, it)| it.verdict == Verdict::Valid) {
        for (workload, checked) in results {
            if let Verdict::Unknown(Reason::NotApplicable(why)) = &checked.verdict {
                let what =
                    BlindSpot::unchecked_property(checker, &format!("in `{workload}`, {why}"));
                *checked = Findings::valid().blind_spot(what);
            }
        }
    }
}

fn combine_results(results: Vec<(&str, Findings)>, keeps_undecided: bool) -> Vec<Findings> {
    let (mut all, mut counts, mut notes): (_, Vec<Count>, _) = (Vec::new(), Vec::new(), Vec::new());
    let is_shared = results.iter().any(|(name, _)| *name != results[0].0);
    for (workload, mut checked) in results {
        counts.extend(checked.counts.drain(..).map(|count| match is_shared {
            true if count.of.is_none() => count.of(workload),
            _ => count,
        }));
        checked.notes.retain(|note| !notes.contains(note));
        notes.append(&mut checked.notes);
        all.push(checked);
    }
    let rank = |checked: &Findings| match checked.verdict {
        Verdict::Invalid => 0,
        Verdict::Unknown(Reason::NotApplicable(_)) => 2,
        Verdict::Unknown(_) => 1,
        Verdict::Valid => 3,
    };
    all.sort_by_key(rank);
    let violations = all.partition_point(|checked| rank(checked) == 0);
    let is_undecided = keeps_undecided && all.get(violations).map(rank) == Some(1);
    all.truncate((violations + usize::from(is_undecided)).max(1));
    if let Some(first) = all.first_mut() {
        (first.counts, first.notes) = (counts, notes);
    }
    all
}
