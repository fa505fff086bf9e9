//! `lost-writes`: acknowledged writes appear in the final reads.
//!
//! Applies to sets (`add`) and registers (`write`, `cas`). `convergence` checks whether the nodes
//! agree with each other.

use std::collections::hash_map::Entry;

use history::{EventRef, History, NONE, Op, Outcome, ValueRef};
use rustc_hash::{FxHashMap, FxHashSet};
use verdict::params;

use crate::collections::elements::{self, event_index};
use crate::collections::sets::{Removals, Sets, last_read_per_node};
use crate::ident::Ident;
use crate::impact::Losses;
use crate::recovery;
use crate::registers::anomalies::LOST_WRITE;
use crate::registry::property::{Property, metrics};
use crate::ties::{self, CLOCK_ERROR, TIES, Ties};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Situation,
    Subject, Violation, ViolationKind,
};
use analysis::membership::undisturbed_member_reads;
use analysis::unknown::not_applicable;
use liveness::final_reads::require_confirmation;

const UNWRITTEN_VALUE: ViolationKind = ViolationKind::new("final-read", "Final read");

pub(crate) static LOST_WRITES: Property = Property {
    name: "lost-writes",
    aliases: &["set"],
    promise: "Each node's last final read contains every write acknowledged before it began, and no \
     unwritten value.",
    method: "\
Only the last `final-read` of each node counts, because the node may have been catching up until
then.

A final read of a set need not contain an element that a client may have removed. It must not
contain one whose `add` failed, unless `fails` is `uncertain` or the history is imported, since
other tools use `fail` less strictly.

In a history without `final-read`, the last `read` of each set counts. A server that leaves the
cluster is read beforehand, repeatedly if it lags, and must finally return every element
acknowledged before the first such read.

A register must not return a value if another successful write lies entirely between that value's
write and the final read.

Sources: Jepsen's set test, SlateDB issue 352 and HashiCorp Vault issue 23013.

### Example

Then the final read of n1 lacks the element 2, whose `add` was acknowledged.",
    declaration: Declaration::reading(Functions::Named(&[
        "add",
        "remove",
        "delete",
        "write",
        "cas",
        "read",
        "final-read",
        "contains",
    ]))
    .needing(&[Situation::CaughtUp]),
    params: &[
        params::INITIAL,
        params::STARTS_EMPTY,
        params::NIL_READS,
        params::FAILS,
        TIES,
        CLOCK_ERROR,
    ],
    counts: metrics! {
        number "acknowledged": "writes that were acknowledged",
        number "final_reads": "successful final reads",
        number "lost":
            "acknowledged writes missing from every later final read (for registers, from \
             any)",
        number "lost_on_a_node": "acknowledged set elements missing from only some final reads",
        number "unexpected": "values read but never written",
        number "recovered": "elements found whose add was never acknowledged",
        number "failed_but_present": "elements found whose add was reported as failed",
        number "duplicates": "elements found more than once in one read",
    },
    evidence: &[
        Evidence::of(&["acknowledged"], 1),
        Evidence::of(&["final_reads"], 1),
    ],
    example: Example {
        history: "0-1 A add - 1 -> 1
            2-3 B add - 2 -> 2
            4-5 C final-read - null -> [1,2] @n1",
        change: ("[1,2]", "[1]"),
    },
    laws: &[Law::LongerButReads],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    let checked = ties::check(history, budget, |history| check_anomalies(history, None));
    match checked.counted("unexpected") {
        Some(0) => require_confirmation(history, checked),
        _ => checked,
    }
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    let find = |kind| {
        ties::check(history, budget, |history| {
            check_anomalies(history, Some(kind))
        })
    };
    let kinds = [Anomaly::Lost, Anomaly::Unexpected].into_iter();
    kinds.filter_map(|kind| find(kind).counterexample).collect()
}

/// The elements that every final read lacks; `None` if no set was read, or their loss is not certain.
/// A register cannot show how many writes it lost, because later ones overwrite them.
pub(crate) fn lost_elements(history: &History) -> Option<Losses> {
    history.functions().find(|&f| f == "add")?;
    let reads = final_reads(history).into_iter();
    let sets = reads.filter(|read| read.output().is_some_and(|it| it.as_list().is_some()));
    let due = Vec::from_iter(sets.map(|read| (read, read.invoke.index())));
    due.first()?;
    let mut found = LossFindings::default();
    check_sets(history, &due, &mut found);
    let is_certain = found.lost == 0
        || check(history, &Budget::unlimited())
            .counterexample
            .is_some();
    is_certain.then(|| Losses {
        checked: history.ops_of(&["add"]).filter(|op| op.is_ok()).count() as u64,
        count: found.lost,
        replies: found.lost_replies,
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Anomaly {
    Lost,
    Unexpected,
}

/// Checks for `only` one kind of anomaly or for both, taking the order of events as real-time
/// order.
fn check_anomalies(history: &History, only: Option<Anomaly>) -> CheckResult {
    let mut found = LossFindings {
        only,
        ..LossFindings::default()
    };
    let acknowledged = history
        .ops_of(&["add", "write", "cas"])
        .filter(|op| op.is_ok())
        .count();
    let tried = history.ops_of(&["add", "write", "cas"]).next().is_some();
    if !tried {
        return not_applicable("nothing was written");
    }
    let reads = final_reads(history);
    if reads.is_empty() {
        return CheckResult::unknown(Reason::Coverage("there is no final read".to_owned()))
            .count("acknowledged", acknowledged as u64)
            .count("final_reads", 0);
    }
    let due = reads.iter().map(|&read| (read, read.invoke.index()));
    check_sets(
        history,
        &departing_member_reads(history)
            .chain(due)
            .collect::<Vec<_>>(),
        &mut found,
    );
    check_registers(history, &reads, &mut found);
    let result = match &found.first {
        None => CheckResult::valid(),
        // A write that another node has may still be replicating.
        Some(loss) if found.lost == 0 && (found.unexpected == 0 || only == Some(Anomaly::Lost)) => {
            recovery::downgrade_if_nodes_lagged(history, explain_anomaly(history, loss, &reads))
        }
        Some(loss) => explain_anomaly(history, loss, &reads),
    };
    result
        .count("acknowledged", acknowledged as u64)
        .count("final_reads", reads.len() as u64)
        .count("lost", found.lost)
        .count("lost_on_a_node", found.lost_on_a_node)
        .count("unexpected", found.unexpected)
        .count("recovered", found.recovered)
        .count("failed_but_present", found.failed_but_present)
        .count("duplicates", found.duplicates)
}

/// Each removed server's last read, with the event index up to which it must have replicated.
fn departing_member_reads(history: &History) -> impl Iterator<Item = (Op<'_>, usize)> {
    let members = undisturbed_member_reads(history).into_iter();
    members.filter_map(|member| {
        let read = member.ops().last()?;
        (read.f() == "final-read" && read.is_ok()).then_some((read, member.begin.index()))
    })
}

/// The successful final reads. Without any `final-read`, as in Jepsen's histories, the last `read`
/// of each set is used, unless it is tied with another.
fn final_reads(history: &History) -> Vec<Op<'_>> {
    let ties = Ties::of(&history.header);
    let named: Vec<Op<'_>> = history
        .ops_of(&["final-read"])
        .filter(|op| !op.is_member_read())
        .collect();
    if !named.is_empty() {
        let is_uninformative = |op: &Op<'_>| {
            let nil_is_unknown = params::NIL_READS.word(&history.header) == "unknown";
            nil_is_unknown && op.output().is_some_and(ValueRef::is_null)
        };
        let answered = named.into_iter().filter(|op| op.is_ok());
        return last_read_per_node(answered.filter(|op| !is_uninformative(op)).collect(), ties);
    }
    let adds = history.ops_of(&["add"]);
    let mut last: FxHashMap<Option<u32>, Option<Op<'_>>> =
        adds.map(|op| (op.key_id(), None)).collect();
    let mut left = last.len();
    let is_list = |op: &Op<'_>| op.output().is_some_and(|value| value.as_list().is_some());
    for op in history.ops_of(&["read"]).rev().filter(is_list) {
        if let Entry::Occupied(mut known) = last.entry(op.key_id()) {
            match *known.get() {
                None => {
                    known.insert(Some(op));
                    left -= 1;
                }
                Some(later) if ties.begin(later.invoke) <= ties.end(op.invoke) => {
                    known.remove();
                }
                Some(_) => {}
            }
        }
        if left == 0 && ties == Ties::Ordered {
            break;
        }
    }
    let mut last: Vec<Op<'_>> = last.into_values().flatten().collect();
    last.sort_unstable_by_key(|op| op.invoke.index());
    last
}

/// A read that omits an acknowledged write, or returns an unwritten value.
struct Loss<'h> {
    read: EventRef<'h>,
    /// The acknowledgement of the missing write; `None` for an unexpected value.
    write: Option<EventRef<'h>>,
    /// The missing or unexpected value.
    value: ValueRef<'h>,
    /// The value that a register returned instead.
    instead: Option<ValueRef<'h>>,
}

#[derive(Default)]
struct LossFindings<'h> {
    only: Option<Anomaly>,
    /// The anomaly to report: the one with the earliest read, then the earliest write.
    first: Option<Loss<'h>>,
    lost: u64,
    /// The index of the event that acknowledged each lost element of a set.
    lost_replies: Vec<usize>,
    lost_on_a_node: u64,
    unexpected: u64,
    recovered: u64,
    failed_but_present: u64,
    duplicates: u64,
}

impl<'h> LossFindings<'h> {
    fn keep_earliest_loss(&mut self, loss: Loss<'h>) {
        let kind = loss.write.map_or(Anomaly::Unexpected, |_| Anomaly::Lost);
        if self.only.is_some_and(|only| only != kind) {
            return;
        }
        let order = |loss: &Loss<'h>| (loss.read.index(), loss.write.map(EventRef::index));
        if self
            .first
            .as_ref()
            .is_none_or(|first| order(&loss) < order(first))
        {
            self.first = Some(loss);
        }
    }
}

/// Checks that each read contains the elements acknowledged before the event index that it is
/// paired with.
fn check_sets<'h>(history: &'h History, reads: &[(Op<'h>, usize)], found: &mut LossFindings<'h>) {
    let mut sets = Sets::of(history);
    let removals = Removals::of(history);
    let header = &history.header;
    let failures_are_certain = header.is_of_run() && params::FAILS.word(header) == "certain";
    // For each element: the numbers of reads that omit it and that should contain it, and the
    // 1-based index of the last read that contains it.
    let mut missing: Vec<(u32, u32)> = vec![(0, 0); sets.element_count()];
    let mut seen: Vec<u32> = vec![0; sets.element_count()];
    for (number, &(read, marker)) in (1u32..).zip(reads) {
        let key = read.key_id().unwrap_or(NONE);
        let items = read.output().and_then(ValueRef::as_list);
        let Some(items) = items.filter(|_| sets.elements(key).is_some()) else {
            continue;
        };
        let response = read.completion.unwrap_or(read.invoke);
        for item in items {
            let element = sets.intern(key, item);
            let best = sets[element].best;
            found.failed_but_present += u64::from(best == Some(Outcome::Fail));
            match best.filter(|&best| best != Outcome::Fail || !failures_are_certain) {
                None => {
                    found.unexpected += 1;
                    found.keep_earliest_loss(Loss {
                        read: response,
                        write: None,
                        value: item,
                        instead: None,
                    });
                }
                Some(Outcome::Info) => found.recovered += 1,
                Some(Outcome::Ok | Outcome::Fail) => {}
            }
            let last = elements::entry_mut(&mut seen, element);
            found.duplicates += u64::from(*last == number);
            *last = number;
        }
        for &element in sets.elements(key).unwrap_or(&[]) {
            let element = element as usize;
            let acknowledged = sets[element].acknowledged as usize;
            if acknowledged > marker {
                continue;
            }
            let write = history.event(acknowledged);
            let value = write.partner().unwrap_or(write).value();
            if seen[element] != number && removals.may_be_absent(key, value, read) {
                continue;
            }
            missing[element].1 += 1;
            if seen[element] != number {
                missing[element].0 += 1;
                found.keep_earliest_loss(Loss {
                    read: response,
                    write: Some(write),
                    value,
                    instead: None,
                });
            }
        }
    }
    for (element, (missing, due)) in missing.into_iter().enumerate() {
        if missing > 0 && missing == due {
            found.lost += 1;
            found.lost_replies.push(sets[element].acknowledged as usize);
        }
        found.lost_on_a_node += u64::from(missing > 0 && missing < due);
    }
}

/// The writes of one register.
#[derive(Default, Clone)]
struct Writes {
    /// Whether any write was invoked.
    any: bool,
    /// For each value in a final read, the invocations that may have written it, in order, each
    /// with the running maximum of the acknowledgement indices.
    producers: FxHashMap<Ident, Vec<(u32, u32)>>,
    /// The acknowledgement indices of successful writes, in order, each with the running maximum of
    /// the invocation indices.
    acknowledged: Vec<(u32, u32)>,
}

/// The writes of each register, indexed by [`elements::key_index`].
fn writes_by_register(history: &History, reads: &[Op<'_>]) -> Vec<Writes> {
    let fail_is_certain = params::FAILS.word(&history.header) == "certain";
    let writes = || {
        let ops = history.ops_of(&["write", "cas"]);
        let ops = ops.filter(|op| op.outcome() != Outcome::Fail || !fail_is_certain);
        ops.filter_map(|op| Some((op, written_value(op)?)))
    };
    let mut registers: Vec<Writes> = Vec::new();
    for op in history.ops_of(&["write", "cas"]) {
        elements::entry_mut(&mut registers, elements::key_index(op.key_id())).any = true;
    }
    let is_written = |key| {
        let writes = registers.get(elements::key_index(key));
        writes.is_some_and(|writes| writes.any)
    };
    let mut are_read: FxHashSet<Ident> = FxHashSet::default();
    for read in reads {
        let Some(response) = read.output() else {
            continue;
        };
        if let Some(values) = response.as_map().filter(|_| read.key_id().is_none()) {
            are_read.extend(values.map(|(_, value)| Ident::of(value)));
        } else if is_written(read.key_id()) {
            are_read.insert(Ident::of(response));
        }
    }
    for (op, value) in writes() {
        let writes = &mut registers[elements::key_index(op.key_id())];
        let invoked = event_index(op.invoke);
        let answered = op
            .completion
            .filter(|_| op.is_ok())
            .map_or(NONE, event_index);
        let value = Ident::of(value);
        if are_read.contains(&value) {
            let writers = writes.producers.entry(value).or_default();
            let last = writers.last().map_or(0, |&(_, last)| last);
            writers.push((invoked, answered.max(last)));
        }
        if op.is_ok() {
            writes.acknowledged.push((answered, invoked));
        }
    }
    for writes in &mut registers {
        writes.acknowledged.sort_unstable();
        let mut latest = 0;
        for (_, invoked) in &mut writes.acknowledged {
            latest = latest.max(*invoked);
            *invoked = latest;
        }
    }
    registers
}

/// The new value of a `write` or `cas`.
fn written_value(op: Op<'_>) -> Option<ValueRef<'_>> {
    if op.f() == "write" {
        return Some(op.input());
    }
    op.input().as_list()?.nth(1)
}

fn check_registers<'h>(history: &'h History, reads: &[Op<'h>], found: &mut LossFindings<'h>) {
    let registers = writes_by_register(history, reads);
    let nil_is_unknown = params::NIL_READS.word(&history.header) == "unknown";
    let mut lost: FxHashSet<u32> = FxHashSet::default();
    let mut check = |key: Option<u32>, read: Op<'h>, value: ValueRef<'h>| {
        let writes = registers.get(elements::key_index(key));
        let writes = writes.filter(|_| !(nil_is_unknown && value.is_null()));
        if let Some(writes) = writes.filter(|writes| writes.any) {
            check_final_register_read(history, writes, read, value, found, &mut lost);
        }
    };
    for &read in reads {
        let Some(response) = read.output() else {
            continue;
        };
        if response.as_map().is_some() && read.key_id().is_none() {
            for key in 0..history.key_count() as u32 {
                let name = words::value(history.key_value(key));
                if let Some(value) = response.get(&name) {
                    check(Some(key), read, value);
                }
            }
        } else {
            check(read.key_id(), read, response);
        }
    }
    found.lost += lost.len() as u64;
}

fn check_final_register_read<'h>(
    history: &'h History,
    writes: &Writes,
    read: Op<'h>,
    value: ValueRef<'h>,
    found: &mut LossFindings<'h>,
    lost: &mut FxHashSet<u32>,
) {
    let response = read.completion.unwrap_or(read.invoke);
    let is_initial = match history.header.params.get("initial") {
        None => value.is_null(),
        Some(initial) => value.to_json() == *initial,
    };
    let writers = writes.producers.get(&Ident::of(value));
    let produced = writers.and_then(|writers| {
        let before = writers.partition_point(|&(invoked, _)| invoked < event_index(response));
        Some(writers[before.checked_sub(1)?].1)
    });
    let Some(last_produced) = produced.or(is_initial.then_some(0)) else {
        found.unexpected += 1;
        found.keep_earliest_loss(Loss {
            read: response,
            write: None,
            value,
            instead: None,
        });
        return;
    };
    let before = writes
        .acknowledged
        .partition_point(|&(answered, _)| answered < event_index(read.invoke));
    let overwritten = before.checked_sub(1).map(|at| writes.acknowledged[at].1);
    let never_written = produced.is_none();
    if let Some(invoked) = overwritten
        && (never_written || invoked > last_produced)
    {
        let write = history.event(invoked as usize).op();
        lost.insert(invoked);
        found.keep_earliest_loss(Loss {
            read: response,
            write: write.completion,
            value: written_value(write).unwrap_or(write.input()),
            instead: Some(value),
        });
    }
}

/// The nodes whose final read shows a loss, and those whose read differs.
fn nodes_by_loss<'h>(loss: &Loss<'h>, write: EventRef<'h>, reads: &[Op<'h>]) -> [Vec<&'h str>; 2] {
    let shown = loss.read.partner().unwrap_or(loss.read).op();
    let mut nodes = [Vec::from_iter(loss.read.node()), Vec::new()];
    for read in reads {
        if let (Some(node), Some(output)) = (read.node(), read.output())
            && Some(node) != loss.read.node()
            && read.key_id() == shown.key_id()
            && read.invoke.index() > write.index()
        {
            let differs = match output.as_list().filter(|_| loss.instead.is_none()) {
                Some(mut items) => items.any(|item| Ident::of(item) == Ident::of(loss.value)),
                None => output.to_json() != loss.read.value().to_json(),
            };
            nodes[usize::from(differs)].push(node);
        }
    }
    nodes.map(|mut names| {
        names.sort_unstable();
        names.dedup();
        names
    })
}

fn explain_anomaly<'h>(history: &History, loss: &Loss<'h>, reads: &[Op<'h>]) -> CheckResult {
    let mut story = Story::default();
    let on = loss
        .read
        .node()
        .map_or_else(String::new, |node| format!(" on {node}"));
    let value = words::value(loss.value);
    let Some(write) = loss.write else {
        story.add(loss.read, format!("the final read{on} returns {value}"));
        let mut adds = history.ops_of(&["add"]);
        let failed = adds.find(|add| {
            add.key_id() == loss.read.key_id() && Ident::of(add.input()) == Ident::of(loss.value)
        });
        let why = match failed.and_then(|add| add.completion) {
            Some(refusal) => {
                story.add(refusal, format!("the add of {value} is reported as failed"));
                "although its add failed"
            }
            None => "which nobody wrote",
        };
        let summary = format!("{UNWRITTEN_VALUE}{on} returned {value}, {why}");
        return CheckResult::invalid(story.violation(
            UNWRITTEN_VALUE,
            Subject::Value(value),
            summary,
        ));
    };
    let who = words::who(write);
    if let Some(invoked) = write.partner() {
        story.add(invoked, format!("{who} invokes {} {value}", invoked.f()));
    }
    story.add(write, format!("it is acknowledged to {who}"));
    let [alike, differing] = nodes_by_loss(loss, write, reads);
    // The summary gains only names, because a search recognizes a violation by its words.
    let on_all = match &alike[..] {
        [] | [_] => on.clone(),
        [others @ .., last] => format!(" on {} and {last}", others.join(", ")),
    };
    let extent = match (alike.len(), &differing[..]) {
        (0 | 1, []) => String::new(),
        (_, []) => ", as on every server that was read".to_owned(),
        (_, others) => format!(", unlike on {}", others.join(", ")),
    };
    let (note, summary) = match loss.instead.map(words::value) {
        Some(instead) => (
            format!("the final read{on} returns {instead}"),
            format!(
                "{LOST_WRITE}: the write of {value} was acknowledged to {who}, and the final read{on_all} returned the older {instead}"
            ),
        ),
        None => (
            format!("the final read{on} lacks {value}"),
            format!(
                "{LOST_WRITE}: the write of {value} was acknowledged to {who} and is missing from the final read{on_all}"
            ),
        ),
    };
    story.add(loss.read, note + &extent);
    story.add_faults(history, 0..write.index());
    CheckResult::invalid(story.violation(LOST_WRITE, Subject::Value(value), summary))
}

#[cfg(test)]
mod tests;
