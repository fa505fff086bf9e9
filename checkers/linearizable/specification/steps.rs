//! Interns the states, calls and results of a specification, and caches its steps.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use serde_json::Value;
use verdict::{Budget, Reason};

use super::Specification;
use crate::search::Interner;

/// An interned function with its argument.
pub(super) type Call = u32;
/// An interned set of the states that the object may be in.
pub(super) type StateSet = u32;
pub(super) const INITIAL: StateSet = 0;

/// The longest description of a state or a result.
const SHOWN_CHARS: usize = 160;
/// The approximate memory of one table entry, besides its text.
const ENTRY_BYTES: u64 = 100;

/// A state after a step, and the result if the step prescribes one.
type Outcomes = Arc<[(u32, Option<u32>)]>;

pub(super) struct CachedSteps<'s> {
    specification: &'s mut dyn Specification,
    budget: &'s Budget,
    /// States, arguments and results, as canonical JSON.
    values: Interner<Arc<str>>,
    sets: Interner<Arc<[u32]>>,
    /// The function, the argument, and whether it is a read.
    calls: Interner<(Arc<str>, u32, bool)>,
    outcomes: FxHashMap<(u32, Call), Outcomes>,
    bytes: u64,
    /// Whether some step prescribed a result, or was impossible.
    constrains: bool,
    /// After a failure every step is impossible, which ends the search.
    failure: Option<Reason>,
}

impl<'s> CachedSteps<'s> {
    pub(super) fn new(specification: &'s mut dyn Specification, budget: &'s Budget) -> Self {
        let initial = specification.initial();
        let mut steps = CachedSteps {
            specification,
            budget,
            values: Interner::new(),
            sets: Interner::new(),
            calls: Interner::new(),
            outcomes: FxHashMap::default(),
            bytes: 0,
            constrains: false,
            failure: initial.as_ref().err().cloned().map(Reason::Bug),
        };
        let initial = steps.intern_value(initial.unwrap_or_default());
        steps.sets.intern(&[initial].into());
        steps
    }

    pub(super) fn failure(&self) -> Option<Reason> {
        self.failure.clone()
    }

    pub(super) fn constrains(&self) -> bool {
        self.constrains
    }

    /// Whether one of these results would be impossible in another state: the initial one, the one
    /// after the call, or the last that the search found.
    pub(super) fn observes_state(
        &mut self,
        mut results: impl Iterator<Item = (Call, Option<u32>)>,
    ) -> bool {
        let (failure, last) = (self.failure.clone(), self.sets.all.len() as StateSet - 1);
        let observes = results.any(|(call, result)| {
            let after = self.step(INITIAL, call, result);
            after.is_none_or(|after| {
                let sets = [after, last].map(|set| self.sets.all[set as usize].clone());
                sets.concat().into_iter().any(|state| {
                    let from = self.sets.intern(&[state].into());
                    self.step(from, call, result).is_none()
                })
            })
        });
        // A specification need not answer for a state in which the history never made the call.
        self.failure = failure;
        observes
    }

    /// The number of steps that the specification was asked for.
    pub(super) fn asked(&self) -> u64 {
        self.outcomes.len() as u64
    }

    pub(super) fn intern_value(&mut self, mut value: Value) -> u32 {
        canonicalize(&mut value);
        let (text, known) = (value.to_string(), self.values.all.len());
        let id = self.values.intern(&text.as_str().into());
        if self.values.all.len() > known {
            self.bytes += 2 * ENTRY_BYTES + text.len() as u64;
        }
        id
    }

    pub(super) fn intern_call(&mut self, f: &str, argument: Value, is_read: bool) -> Call {
        let argument = self.intern_value(argument);
        self.calls.intern(&(f.into(), argument, is_read))
    }

    /// The states after a call with this result; `None` if it is impossible in all of `from`.
    pub(super) fn step(&mut self, from: StateSet, call: Call, result: Option<u32>) -> Option<u32> {
        let mut states = Vec::new();
        for &state in self.sets.all[from as usize].clone().iter() {
            let outcomes = self.outcomes_of(state, call)?;
            let fits = |prescribed: Option<u32>| result.zip(prescribed).is_none_or(|(a, b)| a == b);
            states.extend(outcomes.iter().filter(|one| fits(one.1)).map(|one| one.0));
        }
        states.sort_unstable();
        states.dedup();
        (!states.is_empty()).then(|| self.sets.intern(&states.into()))
    }

    fn outcomes_of(&mut self, state: u32, call: Call) -> Option<Outcomes> {
        if self.failure.is_some() {
            return None;
        }
        if let Some(known) = self.outcomes.get(&(state, call)) {
            return Some(known.clone());
        }
        let asked = self.ask(state, call);
        let outcomes = asked.map_err(|reason| self.failure = Some(reason)).ok()?;
        self.constrains |= outcomes.is_empty() || outcomes.iter().all(|one| one.1.is_some());
        self.outcomes.insert((state, call), outcomes.clone());
        Some(outcomes)
    }

    fn ask(&mut self, state: u32, call: Call) -> Result<Outcomes, Reason> {
        self.bytes += ENTRY_BYTES;
        let within_budget = self.budget.hold(self.bytes).and(self.budget.spend(1));
        within_budget
            .map_err(|limit| Reason::exhausted(limit, format!("{} model steps", self.asked())))?;
        let (f, argument, is_read) = self.calls.all[call as usize].clone();
        let [before, argument] = [state, argument].map(|id| &self.values.all[id as usize]);
        let transitions = self.specification.step(before, &f, argument);
        let mut outcomes = Vec::new();
        for transition in transitions.map_err(Reason::Bug)? {
            let after = self.intern_value(transition.state);
            if is_read && after != state {
                return Err(Reason::Bug(format!(
                    "`{f}` is declared as a read, but the model changes the state {} to {}",
                    self.describe([state]),
                    self.describe([after])
                )));
            }
            let result = transition.result.map(|result| self.intern_value(result));
            outcomes.push((after, result));
        }
        Ok(outcomes.into())
    }

    pub(super) fn describe_states(&self, set: StateSet) -> String {
        self.describe(self.sets.all[set as usize].iter().copied())
    }

    /// What the model does with a call: `returns 1 or 2`.
    pub(super) fn describe_results(&mut self, set: StateSet, call: Call) -> String {
        let mut results = Vec::new();
        for &state in self.sets.all[set as usize].clone().iter() {
            let outcomes = self.outcomes_of(state, call).unwrap_or_default();
            results.extend(outcomes.iter().filter_map(|one| one.1));
        }
        results.sort_unstable();
        results.dedup();
        if results.is_empty() {
            "does not allow the call".to_owned()
        } else {
            format!("returns {}", self.describe(results))
        }
    }

    fn describe(&self, values: impl IntoIterator<Item = u32>) -> String {
        let texts = values.into_iter().map(|id| &*self.values.all[id as usize]);
        let text = Vec::from_iter(texts).join(" or ");
        match text.char_indices().nth(SHOWN_CHARS) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        }
    }
}

/// Writes whole numbers as integers, because languages differ on `1` and `1.0`.
fn canonicalize(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(canonicalize),
        Value::Object(fields) => {
            fields.sort_keys();
            fields.values_mut().for_each(canonicalize);
        }
        Value::Number(number) if number.is_f64() => {
            let float = number.as_f64().unwrap_or_default();
            if float.fract() == 0.0 && float.abs() < 9e15 {
                *value = (float as i64).into();
            }
        }
        _ => {}
    }
}
