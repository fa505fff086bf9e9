//! `monotonic-writes`: all sessions observe a session's writes to a key in session order.

use history::History;

use crate::registers::accesses;
use crate::registers::sessions::{self, Guarantee};
use crate::registry::property::Property;
use crate::{Budget, CheckResult, Declaration, Example, Functions, Law, Situation, Violation};

pub(crate) static MONOTONIC_WRITES: Property = Property {
    name: "monotonic-writes",
    aliases: &[],
    promise: "A session's writes to a key take effect in session order: no session reads a later one \
     and then an earlier one.",
    method: "\
The checker of this [session guarantee](../checkers.md#sessions-and-written-values) builds a graph
of the writes of each key. An acknowledged write precedes the later writes of its session. If a
session reads one write and then another, the first precedes the second.

### Example

Then B reads 2 and afterwards 1, although A wrote 1 before 2.",
    declaration: Declaration::reading(Functions::REGISTERS).needing(&[Situation::IsolatedRead]),
    params: accesses::PARAMS,
    counts: sessions::COUNTS,
    evidence: sessions::EVIDENCE,
    example: Example {
        history: "0-1 A write x 1 -> 1
            2-3 A write x 2 -> 2
            4-5 B read x null -> 1
            6-7 B read x null -> 2",
        change: ("6-7", "2-3"),
    },
    laws: &[Law::ByKey],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    sessions::check_guarantee(history, budget, Guarantee::MonotonicWrites)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&MONOTONIC_WRITES, history, budget)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        MONOTONIC_WRITES.check(&script::history("register", text), &Budget::unlimited())
    }

    const VALID: &str = r#"
        0-1 A write x 1 -> 1
        2-3 A write x 2 -> 2
        4-5 B read x null -> 1
        6-7 B read x null -> 2"#;

    #[test]
    fn writes_seen_in_another_order_are_reported() {
        assert_valid(&check_script(VALID));
        let mutant = check_script(
            &VALID
                .replace("A write x 1 -> 1", "A write x 9 -> 9")
                .replace("x 2 -> 2", "x 1 -> 1")
                .replace("x 9 -> 9", "x 2 -> 2"),
        );
        assert_eq!(
            violation_summary(&mutant),
            "B read 2 of key x after it had read 1, although A wrote 1 after 2"
        );
        assert_eq!(mutant.counterexample.unwrap().rows.len(), 4);
    }

    #[test]
    fn a_cycle_of_reads_alone_makes_the_verdict_unknown() {
        let found = check_script(&format!("{VALID}\n8-9 B read x null -> 1"));
        assert_inconclusive(&found);
        assert_eq!(found.counted("keys_undecided"), Some(1));
    }
}
