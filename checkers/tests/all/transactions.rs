//! Checks public histories of register transactions at each isolation level.

use checkers::{CheckResult, Verdict};
use history::History;
use serde_json::{Value, json};

use crate::public::histories;

/// Runs the `wr` checker with these parameters.
fn check_rw_register(history: &History, params: Value) -> CheckResult {
    let mut history = history.clone();
    for (name, value) in params.as_object().expect("parameters") {
        history.header.params.insert(name.clone(), value.clone());
    }
    crate::run_checker("rw-register", &history)
}

/// AWDIT includes session order at every level, and uses Biswas and Enea's read committed.
#[test]
fn weak_levels_agree_with_awdit() {
    let levels = [
        ("read-committed", "monotonic-atomic-view"),
        ("read-atomic", "read-atomic"),
        ("causal", "causal-cerone"),
    ];
    let mut checked_count = 0;
    for public in histories() {
        let Some(name) = public.name.strip_prefix("awdit/") else {
            continue;
        };
        let folder = name.split('/').next().unwrap_or_default();
        let kept = levels
            .iter()
            .position(|(folder_name, _)| *folder_name == folder);
        let kept = kept.map_or(0, |at| at + 1);
        let history = public.read();
        for (at, (_, level)) in levels.iter().enumerate() {
            let found =
                check_rw_register(&history, json!({"level": level, "session_order": "always"}));
            let expected = if at < kept {
                Verdict::Valid
            } else {
                Verdict::Invalid
            };
            assert_eq!(found.verdict, expected, "{name} {level} {found:?}");
            checked_count += 1;
        }
    }
    assert!(checked_count > 30, "{checked_count}");
}

/// Checks IsoVista's database bugs at the levels that they satisfy and violate. Its histories write
/// the initial values in separate transactions.
#[test]
fn database_bugs_violate_the_expected_isolation_levels() {
    let cases = [
        // AWDIT also finds it read atomic; causality is violated even without session order.
        ("dgraph_si", "read-atomic", "always", Verdict::Valid),
        ("dgraph_si", "causal-cerone", "level", Verdict::Invalid),
        ("dgraph_si", "snapshot-isolation", "level", Verdict::Invalid),
        // Write skew: each of two transactions reads what the other overwrites.
        ("pg_ser_bug", "causal-cerone", "always", Verdict::Valid),
        ("pg_ser_bug", "serializable", "level", Verdict::Invalid),
        // A session reads a value older than its own write, which violates causality only with
        // session order.
        ("yugabyte_tcc", "causal-cerone", "level", Verdict::Valid),
        ("yugabyte_tcc", "causal-cerone", "always", Verdict::Invalid),
    ];
    let all = histories();
    for (name, level, session_order, expected) in cases {
        let path = format!("isovista/{name}.txt");
        let public = all
            .iter()
            .find(|public| public.name == path)
            .expect("a history");
        let params = json!({"level": level, "session_order": session_order});
        let found = check_rw_register(&public.read(), params);
        assert_eq!(found.verdict, expected, "{name} {level} {found:?}");
    }
}

/// Every violation that Elle reports is reported at the same level, and `:ssi` histories are
/// serializable. Other levels that Elle passes are not compared: Elle does not search for a
/// transaction order, and cannot order versions that were never read and overwritten.
#[test]
fn violations_found_by_elle_are_reported() {
    let levels = [
        "read-committed",
        "read-atomic",
        "causal-cerone",
        "snapshot-isolation",
        "repeatable-read",
        "serializable",
        "strong-session-serializable",
        "strict-serializable",
    ];
    let mut reported = 0;
    for public in histories() {
        if public.model != "rw-register txn (wfr-keys)" {
            continue;
        }
        let history = public.read();
        let violated = public.violated_levels();
        for level in levels {
            let expected = violated.contains(&level);
            let is_serializable = public.name.contains("rw-ssi");
            if !expected && !is_serializable {
                continue;
            }
            let found = check_rw_register(&history, json!({"level": level, "wfr_keys": true}));
            let verdict = if expected {
                Verdict::Invalid
            } else {
                Verdict::Valid
            };
            assert_eq!(found.verdict, verdict, "{} {level} {found:?}", public.name);
            reported += usize::from(expected);
        }
    }
    assert!(reported > 20, "{reported}");
}
