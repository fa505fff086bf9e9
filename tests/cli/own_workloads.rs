//! Workloads that a system defines, their generator and model programs, and several at once.

use std::path::Path;

use tempfile::TempDir;

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits, split_args};
use crate::files::{read, read_json_lines, write};
use crate::support::suite_run_dir;

const RUN: &str = "run --system ./db --nodes 1 --time-limit 3s --workload w";
const FUNCTIONS: &str = "functions.read = {}\nfunctions.write = {}\n";
const HISTORY: &str = r#"{"schism":1,"kind":"history"}
{"i":0,"t":1,"p":0,"type":"invoke","f":"frob","value":1}
{"i":1,"t":2,"p":0,"type":"ok","f":"frob","value":2}
"#;

/// A directory with the system `db`, a key-value store that defines the workload `w`.
fn dir_with_workload(table: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    assert_exits(0, &dir, &["init", "db"]);
    let system = read(dir.path().join("db/system.toml"));
    let system = format!("{system}\n[workloads.w]\n{table}\n");
    write(&dir, "db/system.toml", system);
    dir
}

fn write_model(dir: &Path, read_result: &str) {
    let step = format!("(value, value) if f == 'write' else (state, {read_result})");
    let model = format!("import schism\nschism.model(None, lambda state, f, value: {step})\n");
    write(dir, "db/model.py", model);
}

#[test]
fn an_error_in_a_definition_has_its_place() {
    for (table, message) in [
        ("functions.f = { value = 'uniqe' }", "\"unique\""),
        ("functions.f = { wieght = 2 }", "`weight`"),
        ("functions.f = { then = 'g' }", "unknown function `g`"),
        ("functions.f = { weight = 0 }", "calls no function"),
        ("functions.f = {}\nmodel = 'semafore'", "`semaphore`"),
        (
            "functions.f = {}\nmodel = 'python3 gone.py'\nfiles = ['x']",
            "x",
        ),
        ("functions.f = {}\nparams.rate = 1", "uses the name `rate`"),
        ("functions.f = { weight = 2 }\ngenerator = './g'", "chooses"),
    ] {
        let dir = dir_with_workload(table);
        let error = assert_exits(2, &dir, &split_args(RUN)).stderr;
        assert_contains(&error, &[message, "system.toml:"]);
    }
}

#[test]
fn only_a_model_that_explains_the_history_passes() {
    const GREET: &str = r#"read hello; echo '{"initial":0}'; read step;"#;
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "h.jsonl", HISTORY);
    for (code, answer, message) in [
        (0, r#"echo '[{"state":1,"result":2}]'"#, "\"valid\""),
        (3, r#"echo '[{"state":1}]'"#, "cannot fail"),
        (1, r#"echo '[{"state":1,"result":null}]'"#, "frob"),
        (1, "echo '[]'", "frob"),
        (3, "echo oops >&2; exit 1", "oops"),
        (3, "echo nonsense", "nonsense"),
        (3, r#"echo '[{"state":1,"reslut":3}]'"#, "reslut"),
        (3, "sleep 600", "had not answered"),
    ] {
        write(&dir, "model.sh", format!("{GREET} {answer}"));
        let mut args = split_args("check h.jsonl --json --time-limit 2s --model-command");
        args.push("sh model.sh");
        assert_contains(&assert_exits(code, &dir, &args).stdout, &[message]);
    }
}

#[test]
fn a_table_and_a_model_make_a_workload_whose_stored_model_runs_only_on_request() {
    let table = "model = 'python3 model.py'\nkeys = 2\nfunctions.read = {}\n\
                 functions.write = { value = 'unique' }";
    let dir = dir_with_workload(table);
    write_model(dir.path(), "state");
    assert_exits(0, &dir, &split_args(RUN));
    let run = suite_run_dir(&dir, "adhoc").join("db-w");
    assert_exit_and_output(&run, "check .", 3, "--run-custom-checkers");
    assert_exits(0, &run, &["check", ".", "--run-custom-checkers"]);

    write_model(dir.path(), "None");
    assert_exit_and_output(&dir, RUN, 1, "contradicts the model");
}

#[test]
fn a_generator_receives_completions() {
    let dir = dir_with_workload(&format!("generator = 'python3 g.py'\n{FUNCTIONS}"));
    let generator = "import schism
def thread(number):
    while True:
        read = yield schism.call('read', key=number)
        yield schism.call('write', (read.value or 0) + 1, key=number)
schism.generator(thread)";
    write(&dir, "db/g.py", generator);
    assert_exit_and_output(&dir, RUN, 0, "it has no model or checker");
    let events = read_json_lines(suite_run_dir(&dir, "adhoc").join("db-w/history.jsonl"));
    let is_third = |it: &serde_json::Value| it["f"] == "write" && it["value"] == 3;
    assert!(events.iter().any(is_third));
}

#[test]
fn a_broken_generator_fails_the_run_and_is_quoted() {
    for (statement, message) in [
        ("raise KeyError('oops')", "KeyError: 'oops'"),
        ("yield schism.call('raed')", "did you mean `read`"),
        ("time.sleep(600)", "did not answer"),
    ] {
        let dir = dir_with_workload(&format!("generator = 'python3 g.py'\n{FUNCTIONS}"));
        let generator = format!(
            "import schism, time
def thread(number):
    for _ in range(10):
        yield schism.call('write', 1)
        yield schism.call('read')
    {statement}
schism.generator(thread)"
        );
        write(&dir, "db/g.py", generator);
        let out = assert_exits(4, &dir, &split_args(RUN));
        let words = Vec::from_iter(
            out.stdout
                .split_whitespace()
                .chain(out.stderr.split_whitespace()),
        );
        assert_contains(&words.join(" "), &[message]);
    }
}

#[test]
fn a_further_workload_is_checked_by_its_own_checkers() {
    let dir = tempfile::tempdir().unwrap();
    let line = "run --system conclave --system-param stale-reads=true --workload ids,register \
                --system-param no-check-quorum=true --fault cut:leader";
    assert_exit_and_output(&dir, line, 1, "linearizable");
}
