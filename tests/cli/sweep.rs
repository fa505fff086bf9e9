//! `schism sweep` on a correct lock. The guide on lock libraries sweeps a broken one.

use crate::assertions::assert_exit_and_output;
use crate::files::{read, write};

#[test]
fn a_correct_lock_passes_and_a_changed_table_does_not_verify() {
    let dir = tempfile::tempdir().unwrap();
    let sweep = "sweep conclave --nodes 1 --script gives-up --fault reset --jobs 4";
    assert_exit_and_output(&dir, sweep, 0, "5 cases, 5 passed");
    assert_exit_and_output(
        &dir,
        "publish results/sweep-conclave/latest --out out",
        0,
        "out",
    );
    assert_exit_and_output(&dir, "verify out", 0, "");
    let file = "results/sweep-conclave/latest/sweep.json";
    write(
        &dir,
        file,
        read(dir.path().join(file)).replace("\"reset\"", "\"drop\""),
    );
    assert_exit_and_output(&dir, "verify results/sweep-conclave/latest", 1, "");
}

#[test]
fn an_error_in_a_step_has_its_place() {
    let dir = tempfile::tempdir().unwrap();
    for (fault, error) in [
        (
            "fault = 'message'",
            "acts on the message that its trigger holds",
        ),
        (
            "fault = 'message', on = { step = 'lock' }",
            "choose from: acquire, renew, release, handover",
        ),
        (
            "fault = 'message', on = { step = 'acquire', client = 'c9' }",
            "no client `c9`",
        ),
        (
            "fault = 'message', on = { step = 'acquire', nth = 0 }",
            "at least 1",
        ),
        (
            "fault = 'message', on = { step = 'acquire' }, delay = '1s'",
            "no `target`, `delay` or `every`",
        ),
    ] {
        let cell = "name = 's'\n[[cell]]\nid = 'a'\nsystem = 'conclave'\nworkload = 'conversation'";
        write(&dir, "s.toml", format!("{cell}\nfaults = [{{ {fault} }}]"));
        assert!(
            assert_exit_and_output(&dir, "plan s.toml", 2, error)
                .stderr
                .contains("s.toml:6")
        );
    }
}
