//! Constructors for `unknown` verdicts.

use crate::{CheckResult, Reason};

/// The verdict for a history that the property does not apply to.
pub(crate) fn not_applicable<W>(why: &str) -> CheckResult<W> {
    CheckResult::unknown(Reason::NotApplicable(why.to_owned()))
}
