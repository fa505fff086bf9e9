//! `causal`: a session that observes a write also observes its causal predecessors.

use history::History;
use verdict::params::{Param, Takes};

use crate::registers::accesses::{self, Registers};
use crate::registers::causality::{self, Level, Sessions};
use crate::registers::sessions;
use crate::registry::property::{Property, metrics};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Reason, Situation, Violation,
};
use analysis::unknown::not_applicable;

const LEVEL: Param = Param {
    name: "causal",
    takes: Takes::Word(&["ccv", "cc"]),
    default: "ccv",
    about: "`ccv`: causal convergence, all sessions agree on one order of the writes of a key; \
            `cc`: causal consistency, they need not",
};

pub(crate) static CAUSAL: Property = Property {
    name: "causal",
    aliases: &[],
    promise: "No read returns a value overwritten in its causal past (its session's earlier operations \
     and the writes it observed, transitively), and sessions agree on the order of concurrent \
     writes.",
    method: "\
The checker examines all keys together, ignores real time, and treats a `cas` as a read and a
write. It looks for the bad patterns of Bouajjani et al., On Verifying Causal Consistency (2017):

- A read returns a value that nobody wrote.
- The causal order has a cycle.
- A read returns a value, initial or written, that a write in its causal past has overwritten.
- The order of writes that reads imply forms a cycle with the causal order. This is a violation
  only if `causal` is `ccv`.

With distinct values, the check is exact, and takes O(n s) time for s
[sessions](../checkers.md#sessions-and-written-values).

For Jepsen's causal register test, set `initial` to 0 and `nil-reads` to `unknown`; its
`read-init` counts as a read.

### Example

C has seen B's write of `a`, which B made after reading 1 from `q`. C must therefore see that
value of `q` too.",
    declaration: Declaration::reading(Functions::REGISTERS).needing(&[Situation::IsolatedRead]),
    params: &[
        LEVEL,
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
        number "orders_told": "write-order constraints inferred from reads",
    },
    evidence: &[Evidence::of(&["values_read"], 1)],
    example: Example {
        history: "0-1 A write q 1 -> 1
            2-3 B read q null -> 1
            4-5 B write a 2 -> 2
            6-7 C read a null -> 2
            8-9 C read q null -> 1",
        change: ("8-9 C read q null -> 1", "8-9 C read q null -> null"),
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
    let level = match LEVEL.word(&history.header) {
        "cc" => Level::Causal,
        _ => Level::Convergent,
    };
    let mut orders = 0;
    let result = if let Some(read) = &registers.unwritten {
        sessions::explain_unwritten_read(history, &registers, read)
    } else if registers.is_empty() {
        return not_applicable("no register was read or written");
    } else {
        let of = Sessions::of(&registers);
        match causality::causal_order(&registers, &of, level, budget) {
            Err(limit) => CheckResult::unknown(Reason::exhausted(
                limit,
                format!(
                    "{} sessions, {} reads and writes",
                    of.count(),
                    registers.accesses.len()
                ),
            )),
            Ok(found) => {
                orders = found.missed;
                match (&found.violation, registers.describe_ambiguity(history)) {
                    (Some(violation), _) => causality::explain(history, &registers, &of, violation),
                    (None, Some(why)) => CheckResult::unknown(Reason::Coverage(why)),
                    (None, None) => CheckResult::valid(),
                }
            }
        }
    };
    registers.add_counts(result).count("orders_told", orders)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&CAUSAL, history, budget)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        CAUSAL.check(&script::history("register", text), &Budget::unlimited())
    }

    /// A valid history: B reads A's write and then writes; C observes both writes.
    const VALID: &str = r#"
        0-1 A write q 1 -> 1
        2-3 B read q null -> 1
        4-5 B write a 2 -> 2
        6-7 C read a null -> 2
        8-9 C read q null -> 1"#;

    #[test]
    fn a_read_missing_a_causal_predecessor_is_reported() {
        assert_valid(&check_script(VALID));
        let mutant =
            check_script(&VALID.replace("8-9 C read q null -> 1", "8-9 C read q null -> null"));
        assert_eq!(
            violation_summary(&mutant),
            "C read null of key q, the initial value, although the write of 1 was in its causal past"
        );
        assert_eq!(mutant.counterexample.unwrap().rows.len(), 5);
    }

    #[test]
    fn an_overwritten_value_is_reported() {
        let text = r#"
            0-1 A write q 1 -> 1
            2-3 B read q null -> 1
            4-5 B write q 2 -> 2
            6-7 B write a 3 -> 3
            8-9 C read a null -> 3
            10-11 C read q null -> 1"#;
        for level in ["cc", "ccv"] {
            let text = format!("param causal \"{level}\"\n{text}");
            assert_eq!(
                violation_summary(&check_script(&text)),
                "C read 1 of key q, although 2, which was written after it, was in its causal past"
            );
            assert_valid(&check_script(&text.replace("10-11 C", "10-11 D")));
        }
    }

    #[test]
    fn sessions_that_disagree_on_concurrent_writes_do_not_converge() {
        let text = r#"
            0-1 A write x 1 -> 1
            0-1 B write x 2 -> 2
            2-3 C read x null -> 1
            4-5 C read x null -> 2
            2-3 D read x null -> 2
            4-5 D read x null -> 1"#;
        assert_eq!(
            violation_summary(&check_script(text)),
            "Sessions saw the writes to key x in contradictory orders"
        );
        assert_valid(&check_script(&format!("param causal \"cc\"\n{text}")));
    }

    #[test]
    fn a_causal_cycle_is_reported() {
        let text = r#"
            0-9 A read x null -> 1
            0-9 B read y null -> 2
            10-11 A write y 2 -> 2
            10-11 B write x 1 -> 1"#;
        let found = check_script(text);
        assert_invalid(&found);
        assert_eq!(found.counterexample.unwrap().rows.len(), 4);
    }

    /// Jepsen's causal register: one process for each key reads, writes 1, reads, writes 2, reads.
    #[test]
    fn the_causal_register_of_jepsen_is_checked() {
        let text = r#"
            param initial 0
            param nil_reads "unknown"
            0-1 A read-init x null -> 0
            2-3 A write x 1 -> 1
            4-5 A read x null -> 1
            6-7 A write x 2 -> 2
            8-9 A read x null -> 2"#;
        assert_valid(&check_script(text));
        assert_valid(&check_script(&text.replace("null -> 2", "null -> null")));
        assert_invalid(&check_script(&text.replace("null -> 2", "null -> 1")));
        assert_invalid(&check_script(&text.replace("null -> 0", "null -> 5")));
    }

    #[test]
    fn a_value_written_twice_makes_the_verdict_unknown() {
        let text = VALID
            .replace("write a 2 -> 2", "write q 1 -> 1")
            .replace("read a null -> 2", "read a null -> null");
        assert_inconclusive(&check_script(&text));
    }
}
