//! Constructors for `unknown` verdicts.

use crate::{Checked, Reason};

/// The verdict for a history that the property does not apply to.
pub(crate) fn not_applicable(why: &str) -> Checked {
    Checked::unknown(Reason::NotApplicable(why.to_owned()))
}
