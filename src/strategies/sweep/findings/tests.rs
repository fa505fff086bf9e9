use records::result::Exit;

use super::*;
use crate::strategies::sweep::record::{Aim, SCHEMA, Step};

/// A sweep of cases such as `plain alone acquire drop: passed control=passed`. The step `-` is a
/// quiet conversation.
pub fn sweep_of(cases: &[&str]) -> Sweep {
    let mut runs = 0;
    let cases = cases.iter().map(|text| {
        let (place, statuses) = text.split_once(':').unwrap();
        let place = Vec::from_iter(place.split(' ').map(str::to_owned));
        let step = Step {
            step: place[2].clone(),
            is_request: false,
            command: "SET".to_owned(),
            nth: 1,
        };
        let run = |word: &str| {
            runs += 1;
            CaseRun {
                dir: format!("runs/L{runs}"),
                is_control: word.starts_with("control="),
                status: status_of(word.trim_start_matches("control=")),
            }
        };
        Case {
            variant: place[0].clone(),
            script: place[1].clone(),
            aim: place.get(3).cloned().map(|column| Aim { step, column }),
            runs: statuses.split_whitespace().map(run).collect(),
        }
    });
    Sweep {
        schema: SCHEMA,
        system: "db".to_owned(),
        version: "1.0".to_owned(),
        variants: vec!["plain".to_owned(), "shared".to_owned(), "reused".to_owned()],
        cases: cases.collect(),
        ..Sweep::default()
    }
}

fn status_of(word: &str) -> Status {
    let fingerprint = match word {
        "passed" => return Status::Passed,
        "limit" => return Status::LeaseLimit,
        "missed" => return Status::NotReached,
        "undecided" => return Status::Undecided("The host stalled.".to_owned()),
        "orphan" => ORPHANED_LOCK,
        "two" | "documented" => ONE_CAUSE[0],
        "early" => ONE_CAUSE[1],
        other => other,
    };
    Status::Violated(Violated {
        fingerprint: fingerprint.to_owned(),
        summary: format!("It shows {word}"),
        documented: (word == "documented").then(|| "The manual says so.".to_owned()),
    })
}

fn groups(cases: &[&str]) -> Vec<Vec<usize>> {
    sweep_of(cases)
        .findings()
        .into_iter()
        .map(|it| it.cases)
        .collect()
}

#[test]
fn only_an_orphaned_lock_is_split_by_taking_and_letting_go() {
    let cases = [
        "plain alone acquire drop: orphan x",
        "plain alone release drop: orphan x",
        "plain gives-up acquire drop: orphan x",
    ];
    assert_eq!(groups(&cases), [vec![0], vec![1, 2], vec![0, 1, 2]]);
}

#[test]
fn only_the_default_variant_absorbs_others() {
    let cases = ["shared alone -: x", "reused alone -: x", "plain alone -: x"];
    assert_eq!(groups(&cases), [[2, 0, 1]]);
    assert_eq!(groups(&cases[..2]).len(), 2);
}

#[test]
fn two_holders_and_an_early_loss_are_one_finding_at_one_step_of_one_variant() {
    for (cases, findings) in [
        (
            [
                "plain alone renew drop: early",
                "plain alone renew late: two",
            ],
            1,
        ),
        (["plain alone -: early", "plain waits -: two"], 1),
        (
            [
                "plain alone renew drop: early",
                "plain alone acquire drop: two",
            ],
            2,
        ),
        (["plain alone -: early", "shared alone -: two"], 2),
    ] {
        assert_eq!(groups(&cases).len(), findings, "{cases:?}");
    }
}

#[test]
fn the_evidence_is_the_last_violation_of_a_case_that_repeated() {
    let sweep = sweep_of(&[
        "plain alone acquire drop: x",
        "plain alone acquire late: undecided x x passed control=x",
    ]);
    let finding = &sweep.findings()[0];
    assert_eq!(
        (&*finding.run.dir, &*finding.cases),
        ("runs/L4", &[1, 0][..])
    );
    assert_eq!((finding.repeated, finding.repetitions), (1, 2));
}

#[test]
fn a_control_removes_a_finding_only_if_each_of_its_cases_passes() {
    for (runs, expected) in [
        ("control=limit", Control::Removed),
        ("control=missed", Control::Undecided),
        ("control=y control=passed", Control::Other("y")),
        ("control=x control=y", Control::Kept),
    ] {
        let sweep = sweep_of(&[
            "plain alone acquire drop: x control=passed",
            &format!("plain alone acquire late: x {runs}"),
        ]);
        assert_eq!(sweep.findings()[0].control, Some(expected));
    }
}

#[test]
fn a_pass_needs_a_verdict_for_every_case_and_a_fault_at_every_step() {
    let passed = "plain alone acquire drop: passed";
    for (case, expected) in [
        ("acquire late: missed", Exit::Passed),
        (
            "release late: undecided missed limit control=x",
            Exit::Passed,
        ),
        ("release late: documented", Exit::Passed),
        ("release late: missed", Exit::Inconclusive),
        ("acquire late: undecided control=passed", Exit::Inconclusive),
        ("acquire late:", Exit::Inconclusive),
        ("acquire late: x documented passed", Exit::Violation),
    ] {
        assert_eq!(
            sweep_of(&[passed, &format!("plain alone {case}")]).exit(),
            expected,
            "{case}"
        );
    }
    assert_eq!(
        sweep_of(&["plain alone -: passed"]).exit(),
        Exit::Inconclusive
    );
    let unfinished = Sweep {
        unfinished: Some("interrupted".to_owned()),
        ..sweep_of(&[passed])
    };
    assert_eq!(unfinished.exit(), Exit::Inconclusive);
}
