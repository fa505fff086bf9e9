//! The figures about leaders: who was hit, who took over, and whether two accepted writes at once.

use std::collections::{BTreeMap, BTreeSet};

use analysis::faults::Fault;
use analysis::groups::GroupNames;
use analysis::leaders::{Claim, Leaders, claims};
use analysis::spans::{Spans, covered_ns, join};
use quorum::{Cause as Impairment, Leader};
use verdict::words::ms;

use super::fault_set::FaultSet;
use super::figures::{Cause, Impact};
use crate::cluster::Cluster;
use crate::params::{ELECTION_TIMEOUT, SECOND};
use crate::probes::Probe;
use crate::removals::{Removal, leader_before, removals, succession};
use crate::timeline::Timeline;
use crate::units::{Scope, Unit};

pub(super) struct Leadership<'a, 'h> {
    pub(super) cluster: &'a Cluster<'h>,
    /// The timeline of each of the cluster's groups.
    timelines: &'a [Timeline<'h>],
    removals: Vec<Removal<'h>>,
    /// When leaders were elected; `None` if no status names one.
    elections: Option<Vec<u64>>,
    rivalry: Option<Rivalry>,
}

#[derive(Default)]
struct Rivalry {
    /// When two servers claimed to lead one group.
    claimed: Spans,
    /// When both accepted writes.
    accepted: Spans,
    /// When writes were accepted during rival claims, but no reply says by which server.
    unattributed: Spans,
}

impl<'a, 'h> Leadership<'a, 'h> {
    pub(super) fn of(
        cluster: &'a Cluster<'h>,
        timelines: &'a [Timeline<'h>],
        writes: &Unit<'_, 'h>,
        names: &GroupNames<'h>,
    ) -> Leadership<'a, 'h> {
        let groups = cluster.groups.iter().zip(timelines);
        let removals = groups.flat_map(|(&name, own)| removals(cluster, name, own));
        let claims = claims(cluster.history);
        let rivalry = Rivalry::of(cluster, &claims, writes, names);
        // Independent servers each call themselves the leader, even before the first fault.
        let first_fault = cluster.episodes.iter().map(|it| it.from).min().unwrap_or(0);
        let has_leader =
            !claims.is_empty() && covered_ns(&rivalry.claimed, 0, first_fault) <= first_fault / 2;
        Leadership {
            cluster,
            timelines: if has_leader { timelines } else { &[] },
            removals: removals
                .filter(|it| has_leader && it.leader.is_some())
                .collect(),
            elections: has_leader.then(|| elections(cluster, timelines, &rivalry.claimed)),
            rivalry: (has_leader && !writes.requests.is_empty()).then_some(rivalry),
        }
    }

    /// When the faults and statuses alone show that a scope could not serve a write.
    pub(super) fn vacancies(&self, scope: Scope<'_>) -> Spans {
        let groups = &self.cluster.groups;
        let is_own =
            |name: Option<&str>| groups.len() == 1 || name.map(Scope::Group) == Some(scope);
        let removed = self.removals.iter().filter(|it| is_own(it.group));
        let mut all = Spans::from_iter(removed.map(|it| (it.from, it.replaced.unwrap_or(it.to))));
        for &name in groups.iter().filter(|&&name| is_own(name)) {
            let lost = self.cluster.periods.iter().filter(|period| {
                let voters = period.voters(name);
                let best = (period.conditions).of_best_leader(voters.with(&self.cluster.roles));
                best.is_some_and(|it| it.cause == Impairment::Down)
            });
            all.extend(lost.map(|it| (it.from, it.to)));
        }
        join(all)
    }

    /// An impact that has only the faults and the figures about leaders.
    pub(super) fn during(&self, set: &FaultSet<'_>) -> Impact {
        let window = set.from..set.until;
        let removals = self.removals.iter().filter(|it| window.contains(&it.from));
        let successions = self.timelines.iter().filter_map(|timeline| {
            let Leader::Node(old) = leader_before(timeline, set.from) else {
                return None;
            };
            let at = succession(timeline.between(set.from, set.until), old)?;
            let mut starts = removals
                .clone()
                .map(|it| it.from)
                .filter(|&from| from <= at);
            Some(at.saturating_sub(starts.next().unwrap_or(set.from)))
        });
        let time_in = |spans: &Spans| covered_ns(spans, set.from, set.until);
        let rivalry = self.rivalry.as_ref();
        let rivalry =
            rivalry.filter(|it| time_in(&it.accepted) > 0 || time_in(&it.unattributed) == 0);
        let count = |all: &Vec<u64>| all.iter().filter(|at| window.contains(at)).count() as u64;
        Impact {
            faults: set.faults.iter().map(|it| self.cause(it)).collect(),
            new_leader_ms: successions.max().map(ms),
            failover: removals
                .filter(|removal| !self.is_taken_over(removal))
                .map(|it| it.replaced.is_some())
                .min(),
            elections: self.elections.as_ref().map(count),
            two_leaders_ms: rivalry.map(|it| ms(time_in(&it.accepted))),
            ..Impact::default()
        }
    }

    /// Whether another fault kept the leader away when this one was repaired.
    fn is_taken_over(&self, removal: &Removal<'_>) -> bool {
        self.removals.iter().any(|other| {
            (other.group, other.leader) == (removal.group, removal.leader)
                && other.from <= removal.to
                && removal.to < other.to
        })
    }

    fn cause(&self, fault: &Fault<'_>) -> Cause {
        let at = fault.begin_time();
        let targets = fault.targets();
        let mut groups = self.cluster.groups.iter().zip(self.timelines);
        let leader = groups.find_map(|(&name, timeline)| {
            let Leader::Node(node) = leader_before(timeline, at) else {
                return None;
            };
            let period = &self.cluster.periods[timeline.at(fault.begin.time()).period];
            let voters = period.voters(name);
            let harm = (period.conditions).of_leader(voters.with(&self.cluster.roles), node);
            let is_cut_off = harm.is_some_and(|it| it.fault == fault.id()) && fault.involves(node);
            (targets.contains(&node) || is_cut_off).then(|| node.to_owned())
        });
        Cause {
            id: fault.id(),
            fault: fault.begin.f().to_owned(),
            target: targets.join(","),
            leader,
        }
    }
}

/// Terms also show that a leader was elected again. Without them, only a change of leader shows. The
/// timeline alternates between rival leaders, so each period of `rivalry` counts at most once.
fn elections(cluster: &Cluster<'_>, timelines: &[Timeline<'_>], rivalry: &Spans) -> Vec<u64> {
    if cluster.views().any(|it| it.known_term().is_some()) {
        let groups = Leaders::per_group(cluster.history);
        // An applied term names no leader, but it rises only once a newly elected one has committed.
        if cluster.views().all(|view| view.term.is_none()) {
            let rises = groups.iter().flat_map(|group| group.terms.iter().skip(1));
            return rises.map(|rise| rise.at).collect();
        }
        let later = groups.iter().flat_map(|it| it.leaderships.iter().skip(1));
        return later.map(|it| it.event.time()).collect();
    }
    let changes = timelines.iter().flat_map(|timeline| {
        let mut led = Vec::from_iter(&timeline.intervals);
        led.retain(|it| matches!(it.leader, Leader::Node(_)));
        led.dedup_by_key(|it| it.leader);
        let mut changes = Vec::from_iter(led.into_iter().skip(1).map(|it| it.from));
        changes.dedup_by(|next, first| {
            let mut periods = rivalry.iter();
            periods.any(|it| it.0 <= *first + SECOND && *next <= it.1 + SECOND)
        });
        changes
    });
    changes.collect()
}

/// An acknowledged write: its start, its end, and its server and group if they are known.
type Accepted<'h> = (u64, u64, Option<&'h str>, Option<&'h str>);

/// When one of two rivals may have passed its writes on to the other: they reach each other again after a partition or
/// pause, in a system whose followers acknowledge writes too. A server of NATS does that while it still names itself as the leader.
fn forwarding_times(
    cluster: &Cluster<'_>,
    pair: [&Claim<'_>; 2],
    writes: &[Accepted<'_>],
) -> Spans {
    let [Some(one), Some(other)] = pair.map(|claim| claim.first.node()) else {
        return Spans::new();
    };
    let group = pair[0].first.key().and_then(|key| key.as_str());
    let first_fault = cluster.episodes.iter().map(|episode| episode.from).min();
    let mut early_servers = BTreeSet::new();
    for &(_, end, server, written_group) in writes {
        if Some(end) < first_fault && written_group == group {
            early_servers.extend(server);
        }
    }
    if early_servers.len() < 2 {
        return Spans::new();
    }
    let mut times = Spans::new();
    // Only a server that kept running while it was away can have missed the election.
    let mut was_away = false;
    for period in &cluster.periods {
        let conditions = &period.conditions;
        let link = conditions.link(one, other);
        let is_cut = link.is_some_and(|impairment| impairment.cause == Impairment::Down);
        if conditions.is_killed(one) || conditions.is_killed(other) {
            was_away = false;
        } else if is_cut || !conditions.is_up(one) || !conditions.is_up(other) {
            was_away = true;
        } else if was_away {
            times.push((period.from, period.to));
        }
    }
    join(times)
}

/// Whether forwarding explains that both rivals acknowledged writes in this span. A former leader that reaches
/// its successor learns of it within an election timeout, so forwarding explains no longer span.
fn may_be_forwarded(
    cluster: &Cluster<'_>,
    pair: [&Claim<'_>; 2],
    writes: &[Accepted<'_>],
    (from, to): (u64, u64),
) -> bool {
    let election = cluster.history.header.param_ms(ELECTION_TIMEOUT);
    let length = to - from;
    length <= election.unwrap_or(SECOND)
        && covered_ns(&forwarding_times(cluster, pair, writes), from, to) == length
}

impl Rivalry {
    fn of<'h>(
        cluster: &Cluster<'h>,
        claims: &[Claim<'h>],
        writes: &Unit<'_, 'h>,
        names: &GroupNames<'h>,
    ) -> Rivalry {
        let accepted = std::cell::LazyCell::new(|| {
            let own = writes
                .requests
                .iter()
                .filter(|it| it.is_write && it.op.is_ok());
            let own = own.map(|it| (it.start, it.end, it.op.node(), names.group_of(it.op)));
            let probes = Probe::all(cluster.history, Scope::Anywhere).into_iter();
            let probes = probes.filter(|it| it.error.is_none());
            let probes = probes.map(|it| (it.start, it.end, Some(it.server), it.group));
            let mut all: Vec<Accepted<'h>> = own.chain(probes).collect();
            all.sort_unstable();
            all
        });
        let mut found = Rivalry::default();
        let mut open: BTreeMap<_, Vec<&Claim<'h>>> = BTreeMap::new();
        for claim in claims {
            let rivals = open.entry(claim.first.key_id()).or_default();
            rivals.retain(|it| it.until > claim.first.time());
            for rival in rivals.iter() {
                found.add(cluster, [*rival, claim], &accepted);
            }
            rivals.push(claim);
        }
        Rivalry {
            claimed: join(found.claimed),
            accepted: join(found.accepted),
            unattributed: join(found.unattributed),
        }
    }

    /// A deposed leader may claim to lead and accept nothing, so only writes that lie wholly within both
    /// claims count.
    fn add(&mut self, cluster: &Cluster<'_>, pair: [&Claim<'_>; 2], writes: &[Accepted<'_>]) {
        let from = pair[0].first.time().max(pair[1].first.time());
        let to = pair[0].until.min(pair[1].until).max(from);
        let group = pair[0].first.key().and_then(|key| key.as_str());
        let later = writes[writes.partition_point(|it| it.0 < from)..].iter();
        let during = (later.take_while(|it| it.0 < to)).filter(|it| it.1 <= to);
        let at = |server| {
            let own = during
                .clone()
                .filter(move |it| it.2 == server && it.3 == group);
            own.clone()
                .map(|it| it.0)
                .min()
                .zip(own.map(|it| it.1).max())
        };
        self.claimed.push((from, to));
        if let [Some(a), Some(b)] = pair.map(|claim| at(claim.first.node())) {
            let both = (a.0.max(b.0), a.1.min(b.1));
            if both.0 < both.1 && !may_be_forwarded(cluster, pair, writes, both) {
                self.accepted.push(both);
            }
        }
        let is_anonymous = |it: &Accepted<'_>| it.2.is_none() || it.3.is_none() && group.is_some();
        self.unattributed
            .extend(during.clone().any(is_anonymous).then_some((from, to)));
    }
}
