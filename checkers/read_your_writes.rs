//! `read-your-writes`: a session that wrote a key never reads an older value of it.

use history::History;

use crate::registers::sessions::{self, Guarantee};
use crate::registry::property::Property;
use crate::{Budget, CheckResult, Declaration, Example, Functions, Law, Situation, Violation};

pub(crate) static READ_YOUR_WRITES: Property = Property {
    name: "read-your-writes",
    aliases: &[],
    promise: "After writing a key, a session reads that value or a later one in the key's write order.",
    method: "\
The checker of this [session guarantee](../checkers.md#sessions-and-written-values) builds a graph
of the writes of each key. An acknowledged write precedes any other write that its session reads
later. The parameter `write-order` adds further edges. If it is `any`, the time is quadratic in
one session's operations on one key.

### Example

Then A reads 1 after it has itself overwritten that value with 2.",
    declaration: Declaration::reading(Functions::REGISTERS).needing(&[Situation::IsolatedRead]),
    params: sessions::PARAMS_WITH_ORDER,
    counts: sessions::COUNTS,
    evidence: sessions::EVIDENCE,
    example: Example {
        history: "0-1 A write x 1 -> 1
            2-3 A write x 2 -> 2
            4-5 A read x null -> 2",
        change: ("null -> 2", "null -> 1"),
    },
    laws: &[Law::Longer, Law::ByKey],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    sessions::check_guarantee(history, budget, Guarantee::ReadYourWrites)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    sessions::recheck_without_unwritten_reads(&READ_YOUR_WRITES, history, budget)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        READ_YOUR_WRITES.check(&script::history("register", text), &Budget::unlimited())
    }

    const VALID: &str = r#"
        0-1 A write x 1 -> 1
        2-3 A write x 2 -> 2
        4-5 A read x null -> 2"#;

    #[test]
    fn a_read_older_than_the_own_write_is_reported() {
        assert_valid(&check_script(VALID));
        let mutant = check_script(&VALID.replace("null -> 2", "null -> 1"));
        assert_eq!(
            violation_summary(&mutant),
            "A read 1 of key x after it had written 2, although A wrote 2 after 1"
        );
        assert_eq!(mutant.counterexample.unwrap().rows.len(), 3);
        let initial = check_script(&VALID.replace("null -> 2", "null -> null"));
        assert_eq!(
            violation_summary(&initial),
            "A read null of key x, the initial value, after it had written 2"
        );
    }

    #[test]
    fn reading_another_sessions_write_is_stale_only_in_real_time_order() {
        let text = r#"
            0-1 B write x 7 -> 7
            2-3 A write x 1 -> 1
            4-5 A read x null -> 7"#;
        assert_valid(&check_script(text));
        let known = format!("param write_order \"realtime\"\n{text}");
        assert_eq!(
            violation_summary(&check_script(&known)),
            "A read 7 of key x after it had written 1, although the write of 7 was acknowledged \
             before that of 1 was asked for"
        );
    }

    #[test]
    fn ties_and_clock_error_decide_the_order_of_close_writes() {
        let text = r#"
            param write_order "realtime"
            0-1 B write x 7 -> 7
            1-3 A write x 1 -> 1
            4-5 A read x null -> 7"#;
        assert_invalid(&check_script(text));
        let tied = format!("param ties \"concurrent\"\n{text}");
        assert_valid(&check_script(&tied));
        let later = tied.replace("1-3 A", "2-3 A");
        assert_invalid(&check_script(&later));
        let by_clocks = format!("param clock_error_ms 1\n{later}");
        assert_valid(&check_script(&by_clocks));
    }

    #[test]
    fn an_indeterminate_operation_ends_a_process_session() {
        let text = r#"
            0-1 0 write x 1 -> 1
            2-3 0 write x 2 -> info timeout
            4-5 0 read x null -> 1"#;
        assert_unknown(&check_script(text));
        let by_thread = format!(
            "param sessions \"thread\"\nparam threads 4\n{text}\n6-7 4 read x null -> null"
        );
        assert_invalid(&check_script(&by_thread));
        assert_eq!(
            check_script(&by_thread.replace("thread\"", "process\"")).verdict,
            Verdict::Unknown(crate::Reason::NotApplicable(
                "no session read a key after it had written it".to_owned()
            ))
        );
    }

    #[test]
    fn a_value_written_twice_is_unknown_and_one_never_written_a_violation() {
        assert_inconclusive(&check_script(&VALID.replace("x 1 -> 1", "x 2 -> 2")));
        assert_eq!(
            violation_summary(&check_script(&VALID.replace("null -> 2", "null -> 9"))),
            "A read 9 of key x, which nobody wrote"
        );
    }
}
