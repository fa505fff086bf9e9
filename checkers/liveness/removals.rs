//! The faults that remove a leader and leave a quorum, so that another server has to take over.

use analysis::faults::{Fault, faults};
use history::ValueRef;
use quorum::{Cause, Group, Kind, Leader};

use crate::cluster::{Cluster, Episode, Period};
use crate::params::SECOND;
use crate::reason::Reason;
use crate::timeline::{Interval, Timeline};

/// The field of a fault's `end` event with the time at which its healing began.
const HEALING: &str = "healing_ns";
/// The field of that event that says that the fault was kept in place for a failover.
const AWAITED: &str = "awaited_failover";
/// How long healing is taken to have lasted, if the history does not say.
const ASSUMED_HEALING: u64 = SECOND / 4;
/// How long a run waits for a server's status.
const STATUS_TIMEOUT: u64 = SECOND / 2;

#[derive(Clone, Copy)]
pub(crate) struct Removal<'h> {
    pub(crate) fault: Fault<'h>,
    pub(crate) group: Option<&'h str>,
    /// `None` if no status names leaders, so that any server may have led.
    pub(crate) leader: Option<&'h str>,
    pub(crate) from: u64,
    /// When the repair began, or the quorum was lost.
    pub(crate) to: u64,
    /// Whether the leader is only cut off, and so may go on serving.
    pub(crate) is_isolation: bool,
    /// When another server was first seen to lead.
    pub(crate) replaced: Option<u64>,
}

impl Removal<'_> {
    /// Whether the run tried to keep the fault in place until the failover.
    pub(crate) fn was_awaited(&self) -> bool {
        let is_marked = |value: ValueRef<'_>| value.get(AWAITED).is_some();
        self.fault.end.is_some_and(|end| is_marked(end.value()))
            && self.to == repair_time(&self.fault)
    }
}

/// When the repair of a fault began. Its `end` event is later, because healing is verified first.
pub(crate) fn repair_time(fault: &Fault<'_>) -> u64 {
    let Some(end) = fault.end else {
        return u64::MAX;
    };
    let recorded = end.value().get(HEALING).and_then(ValueRef::as_u64);
    let length = end.time().saturating_sub(fault.begin.time());
    let assumed = end.time() - ASSUMED_HEALING.min(length / 2);
    recorded.unwrap_or(assumed).max(fault.begin.time())
}

/// The last known leader before a fault, unless the group had none. A status is dated by its request, so
/// one from just before the fault may already show its effect.
pub(crate) fn leader_before<'h>(timeline: &Timeline<'h>, time: u64) -> Leader<'h> {
    let known = timeline
        .between(0, time)
        .iter()
        .rfind(|it| match it.leader {
            Leader::Node(_) => true,
            Leader::Unknown => false,
            Leader::Missing | Leader::Stale => it.from.saturating_add(STATUS_TIMEOUT) < time,
        });
    known.map_or(Leader::Unknown, |it| it.leader)
}

/// When a server other than `old` first led in these intervals.
pub(crate) fn succession(intervals: &[Interval<'_>], old: &str) -> Option<u64> {
    let is_new = |it: &&Interval<'_>| matches!(it.leader, Leader::Node(node) if node != old);
    intervals.iter().find(is_new).map(|it| it.from)
}

/// The removals of one group's leaders.
pub(crate) fn removals<'h>(
    cluster: &Cluster<'h>,
    group: Option<&'h str>,
    timeline: &Timeline<'h>,
) -> Vec<Removal<'h>> {
    let faults = faults(cluster.history);
    let found = cluster.periods.windows(2).filter_map(|pair| {
        let from = pair[1].from;
        let mut changes = pair[1].changes.iter().map(|&at| &cluster.episodes[at]);
        let episode = changes.find(|it| it.from == from && is_stop(it))?;
        let fault = *(faults.iter())
            .rfind(|it| it.begin_time() <= from && it.id() == episode.fault && it.verified)?;
        let is_removed = |node: &&str| {
            // The partition of a leader may end while its kill keeps it away.
            let is_stopped = pair[0].conditions.is_up(node) && !pair[1].conditions.is_up(node);
            let was_in = !is_out(cluster, &pair[0], group, node);
            (was_in || is_stopped) && is_out(cluster, &pair[1], group, node)
        };
        let leader = match leader_before(timeline, from) {
            Leader::Node(node) => Some(node),
            Leader::Unknown => None,
            Leader::Missing | Leader::Stale => return None,
        };
        let candidates = leader.map_or_else(|| pair[1].voters(group).replicas, |it| vec![it]);
        let server = candidates.into_iter().find(is_removed)?;
        let repair = repair_time(&fault).min(episode.to);
        let intervals = timeline.between(from, repair);
        let intervals = intervals.split(|it| !has_quorum(it)).next()?;
        Some(Removal {
            fault,
            group,
            leader,
            from,
            to: intervals.last()?.to.min(repair).max(from),
            is_isolation: pair[1].conditions.is_up(server),
            replaced: leader.and_then(|old| succession(intervals, old)),
        })
    });
    found.collect()
}

/// A quorum that is slow, or still starting, must fail over in the end.
fn has_quorum(interval: &Interval<'_>) -> bool {
    (interval.excuse).is_none_or(|it| matches!(it.reason, Reason::Starting | Reason::SlowLinks))
}

pub(crate) fn is_stop(episode: &Episode) -> bool {
    matches!(episode.effect.kind, Kind::Killed | Kind::Paused | Kind::Cut)
}

/// Whether a server cannot lead. If the system has other roles, they may be what elects it, so it
/// need not reach the other servers.
fn is_out(cluster: &Cluster<'_>, period: &Period<'_>, group: Option<&str>, server: &str) -> bool {
    let voters = period.voters(group);
    let alone = [server];
    let group = if cluster.roles.is_empty() {
        voters.with(&[])
    } else {
        Group::of(&alone, &cluster.roles)
    };
    let impairment = period.conditions.of_leader(group, server);
    impairment.is_some_and(|it| it.cause == Cause::Down)
}
