//! Constructors for `unknown` verdicts.

use verdict::{CheckResult, Reason};

/// The verdict for a history that the property does not apply to.
pub fn not_applicable(why: &str) -> CheckResult {
    CheckResult::unknown(Reason::NotApplicable(why.to_owned()))
}
