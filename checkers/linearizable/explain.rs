//! Builds the counterexample for any model.
//!
//! `forget` minimizes it; this module renders it as text.

use history::{History, Op, Outcome};
use verdict::words::{self, ROWS_MAX, Story};
use verdict::{Budget, Checked};

use crate::decide::Decision;
use crate::explained::{Explained, OfModel};
use crate::forget::Forgetting;
use crate::model::{CounterexampleOp, Model, NEVER, Timed};
use crate::parts::{self, Part};

/// Explains why a part has no order.
pub(crate) fn explain<M: Model>(
    history: &History,
    model: &M,
    part: &Part<M::Op>,
    failure: &Decision,
    budget: &Budget,
) -> Checked {
    let part = OfModel {
        history,
        model,
        part,
    };
    explain_any(history, &part, failure, budget)
}

/// The same code for all models.
fn explain_any(
    history: &History,
    part: &dyn Explained,
    failure: &Decision,
    budget: &Budget,
) -> Checked {
    let mut denied = Vec::new();
    let (places, why) = match failure {
        Decision::NotLinearizable(core) => {
            let words: Vec<String> = core
                .places
                .iter()
                .map(|&place| in_words(op(history, part.timed(place))))
                .collect();
            (core.places.clone(), (core.why)(&words))
        }
        Decision::At(_) | Decision::Answers(_) | Decision::Shown(_) => {
            let smallest = |known: Vec<usize>| {
                let returns = known.iter().map(|&place| part.timed(place).ret);
                let end = returns.max().unwrap_or(NEVER);
                Forgetting::new(&*part.before(end), end).smallest(known, budget)
            };
            let mut places = match failure {
                Decision::Shown(places) => places.clone(),
                Decision::Answers(places) => smallest(places.clone()),
                Decision::At(place) => smallest(vec![*place]),
                _ => Vec::new(),
            };
            add_sources(part, &mut places);
            let told: Vec<CounterexampleOp<()>> = places
                .iter()
                .map(|&place| told(history, part, place))
                .collect();
            denied.extend(told.iter().filter_map(|told| told.denied));
            let why = part.why(&places, &told).unwrap_or_else(|| no_order(&told));
            (places, why)
        }
        Decision::Linearizable | Decision::Exhausted { .. } => (Vec::new(), String::new()),
    };
    write_down(history, part, &places, &denied, &why)
}

fn no_order(told: &[CounterexampleOp<()>]) -> String {
    match told {
        [] => "no order of the operations is consistent with their results".to_owned(),
        [one] => format!("{} cannot be linearized", one.words),
        [.., last] => format!(
            "{} cannot be linearized: no order of these {} operations gives their results",
            last.words,
            told.len()
        ),
    }
}

/// Adds what left the values that these operations saw, so that nobody wonders where they come
/// from.
fn add_sources(part: &dyn Explained, places: &mut Vec<usize>) {
    let sources = places.iter().filter_map(|&place| {
        let mut sources = part.sources(place)?;
        if sources.iter().any(|source| places.contains(source)) {
            return None;
        }
        let ret = part.timed(place).ret;
        sources.retain(|&source| part.timed(source).call < ret);
        // Of several nobody knows which it was.
        match sources[..] {
            [source] => Some(source),
            _ => None,
        }
    });
    for source in sources.collect::<Vec<usize>>() {
        if !places.contains(&source) {
            places.insert(0, source);
        }
    }
}

/// An operation that was said to have failed, and would explain what this one returned.
fn denied<'h>(history: &'h History, part: &dyn Explained, place: usize) -> Option<Op<'h>> {
    if !part.sources(place)?.is_empty() {
        return None;
    }
    let timed = part.timed(place);
    let read = op(history, timed);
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

fn told(history: &History, part: &dyn Explained, place: usize) -> CounterexampleOp<()> {
    let timed = part.timed(place);
    let denied = denied(history, part, place);
    let op = op(history, timed);
    CounterexampleOp {
        denied: denied.map(|failed| failed.invoke.index()),
        op: (),
        call: timed.call,
        ret: timed.ret,
        words: in_words(op),
        who: words::who(op.invoke),
        f: op.f().to_owned(),
        input: words::value(op.input()),
        output: op.output().map_or_else(String::new, words::value),
    }
}

fn op(history: &History, timed: Timed<()>) -> Op<'_> {
    history.event(timed.call as usize).op()
}

/// Describes an operation: `A's enqueue of 4`, `B's dequeue (returned 4)`.
///
/// Stored results constrain this text and every summary that is built from it. A fingerprint lists
/// the functions that occur in the summary as whitespace-separated words, so no punctuation may
/// follow a description directly. `schism verify` compares the numbers in reports of other
/// versions, so they must keep their order.
fn in_words(op: Op<'_>) -> String {
    let mut text = format!("{}'s {}", words::who(op.invoke), op.f());
    if !op.input().is_null() {
        text += &format!(" of {}", words::value(op.input()));
    }
    let output = op.output().filter(|&output| match output.is_null() {
        true => !is_change(op.f()),
        false => output != op.input(),
    });
    if let Some(output) = output {
        text += &format!(" (returned {})", words::value(output));
    }
    text
}

/// Whether the function has no result, so that a null result is not worth showing.
fn is_change(f: &str) -> bool {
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

fn write_down(
    history: &History,
    part: &dyn Explained,
    places: &[usize],
    denied: &[usize],
    why: &str,
) -> Checked {
    let mut story = Story::default();
    let mut why = why.to_owned();
    for &asked in denied {
        let failed = history.event(asked).op();
        let error = failed
            .error()
            .map_or_else(String::new, |error| format!(" ({error})"));
        let what = format!(
            "{} recorded this operation as failed{error}",
            words::who(failed.invoke)
        );
        story.add(failed.completion.unwrap_or(failed.invoke), what);
        why += &format!(
            "; {} submitted that value in an operation recorded as failed{error}, but a \
             client may report a failure only if the operation had no effect",
            words::who(failed.invoke)
        );
    }
    let mut in_order: Vec<usize> = places.to_vec();
    in_order.sort_unstable();
    in_order.dedup();
    // The last ones first, should there be more than fit.
    for &place in in_order.iter().rev() {
        let timed = part.timed(place);
        let op = op(history, timed);
        match op.completion.filter(|_| timed.ret != NEVER) {
            Some(completion) => {
                // Without times, or within the first millisecond, only the order can be told.
                let since = match completion.time() {
                    0..1_000_000 => format!("event {}", op.invoke.recorded()),
                    _ => words::at(op.start()),
                };
                story.add(completion, format!("invoked at {since}"));
            }
            None => story.add(
                op.invoke,
                "indeterminate: may take effect at any later time, or never".to_owned(),
            ),
        }
    }
    let ends = in_order.iter().map(|&place| part.timed(place));
    let from = ends.clone().map(|timed| timed.call).min().unwrap_or(0);
    let to = ends
        .map(|timed| {
            if timed.ret == NEVER {
                timed.call
            } else {
                timed.ret
            }
        })
        .max();
    story.add_faults(history, from as usize..to.unwrap_or(0) as usize);
    let result =
        Checked::invalid(story.finish(format!("{}: {why}", parts::name(history, part.key()))));
    if in_order.len() > ROWS_MAX {
        result.note(format!(
            "the counterexample has {} operations; the last {ROWS_MAX} are shown",
            in_order.len()
        ))
    } else {
        result
    }
}
