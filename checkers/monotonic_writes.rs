//! `monotonic-writes`: all sessions observe a session's writes to a key in session order.

use history::History;

use crate::registers::accesses;
use crate::registers::sessions::{self, Guarantee};
use crate::registry::property::Property;
use crate::{Budget, Declaration, Example, Findings, Functions, Law, Situation, Violation};

pub(crate) static MONOTONIC_WRITES: Property = Property {
    name: "monotonic-writes",
    aliases: &[],
    promise: "A session's writes to a key take effect in session order: no session reads a later one \
     and then an earlier one.",
    method: "\
A [session](../checkers.md#sessions-and-written-values) is one client's sequence of operations.
For example, if A writes 1 and then 2, no session may read 2 and afterwards 1.

The checker builds a graph of the writes of each key, from two rules. An acknowledged write
precedes the later writes of its own session. And if a session reads the value of one write and
then the value of another, the first write precedes the second. The guarantee holds if and only if
this graph has no cycle.

If the reads of a key contradict each other by themselves, as when a session reads 1, then 2, then
1 again, the history violates [`monotonic-reads`](monotonic-reads.md). No order of that key's
writes exists then, so this checker's verdict for the key is `unknown`.

A read of a value that nobody wrote is a violation. A read of a value that was [written
twice](../checkers.md#sessions-and-written-values) is skipped, and makes the verdict `unknown`
unless another violation is found.

The check takes O(n) time. The guarantee is defined in Terry et al., Session Guarantees for Weakly
Consistent Replicated Data (1994), and in Viotti and Vukolic, Consistency in Non-Transactional
Distributed Storage Systems (2016).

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

fn check(history: &History, budget: &Budget) -> Findings {
    sessions::check_guarantee(history, budget, Guarantee::MonotonicWrites)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&MONOTONIC_WRITES, history, budget)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{Checked, Checker, script};

    fn check_script(text: &str) -> Checked {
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
