//! The check of progress after healing in a history without a [`Window`].

use history::{History, Meaning, Op};
use params::format_ns;

use crate::Window;

const RECENT_NS: u64 = 3_000_000_000;
/// The minimum number of failed updates that indicates an outage; fewer may all have gone to
/// followers.
const FAILED_UPDATES_MIN: usize = 20;

/// Detects a system or resource that serves reads but no longer accepts updates. A history with a
/// progress window has suspicions for that.
pub fn describe_update_outage(
    history: &History,
    since_ns: u64,
    election_ns: u64,
) -> Option<String> {
    if Window::of(history).is_some() {
        return None;
    }
    let is_update = |op: &Op<'_>| {
        use Meaning::{Add, CompareAndSet, Guarded, Write};
        matches!(op.invoke.meaning(), Write | CompareAndSet | Add | Guarded)
    };
    let updates = history.ops().rev().filter(is_update);
    let failed = updates.take_while(|op| !op.is_ok() && op.start() >= since_ns);
    let failed: Vec<u64> = failed.map(Op::start).collect();
    let span_ns = failed.first()?.saturating_sub(*failed.last()?);
    let is_outage = span_ns > RECENT_NS.max(election_ns.saturating_mul(3));
    (is_outage && failed.len() >= FAILED_UPDATES_MIN).then(|| {
        format!(
            "none of the last {} updates succeeded, for {} without a new fault: see the logs, or \
             raise `time-limit` if recovery takes longer",
            failed.len(),
            format_ns(span_ns)
        )
    })
}
