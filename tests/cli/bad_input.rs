//! Tests that invalid input gives the usage exit code, the error's location and a remedy.

use crate::assertions::{assert_contains, assert_exits};
use crate::files::{dir_with_suite, write};
use crate::support::schism;

const HEADER: &str =
    r#"{"schism":1,"kind":"history","workload":"register","checkers":["linearizable"]}"#;
const GOOD: &str = r#"
name = "t"
[[cell]]
id = "a"
workload = "register"
system = "conclave"
time-limit = "2s"
faults = [{ at = "1s", fault = "freeze", target = "n1", for = "500ms" }]
"#;

/// Asserts that a suite is refused before it starts, with this exit code and these error texts.
#[track_caller]
fn assert_refused(suite: &str, code: i32, texts: &[&str]) {
    let dir = dir_with_suite(suite);
    let out = assert_exits(code, &dir, &["run", "s.toml"]);
    assert!(out.stdout.is_empty(), "{}", out.stdout);
    assert!(
        !dir.path().join("results").exists(),
        "something was started"
    );
    assert_contains(&out.stderr, texts);
}

#[test]
fn an_unknown_key_is_reported_with_its_line_and_a_suggestion() {
    let suite = GOOD.replace("time-limit", "time-limt");
    assert_refused(
        &suite,
        2,
        &["s.toml:7", "time-limt", "did you mean `time-limit`?"],
    );
}

#[test]
fn an_unknown_duration_unit_is_reported_with_its_line() {
    let suite = GOOD.replace("\"2s\"", "\"2sek\"");
    assert_refused(&suite, 2, &["s.toml:7", "unknown unit `sek`"]);
}

#[test]
fn unknown_workloads_systems_faults_and_targets_are_refused() {
    for (from, to, expected_text) in [
        ("\"register\"", "\"registre\"", "did you mean `register`?"),
        ("\"conclave\"", "\"conclav\"", "did you mean `conclave`?"),
        ("\"freeze\"", "\"freze\"", "did you mean `freeze`?"),
        ("\"n1\"", "\"laeder\"", "laeder"),
    ] {
        let suite = GOOD.replace(from, to);
        assert_refused(&suite, 2, &[expected_text, "s.toml:"]);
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
        let place = format!("s.toml:{line}");
        assert_refused(&suite, 2, &[&place, expected_text]);
    }
}

#[test]
fn an_unknown_parameter_is_refused_with_its_line() {
    let suite = GOOD.replace("time-limit", "workload-params = { kays = 3 }\ntime-limit");
    assert_refused(&suite, 2, &["s.toml:7", "did you mean `keys`?"]);
}

#[test]
fn an_invalid_log_pattern_is_refused_with_its_line() {
    for (patterns, expected_text) in [
        ("[\"a\", \"(b\"]", "unclosed group"),
        ("\"a\"", "takes a list of regular expressions"),
    ] {
        let params = format!("checker-params = {{ log_must_not = {patterns} }}\ntime-limit");
        let suite = GOOD.replace("time-limit", &params);
        assert_refused(&suite, 2, &["s.toml:7", expected_text]);
    }
}

#[test]
fn an_invalid_checker_parameter_is_refused() {
    for (given, expected_text) in [
        ("max_trems = 3", "did you mean `max_terms`?"),
        ("max_terms = \"3\"", "expected a whole number"),
    ] {
        let params = format!("checker-params = {{ {given} }}\ntime-limit");
        let suite = GOOD.replace("time-limit", &params);
        assert_refused(&suite, 2, &["s.toml:7", expected_text]);
    }
}

#[test]
fn a_suite_without_cells_exits_5() {
    assert_refused("name = \"t\"\n", 5, &["no cell"]);
}

#[test]
fn a_cell_filter_without_matches_exits_5() {
    let dir = dir_with_suite(GOOD);
    let out = assert_exits(5, &dir, &["run", "s.toml", "--cell", "zzz"]);
    assert_contains(&out.stderr, &["zzz"]);
}

#[test]
fn a_missing_file_is_a_usage_error() {
    let dir = tempfile::tempdir().unwrap();
    let out = assert_exits(2, &dir, &["run", "nowhere.toml"]);
    assert_contains(&out.stderr, &["nowhere.toml"]);
}

#[test]
fn an_unwritable_results_directory_exits_4() {
    let dir = dir_with_suite(GOOD);
    write(&dir, "results", "in the way");
    let out = assert_exits(4, &dir, &["run", "s.toml"]);
    assert_contains(&out.stderr, &["results"]);
}

#[test]
fn a_damaged_history_is_refused_with_its_line() {
    let dir = tempfile::tempdir().unwrap();

    let event = r#"{"t":0,"p":1,"type":"invoke","f":"read","value":null}"#;
    write(&dir, "h.jsonl", format!("{HEADER}\ngarbage\n{event}\n"));
    let out = assert_exits(2, &dir, &["check", "h.jsonl"]);
    assert_contains(&out.stderr, &["line 2"]);
}

#[test]
fn a_torn_tail_is_dropped_with_a_warning() {
    let dir = tempfile::tempdir().unwrap();

    let event = r#"{"t":0,"p":1,"type":"invoke","f":"read","key":"x","value":null}"#;
    write(
        &dir,
        "h.jsonl",
        format!("{HEADER}\n{event}\n{{\"t\":1,\"p\""),
    );
    let out = schism(&dir, &["check", "h.jsonl"]);
    assert_contains(&out.stderr, &["torn"]);
    assert_ne!(out.code, 2, "{}", out.stderr);
}

#[test]
fn a_time_limit_too_short_for_a_random_plan_is_refused() {
    let suite =
        GOOD.replace("faults = [", "# faults = [") + "random-faults = { faults = [\"freeze\"] }\n";
    assert_refused(&suite, 2, &["random plan", "s.toml:9"]);
}

#[test]
fn a_fault_with_hit_but_no_target_is_refused() {
    let suite = GOOD.replace("target = \"n1\"", "hit = \"n1\"");
    assert_refused(&suite, 2, &["set `target`"]);
}

#[test]
fn an_error_in_an_extension_underlines_its_own_line_or_none() {
    for (own, shown) in [
        ("[roles]\nstore = 1", Some("3 | store = 1")),
        (
            "[params]\nelection-timeout = '0s'",
            Some("3 | election-timeout"),
        ),
        ("client = false", None),
    ] {
        let dir = tempfile::tempdir().unwrap();
        write(
            &dir,
            "db/system.toml",
            format!("extends = 'conclave'\n{own}\n"),
        );
        write(
            &dir,
            "s.toml",
            "name = 's'\n[[cell]]\nid = 'c'\nsystem = './db'\nworkload = 'set'\n",
        );
        let errors = assert_exits(2, &dir, &["plan", "s.toml"]).stderr;
        assert_contains(&errors, &["system.toml", shown.unwrap_or_default()]);
        assert!(!errors.contains("| extends"), "{errors}");
    }
}

#[test]
fn only_a_command_with_that_flag_recommends_if_installed() {
    let dir = tempfile::tempdir().unwrap();
    let definition = "extends = 'conclave'\nversion = 'no-such-program --version'";
    write(&dir, "db/system.toml", definition);
    let cell =
        |id, system| format!("[[cell]]\nid = '{id}'\nsystem = '{system}'\nworkload = 'set'\n");
    write(&dir, "s.toml", format!("name = 's'\n{}", cell("a", "./db")));
    for (args, has_flag) in [(["run", "s.toml"], true), (["sweep", "./db"], false)] {
        let errors = assert_exits(2, &dir, &args).stderr;
        assert_contains(&errors, &["no-such-program"]);
        assert_eq!(errors.contains("--if-installed"), has_flag, "{errors}");
    }
}
