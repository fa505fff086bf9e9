//! `schism sweep --servers`, and the file triggers on which it rests.

use std::fmt::Write as _;

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits};
use crate::files::{dir_with_suite, read, write};
use crate::support::suite_run_dir;

const JOURNAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/journal");

#[test]
fn an_atomic_rewrite_passes_at_its_calls() {
    let dir = tempfile::tempdir().unwrap();
    assert_exits(0, &dir, &["sweep", JOURNAL, "--servers", "--jobs", "1"]);
    let page = read(
        dir.path()
            .join("results/sweep-servers-journal/latest/summary.md"),
    );
    for point in [
        "kill after create 1 of set.new",
        "power loss after rename 1 of set",
        "power loss before sync-dir 1 of .",
    ] {
        assert_contains(&page, &[&format!("| {point} | **✓ passed")]);
    }
}

#[test]
fn a_rewrite_in_place_is_found_at_its_truncation() {
    let dir = tempfile::tempdir().unwrap();
    let out = assert_exits(
        1,
        &dir,
        &[
            "sweep",
            JOURNAL,
            "--servers",
            "--system-param",
            "atomic=false",
            "--jobs",
            "2",
        ],
    )
    .stdout;
    assert_contains(
        &out,
        &[
            "lost-writes:lost-write",
            "kill after truncate 1 of set",
            "showed it in 2 of 2 runs",
        ],
    );
    let repeat = out
        .lines()
        .find_map(|it| it.strip_prefix("  repeat: schism "))
        .unwrap();
    assert_exit_and_output(&dir, repeat, 1, "Lost write");

    assert_exit_and_output(
        &dir,
        "publish results/sweep-servers-journal/latest --disclose --out site",
        0,
        "",
    );
    assert_exit_and_output(&dir, "verify site", 0, "");
    let record = read(dir.path().join("site/servers.json"));
    write(
        &dir,
        "site/servers.json",
        record.replace("\"truncate\"", "\"unlink\""),
    );
    assert_exit_and_output(&dir, "verify site", 1, "differ from the record");
}

/// At each start, the server says how far its previous life came. It makes its calls once a step lets it.
const STEPPER: &str = r#"port = 7000
data = "data"
client = "python3 client.py"
start = '''
mkdir -p data
echo "left $(find data -type f -printf '%f:%s')" >>states
rm -f data/*
: >ready
until rm go 2>/dev/null; do sleep 0.02; done
printf abc >data/old; truncate -s 1 data/old; sync data; mv data/old data/new; rm data/new
exec sleep 100
'''
"#;
const CLIENT: &str = "import schism
class Client:
    def __init__(self, nodes): pass
    def status(self, op): return {'leader': 'n1', 'term': 1}
schism.serve(Client)";

#[test]
fn an_armed_trigger_stops_its_node_on_the_chosen_side_of_each_kind_of_call() {
    let points = [
        ("'old', call = 'create' }", ""),
        ("'old', call = 'create', after = true }", "old:0"),
        (
            "'old', call = 'write', after = true, hold = '50ms' }",
            "old:3",
        ),
        ("'old', call = 'truncate' }", "old:3"),
        ("'old', call = 'truncate', after = true }", "old:1"),
        ("'.', call = 'sync-dir' }", "old:1"),
        ("'new', call = 'rename', after = true }", "new:1"),
        ("'new', call = 'unlink' }", "new:1"),
        // Even the shortest delay must not overtake the call.
        ("'new', call = 'unlink' }, delay = '1us'", ""),
        ("'new', call = 'unlink' }, delay = '1us'", ""),
        ("'new', call = 'unlink' }, delay = '1us'", ""),
    ];
    let mut faults = String::new();
    let mut steps = String::new();
    let mut expected = "left \n".to_owned();
    for (number, (on, left)) in points.iter().enumerate() {
        writeln!(faults, "{{ name = 'f{number}', fault = 'kill', target = 'trigger', for = '1ms', on = {{ target = 'n2', file = {on} }},").unwrap();
        let go = "{ wait = { command = 'touch go; sleep 0.2' } }, { wait = { command = 'rm ready && touch go' }, on = 'n2' }";
        writeln!(steps, "{{ start = 'f{number}' }}, {go}, {{ wait = {{ end = 'f{number}' }} }}, {{ wait = {{ command = 'test -e ready' }}, on = 'n2' }},").unwrap();
        writeln!(expected, "left {left}").unwrap();
    }
    let dir = dir_with_suite(format!(
        "name = 's'\n[[cell]]\nid = 'c'\nsystem = './db'\nnodes = 2\nfaults = [{faults}]\nphases = [{steps}]"
    ));
    write(&dir, "db/system.toml", STEPPER);
    write(&dir, "db/client.py", CLIENT);
    assert_exits(0, &dir, &["run", "s.toml", "--keep-data"]);
    let nodes = suite_run_dir(&dir, "s").join("c/nodes");
    assert_eq!(
        ["n1", "n2"].map(|it| read(nodes.join(it).join("states"))),
        ["left \n", &expected]
    );
}

#[test]
fn an_error_in_a_file_trigger_has_its_place() {
    for (keys, message) in [
        ("hold = '5s' }", "at most 1s"),
        ("hold = '5ms' }, delay = '1ms'", "not held"),
        ("target = 'clients' }", "no data directory"),
        ("target = 'follower 3' }", "at least 4 servers"),
    ] {
        let dir = dir_with_suite(format!(
            "name = 's'\n[[cell]]\nid = 'c'\nsystem = 'conclave'\nworkload = 'set'\nfaults = [{{ fault = 'kill', on = {{ file = '*', call = 'sync', {keys} }}]"
        ));
        assert_contains(
            &assert_exits(2, &dir, &["plan", "s.toml"]).stderr,
            &[message, "s.toml:6"],
        );
    }
}

/// conclave, with few points and only the workloads `set` and `lock`.
const TWO_WORKLOADS: &str = "extends = 'conclave'
ranges.snapshot-every = 20000
ranges.skip-workloads = ['register', 'ids', 'counter', 'watch', 'leader', 'job', 'tablets']";

#[test]
fn a_bug_in_the_locks_is_found_beside_the_first_workload() {
    let dir = tempfile::tempdir().unwrap();
    write(&dir, "db/system.toml", TWO_WORKLOADS);
    let sweep = "sweep ./db --servers --nodes 1 --jobs 2";
    let out = assert_exit_and_output(&dir, sweep, 0, "set at every point; lock at some").stdout;
    let latest = dir.path().join("results/sweep-servers-db/latest");
    for text in [
        out,
        read(latest.join("summary.md")),
        read(latest.join("servers.json")),
    ] {
        assert_contains(&text, &["job, tablets, which system.toml skips"]);
    }

    let flawed = format!("{sweep} --system-param token-from-stale-state=true");
    assert_exit_and_output(&dir, &flawed, 1, " of log, with lock");
    assert_exit_and_output(&dir, "verify results/sweep-servers-db", 0, "");
    let record = read(latest.join("servers.json"));
    write(
        &latest,
        "servers.json",
        record.replace("\"lock\"", "\"ids\""),
    );
    assert_exit_and_output(
        &dir,
        "verify results/sweep-servers-db",
        1,
        "differ from the record",
    );
}

/// Release 0.5.0 began this sweep of [`JOURNAL`], and published it unfinished.
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/servers");

#[test]
fn a_sweep_of_an_earlier_release_is_verified_merged_and_resumed() {
    let dir = tempfile::tempdir().unwrap();
    assert_exits(0, &dir, &["verify", RELEASED]);
    let record = read(format!("{RELEASED}/servers.json"))
        .replace("\"is_published\": true", "\"is_published\": false");
    write(
        &dir,
        "results/sweep-servers-journal/old/servers.json",
        record,
    );
    let note = "every workload but one, because an earlier release began the sweep";
    assert_exit_and_output(&dir, "merge results --results merged", 4, note);
    let out = assert_exits(
        0,
        &dir,
        &["sweep", JOURNAL, "--servers", "--resume", "--jobs", "1"],
    );
    assert_contains(&out.stdout, &[note, "old/index.html"]);
}
