//! Checkers that are declared as data.

use history::History;

use crate::{
    Budget, CheckResult, Checker, Declaration, Evidence, Example, Law, Metric, Param, Violation,
};

/// Declares a checker's counts as a table, with rows such as `ms "gap" per "node": "description",`.
///
/// A row begins with its unit, which names a constructor of [`Metric`]. The name is a string or
/// the path of a constant. The optional `per` is [`Metric::each`].
macro_rules! metrics {
    ($($unit:ident $($name:tt)::+ $(per $each:literal)?: $about:literal,)*) => {
        const { &[$($crate::Metric::$unit($($name)::+, $about)$(.each($each))?),*] }
    };
}
pub(crate) use metrics;

/// See [`Checker::violations`].
type FindViolations = fn(&History, &Budget) -> Vec<Violation>;

/// A checker declared as data. Each field is documented on the [`Checker`] method of the same name.
///
/// There are no defaults, so a checker that omits a field does not compile.
pub(crate) struct Property {
    pub(crate) name: &'static str,
    pub(crate) aliases: &'static [&'static str],
    pub(crate) promise: &'static str,
    pub(crate) method: &'static str,
    pub(crate) declaration: Declaration,
    pub(crate) params: &'static [Param],
    pub(crate) counts: &'static [Metric],
    pub(crate) evidence: &'static [Evidence],
    pub(crate) example: Example,
    pub(crate) laws: &'static [Law],
    pub(crate) check: fn(&History, &Budget) -> CheckResult,
    /// `None` if the checker detects only one kind of violation.
    pub(crate) violations: Option<FindViolations>,
}

impl Checker for Property {
    fn name(&self) -> &'static str {
        self.name
    }

    fn aliases(&self) -> &'static [&'static str] {
        self.aliases
    }

    fn promise(&self) -> &'static str {
        self.promise
    }

    fn method(&self) -> &'static str {
        self.method
    }

    fn declaration(&self) -> Option<Declaration> {
        Some(self.declaration)
    }

    fn params(&self) -> &'static [Param] {
        self.params
    }

    fn counts(&self) -> &'static [Metric] {
        self.counts
    }

    fn evidence(&self) -> &'static [Evidence] {
        self.evidence
    }

    fn example(&self) -> Example {
        self.example
    }

    fn laws(&self) -> &'static [Law] {
        self.laws
    }

    fn check(&self, history: &History, budget: &Budget) -> CheckResult {
        (self.check)(history, budget)
    }

    fn violations(&self, history: &History, budget: &Budget) -> Vec<Violation> {
        self.violations
            .map_or_else(Vec::new, |find| find(history, budget))
    }
}
