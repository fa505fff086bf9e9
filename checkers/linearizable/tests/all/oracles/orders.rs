//! A brute-force search over all orders of operations that real time allows.

use std::collections::HashSet;

use history::{EventRef, History};
use serde_json::Value;

/// Maps a state to the possible states after an operation.
pub type Transition<'o> = Box<dyn Fn(&Value) -> Vec<Value> + 'o>;

/// An operation's invocation, completion and transition function.
pub struct OracleOp<'o> {
    pub invoked: usize,
    pub completed: usize,
    pub after: Transition<'o>,
}

/// Whether a completion definitely precedes an invocation.
fn completes_before_invocation(history: &History, completion: usize, invocation: usize) -> bool {
    let event = |at: usize| -> EventRef<'_> { history.event(at) };
    if event(completion).process_id() == event(invocation).process_id() {
        return completion < invocation;
    }
    let error = history.header.param_ms("clock_error_ms").unwrap_or(0);
    let (end, begin) = (event(completion).time() + error, event(invocation).time());
    match history.header.param_str("ties") {
        Some("concurrent") => end < begin,
        _ if error > 0 => end <= begin,
        _ => completion < invocation,
    }
}

struct OrderSearch<'o> {
    ops: &'o [OracleOp<'o>],
    /// For each operation, the operations that must precede it.
    before: Vec<Vec<usize>>,
    tried: HashSet<(Vec<bool>, String)>,
}

impl OrderSearch<'_> {
    fn can_linearize_rest(&mut self, done: &mut Vec<bool>, state: &Value) -> bool {
        let left: Vec<usize> = (0..self.ops.len()).filter(|&at| !done[at]).collect();
        if left.iter().all(|&at| self.ops[at].completed == usize::MAX) {
            return true;
        }
        if !self.tried.insert((done.clone(), state.to_string())) {
            return false;
        }
        left.into_iter().any(|at| {
            if !self.before[at].iter().all(|&before| done[before]) {
                return false;
            }
            let next = (self.ops[at].after)(state);
            done[at] = true;
            let found = next
                .iter()
                .any(|state| self.can_linearize_rest(done, state));
            done[at] = false;
            found
        })
    }
}

/// Whether some order of `ops` that respects real time is legal from the `initial` state.
pub fn has_linearization(history: &History, ops: &[OracleOp<'_>], initial: &Value) -> bool {
    let before = |act: &OracleOp<'_>| {
        let others = ops.iter().enumerate();
        let before = others.filter(|(_, other)| {
            other.completed != usize::MAX
                && completes_before_invocation(history, other.completed, act.invoked)
        });
        before.map(|(at, _)| at).collect()
    };
    let mut orders = OrderSearch {
        ops,
        before: ops.iter().map(before).collect(),
        tried: HashSet::new(),
    };
    orders.can_linearize_rest(&mut vec![false; ops.len()], initial)
}
