//! The operations of a history as a model reads them, split into parts that are independent of each
//! other.

use history::{EventRef, History, Op, Outcome};
use rustc_hash::FxHashMap;
use verdict::actors::Actors;
use verdict::numbers::Numbers;
use verdict::{Budget, Reason, params, words};

use crate::machine::NEVER;
use crate::model::{Answer, Model, RecordedOp, Timed};
use crate::ranks;
use crate::threads::each;

/// The operations of one independent part, in the order of their calls.
pub(crate) struct Part<O> {
    pub(crate) key: Option<u32>,
    pub(crate) ops: Vec<Timed<O>>,
}

/// The parts of a history as a model reads them.
pub(crate) fn read<M: Model>(
    model: &M,
    history: &History,
    budget: &Budget,
) -> Result<Vec<Part<M::Op>>, Reason> {
    let parts = parts(model, history, budget)?;
    if parts.is_empty() {
        return Err(nothing::<M>(history));
    }
    Ok(parts)
}

/// Why there is nothing to check: nothing that the model knows was done, or nothing happened at
/// all.
fn nothing<M: Model>(history: &History) -> Reason {
    let mut outcomes = [0u64; 3];
    for op in history.ops() {
        outcomes[op.outcome() as usize] += 1;
    }
    let [happened, failed, unanswered] = outcomes;
    if happened > 0 || failed + unanswered == 0 {
        return Reason::NotApplicable(format!("no operation applies to the model `{}`", M::NAME));
    }
    Reason::Coverage(format!(
        "no operation is known to have succeeded: {failed} failed, {unanswered} indeterminate"
    ))
}

/// The history as a model reads it, split by key and by what the model says is independent.
fn parts<M: Model>(
    model: &M,
    history: &History,
    budget: &Budget,
) -> Result<Vec<Part<M::Op>>, Reason> {
    let groups = Groups::of(history);
    let mut counts = vec![0u32; groups.keys];
    for op in history.ops() {
        counts[groups.place(op.key_id())] += 1;
    }
    let ops: u64 = counts.iter().copied().map(u64::from).sum();
    let bytes = ops * size_of::<Timed<M::Op>>() as u64;
    if let Err(limit) = budget.hold(bytes) {
        let text = format!("loading {ops} operations needs {bytes} bytes");
        return Err(Reason::exhausted(limit, text));
    }
    let reader = Reader::of(history);
    type Read<O> = Result<Vec<Part<O>>, (u32, String)>;
    let read = each(groups.count(), budget.threads(), &|group| -> Read<M::Op> {
        let mut of_group = OfGroup {
            groups: &groups,
            counts: &counts,
            parts: Vec::new(),
            at_key: vec![NEVER; (groups.keys >> groups.bits) + 1],
        };
        let mut numbers = Numbers::default();
        let ops = history.ops();
        for op in ops.filter(|op| groups.of_place(groups.place(op.key_id())) == group) {
            let asked = reader.asked(model, op);
            let read = model.read(&asked, &mut numbers);
            if let Some(read) = read.map_err(|wrong| (rank(op.invoke), wrong))? {
                of_group.add(op, read, asked.answer);
            }
        }
        Ok(of_group.parts)
    });
    let wrong = read.iter().filter_map(|read| read.as_ref().err());
    if let Some((call, wrong)) = wrong.min_by_key(|(call, _)| call) {
        let f = history.event(*call as usize).f();
        return Err(Reason::Coverage(format!("`{f}` of event {call}: {wrong}")));
    }
    let mut parts: Vec<Option<Part<M::Op>>> =
        read.into_iter().flatten().flatten().map(Some).collect();
    let mut order: Vec<usize> = (0..parts.len()).collect();
    ranks::sort_by(&mut order, &|at| {
        parts[at]
            .as_ref()
            .map_or(0, |part| part.ops[0].call as usize)
    });
    Ok(order
        .into_iter()
        .filter_map(|at| parts[at].take())
        .flat_map(|part| split(model, part))
        .collect())
}

fn timed<O>(op: Op<'_>, read: O, answer: Answer<'_>) -> Timed<O> {
    Timed {
        op: read,
        call: rank(op.invoke),
        ret: match answer {
            Answer::Unknown => NEVER,
            Answer::Ok(_) | Answer::Fail => op.completion.map_or(NEVER, rank),
        },
    }
}

/// Keys are read in groups, each on one thread and with [`Numbers`] of its own. How many there are
/// depends on the history alone, and so does what is read.
struct Groups {
    /// The lowest bits of a key that say to which group it belongs.
    bits: u32,
    /// How many keys there are, none being the last of them.
    keys: usize,
}

/// The bits of groups of a history with several keys and more events than [`SMALL`].
const GROUP_BITS: u32 = 2;
const SMALL: usize = 50_000;

impl Groups {
    fn of(history: &History) -> Groups {
        let is_large = history.len() > SMALL && history.key_count() > 1;
        Groups {
            bits: if is_large { GROUP_BITS } else { 0 },
            keys: history.key_count() + 1,
        }
    }

    fn count(&self) -> usize {
        1 << self.bits
    }

    /// The group of a place.
    #[inline]
    fn of_place(&self, place: usize) -> usize {
        place & (self.count() - 1)
    }

    #[inline]
    fn place(&self, key: Option<u32>) -> usize {
        key.map_or(self.keys - 1, |key| key as usize)
    }
}

/// What was read of a group.
struct OfGroup<'g, O> {
    groups: &'g Groups,
    /// How many operations each key may have.
    counts: &'g [u32],
    parts: Vec<Part<O>>,
    /// Where the part of each key is, [`NEVER`] if it has none yet.
    at_key: Vec<u32>,
}

impl<O> OfGroup<'_, O> {
    #[inline]
    fn add(&mut self, op: Op<'_>, read: O, answer: Answer<'_>) {
        let key = self.groups.place(op.key_id());
        let at = &mut self.at_key[key >> self.groups.bits];
        if *at == NEVER {
            *at = u32::try_from(self.parts.len()).unwrap_or(NEVER);
            self.parts.push(Part {
                key: op.key_id(),
                ops: Vec::with_capacity(self.counts[key] as usize),
            });
        }
        self.parts[*at as usize].ops.push(timed(op, read, answer));
    }
}

/// Splits the operations of a key, if each of them belongs to one independent part.
fn split<M: Model>(model: &M, part: Part<M::Op>) -> Vec<Part<M::Op>> {
    if part.ops.iter().any(|timed| model.part(&timed.op).is_none()) {
        return vec![part];
    }
    let mut parts: Vec<Part<M::Op>> = Vec::new();
    let mut at: FxHashMap<Option<u32>, usize> = FxHashMap::default();
    for timed in part.ops {
        let place = *at.entry(model.part(&timed.op)).or_insert_with(|| {
            parts.push(Part {
                key: part.key,
                ops: Vec::new(),
            });
            parts.len() - 1
        });
        parts[place].ops.push(timed);
    }
    parts
}

/// Shows models the operations of a history.
pub(crate) struct Reader {
    actors: Actors,
    fails_uncertain: bool,
}

impl Reader {
    pub(crate) fn of(history: &History) -> Reader {
        Reader {
            actors: Actors::of(history),
            fails_uncertain: params::FAILS.word(&history.header) == "uncertain",
        }
    }

    /// An operation as models see it.
    #[inline]
    pub(crate) fn asked<'h, M: Model>(&self, model: &M, op: Op<'h>) -> RecordedOp<'h> {
        let answer = match op.outcome() {
            Outcome::Ok => op.output().map_or(Answer::Unknown, Answer::Ok),
            Outcome::Fail => Answer::Fail,
            Outcome::Info => Answer::Unknown,
        };
        let asked = RecordedOp {
            f: op.f(),
            input: op.input(),
            answer,
            error: match answer {
                Answer::Fail => op.error(),
                Answer::Ok(_) | Answer::Unknown => None,
            },
            owner: self.actors.of_process(op.process_id()),
        };
        if self.fails_uncertain && asked.failed() && !model.is_certain(&asked) {
            return RecordedOp {
                answer: Answer::Unknown,
                ..asked
            };
        }
        asked
    }
}

fn rank(event: EventRef<'_>) -> u32 {
    u32::try_from(event.index()).unwrap_or(NEVER - 1)
}

/// The key of a part in words.
pub(crate) fn name(history: &History, key: Option<u32>) -> String {
    match key {
        Some(key) => format!("key {}", words::value(history.key_value(key))),
        None => "the object".to_owned(),
    }
}
