//! Cells with `phases`.

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits};
use crate::files::{dir_with_suite, read_json_lines};
use crate::support::suite_run_dir;

fn suite(phases: &str) -> String {
    format!(
        "name = 's'\n[[cell]]\nid = 'c'\nsystem = 'conclave'\nworkload = 'register'\n\
         faults = [{{ name = 'f', fault = 'pause', target = 'leader' }}]\n\
         phases = [{phases}]\n"
    )
}

#[test]
fn an_error_in_a_step_has_its_place() {
    for (phases, message) in [
        ("{ start = 'g' }", "no fault is named `g`"),
        ("{ heal = 'f' }", "not active"),
        ("{ start = 'f', wait = '1s' }", "one table for each step"),
        ("{ wait = 'soon' }", "unknown condition"),
        ("{ workload = 'set' }", "no workload `set`"),
        ("{ workload-params = { keys = 2 } }", "cannot change"),
    ] {
        let dir = dir_with_suite(suite(phases));
        let error = assert_exits(2, &dir, &["plan", "s.toml"]).stderr;
        assert_contains(&error, &[message, "s.toml:7"]);
    }
}

#[test]
fn steps_run_in_order_and_the_plan_keeps_them() {
    let steps = "{ start = 'f' }, { wait = 'leader-change' }, { wait = '2s' }, { heal = 'f' }";
    let dir = dir_with_suite(suite(steps));
    assert_exits(0, &dir, &["run", "s.toml"]);
    let run = suite_run_dir(&dir, "s").join("c");
    let events = read_json_lines(run.join("history.jsonl"));
    let functions = events.iter().filter_map(|event| event["f"].as_str());
    let order = Vec::from_iter(functions.filter(|f| ["phase", "freeze"].contains(f)));
    assert_eq!(order.join(" "), "phase freeze phase phase phase freeze");
    assert_exits(0, &run, &["check", "."]);
    assert_contains(
        &crate::files::read(run.join("plan.toml")),
        &["leader-change"],
    );
    assert_exits(0, &run, &["plan", "plan.toml"]);
}

#[test]
fn a_step_that_never_ends_makes_the_run_inconclusive() {
    let steps = "{ start = 'f' }, { wait = { command = 'false' }, within = '2s' }, { heal = 'f' }";
    let dir = dir_with_suite(suite(steps));
    assert_exit_and_output(&dir, "run s.toml", 3, "step 2");
}
