//! Gives each checker only the operations of its own workload, if a run had several.

use checkers::{BlindSpot, BlindSpotKind, CheckResult, Count, Reason, Scope, Verdict};
use history::{History, WorkloadPart};

/// The counts of an account, whose subjects are the same in every workload.
const COUNTS_BY_REASON: [&str; 2] = ["gap_part", "excused"];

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
    mut check: impl FnMut(&History) -> Vec<CheckResult>,
) -> Vec<CheckResult> {
    let mut parts = WorkloadPart::all_of(&history.header);
    let is_of_each = scope_of(checker) == Some(Scope::Clients);
    if parts.is_empty() || sees_all_workloads(checker) && !is_of_each {
        return check(history);
    }
    let lists =
        |part: &WorkloadPart| is_of_each || part.checkers.iter().any(|name| name == checker);
    if parts.iter().any(lists) {
        parts.retain(lists)
    } else {
        parts.truncate(1)
    }
    let mut results = Vec::new();
    for part in &parts {
        let (own, indices) = match part.history(history) {
            Ok(own) => own,
            Err(error) => return vec![CheckResult::unknown(Reason::Bug(error.to_string()))],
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
fn excuse_inapplicable(checker: &str, results: &mut [(&str, CheckResult)]) {
    if results.iter().any(|(_, it)| it.verdict == Verdict::Valid) {
        for (workload, checked) in results {
            if let Verdict::Unknown(Reason::NotApplicable(why)) = &checked.verdict {
                let what =
                    BlindSpot::unchecked_property(checker, &format!("in `{workload}`, {why}"));
                *checked = CheckResult::valid().blind_spot(what);
            }
        }
    }
}

/// Names the workload in its counts and its account, which are merged with those of others.
fn attribute_to_workload(checked: &mut CheckResult, workload: &str) {
    for count in &mut checked.counts {
        match &mut count.of {
            None => count.of = Some(workload.to_owned()),
            Some(reason) if COUNTS_BY_REASON.contains(&&*count.name) => {
                *reason = format!("{workload}/{reason}");
            }
            Some(_) => {}
        }
    }
    for account in &mut checked.accounts {
        *account = format!("in the workload {workload}, {account}");
    }
    for spot in &mut checked.blind_spots {
        if spot.kind == BlindSpotKind::ExcusedTime {
            spot.text += &format!(", in the workload {workload}");
        }
    }
}

fn combine_results(results: Vec<(&str, CheckResult)>, keeps_undecided: bool) -> Vec<CheckResult> {
    let mut all = Vec::new();
    let mut counts: Vec<Count> = Vec::new();
    let mut remarks = CheckResult::valid();
    let is_shared = results.iter().any(|(name, _)| *name != results[0].0);
    for (workload, mut checked) in results {
        if is_shared {
            attribute_to_workload(&mut checked, workload);
        }
        counts.append(&mut checked.counts);
        remarks.take_remarks(&mut checked);
        all.push(checked);
    }
    let rank = |checked: &CheckResult| match checked.verdict {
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
        first.counts = counts;
        first.take_remarks(&mut remarks);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_accounts_of_two_workloads_stay_apart() {
        let results = ["set", "ids"].map(|workload| {
            let mut checked = CheckResult::valid();
            checked.accounts.push("no write".to_owned());
            checked.counts.push(Count::ms("gap_part", 7).of("counted"));
            (workload, checked)
        });
        let merged = combine_results(results.into(), false).remove(0);
        assert_eq!(
            merged.accounts,
            [
                "in the workload set, no write",
                "in the workload ids, no write"
            ]
        );
        let subjects = Vec::from_iter(merged.counts.into_iter().filter_map(|it| it.of));
        assert_eq!(subjects, ["set/counted", "ids/counted"]);
    }
}
