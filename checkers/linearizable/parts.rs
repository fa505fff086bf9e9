//! Parses a history with a model and splits it into independent subhistories.

use history::{EventRef, History, Op, Outcome};
use rustc_hash::FxHashMap;
use verdict::actors::Actors;
use verdict::numbers::Numbers;
use verdict::{Budget, Reason, params, words};

use crate::machine::NEVER;
use crate::model::{Answer, Model, RecordedOp, Timed};
use crate::ranks;
use crate::threads::parallel_map;

/// An independent subhistory: the operations on one key or part of it, in invocation order.
pub(crate) struct Subhistory<O> {
    pub(crate) key: Option<u32>,
    pub(crate) ops: Vec<Timed<O>>,
}

/// Why there is nothing to check: no operation applies to the model, or none succeeded.
fn no_operations_reason<M: Model>(history: &History) -> Reason {
    let mut outcomes = [0u64; 3];
    for op in history.ops() {
        outcomes[op.outcome() as usize] += 1;
    }
    let [happened, failed, indeterminate] = outcomes;
    if happened > 0 || failed + indeterminate == 0 {
        return Reason::NotApplicable(format!("no operation applies to the model `{}`", M::NAME));
    }
    Reason::Coverage(format!(
        "no operation is known to have succeeded: {failed} failed, {indeterminate} indeterminate"
    ))
}

/// Parses a history and splits it by key and by [`Model::part`]. A history without relevant
/// operations is an error.
pub(crate) fn parse_subhistories<M: Model>(
    model: &M,
    history: &History,
    budget: &Budget,
) -> Result<Vec<Subhistory<M::Op>>, Reason> {
    let groups = KeyGroups::of(history);
    let mut counts = vec![0u32; groups.keys];
    for op in history.ops() {
        counts[groups.key_index(op.key_id())] += 1;
    }
    let ops: u64 = counts.iter().copied().map(u64::from).sum();
    let bytes = ops * size_of::<Timed<M::Op>>() as u64;
    if let Err(limit) = budget.hold(bytes) {
        let text = format!("loading {ops} operations needs {bytes} bytes");
        return Err(Reason::exhausted(limit, text));
    }
    let reader = OpConverter::of(history);
    type Read<O> = Result<Vec<Subhistory<O>>, (u32, String)>;
    let read = parallel_map(groups.count(), budget.threads(), &|group| -> Read<M::Op> {
        let mut builder = SubhistoryBuilder {
            groups: &groups,
            counts: &counts,
            parts: Vec::new(),
            at_key: vec![NEVER; (groups.keys >> groups.bits) + 1],
        };
        let mut numbers = Numbers::default();
        let ops = history.ops();
        for op in ops.filter(|op| groups.group_of(groups.key_index(op.key_id())) == group) {
            let recorded = reader.recorded_op(model, op);
            let read = model.read(&recorded, &mut numbers);
            if let Some(read) = read.map_err(|error| (event_index(op.invoke), error))? {
                builder.add_op(op, read, recorded.answer);
            }
        }
        Ok(builder.parts)
    });
    let error = read.iter().filter_map(|read| read.as_ref().err());
    if let Some((call, error)) = error.min_by_key(|(call, _)| call) {
        let f = history.event(*call as usize).f();
        return Err(Reason::Coverage(format!("`{f}` of event {call}: {error}")));
    }
    let mut parts: Vec<Option<Subhistory<M::Op>>> =
        read.into_iter().flatten().flatten().map(Some).collect();
    if parts.is_empty() {
        return Err(no_operations_reason::<M>(history));
    }
    let mut order: Vec<usize> = (0..parts.len()).collect();
    ranks::sort_indices_by_key(&mut order, &|at| {
        parts[at]
            .as_ref()
            .map_or(0, |part| part.ops[0].call as usize)
    });
    Ok(order
        .into_iter()
        .filter_map(|at| parts[at].take())
        .flat_map(|part| split_by_model_part(model, part))
        .collect())
}

fn to_timed_op<O>(op: Op<'_>, parsed: O, answer: Answer<'_>) -> Timed<O> {
    Timed {
        op: parsed,
        call: event_index(op.invoke),
        ret: match answer {
            Answer::Unknown => NEVER,
            Answer::Ok(_) | Answer::Fail => op.completion.map_or(NEVER, event_index),
        },
    }
}

/// Keys are parsed in groups, each on one thread with its own [`Numbers`]. The grouping depends
/// only on the history, so the result does not depend on the thread count.
struct KeyGroups {
    /// How many low bits of a key id select its group.
    bits: u32,
    /// The number of keys, including a final slot for operations without a key.
    keys: usize,
}

/// Histories with several keys and more than [`SMALL`] events are parsed in `1 << GROUP_BITS`
/// groups.
const GROUP_BITS: u32 = 2;
const SMALL: usize = 50_000;

impl KeyGroups {
    fn of(history: &History) -> KeyGroups {
        let is_large = history.len() > SMALL && history.key_count() > 1;
        KeyGroups {
            bits: if is_large { GROUP_BITS } else { 0 },
            keys: history.key_count() + 1,
        }
    }

    fn count(&self) -> usize {
        1 << self.bits
    }

    #[inline]
    fn group_of(&self, key_index: usize) -> usize {
        key_index & (self.count() - 1)
    }

    #[inline]
    fn key_index(&self, key: Option<u32>) -> usize {
        key.map_or(self.keys - 1, |key| key as usize)
    }
}

/// Collects the parsed operations of one group of keys.
struct SubhistoryBuilder<'g, O> {
    groups: &'g KeyGroups,
    /// An upper bound on the number of operations of each key.
    counts: &'g [u32],
    parts: Vec<Subhistory<O>>,
    /// The index of each key's part; [`NEVER`] if it has none yet.
    at_key: Vec<u32>,
}

impl<O> SubhistoryBuilder<'_, O> {
    #[inline]
    fn add_op(&mut self, op: Op<'_>, parsed: O, answer: Answer<'_>) {
        let key = self.groups.key_index(op.key_id());
        let at = &mut self.at_key[key >> self.groups.bits];
        if *at == NEVER {
            *at = u32::try_from(self.parts.len()).unwrap_or(NEVER);
            self.parts.push(Subhistory {
                key: op.key_id(),
                ops: Vec::with_capacity(self.counts[key] as usize),
            });
        }
        self.parts[*at as usize]
            .ops
            .push(to_timed_op(op, parsed, answer));
    }
}

/// Splits the operations of a key by [`Model::part`], unless some operation has no single part.
fn split_by_model_part<M: Model>(model: &M, part: Subhistory<M::Op>) -> Vec<Subhistory<M::Op>> {
    if part.ops.iter().any(|timed| model.part(&timed.op).is_none()) {
        return vec![part];
    }
    let mut parts: Vec<Subhistory<M::Op>> = Vec::new();
    let mut at: FxHashMap<Option<u32>, usize> = FxHashMap::default();
    for timed in part.ops {
        let index = *at.entry(model.part(&timed.op)).or_insert_with(|| {
            parts.push(Subhistory {
                key: part.key,
                ops: Vec::new(),
            });
            parts.len() - 1
        });
        parts[index].ops.push(timed);
    }
    parts
}

/// Converts the operations of a history to [`RecordedOp`]s.
pub(crate) struct OpConverter {
    actors: Actors,
    fails_uncertain: bool,
}

impl OpConverter {
    pub(crate) fn of(history: &History) -> OpConverter {
        OpConverter {
            actors: Actors::of(history),
            fails_uncertain: params::FAILS.word(&history.header) == "uncertain",
        }
    }

    /// Converts an operation, treating failures as indeterminate if `fails` is `uncertain`.
    #[inline]
    pub(crate) fn recorded_op<'h, M: Model>(&self, model: &M, op: Op<'h>) -> RecordedOp<'h> {
        let answer = match op.outcome() {
            Outcome::Ok => op.output().map_or(Answer::Unknown, Answer::Ok),
            Outcome::Fail => Answer::Fail,
            Outcome::Info => Answer::Unknown,
        };
        let recorded = RecordedOp {
            f: op.f(),
            input: op.input(),
            answer,
            error: match answer {
                Answer::Fail => op.error(),
                Answer::Ok(_) | Answer::Unknown => None,
            },
            owner: self.actors.of_process(op.process_id()),
        };
        if self.fails_uncertain && recorded.failed() && !model.is_certain(&recorded) {
            return RecordedOp {
                answer: Answer::Unknown,
                ..recorded
            };
        }
        recorded
    }
}

fn event_index(event: EventRef<'_>) -> u32 {
    ranks::to_u32(event.index())
}

/// Formats a key as the prefix of a counterexample's summary. Stored fingerprints depend on this
/// text.
pub(crate) fn describe_key(history: &History, key: Option<u32>) -> String {
    match key {
        Some(key) => format!("key {}", words::value(history.key_value(key))),
        None => "the object".to_owned(),
    }
}
