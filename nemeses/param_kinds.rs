//! Constructors for the kinds of fault parameters that have bounds.

use std::ops::RangeInclusive;

use params::ParamKind;

/// The kind of an integer parameter with this default and range.
pub(crate) const fn int_param_kind(default: u64, range: RangeInclusive<u64>) -> ParamKind {
    ParamKind::Int {
        default,
        least: *range.start(),
        most: *range.end(),
    }
}

/// The kind of a duration parameter with this default and range.
pub(crate) const fn duration_param_kind(
    default: &'static str,
    range: RangeInclusive<&'static str>,
) -> ParamKind {
    ParamKind::Duration {
        default,
        least: range.start(),
        most: range.end(),
    }
}
