//! `schism explore`: findings, resuming, shards and options.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::assertions::{assert_contains, assert_exits, split_args, wait_until};
use crate::files::{read, read_json_lines, write};
use crate::support::command;

const LATEST: &str = "results/explore-conclave/latest";
/// A search in which nearly every trial misses an event within seconds.
const WATCH_GAP: &str = "explore conclave --system-param watch-gap=true --workload watch \
    --workload-param reconnect-every=300ms --workload-param rewind=0 --workload-param skip=0 \
    --workload-param rate=50 --nodes 1 --fault none --seed 1 --jobs 1";

fn read_search(dir: &Path) -> Value {
    serde_json::from_str(&read(dir.join(LATEST).join("search.json"))).unwrap()
}

/// Starts a search, and interrupts it once its stored state meets a condition.
fn interrupt_when(dir: &Path, line: &str, condition: impl Fn(&Value) -> bool) -> Option<i32> {
    let mut search = command(dir, &split_args(line));
    let mut search = search.stdout(Stdio::null()).spawn().unwrap();
    let stored = || {
        let mut searches = std::fs::read_dir(dir.join("results/explore-conclave")).ok()?;
        let text = std::fs::read(searches.next()?.ok()?.path().join("search.json")).ok()?;
        serde_json::from_slice(&text).ok()
    };
    // A search has no end of its own here, so this waits for as long as the test may take.
    while !stored().is_some_and(|stored| condition(&stored)) {
        assert!(search.try_wait().unwrap().is_none(), "the search ended");
        crate::assertions::sleep_briefly();
    }
    kill(Pid::from_raw(search.id() as i32), Signal::SIGINT).unwrap();
    wait_until("the search stops", || search.try_wait().unwrap().is_some());
    search.wait().unwrap().code()
}

/// Interrupts a search once it has described its space, and returns its standard error.
fn stderr_before_trials(dir: &Path, line: &str) -> String {
    let mut search = command(dir, &split_args(line));
    search.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut search = search.spawn().unwrap();
    let mut lines = Vec::new();
    for line in BufReader::new(search.stderr.take().unwrap()).lines() {
        let line = line.unwrap();
        if line.contains("workloads: ") {
            kill(Pid::from_raw(search.id() as i32), Signal::SIGINT).unwrap();
        }
        lines.push(line);
    }
    search.wait().unwrap();
    lines.join("\n")
}

#[test]
fn an_interrupted_search_resumes_and_minimizes_its_finding_to_a_cell_that_shows_it() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let line = format!("{WATCH_GAP} --within 10m --control watch-gap=false");
    assert_eq!(
        interrupt_when(dir, &line, |all| all["findings"][0].is_object()),
        Some(1)
    );
    let id = read_search(dir)["id"].clone();
    let other = assert_exits(2, dir, &split_args("explore conclave --resume"));
    assert_contains(&other.stderr, &["cannot be resumed", "watch-gap=true"]);

    let resumed = format!("{line} --resume");
    // The bug has several symptoms, and which of them a run shows first is a race.
    let minimized = |all: &Value| {
        let mut findings = all["findings"].as_array()?.iter();
        findings.find(|one| one["stage"] == "minimized").cloned()
    };
    let exit = interrupt_when(dir, &resumed, |all| minimized(all).is_some());
    assert_eq!(exit, Some(1));
    let search = read_search(dir);
    assert_eq!(search["id"], id);
    let finding = minimized(&search).unwrap();
    let evidence = &finding["evidence"];
    for rate in [&evidence["rate"], &evidence["control"]] {
        let count = |name: &str| rate[name].as_u64().unwrap();
        assert_eq!(count("runs") + count("undecided"), 5, "{evidence}");
    }
    assert_eq!(evidence["control"]["hits"], 0);
    let run = dir.join(LATEST).join(evidence["run"].as_str().unwrap());
    let fingerprint = finding["anomaly"]["fingerprint"].as_str().unwrap();
    assert_contains(&read(run.join("result.json")), &[fingerprint]);
    assert!(!dir.join(LATEST).join(".running").exists());
    let findings = format!(
        "run {LATEST}/findings.toml --cell finding-{} --repeat 3",
        finding["number"]
    );
    assert_contains(
        &assert_exits(1, dir, &split_args(&findings)).stdout,
        &["watch"],
    );
}

#[test]
fn a_search_passes_once_it_has_tried_every_workload_and_keeps_only_summaries() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    // A second is enough to start one trial, so one workload is untested until the search goes on.
    let search = |within: &str| {
        format!(
            "explore conclave --workload set,ids --workload-param rate=50 --nodes 1 --fault none \
             --jobs 1 --run-id 7 --within {within}"
        )
    };
    let short = assert_exits(3, dir, &split_args(&search("1s")));
    assert_contains(&short.stdout, &["reached a verdict; raise `--within`"]);
    let stored = read_search(dir);
    let longer = format!("{}ms", stored["spent_ms"].as_u64().unwrap() + 1000);
    let extended = assert_exits(0, dir, &split_args(&search(&longer)));
    assert_contains(&extended.stderr, &["resuming"]);
    let trials = read_json_lines(dir.join(LATEST).join("trials.jsonl"));
    assert!(trials.iter().all(|trial| trial["outcome"] == "passed"));
    assert!(!trials.is_empty() && !dir.join(LATEST).join("runs").exists());
}

#[test]
fn the_table_of_a_search_is_published_and_a_changed_entry_does_not_verify() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let line = "explore conclave --workload register --workload-param rate=50 --nodes 3 --fault kill \
        --scenario cluster-restart --seed 1 --jobs 1 --within 1s";
    let out = assert_exits(0, dir, &split_args(line));
    assert_contains(&out.stdout, &["cluster-restart", "✓", "linearizable"]);
    assert_exits(0, dir, &["publish", LATEST, "--out", "site"]);
    assert_exits(2, dir, &["publish", LATEST, "--out", "site"]);
    assert_exits(0, dir, &["verify", "site"]);

    let page = read(dir.join("site/summary.md"));
    write(dir, "site/summary.md", page.replacen('✓', "✗", 1));
    let out = assert_exits(1, dir, &["verify", "site"]);
    assert_contains(&out.stdout, &["summary.md: its table differs"]);
    write(dir, "site/summary.md", page);
    std::fs::remove_dir_all(dir.join("site/runs")).unwrap();
    let out = assert_exits(1, dir, &["verify", "site"]);
    assert_contains(&out.stdout, &["its result is missing"]);
}

#[test]
fn a_mistake_in_the_definition_ends_the_search_before_its_first_trial() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exits(0, dir, &["init", "db", "--from", "conclave"]);
    let definition = read(dir.join("db/system.toml"));
    let broken = definition.replacen("exec {{schism | quote}}", "exec no-such-server", 1);
    write(dir, "db/system.toml", broken);
    let out = assert_exits(4, dir, &["explore", "db", "--within", "1h"]);
    assert_contains(&out.stderr, &["a first run", "no-such-server"]);
}

#[test]
#[ignore = "needs python3: ./test all"]
fn a_lock_without_tokens_is_searched_for_all_but_stale_writes() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exits(0, dir, &["init", "db"]);
    let client = read(dir.join("db/client.py"));
    let without_tokens = client.replace(r#"return {"token": token}"#, "return None");
    write(dir, "db/client.py", without_tokens);
    let line = "explore db --workload lock --nodes 1 --fault none --seed 1 --jobs 1 --within 1s";
    let out = assert_exits(0, dir, &split_args(line));
    assert_contains(&out.stdout, &["the locks have no fencing tokens"]);
}

#[test]
#[ignore = "needs python3 and /dev/fuse: ./test all"]
fn the_first_runs_tell_a_set_from_a_counter_and_notice_that_nothing_is_synced() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exits(0, dir, &["init", "db"]);
    let with_set = "class Client:
    def add(self, op: schism.Op) -> object:
        self._ask(op, '/kv/put', key=f'element-{op.value}', value=op.value)
        return op.value

    def final_read(self, op: schism.Op) -> object:
        return [int(key.removeprefix('element-')) for key in self._ask(op, '/dump')['kv']]
";
    let client = read(dir.join("db/client.py")).replace("class Client:", with_set);
    write(
        dir,
        "db/client.py",
        client.replace("key=op.key", "key=str(op.key)"),
    );
    let definition = read(dir.join("db/system.toml"));
    write(
        dir,
        "db/system.toml",
        definition.replace("conclave serve", "conclave serve --no-fsync"),
    );
    let line = "explore db --nodes 1 --fault disk-slow --jobs 1";
    let mut search = command(dir, &split_args(line));
    let mut search = search
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(search.stderr.as_mut().unwrap())
        .lines()
        .map(Result::unwrap);
    let workloads = lines.find(|line| line.contains("workloads:")).unwrap();
    kill(Pid::from_raw(search.id() as i32), Signal::SIGINT).unwrap();
    let out = search.wait_with_output().unwrap();
    assert!(
        workloads.contains("set") && !workloads.contains("counter"),
        "{workloads}"
    );
    assert_contains(
        &String::from_utf8_lossy(&out.stdout),
        &["implements them for set", "no server synced"],
    );
}

#[test]
#[ignore = "needs Redis and redis-py: ./test all"]
fn links_between_servers_are_left_out_only_if_they_are_unused() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let options = "--workload lock --nodes 3 --fault cut --scenario none --seed 1 --within 1s";
    for (system, is_independent) in [("redis-py", true), ("conclave", false)] {
        let definition = format!("extends = '{system}'\nstatus = false");
        write(dir, &format!("my-{system}/system.toml"), definition);
        let line = format!("explore ./my-{system} {options}");
        let text = stderr_before_trials(dir, &line);
        assert_contains(&text, &["workloads: lock"]);
        assert_eq!(
            text.contains("send each other nothing"),
            is_independent,
            "{text}"
        );
    }
}

#[test]
fn a_trial_that_hangs_when_the_time_is_up_still_counts() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exits(0, dir, &["init", "db", "--from", "conclave"]);
    let definition = read(dir.join("db/system.toml"));
    // The server never serves again after a restart.
    let stuck = "[ -e started ] && exec sleep 1000\ntouch started\nexec {{schism | quote}}";
    write(
        dir,
        "db/system.toml",
        definition
            .replacen("exec {{schism | quote}}", stuck, 1)
            .replacen("[params]\n", "[params]\nrecovery-time = '5s'\n", 1),
    );
    let line = "explore db --workload set --workload-param rate=50 --nodes 1 --fault kill --seed 1 \
        --jobs 1 --within 1s";
    let out = crate::support::schism(dir, &split_args(line));
    assert_eq!(out.code, 1, "{}", out.stdout);
    let trials = read_json_lines(dir.join("results/explore-db/latest/trials.jsonl"));
    assert_eq!(trials[0]["faults"], serde_json::json!(["kill"]));
    assert_ne!(trials[0]["outcome"], "passed");
}

#[test]
fn a_known_violation_is_listed_but_is_no_new_finding() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let first = format!("{WATCH_GAP} --within 10m --fail-fast --results first");
    assert_exits(1, dir, &split_args(&first));
    let trials = read_json_lines(dir.join("first/explore-conclave/latest/trials.jsonl"));
    let violations = trials
        .iter()
        .filter_map(|trial| trial["violations"].as_array());
    let known = violations.flatten().map(|violation| {
        let fingerprint = &violation["anomaly"]["fingerprint"];
        format!(
            "[[known]]\nfingerprint = {fingerprint}\nissue = 'https://example.com/1'\n\
             owner = 'us'\nexpires = 2999-01-01\n"
        )
    });
    write(dir, "known.toml", String::from_iter(known));
    let line = format!("{WATCH_GAP} --within 10m --known known.toml");
    interrupt_when(dir, &line, |all| all["findings"][0].is_object());
    let findings = read_search(dir)["findings"].clone();
    let mut findings = findings.as_array().unwrap().iter();
    assert!(findings.any(|finding| finding["known"] == "https://example.com/1"));
}

#[test]
fn an_option_without_effect_is_refused_before_the_search() {
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "known.toml", "[[known]]\nfingerprint = 'x'");
    for (options, expected) in [
        ("--within 0s", "needs time"),
        ("--workload regster", "did you mean"),
        ("--workload bank", "does not support the workload bank"),
        ("--workload-param rat=5", "unknown parameter"),
        ("--workload-param rate=fast", "expected an integer"),
        (
            "--workload watch --workload-param compact-every=1s",
            "needs compact",
        ),
        (
            "--workload ids --checker-param max_wake_ups=1",
            "max_wake_ups",
        ),
        ("--system-param snapshot-evry=5", "snapshot-every"),
        ("--control bin=x", "--control"),
        ("--skip-fault kil", "did you mean"),
        ("--fault add-member", "does not apply to conclave"),
        ("--fault machine-clock", "never set"),
        ("--known known.toml", "known.toml"),
        ("--resume", "no search to resume"),
    ] {
        let line = format!("explore conclave {options}");
        assert_contains(
            &assert_exits(2, &dir, &split_args(&line)).stderr,
            &[expected],
        );
    }
    assert!(!dir.path().join("results").exists());
}

#[test]
fn a_rendered_job_runs_the_search_with_its_options_as_text() {
    let dir = tempfile::tempdir().unwrap();
    let render = |code, scheduler, search: &[&str]| {
        let args = [&["render", scheduler, "--shards", "2", "--"], search].concat();
        assert_exits(code, &dir, &args)
    };
    let search = ["explore", "etcd", "--checker-param", "flags=$(a) ${{ b }}"];
    let options = r#"explore "$suite" --checker-param 'flags=$(a) ${{ b }}' --shard"#;
    assert_contains(&render(0, "slurm", &search).stdout, &[options]);
    assert_contains(
        &render(0, "github", &search).stdout,
        &["'flags=$(a) $''{{ b }}'"],
    );
    assert_contains(&render(2, "slurm", &["explore", "etc"]).stderr, &["etcd"]);
    render(2, "slurm", &["explore", "etcd", "--shard", "1/2"]);
    render(2, "slurm", &["run", "first"]);
}
