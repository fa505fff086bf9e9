//! Constructors for `unknown` verdicts.

use verdict::{CheckResult, Reason};

/// The verdict for a history that the property does not apply to.
pub fn not_applicable<W>(why: &str) -> CheckResult<W> {
    CheckResult::unknown(Reason::NotApplicable(why.to_owned()))
}
