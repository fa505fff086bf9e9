//! `sequential`: some total order of all operations respects session order and explains every read.
//!
//! [`search`] looks for that order if linearizability does not prove that it exists and causality
//! does not rule it out.

mod search;

use history::History;
use verdict::params::{Param, Takes};

use crate::linearizable::Linearizable;
use crate::registers::accesses::{self, Registers};
use crate::registers::causality::{self, Level, Sessions};
use crate::registers::sessions;
use crate::registry::property::{Property, metrics};
use crate::shrink::ddmin;
use crate::words::{self, ROWS_MAX, Story};
use crate::{
    Budget, CheckResult, Checker, Declaration, Evidence, Example, Exhausted, Functions, Reason,
    Situation, Subject, Verdict, Violation, ViolationKind,
};
use analysis::unknown::not_applicable;

const NO_ORDER: ViolationKind = ViolationKind::new("no-order-of-these", "No order of these");

const SCOPE: Param = Param {
    name: "scope",
    takes: Takes::Word(&["all", "key"]),
    default: "all",
    about: "`all`: one total order across all keys; `key`: one per key",
};

/// The step budget of the initial linearizability check, which is only a shortcut.
const SHORTCUT_STEPS: u64 = 4_000_000;
/// How many subsets are tried to shrink a counterexample, and the step budget of each.
const TESTS_MAX: usize = 2_000;
const STEPS_MAX: u64 = 200_000;
/// The length of the first suffix that is tried when shrinking.
const WINDOW_FIRST: usize = 8;
/// Counterexamples with more accesses are not minimized with `ddmin`.
const SHRINKABLE_MAX: usize = 256;

pub(crate) static SEQUENTIAL: Property = Property {
    name: "sequential",
    aliases: &["sequential-consistency"],
    promise: "Operations have a total order, consistent with session order, in which every read \
     returns the latest write to its key. Real time is ignored. If `scope` is `key`, each key \
     has its own order.",
    method: "\
Unlike linearizability, this property allows stale reads, as long as one order explains what all
clients saw. The checker has three steps:

1. For register workloads without a `model`, it tests linearizability for up to 4 million steps. A
   linearizable history passes, even with [repeated
   values](../checkers.md#sessions-and-written-values).
2. It tests [causal convergence](causal.md), which sequential consistency implies.
3. It searches depth-first for an order, remembering dead ends by a 128-bit hash. One key without
   `cas` needs no backtracking, but with several keys the problem is NP-complete (Gibbons and
   Korach 1997).

An indeterminate `cas` counts as an unconditional write that may have taken effect.

Source: Lamport, How to Make a Multiprocessor Computer That Correctly Executes Multiprocess
Programs (1979).

### Example

Then A and B each miss the other's write. One of the two writes comes first in any total order, so
at least one of the reads must see a write.",
    declaration: Declaration::reading(Functions::REGISTERS).needing(&[Situation::IsolatedRead]),
    params: &[
        SCOPE,
        accesses::SESSIONS,
        verdict::params::INITIAL,
        verdict::params::STARTS_EMPTY,
        verdict::params::READS,
        verdict::params::NIL_READS,
        verdict::params::FAILS,
        crate::actors::THREADS,
    ],
    counts: metrics! {
        number "keys": "registers read or written",
        number "sessions": "sessions that read or wrote",
        number "reads": "reads checked",
        number "values_read": "reads that returned a written value",
        number "writes": "successful writes",
        number "unanswered": "writes whose outcome is unknown",
        number "seen_of_others": "reads that saw a write of another session",
        number "by_linearizability": "1 if the history was shown to be linearizable",
        number "choices": "branches explored by the search",
    },
    evidence: &[Evidence::of(&["values_read"], 1)],
    example: Example {
        history: "0-1 A write x 1 -> 1
            0-1 B write y 2 -> 2
            2-3 A read y null -> null
            2-3 B read x null -> 1",
        change: ("x null -> 1", "x null -> null"),
    },
    laws: &[],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    let registers = match Registers::of(history, budget) {
        Ok(registers) => registers,
        Err(reason) => return CheckResult::unknown(reason),
    };
    let mut choices = 0;
    let is_linearizable = registers.unwritten.is_none() && is_linearizable(history, budget);
    let result = if let Some(read) = &registers.unwritten {
        sessions::explain_unwritten_read(history, &registers, read)
    } else if registers.is_empty() {
        return not_applicable("no register was read or written");
    } else if is_linearizable {
        CheckResult::valid()
    } else {
        check_registers(history, &registers, budget, &mut choices)
    };
    registers
        .add_counts(result)
        .count("by_linearizability", u64::from(is_linearizable))
        .count("choices", choices)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&SEQUENTIAL, history, budget)
}

/// Whether a cheap check proves the history linearizable. False unless `linearizable` is sure to
/// use its register model.
fn is_linearizable(history: &History, budget: &Budget) -> bool {
    let header = &history.header;
    let of_registers = matches!(header.workload.as_str(), "" | "register" | "cas-register");
    if budget.spend(0).is_err() || !of_registers || header.params.contains_key("model") {
        return false;
    }
    let limits = Budget::new(SHORTCUT_STEPS, Budget::DEFAULT_BYTES);
    Linearizable.check(history, &limits).verdict == Verdict::Valid
}

/// Whether a set of accesses is sequentially consistent.
enum Decision {
    /// A valid total order exists.
    Sequential,
    /// A causality violation rules out every order.
    Causality(causality::Inconsistency),
    /// An exhaustive search found no order.
    NoOrder,
}

fn decide_sequential_consistency(
    history: &History,
    part: &Registers,
    budget: &Budget,
    choices: &mut u64,
) -> Result<Decision, Exhausted> {
    let sessions = Sessions::of(part);
    let found = causality::causal_order(part, &sessions, Level::Convergent, budget)?;
    if let Some(violation) = found.violation {
        return Ok(Decision::Causality(violation));
    }
    let is_found = search::has_legal_order(
        history,
        part,
        &sessions,
        &found.constraints,
        budget,
        choices,
    )?;
    Ok(if is_found {
        Decision::Sequential
    } else {
        Decision::NoOrder
    })
}

fn check_registers(
    history: &History,
    registers: &Registers,
    budget: &Budget,
    choices: &mut u64,
) -> CheckResult {
    let by_key = SCOPE.word(&history.header) == "key";
    let parts: Vec<Registers> = if by_key {
        let indices = registers.by_key();
        (0..registers.key_count())
            .map(|key| registers.subset(indices.access_indices(key)))
            .collect()
    } else {
        let all: Vec<u32> =
            (0..u32::try_from(registers.accesses.len()).unwrap_or(u32::MAX)).collect();
        vec![registers.subset(&all)]
    };
    for (at, part) in parts.iter().enumerate() {
        match decide_sequential_consistency(history, part, budget, choices) {
            Ok(Decision::Sequential) => {}
            Ok(Decision::Causality(violation)) => {
                return causality::explain(history, part, &Sessions::of(part), &violation);
            }
            Ok(Decision::NoOrder) => return explain_inconsistency(history, part, budget),
            Err(limit) => {
                let of = if by_key {
                    format!("{at} of {} keys decided", parts.len())
                } else {
                    "not decided".to_owned()
                };
                return CheckResult::unknown(Reason::exhausted(
                    limit,
                    format!("{of}, {choices} choices tried"),
                ));
            }
        }
    }
    match registers.describe_ambiguity(history) {
        Some(why) => CheckResult::unknown(Reason::Coverage(why)),
        None => CheckResult::valid(),
    }
}

/// Shrinks a set of accesses that has no valid order, and builds the counterexample. Omitting
/// accesses only removes constraints, provided that the writes of the remaining reads are kept.
fn explain_inconsistency(history: &History, part: &Registers, budget: &Budget) -> CheckResult {
    let fails_in = |part: &Registers, indices: &[u32]| {
        budget.spend(0).ok()?;
        let closed = part.with_observed_writes(indices);
        let limits = Budget::new(STEPS_MAX, Budget::DEFAULT_BYTES);
        let decided =
            decide_sequential_consistency(history, &part.subset(&closed), &limits, &mut 0);
        matches!(decided, Ok(Decision::NoOrder | Decision::Causality(_))).then_some(closed)
    };
    let all = |part: &Registers| {
        (0..u32::try_from(part.accesses.len()).unwrap_or(u32::MAX)).collect::<Vec<u32>>()
    };
    let mut fails = |indices: &[u32]| fails_in(part, indices);
    let first = shortest_failing_prefix(all(part), &mut fails);
    let first = shortest_failing_suffix(&first, &mut fails).unwrap_or(first);
    let part = &part.subset(&first);
    let first = all(part);
    let small = if first.len() <= SHRINKABLE_MAX {
        ddmin(first, TESTS_MAX, |indices| fails_in(part, indices))
    } else {
        first
    };
    let mut story = Story::default();
    for &index in small.iter().rev() {
        let access = part.accesses[index as usize];
        let who = words::who(history.event(access.event as usize));
        let value = part.format_value(history, &access);
        let key = part.format_key(history, access.key);
        let note = if access.is_write {
            format!("{who} writes {value} to {key}")
        } else {
            format!("{who} reads {value} from {key}")
        };
        story.add(access.last_event(history), note);
    }
    story.add_faults_within(history);
    let summary = format!(
        "{NO_ORDER} {} operations keeps that of each session and explains the reads",
        small.len()
    );
    let result = CheckResult::invalid(story.violation(NO_ORDER, Subject::System, summary));
    if small.len() > ROWS_MAX {
        result.note(format!(
            "of the {} operations, the last {ROWS_MAX} are shown",
            small.len()
        ))
    } else {
        result
    }
}

/// The shortest failing prefix, by binary search: every longer prefix also fails.
fn shortest_failing_prefix(
    indices: Vec<u32>,
    fails: &mut impl FnMut(&[u32]) -> Option<Vec<u32>>,
) -> Vec<u32> {
    let (mut low, mut high) = (0, indices.len());
    let mut found = None;
    while low < high {
        let middle = low + (high - low) / 2;
        match fails(&indices[..middle]) {
            Some(failing) => {
                found = Some(failing);
                high = middle;
            }
            None => low = middle + 1,
        }
    }
    found.unwrap_or(indices)
}

/// The shortest failing suffix among those of doubling length.
fn shortest_failing_suffix(
    indices: &[u32],
    fails: &mut impl FnMut(&[u32]) -> Option<Vec<u32>>,
) -> Option<Vec<u32>> {
    let mut length = WINDOW_FIRST;
    while length < indices.len() {
        if let Some(failing) = fails(&indices[indices.len() - length..]) {
            return Some(failing);
        }
        length *= 2;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckResult;
    use crate::script;
    use crate::test_support::assertions::*;

    fn check_script(text: &str) -> CheckResult {
        SEQUENTIAL.check(&script::history("register", text), &Budget::unlimited())
    }

    /// Each of two sessions writes, and then misses the other's write.
    const INVALID: &str = r#"
        0-1 A write x 1 -> 1
        0-1 B write y 2 -> 2
        2-3 A read y null -> null
        2-3 B read x null -> null"#;

    #[test]
    fn sessions_that_miss_each_others_writes_are_reported() {
        let found = check_script(INVALID);
        assert_invalid(&found);
        let counterexample = found.counterexample.unwrap();
        assert_eq!(counterexample.rows.len(), 4);
        assert_eq!(
            counterexample.summary,
            "No order of these 4 operations keeps that of each session and explains the reads"
        );
        let valid = check_script(&INVALID.replace("read x null -> null", "read x null -> 1"));
        assert_valid(&valid);
        // Each key on its own is sequentially consistent.
        assert_valid(&check_script(&format!("param scope \"key\"\n{INVALID}")));
    }

    #[test]
    fn stale_reads_are_sequentially_consistent() {
        let stale = r#"
            0-1 A write x 1 -> 1
            2-3 A write x 2 -> 2
            4-5 B read x null -> 1
            6-7 B read x null -> 2"#;
        let found = check_script(stale);
        assert_eq!(found.counted("by_linearizability"), Some(0));
        assert_valid(&found);
        let found =
            check_script(&stale.replace("4-5 B read x null -> 1", "4-5 B read x null -> 2"));
        assert_eq!(found.counterexample, None);
        let back = check_script(&stale.replace("read x null -> 2", "read x null -> null"));
        assert_invalid(&back);
    }

    #[test]
    fn two_cas_cannot_replace_the_same_value() {
        let text = r#"
            0-1 A write x 1 -> 1
            2-3 B cas x [1,2] -> [1,2]
            2-3 C cas x [1,3] -> [1,3]"#;
        assert_invalid(&check_script(text));
        assert_valid(&check_script(&text.replace("[1,3]", "[2,3]")));
    }

    /// Linearizability under another model does not imply sequential consistency of registers.
    #[test]
    fn linearizability_under_another_model_is_not_used() {
        for workload in ["mutex", "lock", "set", "register"] {
            let found = SEQUENTIAL.check(&script::history(workload, INVALID), &Budget::unlimited());
            assert_eq!(found.verdict, Verdict::Invalid, "{workload}");
        }
    }

    #[test]
    fn an_exhausted_budget_is_unknown() {
        let history = script::history("register", INVALID);
        let found = SEQUENTIAL.check(&history, &Budget::new(4_100, Budget::DEFAULT_BYTES));
        assert!(
            matches!(found.verdict, Verdict::Unknown(Reason::Budget(_))),
            "{found:?}"
        );
    }
}
