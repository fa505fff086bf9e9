//! The time that counts against a silent watch.

use analysis::faults::faults;
use analysis::host_problems;
use analysis::spans::{Spans, covered_ns, join};
use history::History;

/// The part of a gap without any fault or host stall.
pub fn counted_silence(history: &History, _server: &str, (from, to): (u64, u64)) -> u64 {
    to - from - covered_ns(&excused_periods(history), from, to)
}

/// The periods of faults and host stalls. After a network fault, TCP may back off for as long as
/// the fault lasted.
fn excused_periods(history: &History) -> Spans {
    let mut spans = host_problems::stalls(history);
    for fault in faults(history)
        .iter()
        .filter(|fault| !fault.is_non_disruptive())
    {
        let (begin, end) = (fault.begin_time(), fault.end_time());
        let is_on_links = fault
            .effects()
            .iter()
            .any(|effect| !effect.links.is_empty());
        let backoff = end.saturating_sub(begin) * u64::from(is_on_links);
        spans.push((begin, end.saturating_add(backoff)));
    }
    join(spans)
}
