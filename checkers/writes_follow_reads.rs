//! `writes-follow-reads`: a write is ordered after the writes that its session has read.

use history::History;

use crate::registers::accesses;
use crate::registers::sessions::{self, Guarantee};
use crate::registry::property::Property;
use crate::{Budget, CheckResult, Declaration, Example, Functions, Law, Situation, Violation};

pub(crate) static WRITES_FOLLOW_READS: Property = Property {
    name: "writes-follow-reads",
    aliases: &[],
    promise: "A write is ordered after any value of that key its session read earlier: no session reads \
     the write and then that earlier value.",
    method: "\
The checker of this [session guarantee](../checkers.md#sessions-and-written-values) builds a graph
of the writes of each key. A write follows every write that its session had read. If a session
reads one write and then another, the first precedes the second. For dependencies between keys,
use [`causal`](causal.md).

### Example

Then C reads 2 and afterwards 1, although B wrote 2 after it had read 1.",
    declaration: Declaration::reading(Functions::REGISTERS).needing(&[Situation::IsolatedRead]),
    params: accesses::PARAMS,
    counts: sessions::COUNTS,
    evidence: sessions::EVIDENCE,
    example: Example {
        history: "0-1 A write x 1 -> 1
            2-3 B read x null -> 1
            4-5 B write x 2 -> 2
            6-7 C read x null -> 1
            8-9 C read x null -> 2",
        change: ("6-7", "10-11"),
    },
    laws: &[Law::ByKey],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    sessions::check_guarantee(history, budget, Guarantee::WritesFollowReads)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&WRITES_FOLLOW_READS, history, budget)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        WRITES_FOLLOW_READS.check(&script::history("register", text), &Budget::unlimited())
    }

    const VALID: &str = r#"
        0-1 A write x 1 -> 1
        2-3 B read x null -> 1
        4-5 B write x 2 -> 2
        6-7 C read x null -> 1
        8-9 C read x null -> 2"#;

    #[test]
    fn a_write_seen_before_the_write_it_depends_on_is_reported() {
        assert_valid(&check_script(VALID));
        let mutant = check_script(&VALID.replace("6-7 C", "10-11 C"));
        assert_eq!(
            violation_summary(&mutant),
            "C read 1 of key x after it had read 2, although B had read 1 when it wrote 2"
        );
        assert_eq!(mutant.counterexample.unwrap().rows.len(), 4);
        // Without B's read, nothing orders the second write after the first.
        assert_valid(&check_script(&format!(
            "{}\n20-21 D read y null -> null\n22-23 D write y 1 -> 1",
            VALID.replace("6-7 C", "10-11 C").replace("2-3 B", "2-3 D")
        )));
    }

    #[test]
    fn a_cas_follows_the_write_that_it_replaced() {
        let text = r#"
            0-1 A write x 1 -> 1
            2-3 B cas x [1,2] -> [1,2]
            4-5 C read x null -> 2
            6-7 C read x null -> 1"#;
        assert_invalid(&check_script(text));
        assert_valid(&check_script(&text.replace("6-7 C", "6-7 D")));
    }
}
