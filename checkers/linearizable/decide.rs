//! Decides the parts of a history, each by the cheapest method that can.

use verdict::{Budget, Exhausted};

use crate::frontier::SearchOutcome;
use crate::model::{Core, Model, Shortcut};
use crate::parts::Part;
use crate::threads::map_until_first_failure;
use crate::{ranks, search};

/// The result of checking one part.
pub(crate) enum Decision {
    /// A linearization exists.
    Linearizable,
    /// These operations are not linearizable even in isolation.
    NotLinearizable(Core),
    /// These operations are not linearizable in isolation, and need no minimization.
    Shown(Vec<usize>),
    /// No linearization includes the completion of the operation at this index.
    At(usize),
    /// The responses of these operations are inconsistent, whatever the outcomes of all others.
    Answers(Vec<usize>),
    /// A limit was reached after `decided` operations.
    Exhausted { limit: Exhausted, decided: usize },
}

/// The combined decisions for the parts of a history.
pub(crate) struct DecisionSummary {
    /// The number of parts decided by a fast path; `searched` counts those decided by search.
    pub(crate) known: u64,
    pub(crate) searched: u64,
    /// The first part that is not linearizable or exhausted the budget.
    pub(crate) failure_or_limit: Option<(usize, Decision)>,
}

/// Decides the parts, fast paths first, and stops at the first part that is not linearizable or
/// exhausts the budget.
pub(crate) fn decide_parts<M: Model>(
    model: &M,
    parts: &[Part<M::Op>],
    budget: &Budget,
) -> DecisionSummary {
    let lengths: Vec<usize> = parts.iter().map(|part| part.ops.len()).collect();
    let shortcut = |index: usize| shortcut(model, &parts[index]);
    let search = |index: usize, budget: &Budget| search(model, &parts[index], budget);
    decide_all_erased(&lengths, &shortcut, &search, budget)
}

/// The non-generic body of [`decide_parts`], compiled once for all models.
fn decide_all_erased(
    lengths: &[usize],
    shortcut: &(dyn Fn(usize) -> Option<Decision> + Sync),
    search: &(dyn Fn(usize, &Budget) -> Decision + Sync),
    budget: &Budget,
) -> DecisionSummary {
    let indices: Vec<usize> = (0..lengths.len()).collect();
    let known = map_until_first_failure(&indices, budget.threads(), &|index| {
        shortcut(index).map(Decision::into_failure)
    });
    let mut decided = DecisionSummary {
        known: 0,
        searched: 0,
        failure_or_limit: None,
    };
    let mut hard = Vec::new();
    for (index, known) in known {
        match known {
            None => hard.push(index),
            Some(failure) => {
                decided.known += 1;
                decided.failure_or_limit = failure.map(|failure| (index, failure));
            }
        }
    }
    if decided.failure_or_limit.is_some() {
        return decided;
    }
    ranks::sort_by(&mut hard, &|index| lengths[index]);
    let threads = budget.threads().min(hard.len().max(1));
    let mut left = &hard[..];
    for (threads, budget) in [(threads, &budget.divided(threads)), (1, budget)] {
        let searched = map_until_first_failure(left, threads, &|index| {
            Some(search(index, budget).into_failure())
        });
        decided.failure_or_limit = None;
        for (index, found) in searched {
            decided.searched += 1;
            decided.failure_or_limit = found.flatten().map(|found| (index, found));
        }
        let Some((at, Decision::Exhausted { limit, .. })) = &decided.failure_or_limit else {
            break;
        };
        decided.searched -= 1;
        // A search that exceeded its share of the memory may succeed with all of it.
        if threads == 1 || !matches!(limit, Exhausted::Memory(_)) {
            break;
        }
        let from = left.iter().position(|index| index == at);
        left = &left[from.unwrap_or(0)..];
    }
    decided
}

impl Decision {
    fn into_failure(self) -> Option<Decision> {
        match self {
            Decision::Linearizable => None,
            other => Some(other),
        }
    }
}

/// Decides a part by the model's fast path, if one applies.
fn shortcut<M: Model>(model: &M, part: &Part<M::Op>) -> Option<Decision> {
    match model.shortcut(&part.ops) {
        Shortcut::Linearizable => Some(Decision::Linearizable),
        Shortcut::NotLinearizable(core) => Some(Decision::NotLinearizable(core)),
        Shortcut::At(index) => Some(Decision::At(index)),
        Shortcut::Answers(indices) => Some(Decision::Answers(indices)),
        Shortcut::None => None,
    }
}

fn search<M: Model>(model: &M, part: &Part<M::Op>, budget: &Budget) -> Decision {
    if let Err(limit) = budget.spend(part.ops.len() as u64) {
        return Decision::Exhausted { limit, decided: 0 };
    }
    match search::decide(model, &part.ops, &model.initial(), budget) {
        SearchOutcome::Linearizable => Decision::Linearizable,
        SearchOutcome::At(index) => Decision::At(index),
        SearchOutcome::Exhausted { limit, decided } => Decision::Exhausted { limit, decided },
    }
}

/// Decides one part by the cheapest method that can.
pub(crate) fn decide<M: Model>(model: &M, part: &Part<M::Op>, budget: &Budget) -> Decision {
    shortcut(model, part).unwrap_or_else(|| search(model, part, budget))
}
