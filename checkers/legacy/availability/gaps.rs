//! Measures the gaps between completed writes and decides which bound applies to each.

use history::{EventRef, History};

use super::demand::{SlowTimeouts, write_demand_periods};
use super::phases::phases;
use super::writes::Writes;
use crate::faults::{ELECTION_TIMEOUT, Fault};
use crate::topology::Topology;
use analysis::host::Host;
use analysis::leaders::Leaders;
use analysis::spans::{Spans, complement, covered_ns, join, within};

pub(super) const MAJORITY_CONNECTED: &str = "majority_connected_ms";

/// A longer time without write requests ends a gap: the service may have recovered. Nanoseconds.
pub(super) const IDLE_MAX: u64 = 500_000_000;
/// The default bound grows by at most this many election timeouts.
const EXTRA_ELECTIONS_MAX: usize = 3;

/// The margin over the bound, in election timeouts, above which an unchecked gap prevents a pass.
const FAR_ELECTIONS: u64 = 6;

/// A period without a completed write or without a leader, in nanoseconds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Gap {
    pub(super) from: u64,
    pub(super) to: u64,
    /// The part of the gap that counts against the servers.
    pub(super) length: u64,
}

impl Gap {
    pub(super) fn new(from: u64, to: u64, host: &Host) -> Gap {
        let length = host.time_counted_toward_bound(from, to);
        Gap { from, to, length }
    }

    pub(super) fn max_by_length(self, other: Gap) -> Gap {
        if other.length > self.length {
            other
        } else {
            self
        }
    }
}

/// The inputs for measuring write gaps: bounds, periods with write requests, and elections.
#[derive(Clone)]
pub(super) struct GapMeter {
    /// The availability bound from the history header, in nanoseconds.
    bound: Option<u64>,
    /// The election timeout, if the bound was derived from it and not chosen by the user.
    election: Option<u64>,
    demand: Spans,
    /// Fault transitions, at which the measurement of a gap restarts.
    restarts: Spans,
    /// The periods of minor faults, which do not end a gap. The longest does not count toward it.
    minor: Spans,
    /// Periods in which the default bound does not apply.
    suspensions: Spans,
    /// Like `demand`, but including writes that timed out while the bound was suspended.
    demand_when_suspended: Spans,
    /// Periods without a known working leader.
    electing: Spans,
    /// When new terms were first seen, in order.
    terms: Vec<u64>,
}

impl GapMeter {
    pub(super) fn of(
        history: &History,
        writes: &Writes<'_>,
        (faults, minor): (&[Fault<'_>], &Spans),
        topologies: &[(u64, Topology<'_>)],
        leaders: &[Leaders<'_>],
    ) -> GapMeter {
        let header = &history.header;
        let servers: Vec<&str> = header.nodes.iter().map(String::as_str).collect();
        let phases = phases(history, &analysis::membership::servers(history), topologies);
        let explicit = header.param_ms("availability_bound_ms");
        let bound = explicit.or_else(|| header.param_ms("bound_ms"));
        let election = header.param_ms(ELECTION_TIMEOUT).filter(|&election| {
            let lease = header.param_ms("ttl_ms").unwrap_or(election);
            explicit.is_none() && bound == lease.checked_add(election)
        });
        let (mut restarts, mut suspensions) = (Spans::new(), Spans::new());
        if election.is_some() {
            let degraded = phases
                .iter()
                .filter(|phase| phase.is_degraded || phase.is_unreliable);
            suspensions = join(degraded.map(|phase| (phase.from, phase.to)).collect());
            for fault in faults.iter().filter(|fault| fault.affects_servers()) {
                restarts.push((fault.begin_time(), fault.begin.time()));
                restarts.push((fault.end_time(), fault.end_time()));
            }
        }
        // A history that is not a recording of client threads may omit failed requests, and
        // declare instead when writes were due.
        let is_declared = header.params.contains_key(MAJORITY_CONNECTED)
            && !header.params.contains_key(verdict::actors::THREADS.name)
            && !liveness::writes::is_lock_workload(history);
        let electing = phases.iter().filter(|phase| phase.leader.node().is_none());
        let rises = leaders.iter().flat_map(|group| group.terms.iter().skip(1));
        let mut terms: Vec<u64> = rises.map(|rise| rise.at).collect();
        terms.sort_unstable();
        let demand = |slow_timeouts| {
            if is_declared {
                vec![(0, u64::MAX)]
            } else {
                write_demand_periods(history, writes, &servers, &phases, slow_timeouts)
            }
        };
        GapMeter {
            bound,
            election,
            demand: demand(SlowTimeouts::Excused),
            demand_when_suspended: if suspensions.is_empty() {
                Spans::new()
            } else {
                demand(SlowTimeouts::Counted)
            },
            suspensions,
            restarts,
            minor: minor.clone(),
            electing: join(electing.map(|phase| (phase.from, phase.to)).collect()),
            terms,
        }
    }

    /// The bound for this gap. The default covers one election; a leader may first have to notice
    /// that it lost its quorum, and votes may split.
    pub(super) fn max_allowed_length(&self, gap: Gap) -> Option<u64> {
        let before = |time| self.terms.partition_point(|&at| at <= time);
        let rounds = usize::from(covered_ns(&self.electing, gap.from, gap.to) > 0)
            + (before(gap.to) - before(gap.from));
        let extra = self
            .election
            .unwrap_or(0)
            .saturating_mul(rounds.min(EXTRA_ELECTIONS_MAX) as u64);
        Some(self.bound?.saturating_add(extra))
    }

    /// The gap length above which the verdict is `unknown` even if the bound is suspended.
    pub(super) fn inconclusive_gap_length(&self) -> Option<u64> {
        let extra = self.election.unwrap_or(0).saturating_mul(FAR_ELECTIONS);
        Some(self.bound?.saturating_add(extra))
    }

    pub(super) fn with_demand(&self, demand: Spans) -> GapMeter {
        GapMeter {
            demand,
            ..self.clone()
        }
    }

    pub(super) fn suspended_bound_periods(&self) -> &Spans {
        &self.suspensions
    }

    fn is_too_long(&self, gap: Gap) -> bool {
        self.max_allowed_length(gap)
            .is_some_and(|bound| gap.length > bound)
    }

    /// The longest gap that exceeds its bound, or else the longest gap.
    pub(super) fn worst_gap(&self, checked: &Spans, served: &[EventRef<'_>], host: &Host) -> Gap {
        let mut breaks = complement(checked);
        breaks.extend(&self.suspensions);
        let mut worst = (false, Gap::default());
        self.for_each_gap(breaks, &self.demand, served, host, |gap| {
            let is_too_long = self.is_too_long(gap);
            if (is_too_long, gap.length) > (worst.0, worst.1.length) {
                worst = (is_too_long, gap);
            }
        });
        worst.1
    }

    /// The longest gap that overlaps a suspension of the bound.
    pub(super) fn longest_suspended_gap(
        &self,
        checked: &Spans,
        served: &[EventRef<'_>],
        host: &Host,
    ) -> Gap {
        let suspended = self.with_demand(self.demand_when_suspended.clone());
        suspended.longest_gap_in(&self.suspensions, checked, served, host)
    }

    /// The longest gap that overlaps one of these periods.
    pub(super) fn longest_gap_in(
        &self,
        periods: &Spans,
        checked: &Spans,
        served: &[EventRef<'_>],
        host: &Host,
    ) -> Gap {
        let mut longest = Gap::default();
        if !periods.is_empty() {
            self.for_each_gap(complement(checked), &self.demand, served, host, |gap| {
                if covered_ns(periods, gap.from, gap.to) > 0 {
                    longest = longest.max_by_length(gap);
                }
            });
        }
        longest
    }

    pub(super) fn has_default_bound(&self) -> bool {
        self.election.is_some()
    }

    /// Visits each period of pending writes, split at `breaks`, fault transitions and completions.
    fn for_each_gap(
        &self,
        mut breaks: Spans,
        demand: &Spans,
        served: &[EventRef<'_>],
        host: &Host,
        mut visit: impl FnMut(Gap),
    ) {
        breaks.extend(&self.restarts);
        breaks.extend(served.iter().map(|event| (event.time(), event.time())));
        for (start, end) in complement(&join(breaks)) {
            let mut parts = within(demand, start, end).peekable();
            while let Some((from, mut to)) = parts.next() {
                let mut idle = 0;
                while let Some(next) = parts.next_if(|next| next.0 - to <= IDLE_MAX) {
                    idle += next.0 - to;
                    to = next.1;
                }
                let minor = within(&self.minor, from, to)
                    .map(|span| span.1 - span.0)
                    .max();
                let length = host
                    .time_counted_toward_bound(from, to)
                    .saturating_sub(idle + minor.unwrap_or(0));
                visit(Gap { from, to, length });
            }
        }
    }
}
