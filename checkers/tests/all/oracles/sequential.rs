//! Compares `sequential` with a search over all interleavings of the sessions.

use std::collections::BTreeMap;

use checkers::{Budget, Verdict, find};
use history::{History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::check;
use super::sessions::{accesses, has_distinct_writes, is_valid_or_empty, steps};
use crate::made::{Step, cases, header, history};

/// An operation: the value that it requires, the value that it writes, and whether it definitely
/// took effect.
#[derive(Debug, Clone)]
struct SessionOp {
    key: String,
    needs: Option<Value>,
    leaves: Option<Value>,
    sure: bool,
}

/// The operations of each session, in order. An indeterminate operation ends its session.
fn sessions(history: &History) -> Vec<Vec<SessionOp>> {
    let mut of_process: BTreeMap<String, usize> = BTreeMap::new();
    let mut sessions: Vec<Vec<SessionOp>> = Vec::new();
    for op in history.ops() {
        let process = op.invoke.process().to_string();
        let at = *of_process.entry(process.clone()).or_insert_with(|| {
            sessions.push(Vec::new());
            sessions.len() - 1
        });
        if op.outcome() == Outcome::Info {
            of_process.remove(&process);
        }
        let input = op.input().to_json();
        let (needs, leaves) = match (op.f(), op.outcome()) {
            ("read", Outcome::Ok) => (op.output().map(|value| value.to_json()), None),
            ("write", Outcome::Ok | Outcome::Info) => (None, Some(input)),
            ("cas", Outcome::Ok) => (Some(input[0].clone()), Some(input[1].clone())),
            // The value that an indeterminate cas observed is unknown.
            ("cas", Outcome::Info) => (None, Some(input[1].clone())),
            _ => continue,
        };
        let key = op
            .invoke
            .key()
            .map_or_else(String::new, |key| key.to_json().to_string());
        sessions[at].push(SessionOp {
            key,
            needs,
            leaves,
            sure: op.is_ok(),
        });
    }
    sessions
}

/// Whether some interleaving of the remaining operations is legal from `state`.
fn has_legal_interleaving(
    sessions: &[Vec<SessionOp>],
    done: &mut Vec<usize>,
    state: &BTreeMap<String, Value>,
) -> bool {
    if sessions
        .iter()
        .zip(done.iter())
        .all(|(ops, &done)| ops.len() == done)
    {
        return true;
    }
    for at in 0..sessions.len() {
        let Some(op) = sessions[at].get(done[at]) else {
            continue;
        };
        let value = state.get(&op.key).unwrap_or(&Value::Null);
        let happens = op.needs.as_ref().is_none_or(|needs| needs == value);
        done[at] += 1;
        let mut found = false;
        if happens {
            let mut next = state.clone();
            if let Some(leaves) = &op.leaves {
                next.insert(op.key.clone(), leaves.clone());
            }
            found = has_legal_interleaving(sessions, done, &next);
        }
        // An indeterminate operation may have had no effect.
        found = found || !op.sure && has_legal_interleaving(sessions, done, state);
        done[at] -= 1;
        if found {
            return true;
        }
    }
    false
}

fn is_sequentially_consistent(history: &History, by_key: bool) -> bool {
    let all = sessions(history);
    let compare = |sessions: &[Vec<SessionOp>]| {
        has_legal_interleaving(sessions, &mut vec![0; sessions.len()], &BTreeMap::new())
    };
    if !by_key {
        return compare(&all);
    }
    ["\"x\"", "\"y\""].iter().all(|key| {
        let of_key =
            |ops: &Vec<SessionOp>| ops.iter().filter(|op| op.key == *key).cloned().collect();
        compare(&all.iter().map(of_key).collect::<Vec<_>>())
    })
}

fn assert_matches_oracle(steps: &[Step], scope: &str) -> Result<(), TestCaseError> {
    let sample = history(header("register", json!({"scope": scope})), steps);
    let all = accesses(&sample);
    prop_assume!(has_distinct_writes(&all));
    let found = check("sequential", &sample);
    if is_sequentially_consistent(&sample, scope == "key") {
        prop_assert!(is_valid_or_empty(&found.verdict, &all), "{found:?} {all:?}");
    } else {
        prop_assert_eq!(found.verdict, Verdict::Invalid, "{:?}", all);
        let counterexample = found.counterexample.expect("a counterexample");
        prop_assert!(
            (1..=10).contains(&counterexample.rows.len()) && !counterexample.summary.is_empty()
        );
    }
    Ok(())
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn sequential_across_keys_matches_the_oracle(steps in steps(12)) {
        assert_matches_oracle(&steps, "all")?;
    }

    #[test]
    fn sequential_per_key_matches_the_oracle(steps in steps(12)) {
        assert_matches_oracle(&steps, "key")?;
    }

    /// A step limit gives either the unlimited verdict or `unknown`.
    #[test]
    fn a_small_budget_never_gives_a_wrong_verdict(steps in steps(14), limit in 4_096u64..4_400) {
        let sample = history(header("register", Value::Null), &steps);
        let checker = find("sequential").expect("the checker");
        let limited = checker.check(&sample, &Budget::new(limit, Budget::DEFAULT_BYTES)).verdict;
        let full = check("sequential", &sample).verdict;
        prop_assert!(limited == full || matches!(limited, Verdict::Unknown(_)));
    }

    /// Linearizability implies sequential consistency, which implies causal consistency, which
    /// implies the session guarantees.
    #[test]
    fn stronger_consistency_models_imply_weaker_ones(steps in steps(20)) {
        let reported = |name: &str, params: Value| {
            check(name, &history(header("register", params), &steps)).verdict == Verdict::Invalid
        };
        let plain = |name: &str| reported(name, Value::Null);
        let linearizable = check("linearizable", &history(header("register", Value::Null), &steps));
        prop_assert!(linearizable.verdict != Verdict::Valid || !plain("sequential"));
        prop_assert!(plain("sequential") || !plain("causal"));
        let by_key = reported("sequential", json!({"scope": "key"}));
        prop_assert!(plain("sequential") || !by_key);
        let consistent = !reported("causal", json!({"causal": "cc"}));
        prop_assert!(plain("causal") || consistent);
        for name in ["read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"] {
            prop_assert!(plain("causal") || !plain(name), "{}", name);
            prop_assert!(plain(name) || !reported(name, json!({"write_order": "any"})), "{}", name);
            prop_assert!(linearizable.verdict != Verdict::Valid || !reported(name, json!({"write_order": "realtime"})), "{}", name);
        }
    }

    #[test]
    fn a_counterexample_is_a_violation_in_isolation(steps in steps(14)) {
        let sample = history(header("register", Value::Null), &steps);
        let found = check("sequential", &sample);
        let Some(counterexample) = found.counterexample else { return Ok(()) };
        if counterexample.summary.contains("nobody wrote") {
            return Ok(());
        }
        let keep: Vec<usize> = counterexample.rows.iter().flat_map(|row| {
            let event = sample.event(row.event);
            [Some(row.event), event.partner().map(history::EventRef::index)]
        }).flatten().collect();
        let events = (0..sample.len()).filter(|at| keep.contains(at)).map(|at| sample.event(at).to_event());
        let part = crate::made::build(header("register", Value::Null), events.collect());
        prop_assert_eq!(check("sequential", &part).verdict, Verdict::Invalid, "{:?}", counterexample);
    }
}
