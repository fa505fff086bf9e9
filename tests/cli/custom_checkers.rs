//! Custom checkers in runs and in stored results.

use std::fs;

use crate::assertions::{assert_contains, assert_exits, split_args};
use crate::files::{dir_with_suite, read, write};
use crate::support::suite_run_dir;

const VALID: &str = r#"echo '{"verdict":"valid","checked":1}'"#;
const INVALID: &str =
    r#"echo '{"verdict":"invalid","message":"odd value: <b>1</b>","events":[1]}'"#;
const HISTORY: &str = r#"{"schism":1,"kind":"history"}
{"i":0,"t":1,"p":0,"type":"invoke","f":"frob","value":1}
{"i":1,"t":2,"p":0,"type":"ok","f":"frob","value":1}
"#;
const CELL: &str = "name = 's'\n[[cell]]\nid = 'c'\nsystem = 'conclave'\nworkload = 'register'\nnodes = 1\ntime-limit = '3s'\n";

#[test]
fn a_custom_checker_passes_only_with_valid_output_and_exit_0() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, "h.jsonl", HISTORY);
    for (code, command, message) in [
        (0, format!("grep -q frob && {VALID}"), "\"valid\""),
        (0, format!("sleep 600 & {VALID}"), "\"valid\""),
        (1, format!("{INVALID}; exit 1"), "custom:odd-value"),
        (3, format!("{VALID}; echo oops >&2; exit 1"), "oops"),
        (3, format!("{VALID}; kill -9 $$"), "signal"),
        (3, format!("{VALID}; {INVALID}"), "malformed"),
        (3, VALID.replace('1', "0"), "checked nothing"),
        (3, VALID.replace(",\"checked\":1", ""), "`checked`"),
        (3, INVALID.replace("[1]", "[2]"), "cites event 2"),
        (3, "true".to_owned(), "malformed"),
        (3, "yes".to_owned(), "exceeds"),
    ] {
        write(dir, "checker.sh", command);
        let args = ["check", "h.jsonl", "--json", "--command", ". ./checker.sh"];
        assert_contains(&assert_exits(code, dir, &args).stdout, &[message]);
    }
    let hangs = format!("{VALID}; sleep 600");
    let mut args = split_args("check h.jsonl --json --time-limit 200ms --command");
    args.push(&hangs);
    let out = assert_exits(3, dir, &args);
    assert_contains(&out.stdout, &["timed out"]);
    fs::write(
        dir.join("h.jsonl"),
        HISTORY.replacen('}', r#","end":"marked"}"#, 1),
    )
    .unwrap();
    assert_exits(3, dir, &["check", "h.jsonl", "--command", VALID]);
}

#[test]
fn stored_custom_checkers_run_only_with_the_opt_in_flag() {
    const FLAG: &str = "--run-custom-checkers";
    let dir = tempfile::tempdir().unwrap();
    let (dir, marker) = (dir.path(), dir.path().join("ran"));
    write(
        dir,
        "good.sh",
        format!("touch {}\r\ngrep -q write && {VALID}\r\n", marker.display()),
    );
    let checkers = format!(
        "checkers.good = 'sh good.sh'\ncheckers.even.command = {INVALID:?}\nasserts = ['good', 'even']\nexpect = 'invalid:even'"
    );
    write(dir, "s.toml", format!("{CELL}{checkers}"));
    assert_exits(0, dir, &["run", "s.toml"]);
    let run = suite_run_dir(dir, "s").join("c");
    let page = read(run.join("report.html"));
    assert_contains(&page, &["sh good.sh", "value: &lt;b&gt;1"]);
    fs::remove_file(dir.join("good.sh")).unwrap();
    let run = run.to_str().unwrap();
    for args in [
        &["check", run][..],
        &["check", run, "--checker", "good"],
        &["publish", run, "--disclose", "--out", "report"],
        &["verify", "report"],
    ] {
        fs::remove_file(&marker).unwrap();
        let out = assert_exits(3, dir, args);
        assert_contains(&(out.stdout + &out.stderr), &["not run"]);
        assert!(!marker.exists(), "{args:?}");
        assert_exits(0, dir, &[args, &[FLAG]].concat());
    }
    fs::remove_file(&marker).unwrap();
    assert_contains(&assert_exits(2, dir, &["shrink", run]).stderr, &[FLAG]);
    assert_exits(0, dir, &["run", &format!("{run}/plan.toml")]);
    assert!(marker.exists());
}

#[test]
fn a_checker_is_asserted_by_default_and_its_crash_is_inconclusive() {
    let dir = dir_with_suite(format!("{CELL}checkers.own = 'sh own.sh'"));
    write(&dir, "own.sh", "echo kaput >&2; exit 9");
    assert_contains(
        &assert_exits(3, &dir, &["run", "s.toml"]).stdout,
        &["kaput"],
    );
}

#[test]
fn a_secret_is_masked_where_the_output_of_a_checker_is_cut() {
    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password").display().to_string();
    write(&dir, "password", "the-first-and-the-last");
    write(
        &dir,
        "db/system.toml",
        format!("extends = 'conclave'\nsecrets.password = 'cat {password}'"),
    );
    // The quoted 200 characters end inside the password.
    let print = format!("printf %0190d 0; cat {password}");
    let checkers = format!("checkers.out = '{print}'\ncheckers.err = '({print}) >&2; exit 9'");
    write(&dir, "s.toml", CELL.replace("conclave", "./db") + &checkers);
    assert_exits(3, &dir, &["run", "s.toml"]);
    let result = read(suite_run_dir(&dir, "s").join("c/result.json"));
    assert_contains(&result, &["0**********`", "0**********)"]);
    assert!(!result.contains("the-first"));
}

#[test]
fn bad_definitions_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    for (definition, message) in [
        ("crash = 'true'", "built-in checker"),
        ("'a:b' = 'true'", "only letters"),
        ("own = ''", "empty"),
        ("own = { comand = 'x' }", "did you mean `command`"),
        (
            "own = { command = 'x', files = ['lib.py'] }",
            "no such file",
        ),
        ("own = { command = 'x', sources.'../x' = '' }", "outside"),
    ] {
        write(&dir, "s.toml", format!("{CELL}checkers.{definition}"));
        let stderr = assert_exits(2, &dir, &["plan", "s.toml"]).stderr;
        assert_contains(&stderr, &["s.toml:8:", message]);
    }
}

#[test]
fn a_known_violation_of_a_custom_checker_is_a_blind_spot() {
    let known = "{ fingerprint = 'even:odd-value', issue = 'https://example.com/1', owner = 'y', expires = 2999-01-01 }";
    let (dir, checker) = (
        tempfile::tempdir().unwrap(),
        INVALID.replace(": <b>1</b>", ""),
    );
    write(
        &dir,
        "s.toml",
        format!("{CELL}checkers.even = {checker:?}\nknown = {known}"),
    );
    assert_exits(0, &dir, &["run", "s.toml"]);
    let result = read(suite_run_dir(&dir, "s").join("c/result.json"));
    assert_contains(&result, &["a known one may hide others"]);
}
