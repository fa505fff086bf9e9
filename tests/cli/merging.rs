//! Tests that a merged suite run passes only if all its shards passed, and that merging loses no
//! results.

use std::fs;

use crate::assertions::assert_exit_and_output;
use crate::files::{read, write};
use crate::suite_runs::read_summary;

const SUITE: &str = r#"
name = "t"
jobs = 2
cell = [{ id = "a" }, { id = "b" }]
[defaults]
workload = "ids"
system = "conclave"
nodes = 1
time-limit = "2s"
"#;

fn dir_with_good_and_bad_suites() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "good.toml", SUITE);
    let bad = SUITE.replace(
        r#"id = "b""#,
        r#"id = "b", checker-params = { log_must = ["never"] }"#,
    );
    write(&dir, "bad.toml", bad);
    dir
}

#[test]
fn shards_of_different_runs_are_not_merged() {
    let dir = dir_with_good_and_bad_suites();
    let dir = dir.path();
    assert_exit_and_output(dir, "run good.toml --shard 1/2 --results one", 0, "");
    assert_exit_and_output(dir, "run good.toml --shard 2/2 --results two", 0, "");
    assert_exit_and_output(dir, "merge one two", 0, "PASSED");
    assert_exit_and_output(dir, "merge one two typo", 4, "typo: no such directory");
    assert_exit_and_output(dir, "run bad.toml --shard 1/2 --results changed", 0, "");
    assert_exit_and_output(
        dir,
        "merge changed two",
        2,
        "different versions of the suite",
    );
    assert_exit_and_output(dir, "run good.toml --shard 1/2 --results next", 0, "");
    assert_exit_and_output(dir, "merge one two next", 2, "different runs");
    assert_exit_and_output(dir, "merge results next", 2, "different runs");
    let plan = dir.join("two/t/latest/night.json");
    let last_century = read(&plan).replace("\"started\": \"20", "\"started\": \"19");
    fs::write(plan, last_century).unwrap();
    assert_exit_and_output(dir, "merge two next", 2, "12 hours apart");
}

#[test]
fn shards_are_selected_by_run_id_and_no_file_is_lost() {
    let dir = dir_with_good_and_bad_suites();
    let dir = dir.path();
    let latest = || dir.join("results/t/latest").canonicalize().unwrap();
    assert_exit_and_output(dir, "run good.toml --shard 1/2 --run-id monday", 0, "");
    let (shard, before) = (latest(), read_summary(&latest()));
    assert_exit_and_output(dir, "run good.toml --shard 2/2 --run-id monday", 0, "");
    assert_exit_and_output(dir, "merge results", 0, "PASSED");
    let notes = ["notes.txt", "a/notes.txt"].map(|name| latest().join(name));
    notes
        .iter()
        .for_each(|file| fs::write(file, "mine").unwrap());
    assert_exit_and_output(dir, "merge results", 0, "PASSED");
    assert_eq!(read_summary(&shard), before);
    assert!(!shard.join("b").exists());
    assert_exit_and_output(dir, "run good.toml --shard 1/2 --run-id tuesday", 0, "");
    assert_exit_and_output(dir, "merge results", 2, "different run ids");
    assert_exit_and_output(dir, "merge results --run-id tuesday", 4, "never ran: b");
    assert_exit_and_output(dir, "prune results --keep 1", 0, "");
    assert!(notes.iter().all(|file| file.exists()));
}

#[test]
fn a_partial_run_does_not_become_latest_and_trends_list_changed_settings() {
    let dir = dir_with_good_and_bad_suites();
    let dir = dir.path();
    assert_exit_and_output(dir, "run good.toml", 0, "");
    let good = dir.join("results/t/latest").canonicalize().unwrap();
    assert_exit_and_output(dir, "run bad.toml", 1, "");
    assert_exit_and_output(dir, "run bad.toml --cell a", 0, "");
    assert_exit_and_output(dir, "run results/t/latest/a/plan.toml", 0, "");
    assert_eq!(read_summary(&dir.join("results/t/latest"))["exit"], 1);
    assert_exit_and_output(
        dir,
        "trends results/t",
        0,
        "checker-params.log_must: not set → [\"never\"]",
    );
    assert_exit_and_output(&good, "compare . ../latest", 0, "checker-params.log_must:");
}

#[test]
fn unfinished_repetitions_do_not_pass() {
    let dir = dir_with_good_and_bad_suites();
    assert_exit_and_output(&dir, "run good.toml --repeat 9 --deadline 8s", 4, "");
    assert_exit_and_output(&dir, "merge results --results merged", 4, "");
}

#[test]
fn rendered_jobs_set_a_run_id_and_escape_paths() {
    let dir = dir_with_good_and_bad_suites();
    write(&dir, "${{secrets.X}}.toml", SUITE);
    let out = assert_exit_and_output(
        &dir,
        "render github ${{secrets.X}}.toml --shards 2",
        0,
        "${{ '${{' }}secrets.X}}",
    );
    assert_eq!(out.stdout.matches("--run-id").count(), 2);
    assert_exit_and_output(&dir, "render slurm good.toml --shards 2", 0, "--run-id");
}

#[test]
fn a_damaged_shard_is_not_replaced_by_its_retry() {
    let dir = dir_with_good_and_bad_suites();
    let dir = dir.path();
    let run = "run bad.toml --run-id r";
    assert_exit_and_output(dir, &format!("{run} --shard 2/2 --results red"), 1, "");
    assert_exit_and_output(dir, &format!("{run} --shard 1/2 --results green"), 0, "");
    let (red, green) = (dir.join("red/t/latest"), dir.join("green/t/latest"));
    // A passing retry of `b`.
    let retry = read(green.join("a/result.json"));
    let retry = retry.replace(r#""cell": "a""#, r#""cell": "b""#);
    write(&green, "b/result.json", retry);
    assert_exit_and_output(dir, "merge green --run-id r --results alone", 0, "PASSED");
    let damages = [Some(""), Some("{"), None].into_iter();
    let damages = damages.flat_map(|text| ["night.json", "b/result.json"].map(|file| (file, text)));
    for (number, (file, text)) in damages.enumerate() {
        let (path, original) = (red.join(file), fs::read(red.join(file)).unwrap());
        match text {
            Some(text) => fs::write(&path, text).unwrap(),
            None => fs::remove_file(&path).unwrap(),
        }
        for line in [
            format!("merge red green --run-id r --results m{number}"),
            format!("merge m{number} --results again{number}"),
            format!("publish m{number}/t/latest --out report"),
        ] {
            assert_exit_and_output(dir, &line, 4, file);
        }
        fs::write(path, original).unwrap();
    }
    assert_exit_and_output(dir, "merge red green --run-id r --results whole", 1, "");
}

#[test]
fn a_published_shard_says_that_it_is_partial() {
    let dir = dir_with_good_and_bad_suites();
    let dir = dir.path();
    assert_exit_and_output(dir, "run good.toml --shard 1/2", 0, "");
    assert_exit_and_output(dir, "publish results/t/latest --out report", 0, "");
    let page = read(dir.join("report/report.md"));
    assert!(
        page.lines()
            .take(8)
            .any(|line| line.contains("This report is partial")),
        "{page}"
    );
    assert_exit_and_output(dir, "verify report", 0, "");
}
