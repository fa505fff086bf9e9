//! Tests of the rule on simulated suite runs, and of the summaries on written ones.

use std::fs;

use checkers::impact::Impact;
use chrono::TimeDelta;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::*;
use crate::night::{junit, merge, prometheus};
use crate::{fixtures, prune};
use records::night::{SuitePlan, place};
use records::result::{Exit, RunResult};
use records::results;

fn failover(ms: u64) -> Impact {
    serde_json::from_value(json!({
        "faults": [{"id": 1, "fault": "kill", "target": format!("n{}", ms % 3), "leader": "n1"}],
        "outage": {"ms": ms, "precision_ms": 50, "resumed": "during-fault"},
        "failover": true, "new_leader_ms": ms,
    }))
    .unwrap()
}

/// An election of etcd. A tenth have a split vote, and without a probe half the writers time out.
fn election(random: &mut StdRng, timeout_ms: u64, is_probed: bool) -> Impact {
    let rounds = 1 + u64::from(random.random_bool(0.1));
    let ms = (0..rounds)
        .map(|_| random.random_range(timeout_ms..2 * timeout_ms))
        .sum();
    let mut impact = failover(ms);
    if !is_probed && random.random_bool(0.5) {
        let outage = impact.outage.as_mut().unwrap();
        outage.ms = ms.next_multiple_of(5000);
        outage.precision_ms = 4950;
    }
    impact
}

/// One character for each suite run: `^` if any figure is marked.
fn marks(nights: &[Vec<Impact>]) -> String {
    let points = nights.iter().map(|samples| FaultImpact {
        fault: String::new(),
        is_random: false,
        samples: samples.clone(),
    });
    let series = Series {
        cell: String::new(),
        fault: String::new(),
        points: points.enumerate().collect(),
    };
    let trends = ImpactTrends {
        nights: vec![fixtures::suite_run_of(Vec::new()); nights.len()],
        ..ImpactTrends::default()
    };
    let mut records = vec![Record::default(); nights.len()];
    trends.judge(&series, &mut records);
    records
        .iter()
        .map(|it| it.marked().next().map_or('.', |_| '^'))
        .collect()
}

#[test]
fn a_tripled_failover_is_marked_and_unchanged_nights_rarely_are() {
    let mut random = StdRng::seed_from_u64(1);
    for is_probed in [true, false] {
        let mut count_marks = |later: &[u64]| {
            let night =
                |ms: &u64| Vec::from_iter((0..3).map(|_| election(&mut random, *ms, is_probed)));
            let nights = Vec::from_iter([1000; 5].iter().chain(later).map(night));
            marks(&nights)[5..].matches('^').count()
        };
        let found: usize = (0..300).map(|_| count_marks(&[3000])).sum();
        let wrong: usize = (0..100).map(|_| count_marks(&[1000; 20])).sum();
        assert!(
            found >= 285 && wrong <= 50,
            "{found} of 300, {wrong} of 2000"
        );
    }
}

#[test]
fn single_runs_are_marked_at_once_if_obvious_and_otherwise_when_the_change_lasts() {
    let of = |times: &[u64]| marks(&Vec::from_iter(times.iter().map(|ms| vec![failover(*ms)])));
    assert_eq!(of(&[1100, 1400, 4700, 4100, 3900, 1300]), "..^^^.");
    assert_eq!(
        of(&[1100, 1400, 1200, 1300, 1250, 2500, 2600, 2400]),
        ".......^"
    );
    assert_eq!(of(&[1100, 1400, 1200, 2600, 1300]), ".....");
    let lucky_start = [1855, 1113, 1108, 2222, 2475, 2310, 3322, 2415];
    assert_eq!(of(&lucky_start), "........");
    assert_eq!(of(&[30, 40, 30, 200, 200, 200]), "......");
}

#[test]
fn each_kind_of_harm_is_marked_unless_the_host_or_a_timeout_explains_it() {
    let night = |changes: &Value| {
        let mut all = json!(failover(1200));
        all.as_object_mut()
            .unwrap()
            .extend(changes.as_object().unwrap().clone());
        vec![serde_json::from_value::<Impact>(all).unwrap(); 3]
    };
    let normal = night(&json!({"lost_writes": 0, "two_leaders_ms": 0, "stale_writes": 0}));
    let timeout = json!({"ms": 5000, "precision_ms": 4900, "resumed": "after-repair"});
    for (changes, expected) in [
        (json!({"lost_writes": 2}), "..^^."),
        (json!({"stale_writes": 1}), "..^^."),
        (json!({"two_leaders_ms": 900}), "..^^."),
        (
            json!({"outage": timeout, "failover": false, "new_leader_ms": null}),
            "..^^.",
        ),
        (json!({"outage": timeout}), "....."),
        (json!({"new_leader_ms": 9000, "busy_host": true}), "....."),
    ] {
        let other = night(&changes);
        assert_eq!(
            marks(&[&normal, &normal, &other, &other, &normal].map(Vec::clone)),
            expected,
            "{changes}"
        );
    }
}

#[test]
fn usual_runs_on_a_busy_host_outvote_one_slow_run_but_slow_ones_mark_nothing() {
    let on_busy_host = |ms: u64| {
        let mut impact = failover(ms);
        impact.busy_host = true;
        impact
    };
    let usual = vec![failover(1200); 3];
    let slow = vec![failover(6000); 3];
    for (idle_ms, busy_ms, expected) in [
        (6000, 1300, "...^"),
        (6000, 6000, "..^^"),
        (1200, 6000, "...^"),
    ] {
        let mixed = vec![
            failover(idle_ms),
            on_busy_host(busy_ms),
            on_busy_host(busy_ms),
        ];
        let nights = [usual.clone(), usual.clone(), mixed, slow.clone()];
        assert_eq!(marks(&nights), expected, "{idle_ms} and {busy_ms} ms");
    }
}

#[test]
fn imprecise_nights_do_not_make_a_regression_the_baseline() {
    let nights = [1200, 1300, 4000, 5000, 5000, 5000, 4000].map(|ms| {
        let mut impact = failover(ms);
        impact.new_leader_ms = None;
        if ms == 5000 {
            impact.outage.as_mut().unwrap().precision_ms = 4900;
        }
        vec![impact; 3]
    });
    assert_eq!(marks(&nights), "..^...^");
}

fn run_with(ms: u64) -> RunResult {
    static RUN: std::sync::LazyLock<RunResult> =
        std::sync::LazyLock::new(|| fixtures::passing_register_run().0);
    let mut run = RUN.clone();
    run.cell = "a".to_owned();
    run.id = ms.to_string();
    run.plan = "[[cell]]\nsystem = './db'".to_owned();
    run.properties.clear();
    run.faults[0].id = 1;
    run.faults[0].fault = "kill".to_owned();
    run.impact = Some(vec![failover(ms)]);
    run
}

#[test]
fn repeated_runs_give_a_median_and_a_range_and_no_unmeasured_figure() {
    let night = fixtures::suite_run_of([1900, 1100, 1200].map(run_with).to_vec());
    let all = json!(cell_impact::of_cell(&night, "a"));
    assert_eq!(all[0]["fault"], "kill:leader");
    assert_eq!(
        all[0]["outage_ms"],
        json!({"median": 1200.0, "min": 1100, "max": 1900, "samples": 3})
    );
    assert!(all[0]["lost_writes"].is_null());
    assert_eq!(
        cell_impact::describe_repeated(&night)[0].1[0],
        "writes stopped: 1.2 s (1.1 s to 1.9 s)"
    );
    let metrics = prometheus::render(&night, night.exit(), &Default::default());
    assert!(
        metrics.contains("fault=\"kill:leader\",stat=\"max\"} 1.9\n"),
        "{metrics}"
    );
    assert!(!metrics.contains("lost_writes"));
}

#[test]
fn faults_are_named_after_the_plan() {
    let mut run = run_with(1000);
    run.plan = "[[cell]]\nfaults = [{ for = '1s', repeat = 2 }, { for = '9s' }]".to_owned();
    let mut impacts = vec![failover(1000); 3];
    for (fault, impact) in run.faults.iter_mut().zip(&mut impacts) {
        fault.fault = "kill".to_owned();
        fault.target = "one".to_owned();
        impact.faults[0].id = Some(fault.id);
        impact.faults[0].leader.take_if(|_| fault.id > 1);
    }
    run.impact = Some(impacts.to_vec());
    let names = |run: &RunResult| {
        let all = cell_impact::of_cell(&fixtures::suite_run_of(vec![run.clone()]), "a");
        Vec::from_iter(all.into_iter().map(|it| it.fault))
    };
    assert_eq!(
        names(&run),
        ["kill:one", "kill:one #2", "kill:one (hit the leader)"]
    );
    run.random_faults = vec![1, 2, 3];
    assert_eq!(names(&run), ["random kill", "random kill (hit the leader)"]);
}

/// Writes a finished suite run of a suite that fails on a regression.
fn write_night(results: &Path, day: i64, timeout_ms: u64, shard: Option<&str>) -> PathBuf {
    let started = chrono::DateTime::UNIX_EPOCH + TimeDelta::days(day);
    let dir = results.join(started.format("s/%Y%m%dT%H%M%SZ-abcd").to_string());
    let run = dir.join(place("a", 1));
    fs::create_dir_all(run.join("db")).unwrap();
    fs::write(
        run.join("db/system.toml"),
        format!("files.'db.conf' = '''\nx=1\ntimeout={timeout_ms}\n'''"),
    )
    .unwrap();
    results::write_result(&run, &run_with(timeout_ms + 200)).unwrap();
    records::inventory::record(&run).unwrap();
    let mut planned = SuitePlan::starting_at(started, "s", vec!["a".to_owned()]);
    planned.shard = shard.map(|it| it.parse().unwrap());
    planned.write(&dir).unwrap();
    Record::enable_failing(&dir).unwrap();
    dir
}

fn conclude(dir: &Path) -> Exit {
    let night = Night::read(dir).unwrap();
    ImpactTrends::until(dir, &night).store_latest().unwrap();
    Record::stored_exit(dir, &night)
}

#[test]
fn a_regression_fails_the_merge_and_names_the_changed_line() {
    let dir = tempfile::tempdir().unwrap();
    for day in 0..2 {
        assert_eq!(
            conclude(&write_night(dir.path(), day, 1000, None)),
            Exit::Passed
        );
    }
    let shard = write_night(dir.path(), 2, 4000, Some("1/2"));
    assert_eq!(conclude(&shard), Exit::Passed);
    let (merged, night) = merge::merge(&[shard], dir.path(), None).unwrap();
    assert_eq!(conclude(&merged), Exit::Violation);
    let xml = junit::render(&night, &Record::read(&merged).unwrap()).unwrap();
    for part in [
        "type=\"regression\"",
        "db.conf in system.toml, line 2: timeout=1000 → timeout=4000",
    ] {
        assert!(xml.contains(part), "{xml}");
    }
}

#[test]
fn a_regression_outlasts_pruning_and_the_shown_nights_until_it_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let night = |day, timeout_ms| write_night(dir.path(), day, timeout_ms, None);
    for day in 0..70 {
        let written = night(day, if day < 12 { 1000 } else { 4000 });
        if day % 20 == 12 {
            assert_eq!(conclude(&written), Exit::Violation, "{day}");
        }
    }
    assert_eq!(conclude(&night(70, 4000)), Exit::Violation);
    let old = prune::prunable(dir.path(), 1, results::wall_clock(), |_| None).unwrap();
    assert!(!old.is_empty());
    old.iter().for_each(|it| fs::remove_dir_all(it).unwrap());
    assert_eq!(conclude(&night(71, 4000)), Exit::Violation);
    assert!(
        ImpactTrends::read(&dir.path().join("s"), 1)
            .accept()
            .unwrap()
    );
    assert_eq!(conclude(&night(72, 4000)), Exit::Passed);
    assert_eq!(conclude(&night(73, 12_000)), Exit::Violation);
}
