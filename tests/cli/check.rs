//! `schism check`: verdicts, counts and exit codes of histories whose verdict is known.

use std::path::{Path, PathBuf};

use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::{read, write};
use crate::support::{ProcessOutput, schism};

fn fixture_histories_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("checkers/tests/cases")
}

#[test]
fn every_fixture_history_gets_its_expected_exit_code() {
    let index = read(fixture_histories_dir().join("INDEX.tsv"));
    let mut count = 0;
    for line in index.lines().skip(1) {
        let mut fields = line.split('\t');
        let (file, expected) = (fields.next().unwrap(), fields.next().unwrap());

        let code = match expected {
            "valid" => 0,
            "invalid" => 1,
            "inconclusive" => 3,
            other => panic!("{file}: unknown verdict {other}"),
        };
        assert_exits(code, fixture_histories_dir(), &["check", file]);
        count += 1;
    }
    assert_eq!(count, 40);
}

#[test]
fn a_violation_is_printed_with_its_operations() {
    let out = assert_exits(1, fixture_histories_dir(), &["check", "u01-bad.jsonl"]);
    assert_contains(&out.stdout, &["stale-writes", "VIOLATED", "33", "34"]);
    assert!(!out.stdout.contains('\u{1b}'), "colour without a terminal");
}

#[test]
fn json_output_has_verdict_counts_and_counterexample() {
    let out = assert_exits(
        1,
        fixture_histories_dir(),
        &["check", "u01-bad.jsonl", "--json"],
    );
    let value: serde_json::Value = serde_json::from_str(&out.stdout).unwrap();
    let property = &value["properties"][0];
    assert_eq!(property["verdict"], "invalid");
    assert!(property["counterexample"]["rows"].as_array().unwrap().len() <= 10);
    assert!(!property["counts"].as_array().unwrap().is_empty());
}

#[test]
fn an_unknown_checker_is_refused_with_a_suggestion() {
    let out = assert_exits(
        2,
        fixture_histories_dir(),
        &["check", "u01-bad.jsonl", "--checker", "stale-write"],
    );
    assert_contains(&out.stderr, &["did you mean `stale-writes`?"]);
}

/// Asserts the value of a parameter of the first checker, and whether the user set it.
#[track_caller]
fn assert_checker_setting(json: &str, name: &str, value: &str, is_given: bool) {
    let result: serde_json::Value = serde_json::from_str(json).expect(json);
    let settings = result["properties"][0]["checked_with"].as_array();
    let mut settings = settings.expect("settings").iter();
    let setting = settings.find(|setting| setting["name"] == name);
    let setting = setting.expect("the parameter");

    assert_eq!(setting["value"], value, "{name}");
    assert_eq!(setting["given"] == true, is_given, "{name}");
}

#[test]
fn parameters_are_applied_and_invalid_ones_refused() {
    let check = |param: &str| {
        let line = format!("check u01-good.jsonl --json --checker linearizable --param {param}");
        schism(fixture_histories_dir(), &split_args(&line))
    };
    let out = check("nil_reads=unknown");
    assert_checker_setting(&out.stdout, "nil_reads", "unknown", true);
    assert_checker_setting(&out.stdout, "cas_fail", "no-op", false);
    for (param, expected_text) in [
        ("nil_reads=unknwon", "did you mean `unknown`?"),
        ("nil_read=unknown", "did you mean `nil_reads`?"),
        (
            "required=[\"read\"]",
            "no selected checker reads a parameter `required`; `coverage` would",
        ),
        ("nil_reads", "NAME=VALUE"),
    ] {
        let out = check(param);
        assert_eq!(out.code, 2, "{param}");
        assert_contains(&out.stderr, &[expected_text]);
    }
}

#[test]
fn a_misspelt_parameter_of_the_header_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let check = |workload: &str, param: &str| {
        let header = serde_json::json!({
            "schism": 1, "kind": "history", "workload": workload, "checkers": ["linearizable"],
            "params": {param: 1},
        });
        let events = "{\"t\":0,\"p\":1,\"type\":\"invoke\",\"f\":\"read\",\"value\":null}\n\
                      {\"t\":1,\"p\":1,\"type\":\"ok\",\"f\":\"read\",\"value\":1}\n";
        write(&dir, "h.jsonl", format!("{header}\n{events}"));
        schism(&dir, &["check", "h.jsonl"])
    };
    // The read is valid only if `initial` is set.
    assert_eq!(check("register", "initial").code, 0);
    for workload in ["register", "", "of another harness"] {
        let out = check(workload, "inital");
        assert_eq!(out.code, 2, "{}", out.stdout);
        assert_contains(&out.stderr, &["did you mean `initial`?"]);
    }
    // Informational parameters of schism, and any parameter of another harness, are accepted.
    assert_eq!(check("register", "election_timeout_ms").code, 1);
    assert_eq!(check("of another harness", "colour").code, 1);
    assert_eq!(check("register", "colour").code, 2);
}

fn check_public_history(file: &str, args: &[&str]) -> ProcessOutput {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("checkers/tests/public");
    schism(&dir, &[&["check", file], args].concat())
}

#[test]
fn checkers_are_inferred_for_an_imported_history() {
    let out = check_public_history("porcupine/jepsen/etcd_000.log", &[]);
    assert_eq!(out.code, 1, "{}", out.stderr);
    assert_contains(
        &out.stderr,
        &["note: inferred from the operations: --checker linearizable"],
    );
    assert_contains(&out.stdout, &["format: log"]);
    let out = check_public_history("porcupine/jepsen/etcd_002.log", &["--json"]);
    assert_eq!(out.code, 0, "{}", out.stderr);
    let value: serde_json::Value = serde_json::from_str(&out.stdout).unwrap();
    assert_eq!(value["format"], "log");
    for (file, code) in [
        ("porcupine/kv/c01-ok.txt", 0),
        ("porcupine/kv/c01-bad.txt", 1),
    ] {
        assert_eq!(check_public_history(file, &[]).code, code, "{file}");
    }
}

#[test]
fn flags_select_the_model_isolation_level_and_format() {
    let kv = "porcupine/kv/c01-bad.txt";
    let out = check_public_history(kv, &split_args("--checker linearizable --model kv --json"));
    assert_checker_setting(&out.stdout, "model", "kv", true);
    let lists = "generated/txn/la-si-16-1.edn";
    let out = check_public_history(
        lists,
        &split_args("--checker list-append --level snapshot-isolation --json"),
    );
    assert_checker_setting(&out.stdout, "level", "snapshot-isolation", true);
    for (args, expected_text) in [
        ("--model kvs --checker linearizable", "did you mean `kv`?"),
        (
            "--level serializable --checker linearizable",
            "`append` would",
        ),
        (
            "--format ednn",
            "unknown format `ednn`; known: schism, jepsen, etcd, json, edn, log",
        ),
        (
            "--format plume",
            "line 1, column 1: expected `r(KEY,VALUE,SESSION,TRANSACTION)`",
        ),
    ] {
        let out = check_public_history(kv, &split_args(args));
        assert_eq!(out.code, 2, "{args:?}");
        assert_contains(&out.stderr, &[expected_text]);
    }
}

#[test]
fn a_jepsen_test_directory_resolves_to_its_history() {
    let dir = tempfile::tempdir().unwrap();
    let out = assert_exits(2, &dir, &["check", "."]);
    assert_contains(&out.stderr, &["expected history.jsonl or history.edn or"]);
    let ops = [
        "{:type :invoke, :f :write, :value [:x 1], :process 0}",
        "{:type :ok, :f :write, :value [:x 1], :process 0}",
        "{:type :invoke, :f :read, :value [:x nil], :process 0}",
        "{:type :ok, :f :read, :value [:x 2], :process 0}",
    ];
    write(&dir, "history.edn", ops.join("\n"));
    let out = assert_exits(1, &dir, &["check", "."]);
    assert_contains(&out.stdout, &["key x"]);
    let out = schism(&dir, &["check", ".", "--independent=false"]);
    assert!(!out.stdout.contains("key x"), "{}", out.stdout);
}

/// A run checks all properties of its workload, but only the asserted ones determine the exit code.
#[test]
fn unasserted_checkers_do_not_change_the_exit_code() {
    let dir = tempfile::tempdir().unwrap();
    let events = r#"{"i":0,"t":0,"p":0,"type":"invoke","f":"generate"}
{"i":1,"t":1000000,"p":0,"type":"ok","f":"generate","value":7}
{"i":2,"t":2000000,"p":0,"type":"invoke","f":"generate"}
{"i":3,"t":3000000,"p":0,"type":"ok","f":"generate","value":8}
"#;
    let code = |asserts: &str| {
        let header = format!(
            r#"{{"schism":1,"kind":"history","checkers":["unique-ids","lease-stuck"]{asserts}}}"#
        );
        write(&dir, "h.jsonl", format!("{header}\n{events}"));
        schism(&dir, &["check", "h.jsonl"]).code
    };
    assert_eq!(code(r#","asserts":["unique-ids"]"#), 0);
    assert_eq!(code(r#","asserts":["unique-ids","lease-stuck"]"#), 3);
    assert_eq!(code(""), 3);
}
