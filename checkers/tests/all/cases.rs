//! The histories in `tests/cases` get the verdicts listed in their index.
//!
//! Each row names the checkers that must return the verdict. On a valid history, no other checker
//! may report a violation either.

use std::path::Path;

use checkers::{CHECKERS, Reason, Verdict, Violation};
use history::History;

use crate::run_checker;

struct Case {
    file: String,
    expected: String,
    checkers: Vec<String>,
}

fn cases_dir() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases"))
}

fn cases() -> Vec<Case> {
    let index = std::fs::read_to_string(cases_dir().join("INDEX.tsv")).expect("an index");
    index
        .lines()
        .skip(1)
        .map(|line| {
            let mut columns = line.split('\t').map(str::to_owned);
            let mut column = || columns.next().expect("three columns");
            Case {
                file: column(),
                expected: column(),
                checkers: column().split(',').map(str::to_owned).collect(),
            }
        })
        .collect()
}

fn read_case(file: &str) -> History {
    let read = history::read_path(&cases_dir().join(file)).expect("a history");
    assert!(read.warnings.is_empty(), "{file}: {:?}", read.warnings);
    read.history
}

#[test]
fn every_case_gets_its_verdict_from_each_of_its_checkers() {
    let cases = cases();
    assert_eq!(cases.len(), 40);
    for case in cases {
        let history = read_case(&case.file);
        assert_eq!(history.header.checkers, case.checkers, "{}", case.file);
        for name in &case.checkers {
            let found = run_checker(name, &history);
            let verdict = match found.verdict {
                Verdict::Valid => "valid",
                Verdict::Invalid => "invalid",
                Verdict::Unknown(Reason::Coverage(_)) => "inconclusive",
                Verdict::Unknown(_) => "unknown",
            };
            assert_eq!(verdict, case.expected, "{} {name}: {found:?}", case.file);
            if let Some(Violation { summary, rows, .. }) = found.counterexample {
                assert!((1..=10).contains(&rows.len()), "{}: {rows:?}", case.file);
                assert!(!summary.is_empty() && !summary.ends_with('.'));
                assert!(rows.is_sorted_by_key(|row| row.event));
                assert!(rows.iter().all(|row| row.event < history.len()));
            }
        }
    }
}

#[test]
fn no_checker_reports_a_violation_in_a_valid_case() {
    for case in cases().iter().filter(|case| case.expected == "valid") {
        let history = read_case(&case.file);
        for checker in CHECKERS {
            let (file, name) = (&case.file, checker.name());
            let found = run_checker(name, &history);
            assert_ne!(found.verdict, Verdict::Invalid, "{file} {name}: {found:?}");
        }
    }
}

#[test]
fn counterexample_summaries_describe_the_violation() {
    for (file, checker, summary) in [
        (
            "u01-bad.jsonl",
            "stale-writes",
            "Stale write accepted: A wrote r with fencing token 33 after token 34",
        ),
        (
            "u04-bad.jsonl",
            "lease-early",
            "Lease on L expired at least 2.1 s early: B got it while A still held it",
        ),
        (
            "u05-bad.jsonl",
            "mutual-exclusion",
            "Two holders of the lock on L for 6.8 s: B got it while A still held it",
        ),
        (
            "u07-bad.jsonl",
            "linearizable",
            "key x: read by c3 began after write 2 was acknowledged to c2, and returned 1",
        ),
        (
            "u12-bad.jsonl",
            "loss-notice",
            "Lost lock on L noticed too late: A kept using it for 154.4 s after its lease expired",
        ),
        (
            "u13-bad.jsonl",
            "lost-writes",
            "Lost write: the write of b1 was acknowledged to b and is missing from the final read",
        ),
        (
            "u24-bad.jsonl",
            "split-brain",
            "Two leaders in term 1195: n1 and n2",
        ),
    ] {
        let counterexample = run_checker(checker, &read_case(file)).counterexample;
        let counterexample = counterexample.expect("a counterexample");
        assert_eq!(counterexample.summary, summary, "{file}");
    }
}
