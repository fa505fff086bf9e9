//! Selects checkers for a history that names none, based on its client operations.

use std::collections::BTreeSet;

use history::{History, Lease, MopKind, Op, ValueRef};
use rustc_hash::FxHashSet;

use crate::ident::{Ident, token};
use crate::message_log::has_log_operations;
use crate::{Checker, find};
use analysis::fields::list_items;

/// A pattern of operations, and the checkers that apply to a history that matches it.
struct Rule {
    /// All functions that the history may call.
    functions: &'static [&'static str],
    /// The history must call at least one of these, unless the list is empty.
    needed: &'static [&'static str],
    /// A further condition on the operations' values.
    shape: fn(&History) -> bool,
    checkers: &'static [&'static str],
}

const RULES: &[Rule] = &[
    Rule {
        functions: &["read", "write"],
        needed: &["write"],
        shape: reads_return_all_written_values,
        checkers: &["causal-reverse"],
    },
    Rule {
        functions: &["read", "write", "cas"],
        needed: &["write", "cas"],
        shape: |history| !writes_scalars_but_reads_lists(history),
        checkers: &["linearizable"],
    },
    Rule {
        functions: &["get", "put", "append", "delete"],
        needed: &["put", "append"],
        shape: |_| true,
        checkers: &["linearizable"],
    },
    Rule {
        functions: &["acquire", "release", "renew"],
        needed: &["acquire"],
        shape: |history| {
            !has_leases(history)
                && (history.is_imported() || history.ops_of(&["renew"]).next().is_none())
        },
        checkers: &["linearizable"],
    },
    Rule {
        functions: &["acquire", "release", "renew"],
        needed: &["acquire"],
        shape: has_leases,
        checkers: &["mutual-exclusion"],
    },
    Rule {
        functions: &[
            "acquire", "release", "renew", "put", "get", "delete", "fence",
        ],
        needed: &["acquire"],
        shape: |history| {
            has_tokens(history)
                && history
                    .ops_of(&["put", "delete", "fence"])
                    .all(|op| token(op.input()).is_some())
        },
        checkers: &["stale-writes"],
    },
    Rule {
        functions: &[],
        needed: &[],
        shape: |history| analysis::leaders::views(history).next().is_some(),
        checkers: &["split-brain"],
    },
    Rule {
        functions: &["add", "read", "final-read"],
        needed: &["add"],
        shape: |history| {
            all_adds_have_arguments(history)
                && all_reads_match(history, |read| read.as_list().is_some())
        },
        checkers: &["set-full"],
    },
    Rule {
        functions: &["add", "remove", "read", "final-read"],
        needed: &["add"],
        shape: |history| {
            all_adds_have_arguments(history)
                && all_reads_match(history, |read| read.as_list().is_some())
        },
        checkers: &["lost-writes"],
    },
    Rule {
        functions: &["add", "read", "final-read"],
        needed: &["add"],
        shape: |history| all_reads_match(history, |read| read.as_i64().is_some()),
        checkers: &["counter"],
    },
    Rule {
        functions: &["inc", "increment", "read"],
        needed: &["inc", "increment"],
        shape: |history| all_reads_match(history, |read| read.as_map().is_some()),
        checkers: &["monotonic-counters"],
    },
    Rule {
        functions: &["transfer", "read"],
        needed: &[],
        shape: |history| all_reads_match(history, |read| read.as_map().is_some()),
        checkers: &["bank"],
    },
    // Older Jepsen tests return the balances as a vector.
    Rule {
        functions: &["transfer", "read"],
        needed: &["transfer"],
        shape: |history| all_reads_match(history, |read| read.as_list().is_some()),
        checkers: &["bank"],
    },
    Rule {
        functions: &["enqueue", "dequeue", "drain"],
        needed: &["enqueue"],
        shape: |_| true,
        checkers: &["total-queue"],
    },
    Rule {
        functions: &[
            "send",
            "poll",
            "txn",
            "subscribe",
            "assign",
            "crash",
            "debug-topic-partitions",
        ],
        needed: &["send", "poll", "txn"],
        shape: has_log_operations,
        checkers: &["message-log"],
    },
    Rule {
        functions: &["generate"],
        needed: &["generate"],
        shape: |_| true,
        checkers: &["unique-ids"],
    },
];

/// The checkers that apply to a history's operations; empty if the operations are ambiguous.
pub fn suited(history: &History) -> Vec<&'static dyn Checker> {
    let model = history.header.param_str("model");
    let names = match transaction_checker(history) {
        _ if model.is_some() => &["linearizable"][..],
        Some(name) => &[name][..],
        None => {
            let called: BTreeSet<&str> = history.ops().map(Op::f).collect();
            let matches_history = |rule: &&Rule| rule.matches_history(&called, history);
            RULES
                .iter()
                .find(matches_history)
                .map_or(&[][..], |rule| rule.checkers)
        }
    };
    let is_lock = matches!(names, ["linearizable" | "mutual-exclusion"]);
    let may_fence = !matches!(model, Some("semaphore" | "fenced-mutex"));
    let fencing = (is_lock && may_fence && has_tokens(history)).then_some("stale-writes");
    names
        .iter()
        .copied()
        .chain(fencing)
        .filter_map(find)
        .collect()
}

impl Rule {
    fn matches_history(&self, called: &BTreeSet<&str>, history: &History) -> bool {
        called.iter().all(|name| self.functions.contains(name))
            && (self.needed.is_empty() || called.iter().any(|name| self.needed.contains(name)))
            && (self.shape)(history)
    }
}

fn read_results(history: &History) -> impl Iterator<Item = ValueRef<'_>> {
    let reads = history.ops_of(&["read", "final-read"]);
    reads.filter_map(Op::output)
}

/// Whether there is a successful read, and every result satisfies the predicate.
fn all_reads_match(history: &History, predicate: impl FnMut(ValueRef<'_>) -> bool) -> bool {
    let mut read_results = read_results(history).peekable();
    read_results.peek().is_some() && read_results.all(predicate)
}

/// Whether every `add` names its element, so that the system does not choose it.
fn all_adds_have_arguments(history: &History) -> bool {
    history.ops_of(&["add"]).all(|op| !op.input().is_null())
}

pub(crate) fn has_leases(history: &History) -> bool {
    let values = history
        .ops_of(&["acquire"])
        .flat_map(|op| [Some(op.input()), op.output()]);
    history.header.params.contains_key(Lease::TTL_MS)
        || values
            .flatten()
            .any(|value| value.get(Lease::TTL_MS).is_some())
}

/// Whether grants return tokens that the model of the workload does not check.
pub(crate) fn has_tokens(history: &History) -> bool {
    let checks_fences = history.header.workload == "fenced-mutex" && !has_leases(history);
    let mut grants = history.ops_of(&["acquire"]).filter_map(Op::output);
    !checks_fences && grants.any(|grant| token(grant).is_some())
}

/// Whether scalars are written but lists are read, which rules out a register.
fn writes_scalars_but_reads_lists(history: &History) -> bool {
    let mut writes = history.ops_of(&["write"]);
    let is_list = |value: ValueRef<'_>| value.as_list().is_some();
    read_results(history).any(is_list) && !writes.any(|op| is_list(op.input()))
}

/// Whether reads return all values written so far, as in CockroachDB's comments test: lists of
/// distinct written values, at least one of which has two or more.
pub(crate) fn reads_return_all_written_values(history: &History) -> bool {
    if !writes_scalars_but_reads_lists(history) {
        return false;
    }
    let writes = history.ops_of(&["write"]);
    let written: FxHashSet<Ident> = writes.map(|op| Ident::of(op.input())).collect();
    let mut longest = 0;
    let all = all_reads_match(history, |read| {
        let items: Vec<Ident> = list_items(Some(read)).map(Ident::of).collect();
        let distinct: FxHashSet<&Ident> = items.iter().collect();
        longest = longest.max(distinct.len());
        let is_written = distinct.iter().any(|&item| written.contains(item));
        read.as_list().is_some()
            && distinct.len() == items.len()
            && (is_written || items.is_empty())
    });
    all && longest > 1
}

/// The name of the transaction checker, if all operations are transactions with one kind of write.
fn transaction_checker(history: &History) -> Option<&'static str> {
    let mut written = None;
    for op in history.ops() {
        for mop in op.input().as_txn()?.mops {
            let kind = mop.kind();
            if kind != MopKind::Read && *written.get_or_insert(kind) != kind {
                return None;
            }
        }
    }
    match written? {
        MopKind::Append => Some("append"),
        _ => Some("wr"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detected_checkers(edn: &str) -> Vec<&'static str> {
        let read = history::read_bytes(edn.as_bytes()).expect("a history");
        suited(&read.history)
            .iter()
            .map(|checker| checker.name())
            .collect()
    }

    #[test]
    fn checkers_are_selected_by_the_operations() {
        let call =
            |f: &str, value: &str| format!("{{:type :invoke :process 0 :f {f} :value {value}}}");
        let done = |f: &str, value: &str| {
            format!(
                "{} {{:type :ok :process 0 :f {f} :value {value}}} ",
                call(f, "nil")
            )
        };
        assert_eq!(detected_checkers(&call(":write", "1")), ["linearizable"]);
        assert_eq!(
            detected_checkers(&call(":txn", "[[:append 1 2] [:r 3 nil]]")),
            ["append"]
        );
        assert_eq!(detected_checkers(&call(":generate", "nil")), ["unique-ids"]);
        assert_eq!(
            detected_checkers(&(done(":read", "1") + &done(":no-such", "1"))),
            [""; 0]
        );
        assert_eq!(detected_checkers(&done(":read", "1")), [""; 0]);
        assert_eq!(detected_checkers(&done(":read", "{0 10, 1 10}")), ["bank"]);
        assert_eq!(detected_checkers("[]"), [""; 0]);
        let changed = |f: &str, value: &str| done(f, value).replacen("nil", value, 1);
        let comments = changed(":write", "1") + &changed(":write", "2");
        for (read, expected) in [
            ("#{1 2}", &["causal-reverse"][..]),
            // These could be one overwritten row, all rows of a table, or the parts of a key.
            ("[2]", &[]),
            ("[2 2 2]", &[]),
            ("[7 [nil]]", &[]),
            ("2", &["linearizable"]),
        ] {
            assert_eq!(
                detected_checkers(&(comments.clone() + &done(":read", read))),
                expected,
                "{read}"
            );
        }
        let set = changed(":add", "1") + &done(":read", "[1]");
        assert_eq!(detected_checkers(&set), ["set-full"]);
        assert_eq!(
            detected_checkers(&(set + &done(":remove", "1"))),
            ["lost-writes"]
        );
        let named_by_the_system = done(":add", "nil") + &done(":read", "[1]");
        assert_eq!(detected_checkers(&named_by_the_system), [""; 0]);
    }
}
