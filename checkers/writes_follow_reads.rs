//! `writes-follow-reads`: a write is ordered after the writes that its session has read.

use history::History;

use crate::registers::accesses;
use crate::registers::sessions::{self, Guarantee};
use crate::registry::property::Property;
use crate::{Budget, Declaration, Example, Findings, Functions, Law, Situation, Violation};

pub(crate) static WRITES_FOLLOW_READS: Property = Property {
    name: "writes-follow-reads",
    aliases: &[],
    promise: "A write is ordered after any value of that key its session read earlier: no session reads \
     the write and then that earlier value.",
    method: "\
A [session](../checkers.md#sessions-and-written-values) is one client's sequence of operations.
For example, if B reads 1 and then writes 2, no session may read 2 and afterwards 1.

The checker builds a graph of the writes of each key, from two rules. A write follows every write
whose value its session had read before. And if a session reads the value of one write and then
the value of another, the first write precedes the second. The guarantee holds if and only if this
graph has no cycle. To check dependencies between different keys, use [`causal`](causal.md).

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

fn check(history: &History, budget: &Budget) -> Findings {
    sessions::check_guarantee(history, budget, Guarantee::WritesFollowReads)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&WRITES_FOLLOW_READS, history, budget)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{Checked, Checker, script};

    fn check_script(text: &str) -> Checked {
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
