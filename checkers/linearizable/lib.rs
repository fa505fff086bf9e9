//! Linearizability: an object behaves as if there were one copy of it, and every operation took
//! effect at one moment between its invocation and its completion.
//!
//! - [`check()`] checks a history against a [`Model`]. The verdict is `valid`, `invalid` with a
//!   small counterexample, or `unknown` if the budget is exhausted or the model does not apply.
//! - [`is_linearizable`] skips the explanation, for callers that check many histories.
//! - [`models`] has registers, maps, locks, queues, sets, counters and logs. For any other object,
//!   implement [`Model`]: a state, and the effect of each operation on it.
//! - [`check_specification`] takes a model that is given at run time.
//! - [`Linearizable`] is the checker for runs; the history header selects its model.
//!
//! ```
//! use linearizable::models::Register;
//! use verdict::{Budget, Verdict};
//!
//! let read = history::read_bytes(
//!     b"{:process 0, :type :invoke, :f :write, :value 1}
//!       {:process 0, :type :ok,     :f :write, :value 1}
//!       {:process 1, :type :invoke, :f :read,  :value nil}
//!       {:process 1, :type :ok,     :f :read,  :value nil}",
//! )?;
//! let found = linearizable::check::<Register>(&read.history, &Budget::unlimited());
//! assert_eq!(found.verdict, Verdict::Invalid);
//! assert_eq!(
//!     found.counterexample.expect("a counterexample").summary,
//!     "the object: read by process 1 began after write 1 was acknowledged to process 0, and returned null",
//! );
//! # Ok::<(), history::Error>(())
//! ```
//!
//! Internally, `parts` parses a history with its model and splits it into independent parts.
//! `decide` decides each by the model's fast path (`zones`, `permits`, `cores`, `queues`,
//! `order`, `revisions`, `strings`) or by search: `search` interns states and operations,
//! and `frontier` advances the possible configurations at each completion. `forget` minimizes a
//! counterexample, and `explain` renders it.

mod check;
mod configs;
mod cores;
mod decide;
mod erased;
mod etcd;
mod explain;
mod forget;
mod frontier;
mod gaps;
mod machine;
mod model;
pub mod models;
mod needs;
mod order;
mod parts;
mod pending;
mod permits;
mod queues;
mod ranks;
mod revisions;
mod search;
mod specification;
mod stale;
mod strings;
mod threads;
mod tokens;
mod versioned;
mod violations;
mod witness;
mod zones;

pub use check::{check, is_linearizable};
pub use model::{
    Answer, Core, CounterexampleOp, Effect, ExplainFn, Model, NEVER, RecordedOp, Shortcut, Timed,
};
pub use specification::{
    Specification, Transition, check_specification, check_specification_further,
};

use history::{Header, History};
use verdict::{
    Budget, CheckResult, Checker, Declaration, Evidence, Example, Functions, Law, Metric, Param,
    Situation, Violation,
};

/// An object behaves as if there were one copy of it.
pub struct Linearizable;

impl Checker for Linearizable {
    fn name(&self) -> &'static str {
        "linearizable"
    }

    fn promise(&self) -> &'static str {
        "Each key behaves as one object (a register by default): every operation takes effect \
         atomically between its invocation and completion."
    }

    fn method(&self) -> &'static str {
        "\
The checker tests each key against a **model**, the specification of an object. An indeterminate
operation may take effect at any time after its invocation, or never.

Most models have a fast algorithm for common histories. Other histories need the general search,
just-in-time linearization (Wing and Gong 1993, Lowe 2017), which is exponential in the number of
distinct concurrent operations. Both are exact. The search scans the history and tracks every
possible state of the object, together with the pending operations that have taken effect. The
history is not linearizable if no state remains.

### Example

Then B reads 1, although the write of 2 had completed before the read began."
    }

    fn params(&self) -> &'static [Param] {
        models::all_params()
    }

    fn params_of(&self, header: &Header) -> Vec<Param> {
        models::params_of(header)
    }

    fn declaration(&self) -> Option<Declaration> {
        Some(
            Declaration::reading(Functions::Named(&["read", "write", "cas"]))
                .needing(&[Situation::IsolatedRead]),
        )
    }

    fn functions_of(&self, header: &Header) -> Functions {
        // All other models reject an unknown function themselves.
        match self.declaration() {
            Some(declared) if models::of_header(header).name == "register" => declared.functions,
            _ => Functions::Any,
        }
    }

    fn counts(&self) -> &'static [Metric] {
        const {
            &[
                Metric::number("keys", "independent objects checked"),
                Metric::number("ops", "successful operations of this function").each("function"),
                Metric::number("certain", "operations that definitely took effect"),
                Metric::number(
                    check::OBSERVING,
                    "results that depend on the state (shown only if there is none)",
                ),
                Metric::number("unanswered", "mutating operations whose outcome is unknown"),
                Metric::number(
                    "concurrent_max",
                    "maximum concurrent operations on one key, excluding indeterminate ones",
                ),
                Metric::number("keys_by_shortcut", "objects decided without search"),
                Metric::number("keys_by_search", "objects decided by search"),
                Metric::number("keys_undecided", "objects not decided within the budget"),
            ]
        }
    }

    fn evidence(&self) -> &'static [Evidence] {
        const { &[Evidence::of(&["certain"], 1)] }
    }

    fn vacuity(&self, counted: &dyn Fn(&str) -> Option<u64>) -> Option<&'static str> {
        (counted(check::OBSERVING) == Some(0)).then_some(specification::UNOBSERVED)
    }

    fn example(&self) -> Example {
        Example {
            history: "0-1 A write x 1 -> 1
                2-3 A write x 2 -> 2
                3-5 B read x null -> 2",
            change: ("null -> 2", "null -> 1"),
        }
    }

    fn laws(&self) -> &'static [Law] {
        &[Law::Longer, Law::ByKey, Law::Lasting]
    }

    fn check(&self, history: &History, budget: &Budget) -> CheckResult {
        (models::of_header(&history.header).check)(history, budget)
    }

    fn violations(&self, history: &History, budget: &Budget) -> Vec<Violation> {
        (models::of_header(&history.header).violations)(history, budget)
    }
}
