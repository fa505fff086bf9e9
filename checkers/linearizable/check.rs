//! Checks a history against a model: parses its operations, decides it and explains any violation.

use history::History;
use verdict::gravity::{self, InForce};
use verdict::{Budget, Checked, Count, Reason, ties};

use crate::decide::{self, Decision, DecisionSummary};
use crate::machine::NEVER;
use crate::model::Model;
use crate::parts::{self, Part};
use crate::threads::each;
use crate::{explain, search};

/// Holds a history against a model: one of the list, or any other.
///
/// Keys are checked on as many threads as the budget allows; the verdict does not depend on it.
pub fn check<M: Model>(history: &History, budget: &Budget) -> Checked {
    ties::check(history, budget, |history| as_ordered::<M>(history, budget))
}

/// The same by the order of events.
fn as_ordered<M: Model>(history: &History, budget: &Budget) -> Checked {
    let valid = || Checked::valid().note(format!("the model is `{}`", M::NAME));
    let model = match M::of_header(&history.header) {
        Ok(model) => model.knowing(history),
        Err(wrong) => return Checked::unknown(Reason::Coverage(wrong)),
    };
    let parts = match parts::read(&model, history, budget) {
        Ok(parts) => parts,
        Err(unknown) => return Checked::unknown(unknown),
    };
    let decided = decide::all(&model, &parts, budget);
    let counts = Counts::of::<M>(history, &parts, &decided, budget.threads());
    let result = match decided.last {
        None => valid(),
        Some((at, Decision::Exhausted { limit, decided })) => {
            let part = &parts[at];
            let text = format!(
                "{} of {} keys decided, and {} checked up to completion {decided} of {}",
                counts.known + counts.searched,
                parts.len(),
                parts::name(history, part.key),
                part.ops.iter().filter(|timed| timed.ret != NEVER).count()
            );
            Checked::unknown(Reason::exhausted(limit, text))
        }
        Some((at, failure)) => gravest(history, &model, &parts, budget)
            .unwrap_or_else(|| explain::explain(history, &model, &parts[at], &failure, budget)),
    };
    counts.add_to(history, result)
}

/// Of all that has no order, what shows it best, if the model can tell.
pub(crate) fn gravest<M: Model>(
    history: &History,
    model: &M,
    parts: &[Part<M::Op>],
    budget: &Budget,
) -> Option<Checked> {
    let faults = InForce::of(history);
    let weigh = |since: u32, still: u32| {
        let [since, still] = [since, still].map(|event| history.event(event as usize).time());
        faults.gravity((since, still), still.saturating_sub(since))
    };
    let shown = parts.iter().filter_map(|part| {
        let (gravity, places) = model.gravest(&part.ops, &weigh)?;
        Some((gravity, part, places))
    });
    let (_, part, places) = gravity::gravest(shown, |&(gravity, ..)| gravity)?;
    let shown = Decision::Shown(places);
    Some(explain::explain(history, model, part, &shown, budget))
}

/// Whether a history is linearizable by a model, by the order of its events and without explaining
/// why not; nothing if that cannot be found out.
pub fn is_linearizable<M: Model>(history: &History, budget: &Budget) -> Option<bool> {
    let model = M::of_header(&history.header).ok()?.knowing(history);
    let parts = parts::read(&model, history, budget).ok()?;
    match decide::all(&model, &parts, budget).last {
        None => Some(true),
        Some((_, Decision::Exhausted { .. })) => None,
        Some(_) => Some(false),
    }
}

/// What there was to decide, and how it was decided.
struct Counts {
    keys: u64,
    /// By the number of the function, the operations that happened.
    happened: Vec<u64>,
    certain: u64,
    unanswered: u64,
    concurrent_max: u64,
    known: u64,
    searched: u64,
}

impl Counts {
    /// Nothing yet.
    fn none(history: &History) -> Counts {
        Counts {
            keys: 0,
            happened: vec![0; history.functions().count()],
            certain: 0,
            unanswered: 0,
            concurrent_max: 0,
            known: 0,
            searched: 0,
        }
    }

    fn of<M: Model>(
        history: &History,
        parts: &[Part<M::Op>],
        decided: &DecisionSummary,
        threads: usize,
    ) -> Counts {
        let mut all = Counts {
            keys: parts.len() as u64,
            known: decided.known,
            searched: decided.searched,
            ..Counts::none(history)
        };
        let counted = each(parts.len(), threads, &|at| {
            let mut counts = Counts::none(history);
            for timed in &parts[at].ops {
                if timed.ret == NEVER {
                    counts.unanswered += 1;
                } else {
                    let event = history.event(timed.call as usize);
                    counts.happened[event.f_id() as usize] += 1;
                    counts.certain += 1;
                }
            }
            counts.concurrent_max = search::concurrency(&parts[at].ops) as u64;
            counts
        });
        for counts in counted {
            all.certain += counts.certain;
            all.unanswered += counts.unanswered;
            all.concurrent_max = all.concurrent_max.max(counts.concurrent_max);
            for (all, happened) in all.happened.iter_mut().zip(counts.happened) {
                *all += happened;
            }
        }
        all
    }

    fn add_to(&self, history: &History, mut result: Checked) -> Checked {
        result = result.count("keys", self.keys);
        for (f, &count) in history.functions().zip(&self.happened) {
            if count > 0 {
                result = result.with(Count::number("ops", count).of(f));
            }
        }
        result
            .count("certain", self.certain)
            .count("unanswered", self.unanswered)
            .count("concurrent_max", self.concurrent_max)
            .count("keys_by_shortcut", self.known)
            .count("keys_by_search", self.searched)
            .count("keys_undecided", self.keys - self.known - self.searched)
    }
}
