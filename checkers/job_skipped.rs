//! `job-skipped`: a periodic job skips no firing.

use std::collections::BTreeMap;

use history::{History, NONE, Op, Outcome};

use crate::job_once::{firing_time, job_name};
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Situation, Subject,
    ViolationKind,
};
use analysis::unknown::not_applicable;

const SKIPPED_FIRING: ViolationKind = ViolationKind::new("skipped-firing", "Skipped firing");

pub(crate) static JOB_SKIPPED: Property = Property {
    name: "job-skipped",
    aliases: &[],
    promise: "A job runs for every firing between its first and its last successful run.",
    method: "\
The history must number each job's [firings](job-once.md) consecutively. A late or indeterminate
`run` suffices for its firing. The checker misses a job that stops for good;
[`lease-stuck`](lease-stuck.md) checks that job's lock.

### Example

Then firings 6 and 8 have run, but firing 7 has not.",
    declaration: Declaration::reading(Functions::Named(&["run", "acquire", "renew", "release"]))
        .needing(&[Situation::Contention]),
    params: &[],
    counts: metrics! {
        number "intervals": "pairs of successive successful firings of a job",
        number "skipped": "firings that did not run",
    },
    evidence: &[Evidence::of(&["intervals"], 1)],
    example: Example {
        history: "0-1 n1 run j 6 -> 6
            2-3 n1 run j 7 -> 7
            4-5 n2 run j 8 -> 8",
        change: ("-> 7", "-> fail not-held"),
    },
    laws: &[Law::Longer, Law::Timeless],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    // The firings that may have run, each with a successful run if it has one.
    let mut firings: BTreeMap<(u32, i64), Option<Op<'_>>> = BTreeMap::new();
    for op in history
        .ops_of(&["run"])
        .filter(|op| op.outcome() != Outcome::Fail)
    {
        let Some(firing) = firing_time(op).and_then(|firing_time| firing_time.as_i64()) else {
            return not_applicable("a run has no firing number");
        };
        let run = firings
            .entry((op.key_id().unwrap_or(NONE), firing))
            .or_default();
        *run = run.or(op.is_ok().then_some(op));
    }
    if firings.is_empty() {
        return not_applicable("no job was run");
    }
    let runs: Vec<(u64, i64, Op<'_>)> = (0..)
        .zip(firings)
        .filter_map(|(rank, ((_, firing), run))| Some((rank, firing, run?)))
        .collect();
    let (mut intervals, mut skipped, mut result) = (0, 0_u64, None);
    for pair in runs.windows(2) {
        let ((rank, from, before), (next_rank, to, after)) = (pair[0], pair[1]);
        if before.key_id() != after.key_id() {
            continue;
        }
        let missing = to.abs_diff(from) - (next_rank - rank);
        intervals += 1;
        skipped = skipped.saturating_add(missing);
        if missing > 0 && result.is_none() {
            result = Some(explain_skipped_runs(
                history,
                [(from, before), (to, after)],
                missing,
            ));
        }
    }
    result
        .unwrap_or_else(CheckResult::valid)
        .count("intervals", intervals)
        .count("skipped", skipped)
}

fn explain_skipped_runs(history: &History, runs: [(i64, Op<'_>); 2], missing: u64) -> CheckResult {
    let mut story = Story::default();
    for (firing, op) in runs {
        let note = format!("{} runs firing {firing}", words::who(op.invoke));
        story.add(op.completion.unwrap_or(op.invoke), note);
    }
    story.add_faults_within(history);
    let [(from, op), (to, _)] = runs;
    let summary = format!(
        "{SKIPPED_FIRING}: {} did not run for {missing} of the firings between {from} and {to}",
        job_name(history, op)
    );
    CheckResult::invalid(story.violation(
        SKIPPED_FIRING,
        Subject::key(history, op.key_id()),
        summary,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&JOB_SKIPPED, |history| {
            let runs: Vec<Op<'_>> = history.ops_of(&["run"]).collect();
            let has = |firing: i64, outcome: Outcome| {
                runs.iter()
                    .any(|op| op.input().as_i64() == Some(firing) && op.outcome() == outcome)
            };
            (0..20).any(|firing| {
                (0..firing).any(|earlier| has(earlier, Outcome::Ok))
                    && (firing..20).any(|later| has(later, Outcome::Ok))
                    && !has(firing, Outcome::Ok)
                    && !has(firing, Outcome::Info)
            })
        });
    }
}
