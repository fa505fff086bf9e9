//! The generator of a table workload: draws functions by weight, and follows each with its `then`.

use params::Params;
use serde_json::Value;

use super::{Definition, Function};
use crate::clients::Route;
use crate::generator::{Context, Generator, Invocation, Next, Outcome, RECONFIGURE, Update};
use crate::random::{Random, Seed};
use crate::workload::Setup;

/// The error code with which a client says that there is nothing to undo.
const NOT_HELD: &str = "not-held";

/// Generates the operations, without pacing.
#[derive(Debug, Clone)]
pub(super) struct TableOps {
    functions: Vec<Function>,
    /// The current weight of each function.
    weights: Vec<u64>,
    keys: u64,
    route: Route,
    threads: Vec<Thread>,
    /// The random stream and the number of unique values, as of the last accepted operation.
    state: (Random, u64),
    /// The state after the operation that was proposed last.
    proposed: (Random, u64),
}

#[derive(Debug, Clone, Default)]
struct Thread {
    /// The index of the only function that the thread calls.
    dedicated: Option<usize>,
    is_writing: bool,
    /// The call that undoes the thread's last one.
    undo: Option<(&'static str, Value, Value)>,
}

impl TableOps {
    pub(super) fn new(definition: &Definition, params: &Params, setup: &Setup, seed: Seed) -> Self {
        let functions = definition.functions.clone();
        let mut threads = vec![Thread::default(); setup.threads];
        let dedicated = (functions.iter().enumerate())
            .flat_map(|(index, function)| std::iter::repeat_n(index, function.threads));
        for (thread, index) in threads.iter_mut().rev().zip(dedicated) {
            thread.dedicated = Some(index);
        }
        let state = (seed.stream(), 0);
        let mut ops = TableOps {
            weights: vec![0; functions.len()],
            functions,
            keys: definition.key_count(params),
            route: Route::new(params, setup),
            threads,
            proposed: state.clone(),
            state,
        };
        ops.set_weights(&serde_json::json!(params));
        ops
    }

    fn set_weights(&mut self, params: &Value) {
        for (weight, function) in self.weights.iter_mut().zip(&self.functions) {
            *weight = params[function.weight_param()].as_u64().unwrap_or(*weight);
        }
    }

    /// Whether all other threads of this one's server wait for writes. It then reads, so that an
    /// isolated leader is still read.
    fn is_last_reader(&self, thread: usize) -> bool {
        let Some(server) = self.route.server_for_thread(thread) else {
            return false;
        };
        let mut others = (0..self.threads.len())
            .filter(|&other| other != thread && self.route.server_for_thread(other) == Some(server))
            .peekable();
        others.peek().is_some() && others.all(|other| self.threads[other].is_writing)
    }

    /// Draws the index of a function; `None` if no function has any weight.
    fn draw_function(&mut self, thread: usize) -> Option<usize> {
        let all = || self.weights.iter().zip(&self.functions);
        let only_reads =
            all().any(|(&weight, one)| one.is_read && weight > 0) && self.is_last_reader(thread);
        let weights = || all().map(|(&weight, one)| weight * u64::from(one.is_read || !only_reads));
        let total = Some(weights().sum::<u64>()).filter(|&total| total > 0)?;
        let (drawn, mut sum) = (self.proposed.0.below(total), 0);
        weights().position(|weight| {
            sum += weight;
            drawn < sum
        })
    }

    fn call_of(&mut self, thread: usize) -> Option<(&'static str, Value, Value)> {
        if let Some(undo) = &self.threads[thread].undo {
            return Some(undo.clone());
        }
        let dedicated = self.threads[thread].dedicated;
        let index = dedicated.or_else(|| self.draw_function(thread))?;
        let (function, (random, uniques)) = (&self.functions[index], &mut self.proposed);
        let key = (self.keys > 0).then(|| random.below(self.keys));
        let value = function.value.draw(random, thread, uniques);
        Some((function.name, key.into(), value))
    }
}

impl Generator for TableOps {
    fn next(&mut self, context: &Context) -> Next {
        let later = context.free.ones().filter(|&free| free > context.last);
        for thread in later.chain(context.free.ones()) {
            self.proposed.clone_from(&self.state);
            if let Some((f, key, value)) = self.call_of(thread) {
                let op = Invocation {
                    thread,
                    f,
                    key,
                    value,
                    server: self.route.server_for_thread(thread),
                };
                let at = context.time;
                return Next::Op { at, op };
            }
        }
        Next::PENDING
    }

    fn accept(&mut self) {
        self.state.clone_from(&self.proposed);
    }

    fn update(&mut self, update: &Update<'_>) {
        if update.outcome == Outcome::Unasked && update.f == RECONFIGURE {
            return self.set_weights(update.value);
        }
        let Some(function) = self.functions.iter().find(|one| one.name == update.f) else {
            return;
        };
        let thread = &mut self.threads[update.thread];
        let is_undo = thread.undo.as_ref().is_some_and(|undo| undo.0 == update.f);
        let code = update.error.and_then(|error| error.split(':').next());
        let is_settled = match update.outcome {
            Outcome::Unasked => return,
            Outcome::Invoked => {
                thread.is_writing = !function.is_read;
                if let Some(then) = function.then {
                    thread.undo = Some((then, update.key.clone(), update.value.clone()));
                }
                return;
            }
            Outcome::Ok => is_undo || *update.value == false,
            Outcome::Fail => !is_undo || code == Some(NOT_HELD),
            Outcome::Info => false,
        };
        thread.is_writing = false;
        thread.undo.take_if(|_| is_settled);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::ValueRule;
    use super::*;
    use crate::simulate::{Completion, perfect, simulate};

    use params::SECOND;

    fn generator(functions: Vec<Function>, threads: usize) -> Box<dyn Generator> {
        let definition = Definition {
            functions,
            ..Definition::default()
        };
        let workload = definition.into_workload();
        let params = Params::resolve(workload.params(), []).unwrap();
        workload.generator(&params, &Setup::with_servers(1, threads, 1))
    }

    #[test]
    fn functions_follow_their_weights_and_dedicated_threads() {
        let [mut a, b, mut read] = ["a", "b", "read"].map(|f| Function::new(f, f == "read"));
        (a.weight, read.threads) = (3, 2);
        let trace = simulate(generator(vec![a, b, read], 4), 4, 100 * SECOND, perfect(10));
        assert!((trace.invocations()).all(|call| (call.f == "read") == (call.thread >= 2)));
        let count = |f| trace.invocations().filter(|call| call.f == f).count() as f64;
        assert!((count("a") / count("b") - 3.0).abs() < 0.3);
    }

    #[test]
    fn a_call_that_may_have_taken_effect_is_undone_until_that_is_settled() {
        let [mut lock, mut unlock] = ["lock", "unlock"].map(|f| Function::new(f, false));
        (lock.then, lock.value, unlock.weight) = (Some("unlock"), ValueRule::Unique, 0);
        let ok = |value: bool| Completion::after(10, Outcome::Ok).value(json!(value));
        let fail = |error| Completion::after(10, Outcome::Fail).error(error);
        let info = || Completion::after(10, Outcome::Info);
        let script = [
            ("lock 1", ok(false)),
            ("lock 2", fail("unreachable")),
            ("lock 3", ok(true)),
            ("unlock 3", fail("unreachable")),
            ("unlock 3", info()),
            ("unlock 3", ok(false)),
            ("lock 4", info()),
            ("unlock 4", fail("not-held: gone")),
            ("lock 5", ok(true)),
        ];
        let (expected, replies): (Vec<_>, Vec<_>) = script.into_iter().unzip();
        let mut replies = replies.into_iter();
        let reply = |_: u64, _: &_| replies.next().unwrap_or_else(info);
        let trace = simulate(generator(vec![lock, unlock], 1), 1, SECOND, reply);
        let calls = trace.invocations().take(expected.len());
        let calls = Vec::from_iter(calls.map(|call| format!("{} {}", call.f, call.value)));
        assert_eq!(calls, expected);
    }
}
