//! `doctor`, `list`, help and progress output.

use std::path::Path;

use serde_json::Value;

use crate::assertions::{assert_contains, assert_exits};
use crate::files::{dir_with_suite, read};
use crate::support::{ProcessOutput, command, schism};

const LISTS: &[&str] = &[
    "workloads",
    "faults",
    "checkers",
    "systems",
    "suites",
    "exit-codes",
];

fn repository_root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The names that `schism list` prints for a registry.
fn listed_registry_names(what: &str) -> Vec<String> {
    let out = assert_exits(0, repository_root(), &["list", what, "--markdown"]);
    let rows = out.stdout.lines().skip(2);
    rows.map(|row| row.split(" | ").next().unwrap().trim_start_matches("| "))
        .map(str::to_owned)
        .collect()
}

#[test]
fn doctor_reports_this_host_as_usable() {
    let out = assert_exits(0, repository_root(), &["doctor", "--json"]);
    let all: Value = serde_json::from_str(&out.stdout).unwrap();
    assert_eq!(all["usable"], true);
    let local = &all["backends"][0];
    assert_eq!(
        (&local["name"], &local["usable"]),
        (&"local".into(), &true.into())
    );
    let faults = local["faults"].as_array().unwrap().iter();
    let can = faults.filter(|fault| fault["works"] == true);
    let can: Vec<&str> = can.map(|fault| fault["name"].as_str().unwrap()).collect();
    // The local backend never sets the host's clock.
    let mut all_others = listed_registry_names("faults");
    all_others.retain(|name| {
        !["machine-clock", "suspend", "delete-pod", "evict"].contains(&name.as_str())
    });
    if std::fs::File::options()
        .read(true)
        .write(true)
        .open("/dev/fuse")
        .is_err()
    {
        all_others.retain(|name| name != "power-loss" && !name.starts_with("disk-"));
    }
    assert_eq!(can, all_others);
    let systems = all["systems"].as_array().unwrap().iter();
    let found: Vec<&str> = systems.map(|one| one["name"].as_str().unwrap()).collect();
    assert_eq!(found, listed_registry_names("systems"));
    for capability in all["capabilities"].as_array().unwrap() {
        let works = capability["works"] == true || capability["optional"] == true;
        assert!(works, "{capability}");
        assert_ne!(capability["found"], "", "{capability}");
    }
    let printed = assert_exits(0, repository_root(), &["doctor"]);
    assert!(
        printed.stdout.starts_with("A cluster can run here.\n"),
        "{}",
        printed.stdout
    );
}

#[test]
fn every_list_can_be_printed() {
    for what in LISTS {
        let names = listed_registry_names(what);
        assert!(!names.is_empty(), "{what} is empty");
        let out = assert_exits(0, repository_root(), &["list", what]);
        assert!(!out.stdout.contains('\u{1b}'), "colour without a terminal");
        for name in names {
            assert_contains(&out.stdout, &[&name]);
            let printed = schism(repository_root(), &["list", what, &name]);
            let more = printed.stdout.lines().count() > 1;
            assert!(
                printed.code == 0 && more,
                "{what} {name}: {}",
                printed.stdout
            );
        }
    }
}

#[test]
fn list_prints_one_entry_in_full() {
    let out = assert_exits(0, repository_root(), &["list", "faults", "freeze"]);
    assert_contains(&out.stdout, &["SIGSTOP"]);
    assert!(!out.stdout.contains("\n## "), "{}", out.stdout);
    let out = assert_exits(2, repository_root(), &["list", "faults", "freze"]);
    assert_contains(&out.stderr, &["did you mean `freeze`?"]);
}

#[test]
fn shell_completion_offers_registry_names_and_cell_ids() {
    let complete = |words: &[&str]| {
        let words = [&["--", "schism"], words].concat();
        let out = command(repository_root(), &words)
            .env("COMPLETE", "fish")
            .output();
        let out = ProcessOutput::from_output(&out.unwrap());
        let names = out
            .stdout
            .lines()
            .filter_map(|line| line.split('\t').next());
        names.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(complete(&["list", "checkers", "stale"]), ["stale-writes"]);
    assert_eq!(complete(&["list", "faults", "fr"]), ["freeze"]);
    assert_eq!(
        complete(&["check", "--checker", "linear"]),
        ["linearizable"]
    );
    let cells = complete(&["run", "suites/first.toml", "--cell", "frozen-holder/n"]);
    assert_eq!(cells, ["frozen-holder/naive"]);
}

#[test]
fn every_registry_entry_has_a_section_in_the_docs() {
    for what in ["checkers", "faults", "workloads", "systems"] {
        for name in listed_registry_names(what) {
            let path = match what {
                "checkers" => format!("docs/reference/checkers/{name}.md"),
                _ => format!("docs/reference/{what}.md"),
            };
            let page = read(repository_root().join(&path));
            let headed = page
                .lines()
                .any(|line| line.starts_with('#') && line.contains(&name));
            assert!(headed, "{path} has no section on {name}");
        }
    }
}

#[test]
fn the_manual_lists_the_current_exit_codes() {
    let manual = read(repository_root().join("docs/reference/verdicts.md"));
    let table = schism(repository_root(), &["list", "exit-codes", "--markdown"]).stdout;
    assert!(
        manual.contains(&table),
        "write this into docs/reference/verdicts.md:\n{table}"
    );
}

#[test]
fn progress_goes_to_stderr_and_the_table_to_stdout() {
    let spec = r#"
name = "t"
about = "nothing happens"
[[cell]]
id = "quiet"
workload = "register"
system = "conclave"
nodes = 1
time-limit = "2s"
settle = "2s"
checker-params = { max_terms = 3 }
"#;
    let dir = dir_with_suite(spec);
    let out = assert_exits(0, &dir, &["run", "s.toml", "--seed", "1"]);
    for text in [&out.stdout, &out.stderr] {
        assert!(
            !text.contains(['\u{1b}', '\r']),
            "a terminal's codes:\n{text}"
        );
    }
    let lines: Vec<&str> = out.stderr.lines().collect();
    let begins = [
        "suite t, nothing happens: 1 cell, 1 at once",
        "quiet: starting",
        "quiet: running workload",
        "quiet: passed in ",
    ];
    assert_eq!(lines.len(), begins.len(), "{}", out.stderr);
    for (line, begin) in lines.iter().zip(begins) {
        assert!(line.starts_with(begin), "{line} instead of {begin}");
    }
    assert_contains(&out.stdout, &["quiet", "passed"]);
    assert!(!out.stdout.contains("running workload"), "{}", out.stdout);
    let last: Vec<&str> = out.stdout.lines().rev().take(2).collect();
    let [report, summary] = last[..] else {
        panic!("{}", out.stdout)
    };
    assert!(
        summary.starts_with("PASSED: 1 passed, 0 failed ("),
        "{summary}"
    );
    assert!(report.starts_with("results/t/"), "{report}");
    assert!(dir.path().join(report).exists(), "{report} is not there");
}
