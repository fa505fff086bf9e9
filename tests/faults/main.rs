//! Faults end to end. The first part of each cell's id is its expected outcome; `unverified` means
//! inconclusive because a fault, whose mechanism is broken on purpose, was not verified.

#[path = "../cli/support.rs"]
mod support;

use std::path::PathBuf;

use policy::{Exit, Outcome};
use report::result::RunResult;
use serde_json::Value;

/// The results of one suite of this directory.
struct SuiteRun {
    _dir: tempfile::TempDir,
    results: PathBuf,
}

impl SuiteRun {
    fn result(&self, id: &str) -> RunResult {
        report::results::read_result(&self.results.join(id))
            .unwrap()
            .unwrap()
    }

    /// The values of a cell's fault `begin` events, in history order.
    fn fault_begin_values(&self, id: &str) -> Vec<Value> {
        let history = std::fs::read_to_string(self.results.join(id).join("history.jsonl")).unwrap();
        let values = history
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap()["value"].take());
        values.filter(|value| value["phase"] == "begin").collect()
    }
}

/// Runs a suite, and asserts the expected outcome of each cell from `run` and from `check`.
fn run_suite(name: &str) -> SuiteRun {
    let path = format!("{}/tests/faults/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    let dir = tempfile::tempdir().unwrap();
    let out = support::schism(dir.path(), &["run", &path]);
    assert!(
        [0, 1, 3].contains(&out.code),
        "{}{}",
        out.stdout,
        out.stderr
    );
    let suite = SuiteRun {
        results: support::suite_run_dir(dir.path(), name),
        _dir: dir,
    };
    let mut wrong = Vec::new();
    let cells: toml::Table = std::fs::read_to_string(path).unwrap().parse().unwrap();
    for cell in cells["cell"].as_array().unwrap() {
        let id = cell["id"].as_str().unwrap();
        let label = id.replace("unverified/", "inconclusive/");
        let expected = *Outcome::ALL
            .iter()
            .find(|outcome| label.starts_with(outcome.id()))
            .unwrap();
        let (run, checked) = (
            suite.result(id),
            support::schism(&suite.results, &["check", id]).code,
        );
        let falsely_verified = label != id && run.faults.iter().all(|fault| fault.landed);
        let replays = support::schism(&suite.results, &["plan", &format!("{id}/plan.toml")]);
        // A known violation may need a race, and does not fail the cell.
        let outcome = match run.counts_as() {
            Outcome::KnownViolation => Outcome::Passed,
            outcome => outcome,
        };
        if falsely_verified
            || (outcome, checked, replays.code) != (expected, Exit::of([expected]) as i32, 0)
        {
            wrong.push(format!(
                "{id}: `check` exits {checked}; {} {}",
                run.sentence, replays.stderr
            ));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    suite
}

#[test]
fn triggered_and_scripted_faults_have_their_expected_outcomes() {
    let suite = run_suite("triggers");
    let chained = suite.fault_begin_values("passed/chain");
    let ns = |value: &Value| value.as_u64().unwrap();
    assert_eq!(chained[1]["trigger"]["event"]["end"], "first");
    assert_eq!(chained[1]["target"], chained[0]["target"]);
    assert!(ns(&chained[1]["since_ns"]) >= ns(&chained[1]["trigger"]["at_ns"]) + 700_000_000);
    let leaders = suite.fault_begin_values("passed/each-new-leader");
    assert_eq!(leaders.len(), 3);
    for pair in leaders.windows(2) {
        assert_ne!(pair[0]["target"], pair[1]["target"]);
        assert_eq!(pair[1]["target"], pair[1]["trigger"]["nodes"][0]);
    }
    let logged = suite.fault_begin_values("passed/log-line");
    assert!(
        logged.iter().all(|fault| fault["target"] == "n2"),
        "{logged:?}"
    );
    for (id, reason) in [
        ("unverified/trigger-never-fires", "waiting for a log line"),
        (
            "unverified/inject-fails",
            "`inject` failed with exit status 3: no luck",
        ),
        ("unverified/inject-does-nothing", "`verify` failed"),
        ("unverified/inject-hangs", "timed out"),
        ("violation/undeclared-exit", "Unexpected exit"),
        (
            "violation/fatal-error-outside-the-fault",
            "extra.log on n1, in one line",
        ),
    ] {
        let sentence = suite.result(id).sentence;
        assert!(sentence.contains(reason), "{id}: {sentence}");
    }
}

#[test]
#[ignore = "needs FUSE, etcd and NATS: ./test all"]
fn disk_suite_has_its_expected_outcomes() {
    run_suite("disk");
}

#[test]
#[ignore = "needs FUSE: ./test all"]
fn faults_start_and_end_at_their_events() {
    let suite = run_suite("events");
    let kills = suite.result("passed/kill-at-each-call");
    let mut logs: Vec<_> = ["n1", "n2", "n3"]
        .map(|node| {
            let path = format!("passed/kill-at-each-call/nodes/{node}/files.log");
            let log = std::fs::read_to_string(suite.results.join(path)).unwrap();
            let found = log
                .lines()
                .filter_map(|line| line.strip_prefix("found data/side/"));
            (
                node,
                found.map(str::to_owned).collect::<Vec<_>>().into_iter(),
            )
        })
        .into();
    // What each restart found shows that the held write, sync, rename and unlink never happened.
    let found = kills.faults.iter().map(|fault| {
        let (_, log) = logs.iter_mut().find(|log| log.0 == fault.resolved).unwrap();
        log.next().unwrap_or_default()
    });
    assert_eq!(
        found.collect::<Vec<_>>(),
        [
            "file.tmp with 0 bytes",
            "file.tmp with 0 bytes",
            "file.tmp with 1 bytes",
            "file.done with 1 bytes",
        ]
    );
    let nested = suite.result("passed/kill-inside-other-faults").faults;
    for pair in nested.chunks(2) {
        assert!(pair[1].begin_ms <= pair[0].end_ms, "{pair:?}");
    }
    let background = suite.result("passed/background-and-conditions");
    let begins = suite.fault_begin_values("passed/background-and-conditions");
    assert!(begins.iter().any(|begin| begin["occurrence"] == 2));
    let spots = background.blind_spots();
    assert!(
        spots
            .iter()
            .any(|spot| spot.starts_with("optional fault 4")),
        "{spots:?}"
    );
    let unmet = suite.result("inconclusive/condition-never-holds").sentence;
    assert!(unmet.contains("without a log line"), "{unmet}");
}

#[test]
#[ignore = "needs real systems: ./test all"]
fn network_suite_has_its_expected_outcomes() {
    run_suite("network");
}

#[test]
#[ignore = "needs ptrace on x86-64: ./test all"]
fn clock_suite_has_its_expected_outcomes() {
    run_suite("clock");
}

#[test]
#[ignore = "needs etcd: ./test all"]
fn clients_suite_has_its_expected_outcomes() {
    run_suite("clients");
}

#[test]
#[ignore = "needs etcd: ./test all"]
fn checkers_suite_has_its_expected_outcomes() {
    run_suite("checkers");
}

#[test]
#[ignore = "needs etcd and NATS: ./test all"]
fn systems_suite_has_its_expected_outcomes() {
    run_suite("systems");
}

#[test]
#[ignore = "needs python3"]
fn unmodified_applications_are_checked_from_their_event_logs() {
    let suite = run_suite("applications");
    let read = |path: &str| std::fs::read_to_string(suite.results.join(path)).unwrap();
    assert!(read("passed/fenced/history.jsonl").contains(r#""f":"expected-exit""#));
    let hooks = ["cache1", "cache2", "cache3"]
        .map(|node| read(&format!("passed/roles/nodes/{node}/hook.log")));
    assert_eq!(hooks.concat(), "started with ****************\n".repeat(5));
    let faults = suite.fault_begin_values("inconclusive/no-failover");
    assert!(
        faults[0]["majority"] == true && faults[1]["majority"] == false,
        "{faults:?}"
    );
}
