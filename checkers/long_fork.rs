//! `long-fork`: all readers observe independent writes in the same order.
//!
//! Each key is written once, so a read shows which writes it observed. Of two reads of the same
//! keys, one must observe every write that the other does.

use history::{EventRef, History, MopKind, MopValue, Op, Outcome, ValueRef};
use rustc_hash::{FxHashMap, FxHashSet};
use verdict::numbers::{NULL, Numbers};
use verdict::params::{self, Param, Takes};

use crate::collections::elements;
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject,
    ViolationKind,
};
use analysis::fields::list_items;
use analysis::unknown::not_applicable;

const FORK: ViolationKind = ViolationKind::new("long-fork", "Long fork");

const FUNCTIONS: &[&str] = &["txn", "read", "write"];

/// Reads of more keys are not checked, because the observed writes are stored as a 64-bit set.
const KEYS_MAX: usize = 64;

pub(crate) static LONG_FORK: Property = Property {
    name: "long-fork",
    aliases: &[],
    promise: "Of two reads of the same keys, one observes every write the other does: no two readers \
     see independent writes in opposite orders.",
    method: "\
Snapshot isolation implies this property. The history must write each key only once. The checker
sorts the reads of the same keys by the number of writes seen, and compares each read with the one
before. Reading a value that nobody wrote is also a violation.

Sources: Jepsen's long fork test; Sovran et al., Transactional storage for geo-replicated systems
(2011).

### Example

Then B sees only the write of key 1, and C sees only the write of key 2.",
    declaration: Declaration::reading(Functions::Named(&["txn", "read", "write"])),
    params: &[
        Param {
            name: "group_size",
            takes: Takes::Count,
            default: "any number up to 64",
            about: "how many keys a read must have to be checked",
        },
        params::FAILS,
    ],
    counts: metrics! {
        number "writes": "writes that may have taken effect",
        number "reads": "reads that were checked",
        number "groups": "groups of keys that were read more than once",
        number "other_reads":
            "reads skipped for a different group size, a repeated key or more than 64 keys",
        number "early_reads": "reads that saw none of the writes",
        number "late_reads": "reads that saw all of the writes",
        number "forks": "adjacent sets of observed writes where neither contains the other",
        number "unexpected": "values read but never written",
    },
    evidence: &[Evidence::of(&["reads"], 2)],
    example: Example {
        history: r#"0-9 A txn - [["w",1,1],["w",2,1]] -> [["w",1,1],["w",2,1]]
            2-3 B txn - [["r",1,null],["r",2,null]] -> [["r",1,1],["r",2,null]]
            2-3 C txn - [["r",1,null],["r",2,null]] -> [["r",1,null],["r",2,null]]"#,
        change: (
            r#"["r",1,null],["r",2,null]]"#,
            r#"["r",1,null],["r",2,1]]"#,
        ),
    },
    laws: &[Law::Longer, Law::Timeless],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let mut found = ForkAnalysis::default();
    let mut mops: Vec<MicroOp<'_>> = Vec::new();
    let mut ops = 0u64;
    let fail_is_certain = params::FAILS.word(&history.header) == "certain";
    for op in history.ops_of(FUNCTIONS) {
        if parse_micro_ops(op, &mut mops) {
            ops += 1;
            if op.outcome() != Outcome::Fail || !fail_is_certain {
                found.add_writes(&mops);
            }
        }
    }
    for op in history.ops_of(FUNCTIONS).filter(|op| op.is_ok()) {
        if parse_micro_ops(op, &mut mops) && mops.iter().all(|micro| micro.kind == MopKind::Read) {
            found.add_read(history, op, &mut mops);
        }
    }
    let fork = found.find_fork();
    let result = if let Some(fork) = &fork {
        explain_fork(history, fork)
    } else if let Some(unwritten) = &found.unwritten {
        unwritten.explain()
    } else if ops == 0 {
        not_applicable("there are no transactions of reads and writes")
    } else if let Some(key) = &found.rewritten {
        let why = format!("key {key} is written more than once");
        CheckResult::unknown(Reason::NotApplicable(why))
    } else if found.count_groups_with_several_reads() == 0 {
        let why = "no keys were read together more than once";
        CheckResult::unknown(Reason::Coverage(why.to_owned()))
    } else {
        CheckResult::valid()
    };
    result
        .count("writes", found.writes)
        .count("reads", found.reads)
        .count("groups", found.count_groups_with_several_reads())
        .count("other_reads", found.other_reads)
        .count("early_reads", found.early_reads)
        .count("late_reads", found.late_reads)
        .count("forks", found.forks)
        .count("unexpected", found.unexpected)
}

/// One micro-operation, from a transaction or a plain list.
#[derive(Clone, Copy)]
struct MicroOp<'h> {
    kind: MopKind,
    key: ValueRef<'h>,
    /// The interned key, or `NULL` before it is interned.
    number: u32,
    /// The value written or read; `None` for null.
    value: Option<ValueRef<'h>>,
}

/// Stores the micro-operations of `op` in `into`, from its result if it succeeded. Returns whether
/// there are any.
fn parse_micro_ops<'h>(op: Op<'h>, into: &mut Vec<MicroOp<'h>>) -> bool {
    into.clear();
    let value = op.output().unwrap_or(op.input());
    if let Some(txn) = value.as_txn() {
        into.extend(txn.mops.iter().filter_map(|mop| {
            let value = match mop.value() {
                MopValue::Nil => None,
                MopValue::One(word) => Some(word),
                MopValue::List { .. } => return None,
            };
            Some(MicroOp {
                kind: mop.kind(),
                key: txn.word(mop.key()),
                number: NULL,
                value: value.map(|word| txn.word(word)),
            })
        }));
    } else {
        into.extend(list_items(Some(value)).filter_map(parse_micro_op));
    }
    !into.is_empty()
}

/// Parses an `[f, key, value]` list that was not stored as a transaction.
fn parse_micro_op(item: ValueRef<'_>) -> Option<MicroOp<'_>> {
    let mut parts = item.as_list().filter(|parts| parts.len() == 3)?;
    let kind = MopKind::of(parts.next()?.as_str()?)?;
    Some(MicroOp {
        kind,
        key: parts.next()?,
        number: NULL,
        value: parts.next().filter(|value| !value.is_null()),
    })
}

/// A set of writes that some read of a group observed, as one bit per key.
#[derive(Clone, Copy)]
struct WriteSet<'h> {
    writes: u64,
    /// The completion of the first read that observed this set.
    first: EventRef<'h>,
}

/// How many write sets of a group are searched linearly; further ones go into a hash set.
const LINEAR_SEARCH_MAX: usize = 8;

#[derive(Default)]
struct Group<'h> {
    reads: u64,
    seen: Vec<WriteSet<'h>>,
}

#[derive(Clone, Copy, Default)]
struct FirstWrite {
    exists: bool,
    /// The interned value; `None` for null.
    value: Option<u32>,
}

/// A read of a value that was never written.
struct UnwrittenRead<'h> {
    read: EventRef<'h>,
    key: String,
    value: String,
}

#[derive(Default)]
struct ForkAnalysis<'h> {
    keys: Numbers,
    values: Numbers,
    /// The first write of each key that may have taken effect.
    written: Vec<FirstWrite>,
    /// The key and value of every later write to an already written key.
    written_again: FxHashSet<(u32, u32)>,
    rewritten: Option<String>,
    /// Scratch buffer for the keys of the current read.
    read: Vec<u32>,
    group_of: FxHashMap<Box<[u32]>, usize>,
    groups: Vec<Group<'h>>,
    /// The write sets of each group beyond its first [`LINEAR_SEARCH_MAX`].
    many_seen: FxHashSet<(usize, u64)>,
    unwritten: Option<UnwrittenRead<'h>>,
    writes: u64,
    reads: u64,
    other_reads: u64,
    early_reads: u64,
    late_reads: u64,
    forks: u64,
    unexpected: u64,
}

impl<'h> ForkAnalysis<'h> {
    fn add_writes(&mut self, mops: &[MicroOp<'h>]) {
        for micro in mops.iter().filter(|micro| micro.kind == MopKind::Write) {
            let key = self.keys.of(micro.key);
            let value = micro.value.map(|value| self.values.of(value));
            self.writes += 1;
            let first = elements::entry_mut(&mut self.written, key as usize);
            if !first.exists {
                *first = FirstWrite {
                    exists: true,
                    value,
                };
                continue;
            }
            self.written_again.extend(value.map(|value| (key, value)));
            self.rewritten
                .get_or_insert_with(|| words::value(micro.key));
        }
    }

    fn add_read(&mut self, history: &History, op: Op<'h>, mops: &mut Vec<MicroOp<'h>>) {
        let response = op.completion.unwrap_or(op.invoke);
        for micro in mops.iter_mut() {
            micro.number = self.keys.of(micro.key);
            let Some(value) = micro.value else { continue };
            let number = self.values.of(value);
            let first = self.written.get(micro.number as usize);
            let is_first = first.is_some_and(|first| first.value == Some(number));
            if !is_first && !self.written_again.contains(&(micro.number, number)) {
                self.unexpected += 1;
                self.unwritten.get_or_insert_with(|| UnwrittenRead {
                    read: response,
                    key: words::value(micro.key),
                    value: words::value(value),
                });
            }
        }
        mops.sort_unstable_by_key(|micro| micro.number);
        let repeats_key = mops.windows(2).any(|pair| pair[0].number == pair[1].number);
        let group_size = history.header.param_u64("group_size");
        if repeats_key
            || mops.len() > KEYS_MAX
            || group_size.is_some_and(|size| size != mops.len() as u64)
        {
            self.other_reads += 1;
            return;
        }
        self.reads += 1;
        self.read.clear();
        self.read.extend(mops.iter().map(|micro| micro.number));
        let next = self.groups.len();
        let group_index = self.group_of.get(&self.read[..]).copied().unwrap_or(next);
        if group_index == next {
            self.group_of.insert(self.read[..].into(), next);
            self.groups.push(Group::default());
        }
        let writes = mops
            .iter()
            .enumerate()
            .filter(|(_, micro)| micro.value.is_some())
            .fold(0_u64, |writes, (bit, _)| writes | 1 << bit);
        self.early_reads += u64::from(writes == 0);
        self.late_reads += u64::from(writes.count_ones() as usize == mops.len());
        let group = &mut self.groups[group_index];
        group.reads += 1;
        let few = &group.seen[..group.seen.len().min(LINEAR_SEARCH_MAX)];
        let is_new = !few.iter().any(|seen| seen.writes == writes)
            && (few.len() < LINEAR_SEARCH_MAX || self.many_seen.insert((group_index, writes)));
        if is_new {
            group.seen.push(WriteSet {
                writes,
                first: response,
            });
        }
    }

    fn count_groups_with_several_reads(&self) -> u64 {
        self.groups.iter().filter(|group| group.reads > 1).count() as u64
    }

    /// The first two reads that each observed a write that the other missed.
    fn find_fork(&mut self) -> Option<(EventRef<'h>, EventRef<'h>)> {
        let mut first: Option<(EventRef<'h>, EventRef<'h>)> = None;
        for group in &mut self.groups {
            group
                .seen
                .sort_by_key(|seen| (seen.writes.count_ones(), seen.writes));
            for pair in group.seen.windows(2) {
                if pair[0].writes & !pair[1].writes == 0 {
                    continue;
                }
                self.forks += 1;
                let (a, b) = (pair[0].first, pair[1].first);
                let fork = if a.index() < b.index() {
                    (a, b)
                } else {
                    (b, a)
                };
                if first.is_none_or(|(_, known)| fork.1.index() < known.index()) {
                    first = Some(fork);
                }
            }
        }
        first
    }
}

/// The keys whose write `a` observed and `b` did not.
fn keys_seen_only_by(a: &[MicroOp<'_>], b: &[MicroOp<'_>]) -> Vec<String> {
    let is_seen = |mops: &[MicroOp<'_>], key: ValueRef<'_>| {
        mops.iter()
            .any(|micro| micro.key == key && micro.value.is_some())
    };
    a.iter()
        .filter(|micro| is_seen(a, micro.key) && !is_seen(b, micro.key))
        .map(|micro| words::value(micro.key))
        .collect()
}

fn explain_fork(history: &History, &(a, b): &(EventRef<'_>, EventRef<'_>)) -> CheckResult {
    let mut story = Story::default();
    let (mut of_a, mut of_b) = (Vec::new(), Vec::new());
    for (response, mops) in [(a, &mut of_a), (b, &mut of_b)] {
        if let Some(invoke) = response.partner() {
            parse_micro_ops(invoke.op(), mops);
        }
    }
    let keys = (
        keys_seen_only_by(&of_a, &of_b),
        keys_seen_only_by(&of_b, &of_a),
    );
    let (of_a, of_b) = (keys.0.join(", "), keys.1.join(", "));
    let (who_a, who_b) = (words::who(a), words::who(b));
    story.add(
        a,
        format!("{who_a} sees the write of {of_a} but not that of {of_b}"),
    );
    story.add(
        b,
        format!("{who_b} sees the write of {of_b} but not that of {of_a}"),
    );
    let mut mops = Vec::new();
    for op in history.ops_of(FUNCTIONS) {
        parse_micro_ops(op, &mut mops);
        for micro in mops.iter().filter(|micro| micro.kind == MopKind::Write) {
            let key = words::value(micro.key);
            if keys.0.contains(&key) || keys.1.contains(&key) {
                let value = micro.value.map_or_else(String::new, words::value);
                let who = words::who(op.invoke);
                story.add(
                    op.invoke,
                    format!("{who} invokes a write of {value} to {key}"),
                );
            }
        }
    }
    story.add_faults_within(history);
    let summary = format!(
        "{FORK}: {who_a} saw the write to {of_a} before that to {of_b}, {who_b} the other way round"
    );
    CheckResult::invalid(story.violation(FORK, Subject::System, summary))
}

impl UnwrittenRead<'_> {
    fn explain(&self) -> CheckResult {
        let mut story = Story::default();
        let who = words::who(self.read);
        let (key, value) = (&self.key, &self.value);
        story.add(self.read, format!("{who} reads {value} of key {key}"));
        let kind = story.kind_involving(self.read.history(), &["read"]);
        let summary = format!("{who} read {value} of key {key}, which nobody wrote");
        CheckResult::invalid(story.violation(kind, Subject::client(self.read), summary))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        LONG_FORK.check(&script::history("txn", text), &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0-9 A txn - [["w",1,1]] -> [["w",1,1]]
        0-9 B txn - [["w",2,1]] -> [["w",2,1]]
        2-3 C txn - [["r",1,null],["r",2,null]] -> [["r",1,1],["r",2,null]]
        4-5 D txn - [["r",2,null],["r",1,null]] -> [["r",2,null],["r",1,1]]
        6-7 D txn - [["r",2,null],["r",1,null]] -> [["r",2,1],["r",1,1]]"#;

    #[test]
    fn opposite_orders_are_reported() {
        let good = check_script(GOOD);
        assert_valid(&good);
        assert_eq!(good.counted("groups"), Some(1));
        let fork = GOOD.replace(
            "-> [[\"r\",2,null],[\"r\",1,1]]",
            "-> [[\"r\",2,1],[\"r\",1,null]]",
        );
        assert_eq!(
            violation_summary(&check_script(&fork)),
            "Long fork: C saw the write to 1 before that to 2, D the other way round"
        );
        let other = check_script(&format!("param group_size 3\n{fork}"));
        assert_eq!(other.counted("other_reads"), Some(3));
        assert_unknown(&other);
        // Jepsen's histories use the functions `read` and `write`.
        let named = |text: &str| {
            text.replace("txn - [[\"r\"", "read - [[\"r\"")
                .replace("txn", "write")
        };
        assert_valid(&check_script(&named(GOOD)));
        assert_invalid(&check_script(&named(&fork)));
    }

    #[test]
    fn a_read_of_an_unwritten_value_is_reported() {
        let bad = check_script(&GOOD.replace("-> [[\"r\",2,1]", "-> [[\"r\",2,7]"));
        assert_eq!(
            violation_summary(&bad),
            "D read 7 of key 2, which nobody wrote"
        );
    }

    #[test]
    fn a_key_written_twice_makes_the_verdict_unknown() {
        let twice = format!("{GOOD}\n20-21 A txn - [[\"w\",2,3]] -> [[\"w\",2,3]]");
        assert_not_applicable(&check_script(&twice));
    }
}
