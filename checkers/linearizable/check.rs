//! Checks a history against a model: parses its operations, decides linearizability and explains
//! any violation.

use history::History;
use verdict::gravity::{self, InForce};
use verdict::{Budget, CheckResult, Count, Reason, ties};

use crate::decide::{self, Decision, DecisionSummary};
use crate::machine::NEVER;
use crate::model::Model;
use crate::parts::{self, Subhistory};
use crate::threads::parallel_map;
use crate::{explain, search};

/// The count of the results that depend on the state.
pub(crate) const OBSERVING: &str = "observing";

/// Checks a history against a built-in or custom model.
///
/// Keys are checked on as many threads as the budget allows; the verdict does not depend on it.
pub fn check<M: Model>(history: &History, budget: &Budget) -> CheckResult {
    ties::check(history, budget, |history| {
        check_in_event_order::<M>(history, budget)
    })
}

/// Checks a history, taking the order of its events as the real-time order.
fn check_in_event_order<M: Model>(history: &History, budget: &Budget) -> CheckResult {
    let valid = || CheckResult::valid().note(format!("the model is `{}`", M::NAME));
    let model = match M::of_header(&history.header) {
        Ok(model) => model.knowing(history),
        Err(error) => return CheckResult::unknown(Reason::Coverage(error)),
    };
    let parts = match parts::parse_subhistories(&model, history, budget) {
        Ok(parts) => parts,
        Err(unknown) => return CheckResult::unknown(unknown),
    };
    let decided = decide::check_subhistories(&model, &parts, budget);
    let counts = CheckCounts::of::<M>(history, &parts, &decided, budget.threads());
    let result = match decided.failure_or_limit {
        None => valid(),
        Some((at, Decision::Exhausted { limit, decided })) => {
            let part = &parts[at];
            let text = format!(
                "{} of {} keys decided, and {} checked up to completion {decided} of {}",
                counts.by_fast_path + counts.searched,
                parts.len(),
                parts::describe_key(history, part.key),
                part.ops.iter().filter(|timed| timed.ret != NEVER).count()
            );
            CheckResult::unknown(Reason::exhausted(limit, text))
        }
        Some((at, failure)) => explain_worst_violation(history, &model, &parts, budget)
            .unwrap_or_else(|| {
                explain::explain_failure(history, &model, &parts[at], &failure, budget)
            }),
    };
    let mut completed = parts
        .iter()
        .flat_map(|part| &part.ops)
        .filter(|timed| timed.ret != NEVER);
    let is_blind = counts.certain > 0 && !completed.any(|timed| model.observes(&timed.op));
    let result = counts.add_to_result(history, result);
    if is_blind {
        result.count(OBSERVING, 0)
    } else {
        result
    }
}

/// Builds a counterexample for the most severe violation in any subhistory, if the model ranks
/// violations.
pub(crate) fn explain_worst_violation<M: Model>(
    history: &History,
    model: &M,
    parts: &[Subhistory<M::Op>],
    budget: &Budget,
) -> Option<CheckResult> {
    let faults = InForce::of(history);
    let severity = |since: u32, still: u32| {
        let [since, still] = [since, still].map(|event| history.event(event as usize).time());
        faults.gravity((since, still), still.saturating_sub(since))
    };
    let shown = parts.iter().filter_map(|part| {
        let (gravity, indices) = model.gravest(&part.ops, &severity)?;
        Some((gravity, part, indices))
    });
    let (_, part, indices) = gravity::gravest(shown, |&(gravity, ..)| gravity)?;
    let shown = Decision::Shown(indices);
    Some(explain::explain_failure(
        history, model, part, &shown, budget,
    ))
}

/// Whether a history is linearizable under a model, using the order of its events and building no
/// counterexample. `None` if the check is inconclusive.
pub fn is_linearizable<M: Model>(history: &History, budget: &Budget) -> Option<bool> {
    let model = M::of_header(&history.header).ok()?.knowing(history);
    let parts = parts::parse_subhistories(&model, history, budget).ok()?;
    match decide::check_subhistories(&model, &parts, budget).failure_or_limit {
        None => Some(true),
        Some((_, Decision::Exhausted { .. })) => None,
        Some(_) => Some(false),
    }
}

/// The counts that a check reports: keys, operations and decision methods.
struct CheckCounts {
    keys: u64,
    /// The number of completed operations, by function id.
    completed: Vec<u64>,
    certain: u64,
    indeterminate: u64,
    concurrent_max: u64,
    by_fast_path: u64,
    searched: u64,
}

impl CheckCounts {
    fn zero(history: &History) -> CheckCounts {
        CheckCounts {
            keys: 0,
            completed: vec![0; history.functions().count()],
            certain: 0,
            indeterminate: 0,
            concurrent_max: 0,
            by_fast_path: 0,
            searched: 0,
        }
    }

    fn of<M: Model>(
        history: &History,
        parts: &[Subhistory<M::Op>],
        decided: &DecisionSummary,
        threads: usize,
    ) -> CheckCounts {
        let mut all = CheckCounts {
            keys: parts.len() as u64,
            by_fast_path: decided.by_fast_path,
            searched: decided.searched,
            ..CheckCounts::zero(history)
        };
        let counted = parallel_map(parts.len(), threads, &|at| {
            let mut counts = CheckCounts::zero(history);
            for timed in &parts[at].ops {
                if timed.ret == NEVER {
                    counts.indeterminate += 1;
                } else {
                    let event = history.event(timed.call as usize);
                    counts.completed[event.f_id() as usize] += 1;
                    counts.certain += 1;
                }
            }
            counts.concurrent_max = search::max_concurrency(&parts[at].ops) as u64;
            counts
        });
        for counts in counted {
            all.certain += counts.certain;
            all.indeterminate += counts.indeterminate;
            all.concurrent_max = all.concurrent_max.max(counts.concurrent_max);
            for (all, completed) in all.completed.iter_mut().zip(counts.completed) {
                *all += completed;
            }
        }
        all
    }

    fn add_to_result(&self, history: &History, mut result: CheckResult) -> CheckResult {
        result = result.count("keys", self.keys);
        for (f, &count) in history.functions().zip(&self.completed) {
            if count > 0 {
                result = result.with(Count::number("ops", count).of(f));
            }
        }
        result
            .count("certain", self.certain)
            .count("unanswered", self.indeterminate)
            .count("concurrent_max", self.concurrent_max)
            .count("keys_by_shortcut", self.by_fast_path)
            .count("keys_by_search", self.searched)
            .count(
                "keys_undecided",
                self.keys - self.by_fast_path - self.searched,
            )
    }
}
