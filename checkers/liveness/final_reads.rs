//! Final reads that are refused, or that lack data which may still arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;

use history::{Access, History, Op, Operations, Outcome, ValueRef};
use rustc_hash::{FxBuildHasher, FxHashSet};

use crate::cluster::final_state;
use crate::readiness::rounds;
use crate::suspicion::{Experiment, Suspicion, Symptom, story_of};
use analysis::error_codes::{error_code, has_own_code, is_answered, is_unexplained_refusal};
use analysis::host;
use analysis::host_problems::{workload_end_time, workload_stop_event};
use analysis::log_operations::{LogOp, polled_messages, sends_and_polls};
use analysis::unread_keys::stored_keys;
use verdict::ident::Ident;
use verdict::words::{self, Story};
use verdict::{CheckResult, Subject, Verdict};

/// The functions that return a server's whole state.
const STATE_READS: &[&str] = &["final-read", "read"];

/// The operations that were sent after the workload had stopped.
fn final_ops(history: &History) -> impl Iterator<Item = Op<'_>> {
    let stop = workload_stop_event(history).map_or(usize::MAX, |event| event.index());
    (history.ops()).filter(move |op| op.invoke.index() > stop && !op.is_member_read())
}

/// The final reads that no server has answered.
pub fn refused_final_reads(history: &History) -> Vec<Suspicion> {
    let (Some(experiment), Some(declared)) =
        (Experiment::of(history), Operations::of(&history.header))
    else {
        return Vec::new();
    };
    let mut by_key: BTreeMap<_, Vec<Op<'_>>> = BTreeMap::new();
    for op in final_ops(history) {
        if (declared.functions.get(op.f())).is_some_and(|one| one.access == Access::Read) {
            by_key.entry((op.f(), op.key_id())).or_default().push(op);
        }
    }
    let answered = by_key.iter().filter(|(_, ops)| ops.iter().any(is_answered));
    let working = BTreeSet::from_iter(answered.map(|((f, _), _)| *f));
    by_key.retain(|_, ops| !ops.iter().any(is_answered));
    let is_ready = || rounds(history).last().is_some_and(|last| last.1.is_empty());
    if by_key.is_empty() || !is_ready() || !final_state(history, history.end()).must_be_readable {
        return Vec::new();
    }
    let stored = stored_keys(history, &declared);
    let suspect = |ops: Vec<Op<'_>>| {
        // Any other error may be the client's, mean that the key is absent, or be that of a read too
        // large for its timeout.
        let is_refused = |op: &&Op<'_>| {
            op.outcome() == Outcome::Fail && error_code(op) == Some("unavailable")
                || has_own_code(op)
                    && working.contains(op.f())
                    && (!is_unexplained_refusal(op) || stored.contains(&op.key_id()))
        };
        let (first, last) = (ops.iter().find(is_refused)?, ops.iter().rfind(is_refused)?);
        let description = format!(
            "{}{} was refused for {} after recovery ({})",
            last.f(),
            words::on_key(history, last.key_id().unwrap_or(history::NONE)),
            words::span(last.start().saturating_sub(first.start())),
            last.error()?
        );
        let story = story_of([
            (first.completion?, "the first refusal by a ready cluster"),
            (last.completion?, "the last refusal"),
        ]);
        let runnable_ns = experiment.runnable.between(first.start(), last.start());
        let subject = Subject::Function(last.f().to_owned());
        let suspicion = Suspicion::new(Symptom::Failing, subject, description);
        let is_current = ops
            .iter()
            .rev()
            .take(ops.len().div_ceil(2))
            .any(|op| is_refused(&op));
        is_current
            .then(|| experiment.decide(suspicion, runnable_ns, experiment.bounds.stuck_ns, story))
    };
    by_key.into_values().filter_map(suspect).collect()
}

/// The suspicion that the data which a checker misses in the final reads will never arrive. The bound
/// restarts whenever a server gives an answer that it has not given before.
pub fn missing_data(history: &History) -> Option<Suspicion> {
    let experiment = Experiment::of(history)?;
    let mut changed_ns = final_ops(history).next()?.start();
    let (mut seen, mut latest) = (FxHashSet::default(), BTreeMap::new());
    for read in final_ops(history).filter(|op| STATE_READS.contains(&op.f())) {
        let (Some(output), Some(end)) = (read.output(), read.end()) else {
            continue;
        };
        let (source, digest) = ((read.f(), read.key_id(), read.node()), digest_of(output));
        if seen.insert((source, digest)) {
            changed_ns = changed_ns.max(end);
        }
        latest.insert(source, (digest, read));
    }
    let (advanced_ns, has_short_log) = log_replay_progress(history);
    changed_ns = changed_ns.max(advanced_ns);
    let answers = latest
        .iter()
        .map(|(&(f, key, _), &(digest, _))| (f, key, digest));
    let keys = latest.keys().map(|&(f, key, _)| (f, key));
    let differs = BTreeSet::from_iter(answers).len() > BTreeSet::from_iter(keys).len();
    let mut reads = Vec::from_iter(latest.values().map(|&(_, read)| read));
    reads.sort_by_key(|read| read.key_id());
    let is_behind = differs && !reads.chunks(1).any(|read| has_hole(history, read));
    // Servers that accept writes independently get them in any order.
    let mut by_key = reads.chunk_by(|a, b| a.key_id() == b.key_id());
    let (symptom, bound_ns) = match experiment.bounds.spread_ns {
        _ if is_behind || has_short_log => (Symptom::Behind, experiment.bounds.stuck_ns),
        Some(ns) if differs && !by_key.any(|all| has_hole(history, all)) => (Symptom::Behind, ns),
        _ => {
            let has_skipped = |read: &Op<'_>| has_hole(history, std::slice::from_ref(read));
            let is_skipped = !differs && reads.iter().any(has_skipped);
            let own_ns = experiment.bounds.skipped_ns.filter(|_| is_skipped);
            (
                Symptom::MissingData,
                own_ns.unwrap_or(experiment.bounds.settle_ns),
            )
        }
    };
    let until_ns = final_ops(history).last()?.start();
    let unchanged = words::span(until_ns.saturating_sub(changed_ns));
    let description = format!("the final reads had not changed for {unchanged}");
    let runnable_ns = experiment.runnable.between(changed_ns, until_ns);
    let suspicion = Suspicion::new(symptom, Subject::System, description);
    Some(experiment.decide(suspicion, runnable_ns, bound_ns, Story::default()))
}

/// When a server last came closer to the workload's last message in a log, and whether one has yet to
/// reach it. The markers that each round of final reads appends are no progress.
fn log_replay_progress(history: &History) -> (u64, bool) {
    let stop = workload_stop_event(history).map_or(0, |event| event.index());
    let (mut due, mut ends, mut advanced_ns) = (BTreeMap::new(), BTreeMap::new(), 0);
    for op in history.ops().filter(|op| op.is_ok()) {
        for step in sends_and_polls(op) {
            match (step, op.invoke.index() > stop) {
                (LogOp::Send { log, offset, .. }, false) => {
                    let last = due.entry(log.as_str()).or_insert(offset);
                    *last = offset.max(*last);
                }
                (LogOp::Poll(output), true) => {
                    for (log, messages) in polled_messages(output) {
                        let last = due.get(&Some(log)).copied().flatten();
                        let offset = messages.filter_map(|(offset, _)| offset).max().min(last);
                        let (end, _) = ends.entry((log, op.invoke.node())).or_insert((None, last));
                        if offset > *end {
                            (*end, advanced_ns) = (offset, op.start());
                        }
                    }
                }
                _ => {}
            }
        }
    }
    (
        advanced_ns,
        ends.iter()
            .any(|((_, node), (end, last))| node.is_some() && end < last),
    )
}

/// A digest that ignores the order of a list, which may differ between two reads of one set.
fn digest_of(value: ValueRef<'_>) -> u64 {
    let hash = |value| FxBuildHasher.hash_one(Ident::of(value));
    match value.as_list() {
        Some(items) => items.map(hash).fold(0, u64::wrapping_add),
        None => hash(value),
    }
}

/// Whether these reads of one set all lack an element, although one of them has an element that was
/// added after its acknowledgement.
fn has_hole(history: &History, reads: &[Op<'_>]) -> bool {
    let items = reads.iter().filter_map(|read| read.output()?.as_list());
    let present: FxHashSet<Ident> = items.flatten().map(Ident::of).collect();
    let key = reads.first().and_then(|read| read.key_id());
    let mut missing_ns = u64::MAX;
    let adds = history.ops_of(&["add"]);
    adds.filter(|add| add.key_id() == key).any(|add| {
        let is_present = present.contains(&Ident::of(add.input()));
        if !is_present && add.is_ok() {
            missing_ns = missing_ns.min(add.end().unwrap_or(u64::MAX));
        }
        is_present && add.start() > missing_ns
    })
}

/// Makes a violation that rests on final reads `unknown`, unless the run confirmed it.
pub fn require_confirmation(history: &History, checked: CheckResult) -> CheckResult {
    let Some(violation) = &checked.counterexample else {
        return checked;
    };
    // A departing member is read while the workload runs.
    let end_ns = workload_end_time(history).unwrap_or(u64::MAX);
    let mut shown = violation.rows.iter().map(|row| history.event(row.event));
    let is_final = shown.any(|event| event.time() > end_ns && event.partner().is_some());
    match missing_data(history).filter(|_| is_final && checked.verdict == Verdict::Invalid) {
        Some(suspicion) if suspicion.violation.is_none() => {
            let why = format!("{}: {}", suspicion.description, suspicion.remedy());
            host::downgrade_for_host_problem(checked, &why)
        }
        _ => checked,
    }
}
