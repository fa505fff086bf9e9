//! The client functions that each checker understands.
//!
//! An operation that a checker skips may hide a violation or explain one, so a history with such
//! operations gets no verdict until the user maps them.

use history::{FUNCTIONS, History, Meaning, Outcome};
use serde_json::Value;

use crate::params::{FAILS, READS};
use crate::{Checked, Checker, Reason, Verdict, hints};

/// Checkers that find lock operations by their [`Meaning`].
pub(crate) const LOCK_CHECKERS: &[&str] = &[
    "stale-writes",
    "mutual-exclusion",
    "lease-early",
    "lease-stuck",
    "loss-notice",
];

const LOCKS: &[&str] = &[
    "acquire",
    "renew",
    "release",
    "lead",
    "resign",
    "lost",
    "put",
    "delete",
    "act",
    "fence",
    "get",
    "read",
    "final-read",
    "list",
];

/// Checkers, and the functions that they read or that cannot affect their property.
const VOCABULARIES: &[(&[&str], &[&str])] = &[
    (LOCK_CHECKERS, LOCKS),
    (
        &[
            "read-your-writes",
            "monotonic-reads",
            "monotonic-writes",
            "writes-follow-reads",
            "causal",
            "sequential",
        ],
        &["read", "write", "cas", "read-init", "read-serializable"],
    ),
    (
        &["causal-reverse"],
        &["read", "final-read", "write", "insert", "add"],
    ),
    (&["append", "wr"], &["txn"]),
    (
        &["lost-writes"],
        &[
            "add",
            "remove",
            "delete",
            "write",
            "cas",
            "read",
            "final-read",
            "contains",
        ],
    ),
    (
        &["set-full"],
        &["add", "remove", "delete", "read", "final-read"],
    ),
    (&["queue", "total-queue"], crate::deliveries::FUNCTIONS),
    (
        &["message-log"],
        &[
            "send",
            "poll",
            "txn",
            "subscribe",
            "assign",
            "crash",
            "debug-topic-partitions",
        ],
    ),
    (&["counter"], &["add", "read", "final-read"]),
    (
        &["monotonic-counters"],
        &["inc", "increment", "read", "final-read"],
    ),
    (&["bank"], &["transfer", "read", "final-read"]),
    (&["long-fork"], &["txn", "read", "write"]),
    (&["unique-ids"], &["generate"]),
    (
        &["job-once", "job-skipped"],
        &["run", "acquire", "renew", "release"],
    ),
    (
        &["wake-ups"],
        &["wait", "acquire", "renew", "release", "put", "get"],
    ),
    (
        &["watch"],
        &[
            "watch",
            "multi-watch",
            "poll",
            "request-progress",
            "put",
            "write",
            "append",
            "cas",
            "txn",
            "delete",
            "compact",
            "read",
            "get",
            "final-read",
        ],
    ),
];

/// Checkers that read no client operations, or treat all functions alike.
const INDIFFERENT: &[&str] = &[
    "crash",
    "log-pattern",
    "stats",
    "coverage",
    "election-churn",
];

/// Every function that some checker understands, sorted.
pub fn functions() -> Vec<&'static str> {
    let mut all: Vec<&str> = VOCABULARIES
        .iter()
        .flat_map(|entry| entry.1)
        .copied()
        .collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// The functions that a checker understands; `None` if it skips none.
fn of_checker(checker: &dyn Checker, history: &History) -> Option<Vec<&'static str>> {
    let name = checker.name();
    if name == "linearizable" {
        // All other models reject an unknown function themselves.
        let is_register = linearizable::models::of_header(&history.header).name == "register";
        return is_register.then(|| vec!["read", "write", "cas"]);
    }
    if INDIFFERENT.contains(&name) || crate::find(name).is_none() {
        return None;
    }
    // A checker without an entry, such as `availability`, applies to any known workload.
    let entry = VOCABULARIES.iter().find(|entry| entry.0.contains(&name));
    Some(entry.map_or_else(functions, |entry| entry.1.to_vec()))
}

/// The functions of the operations that may have taken effect, in order of first use.
pub(crate) fn effective(history: &History, is_wanted: impl Fn(&str) -> bool) -> Vec<&str> {
    let mut wanted: Vec<bool> = history.functions().map(is_wanted).collect();
    if !wanted.contains(&true) {
        return Vec::new();
    }
    let failures_count = FAILS.word(&history.header) == "uncertain";
    let ops = history
        .ops()
        .filter(|op| failures_count || op.outcome() != Outcome::Fail);
    let first_uses = ops.filter(|op| std::mem::take(&mut wanted[op.invoke.f_id() as usize]));
    first_uses.map(|op| op.f()).collect()
}

/// Whether the header tells this checker what a function does.
fn is_declared(checker: &dyn Checker, history: &History, function: &str) -> bool {
    let header = &history.header;
    let reads = header.params.get(READS.name).and_then(Value::as_array);
    let is_read = reads.is_some_and(|reads| reads.iter().any(|read| read == function));
    let has_meaning = header
        .params
        .get(FUNCTIONS)
        .is_some_and(|all| all.get(function).is_some());
    let reads_meanings = LOCK_CHECKERS.contains(&checker.name())
        || ["availability", "split-brain"].contains(&checker.name());
    let is_passive = matches!(header.meaning(function), Meaning::Read | Meaning::Other);
    is_read || has_meaning && (reads_meanings || is_passive)
}

/// Withholds the verdict if the checker skipped operations.
pub(crate) fn guard(checker: &dyn Checker, history: &History, found: Checked) -> Checked {
    // The workload of a run declares its functions and chooses what is checked.
    if history.header.is_of_run() {
        return found;
    }
    let is_open = matches!(
        found.verdict,
        Verdict::Unknown(Reason::NotApplicable(_) | Reason::Coverage(_))
    );
    let known = match found.verdict {
        Verdict::Valid | Verdict::Invalid => of_checker(checker, history),
        _ if is_open && history.is_imported() => of_checker(checker, history),
        _ => None,
    };
    let Some(known) = known else { return found };
    let skipped = effective(history, |f| {
        !known.contains(&f) && !is_declared(checker, history, f)
    });
    if skipped.is_empty() {
        return found;
    }
    let found = Checked {
        counterexample: None,
        ..found
    };
    found.open(format!(
        "cannot interpret `{}`; try --map {}",
        skipped.join("`, `"),
        hints::rules(history, &skipped)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Budget, CHECKERS, script};

    #[test]
    fn the_tables_name_existing_checkers() {
        let listed = VOCABULARIES.iter().flat_map(|entry| entry.0);
        for name in listed.chain(INDIFFERENT) {
            assert_eq!(crate::find(name).map(Checker::name), Some(*name));
        }
    }

    #[test]
    fn no_checker_decides_after_skipping_an_operation() {
        for &checker in CHECKERS
            .iter()
            .filter(|checker| !INDIFFERENT.contains(&checker.name()))
        {
            let example = checker.example();
            let broken = example
                .history
                .replacen(example.change.0, example.change.1, 1);
            for text in [example.history, &broken] {
                let with =
                    |result| script::history("", &format!("{text}\n0-1 Z mystery - 1 -> {result}"));
                let is_decided = |history: &History| {
                    let found = crate::run(checker, history, &Budget::unlimited());
                    !matches!(found.verdict, Verdict::Unknown(_))
                };
                let name = checker.name();
                assert!(!is_decided(&with("1")), "{name}");
                assert!(!is_decided(&with("info timeout")), "{name}");
                assert!(
                    is_decided(&with("fail refused")),
                    "{name}: list its functions in VOCABULARIES"
                );
                let mut of_run = with("1");
                of_run.header = of_run.header.with_end();
                assert!(is_decided(&of_run), "{name}");
            }
        }
    }
}
