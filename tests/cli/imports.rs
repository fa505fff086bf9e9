//! Histories from other harnesses are read and checked without options.

use std::io::Write;
use std::path::Path;

use crate::assertions::{assert_contains, assert_exits};
use crate::files::write;
use crate::support::{ProcessOutput, schism};

const STALE: &str = "
    {:type :invoke, :f :write, :value [0 3], :process 0}
    {:type :ok, :f :write, :value [0 3], :process 0}
    {:type :invoke, :f :read, :value [0 nil], :process 1}
    {:type :ok, :f :read, :value [0 nil], :process 1}";

fn gzipped(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn check_file(dir: impl AsRef<Path>, file: &str, text: &[u8], args: &[&str]) -> ProcessOutput {
    write(&dir, file, text);
    schism(dir, &[&["check", file], args].concat())
}

/// File name, history, arguments, exit code and expected output.
type Case = (
    &'static str,
    &'static str,
    &'static [&'static str],
    i32,
    &'static str,
);

const CASES: &[Case] = &[
    (
        "history.txt",
        "0\t:invoke\t:txn\t[[:append 10 1] [:append 10 2]]
0\t:ok\t:txn\t[[:append 10 1] [:append 10 2]]
1\t:invoke\t:txn\t[[:r 10 nil]]
1\t:ok\t:txn\t[[:r 10 [2]]]",
        &[],
        1,
        "append",
    ),
    // The first example of Elle.
    (
        "elle.edn",
        "[{:process 0, :type :ok, :value [[:append :x 1] [:r :y [1]]]}
          {:process 1, :type :ok, :value [[:append :x 2] [:append :y 1]]}
          {:process 2, :type :ok, :value [[:r :x [1 2]]]}]",
        &["--level", "serializable"],
        1,
        "G1c",
    ),
    (
        "bank.edn",
        "{:type :invoke, :f :read, :process 1} {:type :ok, :f :read, :process 1, :value [1 7 2]}
         {:type :invoke, :f :transfer, :process 2, :value {:from 1, :to 0, :amount 2}}
         {:type :ok, :f :transfer, :process 2, :value {:from 1, :to 0, :amount 2}}
         {:type :invoke, :f :read, :process 1} {:type :ok, :f :read, :process 1, :value [3 7 2]}",
        &[],
        1,
        "a total of 12 instead of 10",
    ),
    (
        "fences.edn",
        "{:type :invoke, :f :acquire, :process 0, :value \"u1\"}
         {:type :ok, :f :acquire, :process 0, :value {:client \"c1\" :uid \"u1\" :fence 5}}
         {:type :invoke, :f :release, :process 0, :value \"u2\"}
         {:type :ok, :f :release, :process 0, :value {:client \"c1\" :uid \"u2\"}}
         {:type :invoke, :f :acquire, :process 1, :value \"u3\"}
         {:type :ok, :f :acquire, :process 1, :value {:client \"c2\" :uid \"u3\" :fence 4}}",
        &[],
        1,
        "a fencing token no larger than that of the earlier grant",
    ),
    (
        "kafka.edn",
        "{:type :invoke, :f :send, :value [[:send 3 :a]], :process 0}
         {:type :ok, :f :send, :value [[:send 3 [0 :a]]], :process 0}
         {:type :invoke, :f :txn, :value [[:send 3 :b] [:poll]], :process 1}
         {:type :ok, :f :txn, :value [[:send 3 [1 :b]] [:poll {}]], :process 1}
         {:type :invoke, :f :poll, :value [[:poll]], :process 2}
         {:type :ok, :f :poll, :value [[:poll {3 [[1 :b]]}]], :process 2}",
        &[],
        1,
        "Lost message: message a was acknowledged at offset 0 of log 3",
    ),
    (
        "counters.edn",
        "{:process 0, :type :invoke, :f :inc, :value 2} {:process 1, :type :invoke, :f :read, :value {2 nil, 3 nil}}
         {:process 2, :type :invoke, :f :read, :value {2 nil, 3 nil}} {:process 0, :type :ok, :f :inc, :value {2 8}}
         {:process 1, :type :ok, :f :read, :value {2 7, 3 5}} {:process 2, :type :ok, :f :read, :value {2 8, 3 4}}",
        &[],
        1,
        "Counters grow in no one order",
    ),
    (
        "failed.edn",
        "{:type :invoke, :f :write, :value 1, :process 0} {:type :fail, :f :write, :value 1, :process 0}",
        &[],
        3,
        "no operation is known to have succeeded: 1 failed, 0 indeterminate",
    ),
];

#[test]
fn histories_of_other_harnesses_are_checked() {
    let dir = tempfile::tempdir().unwrap();
    for (file, text, args, code, expected_text) in CASES {
        let out = check_file(&dir, file, text.as_bytes(), args);
        assert_eq!(out.code, *code, "{file}\n{}{}", out.stdout, out.stderr);
        let printed = out.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(printed.contains(expected_text), "{file}\n{}", out.stdout);
    }
}

#[test]
fn every_history_in_a_jepsen_store_is_checked() {
    let dir = tempfile::tempdir().unwrap();
    let out = check_file(&dir, "store/raft/1/history.edn.gz", &gzipped(STALE), &[]);
    assert_eq!(out.code, 1, "{}", out.stderr);
    let good = STALE.replace("[0 nil], :process 1}", "[0 3], :process 1}");
    let good = good.replacen("[0 3], :process 1}", "[0 nil], :process 1}", 1);
    check_file(&dir, "store/raft/2/history.edn", good.as_bytes(), &[]);
    std::os::unix::fs::symlink("2", dir.path().join("store/raft/latest")).unwrap();
    assert_exits(0, &dir, &["check", "store/raft/latest"]);
    let all = assert_exits(1, &dir, &["check", "store"]);
    assert_eq!(
        all.stdout.matches("== store/raft/").count(),
        2,
        "{}",
        all.stdout
    );

    // Given Jepsen's results file, `check` reads the history beside it.
    let results = check_file(&dir, "store/raft/1/results.edn", b"{:valid? false}", &[]);
    assert_eq!(results.code, 1);
    assert_contains(
        &results.stderr,
        &["a Jepsen results file, `:valid? false`; checking"],
    );
    let alone = check_file(&dir, "results.edn", b"{:valid? false}", &[]);
    assert_eq!(alone.code, 2);
    assert_contains(
        &alone.stderr,
        &["not a history; expected a history in the same directory"],
    );
}

#[test]
fn operations_after_a_long_log_preamble_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let setup =
        "2026-12-01 12:00:00,1{GMT}\tINFO\t[jepsen node n1] jepsen.control.util: installing\n";
    let ops = "2026-12-01 12:00:00,1{GMT}\tINFO\t[w 0] jepsen.util: 0\t:invoke\t:write\t1
2026-12-01 12:00:00,1{GMT}\tINFO\t[w 0] jepsen.util: 0\t:ok\t:write\t1
2026-12-01 12:00:00,1{GMT}\tINFO\t[w 0] jepsen.util: 0\t:invoke\t:read\tnil
2026-12-01 12:00:00,1{GMT}\tINFO\t[w 0] jepsen.util: 0\t:ok\t:read\t2\n";
    let log = setup.repeat(8_000) + ops;
    let out = check_file(&dir, "jepsen.log", log.as_bytes(), &[]);
    assert_eq!(out.code, 1, "{}", out.stderr);
    let out = check_file(&dir, "jepsen.log", setup.repeat(8_000).as_bytes(), &[]);
    assert_eq!(out.code, 2);
    assert_contains(&out.stderr, &["expected a history in one of the formats"]);
}

#[test]
fn a_decompression_bomb_stops_at_the_memory_limit() {
    let dir = tempfile::tempdir().unwrap();
    let op = "{:type :invoke, :f :read, :process nil}";
    let bomb = gzipped(&op.repeat(1_000_000));
    assert!(bomb.len() < 1 << 20);
    let out = check_file(&dir, "history.edn.gz", &bomb, &["--memory", "8"]);
    assert_eq!(out.code, 2);
    assert_contains(&out.stderr, &["more than 8 MiB of memory"]);
}
