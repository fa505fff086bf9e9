//! The account of a stream, such as a watch, that waits for one server to send something.

use analysis::spans::{complement, intersection, join};
use history::History;

use crate::demand::Demand;
use crate::detector::{Bound, Detector};
use crate::params::SECOND;

/// The part of a gap in which `server` had to deliver. Any fault may have hit an unknown server.
pub fn counted_silence(history: &History, server: &str, gap: (u64, u64)) -> u64 {
    let detector = Detector::of(history, history.end(), &[]);
    let is_known = detector.cluster.nodes.contains(&server);
    let hits = detector
        .cluster
        .episodes
        .iter()
        .filter(|it| !is_known || it.effect.involves(server));
    // After a network fault, TCP may back off for as long as the fault lasted.
    let spans = hits.map(|it| {
        if it.effect.links.is_empty() {
            (it.from, it.to)
        } else {
            (it.from, it.to.saturating_add(it.to.saturating_sub(it.from)))
        }
    });
    let clear = complement(&join(spans.collect()));
    // A server that keeps completing writes is working, even on a starved host, so its silence counts
    // like a refusal.
    let writes = detector.requests.all.iter();
    let working = writes
        .filter(|it| it.is_write && it.is_served() && it.op.node() == Some(server))
        .map(|it| (it.end.saturating_sub(SECOND), it.end));
    let demand = Demand {
        refused: intersection(&join(working.collect()), &clear),
        clear,
        ..Demand::default()
    };
    detector
        .account_of("no event", gap, &demand, Bound::derived(0))
        .counted()
}
