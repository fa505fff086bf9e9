//! `schism sweep` on a correct lock. The guide on lock libraries sweeps a broken one.

use crate::assertions::assert_exit_and_output;
use crate::files::{read, write};

#[test]
fn a_correct_lock_passes_and_a_changed_table_does_not_verify() {
    let dir = tempfile::tempdir().unwrap();
    let sweep = "sweep conclave --nodes 1 --script gives-up --fault reset --jobs 4";
    assert_exit_and_output(&dir, sweep, 0, "5 cells, 5 passed");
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

/// A lock on Redis that refuses nobody in the first conversation, and whose requests carry a long secret.
const FLAWED_CLIENT: &str = r#"
import os, redis, schism

class Client:
    def __init__(self, nodes):
        self._redis = redis.from_url(f"redis://{nodes['n1']}")

    def acquire(self, op):
        if not self._redis.set(op.key, os.environ["OWNER"], nx=op.key != "L0002", px=60000):
            raise schism.Fail("held")

    def renew(self, op):
        pass

    def release(self, op):
        self._redis.delete(op.key)

schism.serve(Client)
"#;

#[test]
#[ignore = "needs Redis and redis-py: ./test all"]
fn the_first_conversation_counts_and_shows_no_part_of_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let system = "extends = 'redis'\nnodes = 1\nclient = 'exec /usr/bin/python3 client.py'\n\
                  secrets.owner = 'seq -s x 1000 1300'";
    write(&dir, "lock/system.toml", system);
    write(&dir, "lock/client.py", FLAWED_CLIENT);
    let sweep = "sweep ./lock --script contended";
    assert_exit_and_output(&dir, sweep, 1, "mutual-exclusion:two-holders");
    let run = dir.path().join("results/sweep-lock/latest/runs/L0002");
    let history = read(run.join("history.jsonl"));
    assert!(history.contains(r#""command":"SET""#));
    assert!(!history.contains("1000x1001"));
}
