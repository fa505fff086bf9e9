//! The diagnostics of a run that does not pass.

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits};
use crate::files::{dir_with_suite, read, read_json_lines, write};
use crate::support::suite_run_dir;

const SYSTEM: &str = r#"
client = "exec python3 client.py"
start = "echo 'panic: early'; exec sleep 600"
diagnose = 'echo "<b>{{name}} $TOKEN"; exit 9'
secrets.TOKEN = "echo swordfish | tr a-z A-Z"
"#;

/// The first operation of the process never returns.
const CLIENT: &str = "import schism, threading
first = threading.Lock()
class Client:
    def __init__(self, nodes): pass
    def generate(self, op):
        if first.acquire(False): first.acquire()
        return 1
schism.serve(Client, release='checks-owner')
";

#[test]
fn the_report_shows_a_blocked_client_and_the_masked_output_of_the_hook() {
    let dir = dir_with_suite(
        "name = 's'\n[[cell]]\nid = 'c'\nsystem = './db'\nnodes = 1\nworkload = 'ids'\n\
         time-limit = '1s'\nop-timeout = '100ms'",
    );
    assert_exits(0, &dir, &["init", "db"]);
    write(&dir, "db/system.toml", SYSTEM);
    write(&dir, "db/client.py", CLIENT);
    assert_exit_and_output(&dir, "run s.toml", 1, "/c/diagnostics");
    let run = suite_run_dir(&dir, "s").join("c");
    let report = read(run.join("report.html"));
    assert_contains(
        &report,
        &[
            "Blocked on",
            "client.py:6",
            "&lt;b&gt;n1 *********",
            "exit status 9",
            "not a Go, Java or Python",
        ],
    );
    assert!(!report.contains("The harness also failed"));
    assert_contains(
        &read(run.join("files.json")),
        &["diagnostics/n1/diagnose.output.txt"],
    );
    let header = &read_json_lines(run.join("history.jsonl"))[0];
    assert_eq!(header["params"]["release"], "checks-owner");
}
