//! Server logs are checked for forbidden and required patterns.

use crate::support::{results, schism};
use serde_json::Value;

/// A line that every server of conclave writes, and one that none does.
const SPEC: &str = r#"
name = "t"
jobs = 3
[defaults]
workload = "register"
system = "conclave"
time-limit = "3s"

[[cell]]
id = "there"
checker-params = { log_must = ["INFO n\\d serves"] }

[[cell]]
id = "missing"
checker-params = { log_must = ["INFO n\\d gives in"] }
expect = "invalid:log-pattern"

[[cell]]
id = "forbidden"
checker-params = { log_must_not = ["INFO n2 serves"] }
expect = "invalid:log-pattern"
"#;

#[test]
fn logs_are_looked_through_for_what_must_and_what_must_not_be_there() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("s.toml"), SPEC).unwrap();
    let ran = schism(dir.path(), &["run", "s.toml"]);
    assert_eq!(ran.code, 0, "{}{}", ran.stdout, ran.stderr);
    let batch = results(dir.path(), "t");
    for (cell, code, says) in [
        ("there", 0, "log-pattern"),
        (
            "missing",
            1,
            r"Required pattern `INFO n\d gives in` not found in the logs of n1",
        ),
        (
            "forbidden",
            1,
            "Forbidden pattern `INFO n2 serves` found in conclave.log on n2, in one line",
        ),
    ] {
        // The logs themselves are not needed any more.
        let run_dir = batch.join(cell);
        std::fs::remove_dir_all(run_dir.join("nodes")).unwrap();
        let checked = schism(&run_dir, &["check", ".", "--checker", "log-pattern"]);
        assert_eq!(checked.code, code, "{cell}: {}", checked.stdout);
        assert!(checked.stdout.contains(says), "{cell}: {}", checked.stdout);
        let report = std::fs::read_to_string(run_dir.join("report.html")).unwrap();
        assert!(report.contains(says), "{cell}: the report says nothing");
    }
    // What the system never says of itself was looked for as well, in every log.
    let history = std::fs::read_to_string(batch.join("there/history.jsonl")).unwrap();
    let events = history
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let logs: Vec<Value> = events.filter(|event| event["f"] == "log").collect();
    assert_eq!(logs.len(), 3);
    for log in logs {
        let looked_for = log["value"]["looked_for"].as_array().unwrap();
        assert!(looked_for.contains(&r"\bpanicked at ".into()), "{log}");
    }
}

#[test]
fn a_rotated_log_is_scanned_and_saved() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    std::fs::create_dir(dir.join("app")).unwrap();
    let system = r#"
start = """
echo 'panic: boom' >app.log.1
while :; do echo '{"f":"put","token":1}' >>app.events; sleep 0.1; done
"""
events.follow = "app.events"
"#;
    std::fs::write(dir.join("app/system.toml"), system).unwrap();
    let suite = "name = 't'\nfollow-up = '0s'\n\
        [[cell]]\nid = 'a'\nsystem = './app'\nnodes = 1\ntime-limit = '1s'";
    std::fs::write(dir.join("s.toml"), suite).unwrap();
    let ran = schism(dir, &["run", "s.toml"]);
    assert_eq!(ran.code, 1, "{}{}", ran.stdout, ran.stderr);
    assert!(ran.stderr.contains("in app.log.1"), "{}", ran.stderr);
    assert!(results(dir, "t").join("a/nodes/n1/app.log.1").is_file());
}
