//! The checker interface, with its resource limits and result types.
//!
//! - [`Checker`] is a named property and a pure function from a history to a result. It sees a
//!   [`History`] and a [`Budget`], never a clock, a file or a cluster;
//! - [`CheckResult`] is the result: `valid`, `invalid` with a [`Violation`], or `unknown` with a
//!   [`Reason`]. Running out of budget is `unknown`, never `valid`;
//! - [`run`] runs a checker as users do: it validates the parameters first, a panic is `unknown`,
//!   and so is a pass for which there is too little [`Evidence`];
//! - [`params`] declares the parameters that a history header can set.
//!
//! ```
//! use history::{History, Outcome};
//! use verdict::words::Story;
//! use verdict::{CheckResult, Verdict};
//!
//! /// No operation fails.
//! fn check(history: &History) -> CheckResult {
//!     let Some(refused) = history.ops().find(|op| op.outcome() == Outcome::Fail) else {
//!         return CheckResult::valid();
//!     };
//!     let mut story = Story::default();
//!     story.add(refused.invoke, "invoked here");
//!     CheckResult::invalid(story.finish(format!("{} was refused", refused.f())))
//! }
//!
//! let read = history::read_bytes(
//!     b"{:process 0, :type :invoke, :f :acquire, :value nil}
//!       {:process 0, :type :fail,   :f :acquire, :value nil}",
//! )?;
//! let checked = check(&read.history);
//! assert_eq!(checked.verdict, Verdict::Invalid);
//! assert_eq!(checked.counterexample.expect("a counterexample").summary, "acquire was refused");
//! # Ok::<(), history::Error>(())
//! ```
//!
//! For checker authors, [`words`] formats counterexamples and [`shrink`] minimizes them. Shared
//! utilities are in [`ident`] (value identity), [`numbers`] (value interning), [`actors`] (client
//! threads) and [`ties`] (real-time order).

pub mod actors;
mod blind_spot;
mod budget;
mod checked;
mod counts;
mod declaration;
mod evidence;
mod example;
pub mod gravity;
pub mod ident;
pub mod numbers;
pub mod params;
pub mod shrink;
mod subject;
pub mod ties;
mod violation;
pub mod words;

use history::{Header, History};

pub use blind_spot::{BlindSpot, BlindSpotKind};
pub use budget::{Budget, Exhausted};
pub use checked::{CheckResult, Reason, Setting, Verdict};
pub use counts::{Count, Metric, Unit};
pub use declaration::{Declaration, Functions, Scope, Situation};
pub use evidence::{Evidence, weigh};
pub use example::{Example, Law};
pub use params::Param;
pub use subject::Subject;
pub use violation::{EdgeKind, Row, TransactionAnomaly, Violation, ViolationKind};

/// A named property, and the function that checks a history for it.
pub trait Checker: Sync {
    /// The name of the property, as users write it: `stale-writes`.
    fn name(&self) -> &'static str;

    /// Alternative names of the property.
    fn aliases(&self) -> &'static [&'static str] {
        &[]
    }

    /// The guarantee that the property makes, in one sentence.
    fn promise(&self) -> &'static str;

    /// The checker's rules, algorithm, cost and sources, as Markdown for its reference page.
    ///
    /// The first paragraph continues the [`promise`](Self::promise). A last section `### Example`
    /// says why the changed [`example`](Self::example) does not pass.
    fn method(&self) -> &'static str;

    /// The checker's requirements on a history and a run. Every built-in checker returns `Some`.
    fn declaration(&self) -> Option<Declaration> {
        None
    }

    /// The client functions that the checker understands in a history with this header.
    fn functions_of(&self, _header: &Header) -> Functions {
        self.declaration()
            .map_or(Functions::Any, |declared| declared.functions)
    }

    /// The header parameters that the checker's verdict depends on.
    fn params(&self) -> &'static [Param] {
        &[]
    }

    /// The subset of [`params`](Self::params) that applies to a history with this header.
    fn params_of(&self, _header: &Header) -> Vec<Param> {
        self.params().to_vec()
    }

    /// The metrics that the checker reports.
    fn counts(&self) -> &'static [Metric];

    /// The minimum counts for a meaningful pass. Below them, the checker could not have found a
    /// violation, whatever the system did.
    fn evidence(&self) -> &'static [Evidence];

    /// Why a result with these counts could not have been a violation, despite its
    /// [`evidence`](Self::evidence).
    fn vacuity(&self, _counted: &dyn Fn(&str) -> Option<u64>) -> Option<&'static str> {
        None
    }

    /// A small valid history, and a change that makes it invalid. The docs show it, and tests
    /// generate random histories from its operations.
    fn example(&self) -> Example;

    /// The metamorphic laws that the verdicts obey, if any. Tests check them on random histories.
    fn laws(&self) -> &'static [Law];

    /// Checks a history.
    fn check(&self, history: &History, budget: &Budget) -> CheckResult;

    /// One counterexample for each kind of violation in a history that [`check`](Self::check)
    /// found invalid, so that a known violation cannot hide a different one. It may repeat the one
    /// that `check` reports. A checker that detects a single kind returns nothing.
    fn violations(&self, _history: &History, _budget: &Budget) -> Vec<Violation> {
        Vec::new()
    }
}

/// Runs one checker with [`find`], and downgrades an unsupported verdict with [`weigh`].
pub fn run(checker: &dyn Checker, history: &History, budget: &Budget) -> CheckResult {
    weigh(checker, history, find(checker, history, budget))
}

/// Runs one checker without the evidence check, and records its effective parameters. An invalid
/// parameter gives `unknown`, and a panic gives `unknown(bug)` without affecting other checkers.
pub fn find(checker: &dyn Checker, history: &History, budget: &Budget) -> CheckResult {
    if let Err(refused) = params::check(checker, &history.header) {
        return CheckResult::unknown(Reason::Parameter(refused.to_string()));
    }
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        checker.check(history, budget)
    }));
    let result = result.unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("no message");
        CheckResult::unknown(Reason::Bug(message.to_owned()))
    });
    CheckResult {
        checked_with: params::in_force(checker, &history.header),
        ..result
    }
}
