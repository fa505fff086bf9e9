//! `set-full`: an element that was added to a set stays in it.
//!
//! Tracks each element across all reads, whereas `lost-writes` checks only the final reads.

use std::collections::BTreeMap;

use history::{EventRef, History, NONE, Op, Outcome};
use rustc_hash::FxHashMap;
use verdict::params::{self, Param, Takes};

use crate::collections::LOST_ELEMENT;
use crate::collections::elements::entry_mut;
use crate::collections::sets::{Removals, Sets, last_read_per_node};
use crate::registers::anomalies::STALE_READ;
use crate::registry::property::{Property, metrics};
use crate::ties::{self, CLOCK_ERROR, TIES, Ties};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Law, Reason, Situation,
    Subject, Violation, ViolationKind,
};
use analysis::fields::list_items;
use analysis::unknown::not_applicable;

const DUPLICATE_ELEMENT: ViolationKind =
    ViolationKind::new("duplicate-element", "Duplicate element");
const UNEXPECTED_ELEMENT: ViolationKind =
    ViolationKind::new("unexpected-element", "Unexpected element");

const READS: &[&str] = &["read", "final-read"];

/// The parameter that says whether a read may omit an element that a later read contains.
const STALE_READS: Param = Param {
    name: "stale_reads",
    takes: Takes::Word(&["allowed", "violation"]),
    default: "allowed",
    about: "whether a read may omit an element that is read later",
};

pub(crate) static SET_FULL: Property = Property {
    name: "set-full",
    aliases: &[],
    promise: "An element, once acknowledged or read, never disappears permanently (or temporarily, if \
     `stale_reads` is `violation`), and every node's final read has all acknowledged elements. \
     No read has a duplicate or an element that no client tried to add.",
    method: "\
An element is **known** once it is acknowledged or read. Suppose that a later read omits a known
element. The element is **stale** if another read, concurrent with that one or later, contains it.
Otherwise it is **lost**.

If the history names no nodes, the last `final-read` of each process counts. For histories that
remove elements, use [`lost-writes`](lost-writes.md).

The counts order elements by acknowledgement; all elements missing from an empty read are
`lost_postfix`.

Sources: Jepsen's `set-full` checker and NATS JetStream test.

### Example

Then the element 1, which was acknowledged and read, is missing from the last read, so it is lost.",
    declaration: Declaration::reading(Functions::Named(&[
        "add",
        "remove",
        "delete",
        "read",
        "final-read",
    ]))
    .needing(&[Situation::IsolatedRead]),
    params: &[
        STALE_READS,
        params::STARTS_EMPTY,
        params::FAILS,
        TIES,
        CLOCK_ERROR,
    ],
    counts: metrics! {
        number "acknowledged": "elements whose add was acknowledged",
        number "reads": "successful reads",
        number "stable": "elements that were read and not lost",
        number "stale": "stable elements that a read omitted",
        number "lost": "elements that disappeared",
        number "lost_on_a_node":
            "elements missing from a final read, but present in a concurrent or later read",
        number "never_read": "acknowledged elements with no subsequent read",
        number "recovered": "elements read whose add was never acknowledged",
        number "duplicated": "elements found more than once in one read",
        number "unexpected": "elements read that had not been added",
        ms "stale_for_max":
            "longest time from a stale element becoming known to the invocation of a read \
             that omits it",
        number "lost_prefix" per "node": "missing elements older than all present",
        number "lost_middle" per "node": "missing elements between those present",
        number "lost_postfix" per "node": "missing elements newer than all present",
    },
    evidence: &[Evidence::of(&["stable"], 1)],
    example: Example {
        history: "0-1 A add - 1 -> 1
            2-3 B read - null -> [1]
            4-5 B read - null -> [1]
            6-7 A add - 2 -> 2",
        change: ("5 B read - null -> [1]", "5 B read - null -> []"),
    },
    laws: &[Law::LongerButReads, Law::ByKey],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    ties::check(history, budget, check_sets)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    let of_kind = |kind: usize| {
        ties::check(history, budget, |history| {
            let found = first_anomaly_of_each_kind(history)
                .into_iter()
                .nth(kind)
                .flatten();
            found.unwrap_or_else(CheckResult::valid)
        })
    };
    (0..KINDS)
        .filter_map(|kind| of_kind(kind).counterexample)
        .collect()
}

const KINDS: usize = 4;

/// The first lost, stale, unexpected and duplicated element.
fn first_anomaly_of_each_kind(history: &History) -> [Option<CheckResult>; KINDS] {
    let mut sets = Sets::of(history);
    let reads = Reads::of(history, &mut sets);
    let mut found = SetFindings::default();
    found.check_elements(history, &sets, &reads);
    found.check_final_reads(&mut sets, &reads, Ties::of(&history.header));
    let stale = found
        .first_stale
        .filter(|_| STALE_READS.word(&history.header) == "violation");
    let explain = |first_invalid: &InvalidElement<'_>| first_invalid.explain(history);
    let mut first_invalid = [&reads.first_invalid, &reads.other_invalid]
        .into_iter()
        .flatten();
    [
        found
            .first_lost
            .map(|lost| lost.explain(history, &reads, true)),
        stale.map(|stale| stale.explain(history, &reads, false)),
        first_invalid
            .clone()
            .find(|element| !element.is_duplicate)
            .map(explain),
        first_invalid
            .find(|element| element.is_duplicate)
            .map(explain),
    ]
}

/// Checks all sets, taking the order of events as real-time order.
fn check_sets(history: &History) -> CheckResult {
    if !Removals::of(history).is_empty() {
        return not_applicable("the history removes elements; use `lost-writes`");
    }
    let mut sets = Sets::of(history);
    if sets.element_count() == 0 {
        return not_applicable("nothing was added");
    }
    let reads = Reads::of(history, &mut sets);
    let mut found = SetFindings::default();
    found.check_elements(history, &sets, &reads);
    let by_node = found.check_final_reads(&mut sets, &reads, Ties::of(&history.header));
    let is_strict = STALE_READS.word(&history.header) == "violation";
    let result = found.verdict(history, &reads, is_strict);
    let mut result = result
        .count("acknowledged", found.acknowledged)
        .count("reads", reads.all.len() as u64)
        .count("stable", found.stable)
        .count("stale", found.stale)
        .count("lost", found.lost)
        .count("lost_on_a_node", found.lost_on_a_node)
        .count("never_read", found.never_read)
        .count("recovered", found.recovered)
        .count("duplicated", reads.duplicated)
        .count("unexpected", reads.unexpected)
        .with(Count::ms("stale_for_max", words::ms(found.stale_max)));
    for (node, [prefix, middle, postfix]) in by_node {
        result = result
            .with(Count::number("lost_prefix", prefix).of(node))
            .with(Count::number("lost_middle", middle).of(node))
            .with(Count::number("lost_postfix", postfix).of(node));
    }
    result
}

/// The reads that contain one element.
#[derive(Clone, Copy)]
struct Presence {
    /// The event indices of the first and last completion of a read that contains the element.
    first: u32,
    last: u32,
    /// The number of consecutive reads at the end of the history that contain the element.
    tail: u32,
    /// The 1-based number of the most recently scanned read that contains the element.
    stamp: u32,
}

impl Default for Presence {
    fn default() -> Presence {
        Presence {
            first: NONE,
            last: 0,
            tail: 0,
            stamp: 0,
        }
    }
}

/// A duplicate or unexpected element in a read.
struct InvalidElement<'h> {
    read: EventRef<'h>,
    value: String,
    is_duplicate: bool,
}

/// The successful reads of all sets, and the elements that they contain.
struct Reads<'h> {
    all: Vec<Op<'h>>,
    /// The reads of each set, in order of invocation.
    of_set: FxHashMap<u32, Vec<u32>>,
    /// The reads that contain each element, by element number.
    seen: Vec<Presence>,
    duplicated: u64,
    unexpected: u64,
    first_invalid: Option<InvalidElement<'h>>,
    /// The first duplicate if `first_invalid` is an unexpected element, and vice versa.
    other_invalid: Option<InvalidElement<'h>>,
}

impl<'h> Reads<'h> {
    fn of(history: &'h History, sets: &mut Sets) -> Reads<'h> {
        let is_read = |op: &Op<'_>| {
            let is_list = op.output().is_some_and(|value| value.as_list().is_some());
            is_list && sets.elements(op.key_id().unwrap_or(NONE)).is_some()
        };
        let all: Vec<Op<'h>> = history
            .ops_of(READS)
            .filter(is_read)
            .filter(|op| !op.is_member_read())
            .collect();
        let mut reads = Reads {
            seen: vec![Presence::default(); sets.element_count()],
            of_set: FxHashMap::default(),
            duplicated: 0,
            unexpected: 0,
            first_invalid: None,
            other_invalid: None,
            all,
        };
        let fails = params::FAILS.word(&history.header) == "certain";
        for at in (0..reads.all.len()).rev() {
            let op = reads.all[at];
            let key = op.key_id().unwrap_or(NONE);
            let of_set = reads.of_set.entry(key).or_default();
            let later = of_set.len() as u32;
            of_set.push(at as u32);
            reads.record_read_elements(sets, op, later, at as u32 + 1, fails);
        }
        for of_set in reads.of_set.values_mut() {
            of_set.reverse();
        }
        reads
    }

    /// Records the elements of a read. `later` is the number of reads of the same set that began
    /// after it.
    fn record_read_elements(
        &mut self,
        sets: &mut Sets,
        op: Op<'h>,
        later: u32,
        stamp: u32,
        fails: bool,
    ) {
        let key = op.key_id().unwrap_or(NONE);
        let read = op.completion.unwrap_or(op.invoke);
        let answered = read.index() as u32;
        for item in list_items(op.output()) {
            let element = sets.intern(key, item);
            let seen = entry_mut(&mut self.seen, element);
            let is_duplicate = seen.stamp == stamp;
            if !is_duplicate {
                seen.first = seen.first.min(answered);
                seen.last = seen.last.max(answered);
                seen.tail += u32::from(seen.tail == later);
                seen.stamp = stamp;
            }
            let adds = &sets[element];
            let is_expected = match adds.best {
                None => false,
                Some(Outcome::Fail) if fails => false,
                Some(_) => adds.invoked < answered,
            };
            self.duplicated += u64::from(is_duplicate);
            self.unexpected += u64::from(!is_expected && !is_duplicate);
            if is_duplicate || !is_expected {
                if let Some(other) = self
                    .first_invalid
                    .take_if(|other| other.is_duplicate != is_duplicate)
                {
                    self.other_invalid = Some(other);
                }
                // Reads are scanned in reverse, so overwriting keeps the earliest.
                self.first_invalid = Some(InvalidElement {
                    read,
                    value: words::value(item),
                    is_duplicate,
                });
            }
        }
    }

    /// The last-invoked read of the set that omits the element.
    fn last_read_omitting(&self, key: u32, element: usize) -> Option<Op<'h>> {
        let of_set = self.of_set.get(&key)?;
        let tail = self.seen.get(element).map_or(0, |seen| seen.tail as usize);
        let index = of_set.len().checked_sub(tail + 1)?;
        Some(self.all[of_set[index] as usize])
    }
}

/// An element that a read should contain but omits.
#[derive(Clone, Copy)]
struct MissingElement<'h> {
    element: usize,
    /// The index of the event from which the element is known to be in the set.
    known: usize,
    read: Op<'h>,
}

#[derive(Default)]
struct SetFindings<'h> {
    acknowledged: u64,
    stable: u64,
    stale: u64,
    lost: u64,
    lost_on_a_node: u64,
    never_read: u64,
    recovered: u64,
    stale_max: u64,
    /// Whether each element is lost, by element number.
    is_lost: Vec<bool>,
    first_lost: Option<MissingElement<'h>>,
    first_stale: Option<MissingElement<'h>>,
}

/// Keeps the missing element with the earliest read, then the one that was known first.
fn keep_earliest_missing<'h>(first: &mut Option<MissingElement<'h>>, missing: MissingElement<'h>) {
    let order = |missing: &MissingElement<'_>| (missing.read.invoke.index(), missing.known);
    if first
        .as_ref()
        .is_none_or(|first| order(&missing) < order(first))
    {
        *first = Some(missing);
    }
}

impl<'h> SetFindings<'h> {
    fn check_elements(&mut self, history: &'h History, sets: &Sets, reads: &Reads<'h>) {
        for key in sets.keys() {
            for &element in sets.elements(key).unwrap_or(&[]) {
                self.check_element(history, sets, reads, key, element as usize);
            }
        }
    }

    fn check_element(
        &mut self,
        history: &'h History,
        sets: &Sets,
        reads: &Reads<'h>,
        key: u32,
        element: usize,
    ) {
        let acknowledged = sets[element].acknowledged;
        let seen = reads.seen.get(element).copied().unwrap_or_default();
        let known = acknowledged.min(seen.first);
        self.acknowledged += u64::from(acknowledged != NONE);
        self.recovered += u64::from(acknowledged == NONE && seen.first != NONE);
        if known == NONE {
            return;
        }
        let known = known as usize;
        let absent = reads.last_read_omitting(key, element);
        let Some(read) = absent.filter(|read| read.invoke.index() > known) else {
            match seen.first {
                NONE => self.never_read += 1,
                _ => self.stable += 1,
            }
            return;
        };
        let missing = MissingElement {
            element,
            known,
            read,
        };
        if seen.first == NONE || (seen.last as usize) < read.invoke.index() {
            self.lost += 1;
            *entry_mut(&mut self.is_lost, element) = true;
            keep_earliest_missing(&mut self.first_lost, missing);
        } else {
            self.stable += 1;
            self.stale += 1;
            let since = history.event(known).time();
            self.stale_max = self.stale_max.max(read.start().saturating_sub(since));
            keep_earliest_missing(&mut self.first_stale, missing);
        }
    }

    /// Counts the elements missing from each node's last final read: before, between and after the
    /// elements present.
    fn check_final_reads(
        &mut self,
        sets: &mut Sets,
        reads: &Reads<'h>,
        ties: Ties,
    ) -> BTreeMap<&'h str, [u64; 3]> {
        let mut last: BTreeMap<(Option<&str>, u32, u32), Op<'h>> = BTreeMap::new();
        let named = reads.all.iter().filter(|op| op.f() == "final-read");
        for op in last_read_per_node(named.copied().collect(), ties) {
            let key = op.key_id().unwrap_or(NONE);
            if op.node().is_some() {
                last.insert((op.node(), NONE, key), op);
            } else {
                // Other tools bind each process to one node, which they do not record.
                last.insert((None, op.process_id(), key), op);
            }
        }
        let mut by_node: BTreeMap<&str, [u64; 3]> = BTreeMap::new();
        let mut present: Vec<u32> = Vec::new();
        let mut is_missing: Vec<bool> = Vec::new();
        for (number, ((node, _, key), read)) in (1u32..).zip(last) {
            for item in list_items(read.output()) {
                *entry_mut(&mut present, sets.intern(key, item)) = number;
            }
            let invoked = read.invoke.index();
            let mut due: Vec<(u32, u32)> = Vec::new();
            for &element in sets.elements(key).unwrap_or(&[]) {
                let acknowledged = sets[element as usize].acknowledged;
                if (acknowledged as usize) < invoked {
                    due.push((acknowledged, element));
                }
            }
            due.sort_unstable();
            let is_present = |element: u32| present.get(element as usize) == Some(&number);
            let first = due.iter().position(|&(_, element)| is_present(element));
            let end = due.iter().rposition(|&(_, element)| is_present(element));
            let mut unnamed = [0; 3];
            let parts = node.map_or(&mut unnamed, |node| by_node.entry(node).or_default());
            for (index, &(known, element)) in due.iter().enumerate() {
                if is_present(element) {
                    continue;
                }
                let part = match (first, end) {
                    (Some(first), _) if index < first => 0,
                    (_, Some(end)) if index < end => 1,
                    _ => 2,
                };
                parts[part] += 1;
                let missing = MissingElement {
                    element: element as usize,
                    known: known as usize,
                    read,
                };
                keep_earliest_missing(&mut self.first_lost, missing);
                *entry_mut(&mut is_missing, element as usize) = true;
            }
        }
        let missing = is_missing.iter().enumerate().filter(|&(_, &is)| is);
        let on_a_node =
            missing.filter(|&(element, _)| !self.is_lost.get(element).is_some_and(|&is| is));
        self.lost_on_a_node = on_a_node.count() as u64;
        by_node
    }

    fn verdict(&self, history: &History, reads: &Reads<'h>, is_strict: bool) -> CheckResult {
        if let Some(missing) = &self.first_lost {
            return missing.explain(history, reads, true);
        }
        if let Some(invalid) = &reads.first_invalid {
            return invalid.explain(history);
        }
        if let Some(missing) = self.first_stale.as_ref().filter(|_| is_strict) {
            return missing.explain(history, reads, false);
        }
        if self.stable == 0 {
            let why = "no read returned an added element";
            return CheckResult::unknown(Reason::Coverage(why.to_owned()));
        }
        CheckResult::valid()
    }
}

impl InvalidElement<'_> {
    fn explain(&self, history: &History) -> CheckResult {
        let mut story = Story::default();
        let (who, value) = (words::who(self.read), &self.value);
        let (kind, what) = if self.is_duplicate {
            (DUPLICATE_ELEMENT, format!("{value} twice"))
        } else {
            (
                UNEXPECTED_ELEMENT,
                format!("{value}, which had not been added"),
            )
        };
        story.add(self.read, format!("the read by {who} has {what}"));
        story.add_faults(history, 0..self.read.index());
        let summary = format!("{kind}: the read by {who} has {what}");
        CheckResult::invalid(story.violation(kind, Subject::Value(value.clone()), summary))
    }
}

impl MissingElement<'_> {
    fn explain(&self, history: &History, reads: &Reads<'_>, is_lost: bool) -> CheckResult {
        let mut story = Story::default();
        let known = history.event(self.known);
        let response = self.read.completion.unwrap_or(self.read.invoke);
        let (who, reader) = (words::who(known), words::who(response));
        let value = if known.f() == "add" {
            let invoked = known.partner().unwrap_or(known);
            let value = words::value(invoked.value());
            story.add(invoked, format!("{who} invokes add {value}"));
            story.add(known, format!("the add is acknowledged to {who}"));
            value
        } else {
            let value = self.format_value(history);
            story.add(known, format!("the read by {who} has {value}"));
            value
        };
        let seen = reads.seen.get(self.element).copied().unwrap_or_default();
        if seen.first != NONE {
            let last = history.event(seen.last as usize);
            let reader = words::who(last);
            story.add(last, format!("the last read that has {value}, by {reader}"));
        }
        let on = self
            .read
            .node()
            .map_or_else(String::new, |node| format!(" on {node}"));
        let lacks = format!("the read by {reader}{on} lacks {value}");
        story.add(self.read.invoke, format!("{reader} invokes a read{on}"));
        story.add(response, lacks);
        story.add_faults_within(history);
        let how = match known.f() {
            "add" => format!("the add of {value} was acknowledged to {who}"),
            _ => format!("element {value} was read by {who}"),
        };
        let kind = if is_lost { LOST_ELEMENT } else { STALE_READ };
        let summary = format!("{kind}: {how} and is missing from the later read by {reader}{on}");
        CheckResult::invalid(story.violation(kind, Subject::Value(value), summary))
    }

    /// The formatted value of an element whose add was never acknowledged.
    fn format_value(&self, history: &History) -> String {
        let mut sets = Sets::of(history);
        let adds = history.ops_of(&["add"]);
        let mut adds =
            adds.filter(|op| sets.intern(op.key_id().unwrap_or(NONE), op.input()) == self.element);
        let add = adds.next();
        add.map_or_else(String::new, |op| words::value(op.input()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        SET_FULL.check(&script::history("set", text), &Budget::unlimited())
    }

    const GOOD: &str = r#"
        0-1 A add - 1 -> 1
        2-3 A add - 2 -> info timeout
        4-5 B read - null -> [1]
        6-7 B read - null -> [2,1]
        8-9 A add - 3 -> 3"#;

    #[test]
    fn an_element_that_disappears_is_reported() {
        let good = check_script(GOOD);
        assert_valid(&good);
        for (name, number) in [
            ("stable", 2),
            ("never_read", 1),
            ("recovered", 1),
            ("stale", 0),
        ] {
            assert_eq!(good.counted(name), Some(number), "{name}");
        }
        let bad = check_script(&format!("{GOOD}\n10-11 C read - null -> [3,1]"));
        assert_eq!(bad.counted("lost"), Some(1));
        assert_eq!(
            violation_summary(&bad),
            "Lost element: element 2 was read by B and is missing from the later read by C"
        );
        // The concurrent read that omits the element may have taken effect first.
        assert_valid(&check_script(&format!("{GOOD}\n6-11 C read - null -> [1]")));
    }

    #[test]
    fn a_stale_read_is_reported_where_none_is_allowed() {
        let stale = GOOD.replace("-> [1]\n", "-> []\n");
        let found = check_script(&stale);
        assert_valid(&found);
        assert_eq!(found.counted("stale"), Some(1));
        assert_eq!(found.counted("stale_for_max"), Some(3));
        let strict = check_script(&format!("param stale_reads \"violation\"\n{stale}"));
        assert_eq!(
            violation_summary(&strict),
            "Stale read: the add of 1 was acknowledged to A and is missing from the later read by B"
        );
    }

    #[test]
    fn duplicate_and_unexpected_elements_are_reported() {
        for (items, count) in [
            ("[2,1,2]", "duplicated"),
            ("[2,1,9]", "unexpected"),
            ("[2,1,3]", "unexpected"),
        ] {
            let bad = check_script(&GOOD.replace("[2,1]", items));
            assert_eq!(bad.verdict, Verdict::Invalid, "{items}");
            assert_eq!(bad.counted(count), Some(1), "{items}");
        }
        let failed = GOOD.replace("info timeout", "fail full");
        assert_invalid(&check_script(&failed));
        assert_valid(&check_script(&format!(
            "param fails \"uncertain\"\n{failed}"
        )));
    }

    #[test]
    fn missing_elements_are_classified_per_node() {
        let text = r#"
            0-1 A add - 1 -> 1
            2-3 A add - 2 -> 2
            4-5 A add - 3 -> 3
            6-7 A add - 4 -> 4
            8-9 R final-read - null -> [2,4] @n1
            8-9 S final-read - null -> [1] @n2
            10-11 R final-read - null -> [1,2,3,4] @n3"#;
        let found = check_script(text);
        assert_invalid(&found);
        assert_eq!(found.counted("lost"), Some(0));
        assert_eq!(found.counted("lost_on_a_node"), Some(4));
        for (name, node, number) in [
            ("lost_prefix", "n1", 1),
            ("lost_middle", "n1", 1),
            ("lost_postfix", "n1", 0),
            ("lost_postfix", "n2", 3),
            ("lost_postfix", "n3", 0),
        ] {
            assert_eq!(found.counted_of(node, name), Some(number), "{name} {node}");
        }
    }
}
