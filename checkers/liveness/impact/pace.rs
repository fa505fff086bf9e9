//! Whether the acknowledged writes alone show that service continued.
//!
//! The absence of failures does not: a client may be idle or blocked, and an application that is
//! only observed reports no failures at all.

use analysis::spans::{Spans, covered_ns};

use crate::params::SECOND;

/// A pause this short is no interruption, even if no write was served during a brief fault.
const BRIEF: u64 = SECOND / 4;
/// Writes continued if no pause exceeds this multiple of the longest one without a fault.
const CONTINUED_FACTOR: u64 = 2;

pub(super) struct Pace {
    /// When writes were acknowledged, in order.
    writes: Vec<u64>,
    /// The pauses between two writes that met no fault, from the shortest to the longest.
    calm_pauses: Vec<u64>,
    /// Whether the writes are those of an application that schism only observes.
    is_observed: bool,
    now: u64,
}

impl Pace {
    pub(super) fn of(writes: Vec<u64>, faulty: &Spans, is_observed: bool, now: u64) -> Pace {
        let mut calm_pauses = Vec::new();
        for pair in writes.windows(2) {
            // Whatever an application did before the run began is recorded at time zero.
            if pair[0] < pair[1] && covered_ns(faulty, pair[0], pair[1]) == 0 {
                calm_pauses.push(pair[1] - pair[0]);
            }
        }
        calm_pauses.sort_unstable();
        Pace {
            writes,
            calm_pauses,
            is_observed,
            now,
        }
    }

    fn longest_calm_pause(&self) -> u64 {
        self.calm_pauses.last().copied().unwrap_or(0)
    }

    /// The longest pause under a fault, if it is short enough to say that writes continued.
    /// `expected` is the longest pause that the rate of writes explains.
    pub(super) fn longest_ordinary_pause(
        &self,
        (from, healed): (u64, u64),
        next_fault: u64,
        expected: u64,
    ) -> Option<u64> {
        let healed = healed.min(self.now);
        // An application that stops after the repair leaves no failed request that would show it.
        let end = if self.is_observed {
            next_fault.min(self.now)
        } else {
            healed
        };
        let (earlier, later) = self
            .writes
            .split_at(self.writes.partition_point(|&at| at < from));
        let first = *later.first()?;
        let mut previous = earlier.last().copied().unwrap_or(from);
        let mut longest = 0;
        for &at in later.iter().chain([&self.now]) {
            longest = longest.max(at - previous);
            previous = at;
            if at >= end {
                break;
            }
        }
        // Clients that were silent for half of the fault would not have noticed an outage.
        let ordinary = expected
            .min(self.longest_calm_pause().saturating_mul(CONTINUED_FACTOR))
            .min((healed - from) / 2);
        let negligible = if first <= healed { SECOND } else { BRIEF };
        (longest <= ordinary.max(negligible)).then_some(longest)
    }
}
