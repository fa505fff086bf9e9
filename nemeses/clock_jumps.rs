//! Parameters and helpers shared by the clock faults: offset, direction, strobe interval and
//! message formatting.

use std::time::Duration;

use params::{Param, ParamKind, Params};

use crate::param_kinds::duration_param_kind;
use crate::strike::Strike;

/// The size of a clock jump. The minimum exceeds the latency of reading the clock; the maximum is
/// about thirty years.
pub(crate) const OFFSET: Param = Param {
    name: "offset",
    kind: duration_param_kind("1m", "10ms"..="1000000000s"),
    about: "size of the wall-clock jump",
};

pub(crate) const DIRECTION: Param = Param {
    name: "direction",
    kind: ParamKind::Choice(&[FORWARD, BACK]),
    about: "whether the clock jumps forward or back",
};
const FORWARD: &str = "forward";
const BACK: &str = "back";

pub(crate) const EVERY: Param = Param {
    name: "every",
    kind: duration_param_kind("0s", "0s"..="1h"),
    about: "strobe interval: alternate between skewed and true time; 0s disables it",
};

/// The shortest allowed strobe interval.
const EVERY_MIN: Duration = Duration::from_millis(50);
/// The tolerated error of a clock reading, beyond the latency of reading it.
const TOLERANCE_NS: u64 = 1_000_000;

pub(crate) fn check_strobe_interval(params: &Params) -> Result<(), String> {
    let every = Duration::from_nanos(params.duration_ns(EVERY.name));
    if every.is_zero() || every >= EVERY_MIN {
        return Ok(());
    }
    Err(format!("`every` must be at least {EVERY_MIN:?}, or 0s"))
}

/// Negates `number` if the parameter `direction` is `back`.
pub(crate) fn negate_if_direction_is_back(params: &Params, number: u64) -> i64 {
    match params.text(DIRECTION.name) {
        BACK => -number.cast_signed(),
        _ => number.cast_signed(),
    }
}

/// The configured offset from the true time, in nanoseconds.
pub(crate) fn configured_clock_offset_ns(params: &Params) -> i64 {
    negate_if_direction_is_back(params, params.duration_ns(OFFSET.name))
}

/// Waits for the next jump between skewed and true time; `false` if the fault ends first. `last_ns`
/// is when the previous jump was due.
pub(crate) async fn wait_for_next_clock_jump(
    strike: &Strike,
    last_ns: &mut u64,
    until_ns: Option<u64>,
) -> bool {
    let every_ns = strike.params().duration_ns(EVERY.name);
    if every_ns == 0 {
        strike.wait_until(until_ns).await;
        return false;
    }
    *last_ns = last_ns.saturating_add(every_ns);
    let is_over = until_ns.is_some_and(|until_ns| until_ns <= *last_ns);
    let wake_ns = if is_over { until_ns } else { Some(*last_ns) };
    !strike.wait_until(wake_ns).await && !is_over
}

/// Whether a clock's error `off_ns` is within the reading's uncertainty `within_ns` plus the
/// tolerance.
pub(crate) fn is_clock_error_tolerable(off_ns: i64, within_ns: u64) -> bool {
    off_ns.unsigned_abs() <= within_ns.saturating_add(TOLERANCE_NS)
}

/// Formats a clock offset, such as `60.000 s ahead of the true time` or `at the true time`.
pub(crate) fn describe_clock_offset(ahead_ns: i64) -> String {
    let word = match ahead_ns {
        0 => return "at the true time".to_owned(),
        ..0 => "behind",
        1.. => "ahead of",
    };
    let ms = ahead_ns.unsigned_abs() / 1_000_000;
    format!("{}.{:03} s {word} the true time", ms / 1000, ms % 1000)
}
