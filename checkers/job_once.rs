//! `job-once`: a job runs at most once per firing time.

use history::{History, NONE, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;

use crate::ident::Ident;
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Situation, Subject,
    ViolationKind,
};
use analysis::unknown::not_applicable;

const DUPLICATE_RUN: ViolationKind = ViolationKind::new("duplicate-run", "Duplicate run");

pub(crate) static JOB_ONCE: Property = Property {
    name: "job-once",
    aliases: &[],
    promise: "No job runs twice for the same firing time.",
    method: "\
A **firing** is one scheduled occurrence of a job. An indeterminate `run` may not have happened,
so it is never a violation.

Sources: ShedLock issue 231 and Quartz issue 548.

### Example

Then n1 and n2 both run the job `j` for 12:00.",
    declaration: Declaration::reading(Functions::Named(&["run", "acquire", "renew", "release"]))
        .needing(&[Situation::Contention]),
    params: &[],
    counts: metrics! {
        number "runs": "successful runs",
        number "firings": "distinct pairs of job and firing time",
        number "repeated": "duplicate runs",
        number "unanswered": "runs whose outcome is unknown",
    },
    evidence: &[Evidence::of(&["runs"], 2)],
    example: Example {
        history: r#"0-1 n1 run j "12:00" -> "12:00"
            2-3 n2 run j "12:01" -> "12:01""#,
        change: ("12:01", "12:00"),
    },
    laws: &[Law::Longer, Law::Timeless, Law::Lasting],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let (mut tried, mut runs, mut named, mut unanswered) = (0, 0, 0, 0);
    for op in history.ops_of(&["run"]) {
        tried += 1;
        unanswered += u64::from(op.outcome() == Outcome::Info);
        runs += u64::from(op.is_ok());
        named += u64::from(op.is_ok() && firing_time(op).is_some());
    }
    if tried == 0 {
        return not_applicable("no job was run");
    }
    let repeated = repeated_runs(history);
    let result = match repeated.first() {
        None => CheckResult::valid(),
        Some(&[first, second]) => explain_duplicate_run(history, first, second),
    };
    result
        .count("runs", runs)
        .count("firings", named - repeated.len() as u64)
        .count("repeated", repeated.len() as u64)
        .count("unanswered", unanswered)
}

/// Each run of a firing that had run before, after that first run.
pub(crate) fn repeated_runs(history: &History) -> Vec<[Op<'_>; 2]> {
    let mut first_run: FxHashMap<(u32, Ident), Op<'_>> = FxHashMap::default();
    let mut repeated = Vec::new();
    for op in history.ops_of(&["run"]).filter(|op| op.is_ok()) {
        let Some(firing_time) = firing_time(op) else {
            continue;
        };
        let firing = (op.key_id().unwrap_or(NONE), Ident::of(firing_time));
        let first = *first_run.entry(firing).or_insert(op);
        if first.invoke.index() != op.invoke.index() {
            repeated.push([first, op]);
        }
    }
    repeated
}

/// The firing time of a run: its argument, or else its result.
pub(crate) fn firing_time(op: Op<'_>) -> Option<ValueRef<'_>> {
    Some(op.input())
        .filter(|firing_time| !firing_time.is_null())
        .or_else(|| op.output().filter(|firing_time| !firing_time.is_null()))
}

/// The name of a run's job, for messages.
pub(crate) fn job_name(history: &History, run: Op<'_>) -> String {
    run.key_id().map_or("the job".to_owned(), |key| {
        format!("job {}", words::value(history.key_value(key)))
    })
}

fn explain_duplicate_run(history: &History, first: Op<'_>, second: Op<'_>) -> CheckResult {
    let mut story = Story::default();
    let firing = firing_time(first).map_or_else(String::new, words::value);
    let job = job_name(history, first);
    for op in [first, second] {
        let who = words::who(op.invoke);
        story.add(op.invoke, format!("{who} begins {job} for {firing}"));
        if let Some(done) = op.completion {
            story.add(done, format!("{who} completes it"));
        }
    }
    story.add_faults(history, 0..second.invoke.index());
    let summary = format!(
        "{DUPLICATE_RUN}: {job} ran twice for {firing}, by {} and by {}",
        words::who(first.invoke),
        words::who(second.invoke)
    );
    CheckResult::invalid(story.violation(
        DUPLICATE_RUN,
        Subject::key(history, first.key_id()),
        summary,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::test_support::oracle;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        JOB_ONCE.check(&script::history("job", text), &Budget::unlimited())
    }

    #[test]
    fn a_firing_that_ran_twice_is_reported() {
        let text = r#"
            0-1 n1 run j "12:00" -> "12:00"
            2-3 n2 run j "12:01" -> "12:01"
            4-5 n2 run k "12:00" -> "12:00"
            6-7 n2 run j "12:00" -> info timeout"#;
        assert_valid(&check_script(text));
        assert_eq!(
            violation_summary(&check_script(&text.replace("\"12:01\"", "\"12:00\""))),
            "Duplicate run: job j ran twice for 12:00, by n1 and by n2"
        );
    }

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&JOB_ONCE, |history| {
            let runs = history.ops_of(&["run"]).filter(|op| op.is_ok());
            let runs: Vec<_> = runs.map(|op| (op.key_id(), op.input().to_json())).collect();
            (0..runs.len()).any(|a| runs[..a].contains(&runs[a]))
        });
    }
}
