//! `schism assess`, from a file to a confirmed change.

use crate::assertions::{assert_contains, assert_exit_and_output, assert_exits};
use crate::files::{read, write};

const EXAMPLE: &str = include_str!("../../examples/etcd.env");
const DEFAULTS: &str = include_str!("../../examples/defaults/etcd/etcd.env");

#[test]
#[ignore = "needs etcd"]
fn a_guess_is_undecided_until_it_is_settled_or_waived() {
    let dir = tempfile::tempdir().unwrap();
    let others = ",beta=http://198.51.100.2:2380,gamma=http://198.51.100.3:2380";
    write(dir.path(), "etcd.env", DEFAULTS.replace(others, ""));
    let line = "assess etcd.env --event leader-restart --no-remedies";
    let out = assert_exit_and_output(dir.path(), line, 3, "? the leader restarts");
    assert_contains(&out.stdout, &["unmet: members", "`--servers N`"]);
    let known = |name| {
        format!(
            "[[known]]\nfingerprint = 'condition:{name}'\nissue = 'https://example.org'\nowner = 'us'\nexpires = 2999-01-01"
        )
    };
    let waived = format!("{line} --resume --known known.toml");
    write(dir.path(), "known.toml", known("member"));
    assert_exit_and_output(dir.path(), &waived, 2, "members");
    write(dir.path(), "known.toml", known("members"));
    assert_exit_and_output(dir.path(), &waived, 0, "1 condition waived");
    assert_exit_and_output(
        dir.path(),
        &format!("{line} --servers 3"),
        0,
        "✓ the leader restarts",
    );
}

#[test]
#[ignore = "needs etcd"]
fn a_defect_is_a_risk_and_gets_its_change_although_its_event_does_not_run() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "etcd.env", EXAMPLE);
    let line = "assess etcd.env --event leader-restart --patch fix.patch";
    let out = assert_exit_and_output(dir.path(), line, 1, "✗ all lose power");
    assert_contains(
        &out.stdout,
        &[
            "1. remove ETCD_UNSAFE_NO_FSYNC (corrects your files)",
            "1 change removes 1 of 1 risk",
        ],
    );
    assert_contains(
        &read(dir.path().join("fix.patch")),
        &["-ETCD_UNSAFE_NO_FSYNC"],
    );
}

#[test]
fn a_lost_zone_is_a_risk_until_a_third_one_is_used() {
    let dir = tempfile::tempdir().unwrap();
    let line = "assess conclave --zones 2,1 --event zone-a,zone-b --jobs 1";
    let out = assert_exit_and_output(dir.path(), line, 1, "over 3 zones, as 1,1,1 (confirmed)");
    assert_contains(&out.stdout, &["✗ zone a is lost", "✓ zone b is lost"]);
    let verify = "verify results/assess-conclave/latest";
    assert_exit_and_output(dir.path(), verify, 0, "");
    let record = "results/assess-conclave/latest/assessment.json";
    let forged = read(dir.path().join(record)).replace("after-repair", "during-fault");
    write(dir.path(), record, forged);
    assert_exit_and_output(dir.path(), verify, 1, "differ from the record");
}

#[test]
#[ignore = "needs etcd"]
fn the_example_file_gets_its_line_and_stays_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "etcd.env", EXAMPLE);
    let out = assert_exit_and_output(
        dir.path(),
        "assess etcd.env --event power-loss",
        1,
        "(confirmed)",
    );
    assert_contains(
        &out.stdout,
        &["etcd.env, line 10: ETCD_UNSAFE_NO_FSYNC: true → (not set)"],
    );
    assert_eq!(read(dir.path().join("etcd.env")), EXAMPLE);
}

#[test]
#[ignore = "needs etcd"]
fn a_replaced_member_receives_the_data_over_a_limited_link() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "etcd.env", DEFAULTS);
    let line = "assess etcd.env --event replacement --data 2MB --bandwidth 20Mbit --no-remedies";
    assert_exit_and_output(
        dir.path(),
        line,
        0,
        "✓ one is replaced, then the leader is lost",
    );
    let run = dir
        .path()
        .join("results/assess-etcd/latest/runs/replacement-1");
    assert_contains(
        &read(run.join("plan.toml")),
        &["data = \"2MB\"", "bandwidth = \"20Mbit\""],
    );
    assert_contains(&read(run.join("faults.jsonl")), &["unstarted"]);
}

#[test]
fn bad_arguments_are_refused_before_any_run() {
    let dir = tempfile::tempdir().unwrap();
    write(dir.path(), "etcd.env", EXAMPLE);
    write(dir.path(), "notes.txt", "hello");
    for (arguments, message) in [
        ("conclave --zones 3", "--zones"),
        ("conclave --zones 2,1 --servers 5", "--zones"),
        ("conclave --max-outage 3", "--max-outage"),
        ("conclave --client-timeout 0s", "--client-timeout"),
        ("conclave --max-loss few", "--max-loss"),
        ("conclave --data 50", "--data: expected a size"),
        ("conclave --data 50MB", "the function `fill`"),
        ("conclave --bandwidth 10MB", "--bandwidth: expected bits"),
        ("conclave --event flood", "leader-crash"),
        ("etcd.env --event full-sync", "such as `--data 500MB`"),
        (
            "etcd.env --backend docker",
            "isolated only on the local backend",
        ),
        ("conclave --patch fix.patch", "name those files"),
        ("etcd.env --patch notes.txt", "no patch that schism wrote"),
        ("notes.txt", "expected the configuration"),
    ] {
        assert_exit_and_output(dir.path(), &format!("assess {arguments}"), 2, message);
    }
    assert!(!dir.path().join("results").exists());
}

#[test]
fn a_missing_version_of_any_product_gets_a_command_that_installs_it() {
    let dir = tempfile::tempdir().unwrap();
    for product in ["etcd", "nats", "patroni", "redis-sentinel", "zookeeper"] {
        let name = product.trim_start_matches("redis-");
        let files = format!("{}/examples/defaults/{name}", env!("CARGO_MANIFEST_DIR"));
        let out = assert_exits(2, &dir, &["assess", &files, "--server-version", "3.5.999"]);
        assert_contains(
            &out.stderr,
            &[&format!("`schism install {product}@3.5.999`")],
        );
    }
}
