//! Selects checkers for a history that names none, based on its client operations.

use std::collections::BTreeSet;

use history::{History, MopKind, Op, ValueRef};
use rustc_hash::FxHashSet;

use crate::ident::{Ident, token};
use crate::message_log::speaks_of_logs;
use crate::{Checker, find};

/// Operations, and the checkers that check them.
struct Suit {
    /// All functions that may be called.
    functions: &'static [&'static str],
    /// Of which one at least must be; any where there are none.
    needed: &'static [&'static str],
    /// What the values must look like besides.
    shape: fn(&History) -> bool,
    checkers: &'static [&'static str],
}

const SUITS: &[Suit] = &[
    Suit {
        functions: &["read", "write"],
        needed: &["write"],
        shape: reads_all_values,
        checkers: &["causal-reverse"],
    },
    Suit {
        functions: &["read", "write", "cas"],
        needed: &["write", "cas"],
        shape: |history| !reads_lists_of_others(history),
        checkers: &["linearizable"],
    },
    Suit {
        functions: &["get", "put", "append", "delete"],
        needed: &["put", "append"],
        shape: |_| true,
        checkers: &["linearizable"],
    },
    Suit {
        functions: &["acquire", "release", "renew"],
        needed: &["acquire"],
        shape: |history| {
            !has_leases(history)
                && (history.is_imported() || history.ops_of(&["renew"]).next().is_none())
        },
        checkers: &["linearizable"],
    },
    Suit {
        functions: &["acquire", "release", "renew"],
        needed: &["acquire"],
        shape: has_leases,
        checkers: &["mutual-exclusion"],
    },
    Suit {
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
    Suit {
        functions: &[],
        needed: &[],
        shape: |history| crate::shared::leaders::views(history).next().is_some(),
        checkers: &["split-brain"],
    },
    Suit {
        functions: &["add", "read", "final-read"],
        needed: &["add"],
        shape: |history| adds_something(history) && reads(history, |read| read.as_list().is_some()),
        checkers: &["set-full"],
    },
    Suit {
        functions: &["add", "remove", "read", "final-read"],
        needed: &["add"],
        shape: |history| adds_something(history) && reads(history, |read| read.as_list().is_some()),
        checkers: &["lost-writes"],
    },
    Suit {
        functions: &["add", "read", "final-read"],
        needed: &["add"],
        shape: |history| reads(history, |read| read.as_i64().is_some()),
        checkers: &["counter"],
    },
    Suit {
        functions: &["inc", "increment", "read"],
        needed: &["inc", "increment"],
        shape: |history| reads(history, |read| read.as_map().is_some()),
        checkers: &["monotonic-counters"],
    },
    Suit {
        functions: &["transfer", "read"],
        needed: &[],
        shape: |history| reads(history, |read| read.as_map().is_some()),
        checkers: &["bank"],
    },
    // The balances of older tests stand in a vector.
    Suit {
        functions: &["transfer", "read"],
        needed: &["transfer"],
        shape: |history| reads(history, |read| read.as_list().is_some()),
        checkers: &["bank"],
    },
    Suit {
        functions: &["enqueue", "dequeue", "drain"],
        needed: &["enqueue"],
        shape: |_| true,
        checkers: &["total-queue"],
    },
    Suit {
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
        shape: speaks_of_logs,
        checkers: &["message-log"],
    },
    Suit {
        functions: &["generate"],
        needed: &["generate"],
        shape: |_| true,
        checkers: &["unique-ids"],
    },
];

/// The checkers that check what the clients of a history call; none where that is not clear.
pub fn suited(history: &History) -> Vec<&'static dyn Checker> {
    let model = history.header.param_str("model");
    let names = match transactions(history) {
        _ if model.is_some() => &["linearizable"][..],
        Some(name) => &[name][..],
        None => {
            let called: BTreeSet<&str> = history.ops().map(Op::f).collect();
            let fits = |suit: &&Suit| suit.fits(&called, history);
            SUITS
                .iter()
                .find(fits)
                .map_or(&[][..], |suit| suit.checkers)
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

impl Suit {
    fn fits(&self, called: &BTreeSet<&str>, history: &History) -> bool {
        called.iter().all(|name| self.functions.contains(name))
            && (self.needed.is_empty() || called.iter().any(|name| self.needed.contains(name)))
            && (self.shape)(history)
    }
}

/// What the reads that were answered returned.
fn answers(history: &History) -> impl Iterator<Item = ValueRef<'_>> {
    let reads = history.ops_of(&["read", "final-read"]);
    reads.filter_map(Op::output)
}

/// Whether there are such answers, and all of them look so.
fn reads(history: &History, look_so: impl FnMut(ValueRef<'_>) -> bool) -> bool {
    let mut answers = answers(history).peekable();
    answers.peek().is_some() && answers.all(look_so)
}

/// Whether elements are named by whoever adds them, and not by the system.
fn adds_something(history: &History) -> bool {
    history.ops_of(&["add"]).all(|op| !op.input().is_null())
}

/// Whether locks end by themselves.
pub(crate) fn has_leases(history: &History) -> bool {
    let values = history
        .ops_of(&["acquire"])
        .flat_map(|op| [Some(op.input()), op.output()]);
    history.header.params.contains_key("ttl_ms")
        || values.flatten().any(|value| value.get("ttl_ms").is_some())
}

/// Whether grants return tokens that the model of the workload does not check.
pub(crate) fn has_tokens(history: &History) -> bool {
    let checks_fences = history.header.workload == "fenced-mutex" && !has_leases(history);
    let mut grants = history.ops_of(&["acquire"]).filter_map(Op::output);
    !checks_fences && grants.any(|grant| token(grant).is_some())
}

/// Whether single values are written, and lists are read: whatever that is, it is no register.
fn reads_lists_of_others(history: &History) -> bool {
    let mut writes = history.ops_of(&["write"]);
    let is_list = |value: ValueRef<'_>| value.as_list().is_some();
    answers(history).any(is_list) && !writes.any(|op| is_list(op.input()))
}

/// Whether reads return all values that were ever written, as in CockroachDB's test of comments:
/// lists of distinct written values, and in one of them at least there are two.
pub(crate) fn reads_all_values(history: &History) -> bool {
    if !reads_lists_of_others(history) {
        return false;
    }
    let writes = history.ops_of(&["write"]);
    let written: FxHashSet<Ident> = writes.map(|op| Ident::of(op.input())).collect();
    let mut longest = 0;
    let all = reads(history, |read| {
        let items: Vec<Ident> = read
            .as_list()
            .into_iter()
            .flatten()
            .map(Ident::of)
            .collect();
        let distinct: FxHashSet<&Ident> = items.iter().collect();
        longest = longest.max(distinct.len());
        let is_written = distinct.iter().any(|&item| written.contains(item));
        read.as_list().is_some()
            && distinct.len() == items.len()
            && (is_written || items.is_empty())
    });
    all && longest > 1
}

/// The checker of transactions, if all operations are such.
fn transactions(history: &History) -> Option<&'static str> {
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

    fn suited_to(edn: &str) -> Vec<&'static str> {
        let read = history::read_bytes(edn.as_bytes()).expect("a history");
        suited(&read.history)
            .iter()
            .map(|checker| checker.name())
            .collect()
    }

    #[test]
    fn operations_tell_who_checks_them() {
        let call =
            |f: &str, value: &str| format!("{{:type :invoke :process 0 :f {f} :value {value}}}");
        let done = |f: &str, value: &str| {
            format!(
                "{} {{:type :ok :process 0 :f {f} :value {value}}} ",
                call(f, "nil")
            )
        };
        assert_eq!(suited_to(&call(":write", "1")), ["linearizable"]);
        assert_eq!(
            suited_to(&call(":txn", "[[:append 1 2] [:r 3 nil]]")),
            ["append"]
        );
        assert_eq!(suited_to(&call(":generate", "nil")), ["unique-ids"]);
        assert_eq!(
            suited_to(&(done(":read", "1") + &done(":no-such", "1"))),
            [""; 0]
        );
        assert_eq!(suited_to(&done(":read", "1")), [""; 0]);
        assert_eq!(suited_to(&done(":read", "{0 10, 1 10}")), ["bank"]);
        assert_eq!(suited_to("[]"), [""; 0]);
        let changed = |f: &str, value: &str| done(f, value).replacen("nil", value, 1);
        let comments = changed(":write", "1") + &changed(":write", "2");
        for (read, suits) in [
            ("#{1 2}", &["causal-reverse"][..]),
            // One row that is overwritten, all rows of a table, the parts of a key.
            ("[2]", &[]),
            ("[2 2 2]", &[]),
            ("[7 [nil]]", &[]),
            ("2", &["linearizable"]),
        ] {
            assert_eq!(
                suited_to(&(comments.clone() + &done(":read", read))),
                suits,
                "{read}"
            );
        }
        let set = changed(":add", "1") + &done(":read", "[1]");
        assert_eq!(suited_to(&set), ["set-full"]);
        assert_eq!(suited_to(&(set + &done(":remove", "1"))), ["lost-writes"]);
        let named_by_the_system = done(":add", "nil") + &done(":read", "[1]");
        assert_eq!(suited_to(&named_by_the_system), [""; 0]);
    }
}
