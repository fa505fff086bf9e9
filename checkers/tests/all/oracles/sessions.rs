//! Compares the four session guarantees with a search over all write orders of each key.

use std::collections::BTreeMap;

use checkers::{Reason, Verdict};
use history::{History, Outcome};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{check, completion_index};
use crate::made::{Answer, Step, cases, header, history};

/// The encoding of the initial value `null`; written values are positive integers.
pub(super) const INITIAL: usize = 0;

/// A read or write within a session.
#[derive(Debug, Clone)]
pub(super) struct Access {
    pub(super) session: usize,
    pub(super) key: String,
    pub(super) value: usize,
    pub(super) writes: bool,
    /// Whether the operation definitely took effect.
    pub(super) sure: bool,
    pub(super) call: usize,
    pub(super) ret: usize,
}

/// The reads and writes of all sessions. An indeterminate operation ends its session.
pub(super) fn accesses(history: &History) -> Vec<Access> {
    let mut session_of: BTreeMap<String, usize> = BTreeMap::new();
    let mut sessions = 0;
    let mut all = Vec::new();
    for op in history.ops() {
        let process = op.invoke.process().to_string();
        let session = *session_of.entry(process.clone()).or_insert_with(|| {
            sessions += 1;
            sessions
        });
        if op.outcome() == Outcome::Info {
            session_of.remove(&process);
        }
        let key = op
            .invoke
            .key()
            .map_or_else(String::new, |key| key.to_json().to_string());
        let mut push = |value: &Value, writes: bool| {
            all.push(Access {
                session,
                key: key.clone(),
                value: value.as_u64().map_or(INITIAL, |value| value as usize),
                writes,
                sure: op.is_ok(),
                call: op.invoke.index(),
                ret: completion_index(op),
            });
        };
        let input = op.input().to_json();
        match (op.f(), op.outcome()) {
            ("read", Outcome::Ok) => push(
                &op.output().expect("a completed operation").to_json(),
                false,
            ),
            ("write", Outcome::Ok | Outcome::Info) => push(&input, true),
            ("cas", Outcome::Ok) => {
                push(&input[0], false);
                push(&input[1], true);
            }
            ("cas", Outcome::Info) => push(&input[1], true),
            _ => {}
        }
    }
    all
}

/// How many writes store the value of this access, counting the initial value as one.
pub(super) fn writer_count(all: &[Access], access: &Access) -> usize {
    let writes = all.iter().filter(|one| one.writes);
    let equal = writes.filter(|one| one.key == access.key && one.value == access.value);
    equal.count() + usize::from(access.value == INITIAL)
}

pub(super) fn has_distinct_writes(all: &[Access]) -> bool {
    let mut writes = all.iter().filter(|one| one.writes);
    writes.all(|one| writer_count(all, one) == 1)
}

/// Whether the verdict is `valid`, or `unknown` because there is no read or write to check.
pub(super) fn is_valid_or_empty(verdict: &Verdict, all: &[Access]) -> bool {
    *verdict == Verdict::Valid
        || all.is_empty() && matches!(verdict, Verdict::Unknown(Reason::NotApplicable(_)))
}

/// Maps a value to its position in a write order.
pub(super) type PositionOf<'a> = &'a dyn Fn(usize) -> usize;

/// Whether some order of the writes, with the initial value first, satisfies `good`.
pub(super) fn any_write_order_satisfies(
    writes: &[usize],
    good: &dyn Fn(PositionOf<'_>) -> bool,
) -> bool {
    fn any_permutation_satisfies(
        chosen: &mut Vec<usize>,
        left: &[usize],
        good: &dyn Fn(&[usize]) -> bool,
    ) -> bool {
        if left.is_empty() {
            return good(chosen);
        }
        (0..left.len()).any(|at| {
            let mut rest = left.to_vec();
            chosen.push(rest.remove(at));
            let found = any_permutation_satisfies(chosen, &rest, good);
            chosen.pop();
            found
        })
    }
    any_permutation_satisfies(&mut vec![INITIAL], writes, &|order| {
        good(&|value| {
            order
                .iter()
                .position(|&other| other == value)
                .expect("it was written")
        })
    })
}

const NAMES: [&str; 4] = [
    "read-your-writes",
    "monotonic-reads",
    "monotonic-writes",
    "writes-follow-reads",
];

/// Whether one key satisfies the named guarantee; `None` if the definition does not apply.
fn satisfies_guarantee(name: &str, order: &str, accesses: &[&Access]) -> Option<bool> {
    let writes: Vec<usize> = accesses
        .iter()
        .filter(|one| one.writes)
        .map(|one| one.value)
        .collect();
    let pairs =
        || (0..accesses.len()).flat_map(move |b| (0..b).map(move |a| (accesses[a], accesses[b])));
    let same = |a: &Access, b: &Access| a.session == b.session;
    let reads_monotonic = |at: PositionOf<'_>| {
        pairs().all(|(a, b)| a.writes || b.writes || !same(a, b) || at(a.value) <= at(b.value))
    };
    let known = |at: PositionOf<'_>| {
        order == "any"
            || pairs().all(|(a, b)| {
                let of_session = same(a, b) && a.writes && b.writes && a.sure;
                let replaced = a.call == b.call && !a.writes && b.writes;
                let earlier =
                    order == "realtime" && a.writes && b.writes && a.sure && a.ret < b.call;
                !(of_session || replaced || earlier) || at(a.value) < at(b.value)
            })
    };
    let own_read = |at: PositionOf<'_>| {
        pairs().all(|(a, b)| {
            !(same(a, b) && a.writes && a.sure && !b.writes) || at(a.value) <= at(b.value)
        })
    };
    let written_in_order = |at: PositionOf<'_>| {
        pairs().all(|(a, b)| {
            !(same(a, b) && a.writes && a.sure && b.writes) || at(a.value) < at(b.value)
        })
    };
    let written_after = |at: PositionOf<'_>| {
        pairs().all(|(a, b)| !(same(a, b) && !a.writes && b.writes) || at(a.value) < at(b.value))
    };
    if name.contains("writes")
        && name != "read-your-writes"
        && !any_write_order_satisfies(&writes, &reads_monotonic)
    {
        return None;
    }
    Some(any_write_order_satisfies(&writes, &|at| match name {
        "read-your-writes" => known(at) && own_read(at),
        "monotonic-reads" => known(at) && reads_monotonic(at),
        "monotonic-writes" => written_in_order(at) && reads_monotonic(at),
        _ => written_after(at) && reads_monotonic(at),
    }))
}

/// Generates steps that write each value once, and mostly read null or a written value.
pub fn steps(ops: usize) -> impl Strategy<Value = Vec<Step>> {
    let step = (
        0u64..3,
        0u64..3,
        1u64..6,
        0u32..8,
        0i64..12,
        0u32..16,
        0usize..3,
    );
    prop::collection::vec(step, 1..ops).prop_map(|raw| {
        // Most reads return a value that is written earlier or later in the history.
        let writes = |of: usize| {
            let of_key = raw
                .iter()
                .filter(|step| usize::from(step.6 == 0) == of && step.3 > 4);
            i64::try_from(of_key.count().min(5)).expect("a small count")
        };
        let total = [writes(0), writes(1)];
        let mut written = [0i64; 2];
        let mut steps: Vec<Step> = Vec::new();
        for (process, gap, length, pick, value, luck, key) in raw {
            let key = usize::from(key == 0);
            let value = match value {
                11 => 9,
                _ => value % (total[key] + 1),
            };
            let seen = json!((value != 0).then_some(value));
            let changes = pick > 4 && written[key] < 5;
            written[key] += i64::from(changes);
            let (f, input, output) = match pick {
                _ if !changes => ("read", Value::Null, seen),
                5 | 6 => ("write", json!(written[key]), json!(written[key])),
                _ => {
                    let new = json!([seen, written[key]]);
                    ("cas", new.clone(), new)
                }
            };
            steps.push(Step {
                process,
                gap,
                length,
                f,
                key: Some(["x", "y"][key]),
                node: None,
                input,
                answer: match luck {
                    0 => Answer::Fail(None),
                    1 => Answer::Info,
                    2 if length == 1 => Answer::Never,
                    _ => Answer::Ok(output),
                },
            });
        }
        steps
    })
}

fn assert_matches_oracle(steps: &[Step], order: &str) -> Result<(), TestCaseError> {
    let sample = history(header("register", json!({"write_order": order})), steps);
    let all = accesses(&sample);
    let mut keys: Vec<&str> = all.iter().map(|one| one.key.as_str()).collect();
    keys.sort_unstable();
    keys.dedup();

    let reads = || all.iter().filter(|one| !one.writes);
    // Each read must identify its write; ambiguous reads are tested elsewhere.
    prop_assume!(has_distinct_writes(&all));
    let garbage = reads().any(|read| writer_count(&all, read) == 0);
    for name in NAMES {
        let found = check(name, &sample);
        let says = keys.iter().map(|key| {
            let of: Vec<&Access> = all.iter().filter(|one| one.key == *key).collect();
            if garbage {
                Some(false)
            } else {
                satisfies_guarantee(name, order, &of)
            }
        });
        let says: Vec<Option<bool>> = says.collect();
        let not_applicable = matches!(found.verdict, Verdict::Unknown(Reason::NotApplicable(_)));
        if says.contains(&Some(false)) {
            prop_assert_eq!(found.verdict, Verdict::Invalid, "{} {:?}", name, all);
        } else if says.contains(&None) {
            let lacks_coverage = matches!(found.verdict, Verdict::Unknown(Reason::Coverage(_)));
            prop_assert!(lacks_coverage, "{name} {found:?}");
        } else {
            let passes = found.verdict == Verdict::Valid || not_applicable;
            prop_assert!(passes, "{name} {found:?} {all:?}");
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn guarantees_match_the_oracle_with_session_write_order(steps in steps(14)) {
        assert_matches_oracle(&steps, "session")?;
    }

    #[test]
    fn guarantees_match_the_oracle_with_any_write_order(steps in steps(14)) {
        assert_matches_oracle(&steps, "any")?;
    }

    #[test]
    fn guarantees_match_the_oracle_with_realtime_write_order(steps in steps(14)) {
        assert_matches_oracle(&steps, "realtime")?;
    }
}
