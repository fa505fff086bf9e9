//! Assessments over time, and in published reports.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::assertions::{assert_contains, assert_exit_and_output};
use crate::files::{read, write};

const ASSESS: &str = "assess conclave --event leader-crash --no-remedies";
const LATEST: &str = "results/assess-conclave/latest";

/// Gives the record's event `count` runs with this failover, as measured on an idle host.
fn with_failover(mut record: Value, ms: u64, count: usize) -> Value {
    let runs = record["events"][1]["runs"].as_array_mut().unwrap();
    runs.resize(count, runs[0].clone());
    for run in runs {
        run["impact"]["new_leader_ms"] = json!(ms);
        run["impact"]["outage"]["ms"] = json!(ms);
        run["impact"]["busy_host"] = json!(false);
    }
    record
}

/// Makes the latest assessment follow three whose failover took ten seconds, with another round trip.
fn add_earlier_nights(dir: &Path, latest_ms: u64, latest_runs: usize) {
    let text = read(dir.join(LATEST).join("assessment.json"));
    let record: Value = serde_json::from_str(&text).unwrap();
    for day in 1..=3 {
        let mut earlier = with_failover(record.clone(), 10_000, 3);
        earlier["started"] = json!(format!("2020-01-0{day}T00:00:00Z"));
        earlier["options"] = json!(["conclave", "--rtt 1ms"]);
        let name = format!("results/assess-conclave/assessment-2020010{day}T000000Z-0000000{day}");
        fs::create_dir_all(dir.join(&name)).unwrap();
        write(dir.join(name), "assessment.json", earlier.to_string());
    }
    let mut latest = with_failover(record, latest_ms, latest_runs);
    latest["is_merged"] = json!(false);
    write(dir.join(LATEST), "assessment.json", latest.to_string());
}

#[test]
fn a_slower_failover_is_marked_and_fails_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exit_and_output(dir, ASSESS, 0, "");
    let again = format!("{ASSESS} --resume");
    let failing = format!("{again} --fail-on-regression");

    // The further runs have the real failover, which is far shorter.
    add_earlier_nights(dir, 60_000, 1);
    let out = assert_exit_and_output(dir, &again, 0, "");
    assert!(dir.join(LATEST).join("runs/leader-crash-3").exists());
    assert!(!out.stdout.contains("regression"), "{}", out.stdout);

    add_earlier_nights(dir, 40_000, 3);
    let out = assert_exit_and_output(dir, &again, 0, "leader-crash: regression");
    assert_contains(
        &out.stdout,
        &[
            "new leader: 10.0 s → 40.0 s",
            "changed: options",
            "--rtt 1ms",
        ],
    );
    let page = read(dir.join(LATEST).join("index.html"));
    assert_contains(&page, &["but a regression", "Impact over time"]);
    assert_exit_and_output(dir, "trends results/assess-conclave", 0, "^ regression");

    assert_exit_and_output(dir, &failing, 1, "leader-crash: regression");
    assert_contains(&read(dir.join(LATEST).join("junit.xml")), &["<failure"]);
    assert_exit_and_output(
        dir,
        &format!("merge {LATEST}"),
        1,
        "leader-crash: regression",
    );

    // Shards cannot repeat an event that was slow by chance.
    add_earlier_nights(dir, 40_000, 1);
    let merged = assert_exit_and_output(dir, &format!("merge {LATEST}"), 0, "too few runs confirm");
    assert!(!merged.stdout.contains(": regression"), "{}", merged.stdout);
}

#[test]
fn another_cluster_of_the_product_is_no_regression() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exit_and_output(dir, ASSESS, 0, "");
    add_earlier_nights(dir, 40_000, 3);
    let has_regression = || {
        let trends = assert_exit_and_output(dir, "trends results/assess-conclave", 0, "");
        trends.stdout.contains("^ regression")
    };
    assert!(has_regression());
    let mut record: Value =
        serde_json::from_str(&read(dir.join(LATEST).join("assessment.json"))).unwrap();
    record["cluster"] = json!("another");
    write(dir.join(LATEST), "assessment.json", record.to_string());
    assert!(!has_regression());
}

#[test]
fn only_the_figures_of_another_version_are_measured_again_for_a_report() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exit_and_output(dir, ASSESS, 0, "");
    add_earlier_nights(dir, 54_300, 1);
    let publish = format!("publish {LATEST} --out site");
    assert_exit_and_output(dir, &publish, 3, "figures differ from the record");

    for page in ["index.html", "summary.md"] {
        let text = read(dir.join(LATEST).join(page));
        write(
            dir.join(LATEST),
            page,
            text.replace(env!("CARGO_PKG_VERSION"), "0.6.0"),
        );
    }
    assert_exit_and_output(dir, &publish, 0, "");
    assert!(!read(dir.join("site/summary.md")).contains("54.3 s"));
    assert_exit_and_output(dir, "verify site", 0, "");
}

#[test]
fn a_published_assessment_has_its_authors_text_and_keeps_foreign_files() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exit_and_output(dir, ASSESS, 0, "");
    let site = dir.join("site");
    fs::create_dir(&site).unwrap();
    let publish = format!("publish {LATEST} --out site");
    write(&site, "about.toml", "titel = 'x'");
    assert_exit_and_output(dir, &publish, 2, "about.toml");

    write(
        &site,
        "about.toml",
        "title = 'Ours <b>'\nauthor = 'The team'",
    );
    assert_exit_and_output(dir, &publish, 0, "");
    let expected = [
        "Ours &lt;b&gt;",
        "By The team",
        "Method",
        "not tested",
        "schism verify .",
    ];
    assert_contains(&read(site.join("index.html")), &expected);
    assert_exit_and_output(&site, "verify .", 0, "");

    write(&site, "about.toml", "summary = ['Second thoughts.']");
    write(&site, "notes.txt", "mine");
    assert_exit_and_output(dir, "publish site --out site", 0, "");
    assert_contains(&read(site.join("summary.md")), &["Second thoughts."]);

    let small = dir.join("small");
    assert_exit_and_output(dir, "publish site --history-max 0 --out small", 0, "");
    assert_exit_and_output(dir, "publish small --out small", 0, "");
    assert_contains(
        &read(small.join("summary.md")),
        &["The archive has 1 of them"],
    );
    let verified = assert_exit_and_output(&small, "verify .", 3, "the author left them out");
    assert_contains(&verified.stdout, &["1 of "]);
    let size = |report: &Path| fs::metadata(report.join("evidence.tar.zst")).unwrap().len();
    assert!(size(&small) < size(&site));
    assert_exit_and_output(&site, "verify .", 0, "");

    write(&site, "index.html", "edited");
    assert_exit_and_output(dir, &publish, 2, "schism did not write this file");
    assert_eq!(
        read(site.join("index.html")) + &read(site.join("notes.txt")),
        "editedmine"
    );
}
