use crate::RunLines as _;
use serde_json::{Value, json};

use super::*;
use crate::night::{github, junit};
use crate::published::{PublishedRun, Report};
use crate::{Label, fixtures, html, index, markdown, terminal};
use records::result::RunResult;

/// The kill of a leader, with these figures.
fn kill(mut figures: Value) -> Impact {
    figures["faults"] = json!([{"fault": "kill", "target": "n2", "leader": "n2"}]);
    serde_json::from_value(figures).unwrap()
}

fn outage(ms: u64, resumed: &str) -> Value {
    json!({"ms": ms, "resumed": resumed})
}

fn pass_with_outage(resumed: &str) -> RunResult {
    let (mut run, _) = fixtures::passing_register_run();
    run.impact = Some(vec![kill(json!({"outage": outage(12_700, resumed)}))]);
    run
}

#[test]
fn a_line_states_what_was_measured() {
    let group = json!({"group": "b", "ms": 1600, "resumed": "never"});
    for (figures, expected) in [
        (json!({}), "the effect on writes was not measured"),
        (
            json!({"outage": outage(1160, "during-fault"), "lost_writes": 0, "checked_writes": 640, "elections": 1}),
            "writes stopped for 1.2 s, 0 of 640 lost, 1 election",
        ),
        (
            json!({"outage": outage(12_700, "after-repair"), "failover": false, "busy_host": true}),
            "writes stopped for 12.7 s, until the repair, no failover was seen (on a busy host)",
        ),
        (
            json!({"outage": outage(40, "uninterrupted"), "worst_group": group}),
            "writes to group b stopped for 1.6 s and never resumed",
        ),
        (
            json!({"outage": outage(40, "uninterrupted"), "two_leaders_ms": 25_700, "stale_writes": 2}),
            "writes continued, two leaders for 25.7 s, 2 stale writes accepted",
        ),
    ] {
        assert_eq!(cost(&kill(figures)), expected);
    }
    assert_eq!(figures(&kill(json!({}))), [NOT_MEASURED; 6]);
}

#[test]
fn an_outage_that_ends_under_another_fault_names_its_repair() {
    let mut partial = outage(1500, "after-repair");
    partial["repaired"] = json!({"fault": "kill", "target": "n1", "leader": "n1"});
    let mut impacts = vec![kill(json!({"outage": partial}))];
    assert_eq!(
        cost(&impacts[0]),
        "writes stopped for 1.5 s, until the kill of leader n1 ended"
    );
    assert_eq!(
        stoppage(&impacts),
        Some("writes stopped until one of the faults ended")
    );
    impacts.insert(0, kill(json!({"outage": outage(900, "after-repair")})));
    assert_eq!(stoppage(&impacts), Some("writes stopped until the repair"));
}

#[test]
fn an_imprecise_outage_is_a_range_with_a_hint() {
    for (precision_ms, probed, expected, has_hint) in [
        (4900, false, "between 0.1 and 5.0 s", true),
        (4900, true, "between 0.1 and 5.0 s", false),
        (100, false, "5.0 s", false),
    ] {
        let mut outage = outage(5000, "during-fault");
        outage["precision_ms"] = precision_ms.into();
        outage["probed"] = probed.into();
        let impact = kill(json!({"outage": outage}));
        assert_eq!(figures(&impact)[0], expected);
        assert_eq!(precision_hint(&[impact]).is_some(), has_hint);
    }
}

#[test]
fn a_run_recommends_a_probe_only_if_its_cell_accepts_one() {
    let mut outage = outage(5000, "during-fault");
    outage["precision_ms"] = 4900.into();
    let impacts = [kill(json!({ "outage": outage }))];
    let mut run = pass_with_outage("during-fault");
    assert_eq!(run.precision_hint(&impacts), None);
    run.has_unused_probe = true;
    assert!(run.precision_hint(&impacts).is_some());
}

#[test]
fn a_label_names_nodes_where_it_can() {
    for (fault, target, leader, expected) in [
        ("freeze", "c1", None, "pause of c1"),
        ("cut", "n1-n2,n2-n3", Some("n2"), "partition of leader n2"),
        ("cut", "n1-n2", Some("n2"), "partition of n1-n2 (leader n2)"),
        ("kill", "db-0,db-1", None, "kill of db-0, db-1"),
        ("kill", "a,b,c,d,e", None, "kill of a, b, c and 2 more"),
    ] {
        let impact = json!({"faults": [{"fault": fault, "target": target, "leader": leader}]});
        assert_eq!(label(&serde_json::from_value(impact).unwrap()), expected);
    }
}

#[test]
fn dozens_of_faults_take_four_lines_with_the_worst_first() {
    let with_outage =
        |seconds: u64| kill(json!({"outage": outage(seconds * 1000, "during-fault")}));
    let mut impacts = Vec::from_iter((1..=40).map(with_outage));
    impacts[4].lost_writes = Some(7);
    assert_eq!(
        lines(&impacts),
        [
            "kill of leader n2: writes stopped for 5.0 s, 7 lost",
            "kill of leader n2: writes stopped for 40.0 s",
            "kill of leader n2: writes stopped for 39.0 s",
            "and 37 more faults, with outages of up to 38.0 s",
        ]
    );
}

#[test]
fn every_format_has_the_impact_and_admits_a_stoppage() {
    let (_, history) = fixtures::passing_register_run();
    for (resumed, has_stopped) in [
        ("during-fault", false),
        ("after-repair", true),
        ("never", true),
    ] {
        let run = pass_with_outage(resumed);
        let night = fixtures::suite_run_of(vec![run.clone()]);
        let published = Report {
            runs: vec![PublishedRun::new(run.clone())],
            ..Report::default()
        };
        let pages = [
            html::render(&run, &history, None),
            index::render(
                &night,
                night.exit(),
                &Default::default(),
                &Default::default(),
                None,
            ),
        ];
        for page in &pages {
            assert_eq!(page.contains(r#"<header class="warn">"#), has_stopped);
        }
        for text in pages.into_iter().chain([
            markdown::render(&run),
            index::markdown(&night, night.exit(), &Default::default()),
            terminal::brief_suite(&night.cells(), 100),
            terminal::suite(&night.cells(), 2000),
            junit::render(&night, &Default::default()).unwrap(),
            published.markdown(),
        ]) {
            assert!(text.contains("writes stopped for 12.7 s"), "{text}");
            assert_eq!(text.contains("passed, but writes"), has_stopped, "{text}");
        }
        assert_eq!(published.markdown().contains("✓ Passed:"), !has_stopped);
        assert_eq!(github::annotation(&run).is_some(), has_stopped);
        let summary = terminal::summary(&[&run], 0, night.exit());
        assert_eq!(summary.ends_with(" in 1 cell"), has_stopped);
        assert_eq!(Label::of(&run).words, "passed");
    }
}

#[test]
fn a_repetition_does_not_hide_a_stoppage() {
    let mut later = pass_with_outage("after-repair");
    later.id = "later".to_owned();
    later.started += chrono::TimeDelta::seconds(60);
    let night = fixtures::suite_run_of(vec![pass_with_outage("during-fault"), later]);
    assert_eq!(night.runs[0].result.id, "later");
}

/// The figures are as long as they get in that suite: imprecise, and from a busy host.
#[test]
fn the_summary_of_the_first_suite_fits_30_lines_of_100_columns() {
    let suite: Value = toml::from_str(include_str!("../../../suites/first.toml")).unwrap();
    let runs = suite["cell"].as_array().unwrap().iter().map(|cell| {
        let (mut run, _) = match cell.get("expect") {
            Some(_) => fixtures::stale_write_run(),
            None => fixtures::lost_quorum_run(12),
        };
        run.cell = cell["id"].as_str().unwrap().to_owned();
        run.as_expected = cell.get("expect").map(|_| true);
        run.coverage.notes.clear();
        run.coverage.blind_spots.clear();
        for property in &mut run.properties {
            property.checked.notes.clear();
            property.checked.blind_spots.clear();
        }
        let impacts = cell["faults"].as_array().unwrap().iter().map(|fault| {
            let is_cut = fault["fault"] == "cut";
            serde_json::from_value(json!({
                "faults": [{"fault": fault["fault"], "target": "n1-n2", "leader": is_cut.then_some("n1")}],
                "outage": {"ms": 3000, "precision_ms": 1000, "resumed": "during-fault"},
                "elections": is_cut.then_some(22),
                "stale_writes": (!is_cut).then_some(15),
                "busy_host": true,
            }))
            .unwrap()
        });
        run.impact = Some(Vec::from_iter(impacts));
        run
    });
    let night = fixtures::suite_run_of(runs.collect());
    let cells = terminal::brief_suite(&night.cells(), 100);
    let hint = precision_hint(&night.runs[0].result.impacts()).unwrap();
    let runs = Vec::from_iter(night.runs.iter().map(|run| &run.result));
    let total = terminal::summary(&runs, 0, night.exit());
    let text = format!("{cells}hint: {hint}\n{total}\nindex.html");
    let text = anstream::adapter::strip_str(&text).to_string();
    assert!(text.lines().count() <= 30, "{text}");
    assert!(text.lines().all(|it| it.chars().count() <= 100), "{text}");
}
