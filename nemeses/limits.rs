//! The maximum latency and packet loss at which servers can still elect a leader and clients still
//! get responses, derived from the system's timeouts.
//!
//! The limits are conservative, so that a correct system is not reported for unavailability that
//! its links caused.

use std::time::Duration;

use cluster::LinkPolicy;

use crate::timing::Timing;

/// TCP's first retransmission timeout, which doubles with each retry.
const RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);

/// The latency and packet loss that a system tolerates.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LinkTolerance {
    timing: Timing,
}

impl LinkTolerance {
    /// The limits of a system with these timeouts. If a timeout is unknown, any impairment exceeds
    /// them.
    pub(crate) fn new(timing: Timing) -> LinkTolerance {
        LinkTolerance { timing }
    }

    /// Whether two servers can elect a leader over these links. That takes two round trips,
    /// pre-vote and vote, which must finish before another server's election timeout.
    pub(crate) fn can_elect_leader_over(&self, there: &LinkPolicy, back: &LinkPolicy) -> bool {
        two_round_trips_fit_within(there, back, self.timing.election_timeout_ns_min)
    }

    /// Whether a client can connect to a server and get a response in time. A response that takes
    /// longer than an election does not show whether there is a leader.
    pub(crate) fn can_serve_client(&self, there: &LinkPolicy, back: &LinkPolicy) -> bool {
        let Timing {
            election_timeout_ns: election,
            op_timeout_ns: operation,
            ..
        } = self.timing;
        let within = election.zip(operation).map(|(a, b)| a.min(b));
        two_round_trips_fit_within(there, back, within)
    }

    /// Whether a leader can be elected and serve requests within one period of flapping links: a
    /// reconnecting server may depose the leader each time.
    pub(crate) fn can_elect_between_flaps(&self, flaps_every_ns: u64) -> bool {
        let election = self.timing.election_timeout_ns;
        election.is_some_and(|election| flaps_every_ns > election.saturating_mul(2))
    }
}

fn two_round_trips_fit_within(
    there: &LinkPolicy,
    back: &LinkPolicy,
    within_ns: Option<u64>,
) -> bool {
    if (there, back) == (&LinkPolicy::CLEAR, &LinkPolicy::CLEAR) {
        return true;
    }
    let within = within_ns.map(Duration::from_nanos);
    let needed = round_trip_time(there, back).map(|needed| needed.saturating_mul(2));
    needed
        .zip(within)
        .is_some_and(|(needed, within)| needed <= within)
}

/// The round-trip time with maximum delays and the mean retransmission time; `None` if it is
/// unbounded.
fn round_trip_time(there: &LinkPolicy, back: &LinkPolicy) -> Option<Duration> {
    // The system's demand is unknown, so any bandwidth limit may starve it.
    if there.bits_per_second.or(back.bits_per_second).is_some() {
        return None;
    }
    let lost = 1.0 - (1.0 - there.loss) * (1.0 - back.loss);
    // A geometric series: each timeout is twice as long as the previous one, and `lost` times as
    // likely.
    let is_bounded = !there.drop && !back.drop && lost < 0.5;
    let retransmission =
        is_bounded.then(|| RETRANSMIT_TIMEOUT.mul_f64(lost / (1.0 - 2.0 * lost)))?;
    let delays = [there, back].map(|link| link.delay + link.jitter + link.reorder_delay);
    let total = delays
        .iter()
        .fold(retransmission, |sum, &one| sum.saturating_add(one));
    Some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn example_link_tolerance() -> LinkTolerance {
        LinkTolerance::new(Timing {
            ttl_ns: None,
            election_timeout_ns: Some(SECOND),
            election_timeout_ns_min: Some(SECOND / 2),
            op_timeout_ns: Some(5 * SECOND),
        })
    }

    fn slow_policy(delay_ms: u64, jitter_ms: u64) -> LinkPolicy {
        LinkPolicy {
            delay: Duration::from_millis(delay_ms),
            jitter: Duration::from_millis(jitter_ms),
            ..LinkPolicy::CLEAR
        }
    }

    fn lossy_policy(loss: f64) -> LinkPolicy {
        LinkPolicy {
            loss,
            ..LinkPolicy::CLEAR
        }
    }

    #[test]
    fn two_round_trips_must_fit_into_an_election_timeout() {
        for (there, back, elects, serves) in [
            (LinkPolicy::CLEAR, LinkPolicy::CLEAR, true, true),
            (slow_policy(100, 25), slow_policy(100, 25), true, true),
            (slow_policy(100, 50), slow_policy(100, 50), false, true),
            (slow_policy(250, 0), LinkPolicy::CLEAR, true, true),
            (LinkPolicy::CLEAR, slow_policy(300, 0), false, true),
            (slow_policy(300, 0), slow_policy(300, 0), false, false),
            (lossy_policy(0.15), lossy_policy(0.15), true, true),
            (lossy_policy(0.2), lossy_policy(0.2), false, true),
            (lossy_policy(0.5), LinkPolicy::CLEAR, false, false),
            (LinkPolicy::CUT, LinkPolicy::CLEAR, false, false),
        ] {
            let limits = example_link_tolerance();
            let found = (
                limits.can_elect_leader_over(&there, &back),
                limits.can_serve_client(&there, &back),
            );
            assert_eq!(found, (elects, serves), "{there:?} {back:?}");
        }
    }

    #[test]
    fn without_known_timeouts_any_impairment_exceeds_the_limits() {
        let limits = LinkTolerance::default();
        assert!(limits.can_elect_leader_over(&LinkPolicy::CLEAR, &LinkPolicy::CLEAR));
        assert!(!limits.can_elect_leader_over(&slow_policy(1, 0), &LinkPolicy::CLEAR));
        assert!(!limits.can_serve_client(&slow_policy(1, 0), &LinkPolicy::CLEAR));
        assert!(!limits.can_elect_between_flaps(60 * SECOND));
    }

    #[test]
    fn the_flap_period_must_exceed_two_election_timeouts() {
        assert!(example_link_tolerance().can_elect_between_flaps(3 * SECOND));
        assert!(!example_link_tolerance().can_elect_between_flaps(2 * SECOND));
    }
}
