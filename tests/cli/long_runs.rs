//! Budgets, compressed histories, and checking during a run.

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits};
use crate::files::{dir_with_suite, read_json_lines};
use crate::support::suite_run_dir;

const CELL: &str = "name = 's'\n[[cell]]\nid = 'c'\nsystem = 'conclave'\n";
/// A register cell that is long for its budget.
const CONDENSED: &str = "workload = 'register'\nworkload-params = { rate = 600 }\n\
                         time-limit = '9s'\ncheck-memory = 4\n";

#[test]
fn plan_warns_about_a_cell_that_will_exceed_its_memory() {
    for (keys, warns) in [
        ("workload = 'set'", true),
        ("workload = 'set'\ncheck-memory = 16384", false),
        ("workload = 'register'", false),
    ] {
        let long = "time-limit = '12h'\nworkload-params = { rate = 1700 }";
        let dir = dir_with_suite(format!("{CELL}{long}\n{keys}"));
        let stderr = assert_exits(0, &dir, &["plan", "s.toml"]).stderr;
        assert_eq!(stderr.contains("`check-memory` is 1024"), warns, "{stderr}");
    }
}

#[test]
fn a_condensed_history_and_the_full_one_both_pass() {
    let dir = dir_with_suite(format!("{CELL}{CONDENSED}nodes = 1"));
    assert_exits(0, &dir, &["run", "s.toml"]);
    let run = suite_run_dir(&dir, "s").join("c");
    let files = ["history.jsonl", "full-history.jsonl"];
    let [condensed, full] = files.map(|file| read_json_lines(run.join(file)).len());
    assert!(condensed < full, "{condensed} of {full}");
    for file in files {
        assert_exits(0, &run, &["check", file]);
    }
}

#[test]
fn a_condensed_and_compressed_history_keeps_a_stale_read() {
    let bug = "system-params = { stale-reads = true, no-check-quorum = true }\nfaults = [{ fault = 'cut', target = 'leader' }]";
    let dir = dir_with_suite(format!("{CELL}{CONDENSED}{bug}\ncompress-history = true"));
    assert_exit_and_output(&dir, "run s.toml", 1, "linearizable");
    let run = suite_run_dir(&dir, "s").join("c");
    assert!(run.join("full-history.jsonl.zst").exists() && !run.join("history.jsonl").exists());
    assert_contains(
        &assert_exits(1, &run, &["check", "."]).stdout,
        &["linearizable"],
    );
}
