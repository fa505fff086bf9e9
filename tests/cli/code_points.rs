//! Mistakes in function triggers and in faults of names. `tests/faults` has the cells that work.

use crate::assertions::assert_exit_and_output;
use crate::files::write;

fn assert_refused(command: &str, cell: &str, exit: i32, error: &str) {
    let dir = tempfile::tempdir().unwrap();
    write(
        &dir,
        "s.toml",
        format!("name = 's'\n[[cell]]\nid = 'a'\nnodes = 1\nworkload = 'set'\n{cell}"),
    );
    assert_exit_and_output(&dir, &format!("{command} s.toml"), exit, error);
}

#[test]
fn a_fault_that_cannot_be_aimed_has_its_place() {
    for (system, rest, error) in [
        ("etcd", "faults = [{ fault = 'park' }]", "its trigger holds"),
        (
            "etcd",
            "faults = [{ fault = 'park', on = { function = 'f', nth = 0 } }]",
            "at least 1",
        ),
        (
            "etcd",
            "faults = [{ fault = 'kill', on = { function = 'f', target = 'holder' } }]",
            "no lock holders",
        ),
        ("etcd", "random-faults.faults = ['dns']", "cannot aim"),
        (
            "etcd",
            "system-params.by-name = false\nfaults = [{ fault = 'dns' }]",
            "needs host names",
        ),
        (
            "conclave",
            "faults = [{ fault = 'new-address' }]",
            "by-name",
        ),
    ] {
        assert_refused("plan", &format!("system = '{system}'\n{rest}"), 2, error);
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_function_that_the_program_lacks_is_refused_before_the_workload() {
    for (system, error) in [("etcd", "(*EtcdServer).applyAll"), ("conclave", "Go 1.19")] {
        assert_refused(
            "run",
            &format!(
                "system = '{system}'\nfaults = [{{ fault = 'park', on = {{ function = 'aplyAll' }} }}]"
            ),
            4,
            error,
        );
    }
    assert_exit_and_output(".", "list functions etcd", 0, "(*EtcdServer).applyAll");
}
