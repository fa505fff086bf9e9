//! Suite runs and their summary files, read with third-party parsers.

use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::support::{Finished, command, program, results, schism};

/// Four short cells: a pass, a violation, an inconclusive run and an expected violation.
pub const SUITE: &str = r#"
name = "t"
jobs = 2
[defaults]
workload = "register"
system = "conclave"
nodes = 1
time-limit = "2s"
settle = "2s"
[[cell]]
id = "a/passes"
[[cell]]
id = "a/violated"
checker-params = { log_must = ["never said"] }
[[cell]]
id = "little"
coverage = { min-ok = 1000000 }
[[cell]]
id = "control"
checker-params = { log_must = ["never said"] }
expect = "invalid:log-pattern"
"#;

#[test]
fn an_expected_violation_gets_three_attempts() {
    let dir = tempfile::tempdir().unwrap();
    let begin = SUITE.split("[[cell]]").next().unwrap();
    let cell = "[[cell]]\nid = \"control\"\nexpect = \"invalid:log-pattern\"\n";
    std::fs::write(dir.path().join("s.toml"), format!("{begin}{cell}")).unwrap();
    let mut run = command(dir.path(), &["run", "s.toml"]);
    let out = Finished::of(&run.env("GITHUB_ACTIONS", "true").output().unwrap());
    assert_eq!(out.code, 1, "{}", out.stderr);
    assert_eq!(out.stdout.matches("::error ").count(), 1, "{}", out.stdout);
    let printed = "control (3 of 3): NOT AS EXPECTED: passed";
    assert!(out.stderr.contains(printed), "{}", out.stderr);
    let summary = summary(&results(dir.path(), "t"));
    let attempts = summary["cells"][0]["attempts"].as_array().unwrap();
    assert_eq!(attempts.len(), 2, "{summary}");
}

/// Runs a third-party program, which must be installed.
fn run_external(dir: &Path, name: &str, args: &[&str]) -> Finished {
    let output = program(dir, name, args).output();
    Finished::of(&output.unwrap_or_else(|error| panic!("cannot run {name}: {error}")))
}

/// Runs a script with the system's Python.
pub fn python(dir: &Path, script: &str) -> Finished {
    run_external(dir, "/usr/bin/python3", &["-c", script])
}

#[test]
#[ignore = "needs parsers for JUnit, Prometheus and Markdown: ./test all"]
fn third_party_parsers_read_the_summaries() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), SUITE).unwrap();
    let mut run = command(dir.path(), &["run", "s.toml"]);
    let out = Finished::of(&run.env("GITHUB_ACTIONS", "true").output().unwrap());
    assert_eq!(out.code, 1, "{}", out.stderr);
    let errors = out
        .stdout
        .lines()
        .filter(|line| line.starts_with("::error title="));
    assert_eq!(errors.count(), 2, "{}", out.stdout);
    assert!(
        out.stdout.contains("::error title=a/violated::"),
        "{}",
        out.stdout
    );

    let suite_run = results(dir.path(), "t");
    let latest = dir.path().join("results/t/latest");
    assert_eq!(
        latest.canonicalize().unwrap(),
        suite_run.canonicalize().unwrap()
    );
    let summary = summary(&suite_run);
    assert_eq!(
        (&summary["exit"], &summary["verdict"]),
        (&1.into(), &"violation".into())
    );
    let counts = &summary["counts"];
    let of = |outcome: &str| counts[outcome].as_u64().unwrap();
    assert_eq!(
        [
            of("passed"),
            of("violation"),
            of("inconclusive"),
            of("absent")
        ],
        [2, 1, 1, 0]
    );

    let read = python(&suite_run, JUNIT);
    let printed =
        "a/passes none\na/violated Failure violation\nlittle Error inconclusive\ncontrol none\n";
    assert_eq!((read.stdout.as_str(), read.stderr.as_str()), (printed, ""));
    let read = python(&suite_run, PROMETHEUS);
    let printed = "schism_cells passed 2\nschism_cells violation 1\nschism_exit_code 1\n";
    assert!(
        read.stdout.contains(printed),
        "{}{}",
        read.stdout,
        read.stderr
    );
    let check = run_external(
        &suite_run,
        "sh",
        &["-c", "promtool check metrics < metrics.prom"],
    );
    assert_eq!((check.code, check.stderr.as_str()), (0, ""));
    let read = run_external(&suite_run, "cmark-gfm", &["-e", "table", "summary.md"]);
    let (red, table) = (
        read.stdout.find("<strong>a/violated"),
        read.stdout.find("<table>"),
    );
    assert!(red.is_some() && red < table, "{}", read.stdout);
    assert!(read.stdout.contains("<td>a/passes</td>"), "{}", read.stdout);
}

const JUNIT: &str = r#"
from junitparser import JUnitXml
for suite in JUnitXml.fromfile("junit.xml"):
    for case in suite:
        print(case.name, *[f"{type(r).__name__} {r.type}" for r in case.result] or ["none"])
"#;

const PROMETHEUS: &str = r#"
from prometheus_client.parser import text_string_to_metric_families as parse
samples = [s for family in parse(open("metrics.prom").read()) for s in family.samples]
for s in sorted(samples, key=lambda s: (s.name, s.labels.get("outcome", ""))):
    if s.value and not s.name.endswith("seconds"):
        print(s.name, *filter(None, [s.labels.get("outcome")]), int(s.value))
"#;

/// The fingerprints of a cell's violations in a suite run's summary.
fn fingerprints(suite_run: &Path, cell: &str) -> Vec<String> {
    let all = summary(suite_run)["cells"].as_array().unwrap().clone();
    let cell = all.into_iter().find(|found| found["cell"] == cell).unwrap();
    let violations = cell["violations"].as_array().into_iter().flatten();
    violations
        .map(|violation| violation["fingerprint"].as_str().unwrap().to_owned())
        .collect()
}

/// Reads `summary.json` of a suite run.
pub fn summary(suite_run: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(suite_run.join("summary.json")).unwrap()).unwrap()
}

fn known_entry(fingerprint: &str, expires: &str) -> String {
    format!(
        "known = {{ fingerprint = \"{fingerprint}\", issue = \"https://example.org/7\", \
         owner = \"storage\", expires = {expires} }}\n"
    )
}

const VIOLATED: &str = "log-pattern:required-pattern-never-said";

#[test]
fn a_known_violation_is_shown_and_fails_only_after_it_expires() {
    let cell = |id: &str, must: &str, known_entry: &str| {
        format!(
            "[[cell]]\nid = \"{id}\"\nchecker-params = {{ log_must = [{must}] }}\n{known_entry}"
        )
    };
    let (head, _) = SUITE.split_once("[[cell]]").unwrap();
    let suite = format!(
        "{head}{}{}",
        cell(
            "known",
            "\"never said\"",
            &known_entry(VIOLATED, "2999-12-31")
        ),
        cell("mended", "", &known_entry(VIOLATED, "2999-12-31")),
    );
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), &suite).unwrap();
    let out = schism(dir.path(), &["run", "s.toml"]);
    let suite_run = results(dir.path(), "t");
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    assert_eq!(fingerprints(&suite_run, "known"), [VIOLATED]);
    assert_eq!(summary(&suite_run)["counts"]["known-violation"], 1);
    let page = std::fs::read_to_string(suite_run.join("summary.md")).unwrap();
    assert!(page.contains("Not seen this time"), "{page}");
    let junit = std::fs::read_to_string(suite_run.join("junit.xml")).unwrap();
    let cases: Vec<&str> = junit.split("<testcase ").skip(1).collect();
    let is_skipped =
        |case: &str| case.contains("<skipped") && case.contains("type=\"known-violation\"");
    assert!(is_skipped(cases[0]) && !is_skipped(cases[1]), "{junit}");
    assert!(
        !junit.contains("<failure") && !junit.contains("<error"),
        "{junit}"
    );
    // `check` and the stored plan keep the known violation.
    assert_eq!(schism(&suite_run, &["check", "known"]).code, 0);
    let all = schism(dir.path(), &["check", "results/t"]);
    let last = all.stdout.lines().last();
    assert_eq!(
        (all.code, last),
        (0, Some("2 of 2 had the expected outcome"))
    );
    let plan = std::fs::read_to_string(suite_run.join("known/plan.toml")).unwrap();
    assert!(plan.contains(VIOLATED), "{plan}");

    let expired = suite.replace("2999-12-31", "2026-01-31");
    std::fs::write(dir.path().join("s.toml"), expired).unwrap();
    assert_eq!(
        schism(dir.path(), &["run", "s.toml", "--cell", "known"]).code,
        1
    );
}

#[test]
fn invalid_known_entries_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let refuses = |known_entry: &str, expected_text: &str| {
        let (head, _) = SUITE.split_once("[[cell]]").unwrap();
        let suite = format!("{head}[[cell]]\nid = \"a\"\n{known_entry}");
        std::fs::write(dir.path().join("s.toml"), suite).unwrap();
        let out = schism(dir.path(), &["plan", "s.toml"]);
        assert!(
            out.code == 2 && out.stderr.contains(expected_text),
            "{expected_text}: {}",
            out.stderr
        );
    };
    refuses(
        &known_entry("x:y", "2026-12-31"),
        "does not begin with a property",
    );
    refuses(
        &known_entry(VIOLATED, "\"soon\""),
        "expected a date such as",
    );
    refuses(
        &known_entry(VIOLATED, "2026-12-31").replace("owner", "by"),
        "by",
    );
    refuses("known = 7", "a table with `fingerprint`");
    refuses("known = [{ fingerprint = \"crash\" }]", "issue");
    let expected = format!(
        "expect = \"invalid:log-pattern\"\n{}",
        known_entry(VIOLATED, "2026-12-31")
    );
    refuses(&expected, "cannot appear in both");
}

#[test]
fn merged_shards_equal_a_single_run() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), SUITE).unwrap();
    let plan = schism(dir.path(), &["plan", "s.toml", "--json"]);
    let plan: Value = serde_json::from_str(&plan.stdout).unwrap();
    let ids = plan["cells"]
        .as_array()
        .unwrap()
        .iter()
        .map(|cell| cell["id"].as_str().unwrap());
    assert_eq!(
        ids.collect::<Vec<_>>(),
        ["a/passes", "a/violated", "little", "control"]
    );

    let shard = |shard: &str, to: &str| {
        let out = schism(
            dir.path(),
            &["run", "s.toml", "--shard", shard, "--results", to],
        );
        out.code
    };
    assert_eq!(shard("9/9", "none"), 5);
    assert_eq!(shard("2/1", "none"), 2);
    assert_eq!(shard("1/2", "shards/1"), 3);
    let merge = |from: &[&str]| {
        let out = schism(dir.path(), &[&["merge"], from].concat());
        let text = std::fs::read_to_string(results(dir.path(), "t").join("summary.json"));
        (out.code, text.unwrap_or_default())
    };
    // The other shard is missing, and this one has no violation.
    let (code, text) = merge(&["shards"]);
    assert_eq!(code, 4);
    assert!(text.contains("\"a/violated\",\n    \"control\""), "{text}");
    assert_eq!(shard("2/2", "shards/2"), 1);
    assert_eq!(shard("2/2", "shards/2"), 1);
    let (code, whole) = merge(&["shards/2", "shards/1"]);
    assert_eq!(code, 1);
    // Merging is commutative and idempotent.
    assert_eq!(
        merge(&["shards/1", "shards/2", "results"]),
        (1, whole.clone())
    );
    assert_eq!(merge(&["results"]), (1, whole));

    let suite_run = results(dir.path(), "t");
    let summary = summary(&suite_run);
    let cells = summary["cells"].as_array().unwrap();
    let printed = |cell: &Value| (cell["cell"].clone(), cell["counts_as"].clone());
    let printed: Vec<(Value, Value)> = cells.iter().map(printed).collect();
    let expected = [
        ("a/passes", "passed"),
        ("a/violated", "violation"),
        ("little", "inconclusive"),
        ("control", "passed"),
    ];
    assert_eq!(
        printed,
        expected.map(|(cell, outcome)| (cell.into(), outcome.into()))
    );
    let again = cells[1]["attempts"][0]["dir"].as_str().unwrap();
    assert!(
        suite_run.join(again).join("history.jsonl").is_file(),
        "{again}"
    );
    assert_eq!(summary["absent"], Value::Array(Vec::new()));

    assert_eq!(
        schism(dir.path(), &["merge", "nowhere", "--results", "x"]).code,
        4
    );
}

#[test]
fn suite_runs_are_compared_and_pruned() {
    let dir = tempfile::tempdir().unwrap();
    let (head, _) = SUITE.split_once("[[cell]]").unwrap();
    let run = |must: &str| {
        let cells = format!(
            "{head}[[cell]]\nid = \"x\"\n[[cell]]\nid = \"y\"\nchecker-params = {{ log_must = [{must}] }}\n"
        );
        std::fs::write(dir.path().join("s.toml"), cells).unwrap();
        schism(dir.path(), &["run", "s.toml"]).code
    };
    let suite_runs = || -> Vec<std::path::PathBuf> {
        let entries = std::fs::read_dir(dir.path().join("results/t")).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path());
        let mut suite_runs: Vec<_> = paths.filter(|path| !path.is_symlink()).collect();
        suite_runs.sort();
        suite_runs
    };
    assert_eq!(
        [run(""), run(""), run("\"never said\""), run("")],
        [0, 0, 1, 0]
    );
    let all = suite_runs();
    let red = all
        .iter()
        .position(|suite_run| summary(suite_run)["exit"] == 1)
        .unwrap();

    // A damaged suite run only causes a warning.
    std::fs::create_dir_all(dir.path().join("results/t/20260101T000000Z-half/x")).unwrap();
    std::fs::write(
        dir.path()
            .join("results/t/20260101T000000Z-half/x/result.json"),
        "{\"sch",
    )
    .unwrap();
    let trends = schism(dir.path(), &["trends", "results/t"]);
    assert_eq!(trends.code, 0);
    assert!(trends.stdout.contains("✓✓✗✓"), "{}", trends.stdout);
    assert!(
        trends.stdout.contains(VIOLATED) && trends.stdout.contains("in 1 of 2 runs ("),
        "{}",
        trends.stdout
    );
    assert!(trends.stderr.contains("half"), "{}", trends.stderr);
    let page = std::fs::read_to_string(dir.path().join("results/t/latest/index.html")).unwrap();
    let link = format!(
        "../{}/y/report.html",
        all[red].file_name().unwrap().to_str().unwrap()
    );
    assert!(page.contains(&link), "{link}");
    assert_eq!(schism(dir.path(), &["trends", "nowhere"]).code, 5);

    let [a, b] = [&all[0], &all[red]].map(|suite_run| suite_run.to_str().unwrap());
    let compared = schism(dir.path(), &["compare", a, b]);
    assert!(
        compared.stdout.contains("new:") && compared.stdout.contains("log-pattern"),
        "{}",
        compared.stdout
    );
    let runs = [a, b].map(|suite_run| format!("{suite_run}/y"));
    let compared = schism(dir.path(), &["compare", &runs[0], &runs[1]]);
    assert!(
        compared.stdout.contains("second run"),
        "{}",
        compared.stdout
    );
    assert_eq!(schism(dir.path(), &["compare", a, "nowhere"]).code, 2);

    let would = schism(
        dir.path(),
        &["prune", "results", "--keep", "1", "--dry-run"],
    );
    assert_eq!(
        (would.stdout.lines().count(), suite_runs().len()),
        (2, 5),
        "{}",
        would.stdout
    );
    assert_eq!(
        schism(dir.path(), &["prune", "results", "--keep", "1"]).code,
        0
    );
    assert!(suite_runs().contains(&all[red]) && suite_runs().contains(&all[3]));
    assert_eq!(suite_runs().len(), 3);
}

#[test]
fn concurrent_runs_and_merges_do_not_collide() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), SUITE).unwrap();
    let both = |args: [&[&str]; 2]| {
        let started = args.map(|args| {
            let mut command = command(dir.path(), args);
            command
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap()
        });
        started.map(|mut child| child.wait().unwrap().code().unwrap())
    };
    let run = ["run", "s.toml", "--cell", "passes", "--results", "shards"];
    assert_eq!(both([&run, &run]), [0, 0]);
    let latest = dir.path().join("shards/t/latest");
    assert_eq!(summary(&latest)["exit"], 0);
    for _ in 0..5 {
        let merge = ["merge", "shards"];
        assert_eq!(both([&merge, &merge]), [0, 0]);
    }
    let suite_run = results(dir.path(), "t");
    let cells = summary(&suite_run)["cells"].clone();
    assert_eq!(cells[0]["attempts"].as_array().unwrap().len(), 1, "{cells}");
}

/// A suite that duplicates ids soon after the leader is killed.
const DUPLICATE_IDS: &str = r#"
name = "t"
jobs = 1
[defaults]
workload = "ids"
system = "conclave"
settle = "2s"
time-limit = "60s"
[[cell]]
id = "a"
system-params = { dup-ids = true }
faults = [
    { at = "1s", fault = "kill", target = "leader", for = "1s" },
    { at = "50s", fault = "cut", target = "isolate", for = "1s" },
]
"#;

#[test]
fn a_violation_stops_its_run_early_and_is_repeated_and_shrunk() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), DUPLICATE_IDS).unwrap();
    let out = schism(dir.path(), &["run", "s.toml", "--repeat", "2"]);
    assert_eq!(out.code, 1, "{}{}", out.stdout, out.stderr);
    let often = "a: unique-ids:duplicate-id in 2 of 2 runs (34 to 100 %), first after";
    assert!(out.stdout.contains(often), "{}", out.stdout);
    let suite_run = results(dir.path(), "t");
    let cell = &summary(&suite_run)["cells"][0];
    assert_eq!(
        (&cell["shown"][0]["times"], &cell["shown"][0]["runs"]),
        (&2.into(), &2.into())
    );
    assert!(cell["duration_ms"].as_u64() < Some(40_000), "{cell}");
    // The later fault was not injected, and does not make the run inconclusive.
    assert_eq!(cell["outcome"], "violation");

    let run = suite_run.join("a");
    let args = [
        "shrink",
        run.to_str().unwrap(),
        "--within",
        "2m",
        "--repeat",
        "2",
    ];
    let out = schism(dir.path(), &args);
    assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    assert!(
        out.stdout.contains("smallest plan: 1 fault, "),
        "{}",
        out.stdout
    );
    let plan = std::path::Path::new(out.stdout.lines().last().unwrap());
    let again = schism(dir.path(), &["plan", plan.to_str().unwrap()]);
    assert_eq!(again.code, 0, "{}{}", again.stdout, again.stderr);
}

#[test]
fn a_new_violation_is_rerun_and_shrunk_only_once() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), DUPLICATE_IDS).unwrap();
    let suite_run = || schism(dir.path(), &["run", "s.toml", "--follow-up", "50s"]);
    let out = suite_run();
    assert_eq!(out.code, 1, "{}{}", out.stdout, out.stderr);
    assert!(out.stdout.contains("new violation in a:"), "{}", out.stdout);
    let first = results(dir.path(), "t");
    let shown = &summary(&first)["cells"][0]["shown"][0];
    assert!(shown["runs"].as_u64() > Some(1), "{shown}");
    let smallest = first.join("a/smallest.toml");
    let again = schism(dir.path(), &["plan", smallest.to_str().unwrap()]);
    assert_eq!(
        again.code, 0,
        "{}{}{}",
        again.stderr, out.stdout, out.stderr
    );

    let out = suite_run();
    assert_eq!(out.code, 1, "{}{}", out.stdout, out.stderr);
    assert!(!out.stdout.contains("new violation in"), "{}", out.stdout);
}

#[test]
fn a_suite_run_stops_at_its_deadline_and_lists_the_missing_cells() {
    let dir = tempfile::tempdir().unwrap();
    let suite = format!("{DUPLICATE_IDS}[[cell]]\nid = \"b\"\n").replace("dup-ids = true", "");
    std::fs::write(dir.path().join("s.toml"), suite).unwrap();
    let out = schism(dir.path(), &["run", "s.toml", "--deadline", "8s"]);
    assert_eq!(out.code, 4, "{}{}", out.stdout, out.stderr);
    assert!(out.stdout.contains("never ran: b"), "{}", out.stdout);
    let suite_run = results(dir.path(), "t");
    let summary = summary(&suite_run);
    assert_eq!(summary["cells"][0]["outcome"], "interrupted");
    assert_eq!(summary["absent"], serde_json::json!(["b"]));
    let page = std::fs::read_to_string(suite_run.join("summary.md")).unwrap();
    assert!(page.contains("stopped at its deadline"), "{page}");
    let merged = schism(dir.path(), &["merge", "results", "--results", "x"]);
    assert_eq!(merged.code, 4, "{}{}", merged.stdout, merged.stderr);
}
