//! Tests that invalid input gives the usage exit code, the error's location and a remedy.

use crate::support::schism;

const GOOD: &str = r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
system = "conclave"
time-limit = "2s"
faults = [{ at = "1s", fault = "freeze", target = "n1", for = "500ms" }]
"#;

/// Runs an invalid suite, and returns the error output.
fn assert_refused(suite: &str, code: i32) -> String {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), suite).unwrap();
    let out = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(out.code, code, "{}", out.stderr);
    assert!(out.stdout.is_empty(), "{}", out.stdout);
    assert!(
        !dir.path().join("results").exists(),
        "something was started"
    );
    out.stderr
}

#[test]
fn an_unknown_key_is_reported_with_its_line_and_a_suggestion() {
    let stderr = assert_refused(&GOOD.replace("time-limit", "time-limt"), 2);
    assert!(stderr.contains("s.toml:7"), "{stderr}");
    assert!(
        stderr.contains("time-limt") && stderr.contains("did you mean `time-limit`?"),
        "{stderr}"
    );
}

#[test]
fn an_unknown_duration_unit_is_reported_with_its_line() {
    let stderr = assert_refused(&GOOD.replace("\"2s\"", "\"2sek\""), 2);
    assert!(
        stderr.contains("s.toml:7") && stderr.contains("unknown unit `sek`"),
        "{stderr}"
    );
}

#[test]
fn unknown_workloads_systems_faults_and_targets_are_refused() {
    for (from, to, expected_text) in [
        ("\"register\"", "\"registre\"", "did you mean `register`?"),
        ("\"conclave\"", "\"conclav\"", "did you mean `conclave`?"),
        ("\"freeze\"", "\"freze\"", "did you mean `freeze`?"),
        ("\"n1\"", "\"laeder\"", "laeder"),
    ] {
        let stderr = assert_refused(&GOOD.replace(from, to), 2);
        assert!(
            stderr.contains(expected_text) && stderr.contains("s.toml:"),
            "{stderr}"
        );
    }
}

#[test]
fn invalid_values_are_refused_with_their_line() {
    let lines = |more: &str| GOOD.replace("time-limit", &format!("{more}\ntime-limit"));
    for (suite, line, expected_text) in [
        (
            GOOD.replace("\"a\"", "\"a/../../../x\""),
            4,
            "names a directory",
        ),
        (
            GOOD.replace("\"a\"", &format!("\"{}\"", "x".repeat(300))),
            4,
            "at most 120",
        ),
        (
            lines("workload-params = { clients = 300 }"),
            7,
            "from 1 to 100, found 300",
        ),
        (
            lines("workload-params = { processes = 1000000000 }"),
            7,
            "from 1 to 1000",
        ),
        (
            lines("system-params = { election-timeout = \"0s\" }"),
            3,
            "at most half",
        ),
        (
            lines("system-params = { heartbeat = \"1s\" }"),
            3,
            "at most half",
        ),
        (lines("nodes = 0"), 7, "from 1 to 100, found 0"),
        (lines("op-timeout = \"0s\""), 7, "from \"1ms\""),
        (lines("settle = \"9999999h\""), 7, "to \"1h\""),
        (GOOD.replace("\"2s\"", "\"99999999999h\""), 7, "to \"24h\""),
        (
            GOOD.replace("\"500ms\"", "\"99999999999h\""),
            8,
            "to \"24h\"",
        ),
        (
            GOOD.replace("at = \"1s\"", "at = \"2s\""),
            8,
            "ends after 2s",
        ),
        (
            GOOD.replace("\"n1\"", "\"holder\""),
            8,
            "workload with holders: lock, leader",
        ),
    ] {
        let stderr = assert_refused(&suite, 2);
        let place = format!("s.toml:{line}");
        assert!(
            stderr.contains(&place) && stderr.contains(expected_text),
            "{expected_text}: {stderr}"
        );
    }
}

#[test]
fn an_unknown_parameter_is_refused_with_its_line() {
    let suite = GOOD.replace("time-limit", "workload-params = { kays = 3 }\ntime-limit");
    let stderr = assert_refused(&suite, 2);
    assert!(
        stderr.contains("s.toml:7") && stderr.contains("did you mean `keys`?"),
        "{stderr}"
    );
}

#[test]
fn an_invalid_log_pattern_is_refused_with_its_line() {
    for (patterns, expected_text) in [
        ("[\"a\", \"(b\"]", "unclosed group"),
        ("\"a\"", "takes a list of regular expressions"),
    ] {
        let params = format!("checker-params = {{ log_must_not = {patterns} }}\ntime-limit");
        let stderr = assert_refused(&GOOD.replace("time-limit", &params), 2);
        assert!(
            stderr.contains("s.toml:7") && stderr.contains(expected_text),
            "{stderr}"
        );
    }
}

#[test]
fn an_invalid_checker_parameter_is_refused() {
    for (given, expected_text) in [
        ("max_trems = 3", "did you mean `max_terms`?"),
        ("max_terms = \"3\"", "expected a whole number"),
    ] {
        let suite = GOOD.replace(
            "time-limit",
            &format!("checker-params = {{ {given} }}\ntime-limit"),
        );
        let stderr = assert_refused(&suite, 2);
        assert!(
            stderr.contains("s.toml:7") && stderr.contains(expected_text),
            "{stderr}"
        );
    }
}

#[test]
fn a_suite_without_cells_exits_5() {
    let stderr = assert_refused("name = \"t\"\n", 5);
    assert!(stderr.contains("no cell"), "{stderr}");
}

#[test]
fn a_cell_filter_without_matches_exits_5() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), GOOD).unwrap();
    let out = schism(dir.path(), &["run", "s.toml", "--cell", "zzz"]);
    assert_eq!(out.code, 5, "{}", out.stderr);
    assert!(out.stderr.contains("zzz"), "{}", out.stderr);
}

#[test]
fn a_missing_file_is_a_usage_error() {
    let dir = tempfile::tempdir().unwrap();
    let out = schism(dir.path(), &["run", "nowhere.toml"]);
    assert_eq!(out.code, 2);
    assert!(out.stderr.contains("nowhere.toml"), "{}", out.stderr);
}

#[test]
fn an_unwritable_results_directory_exits_4() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), GOOD).unwrap();
    std::fs::write(dir.path().join("results"), "in the way").unwrap();
    let out = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(out.code, 4, "{}", out.stderr);
    assert!(out.stderr.contains("results"), "{}", out.stderr);
}

#[test]
fn a_damaged_history_is_refused_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let header =
        r#"{"schism":1,"kind":"history","workload":"register","checkers":["linearizable"]}"#;
    let event = r#"{"t":0,"p":1,"type":"invoke","f":"read","value":null}"#;
    std::fs::write(
        dir.path().join("h.jsonl"),
        format!("{header}\ngarbage\n{event}\n"),
    )
    .unwrap();
    let out = schism(dir.path(), &["check", "h.jsonl"]);
    assert_eq!(out.code, 2);
    assert!(out.stderr.contains("line 2"), "{}", out.stderr);
}

#[test]
fn a_torn_tail_is_dropped_with_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let header =
        r#"{"schism":1,"kind":"history","workload":"register","checkers":["linearizable"]}"#;
    let event = r#"{"t":0,"p":1,"type":"invoke","f":"read","key":"x","value":null}"#;
    std::fs::write(
        dir.path().join("h.jsonl"),
        format!("{header}\n{event}\n{{\"t\":1,\"p\""),
    )
    .unwrap();
    let out = schism(dir.path(), &["check", "h.jsonl"]);
    assert!(out.stderr.contains("torn"), "{}", out.stderr);
    assert_ne!(out.code, 2, "{}", out.stderr);
}

#[test]
fn a_time_limit_too_short_for_a_random_plan_is_refused() {
    let suite =
        GOOD.replace("faults = [", "# faults = [") + "random-faults = { faults = [\"freeze\"] }\n";
    let stderr = assert_refused(&suite, 2);
    assert!(
        stderr.contains("random plan") && stderr.contains("s.toml:9"),
        "{stderr}"
    );
}

#[test]
fn the_hit_key_requires_a_target_key() {
    let stderr = assert_refused(&GOOD.replace("target = \"n1\"", "hit = \"n1\""), 2);
    assert!(stderr.contains("set `target`"), "{stderr}");
}
