//! Cells with `zones`.

use crate::assertions::{assert_contains, assert_exits};
use crate::files::{dir_with_suite, read_json_lines};
use crate::support::suite_run_dir;

fn suite(zones: &str, fault: &str, target: &str) -> String {
    format!(
        "name = 's'\n[[cell]]\nid = 'c'\nsystem = 'conclave'\nworkload = 'register'\nnodes = 3\n\
         time-limit = '6s'\nzones = {{ {zones} }}\n\
         faults = [{{ fault = '{fault}', target = \"{target}\", for = '2s' }}]\n"
    )
}

#[test]
fn zones_must_fit_the_nodes() {
    for (zones, target, message) in [
        ("a = ['n1'], b = ['n2']", "n1", "n3 is in no zone"),
        ("a = ['n1'], b = ['n1']", "n1", "already in the zone"),
        ("a = ['n1'], b = ['x']", "n1", "there is no node `x`"),
        (
            "a = ['n1'], b = ['n2'], latency = { a-c = '1ms' }",
            "n1",
            "not a pair",
        ),
        (
            "a = ['n1'], b = ['n2', 'n3']",
            "zone c",
            "`zone a`, `zone b`",
        ),
    ] {
        let dir = dir_with_suite(suite(zones, "kill", target));
        let error = assert_exits(2, &dir, &["plan", "s.toml"]).stderr;
        assert_contains(&error, &[message, "s.toml:"]);
    }
}

#[test]
fn the_latency_between_zones_outlasts_a_fault_on_their_links() {
    let zones = "a = ['n1'], b = ['n2'], c = ['n3'], latency = '20ms'";
    let dir = dir_with_suite(suite(zones, "cut", "zone a-zone b"));
    assert_exits(0, &dir, &["run", "s.toml"]);
    let events = read_json_lines(suite_run_dir(&dir, "s").join("c/history.jsonl"));
    let cut = events.iter().find(|event| event["f"] == "cut").unwrap();
    assert_eq!(cut["value"]["target"], "n1-n2");

    // Every write needs a round trip to another zone.
    let writes = Vec::from_iter(events.iter().filter(|event| event["f"] == "write"));
    let completions = Vec::from_iter(writes.iter().filter(|event| event["type"] == "ok"));
    assert!(completions.len() > 10);
    for end in completions {
        let begin = writes
            .iter()
            .find(|it| it["value"] == end["value"])
            .unwrap();
        assert!(end["t"].as_u64().unwrap() - begin["t"].as_u64().unwrap() >= 40_000_000);
    }
}
