//! A compare-and-set register.

use history::{Header, ValueRef};
use serde_json::Value;
use verdict::gravity::Gravity;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use crate::model::{CounterexampleOp, Effect, Model, RecordedOp, Shortcut, Timed};
use crate::stale;
use crate::zones::{self, Action, INITIAL, Val};

/// A register, as Knossos' `register` and `cas-register`.
pub struct Register {
    reads: Vec<String>,
    initial: Value,
    nil_reads_unknown: bool,
    failed_cas_observes: bool,
}

impl Model for Register {
    const NAME: &'static str = "register";
    const ALIASES: &'static [&'static str] = &["cas-register"];
    const ABOUT: &'static str = "\
A compare-and-set register, also called `cas-register`. `read` returns the value, and `write` sets
it. `cas` takes `[old, new]`, and sets the value to `new` if it is `old`. A read whose outcome is
unknown is ignored.";
    const METHOD: &'static str = "\
If written values are distinct, the fast algorithm tests that the periods in which the register
must have held each value do not conflict (Gibbons and Korach, Testing Shared Memories, 1997). It
does not apply if a `cas` reports a mismatch although the register may have held the expected
value throughout.";
    const PARAMS: &'static [Param] = &[
        params::INITIAL,
        params::STARTS_EMPTY,
        params::READS,
        params::NIL_READS,
        params::CAS_FAIL,
    ];

    type State = Val;
    type Op = Action;

    fn of_header(header: &Header) -> Result<Register, String> {
        let more = header.params.get("reads").and_then(Value::as_array);
        let more = more.into_iter().flatten().filter_map(Value::as_str);
        Ok(Register {
            reads: std::iter::once("read")
                .chain(more)
                .map(str::to_owned)
                .collect(),
            initial: header.params.get("initial").cloned().unwrap_or(Value::Null),
            nil_reads_unknown: params::NIL_READS.word(header) == "unknown",
            failed_cas_observes: params::CAS_FAIL.word(header) == "observation",
        })
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<Action>, String> {
        if recorded.f == "write" {
            let written = (!recorded.failed()).then(|| self.intern_value(recorded.input, numbers));
            return Ok(written.map(Action::Write));
        }
        if recorded.f == "cas" {
            let (old, new) = parse_cas_argument(recorded.input)?;
            let (old, new) = (
                self.intern_value(old, numbers),
                self.intern_value(new, numbers),
            );
            return Ok(if !recorded.failed() {
                Some(Action::Cas(old, new))
            } else {
                self.failed_cas_saw_mismatch(recorded)
                    .then_some(Action::NotValue(old))
            });
        }
        if !self.is_read(recorded.f) {
            return Ok(None);
        }
        let answer = recorded.output();
        let answer = answer.filter(|answer| !(self.nil_reads_unknown && answer.is_null()));
        Ok(answer.map(|answer| Action::Read(self.intern_value(answer, numbers))))
    }

    /// A cas that failed on a mismatch definitely had no effect, regardless of `fails`.
    fn is_certain(&self, recorded: &RecordedOp<'_>) -> bool {
        recorded.f == "cas" && self.failed_cas_saw_mismatch(recorded)
    }

    fn initial(&self) -> Val {
        INITIAL
    }

    fn step(&self, &value: &Val, op: &Action) -> Option<Val> {
        match *op {
            Action::Read(read) => (read == value).then_some(value),
            Action::Write(written) => Some(written),
            Action::Cas(old, new) => (old == value).then_some(new),
            Action::NotValue(not) => (not != value).then_some(value),
        }
    }

    fn effect(&self, op: &Action) -> Effect<Val> {
        action_effect(*op)
    }

    fn shortcut(&self, ops: &[Timed<Action>]) -> Shortcut {
        zones::check_register(ops)
    }

    fn gravest(
        &self,
        ops: &[Timed<Action>],
        severity: &dyn Fn(u32, u32) -> Gravity,
    ) -> Option<(Gravity, Vec<usize>)> {
        stale::worst_stale_read(ops, severity)
    }

    fn why(&self, shown: &[CounterexampleOp<Action>], all: &[Timed<Action>]) -> Option<String> {
        let readers = || {
            shown
                .iter()
                .rev()
                .filter(|one| one.op.required_value().is_some())
        };
        readers()
            .find_map(|reader| explain_unwritten_value(reader, all))
            .or_else(|| readers().find_map(|reader| explain_stale_value(shown, reader, all)))
            .or_else(|| {
                readers().find_map(|reader| explain_two_cas_from_same_value(shown, reader, all))
            })
            .or_else(|| readers().find_map(|reader| explain_unorderable_write(shown, reader, all)))
            .or_else(|| explain_non_monotonic_reads(shown))
    }
}

impl Register {
    fn is_read(&self, f: &str) -> bool {
        self.reads.iter().any(|known| known == f)
    }

    fn intern_value(&self, value: ValueRef<'_>, numbers: &mut Numbers) -> Val {
        let is_initial = match &self.initial {
            Value::Null => value.is_null(),
            Value::Number(initial) if initial.as_i64().is_some() => {
                value.as_i64() == initial.as_i64()
            }
            initial => value.to_json() == *initial,
        };
        if is_initial {
            INITIAL
        } else {
            numbers.of(value) + 1
        }
    }

    /// Whether a failed cas counts as an observation of a different value.
    fn failed_cas_saw_mismatch(&self, recorded: &RecordedOp<'_>) -> bool {
        self.failed_cas_observes && matches!(recorded.error, None | Some("mismatch"))
    }
}

pub(super) fn action_effect(op: Action) -> Effect<Val> {
    match op {
        Action::Read(value) => Effect::Observes(value),
        Action::Write(value) => Effect::Overwrites(value),
        Action::Cas(old, new) => Effect::Moves(old, new),
        Action::NotValue(_) => Effect::Passive,
    }
}

/// Parses the `[old, new]` argument from the invocation of a cas; an indeterminate completion has
/// none.
fn parse_cas_argument(input: ValueRef<'_>) -> Result<(ValueRef<'_>, ValueRef<'_>), String> {
    as_pair(input).ok_or_else(|| format!("takes {input}, expected [old, new]"))
}

/// The items of a list of exactly two values.
pub(super) fn as_pair(value: ValueRef<'_>) -> Option<(ValueRef<'_>, ValueRef<'_>)> {
    let mut items = value.as_list()?;
    let pair = (items.next()?, items.next()?);
    items.next().is_none().then_some(pair)
}

fn writers_of(ops: &[Timed<Action>], value: Val) -> impl Iterator<Item = &Timed<Action>> {
    ops.iter()
        .filter(move |timed| timed.op.written_value() == Some(value))
}

/// Describes a read or cas without its result: `read by c3`.
fn describe_op(shown: &CounterexampleOp<Action>) -> String {
    let CounterexampleOp { f, input, who, .. } = shown;
    match shown.op {
        Action::Read(_) => format!("{f} by {who}"),
        _ => format!("{f} of {input} by {who}"),
    }
}

/// Explains a read or cas of a value that had not been written.
fn explain_unwritten_value(
    reader: &CounterexampleOp<Action>,
    all: &[Timed<Action>],
) -> Option<String> {
    let value = reader
        .op
        .required_value()
        .filter(|&value| value != INITIAL)?;
    let first = writers_of(all, value).map(|timed| timed.call).min();
    if first.is_some_and(|call| call < reader.ret) {
        return None;
    }
    let (what, output) = (describe_op(reader), &reader.output);
    Some(match (reader.op, first) {
        (Action::Read(_), None) if reader.denied.is_some() => format!("{what} returned {output}"),
        (Action::Read(_), None) => format!("{what} returned {output}, which nobody wrote"),
        (Action::Read(_), Some(_)) => {
            format!("{what} returned {output} before any write of that value was invoked")
        }
        (_, None) => format!("{what} succeeded on a value that nobody wrote"),
        (_, Some(_)) => {
            format!("{what} succeeded on a value before any write of that value was invoked")
        }
    })
}

/// Explains a read or cas of a value that was definitely overwritten before its invocation.
fn explain_stale_value(
    shown: &[CounterexampleOp<Action>],
    reader: &CounterexampleOp<Action>,
    all: &[Timed<Action>],
) -> Option<String> {
    let value = reader.op.required_value()?;
    let over = shown.iter().rev().find(|one| {
        let changes = one.op.written_value().is_some_and(|left| left != value);
        changes && one.ret < reader.call
    })?;
    // Every possible writer of the value must have completed before the overwrite began.
    let mut writers = writers_of(all, value).filter(|timed| timed.call < reader.ret);
    if !writers.all(|timed| timed.ret < over.call) {
        return None;
    }
    let done = match over.op {
        Action::Write(_) => "was acknowledged to",
        _ => "succeeded for",
    };
    let CounterexampleOp { f, input, who, .. } = over;
    let ends = match reader.op {
        Action::Read(_) => format!("returned {}", reader.output),
        _ => "succeeded".to_owned(),
    };
    Some(format!(
        "{} began after {f} {input} {done} {who}, and {ends}",
        describe_op(reader)
    ))
}

/// Explains two cas operations that both replaced a value that occurred only once.
fn explain_two_cas_from_same_value(
    shown: &[CounterexampleOp<Action>],
    reader: &CounterexampleOp<Action>,
    all: &[Timed<Action>],
) -> Option<String> {
    let value = reader.op.required_value()?;
    let takes = |op: Action| matches!(op, Action::Cas(old, new) if old == value && new != value);
    let other = shown
        .iter()
        .find(|one| takes(one.op) && takes(reader.op) && one.call != reader.call)?;
    let mut writers = writers_of(all, value);
    let is_once = match value {
        INITIAL => writers.next().is_none(),
        _ => writers.nth(1).is_none(),
    };
    let (other, reader) = (describe_op(other), describe_op(reader));
    is_once
        .then(|| format!("{other} and {reader} both succeeded on a value that occurred only once"))
}

/// Explains a read of a value that only one cas wrote, where a completed write fits neither before
/// that cas, which would have failed, nor after it.
fn explain_unorderable_write(
    shown: &[CounterexampleOp<Action>],
    reader: &CounterexampleOp<Action>,
    all: &[Timed<Action>],
) -> Option<String> {
    let Action::Read(value) = reader.op else {
        return None;
    };
    let leaves = |op: Action| op.written_value() == Some(value);
    let source = shown.iter().find(|one| leaves(one.op))?;
    let Action::Cas(found, _) = source.op else {
        return None;
    };
    let other = |written| written != value && written != found;
    let over = shown.iter().rev().find(|one| {
        matches!(one.op, Action::Write(written) if other(written)) && one.ret < reader.call
    })?;
    let is_rewritten = writers_of(all, found).any(|timed| timed.ret > over.call);
    if writers_of(all, value).count() > 1 || is_rewritten {
        return None;
    }
    Some(format!(
        "{} returned {}, which only {} wrote; write {} by {} had completed earlier, but fits \
         neither after that cas, whose value was still present, nor before it, as the cas found \
         its expected value",
        describe_op(reader),
        reader.output,
        describe_op(source),
        over.input,
        over.who
    ))
}

/// Explains a read that returned an older value than an earlier read.
fn explain_non_monotonic_reads(shown: &[CounterexampleOp<Action>]) -> Option<String> {
    let reads = || {
        let reads = shown.iter().rev();
        reads.filter(|one| matches!(one.op, Action::Read(_)))
    };
    let last = reads().next()?;
    let before = reads().find(|one| one.ret < last.call && one.op != last.op)?;
    Some(format!(
        "{} returned {} after {} had returned {}, and no order of the writes explains both",
        describe_op(last),
        last.output,
        describe_op(before),
        before.output
    ))
}
