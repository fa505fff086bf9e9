//! Linearizability against a model that is given at run time, such as a user's program.
//!
//! A [`Specification`] says which states and results a call may have. Each of its steps is asked for
//! once. The search runs on sets of its states, so that a step may have several outcomes.

mod steps;
#[cfg(test)]
mod tests;

use std::sync::{Mutex, MutexGuard, PoisonError};

use history::{Access, Header, History, Operations};
use serde_json::Value;
use verdict::numbers::Numbers;
use verdict::words::{self, Story};
use verdict::{Budget, CheckResult, Reason, ties};

use self::steps::{CachedSteps, Call, StateSet};
use crate::frontier::SearchOutcome;
use crate::model::{Answer, Model, NEVER, RecordedOp};
use crate::parts::{self, Subhistory};
use crate::search;
use crate::witness::{self, DeadEnd};

/// How many concurrent operations a counterexample shows.
const CONCURRENT_SHOWN: usize = 4;
/// How many of the latest operations on a key are tried in other states.
const RETRIED_MAX: usize = 200;
pub(crate) const UNOBSERVED: &str =
    "no result depends on the state, so the history cannot fail: add a read that succeeds";

/// A sequential specification of an object, whose states, arguments and results are JSON.
pub trait Specification: Send {
    /// The initial state of every key.
    ///
    /// # Errors
    /// Why the specification gave no answer.
    fn initial(&mut self) -> Result<Value, String>;

    /// Every outcome that a call may have in a state; none if the call cannot complete in it. The
    /// state and the argument are JSON text.
    ///
    /// # Errors
    /// Why the specification gave no answer.
    fn step(&mut self, state: &str, f: &str, argument: &str) -> Result<Vec<Transition>, String>;
}

/// One outcome of a call.
#[derive(Debug, Clone, PartialEq)]
pub struct Transition {
    /// The state after the call.
    pub state: Value,
    /// The call's result; `None` allows any.
    pub result: Option<Value>,
}

impl Transition {
    /// Creates an outcome.
    pub fn new(state: Value, result: Option<Value>) -> Transition {
        Transition { state, result }
    }
}

struct SpecifiedModel<'s> {
    steps: Mutex<CachedSteps<'s>>,
    /// The functions that the history declares as reads.
    reads: Vec<String>,
    /// The functions whose results are ignored.
    ignored: Vec<String>,
    /// The function of the latest counterexample.
    violated: Mutex<Option<String>>,
}

impl<'s> SpecifiedModel<'s> {
    fn new(
        specification: &'s mut dyn Specification,
        history: &History,
        budget: &'s Budget,
    ) -> Self {
        let declared = Operations::of(&history.header)
            .unwrap_or_default()
            .functions;
        let reads = declared
            .into_iter()
            .filter(|(_, operation)| operation.access == Access::Read);
        SpecifiedModel {
            steps: Mutex::new(CachedSteps::new(specification, budget)),
            reads: reads.map(|(f, _)| f).collect(),
            ignored: Vec::new(),
            violated: Mutex::default(),
        }
    }

    fn check(&self, history: &History, budget: &Budget) -> CheckResult {
        let checked = ties::check(history, budget, |history| {
            check_in_event_order(self, history, budget)
        });
        let steps = self.steps();
        match steps.failure() {
            Some(reason) => CheckResult::unknown(reason),
            None => checked.count("model_steps", steps.asked()),
        }
    }

    fn steps(&self) -> MutexGuard<'_, CachedSteps<'s>> {
        self.steps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Model for SpecifiedModel<'_> {
    const NAME: &'static str = "custom";
    const ABOUT: &'static str = "";
    const METHOD: &'static str = "";

    type State = StateSet;
    /// A call, and its result if that is known.
    type Op = (Call, Option<u32>);

    fn of_header(_: &Header) -> Result<Self, String> {
        Err("a header cannot select a specification".to_owned())
    }

    fn read(&self, op: &RecordedOp<'_>, _: &mut Numbers) -> Result<Option<Self::Op>, String> {
        let is_read = self.reads.iter().any(|f| f == op.f);
        let mut steps = self.steps();
        let result = match op.answer {
            Answer::Fail => return Ok(None),
            Answer::Ok(result) if self.ignored.iter().all(|f| f != op.f) => {
                Some(steps.intern_value(result.to_json()))
            }
            _ if is_read => return Ok(None),
            _ => None,
        };
        let call = steps.intern_call(op.f, op.input.to_json(), is_read);
        Ok(Some((call, result)))
    }

    fn initial(&self) -> StateSet {
        steps::INITIAL
    }

    fn step(&self, state: &StateSet, &(call, result): &Self::Op) -> Option<StateSet> {
        self.steps().step(*state, call, result)
    }
}

/// Checks each key of a history against a specification. Its failure makes the verdict `unknown`.
pub fn check_specification(
    specification: &mut dyn Specification,
    history: &History,
    budget: &Budget,
) -> CheckResult {
    SpecifiedModel::new(specification, history, budget).check(history, budget)
}

/// Like [`check_specification`], but after a violation checks again without the results of its
/// function. `report` gets each violation, and then the verdict on the rest.
pub fn check_specification_further(
    specification: &mut dyn Specification,
    history: &History,
    budget: &Budget,
    mut report: impl FnMut(CheckResult),
) {
    let mut model = SpecifiedModel::new(specification, history, budget);
    loop {
        let checked = model.check(history, budget);
        let violated = model.violated.get_mut().ok().and_then(Option::take);
        match violated.filter(|_| checked.counterexample.is_some()) {
            Some(f) if model.ignored.contains(&f) => {
                let why = format!(
                    "the model does not allow a call of `{f}`, so nothing after it was checked"
                );
                return report(CheckResult::unknown(Reason::Coverage(why)));
            }
            Some(f) => model.ignored.push(f),
            None => return report(checked),
        }
        report(checked);
    }
}

fn check_in_event_order(
    model: &SpecifiedModel<'_>,
    history: &History,
    budget: &Budget,
) -> CheckResult {
    let parts = match parts::parse_subhistories(model, history, budget) {
        Ok(parts) => parts,
        Err(reason) => return CheckResult::unknown(reason),
    };
    let mut undecided = None;
    for part in &parts {
        let Some(dead_end) = witness::find_dead_end(model, &part.ops, budget) else {
            continue;
        };
        match search::search_linearization(model, &part.ops, &model.initial(), budget) {
            SearchOutcome::Linearizable => {}
            SearchOutcome::At(op) => return explain(model, history, part, op, dead_end),
            SearchOutcome::Exhausted { limit, .. } => {
                let at = history.event(part.ops[dead_end.op].ret as usize).recorded();
                let key = parts::describe_key(history, part.key);
                let text = format!("no order was found for {key} beyond event {at}");
                undecided.get_or_insert(Reason::exhausted(limit, text));
            }
        }
    }
    let all = parts.iter().flat_map(|part| &part.ops);
    let completed = all.filter(|timed| timed.ret != NEVER).count() as u64;
    let latest = parts
        .iter()
        .flat_map(|part| part.ops.iter().rev().take(RETRIED_MAX));
    let latest = latest
        .filter(|timed| timed.ret != NEVER)
        .map(|timed| timed.op);
    let constrains = model.steps().constrains();
    let vacuous = match completed {
        _ if !model.ignored.is_empty() => None,
        0 => Some("no operation is known to have succeeded"),
        _ if !constrains => {
            Some("the model accepted every call and every result, so it cannot fail")
        }
        _ if !model.steps().observes_state(latest) => Some(UNOBSERVED),
        _ => None,
    };
    let reason = undecided.or(vacuous.map(|why| Reason::Coverage(why.to_owned())));
    reason
        .map_or_else(CheckResult::valid, CheckResult::unknown)
        .count("keys", parts.len() as u64)
        .count("checked", completed)
}

/// The counterexample for the operation at `index`, which no linearization includes. The summary
/// has no states or values, so that its fingerprint is stable.
fn explain(
    model: &SpecifiedModel<'_>,
    history: &History,
    part: &Subhistory<(Call, Option<u32>)>,
    index: usize,
    dead_end: DeadEnd<StateSet>,
) -> CheckResult {
    let (failed, mut steps) = (&part.ops[index], model.steps());
    let event = |at: u32| history.event(at as usize);
    let (mut story, mut shown) = (Story::default(), vec![index]);
    let mut note = "no order of the operations so far gives this result".to_owned();
    let mut first = failed.call;
    if dead_end.op == index {
        let state = steps.describe_states(dead_end.state);
        let allowed = steps.describe_results(dead_end.state, failed.op.0);
        note = format!("in the state {state} the model {allowed}; no other order fits");
        for (op, state) in dead_end.changes {
            let timed = &part.ops[op];
            let (at, verb) = match timed.ret {
                ret if ret < failed.ret => (ret, "leaves"),
                _ => (timed.call, "may take effect, and leave"),
            };
            let state = steps.describe_states(state);
            story.add(event(at), format!("{verb} the state {state}"));
            first = first.min(at);
            shown.push(op);
        }
    }
    let concurrent = part.ops.iter().enumerate().rev().filter(|(at, timed)| {
        timed.call < failed.ret && timed.ret > failed.call && !shown.contains(at)
    });
    for (_, timed) in concurrent.take(CONCURRENT_SHOWN) {
        let note = match timed.ret {
            NEVER => "indeterminate: may take effect at any later time, or never",
            _ => "concurrent",
        };
        story.add(event(timed.call), note);
    }
    story.add(event(failed.ret), note);
    story.add_faults(history, first as usize..failed.ret as usize);
    let (call, key) = (event(failed.call), part.key);
    *model
        .violated
        .lock()
        .unwrap_or_else(PoisonError::into_inner) = Some(call.f().to_owned());
    let on_key = key.map_or_else(String::new, |key| words::on_key(history, key));
    CheckResult::invalid(story.finish(format!(
        "Impossible result: {} by {}{on_key} contradicts the model in every order of the operations",
        call.f(),
        words::who(call)
    )))
}
