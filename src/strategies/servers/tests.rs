//! Drives the agenda against simulated servers.

use cluster::actions::file_trigger::{CallCount, FileCall};
use records::result::{Exit, Outcome};

use super::measure::{Measured, Reached, Violation};
use super::points::crash_points;
use super::record::{Activity, Kind, ServerSweep};
use super::status::Status;

fn passed(points: &[usize]) -> Measured {
    Measured {
        outcome: Outcome::Passed,
        sentence: String::new(),
        violations: Vec::new(),
        begun: points.len(),
        reached: points
            .iter()
            .map(|&point| Reached {
                point,
                impact: None,
            })
            .collect(),
        missed: Vec::new(),
        suspect: None,
        recording: None,
    }
}

fn violated(points: &[usize], suspect: Option<usize>) -> Measured {
    let violation = Violation {
        fingerprint: "lost-writes:lost-write".to_owned(),
        documented: None,
    };
    Measured {
        outcome: Outcome::Violation,
        violations: vec![violation],
        suspect,
        ..passed(points)
    }
}

/// Sweeps twelve points of three servers.
fn sweep(mut run: impl FnMut(&[usize]) -> Measured) -> ServerSweep {
    sweep_with(&[], |_, points| run(points))
}

/// The same with these workloads. `run` gets the activity and the points.
fn sweep_with(
    workloads: &[&str],
    mut run: impl FnMut(&Activity, &[usize]) -> Measured,
) -> ServerSweep {
    let calls = ["log", "db"].map(|it| CallCount {
        call: FileCall::Sync,
        path: it.to_owned(),
        count: 3,
    });
    let first = Activity {
        obstacle: Some(String::new()),
        ..Activity::default()
    };
    let mut writes = Activity {
        id: "writes".to_owned(),
        kind: Kind::Writes,
        servers: 3,
        workloads: Vec::from_iter(workloads.iter().map(|&name| name.to_owned())),
        ..Activity::default()
    };
    writes.points = Some(writes.with_repeated_points(crash_points(&Kind::Writes, &calls, true)));
    let mut all = ServerSweep {
        activities: vec![first, writes],
        ..ServerSweep::default()
    };
    while let Some((index, points)) = all.next_batch() {
        let result = run(&all.activities[index], &points);
        let (_, at) = all.add_run(index, points);
        all.activities[index].runs[at].result = Some(result);
        assert!(at < 50, "the sweep does not end");
    }
    all
}

#[test]
fn a_healthy_cluster_is_reused() {
    let all = sweep(passed);
    assert_eq!(
        (
            all.exit(),
            all.activities[1].runs.len(),
            all.activities[1].count(Status::Passed)
        ),
        (Exit::Passed, 3, 12)
    );
}

#[test]
fn a_violation_is_traced_to_its_point_and_confirmed_even_if_another_point_is_suspected() {
    for guilty in 0..12 {
        let all = sweep(|points| {
            if points.contains(&guilty) {
                violated(points, Some(points[0]))
            } else {
                passed(points)
            }
        });
        let activity = &all.activities[1];
        assert_eq!(
            (activity.status(guilty), activity.count(Status::Passed)),
            (Status::Violated, 11)
        );
        let findings = all.findings();
        assert_eq!(
            (&findings[0].runs[0].1.points[..], findings[0].rate().hits),
            (&[guilty][..], 2)
        );
    }
}

#[test]
fn a_violation_that_never_shows_again_still_fails_the_sweep() {
    let mut is_first = true;
    let all = sweep(|points| {
        if std::mem::take(&mut is_first) {
            violated(points, Some(2))
        } else {
            passed(points)
        }
    });
    let rate = all.findings()[0].rate();
    assert_eq!((all.exit(), rate.hits, rate.runs), (Exit::Violation, 1, 4));
}

#[test]
fn a_finding_names_the_point_that_repeats_it_and_not_an_earlier_lucky_one() {
    let (lucky, guilty) = (1, 9);
    let mut has_been_lucky = false;
    let all = sweep(|points| {
        if points.contains(&guilty) {
            violated(points, Some(guilty))
        } else if points.contains(&lucky) && !has_been_lucky {
            has_been_lucky = points == [lucky];
            violated(points, Some(lucky))
        } else {
            passed(points)
        }
    });
    assert_eq!(all.activities[1].status(lucky), Status::Violated);
    let finding = &all.findings()[0];
    let (_, evidence, _) = finding.runs[0];
    assert_eq!(evidence.points, [guilty]);
    assert_eq!((finding.rate().hits, finding.rate().runs), (2, 2));
}

#[test]
fn a_violation_before_any_point_is_blamed_on_none() {
    let all = sweep(|_| violated(&[], None));
    assert_eq!(
        (all.exit(), all.activities[1].count_tried()),
        (Exit::Violation, 0)
    );
}

#[test]
fn a_point_that_was_not_reached_or_had_no_verdict_is_no_pass() {
    let reaching = |count| {
        sweep(move |points| {
            let mut result = passed(points);
            result.reached.retain(|it| it.point < count);
            result
                .missed
                .extend(points.iter().filter(|&&it| it >= count));
            result
        })
    };
    assert_eq!(reaching(11).activities[1].status(11), Status::NotReached);
    assert_eq!(
        super::page::totals(&reaching(11)),
        "0 findings; 11 of 12 points tried"
    );
    assert_eq!(reaching(5).exit(), Exit::Inconclusive);
    let all = sweep(|points| Measured {
        outcome: if points.contains(&5) {
            Outcome::Inconclusive
        } else {
            Outcome::Passed
        },
        ..passed(points)
    });
    assert_eq!(
        (all.exit(), all.activities[1].count_tried()),
        (Exit::Inconclusive, 11)
    );
}

#[test]
fn an_unverified_or_undecided_crash_is_not_mistaken_for_a_call_that_did_not_occur() {
    let without_first = |points: &[usize]| {
        let mut result = passed(points);
        result.reached.retain(|it| it.point != 0);
        result
    };
    assert_eq!(sweep(without_first).exit(), Exit::Inconclusive);
    let mut is_first = true;
    let all = sweep(|points| {
        if std::mem::take(&mut is_first) {
            Measured {
                outcome: Outcome::Inconclusive,
                ..passed(points)
            }
        } else {
            Measured {
                missed: vec![0],
                ..without_first(points)
            }
        }
    });
    assert_eq!(
        (all.exit(), all.activities[1].count_tried()),
        (Exit::Inconclusive, 11)
    );
}

const WORKLOADS: [&str; 4] = ["set", "lock", "ids", "watch"];

#[test]
fn the_first_workload_keeps_every_point_and_the_others_share_them() {
    let mut order = Vec::new();
    let all = sweep_with(&WORKLOADS, |activity, points| {
        let workload = activity.workload_of(points).unwrap();
        assert!(
            points
                .iter()
                .all(|&it| activity.workload_of(&[it]) == Some(workload))
        );
        order.push(workload.to_owned());
        passed(points)
    });
    assert_eq!(order, ["set", "lock", "set", "ids", "set", "watch"]);
    let activity = &all.activities[1];
    let (own, repeated) = activity.points().split_at(12);
    for point in own {
        assert!(!point.is_repeated());
        assert_eq!(
            repeated.iter().filter(|it| it.original() == point).count(),
            1
        );
    }
    assert_eq!((all.exit(), activity.count_tried()), (Exit::Passed, 24));
    assert!(activity.untried_workloads().is_empty());
}

#[test]
fn a_bug_that_only_one_workload_sees_is_found_and_named_with_it() {
    for guilty in &WORKLOADS[1..] {
        let all = sweep_with(&WORKLOADS, |activity, points| {
            if activity.workload_of(points) == Some(guilty) {
                violated(points, Some(points[0]))
            } else {
                passed(points)
            }
        });
        let activity = &all.activities[1];
        assert_eq!(
            (all.exit(), activity.count(Status::Violated)),
            (Exit::Violation, 4)
        );
        let [_, markdown] = super::page::pages(&all);
        assert!(
            markdown.contains(&format!(" of log, with {guilty}")),
            "{markdown}"
        );
    }
}

#[test]
fn a_workload_without_a_verdict_is_named_and_does_not_stand_in_for_the_first() {
    let missing = |names: &'static [&str]| {
        sweep_with(&WORKLOADS, move |activity, points| {
            let mut result = passed(points);
            if names.contains(&activity.workload_of(points).unwrap()) {
                result.reached.clear();
                result.missed = points.to_vec();
            }
            result
        })
    };
    let mut all = missing(&["lock", "ids"]);
    all.activities[1]
        .left_out
        .insert("job".to_owned(), "it is invalid".to_owned());
    assert_eq!(all.exit(), Exit::Passed);
    let sentence = all.row(&all.activities[1]).sentence;
    assert!(
        sentence.ends_with("; not tried with lock, ids, job"),
        "{sentence}"
    );
    for page in super::page::pages(&all) {
        assert!(page.contains("not tried with lock, ids"), "{page}");
        assert!(
            page.contains("not tried with job, because it is invalid"),
            "{page}"
        );
    }
    assert_eq!(missing(&["set"]).exit(), Exit::Inconclusive);
}
