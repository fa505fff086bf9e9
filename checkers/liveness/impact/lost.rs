//! Takes back the service of acknowledged writes that were lost later.

use crate::params::SECOND;
use crate::probes::Probe;
use crate::requests::{Reply, Request};

/// Nothing reads a probe's write again, so it shares the fate of the workload's writes around it. This
/// is how long after a lost write it still does.
const PROBE_SLACK: u64 = SECOND / 4;

/// When the workload's writes were acknowledged, in order.
#[derive(Default)]
pub(super) struct LostWrites {
    lost: Vec<u64>,
    surviving: Vec<u64>,
}

impl LostWrites {
    /// Marks the requests as refused whose replies are the events `lost`.
    pub(super) fn refuse(requests: &mut [Request<'_>], lost: &[usize]) -> LostWrites {
        let mut times = LostWrites::default();
        if lost.is_empty() {
            return times;
        }
        for request in requests {
            let Some(reply) = request.op.completion else {
                continue;
            };
            if lost.binary_search(&reply.index()).is_ok() {
                request.reply = Reply::Refused;
                times.lost.push(request.end);
            } else if request.is_write && request.is_served() {
                times.surviving.push(request.end);
            }
        }
        times.lost.sort_unstable();
        times.surviving.sort_unstable();
        times
    }

    /// Marks the probes as failed that were acknowledged while the workload's writes were being lost.
    pub(super) fn fail_probes(&self, probes: &mut [Probe<'_>]) {
        for probe in probes {
            let earliest = probe.end.saturating_sub(PROBE_SLACK);
            let next_lost = self.lost[self.lost.partition_point(|&at| at < earliest)..].first();
            let later = self.surviving.partition_point(|&at| at < probe.end);
            let next_surviving = self.surviving.get(later).unwrap_or(&u64::MAX);
            if next_lost.is_some_and(|lost| lost < next_surviving) {
                probe.error.get_or_insert("lost");
            }
        }
    }
}
