//! Builds the counterexample for any model.
//!
//! `forget` minimizes it; this module renders it as text.

use history::{History, Op, Outcome};
use verdict::words::{self, ROWS_MAX, Story};
use verdict::{Budget, CheckResult, Subject, ViolationKind};

use crate::decide::Decision;
use crate::erased::{FailingSubhistory, ModelSubhistory};
use crate::forget::CounterexampleMinimizer;
use crate::model::{CounterexampleOp, Model, NEVER, Timed};
use crate::parts::{self, Subhistory};

/// Builds the counterexample for a subhistory that is not linearizable.
pub(crate) fn explain_failure<M: Model>(
    history: &History,
    model: &M,
    part: &Subhistory<M::Op>,
    failure: &Decision,
    budget: &Budget,
) -> CheckResult {
    let part = ModelSubhistory {
        history,
        model,
        part,
    };
    explain_failure_erased(history, &part, failure, budget)
}

/// The non-generic body of [`explain_failure`], compiled once for all models.
fn explain_failure_erased(
    history: &History,
    part: &dyn FailingSubhistory,
    failure: &Decision,
    budget: &Budget,
) -> CheckResult {
    let smallest = |known: Vec<usize>| {
        let returns = known.iter().map(|&index| part.op_interval(index).ret);
        let end = returns.max().unwrap_or(NEVER);
        CounterexampleMinimizer::new(&*part.prefix(end), end).minimal_failing_ops(known, budget)
    };
    let (mut indices, core) = match failure {
        Decision::NotLinearizable(core) => (core.places.clone(), Some(core)),
        Decision::Shown(indices) => (indices.clone(), None),
        Decision::Answers(indices) => (smallest(indices.clone()), None),
        Decision::At(index) => (smallest(vec![*index]), None),
        Decision::Linearizable | Decision::Exhausted { .. } => (Vec::new(), None),
    };
    if core.is_none() {
        add_writes_of_values_read(part, &mut indices);
    }
    let show = |&index: &usize| {
        let denied = match core {
            Some(_) => None,
            None => find_observed_failed_write(history, part, index),
        };
        to_counterexample_op(history, part.op_interval(index), denied)
    };
    if let Some(first) = core.and(indices.first()).map(show)
        && let Some(why) = part.core_counts(&first.words, &indices)
        && let Some(outline) = part.core_counts(&only_function(&first).words, &indices)
    {
        let functions = Vec::from_iter(outline.split_whitespace());
        return build_counterexample(history, part, &indices, &[], &functions, &why);
    }
    let shown = Vec::from_iter(indices.iter().map(show));
    let explain = |shown: &[CounterexampleOp<()>]| match core {
        Some(core) => part.core_summary(&indices, shown).unwrap_or_else(|| {
            (core.why)(&Vec::from_iter(shown.iter().map(|op| op.words.clone())))
        }),
        None => part
            .model_explanation(&indices, shown)
            .unwrap_or_else(|| generic_explanation(shown)),
    };
    // A model returns only text. Explaining operations that have nothing but a function shows which
    // functions it blames, whatever the keys, clients and values are called.
    let outline = explain(&Vec::from_iter(shown.iter().map(only_function)));
    let functions = Vec::from_iter(outline.split_whitespace());
    let denied = Vec::from_iter(shown.iter().filter_map(|op| op.denied));
    build_counterexample(
        history,
        part,
        &indices,
        &denied,
        &functions,
        &explain(&shown),
    )
}

fn only_function(op: &CounterexampleOp<()>) -> CounterexampleOp<()> {
    CounterexampleOp {
        words: format!(" {} ", op.f),
        who: String::new(),
        input: String::new(),
        output: String::new(),
        ..op.clone()
    }
}

fn generic_explanation(shown: &[CounterexampleOp<()>]) -> String {
    match shown {
        [] => "no order of the operations is consistent with their results".to_owned(),
        [one] => format!("{} cannot be linearized", one.words),
        [.., last] => format!(
            "{} cannot be linearized: no order of these {} operations gives their results",
            last.words,
            shown.len()
        ),
    }
}

/// Adds to `indices` the writes of the values that those operations read.
fn add_writes_of_values_read(part: &dyn FailingSubhistory, indices: &mut Vec<usize>) {
    let sources = indices.iter().filter_map(|&index| {
        let mut sources = part.writes_of_required_state(index)?;
        if sources.iter().any(|source| indices.contains(source)) {
            return None;
        }
        let ret = part.op_interval(index).ret;
        sources.retain(|&source| part.op_interval(source).call < ret);
        // With several candidates, the actual writer is unknown.
        match sources[..] {
            [source] => Some(source),
            _ => None,
        }
    });
    for source in sources.collect::<Vec<usize>>() {
        if !indices.contains(&source) {
            indices.insert(0, source);
        }
    }
}

/// Finds a write recorded as failed whose value the operation at `index` returned.
fn find_observed_failed_write<'h>(
    history: &'h History,
    part: &dyn FailingSubhistory,
    index: usize,
) -> Option<Op<'h>> {
    if !part.writes_of_required_state(index)?.is_empty() {
        return None;
    }
    let timed = part.op_interval(index);
    let read = lookup_op_in_history(history, timed);
    let seen = read
        .output()
        .filter(|value| !value.is_null() && *value != read.input())?;
    let wrote = |op: &Op<'_>| {
        let new = op.input().as_list().and_then(|mut pair| pair.nth(1));
        op.input() == seen || new == Some(seen)
    };
    let before = history
        .ops()
        .take_while(|op| op.invoke.index() < timed.ret as usize);
    let mut failed = before.filter(|op| op.outcome() == Outcome::Fail && op.key_id() == part.key());
    failed.find(wrote)
}

fn to_counterexample_op(
    history: &History,
    timed: Timed<()>,
    denied: Option<Op<'_>>,
) -> CounterexampleOp<()> {
    let op = lookup_op_in_history(history, timed);
    CounterexampleOp {
        denied: denied.map(|failed| failed.invoke.index()),
        op: (),
        call: timed.call,
        ret: timed.ret,
        words: describe_op(op),
        who: words::who(op.invoke),
        f: op.f().to_owned(),
        input: words::value(op.input()),
        output: op.output().map_or_else(String::new, words::value),
    }
}

fn lookup_op_in_history(history: &History, timed: Timed<()>) -> Op<'_> {
    history.event(timed.call as usize).op()
}

/// Describes an operation: `A's enqueue of 4`, `B's dequeue (returned 4)`.
///
/// Stored results constrain this text and every summary that is built from it. Their fingerprints
/// list the functions that occur in the summary as whitespace-separated words, so no punctuation
/// may follow a description directly. `schism verify` compares the numbers in reports of other
/// versions, so they must keep their order.
fn describe_op(op: Op<'_>) -> String {
    let mut text = format!("{}'s {}", words::who(op.invoke), op.f());
    if !op.input().is_null() {
        text += &format!(" of {}", words::value(op.input()));
    }
    let output = op.output().filter(|&output| {
        if output.is_null() {
            !function_has_no_result(op.f())
        } else {
            output != op.input()
        }
    });
    if let Some(output) = output {
        text += &format!(" (returned {})", words::value(output));
    }
    text
}

/// Whether the function has no result, so that a null result is not worth showing.
fn function_has_no_result(f: &str) -> bool {
    matches!(
        f,
        "acquire"
            | "release"
            | "add"
            | "delete"
            | "remove"
            | "enqueue"
            | "append"
            | "put"
            | "write"
    )
}

fn build_counterexample(
    history: &History,
    part: &dyn FailingSubhistory,
    indices: &[usize],
    failed_writes: &[usize],
    functions: &[&str],
    why: &str,
) -> CheckResult {
    let mut rows = Story::default();
    let mut why = why.to_owned();
    for &invocation in failed_writes {
        let failed = history.event(invocation).op();
        let error = failed
            .error()
            .map_or_else(String::new, |error| format!(" ({error})"));
        let what = format!(
            "{} recorded this operation as failed{error}",
            words::who(failed.invoke)
        );
        rows.add(failed.completion.unwrap_or(failed.invoke), what);
        why += &format!(
            "; {} submitted that value in an operation recorded as failed{error}, but a \
             client may report a failure only if the operation had no effect",
            words::who(failed.invoke)
        );
    }
    let mut in_order: Vec<usize> = indices.to_vec();
    in_order.sort_unstable();
    in_order.dedup();
    // Add the latest operations first, in case not all fit.
    for &index in in_order.iter().rev().take(ROWS_MAX) {
        let timed = part.op_interval(index);
        let op = lookup_op_in_history(history, timed);
        match op.completion.filter(|_| timed.ret != NEVER) {
            Some(completion) => {
                // Without timestamps, or within the first millisecond, only the event order is
                // informative.
                let since = match completion.time() {
                    0..1_000_000 => format!("event {}", op.invoke.recorded()),
                    _ => words::at(op.start()),
                };
                rows.add(completion, format!("invoked at {since}"));
            }
            None => rows.add(
                op.invoke,
                "indeterminate: may take effect at any later time, or never".to_owned(),
            ),
        }
    }
    let ends = in_order.iter().map(|&index| part.op_interval(index));
    let from = ends.clone().map(|timed| timed.call).min().unwrap_or(0);
    let last_event = |timed: Timed<()>| match timed.ret {
        NEVER => timed.call,
        ret => ret,
    };
    let to = ends.map(last_event).max();
    rows.add_faults(history, from as usize..to.unwrap_or(0) as usize);
    let kind = match part.key() {
        Some(_) => rows.kind_involving(history, functions),
        None => ViolationKind::named("the-object"),
    };
    let summary = format!("{}: {why}", parts::describe_key(history, part.key()));
    let result =
        CheckResult::invalid(rows.violation(kind, Subject::key(history, part.key()), summary));
    if in_order.len() > ROWS_MAX {
        result.note(format!(
            "the counterexample has {} operations; the last {ROWS_MAX} are shown",
            in_order.len()
        ))
    } else {
        result
    }
}
