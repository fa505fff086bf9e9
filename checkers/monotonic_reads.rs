//! `monotonic-reads`: a session never reads an older value of a key than it has read.

use history::History;

use crate::registers::sessions::{self, Guarantee};
use crate::registry::property::Property;
use crate::{Budget, CheckResult, Declaration, Example, Functions, Law, Situation, Violation};

pub(crate) static MONOTONIC_READS: Property = Property {
    name: "monotonic-reads",
    aliases: &[],
    promise: "Once a session has read a value of a key, it never reads an earlier one in that key's \
     write order.",
    method: "\
The checker of this [session guarantee](../checkers.md#sessions-and-written-values) builds a graph
of the writes of each key. If a session reads one write and then another, the first precedes the
second. The parameter `write-order` adds further edges.

### Example

Then B reads 2 and afterwards 1, although A wrote 1 before 2.",
    declaration: Declaration::reading(Functions::REGISTERS).needing(&[Situation::IsolatedRead]),
    params: sessions::PARAMS_WITH_ORDER,
    counts: sessions::COUNTS,
    evidence: sessions::EVIDENCE,
    example: Example {
        history: "0-1 A write x 1 -> 1
            2-3 A write x 2 -> 2
            4-5 B read x null -> 1
            6-7 B read x null -> 2",
        change: ("4-5", "8-9"),
    },
    laws: &[Law::Longer, Law::ByKey],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    sessions::check_guarantee(history, budget, Guarantee::MonotonicReads)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&MONOTONIC_READS, history, budget)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        MONOTONIC_READS.check(&script::history("register", text), &Budget::unlimited())
    }

    const VALID: &str = r#"
        0-1 A write x 1 -> 1
        2-3 A write x 2 -> 2
        4-5 B read x null -> 1
        6-7 B read x null -> 2
        8-9 C read x null -> 1"#;

    #[test]
    fn a_read_of_an_older_value_is_reported() {
        assert_valid(&check_script(VALID));
        let mutant = check_script(&VALID.replace("8-9 C", "8-9 B"));
        assert_invalid(&mutant);
        let counterexample = mutant.counterexample.unwrap();
        assert_eq!(
            counterexample.summary,
            "B read 1 of key x after it had read 2, although A wrote 2 after 1"
        );
        let other = check_script(&VALID.replace("4-5 B", "4-5 D").replace("8-9 C", "8-9 B"));
        assert_eq!(
            violation_summary(&other),
            "B read 1 of key x after it had read 2, although A wrote 2 after 1"
        );
    }

    #[test]
    fn two_sessions_must_agree_on_one_order() {
        let text = r#"
            0-9 A write x 1 -> 1
            0-9 B write x 2 -> 2
            10-11 C read x null -> 1
            12-13 C read x null -> 2
            10-11 D read x null -> 2
            12-13 D read x null -> 1"#;
        let found = check_script(text);
        assert_invalid(&found);
        assert_eq!(found.counterexample.unwrap().rows.len(), 4);
        assert_valid(&check_script(&text.replace("12-13 D", "12-13 E")));
    }

    #[test]
    fn write_order_any_assumes_no_order_of_writes() {
        let text = r#"
            0-1 A write x 1 -> 1
            2-3 A write x 2 -> 2
            4-5 B read x null -> 2
            6-7 B read x null -> 1"#;
        assert_invalid(&check_script(text));
        assert_valid(&check_script(&format!("param write_order \"any\"\n{text}")));
    }

    #[test]
    fn serializable_reads_are_checked() {
        let text = r#"
            0-1 A write x 1 -> 1
            2-3 A write x 2 -> 2
            4-5 B read-serializable x null -> 2
            6-7 B read-serializable x null -> 1"#;
        assert_invalid(&check_script(text));
    }
}
