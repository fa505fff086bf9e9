//! Weak isolation of transactions over registers and lists, decided exactly.
//!
//! A history satisfies such a level if some commit order respects session order, puts every write
//! before its reads, and puts no write visible to a transaction after the version that it read
//! (Biswas and Enea, OOPSLA 2019):
//!
//! ```text
//! t3 reads x from t1, t2 writes x as well, and t3 sees t2   =>   t2 commits before t1
//! ```
//!
//! | level | t3 sees t2 when |
//! |---|---|
//! | monotonic atomic view (their read committed) | t3 read something of t2 before it read x |
//! | read atomic | t3 reads something of t2, or t2 is earlier in its session |
//! | causal | t2 is before t3 by reads and sessions, over any number of steps |
//!
//! Because values are unique these constraints are all known, and the history satisfies the level
//! if and only if they are acyclic: [`atomic`] finds them for the first two in O(n sqrt n),
//! [`causal`] for the third in O(n k) for k sessions (after AWDIT, Moldrup and Pavlogiannis, PLDI
//! 2025). Lists show the order of their versions; then each constraint must agree with it.
//! [`explain`] renders violations.

mod atomic;
mod causal;
mod explain;
mod query;
mod ready;

pub(crate) use explain::Explainer;
pub(crate) use query::{Order, Visibility, VisibilityQuery};
pub(crate) use ready::Ready;

use verdict::{Budget, Exhausted};

use self::query::{Before, Step, StepReason};
use super::anomalies::Needs;
use super::cycles;
use super::dsg::Dsg;
use super::graph::{Dep, Graph};
use super::id::number;
use super::input::NEVER;
use super::registers::{INIT, Registers};

/// What was found.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The history is of the level.
    Kept,
    /// It is not, as these steps show: each transaction has to commit before the next, the last
    /// before the first.
    Broken(Vec<Step>),
    /// Reads and orders alone make a cycle, which is known by the name of G1c.
    Circular,
}

/// Why a history is not of the level, with the weakest order that shows it; `None` if it is of it,
/// or if that is known by the name of G1c.
///
/// # Errors
/// When the budget is used up.
pub(crate) fn violation(
    asked: VisibilityQuery<'_>,
    budget: &Budget,
) -> Result<Option<(Needs, Vec<Step>)>, Exhausted> {
    let Outcome::Broken(steps) = check(asked, budget)? else {
        return Ok(None);
    };
    let weaker = Needs::ALL.into_iter().filter(|&needs| needs < asked.needs);
    for needs in weaker {
        // Where it is not found out, it is still known with the order that was asked for.
        if let Ok(Outcome::Broken(steps)) = check(VisibilityQuery { needs, ..asked }, budget) {
            return Ok(Some((needs, steps)));
        }
    }
    Ok(Some((asked.needs, steps)))
}

/// Checks a history.
///
/// # Errors
/// When the budget is used up.
fn check(asked: VisibilityQuery<'_>, budget: &Budget) -> Result<Outcome, Exhausted> {
    if (asked.sees, asked.needs) == (Visibility::Past, Needs::Data) {
        return without_sessions(asked, budget);
    }
    let in_sessions = asked.needs > Needs::Data;
    let places = match ready::places(asked.registers, in_sessions, budget)? {
        Some(places) => places,
        None => return Ok(Outcome::Circular),
    };
    let found = match asked.sees {
        Visibility::Past => causal::consequences(asked, budget)?,
        _ => Some(atomic::consequences(asked, budget)?),
    };
    let Some(found) = found else {
        return Ok(Outcome::Circular);
    };
    conclude(asked, &places, found, budget)
}

/// Whether a history is causal without the order of sessions: if it is with it, it is without.
fn without_sessions(asked: VisibilityQuery<'_>, budget: &Budget) -> Result<Outcome, Exhausted> {
    let needs = Needs::Process;
    let keeps_sessions = asked.order.is_none_or(|order| order.keeps_sessions);
    if keeps_sessions && check(VisibilityQuery { needs, ..asked }, budget)? == Outcome::Kept {
        return Ok(Outcome::Kept);
    }
    match ready::places(asked.registers, false, budget)? {
        None => Ok(Outcome::Circular),
        Some(places) => {
            let found = causal::walk(asked.registers, budget)?;
            conclude(asked, &places, found, budget)
        }
    }
}

fn conclude(
    asked: VisibilityQuery<'_>,
    places: &[u32],
    found: Vec<Before>,
    budget: &Budget,
) -> Result<Outcome, Exhausted> {
    if let Some(order) = asked.order {
        return Ok(against(asked.registers, order, &found));
    }
    if let Some(initial) = found.iter().find(|before| before.second == INIT) {
        return Ok(Outcome::Broken(vec![Step {
            txn: initial.first,
            why: StepReason::Seen(initial.reader),
        }]));
    }
    // In the order in which reads and sessions stand nothing goes back, most often nothing at all.
    let place = |txn: u32| places[txn as usize];
    if found
        .iter()
        .all(|before| place(before.first) < place(before.second))
    {
        return Ok(Outcome::Kept);
    }
    cycle(asked, found, budget)
}

/// A consequence against the order of versions, which agrees with reads and sessions; one that is
/// seen directly, if there is one.
fn against(registers: &Registers, order: Order<'_>, found: &[Before]) -> Outcome {
    let missed = |before: &Before| {
        let reads = registers.reads(before.reader).iter();
        let mut reads = reads.filter(|read| read.writer == before.second);
        let missed = reads.find(|&&read| order.is_after(registers, before.first, read));
        missed.map(|read| (*before, read.key))
    };
    let is_direct = |(before, _): &(Before, u32)| {
        let mut reads = registers.reads(before.reader).iter();
        reads.any(|read| read.writer == before.first)
    };
    let mut wrong = found.iter().filter_map(missed);
    let Some(first) = wrong.next() else {
        return Outcome::Kept;
    };
    let direct = is_direct(&first).then_some(first);
    let (before, key) = direct.or_else(|| wrong.find(is_direct)).unwrap_or(first);
    let seen = Step {
        txn: before.first,
        why: StepReason::Seen(before.reader),
    };
    let earlier = Step {
        txn: before.second,
        why: StepReason::Earlier(key),
    };
    let is_initial = before.second == INIT;
    Outcome::Broken(if is_initial {
        vec![seen]
    } else {
        vec![seen, earlier]
    })
}

/// A shortest cycle of reads, orders and consequences.
fn cycle(
    asked: VisibilityQuery<'_>,
    mut found: Vec<Before>,
    budget: &Budget,
) -> Result<Outcome, Exhausted> {
    let registers = asked.registers;
    found.sort_unstable_by_key(|before| (before.first, before.second, before.reader));
    found.dedup_by_key(|before| (before.first, before.second));
    let graph = Graph::build(registers.len(), |edges| {
        for before in &found {
            edges.add(before.first, before.second, Dep::Ww);
        }
        for txn in (0..).take(registers.len()) {
            for read in registers.reads(txn) {
                if read.writer != INIT {
                    edges.add(read.writer, txn, Dep::Wr);
                }
            }
            let previous = registers.previous[txn as usize];
            if asked.needs > Needs::Data && previous != NEVER {
                edges.add(previous, txn, Dep::Session);
            }
        }
    });
    let nothing_after = number(registers.len());
    let after = match asked.needs {
        Needs::Realtime => asked.after.to_vec(),
        _ => vec![nothing_after; registers.len()],
    };
    let dsg = Dsg { graph, after };
    budget.hold(registers.heap_bytes() + dsg.graph.heap_bytes() + 12 * found.len() as u64)?;
    let cycles = cycles::find(&dsg, budget);
    let shortest = cycles.found.iter();
    let shortest = shortest.min_by_key(|found| (found.cycle.steps.len(), found.anomaly));
    let Some(shortest) = shortest else {
        return match cycles.exhausted {
            Some(exhausted) => Err(exhausted),
            None if cycles.undecided.is_empty() => Ok(Outcome::Kept),
            None => Err(Exhausted::Steps),
        };
    };
    let steps = &shortest.cycle.steps;
    let step = |at: usize| {
        let (txn, dep) = steps[at];
        let (next, _) = steps[(at + 1) % steps.len()];
        let place = found.binary_search_by_key(&(txn, next), |one| (one.first, one.second));
        let why = match (dep, place) {
            (Dep::Ww, Ok(place)) => StepReason::Seen(found[place].reader),
            _ => StepReason::Dep(dep),
        };
        Step { txn, why }
    };
    Ok(Outcome::Broken((0..steps.len()).map(step).collect()))
}
