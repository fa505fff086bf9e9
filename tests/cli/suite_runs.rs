//! Suite runs and their summary files, read with third-party parsers.

use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::{dir_with_suite, read, write};
use crate::support::{ProcessOutput, command, program_command, run_to_exit, schism, suite_run_dir};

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
    let begin = SUITE.split("[[cell]]").next().unwrap();
    let cell = "[[cell]]\nid = \"control\"\nexpect = \"invalid:log-pattern\"\n";
    let dir = dir_with_suite(format!("{begin}{cell}"));
    let mut run = command(&dir, &["run", "s.toml"]);
    let out = run_to_exit(run.env("GITHUB_ACTIONS", "true"));
    assert_eq!(out.code, 1, "{}", out.stderr);
    assert_eq!(out.stdout.matches("::error ").count(), 1, "{}", out.stdout);
    let printed = "control (3 of 3): NOT AS EXPECTED: passed";
    assert_contains(&out.stderr, &[printed]);
    let summary = read_summary(&suite_run_dir(&dir, "t"));
    let attempts = summary["cells"][0]["attempts"].as_array().unwrap();
    assert_eq!(attempts.len(), 2, "{summary}");
}

/// Runs a third-party program, which must be installed.
fn run_external_program(dir: &Path, name: &str, args: &[&str]) -> ProcessOutput {
    let output = program_command(dir, name, args).output();
    ProcessOutput::from_output(&output.unwrap_or_else(|error| panic!("cannot run {name}: {error}")))
}

/// Runs a script with the system's Python.
pub fn run_python(dir: &Path, script: &str) -> ProcessOutput {
    run_external_program(dir, "/usr/bin/python3", &["-c", script])
}

#[test]
#[ignore = "needs parsers for JUnit, Prometheus and Markdown: ./test all"]
fn third_party_parsers_read_the_summaries() {
    let dir = dir_with_suite(SUITE);
    let mut run = command(&dir, &["run", "s.toml"]);
    let out = run_to_exit(run.env("GITHUB_ACTIONS", "true"));
    assert_eq!(out.code, 1, "{}", out.stderr);
    let errors = out
        .stdout
        .lines()
        .filter(|line| line.starts_with("::error title="));
    assert_eq!(errors.count(), 2, "{}", out.stdout);
    assert_contains(&out.stdout, &["::error title=a/violated::"]);

    let suite_run = suite_run_dir(&dir, "t");
    let latest = dir.path().join("results/t/latest");
    assert_eq!(
        latest.canonicalize().unwrap(),
        suite_run.canonicalize().unwrap()
    );
    let summary = read_summary(&suite_run);
    assert_eq!(summary["exit"], 1);
    assert_eq!(summary["verdict"], "violation");
    let outcomes = ["passed", "violation", "inconclusive", "absent"];
    let counts = outcomes.map(|outcome| summary["counts"][outcome].as_u64().unwrap());
    assert_eq!(counts, [2, 1, 1, 0]);

    let read = run_python(&suite_run, JUNIT);
    let printed =
        "a/passes none\na/violated Failure violation\nlittle Error inconclusive\ncontrol none\n";
    assert_eq!((read.stdout.as_str(), read.stderr.as_str()), (printed, ""));
    let read = run_python(&suite_run, PROMETHEUS);
    let printed = "schism_cells passed 2\nschism_cells violation 1\nschism_exit_code 1\n";
    assert_contains(&read.stdout, &[printed]);
    let check = run_external_program(
        &suite_run,
        "sh",
        &["-c", "promtool check metrics < metrics.prom"],
    );
    assert_eq!((check.code, check.stderr.as_str()), (0, ""));
    let read = run_external_program(&suite_run, "cmark-gfm", &["-e", "table", "summary.md"]);
    let (red, table) = (
        read.stdout.find("<strong>a/violated"),
        read.stdout.find("<table>"),
    );
    assert!(red.is_some() && red < table, "{}", read.stdout);
    assert_contains(&read.stdout, &["<td>a/passes</td>"]);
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
fn violation_fingerprints(suite_run: &Path, cell: &str) -> Vec<String> {
    let all = read_summary(suite_run)["cells"].as_array().unwrap().clone();
    let cell = all.into_iter().find(|found| found["cell"] == cell).unwrap();
    let violations = cell["violations"].as_array().into_iter().flatten();
    violations
        .map(|violation| violation["fingerprint"].as_str().unwrap().to_owned())
        .collect()
}

/// Reads `summary.json` of a suite run.
pub fn read_summary(suite_run: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(suite_run.join("summary.json")).unwrap()).unwrap()
}

fn known_violation_toml(fingerprint: &str, expires: &str) -> String {
    format!(
        "known = {{ fingerprint = \"{fingerprint}\", issue = \"https://example.org/7\", \
         owner = \"storage\", expires = {expires} }}\n"
    )
}

pub const VIOLATED: &str = "log-pattern:required-pattern-never-said";

#[test]
fn a_known_violation_is_shown_and_fails_only_after_it_expires() {
    let known = known_violation_toml(VIOLATED, "2999-12-31");
    let cell = |id: &str, must: &str| {
        format!("[[cell]]\nid = \"{id}\"\nchecker-params = {{ log_must = [{must}] }}\n{known}")
    };
    let (head, _) = SUITE.split_once("[[cell]]").unwrap();
    let suite = head.to_owned() + &cell("known", "\"never said\"") + &cell("mended", "");
    let dir = dir_with_suite(&suite);
    assert_exits(0, &dir, &["run", "s.toml"]);
    let suite_run = suite_run_dir(&dir, "t");
    assert_eq!(violation_fingerprints(&suite_run, "known"), [VIOLATED]);
    assert_eq!(read_summary(&suite_run)["counts"]["known-violation"], 1);
    let page = read(suite_run.join("summary.md"));
    assert!(page.contains("Not seen this time"), "{page}");
    let junit = read(suite_run.join("junit.xml"));
    let cases: Vec<&str> = junit.split("<testcase ").skip(1).collect();
    let is_skipped =
        |case: &str| case.contains("<skipped") && case.contains("type=\"known-violation\"");
    assert!(is_skipped(cases[0]) && !is_skipped(cases[1]), "{junit}");
    assert!(
        !junit.contains("<failure") && !junit.contains("<error"),
        "{junit}"
    );
    // `check` and the stored plan keep the known violation.
    assert_exits(0, &suite_run, &["check", "known"]);
    let all = assert_exits(0, &dir, &["check", "results/t"]);
    let last = all.stdout.lines().last();
    assert_eq!(last, Some("2 of 2 had the expected outcome"));
    let plan = read(suite_run.join("known/plan.toml"));
    assert!(plan.contains(VIOLATED), "{plan}");

    let expired = suite.replace("2999-12-31", "2026-01-31");
    write(&dir, "s.toml", expired);
    assert_exits(1, &dir, &["run", "s.toml", "--cell", "known"]);
}

#[test]
fn invalid_known_entries_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let refuses = |known_entry: &str, expected_text: &str| {
        let (head, _) = SUITE.split_once("[[cell]]").unwrap();
        let suite = format!("{head}[[cell]]\nid = \"a\"\n{known_entry}");
        write(&dir, "s.toml", suite);
        let out = assert_exits(2, &dir, &["plan", "s.toml"]);
        assert_contains(&out.stderr, &[expected_text]);
    };
    let valid = known_violation_toml(VIOLATED, "2026-12-31");
    refuses(
        &valid.replace(VIOLATED, "x:y"),
        "does not begin with a property",
    );
    refuses(
        &known_violation_toml(VIOLATED, "\"soon\""),
        "expected a date such as",
    );
    refuses(&valid.replace("owner", "by"), "by");
    refuses("known = 7", "a table with `fingerprint`");
    refuses("known = [{ fingerprint = \"crash\" }]", "issue");
    let expected = format!("expect = \"invalid:log-pattern\"\n{valid}");
    refuses(&expected, "cannot appear in both");
}

#[test]
fn merged_shards_equal_a_single_run() {
    let dir = dir_with_suite(SUITE);
    let plan = schism(&dir, &["plan", "s.toml", "--json"]);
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
        schism(&dir, &["run", "s.toml", "--shard", shard, "--results", to]).code
    };
    assert_eq!(shard("9/9", "none"), 5);
    assert_eq!(shard("2/1", "none"), 2);
    assert_eq!(shard("1/2", "shards/1"), 3);
    let merge = |from: &[&str]| {
        let out = schism(&dir, &[&["merge"], from].concat());
        let text = std::fs::read_to_string(suite_run_dir(&dir, "t").join("summary.json"));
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

    let suite_run = suite_run_dir(&dir, "t");
    let summary = read_summary(&suite_run);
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

    assert_exits(4, &dir, &["merge", "nowhere", "--results", "x"]);
}

#[test]
fn suite_runs_are_compared_and_pruned() {
    let dir = tempfile::tempdir().unwrap();
    let (head, _) = SUITE.split_once("[[cell]]").unwrap();
    let run = |must: &str| {
        let cells = format!(
            "{head}[[cell]]\nid = \"x\"\n[[cell]]\nid = \"y\"\nchecker-params = {{ log_must = [{must}] }}\n"
        );
        write(&dir, "s.toml", cells);
        schism(&dir, &["run", "s.toml"]).code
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
        .position(|suite_run| read_summary(suite_run)["exit"] == 1)
        .unwrap();

    // A damaged suite run only causes a warning.
    write(
        &dir,
        "results/t/20260101T000000Z-half/x/result.json",
        "{\"sch",
    );
    let trends = assert_exits(0, &dir, &["trends", "results/t"]);
    assert_contains(&trends.stdout, &["✓✓✗✓", VIOLATED, "in 1 of 2 runs ("]);
    assert_contains(&trends.stderr, &["half"]);
    let page = read(dir.path().join("results/t/latest/index.html"));
    let link = format!(
        "../{}/y/report.html",
        all[red].file_name().unwrap().to_str().unwrap()
    );
    assert!(page.contains(&link), "{link}");
    assert_exits(5, &dir, &["trends", "nowhere"]);

    let [a, b] = [&all[0], &all[red]].map(|suite_run| suite_run.to_str().unwrap());
    let compared = schism(&dir, &["compare", a, b]);
    assert_contains(&compared.stdout, &["new:", "log-pattern"]);
    let runs = [a, b].map(|suite_run| format!("{suite_run}/y"));
    let compared = schism(&dir, &["compare", &runs[0], &runs[1]]);
    assert_contains(&compared.stdout, &["second run"]);
    assert_exits(2, &dir, &["compare", a, "nowhere"]);

    let would = schism(&dir, &split_args("prune results --keep 1 --dry-run"));
    assert_eq!(would.stdout.lines().count(), 2, "{}", would.stdout);
    assert_eq!(suite_runs().len(), 5);
    assert_exits(0, &dir, &["prune", "results", "--keep", "1"]);
    assert!(suite_runs().contains(&all[red]) && suite_runs().contains(&all[3]));
    assert_eq!(suite_runs().len(), 3);
}

#[test]
fn concurrent_runs_and_merges_do_not_collide() {
    let dir = dir_with_suite(SUITE);
    let both = |args: [&[&str]; 2]| {
        let started = args.map(|args| {
            let mut command = command(&dir, args);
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
    assert_eq!(read_summary(&latest)["exit"], 0);
    for _ in 0..5 {
        let merge = ["merge", "shards"];
        assert_eq!(both([&merge, &merge]), [0, 0]);
    }
    let suite_run = suite_run_dir(&dir, "t");
    let cells = read_summary(&suite_run)["cells"].clone();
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
    let dir = dir_with_suite(DUPLICATE_IDS);
    let out = assert_exits(1, &dir, &["run", "s.toml", "--repeat", "2"]);
    let often = "a: unique-ids:duplicate-id in 2 of 2 runs (34 to 100 %), first after";
    assert_contains(&out.stdout, &[often]);
    let suite_run = suite_run_dir(&dir, "t");
    let cell = &read_summary(&suite_run)["cells"][0];
    assert_eq!(cell["shown"][0]["times"], 2);
    assert_eq!(cell["shown"][0]["runs"], 2);
    assert!(cell["duration_ms"].as_u64() < Some(40_000), "{cell}");
    // The later fault was not injected, and does not make the run inconclusive.
    assert_eq!(cell["outcome"], "violation");

    let run = suite_run.join("a");
    let run = run.to_str().unwrap();
    let args = ["shrink", run, "--within", "2m", "--repeat", "2"];
    let out = assert_exits(0, &dir, &args);
    assert_contains(&out.stdout, &["smallest plan: 1 fault, "]);
    let plan = std::path::Path::new(out.stdout.lines().last().unwrap());
    assert_exits(0, &dir, &["plan", plan.to_str().unwrap()]);
}

#[test]
fn a_new_violation_is_rerun_and_shrunk_only_once() {
    let dir = dir_with_suite(DUPLICATE_IDS);
    let suite_run = || assert_exits(1, &dir, &["run", "s.toml", "--follow-up", "50s"]);
    let out = suite_run();
    assert_contains(&out.stdout, &["new violation in a:"]);
    let first = suite_run_dir(&dir, "t");
    let shown = &read_summary(&first)["cells"][0]["shown"][0];
    assert!(shown["runs"].as_u64() > Some(1), "{shown}");
    let smallest = first.join("a/smallest.toml");
    assert_exits(0, &dir, &["plan", smallest.to_str().unwrap()]);

    let out = suite_run();
    assert!(!out.stdout.contains("new violation in"), "{}", out.stdout);
}

#[test]
fn a_suite_run_stops_at_its_deadline_and_lists_the_missing_cells() {
    let suite = format!("{DUPLICATE_IDS}[[cell]]\nid = \"b\"\n").replace("dup-ids = true", "");
    let dir = dir_with_suite(suite);
    let out = assert_exits(4, &dir, &["run", "s.toml", "--deadline", "8s"]);
    assert_contains(&out.stdout, &["never ran: b"]);
    let suite_run = suite_run_dir(&dir, "t");
    let summary = read_summary(&suite_run);
    assert_eq!(summary["cells"][0]["outcome"], "interrupted");
    assert_eq!(summary["absent"], serde_json::json!(["b"]));
    let page = read(suite_run.join("summary.md"));
    assert!(page.contains("stopped at its deadline"), "{page}");
    assert_exits(4, &dir, &["merge", "results", "--results", "x"]);
}
