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

pub(crate) use query::{VersionOrder, Visibility, VisibilityQuery};
pub(crate) use ready::TopoSort;

use verdict::{Budget, Exhausted};

use self::explain::Explainer;
use self::query::{Constraint, Step, StepReason};
use super::anomalies::OrderKind;
use super::cycles;
use super::dsg::Dsg;
use super::graph::{Dep, Graph};
use super::id::to_id;
use super::input::{NEVER, Transactions};
use super::registers::{INIT, RegisterTxns};
use super::report::Report;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum VisibilityOutcome {
    Satisfied,
    /// The history violates the level: each step must commit before the next, and the last before
    /// the first.
    Violated(Vec<Step>),
    /// Read dependencies and session or real-time order already form a cycle, which is reported as
    /// G1c.
    Cyclic,
}

/// Reports a violation of the level, other than G1c, with the weakest ordering constraint (data,
/// session or real-time) that shows it. Fails if the budget is exhausted.
pub(crate) fn report_visibility_violation(
    txns: &Transactions<'_>,
    query: VisibilityQuery<'_>,
    budget: &Budget,
    report: &mut Report,
) -> Result<(), Exhausted> {
    let VisibilityOutcome::Violated(steps) = check_visibility(query, budget)? else {
        return Ok(());
    };
    let mut weaker = OrderKind::ALL
        .into_iter()
        .filter(|&needs| needs < query.needs);
    // If a weaker check runs out of budget, the violation under the requested order is reported.
    let weakest = weaker.find_map(|needs| {
        match check_visibility(VisibilityQuery { needs, ..query }, budget) {
            Ok(VisibilityOutcome::Violated(steps)) => Some((needs, steps)),
            _ => None,
        }
    });
    let (needs, steps) = weakest.unwrap_or((query.needs, steps));
    let explainer = Explainer {
        txns,
        registers: query.registers,
        after: query.after,
        order: query.order,
    };
    let example = explainer.explain_violation(query.visibility, needs, &steps);
    report.add_anomaly(
        query.visibility.anomaly_kind().with_order(needs),
        1,
        example,
    );
    Ok(())
}

/// Checks the visibility axiom with exactly the ordering constraints in `query.needs`.
fn check_visibility(
    query: VisibilityQuery<'_>,
    budget: &Budget,
) -> Result<VisibilityOutcome, Exhausted> {
    if (query.visibility, query.needs) == (Visibility::Past, OrderKind::Data) {
        return check_without_session_order(query, budget);
    }
    let in_sessions = query.needs > OrderKind::Data;
    let Some(positions) = ready::topological_positions(query.registers, in_sessions, budget)?
    else {
        return Ok(VisibilityOutcome::Cyclic);
    };
    let found = match query.visibility {
        Visibility::Past => causal::derive_constraints(query, budget)?,
        _ => Some(atomic::derive_constraints(query, budget)?),
    };
    let Some(found) = found else {
        return Ok(VisibilityOutcome::Cyclic);
    };
    check_constraints(query, &positions, found, budget)
}

/// Checks causal consistency without session order. Tries the faster check with session order
/// first, which is stricter.
fn check_without_session_order(
    query: VisibilityQuery<'_>,
    budget: &Budget,
) -> Result<VisibilityOutcome, Exhausted> {
    let needs = OrderKind::Process;
    let keeps_sessions = query.order.is_none_or(|order| order.keeps_sessions);
    if keeps_sessions
        && check_visibility(VisibilityQuery { needs, ..query }, budget)?
            == VisibilityOutcome::Satisfied
    {
        return Ok(VisibilityOutcome::Satisfied);
    }
    match ready::topological_positions(query.registers, false, budget)? {
        None => Ok(VisibilityOutcome::Cyclic),
        Some(positions) => {
            let found = causal::derive_sessionless_constraints(query.registers, budget)?;
            check_constraints(query, &positions, found, budget)
        }
    }
}

fn check_constraints(
    query: VisibilityQuery<'_>,
    positions: &[u32],
    found: Vec<Constraint>,
    budget: &Budget,
) -> Result<VisibilityOutcome, Exhausted> {
    if let Some(order) = query.order {
        return Ok(check_version_order(query.registers, order, &found));
    }
    if let Some(initial) = found.iter().find(|before| before.second == INIT) {
        return Ok(VisibilityOutcome::Violated(vec![Step {
            txn: initial.first,
            why: StepReason::VisibleTo(initial.reader),
        }]));
    }
    // Usually the topological order of reads and sessions already satisfies every constraint.
    let position = |txn: u32| positions[txn as usize];
    if found
        .iter()
        .all(|before| position(before.first) < position(before.second))
    {
        return Ok(VisibilityOutcome::Satisfied);
    }
    find_constraint_cycle(query, found, budget)
}

/// Finds a constraint that contradicts the known version order, preferring one that comes from a
/// direct read.
fn check_version_order(
    registers: &RegisterTxns,
    order: VersionOrder<'_>,
    found: &[Constraint],
) -> VisibilityOutcome {
    let missed = |before: &Constraint| {
        let reads = registers.reads(before.reader).iter();
        let mut reads = reads.filter(|read| read.writer == before.second);
        let missed = reads.find(|&&read| order.wrote_later_version(registers, before.first, read));
        missed.map(|read| (*before, read.key))
    };
    let is_direct = |(before, _): &(Constraint, u32)| {
        let mut reads = registers.reads(before.reader).iter();
        reads.any(|read| read.writer == before.first)
    };
    let mut violated = found.iter().filter_map(missed);
    let Some(first) = violated.next() else {
        return VisibilityOutcome::Satisfied;
    };
    let direct = is_direct(&first).then_some(first);
    let (before, key) = direct.or_else(|| violated.find(is_direct)).unwrap_or(first);
    let seen = Step {
        txn: before.first,
        why: StepReason::VisibleTo(before.reader),
    };
    let earlier = Step {
        txn: before.second,
        why: StepReason::Earlier(key),
    };
    let is_initial = before.second == INIT;
    VisibilityOutcome::Violated(if is_initial {
        vec![seen]
    } else {
        vec![seen, earlier]
    })
}

/// Finds a shortest cycle of read dependencies, applicable orders and derived constraints.
fn find_constraint_cycle(
    query: VisibilityQuery<'_>,
    mut found: Vec<Constraint>,
    budget: &Budget,
) -> Result<VisibilityOutcome, Exhausted> {
    let registers = query.registers;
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
            if query.needs > OrderKind::Data && previous != NEVER {
                edges.add(previous, txn, Dep::Session);
            }
        }
    });
    let nothing_after = to_id(registers.len());
    let after = match query.needs {
        OrderKind::Realtime => query.after.to_vec(),
        _ => vec![nothing_after; registers.len()],
    };
    let dsg = Dsg { graph, after };
    budget.hold(registers.heap_bytes() + dsg.graph.heap_bytes() + 12 * found.len() as u64)?;
    let cycles = cycles::find_all_cycles(&dsg, budget);
    let shortest = cycles.found.iter();
    let shortest = shortest.min_by_key(|found| (found.cycle.steps.len(), found.anomaly));
    let Some(shortest) = shortest else {
        return match cycles.exhausted {
            Some(exhausted) => Err(exhausted),
            None if cycles.undecided.is_empty() => Ok(VisibilityOutcome::Satisfied),
            None => Err(Exhausted::Steps),
        };
    };
    let steps = &shortest.cycle.steps;
    let step = |at: usize| {
        let (txn, dep) = steps[at];
        let (next, _) = steps[(at + 1) % steps.len()];
        let position = found.binary_search_by_key(&(txn, next), |one| (one.first, one.second));
        let why = match (dep, position) {
            (Dep::Ww, Ok(position)) => StepReason::VisibleTo(found[position].reader),
            _ => StepReason::Dep(dep),
        };
        Step { txn, why }
    };
    Ok(VisibilityOutcome::Violated(
        (0..steps.len()).map(step).collect(),
    ))
}
