//! Every checker's example gets its documented verdicts, and every checker has an oracle.

use std::path::Path;

use checkers::{Budget, CHECKERS, Verdict};

use crate::script;

/// These checkers only report insufficient coverage, never a violation.
const NEVER_VIOLATED: &[&str] = &["stats", "coverage"];

#[test]
fn every_example_is_valid_and_its_broken_variant_is_not() {
    for checker in CHECKERS {
        let (name, example) = (checker.name(), checker.example());
        assert!(example.history.contains(example.change.0), "{name}");
        let check = |text: &str| {
            let history = script::history("", text);
            checkers::run(*checker, &history, &Budget::unlimited())
        };
        let (good, bad) = (check(example.history), check(&example.broken()));
        assert_eq!(good.verdict, Verdict::Valid, "{name}: {good:?}");
        if NEVER_VIOLATED.contains(&name) {
            assert!(
                matches!(bad.verdict, Verdict::Unknown(_)),
                "{name}: {bad:?}"
            );
        } else {
            assert_eq!(bad.verdict, Verdict::Invalid, "{name}: {bad:?}");
            assert!(bad.counterexample.is_some(), "{name}");
        }
    }
}

#[test]
fn every_checker_is_compared_with_an_oracle() {
    let own = Path::new(env!("CARGO_MANIFEST_DIR"));
    let dirs = [".", "linearizable", "transactions"].map(|name| own.join(name));
    let entries = dirs.iter().flat_map(|dir| {
        let oracles = dir.join("tests/all/oracles");
        std::fs::read_dir(oracles).expect("a directory")
    });
    let mut oracles = String::new();
    for entry in entries {
        let path = entry.expect("an entry").path();
        if path.is_file() {
            oracles += &std::fs::read_to_string(&path).expect("a file");
        }
    }
    for checker in CHECKERS {
        let name = checker.name();
        let file = own.join(format!("{}.rs", name.replace('-', "_")));
        let own = std::fs::read_to_string(file).unwrap_or_default();
        // An oracle test names the checker in a call or in a list of names.
        let calls = [
            format!("check(\"{name}\""),
            format!("is_invalid(\"{name}\""),
            format!("\n    \"{name}\",\n"),
        ];
        assert!(
            own.contains("oracle::assert_agrees")
                || calls.iter().any(|call| oracles.contains(call)),
            "{name} has no oracle: implement its definition naively in the tests of its \
             file and call `oracle::assert_agrees`, as unique_ids.rs does"
        );
    }
}
