//! For each consensus group over time: its leader, whether it must serve, and the changes after which
//! it needs time to recover.

use std::collections::BTreeMap;

use analysis::leaders::View;
use history::{EventRef, ValueRef};
use quorum::{Cause, Conditions, Group, Impairment, Kind, Leader, majority};

use crate::cluster::{Cluster, Period};
use crate::params::{ELECTION_TIMEOUT, SECOND};
use crate::reason::{Excuse, Reason};

/// A time in which the faults and the servers' statuses are constant.
#[derive(Clone, Copy)]
pub(crate) struct Interval<'h> {
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// The index of its [`Period`].
    pub(crate) period: usize,
    pub(crate) leader: Leader<'h>,
    /// Why the group may fail or cannot serve; `None` if it must serve.
    pub(crate) excuse: Option<Excuse>,
    /// At how many servers a request could hang, because they are impaired or follow another leader.
    pub(crate) stragglers: usize,
    /// When the leader last changed, or the last disruption happened.
    pub(crate) epoch: u64,
}

impl Interval<'_> {
    pub(crate) fn is_leaderless(&self) -> bool {
        matches!(self.leader, Leader::Missing | Leader::Stale)
    }
}

/// The start or end of an effect that changed the leader or the quorum that was serving.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Disruption {
    pub(crate) at: u64,
    pub(crate) episode: usize,
    /// Whether it may have had no such effect. It then grants only one recovery in a gap, however often
    /// it is repeated.
    pub(crate) is_doubtful: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Timeline<'h> {
    /// They cover all time.
    pub(crate) intervals: Vec<Interval<'h>>,
    pub(crate) disruptions: Vec<Disruption>,
    /// When new terms were first seen, in order.
    pub(crate) terms: Vec<u64>,
}

/// A server's leader and term, by its latest readable status.
type Status<'h> = (Option<&'h str>, Option<i128>);
type Statuses<'h> = BTreeMap<&'h str, Status<'h>>;

impl<'h> Timeline<'h> {
    /// The timeline of each of the cluster's groups.
    pub(crate) fn of_groups(cluster: &Cluster<'h>) -> Vec<Timeline<'h>> {
        let mut replies: BTreeMap<Option<&str>, Vec<&EventRef<'h>>> = BTreeMap::new();
        for reply in &cluster.statuses {
            replies
                .entry(reply.key().and_then(ValueRef::as_str))
                .or_default()
                .push(reply);
        }
        replies.retain(|_, own| own.iter().any(|&&reply| View::of(reply).is_claim()));
        let of =
            |name| Timeline::of_group(cluster, name, replies.get(&name).map_or(&[], Vec::as_slice));
        cluster.groups.iter().copied().map(of).collect()
    }

    fn of_group(
        cluster: &Cluster<'h>,
        name: Option<&str>,
        replies: &[&EventRef<'h>],
    ) -> Timeline<'h> {
        let (mut timeline, mut changes) = (
            Timeline::default(),
            status_changes(replies).into_iter().peekable(),
        );
        let (mut statuses, mut term, mut serving) = (Statuses::new(), None, None);
        // The last known leader, while no fault or status gives a reason to think that it was replaced.
        let mut presumed = None;
        for (at, period) in cluster.periods.iter().enumerate() {
            let known_disruptions = timeline.disruptions.len();
            timeline.record_disruptions(cluster, name, period, serving);
            presumed = presumed.filter(|_| timeline.disruptions.len() == known_disruptions);
            let (voters, conditions) = (period.voters(name), &period.conditions);
            let (group, mut from) = (voters.with(&cluster.roles), period.from);
            while from < period.to {
                while let Some((_, server, status)) = changes.next_if(|change| change.0 <= from) {
                    statuses.remove(server);
                    statuses.extend(status.map(|status| (server, status)));
                    let reported = status.and_then(|status| status.1);
                    timeline
                        .terms
                        .extend((term.is_some() && reported > term).then_some(from));
                    term = term.max(reported);
                }
                let was_leaderless = timeline
                    .intervals
                    .last()
                    .is_some_and(Interval::is_leaderless);
                let leader = match find_leader(conditions, group, &statuses, name.is_some()) {
                    // A server that has not answered yet cannot have been elected without the others.
                    Leader::Unknown
                        if was_leaderless && statuses.len() >= majority(group.replicas.len()) =>
                    {
                        Leader::Missing
                    }
                    leader => leader,
                };
                if let Leader::Node(node) = leader {
                    serving = Some(node);
                }
                presumed = match leader {
                    Leader::Node(node) => Some(node),
                    _ => presumed.filter(|_| statuses.values().all(|it| it.0 == presumed)),
                };
                let mut excuse = conditions
                    .quorum(group, presumed.map_or(leader, Leader::Node))
                    .impairment()
                    .map(Excuse::from);
                if voters.is_guess {
                    let known = presumed.map_or(Leader::Unknown, Leader::Node);
                    let all = conditions.quorum(Group::of(&period.members, &[]), known);
                    excuse = match excuse {
                        _ if !all.is_connected() => all.impairment().map(Excuse::from),
                        Some(it) if it.reason == Reason::NoQuorum => {
                            Some(Reason::UnknownVoters.by(it.fault))
                        }
                        other => other,
                    };
                }
                let to = changes
                    .peek()
                    .map_or(period.to, |change| change.0.min(period.to));
                let stragglers = count_stragglers(period, leader, &statuses);
                timeline.push(Interval {
                    from,
                    to,
                    period: at,
                    leader,
                    excuse,
                    stragglers,
                    epoch: from,
                });
                from = to;
            }
        }
        timeline
    }

    /// The timeline of a request whose group is unknown: it may fail whenever any group may.
    pub(crate) fn combined(groups: &[Timeline<'h>]) -> Timeline<'h> {
        if let [only] = groups {
            return only.clone();
        }
        let (mut all, mut starts) = (Timeline::default(), Vec::new());
        for group in groups {
            starts.extend(group.intervals.iter().map(|it| it.from));
            all.disruptions.extend(&group.disruptions);
            all.terms.extend(&group.terms);
        }
        for times in [&mut starts, &mut all.terms] {
            times.sort_unstable();
            times.dedup();
        }
        all.disruptions.sort_unstable();
        all.disruptions.dedup_by_key(|it| (it.at, it.episode));
        for (at, &from) in starts.iter().enumerate() {
            let each = || groups.iter().map(|group| group.at(from));
            all.push(Interval {
                from,
                to: starts.get(at + 1).copied().unwrap_or(u64::MAX),
                period: groups[0].at(from).period,
                leader: Leader::Unknown,
                excuse: each().filter_map(|it| it.excuse).min(),
                stragglers: each().map(|it| it.stragglers).max().unwrap_or(0),
                epoch: from,
            });
        }
        all
    }

    fn push(&mut self, mut interval: Interval<'h>) {
        if let Some(last) = self.intervals.last()
            && (last.leader == interval.leader || last.is_leaderless() && interval.is_leaderless())
            && self
                .last_disruption(interval.from)
                .is_none_or(|it| it.at < interval.from)
        {
            interval.epoch = last.epoch;
        }
        self.intervals.push(interval);
    }

    /// Records the changes at the start of a period that concern `serving`, the last known leader, or
    /// its quorum.
    fn record_disruptions(
        &mut self,
        cluster: &Cluster<'h>,
        name: Option<&str>,
        period: &Period<'h>,
        serving: Option<&str>,
    ) {
        let Some(last) = self.intervals.last() else {
            return;
        };
        let (before, voters) = (
            &cluster.periods[last.period].conditions,
            period.voters(name),
        );
        let group = voters.with(&cluster.roles);
        let changes = |of: &dyn Fn(&Conditions) -> Option<Impairment>| {
            of(before).map(|it| it.cause) != of(&period.conditions).map(|it| it.cause)
        };
        let changes_leader = serving.is_some_and(|node| changes(&|it| it.of_leader(group, node)));
        let changes_quorum = changes(&|it| it.of_best_leader(group))
            || changes(&|it| it.quorum(group, last.leader).impairment());
        let election = cluster
            .history
            .header
            .param_ms(ELECTION_TIMEOUT)
            .unwrap_or(SECOND);
        for &episode in &period.changes {
            let it = &cluster.episodes[episode];
            // No status shows which node leads a role.
            let is_on_role = || {
                cluster
                    .roles
                    .iter()
                    .flat_map(|role| &role.nodes)
                    .any(|node| it.effect.involves(node))
            };
            let may_hit_leader = cluster.nodes.is_empty()
                || it.effect.is_among(&cluster.nodes) && (serving.is_none() || is_on_role());
            let is_certain = changes_quorum
                || it.effect.kind == Kind::Changing
                || changes_leader && matches!(last.leader, Leader::Node(_));
            let is_mild = matches!(
                it.effect.kind,
                Kind::Impaired | Kind::Clock | Kind::Degraded
            ) && self.terms.last().is_none_or(|&at| at < it.from);
            if is_certain || changes_leader || may_hit_leader {
                self.disruptions.push(Disruption {
                    at: period.from,
                    episode,
                    is_doubtful: !is_certain || it.is_brief(election) || is_mild,
                });
            }
        }
    }

    pub(crate) fn last_disruption(&self, time: u64) -> Option<&Disruption> {
        self.disruptions[..self.disruptions.partition_point(|it| it.at <= time)].last()
    }

    pub(crate) fn at(&self, time: u64) -> &Interval<'h> {
        &self.between(time, time)[0]
    }

    /// The intervals that overlap this time; at least one.
    pub(crate) fn between(&self, from: u64, to: u64) -> &[Interval<'h>] {
        let later = &self.intervals[self.intervals[1..].partition_point(|it| it.from <= from)..];
        &later[..later.partition_point(|it| it.from < to).max(1)]
    }
}

fn status_changes<'h>(replies: &[&EventRef<'h>]) -> Vec<(u64, &'h str, Option<Status<'h>>)> {
    let mut latest = BTreeMap::new();
    let changes = replies.iter().filter_map(|&&reply| {
        let view = View::of(reply);
        let leader = view.event.value().get("leader").and_then(ValueRef::as_str);
        let status =
            (!view.is_silent() && !view.has_left_group()).then(|| (leader, view.known_term()));
        (latest.insert(view.node(), status) != Some(status)).then_some((
            view.asked,
            view.node(),
            status,
        ))
    });
    changes.collect()
}

fn find_leader<'h>(
    conditions: &Conditions,
    group: Group<'_>,
    statuses: &Statuses<'h>,
    is_named: bool,
) -> Leader<'h> {
    let own = || {
        statuses
            .iter()
            .filter(|it| is_named || group.replicas.contains(it.0))
    };
    let named = own().filter_map(|(_, status)| status.0);
    let candidates = named.clone().filter_map(|node| {
        let votes = named.clone().filter(|&other| other == node).count();
        // Votes override the topology, because a cut takes time to notice.
        let is_followed = votes >= majority(group.replicas.len());
        let leads = match statuses.get(node) {
            Some(status) if status.0 != Some(node) => false,
            Some(_) => {
                is_followed
                    || conditions
                        .of_leader(group, node)
                        .is_none_or(|it| it.cause != Cause::Down)
            }
            None => is_followed && group.replicas.contains(&node) && conditions.is_up(node),
        };
        leads.then_some((votes, statuses.get(node).and_then(|status| status.1), node))
    });
    let is_unheard = |node: &&str| {
        !statuses.contains_key(node)
            && conditions
                .node(node)
                .is_none_or(|it| it.cause == Cause::Clock)
    };
    match candidates.max() {
        Some((.., node)) => Leader::Node(node),
        None if own().next().is_none() || group.replicas.iter().any(is_unheard) => Leader::Unknown,
        None if own().any(|(node, status)| status.0 == Some(node)) => Leader::Stale,
        None => Leader::Missing,
    }
}

fn count_stragglers(period: &Period<'_>, leader: Leader<'_>, statuses: &Statuses<'_>) -> usize {
    let conditions = &period.conditions;
    let living = period
        .members
        .iter()
        .filter(|node| !conditions.is_killed(node));
    let stragglers = living.filter(|&node| {
        let is_detached = match leader {
            Leader::Node(leader) => {
                conditions.link(node, leader).is_some()
                    || statuses.get(node).is_some_and(|it| it.0 != Some(leader))
            }
            _ => period
                .members
                .iter()
                .any(|peer| conditions.link(node, peer).is_some()),
        };
        is_detached
            || conditions
                .node(node)
                .is_some_and(|it| it.cause != Cause::Clock)
    });
    stragglers.count()
}
