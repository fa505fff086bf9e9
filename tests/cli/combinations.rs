//! Features of users' workloads in combination, on a store that is broken on purpose.

use tempfile::TempDir;

use crate::assertions::assert_exit_and_output;
use crate::files::{dir_with_suite, write};

/// The client is its own store. After the fault `break`, it has the bug that its argument names.
const CLIENT: &str = "import json, os, pathlib, schism, sys
def has(bug):
    return sys.argv[1] == bug and os.path.exists('broken')
class Client:
    def __init__(self, nodes):
        pass
    def _path(self, op):
        if not os.path.exists(schism.hello['workload'] + '.ready') or has('dead'):
            raise schism.Fail('unavailable')
        return pathlib.Path(f'key-{op.key}-{has(\"amnesia\")}')
    def read(self, op):
        return json.loads(path.read_text()) if (path := self._path(op)).exists() else None
    def peek(self, op):
        return -1 if has('peek') else self.read(op)
    def write(self, op):
        path, new = self._path(op), pathlib.Path(os.urandom(8).hex())
        new.write_text(json.dumps(op.value))
        new.rename(path)
    delete = write
    def status(self, op):
        if op.value:
            pathlib.Path(schism.hello['workload'] + '.ready').touch()
        return {'leader': 'n1'}
schism.serve(Client)
";

const GENERATOR: &str = "import itertools, schism, sys
numbers = itertools.count(1)
def thread(_):
    for number in numbers:
        yield schism.call('write', number, key=number % int(sys.argv[1]))
        yield schism.call('read', key=number % int(sys.argv[1]))
schism.generator(thread)
";

const SYSTEM: &str = "nodes = 1
start = 'exec sleep 600'
client = 'python3 client.py {{bug}}'
params.bug = 'none'
faults.break = { effect = 'none', inject = 'touch {{folder}}/broken', verify = 'test -e {{folder}}/broken' }
[workloads]
few = { generator = 'python3 g.py 10', model = 'register', functions = { read = {}, write = {} } }
fresh = { generator = 'python3 g.py 99999', model = 'register', functions = { read = {}, write = {} } }
unread = { generator = 'python3 g.py 99999', model = 'register', functions = { read.final = false, write = {} } }
peeks = { keys = 2, model = 'register', functions = { write.value = 'unique', peek.access = 'read' } }
deletes = { model = 'register', functions = { read = {}, delete = {} } }
";

fn dir_with_cell(bug: &str, keys: &str) -> TempDir {
    let dir = dir_with_suite(format!(
        "name = 's'\n[[cell]]\nid = 'c'\nsystem = './db'\nsystem-params.bug = '{bug}'\ntime-limit = '4s'\n\
         faults = [{{ at = '1s', fault = 'break', for = '1ms' }}]\n{keys}"
    ));
    std::fs::create_dir(dir.path().join("db")).unwrap();
    for (name, text) in [
        ("system.toml", SYSTEM),
        ("client.py", CLIENT),
        ("g.py", GENERATOR),
    ] {
        write(&dir, &format!("db/{name}"), text);
    }
    dir
}

#[track_caller]
fn assert_cell(bug: &str, keys: &str, code: i32, text: &str) {
    let dir = dir_with_cell(bug, keys);
    assert_exit_and_output(dir.path(), "run s.toml", code, text);
}

#[test]
fn each_workload_has_its_own_setup_and_keys() {
    assert_cell("none", "workload = ['few', 'peeks']", 0, "passed");
}

#[test]
fn the_keys_of_a_generator_are_read_after_a_fault() {
    assert_cell("amnesia", "workload = 'fresh'", 1, "returned null");
    assert_cell(
        "amnesia",
        "workload = 'few'\nworkload-params.rate = 20",
        1,
        "returned null",
    );
    assert_cell("none", "workload = 'unread'", 3, "never read after it");
}

#[test]
fn a_built_in_model_skips_no_function() {
    assert_cell("peek", "workload = 'peeks'", 1, "which nobody wrote");
    assert_cell(
        "none",
        "workload = 'deletes'",
        2,
        "has no function `delete`",
    );
}

#[test]
fn a_last_step_must_have_an_effect() {
    let keys = "workload = 'few'\nphases = [{ wait = '1s' }, { workload-params.rate = 5 }]";
    assert_cell("none", keys, 2, "this step has no effect");
}

#[test]
fn the_client_probes_the_recovery_after_a_command() {
    let dir = dir_with_cell("dead", "command = 'true'\nsettle = '1s'");
    write(
        &dir,
        "db/system.toml",
        format!("params.recovery-time = '1s'\n{SYSTEM}"),
    );
    assert_exit_and_output(
        dir.path(),
        "run s.toml",
        1,
        "`write` worked before the faults",
    );
}
