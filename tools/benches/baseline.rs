//! A baseline that checks the same histories in the same run: the `todc-utils` crate, which
//! implements the algorithm of Wing, Gong and Lowe.

use history::{History, Outcome, ValueRef};
use serde_json::Value;
use todc_utils::specifications::Specification;
use todc_utils::{Action, WGLChecker};

/// A register operation. Values are interned, and null is 0.
#[derive(Debug, Clone, Copy)]
pub enum Call {
    Read(usize),
    Write(usize),
    Cas(usize, usize),
    /// An indeterminate compare-and-set, which takes effect if the comparison matches.
    CrashedCas(usize, usize),
}

pub struct Register;

impl Specification for Register {
    type State = usize;
    type Operation = Call;

    fn init() -> usize {
        0
    }

    fn apply(call: &Call, state: &usize) -> (bool, usize) {
        match *call {
            Call::Read(value) => (value == *state, *state),
            Call::Write(value) => (true, value),
            Call::Cas(old, new) if old == *state => (true, new),
            Call::Cas(..) => (false, *state),
            Call::CrashedCas(old, new) if old == *state => (true, new),
            Call::CrashedCas(..) => (true, *state),
        }
    }
}

/// A register history in the format of `todc-utils`.
type Actions = Vec<(usize, Action<Call>)>;

/// Converts the successful and indeterminate operations. The latter complete at the end, as
/// `todc-utils` requires.
pub fn register_actions(history: &History) -> Actions {
    let mut values = vec![Value::Null];
    let mut number = |value: &Value| {
        let known = values.iter().position(|other| other == value);
        known.unwrap_or_else(|| {
            values.push(value.clone());
            values.len() - 1
        })
    };
    let (mut actions, mut open) = (Vec::new(), Vec::new());
    for (at, op) in history.ops().enumerate() {
        let read = op.output().map(ValueRef::to_json);
        let input = op.input().to_json();
        let call = match (op.f(), op.outcome(), read) {
            (_, Outcome::Fail, _) | ("read", _, None) => continue,
            ("read", _, Some(value)) => Call::Read(number(&value)),
            ("write", ..) => Call::Write(number(&input)),
            (_, Outcome::Ok, _) => Call::Cas(number(&input[0]), number(&input[1])),
            _ => Call::CrashedCas(number(&input[0]), number(&input[1])),
        };
        actions.push((op.invoke.index(), (at, Action::Call(call))));
        match op.completion.filter(|_| op.is_ok()) {
            Some(end) => actions.push((end.index(), (at, Action::Response(call)))),
            None => open.push((at, Action::Response(call))),
        }
    }
    actions.sort_by_key(|&(index, _)| index);
    let closed = actions.into_iter().map(|(_, action)| action);
    closed.chain(open).collect()
}

/// The verdict of `todc-utils`.
pub fn is_linearizable(actions: &Actions) -> bool {
    actions.is_empty()
        || WGLChecker::<Register>::is_linearizable(todc_utils::History::from_actions(
            actions.clone(),
        ))
}
