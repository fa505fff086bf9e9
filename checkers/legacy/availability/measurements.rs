//! Measures write gaps for the whole system, for each consensus group, and during periods in which
//! the availability bound is suspended.

use history::{EventRef, History, Op, Rule};
use serde_json::Value;

use super::gaps::{Gap, GapMeter, MAJORITY_CONNECTED};
use super::writes::Writes;
use super::{group_demand, startup};
use crate::faults::{Effect, Fault, effects, majority_flag, periods_without_majority};
use crate::groups::{Period, Quorums};
use crate::minor_faults::without_minor_faults;
use crate::topology::Topology;
use analysis::error_codes::has_definite_result;
use analysis::groups::{GroupNames, Groups};
use analysis::host::Host;
use analysis::host_problems::workload_end_time;
use analysis::leaders::Leaders;
use analysis::membership::Membership;
use analysis::spans::{Spans, complement, covered_ns, join, within};

/// The completed writes and write gaps of one consensus group.
struct GroupWrites<'h> {
    name: &'h str,
    served: Vec<EventRef<'h>>,
    gaps: GapMeter,
    /// The periods in which the group had no quorum.
    excluded: Spans,
}

/// The intermediate results that do not depend on how host stalls are treated.
pub(super) struct AvailabilityAnalysis<'h> {
    pub(super) writes: Writes<'h>,
    pub(super) gaps: GapMeter,
    groups: Vec<GroupWrites<'h>>,
    /// In a sharded system, the gaps of the writes whose consensus group is unknown.
    ungrouped: Option<GapMeter>,
    /// The leaderless periods of all groups, which may overlap.
    leaderless: Vec<(u64, u64)>,
    /// Time before the first write, after the last one, or without a majority.
    excluded: Spans,
    /// The periods in which at least one consensus group had no quorum.
    group_outages: Spans,
    /// The part of `group_outages` that is a guess, because `status` lists no voters.
    guessed_outages: Spans,
    /// The gaps as if no link were slow and no server degraded, and the periods of such faults.
    unimpaired: Option<(GapMeter, Spans)>,
    /// The part of `excluded` in which the system was starting.
    starting: Spans,
    /// When the workload stopped, if suspensions are measured in elapsed time.
    end: Option<u64>,
}

/// The worst gap of one group.
pub(super) struct GroupGap<'a, 'h> {
    pub(super) name: &'h str,
    pub(super) served: &'a [EventRef<'h>],
    pub(super) gap: Gap,
    pub(super) bound: u64,
}

/// The measured write gaps and bound suspensions of a history. Times are in nanoseconds.
pub(super) struct GapMeasurements<'a, 'h> {
    /// The worst gap between writes.
    pub(super) gap: Gap,
    /// The longest time without a leader.
    pub(super) leaderless: Gap,
    /// The first group that exceeded its bound.
    pub(super) group: Option<GroupGap<'a, 'h>>,
    /// The duration of the write workload, and the part of it with a suspended bound.
    pub(super) run_ns: u64,
    pub(super) suspended_ns: u64,
    /// The longest gap that overlaps a suspension.
    pub(super) suspended_gap: Gap,
    /// The unchecked time in which a group with unknown voters may have lacked a quorum.
    pub(super) guessed_ns: u64,
    /// The longest time that was excused because the system was starting.
    pub(super) starting_ns: u64,
    /// The longest period of repeated failures among writes whose consensus group is unknown.
    pub(super) ungrouped_gap: Option<Gap>,
}

impl<'h> AvailabilityAnalysis<'h> {
    /// Analyzes a history; `None` if no write was invoked.
    pub(super) fn of(history: &'h History) -> Option<AvailabilityAnalysis<'h>> {
        let writes = Writes::of(history);
        let first = writes.invoked.first()?.time();
        let ((faults, minor), leaders) =
            (without_minor_faults(history), Leaders::per_group(history));
        let timeline = Topology::timeline(&faults, &Membership::of(history));
        let periods = Period::from_timeline(history, &timeline);
        let (mut excluded, mut group_outages) = match declared_majority_periods(history) {
            Some(spans) => (complement(&spans), Spans::new()),
            None => (
                majority_outages(&faults, &periods),
                Period::spans_where(&periods, |p| p.groups.any_lacks_quorum(None, &p.topology)),
            ),
        };
        excluded.extend(Period::spans_where(&periods, |p| {
            p.topology.quorum_needs_damaged_members()
        }));
        excluded.extend([(0, first), (writes.last, u64::MAX)]);
        group_outages = join(group_outages);
        let guesses = join(Period::spans_where(&periods, |p| {
            !p.groups.are_all_voters_known()
        }));
        let guessed = guesses
            .iter()
            .flat_map(|&(from, to)| within(&group_outages, from, to));
        let topologies: Vec<_> = periods
            .iter()
            .map(|p| (p.from, p.topology.clone()))
            .collect();
        let gaps = GapMeter::of(history, &writes, (&faults, &minor), &topologies, &leaders);
        let mut starting = Spans::new();
        if gaps.has_default_bound() && history.header.follows(Rule::STARTING_SERVERS) {
            starting = startup::starting_periods(history, &faults, &periods, &writes.served);
            excluded.extend(&starting);
        }
        let sees_far = history.header.follows(Rule::FAR_OUTAGES);
        let (impairing, others): (Vec<Fault<'_>>, Vec<_>) = faults.iter().partition(|fault| {
            let impairs = |effect| matches!(effect, Effect::Impaired(..) | Effect::Degraded(_));
            effects(fault).next().is_some() && effects(fault).all(impairs)
        });
        let unimpaired =
            (sees_far && gaps.has_default_bound() && !impairing.is_empty()).then(|| {
                let timeline = Topology::timeline(&others, &Membership::of(history));
                let spans = impairing.iter().map(|it| (it.begin_time(), it.end_time()));
                (
                    GapMeter::of(history, &writes, (&others, &minor), &timeline, &leaders),
                    join(spans.collect()),
                )
            });
        let end = sees_far.then(|| {
            workload_end_time(history)
                .unwrap_or(u64::MAX)
                .min(writes.last)
        });
        let names = GroupNames::of(history);
        let ops_of = |name: Option<&str>| -> Vec<Op<'h>> {
            let ops = writes.attempts.iter().map(|event| event.op());
            ops.filter(|&op| names.group_of(op) == name).collect()
        };
        let group = |&name: &&'h str| {
            let ops = ops_of(Some(name));
            let decided = ops.iter().filter(|op| has_definite_result(op));
            let mut served: Vec<EventRef<'h>> = decided.filter_map(|op| op.completion).collect();
            served.sort_by_key(|event| event.index());
            GroupWrites {
                name,
                served,
                gaps: gaps.with_demand(group_demand::group_demand(history, name, &ops, &periods)),
                excluded: Period::spans_where(&periods, |p| {
                    p.groups.any_lacks_quorum(Some(name), &p.topology)
                }),
            }
        };
        let is_sharded = history.header.follows(Rule::CONSENSUS_GROUPS)
            && Groups::snapshots_at(history, [u64::MAX].into_iter())[0].count() > 1;
        let ungrouped = is_sharded
            .then(|| ops_of(None))
            .filter(|ops| names.names.is_empty() || ops.iter().any(|op| !has_definite_result(op)));
        Some(AvailabilityAnalysis {
            groups: names.names.iter().map(group).collect(),
            ungrouped: ungrouped
                .map(|ops| gaps.with_demand(group_demand::failing_write_periods(&ops, &periods))),
            guessed_outages: guessed.collect(),
            unimpaired,
            starting,
            end,
            gaps,
            writes,
            leaderless: leaders
                .into_iter()
                .flat_map(|group| group.leaderless)
                .collect(),
            excluded,
            group_outages,
        })
    }

    pub(super) fn measure_gaps(&self, host: &Host) -> GapMeasurements<'_, 'h> {
        let checked_without = |more: &Spans| {
            let mut excluded = host.unchecked_periods();
            excluded.extend(self.excluded.iter().chain(more));
            complement(&join(excluded))
        };
        let checked = checked_without(&self.group_outages);
        let leaderless = self
            .leaderless
            .iter()
            .flat_map(|&(from, to)| within(&checked, from, to))
            .map(|(from, to)| Gap::new(from, to, host))
            .fold(Gap::default(), Gap::max_by_length);
        let group = self.groups.iter().find_map(|group| {
            let gap = group
                .gaps
                .worst_gap(&checked_without(&group.excluded), &group.served, host);
            let bound = group
                .gaps
                .max_allowed_length(gap)
                .filter(|&bound| gap.length > bound)?;
            Some(GroupGap {
                name: group.name,
                served: &group.served,
                gap,
                bound,
            })
        });
        let time_in = |spans: &Spans, checked: &Spans| -> u64 {
            checked
                .iter()
                .map(|&(from, to)| covered_ns(spans, from, to))
                .sum()
        };
        let (served, first) = (&self.writes.served, self.writes.invoked[0].time());
        // A share of the run must not depend on the host, so both of its terms are elapsed time.
        let counted_without = |more: &Spans| match self.end {
            Some(end) => complement(&join(
                [&self.excluded[..], more, &[(end, u64::MAX)]].concat(),
            )),
            None => checked_without(more),
        };
        let impaired = self.unimpaired.iter();
        let impaired =
            impaired.map(|(gaps, spans)| gaps.longest_gap_in(spans, &checked, served, host));
        GapMeasurements {
            starting_ns: self
                .starting
                .iter()
                .map(|span| span.1 - span.0)
                .max()
                .unwrap_or(0),
            gap: self.gaps.worst_gap(&checked, served, host),
            leaderless,
            group,
            run_ns: match self.end {
                Some(end) => end.saturating_sub(first),
                None => host.time_counted_toward_bound(first, self.writes.last),
            },
            suspended_ns: time_in(
                self.gaps.suspended_bound_periods(),
                &counted_without(&self.group_outages),
            ),
            suspended_gap: impaired.fold(
                self.gaps.longest_suspended_gap(&checked, served, host),
                Gap::max_by_length,
            ),
            guessed_ns: time_in(&self.guessed_outages, &counted_without(&Spans::new())),
            ungrouped_gap: self
                .ungrouped
                .as_ref()
                .map(|gaps| gaps.worst_gap(&checked, &[], host)),
        }
    }
}

/// The periods without a connected majority. If a fault lost the majority only because a second
/// fault started, only the second fault's duration is excused. A fault that degrades servers may
/// move between them, and so lose the majority by itself at any time.
fn majority_outages(faults: &[Fault<'_>], periods: &[Period<'_>]) -> Spans {
    let (mut causes, others): (Vec<Fault<'_>>, Vec<Fault<'_>>) = faults
        .iter()
        .partition(|fault| majority_flag(fault.begin.value()) == Some(false));
    let known = periods_without_majority(&causes);
    let is_alone = |fault: &Fault<'_>| {
        within(&known, fault.begin_time(), fault.end_time())
            .next()
            .is_none()
    };
    causes.extend(
        others
            .into_iter()
            .filter(|fault| fault.degrades_processes() || is_alone(fault)),
    );
    // The nemesis counts a majority among all servers; a known voter list takes precedence.
    let is_decided_by_voters = |fault: &Fault<'_>| {
        let servers = &fault.begin.history().header.nodes;
        let stops_server = |effect| matches!(effect, Effect::Killed(node) | Effect::Paused(node) if servers.iter().any(|server| server == node));
        let (from, to) = (fault.begin_time(), fault.end_time());
        let is_concurrent = |other: &&Fault<'_>| other.begin_time() < to && from < other.end_time();
        let mut concurrent = faults.iter().filter(is_concurrent);
        Period::at(periods, from).groups.are_all_voters_known()
            && concurrent
                .all(|other| effects(other).next().is_some() && effects(other).all(stops_server))
    };
    causes.retain(|fault| !is_decided_by_voters(fault));
    periods_without_majority(&causes)
}

/// The periods with a connected majority that the header declares, if any.
fn declared_majority_periods(history: &History) -> Option<Spans> {
    let list = history.header.params.get(MAJORITY_CONNECTED)?.as_array()?;
    let ns = |value: &Value| value.as_u64().map(|ms| ms.saturating_mul(1_000_000));
    let spans = list.iter().filter_map(|pair| {
        let pair = pair.as_array()?;
        Some((ns(pair.first()?)?, ns(pair.get(1)?)?))
    });
    Some(join(spans.filter(|(from, to)| from < to).collect()))
}
