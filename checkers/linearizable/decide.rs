//! Decides linearizability of each independent subhistory, by a fast path if one applies and
//! otherwise by search.

use verdict::{Budget, Exhausted};

use crate::frontier::SearchOutcome;
use crate::model::{Core, Model, Shortcut};
use crate::parts::Subhistory;
use crate::threads::map_until_first_failure;
use crate::{ranks, search};

/// The result of checking one subhistory.
pub(crate) enum Decision {
    Linearizable,
    /// These operations are not linearizable even in isolation.
    NotLinearizable(Core),
    /// The operations at these indices form a counterexample that needs no minimization.
    Shown(Vec<usize>),
    /// No linearization includes the completion of the operation at this index.
    At(usize),
    /// The responses of these operations are inconsistent, whatever the outcomes of all others.
    Answers(Vec<usize>),
    /// A limit was reached after `decided` operations.
    Exhausted {
        limit: Exhausted,
        decided: usize,
    },
}

/// The combined results for all subhistories.
pub(crate) struct DecisionSummary {
    /// The number of subhistories decided by a fast path; `searched` counts those decided by
    /// search.
    pub(crate) by_fast_path: u64,
    pub(crate) searched: u64,
    /// The index and result of the first subhistory that is not linearizable or exhausted the
    /// budget.
    pub(crate) failure_or_limit: Option<(usize, Decision)>,
}

/// Checks the subhistories, fast paths first, and stops at the first that is not linearizable or
/// exhausts the budget.
pub(crate) fn check_subhistories<M: Model>(
    model: &M,
    parts: &[Subhistory<M::Op>],
    budget: &Budget,
) -> DecisionSummary {
    let lengths: Vec<usize> = parts.iter().map(|part| part.ops.len()).collect();
    let shortcut = |index: usize| check_by_fast_path(model, &parts[index]);
    let search = |index: usize, budget: &Budget| check_by_search(model, &parts[index], budget);
    check_subhistories_erased(&lengths, &shortcut, &search, budget)
}

/// The non-generic body of [`check_subhistories`], compiled once for all models.
fn check_subhistories_erased(
    lengths: &[usize],
    shortcut: &(dyn Fn(usize) -> Option<Decision> + Sync),
    search: &(dyn Fn(usize, &Budget) -> Decision + Sync),
    budget: &Budget,
) -> DecisionSummary {
    let indices: Vec<usize> = (0..lengths.len()).collect();
    let results = map_until_first_failure(&indices, budget.threads(), &|index| {
        shortcut(index).map(Decision::into_failure)
    });
    let mut decided = DecisionSummary {
        by_fast_path: 0,
        searched: 0,
        failure_or_limit: None,
    };
    let mut hard = Vec::new();
    for (index, result) in results {
        match result {
            None => hard.push(index),
            Some(failure) => {
                decided.by_fast_path += 1;
                decided.failure_or_limit = failure.map(|failure| (index, failure));
            }
        }
    }
    if decided.failure_or_limit.is_some() {
        return decided;
    }
    ranks::sort_indices_by_key(&mut hard, &|index| lengths[index]);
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

/// Checks a subhistory with the model's fast path, if one applies.
fn check_by_fast_path<M: Model>(model: &M, part: &Subhistory<M::Op>) -> Option<Decision> {
    match model.shortcut(&part.ops) {
        Shortcut::Linearizable => Some(Decision::Linearizable),
        Shortcut::NotLinearizable(core) => Some(Decision::NotLinearizable(core)),
        Shortcut::At(index) => Some(Decision::At(index)),
        Shortcut::Answers(indices) => Some(Decision::Answers(indices)),
        Shortcut::None => None,
    }
}

fn check_by_search<M: Model>(model: &M, part: &Subhistory<M::Op>, budget: &Budget) -> Decision {
    if let Err(limit) = budget.spend(part.ops.len() as u64) {
        return Decision::Exhausted { limit, decided: 0 };
    }
    match search::search_linearization(model, &part.ops, &model.initial(), budget) {
        SearchOutcome::Linearizable => Decision::Linearizable,
        SearchOutcome::At(index) => Decision::At(index),
        SearchOutcome::Exhausted { limit, decided } => Decision::Exhausted { limit, decided },
    }
}

/// Checks one subhistory by the model's fast path, or else by search.
pub(crate) fn check_subhistory<M: Model>(
    model: &M,
    part: &Subhistory<M::Op>,
    budget: &Budget,
) -> Decision {
    check_by_fast_path(model, part).unwrap_or_else(|| check_by_search(model, part, budget))
}
