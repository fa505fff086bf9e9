//! The conditions of a cluster's nodes and links over time, from the recorded effects of its faults.

use std::collections::BTreeSet;

use analysis::exits::{exits_from_damaged_data, unexplained_exits};
use analysis::faults::{Fault, faults};
use analysis::groups::Groups;
use analysis::leaders::{View, status_events};
use analysis::membership::{Membership, role_nodes, servers};
use analysis::spans::{Spans, join};
use history::{EventRef, History, ValueRef};
use quorum::{Cause, Conditions, Effect, Group, Kind, Leader, Quorum, Role, Timeouts};
use serde::Deserialize;

use crate::final_state::FinalState;
use crate::params::{ELECTION_TIMEOUT, ELECTION_TIMEOUT_MIN, OP_TIMEOUT, ROLE_QUORUMS};
use crate::startup::Startup;

/// An effect with its duration.
pub(crate) struct Episode {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) fault: Option<u64>,
    pub(crate) effect: Effect,
    /// Whether its nodes drop all packets, so that requests to a killed server hang.
    pub(crate) is_silent: bool,
}

impl Episode {
    /// Whether it kills nothing, and ends before the other servers would start an election.
    pub(crate) fn is_brief(&self, election: u64) -> bool {
        self.to - self.from < election / 2
            && !matches!(self.effect.kind, Kind::Killed | Kind::Changing)
    }
}

/// A time in which no effect begins or ends, and the members stay the same.
pub(crate) struct Period<'h> {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) conditions: Conditions,
    pub(crate) members: Vec<&'h str>,
    /// The consensus groups at its start.
    pub(crate) groups: Groups<'h>,
    /// The episodes that begin or end at its start, by index.
    pub(crate) changes: Vec<usize>,
    /// An active episode on the system's own nodes or links, other than damage.
    pub(crate) system_fault: Option<usize>,
}

/// The servers of one consensus group.
#[derive(PartialEq, Eq)]
pub(crate) struct Voters<'h> {
    pub(crate) replicas: Vec<&'h str>,
    voters: Vec<&'h str>,
    weights: Vec<quorum::Weights<'h>>,
    /// Whether `status` names the group, but does not list its voters.
    pub(crate) is_guess: bool,
}

impl Voters<'_> {
    pub(crate) fn with<'a>(&'a self, roles: &'a [Role]) -> Group<'a> {
        Group {
            replicas: &self.replicas,
            voters: &self.voters,
            weights: &self.weights,
            roles,
        }
    }
}

impl<'h> Period<'h> {
    pub(crate) fn voters(&self, name: Option<&str>) -> Voters<'h> {
        let group = self.groups.get(name).filter(|it| !it.replicas.is_empty());
        let voters = group
            .map(|it| self.groups.voters_of(it))
            .filter(|it| !it.is_empty());
        Voters {
            replicas: group.map_or_else(
                || self.members.clone(),
                |it| it.replicas.iter().copied().collect(),
            ),
            voters: voters.unwrap_or_else(|| self.members.clone()),
            weights: group.map(|it| it.weights.clone()).unwrap_or_default(),
            is_guess: group.is_some_and(|it| it.voters.is_none()),
        }
    }
}

pub(crate) struct Cluster<'h> {
    pub(crate) history: &'h History,
    /// The replies to `status`, in order of request. A decoded [`View`] is seven times as large.
    pub(crate) statuses: Vec<EventRef<'h>>,
    /// The consensus groups that `status` names, or else `None` for the only one.
    pub(crate) groups: Vec<Option<&'h str>>,
    /// The servers, and the nodes of other roles.
    pub(crate) nodes: Vec<&'h str>,
    pub(crate) clients: Vec<&'h str>,
    pub(crate) roles: Vec<Role>,
    pub(crate) episodes: Vec<Episode>,
    /// They cover all time.
    pub(crate) periods: Vec<Period<'h>>,
}

impl<'h> Cluster<'h> {
    /// The cluster under every effect that it may have suffered, verified or not.
    pub(crate) fn of(history: &'h History) -> Cluster<'h> {
        let attempted = faults(history).into_iter().filter(Fault::was_attempted);
        let episodes = attempted.flat_map(|it| episodes_of(it, it.begin_time()));
        Cluster::with_restarts(history, episodes.collect())
    }

    /// The same, if a server that lost data is as good as any other once it has rejoined.
    pub(crate) fn with_damage_repaired(history: &'h History) -> Cluster<'h> {
        let mut episodes = Vec::new();
        for fault in faults(history).into_iter().filter(Fault::was_attempted) {
            for mut episode in episodes_of(fault, fault.begin_time()) {
                if let (Kind::Damaged, [node]) = (episode.effect.kind, &episode.effect.nodes[..]) {
                    episode.to = fault.rejoin_time(node, episode.to).unwrap_or(episode.to);
                }
                episodes.push(episode);
            }
        }
        Cluster::with_restarts(history, episodes)
    }

    /// Adds the time in which servers were down on damaged data, or were starting.
    fn with_restarts(history: &'h History, mut episodes: Vec<Episode>) -> Cluster<'h> {
        let statuses = Vec::from_iter(status_events(history));
        episodes.extend(
            exits_from_damaged_data(history)
                .into_iter()
                .filter_map(downtime),
        );
        let (servers, mut startup, mut starts) = (
            servers(history),
            Startup::of(history, &statuses),
            Vec::new(),
        );
        for kill in episodes.iter().filter(|it| it.effect.kind == Kind::Killed) {
            for &server in servers.iter().filter(|server| kill.effect.involves(server)) {
                starts.push(Episode {
                    from: kill.to,
                    to: startup.ready_at(server, kill.to),
                    fault: kill.fault,
                    effect: Effect::on(Kind::Starting, [server]),
                    is_silent: false,
                });
            }
        }
        episodes.extend(starts);
        Cluster::under(history, statuses, episodes)
    }

    fn under(
        history: &'h History,
        statuses: Vec<EventRef<'h>>,
        mut episodes: Vec<Episode>,
    ) -> Cluster<'h> {
        episodes.retain(|it| it.from < it.to);
        let params = &history.header.params;
        let clients = params
            .get("clients")
            .and_then(|all| all.as_object())
            .into_iter()
            .flatten();
        let clients = BTreeSet::from_iter(clients.filter_map(|(_, node)| node.as_str()));
        let mut named = BTreeSet::new();
        named.extend(statuses.iter().filter_map(|it| it.key()?.as_str()));
        let nodes = Vec::from_iter(servers(history).into_iter().chain(role_nodes(history)));
        Cluster {
            history,
            statuses,
            groups: named
                .iter()
                .copied()
                .map(Some)
                .chain(named.is_empty().then_some(None))
                .collect(),
            clients: clients.into_iter().collect(),
            roles: params
                .get(ROLE_QUORUMS)
                .and_then(|it| Vec::deserialize(it).ok())
                .unwrap_or_default(),
            periods: periods(history, &episodes, &nodes),
            nodes,
            episodes,
        }
    }

    pub(crate) fn views(&self) -> impl Iterator<Item = View<'h>> {
        self.statuses.iter().copied().map(View::of)
    }

    pub(crate) fn views_of(
        &self,
        group: Option<&str>,
    ) -> impl DoubleEndedIterator<Item = View<'h>> {
        let is_own = move |it: &EventRef<'h>| it.key().and_then(ValueRef::as_str) == group;
        self.statuses.iter().copied().filter(is_own).map(View::of)
    }

    /// The state at `now`, if the servers in `stuck` never recover.
    pub(crate) fn final_state(&self, now: u64, stuck: &[&str]) -> FinalState<'h> {
        let history = self.history;
        let period = &self.periods[self.periods[1..].partition_point(|it| it.from <= now)];
        let crashes = unexplained_exits(history)
            .into_iter()
            .filter(|exit| exit.time() <= now);
        let mut conditions = Conditions::without(
            crashes
                .filter_map(EventRef::node)
                .chain(stuck.iter().copied()),
        );
        for it in self
            .episodes
            .iter()
            .filter(|it| it.from <= now && now < it.to)
        {
            if it.effect.kind != Kind::Starting {
                conditions.add(it.fault, &it.effect);
            }
        }
        let mut down = servers(history);
        down.retain(|node| conditions.node(node).is_some() || !period.members.contains(node));
        let can_serve = self.groups.iter().all(|&name| {
            let voters = period.voters(name);
            let quorum =
                conditions.quorum_for(&self.clients, voters.with(&self.roles), Leader::Unknown);
            quorum.is_connected()
        });
        let attempted = faults(history).into_iter().filter(Fault::was_attempted);
        let changes = attempted
            .flat_map(|it| [it.begin_time(), it.end_time()])
            .filter(|&at| at <= now);
        let must_serve =
            conditions.is_intact() || history.header.param_ms(ELECTION_TIMEOUT).is_some();
        FinalState {
            first_fault_ns: changes.clone().min().unwrap_or(u64::MAX),
            healed_ns: changes.max().unwrap_or(0),
            down,
            can_serve,
            must_serve,
            must_be_readable: conditions.is_intact() || can_serve && must_serve,
            retired_groups: Groups::snapshots_at(history, [now].into_iter())[0].retired_groups(),
        }
    }

    fn periods_where(&self, is_wanted: impl Fn(&Period<'h>) -> bool) -> Spans {
        let wanted = self.periods.iter().filter(|period| is_wanted(period));
        join(wanted.map(|period| (period.from, period.to)).collect())
    }
}

fn episodes_of(fault: Fault<'_>, begin: u64) -> impl Iterator<Item = Episode> {
    fault.effects().into_iter().map(move |effect| Episode {
        from: effect.from_ns.unwrap_or(begin),
        to: match effect.kind {
            Kind::Damaged => effect.until_ns.unwrap_or(u64::MAX),
            _ => effect.until_ns.unwrap_or(fault.end_time()),
        },
        fault: fault.id(),
        effect,
        is_silent: fault.event().is_silent(),
    })
}

/// The time from an exit until the next start on its node.
fn downtime(exit: EventRef<'_>) -> Option<Episode> {
    let mut later = exit.history().events().skip(exit.index());
    let start = later.find(|it| it.is_observer() && it.f() == "start" && it.node() == exit.node());
    Some(Episode {
        from: exit.time(),
        to: start.map_or(u64::MAX, EventRef::time),
        fault: None,
        effect: Effect::on(Kind::Killed, [exit.node()?]),
        is_silent: false,
    })
}

fn periods<'h>(history: &'h History, episodes: &[Episode], nodes: &[&str]) -> Vec<Period<'h>> {
    let ms = |name| history.header.param_ms(name);
    let timeouts = Timeouts::new(
        ms(ELECTION_TIMEOUT_MIN),
        ms(ELECTION_TIMEOUT),
        ms(OP_TIMEOUT),
    );
    let membership = Membership::of(history);
    let edges = episodes
        .iter()
        .enumerate()
        .flat_map(|(at, it)| [(it.from, at), (it.to, at)]);
    let edges = BTreeSet::from_iter(edges);
    let mut starts =
        BTreeSet::from_iter(edges.iter().map(|it| it.0).chain(membership.change_times()));
    starts.remove(&u64::MAX);
    let ends = starts.iter().copied().skip(1).chain([u64::MAX]);
    let snapshots = Groups::snapshots_at(history, starts.iter().copied());
    let mut active = Vec::new();
    let period = |((&from, to), groups)| {
        let changes = Vec::from_iter(edges.range((from, 0)..(to, 0)).map(|it| it.1));
        active.extend(changes.iter().copied());
        active.retain(|&at| episodes[at].to > from);
        let mut conditions = Conditions::new(timeouts);
        for &at in &active {
            conditions.add(episodes[at].fault, &episodes[at].effect);
        }
        for &at in active.iter().filter(|&&at| episodes[at].is_silent) {
            conditions.silence(&episodes[at].effect.nodes);
        }
        let system_fault = active.iter().copied().rfind(|&at| {
            episodes[at].effect.kind != Kind::Damaged && episodes[at].effect.is_among(nodes)
        });
        let members = membership.members_at(from).to_vec();
        Period {
            from,
            to,
            conditions,
            members,
            groups,
            changes,
            system_fault,
        }
    };
    starts.iter().zip(ends).zip(snapshots).map(period).collect()
}

/// The state of the cluster at `now`.
pub fn final_state(history: &History, now: u64) -> FinalState<'_> {
    Cluster::of(history).final_state(now, &[])
}

/// When clients may have been unable to reach a connected majority of some group, whichever server led.
pub fn possible_quorum_losses(history: &History) -> Spans {
    let cluster = Cluster::of(history);
    cluster.periods_where(|period| {
        cluster.groups.iter().any(|&name| {
            let voters = period.voters(name);
            let quorum = period.conditions.quorum_for(
                &cluster.clients,
                voters.with(&cluster.roles),
                Leader::Unknown,
            );
            // Damage lasts for the rest of the run, and must not switch every later check off.
            let is_only_damage = quorum
                .impairment()
                .is_some_and(|it| it.cause == Cause::Damaged)
                && period.system_fault.is_none();
            !quorum.is_connected() && !is_only_damage
        })
    })
}

/// When verified faults left no group a quorum of its servers.
pub fn certain_quorum_losses(history: &History) -> Spans {
    let verified = faults(history)
        .into_iter()
        .filter(|it| it.held() || it.verified && it.end.is_none());
    let episodes = verified
        .flat_map(|it| episodes_of(it, it.begin.time()))
        .collect();
    let cluster = Cluster::under(history, status_events(history).collect(), episodes);
    cluster.periods_where(|period| {
        cluster.groups.iter().all(|&name| {
            let quorum = period
                .conditions
                .quorum(period.voters(name).with(&[]), Leader::Unknown);
            matches!(quorum, Quorum::Lost(_))
        })
    })
}
