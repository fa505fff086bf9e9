//! Compares `causal` with its definitions, using all write orders and the transitive causal past.

use checkers::Verdict;
use history::{History, Op, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::sessions::{
    Access, INITIAL, accesses, any_write_order_satisfies, has_distinct_writes, is_valid_or_empty,
    steps, writer_count,
};
use super::{check, completion_index, is_invalid, ops_with_function};
use crate::made::{Answer, Step, cases, header, history};

/// The causal order as a matrix: the transitive closure of session order and reads-from.
pub(super) fn causal_order(accesses: &[Access]) -> Vec<Vec<bool>> {
    let count = accesses.len();
    let mut before = vec![vec![false; count]; count];
    for b in 0..count {
        for a in 0..count {
            let session = a < b && accesses[a].session == accesses[b].session;
            let saw = accesses[a].writes
                && !accesses[b].writes
                && accesses[a].key == accesses[b].key
                && accesses[a].value == accesses[b].value;
            before[a][b] = session || saw;
        }
    }
    for by in 0..count {
        for a in 0..count {
            for b in 0..count {
                before[a][b] |= before[a][by] && before[by][b];
            }
        }
    }
    before
}

/// The id of the write whose value the access at `at` reads or writes. Ids are unique across keys,
/// as [`any_write_order_satisfies`] requires.
fn source_write_id(accesses: &[Access], at: usize) -> usize {
    let of = |key: &str, value: usize| {
        accesses
            .iter()
            .position(|one| one.writes && one.key == key && one.value == value)
    };
    of(&accesses[at].key, accesses[at].value).map_or(INITIAL, |place| place + 1)
}

/// Whether each read returns the last write of its key in its causal past, under a write order that
/// respects causality. With `needs_single_order`, all reads must agree on that order.
fn satisfies_causality(accesses: &[Access], needs_single_order: bool) -> bool {
    let before = causal_order(accesses);
    if (0..accesses.len()).any(|at| before[at][at]) {
        return false;
    }
    let writes: Vec<usize> = (0..accesses.len())
        .filter(|&at| accesses[at].writes)
        .collect();
    let numbers: Vec<usize> = writes.iter().map(|&at| at + 1).collect();
    let explains = |read: usize, at: &dyn Fn(usize) -> usize| {
        let seen = source_write_id(accesses, read);
        writes
            .iter()
            .filter(|&&write| before[write][read] && accesses[write].key == accesses[read].key)
            .all(|&write| at(write + 1) <= at(seen))
    };
    let causes_first = |at: &dyn Fn(usize) -> usize| {
        writes.iter().all(|&a| {
            writes
                .iter()
                .all(|&b| !before[a][b] || at(a + 1) < at(b + 1))
        })
    };
    let reads: Vec<usize> = (0..accesses.len())
        .filter(|&at| !accesses[at].writes)
        .collect();
    if needs_single_order {
        return any_write_order_satisfies(&numbers, &|at| {
            causes_first(at) && reads.iter().all(|&read| explains(read, at))
        });
    }
    reads.iter().all(|&read| {
        any_write_order_satisfies(&numbers, &|at| causes_first(at) && explains(read, at))
    })
}

fn assert_matches_oracle(steps: &[Step], level: &str) -> Result<(), TestCaseError> {
    let sample = history(header("register", json!({"causal": level})), steps);
    let all = accesses(&sample);
    prop_assume!(all.iter().filter(|one| one.writes).count() <= 6);
    prop_assume!(has_distinct_writes(&all));
    let garbage = all.iter().any(|one| writer_count(&all, one) == 0);
    let found = check("causal", &sample);
    if garbage || !satisfies_causality(&all, level == "ccv") {
        prop_assert_eq!(found.verdict, Verdict::Invalid, "{:?}", all);
        let counterexample = found.counterexample.expect("a counterexample");
        prop_assert!(!counterexample.summary.is_empty());
    } else {
        prop_assert!(is_valid_or_empty(&found.verdict, &all), "{found:?} {all:?}");
    }
    Ok(())
}

/// Whether some read contains a value but lacks one that was acknowledged before that value's write
/// was invoked.
fn has_causal_reversal(history: &History) -> bool {
    let writes = ops_with_function(history, &["write"]);
    ops_with_function(history, &["read"])
        .iter()
        .filter_map(|read| read.output())
        .any(|list| {
            let seen = list.to_json();
            let has = |op: &Op<'_>| {
                seen.as_array()
                    .expect("a list")
                    .contains(&op.input().to_json())
            };
            writes
                .iter()
                .filter(|later| later.outcome() != Outcome::Fail && has(later))
                .any(|later| {
                    writes
                        .iter()
                        .filter(|earlier| earlier.is_ok() && !has(earlier))
                        .any(|earlier| completion_index(*earlier) < later.invoke.index())
                })
        })
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn causal_convergence_matches_the_oracle(steps in steps(14)) {
        assert_matches_oracle(&steps, "ccv")?;
    }

    #[test]
    fn causal_consistency_matches_the_oracle(steps in steps(14)) {
        assert_matches_oracle(&steps, "cc")?;
    }

    #[test]
    fn causal_reverse_matches_the_oracle(
        steps in prop::collection::vec((0u64..4, 0u64..4, 1u64..6, 0u32..2, 0u32..8, prop::collection::vec(1u64..8, 0..8)), 1..12),
    ) {
        let mut written = 0;
        let steps = steps.into_iter().map(|(process, gap, length, pick, luck, seen)| {
            let (f, input, output) = if pick == 0 {
                ("read", Value::Null, json!(seen))
            } else {
                written += 1;
                ("write", json!(written), json!(written))
            };
            let answer = match luck {
                0 => Answer::Fail(None),
                1 => Answer::Info,
                _ => Answer::Ok(output),
            };
            Step { process, gap, length, f, key: None, node: None, input, answer }
        });
        let sample = history(header("set", Value::Null), &steps.collect::<Vec<_>>());
        prop_assert_eq!(is_invalid("causal-reverse", &sample), has_causal_reversal(&sample));
    }
}
