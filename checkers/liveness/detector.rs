//! The one detector of outages. For any unit, it adds up the time in which requests went unserved while
//! the timeline says that they had to be served.

mod allowances;

use std::cell::OnceCell;
use std::collections::BTreeMap;

use analysis::groups::GroupNames;
use analysis::host::AFTERMATH;
use analysis::host::runnable::RunnableTime;
use analysis::membership::servers;
use analysis::spans::{Spans, complement, difference, join, within};
use history::History;
use quorum::{Cause, Group, Impairment, Leader};
use serde::Deserialize;

use crate::account::Account;
use crate::cluster::{Cluster, Period};
use crate::demand::{Demand, Paths};
use crate::final_state::FinalState;
use crate::params::{ELECTION_TIMEOUT, MAJORITY_CONNECTED};
use crate::probes;
use crate::reason::{Excuse, Reason, Strictness};
use crate::requests::{Request, Requests};
use crate::startup::Startup;
use crate::timeline::Timeline;
use crate::units::{Scope, Unit};

/// The election timeouts that a disruption grants: one to notice it, and one to elect a leader.
pub(crate) const RECOVERY_ELECTIONS: u64 = 2;
/// A margin over a bound, in election timeouts, that slowness alone does not explain.
const FAR_ELECTIONS: u64 = 4;

#[derive(Clone, Copy)]
pub(crate) struct Bound {
    /// `None` if gaps are only measured.
    pub(crate) ns: Option<u64>,
    pub(crate) strictness: Strictness,
}

impl Bound {
    pub(crate) fn derived(ns: u64) -> Bound {
        Bound {
            ns: Some(ns),
            strictness: Strictness::Default,
        }
    }
}

pub(crate) struct Detector<'h> {
    pub(crate) cluster: Cluster<'h>,
    pub(crate) requests: Requests<'h>,
    pub(crate) state: FinalState<'h>,
    pub(crate) host: RunnableTime,
    /// The timeline of the whole system.
    pub(crate) timeline: Timeline<'h>,
    /// The election timeout; 0 if none is declared.
    pub(crate) election: u64,
    /// When the workload stopped, or the present time in a growing history.
    pub(crate) now: u64,
    groups: BTreeMap<&'h str, Timeline<'h>>,
    /// When each server or one of its links to the system had a fault.
    hits: BTreeMap<&'h str, Spans>,
    unready: OnceCell<BTreeMap<Option<&'h str>, Spans>>,
    /// The time without a majority, if the header declares it.
    declared_outages: Option<Spans>,
}

impl<'h> Detector<'h> {
    /// The servers in `stuck` are known never to recover.
    pub(crate) fn of(history: &'h History, now: u64, stuck: &[&str]) -> Detector<'h> {
        Detector::of_cluster(Cluster::of(history), now, stuck)
    }

    pub(crate) fn of_cluster(cluster: Cluster<'h>, now: u64, stuck: &[&str]) -> Detector<'h> {
        let history = cluster.history;
        let (groups, state) = (
            Timeline::of_groups(&cluster),
            cluster.final_state(now, stuck),
        );
        let mut timeline = Timeline::combined(&groups);
        let requests = Requests::of(history, &timeline, state.first_fault_ns, now);
        let election = history.header.param_ms(ELECTION_TIMEOUT).unwrap_or(0);
        let names = GroupNames::of(history);
        if groups.len() == 1 {
            dispel_doubts(&mut timeline, &requests, election, |_| true);
        }
        let named = cluster
            .groups
            .iter()
            .zip(groups)
            .filter_map(|(&name, mut own)| {
                // Groups may depend on each other, for example to agree on their routes.
                own.disruptions.clone_from(&timeline.disruptions);
                dispel_doubts(&mut own, &requests, election, |it| {
                    names.group_of(it.op) == name
                });
                Some((name?, own))
            });
        let hits = servers(history).into_iter().map(|server| {
            let own = cluster
                .episodes
                .iter()
                .filter(|it| it.effect.involves(server) && it.effect.is_among(&cluster.nodes));
            (server, join(own.map(|it| (it.from, it.to)).collect()))
        });
        let declared = history
            .header
            .params
            .get(MAJORITY_CONNECTED)
            .and_then(|it| Spans::deserialize(it).ok());
        let ns = |(from, to): (u64, u64)| {
            (
                from.saturating_mul(1_000_000),
                to.max(from).saturating_mul(1_000_000),
            )
        };
        Detector {
            groups: named.collect(),
            hits: hits.collect(),
            declared_outages: declared
                .map(|ms| complement(&join(ms.into_iter().map(ns).collect()))),
            host: RunnableTime::of(history),
            unready: OnceCell::new(),
            cluster,
            requests,
            state,
            timeline,
            election,
            now,
        }
    }

    /// The accounts of a unit's gaps that are longer than `shortest`. If `finds_worst`, they include the
    /// gap with the most counted time and the one in which clients waited longest, however short.
    pub(crate) fn gaps(
        &self,
        unit: &Unit<'_, 'h>,
        bound: Bound,
        shortest: u64,
        finds_worst: bool,
    ) -> Vec<Account> {
        let Some(first) = unit.requests.first() else {
            return Vec::new();
        };
        let last = unit.requests.iter().map(|it| it.end).max();
        let (mut accounts, mut worst, mut most) = (Vec::new(), None, 0);
        let mut slowest = Account::default();
        let (mut pending, mut later) = (Vec::<&Request<'h>>::new(), &unit.requests[..]);
        let (mut next, is_constant) = (first.op.start(), self.has_constant_demand());
        for to in unit.service_times().into_iter().chain(last) {
            let from = std::mem::replace(&mut next, to);
            let is_long = to.saturating_sub(from) > shortest;
            if !is_long && (!finds_worst || to.saturating_sub(from) <= most) {
                continue;
            }
            let (begun, rest) =
                later.split_at(later.iter().take_while(|it| it.op.start() <= to).count());
            later = rest;
            pending.retain(|it| it.end > from);
            pending.extend(begun.iter().filter(|it| it.end > from));
            if is_long {
                accounts.push(self.account(unit, &pending, (from, to), bound));
            } else if is_constant || pending.iter().any(|it| to.saturating_sub(it.start) > most) {
                let account = self.account(unit, &pending, (from, to), bound);
                if account.waited() > slowest.waited() {
                    slowest = account.clone();
                }
                if account.counted_at_most() > most {
                    (most, worst) = (account.counted_at_most(), Some(account));
                }
            }
        }
        accounts.extend(worst);
        if slowest.waited() > accounts.iter().map(Account::waited).max().unwrap_or(0) {
            accounts.push(slowest);
        }
        accounts
    }

    /// A history that is not a recording of client threads may omit failed requests, and declare instead
    /// when writes were due.
    fn has_constant_demand(&self) -> bool {
        let history = self.cluster.history;
        self.declared_outages.is_some()
            && !history
                .header
                .params
                .contains_key(verdict::actors::THREADS.name)
            && !crate::writes::is_lock_workload(history)
    }

    /// The timeline of a group, or of the whole system.
    pub(crate) fn timeline_of(&self, group: Option<&str>) -> &Timeline<'h> {
        let own = group.and_then(|name| self.groups.get(name));
        own.unwrap_or(&self.timeline)
    }

    /// The account of one gap of a unit, given the requests that overlap it.
    pub(crate) fn account(
        &self,
        unit: &Unit<'_, 'h>,
        requests: &[&Request<'h>],
        gap: (u64, u64),
        bound: Bound,
    ) -> Account {
        let timeline = match unit.scope {
            Scope::Group(name) => self.groups.get(name).unwrap_or(&self.timeline),
            _ => &self.timeline,
        };
        let (strictness, patience) = (
            bound.strictness,
            bound.ns.filter(|_| bound.strictness == Strictness::Outage),
        );
        let mut demand = if self.has_constant_demand() {
            Demand::constant()
        } else {
            Paths {
                detector: self,
                timeline,
                unit,
                strictness,
            }
            .demand(requests, patience.unwrap_or(0))
        };
        if !unit.probes.is_empty() {
            demand
                .clear
                .extend(probes::clear_time(&self.cluster, &unit.probes));
            demand.clear = join(demand.clear);
        }
        self.settle(
            Account::new(format!("no {unit}"), gap, bound.ns),
            timeline,
            &demand,
            strictness,
        )
    }

    /// The account of a gap whose demand is known.
    pub(crate) fn account_of(
        &self,
        what: &str,
        gap: (u64, u64),
        demand: &Demand,
        bound: Bound,
    ) -> Account {
        self.settle(
            Account::new(what.to_owned(), gap, bound.ns),
            &self.timeline,
            demand,
            bound.strictness,
        )
    }

    /// Applies every excuse. Their order decides only which one names the time that several cover.
    pub(crate) fn settle(
        &self,
        mut account: Account,
        timeline: &Timeline<'h>,
        demand: &Demand,
        strictness: Strictness,
    ) -> Account {
        let (from, to) = (account.from, account.to);
        let mut excuse = |spans: &Spans, excuse: Excuse| {
            if excuse.reason.is_accepted_by(strictness) {
                account.excuse(spans, excuse);
            }
        };
        excuse(&self.host.full_stalls, Reason::HostStall.by(None));
        if let Some(outages) = &self.declared_outages {
            excuse(outages, Reason::DeclaredOutage.by(None));
        }
        for it in timeline
            .between(from, to)
            .iter()
            .filter(|_| self.declared_outages.is_none())
        {
            let span = vec![(it.from, it.to)];
            let conditions = &self.cluster.periods[it.period].conditions;
            let has_sound_leader =
                matches!(it.leader, Leader::Node(node) if conditions.node(node).is_none());
            match it.excuse {
                Some(why)
                    if why.reason == Reason::SlowLinks
                        || why.reason == Reason::SkewedClocks && has_sound_leader =>
                {
                    excuse(&difference(&span, &demand.refused), why)
                }
                Some(why) => excuse(&span, why),
                None => {}
            }
            if let Some(at) = self.cluster.periods[it.period]
                .system_fault
                .filter(|_| self.election == 0)
            {
                excuse(
                    &span,
                    Reason::NoFailover.by(self.cluster.episodes[at].fault),
                );
            }
        }
        for (span, why) in self.allowances(timeline, from, to) {
            excuse(&vec![span], why);
        }
        for (&why, spans) in &demand.hindered {
            excuse(&difference(spans, &demand.clear), why);
        }
        excuse(&complement(&demand.clear), Reason::NoDemand.by(None));

        // A starved node may miss every deadline. It refuses promptly only to shed load, and then the
        // requests that it has accepted time out.
        let refused = difference(&demand.refused, &demand.unanswered);
        let (gap, busy) = (vec![(from, to)], Reason::BusyHost.by(None));
        excuse(&difference(&gap, &self.host.running), busy);
        excuse(
            &difference(&difference(&gap, &self.host.prompt), &refused),
            busy,
        );
        account.excuse_total(
            self.cpu_wait(&account.counted_spans(), &demand.refused),
            busy,
        );
        account
    }

    /// How much of the counted time the nodes may have lost by waiting for a CPU. The waits along a
    /// request's path add up, which has one client and any of the other nodes.
    fn cpu_wait(&self, counted: &Spans, refused: &Spans) -> u64 {
        let longest = self.host.waits_in(counted).into_values().max().unwrap_or(0);
        let mut waits = self.host.waits_in(&difference(counted, refused));
        let client = self
            .cluster
            .clients
            .iter()
            .filter_map(|it| waits.remove(it))
            .max();
        let path = waits
            .into_values()
            .chain(client)
            .fold(0, u64::saturating_add);
        path.clamp(longest, longest.saturating_add(self.far_margin()))
    }

    pub(crate) fn far_margin(&self) -> u64 {
        self.election.saturating_mul(FAR_ELECTIONS).max(AFTERMATH)
    }

    /// Whether a server, or one of its links to the system, had a fault at some point of this time.
    pub(crate) fn was_hit(&self, server: &str, from: u64, to: u64) -> bool {
        self.hits.get(server).is_some_and(|hits| {
            within(hits, from, to.max(from).saturating_add(1))
                .next()
                .is_some()
        })
    }

    /// What cuts a server off from a majority.
    pub(crate) fn isolation(&self, period: &Period<'h>, server: &str) -> Option<Impairment> {
        let reach = period
            .conditions
            .of_leader(Group::of(&period.members, &self.cluster.roles), server);
        reach.filter(|it| it.cause >= Cause::UnstableLinks)
    }

    /// When a server was not ready; without one, when any server that must recover was not.
    pub(crate) fn unready(&self, server: Option<&'h str>) -> &Spans {
        let all = self.unready.get_or_init(|| {
            let startup = Startup::of(self.cluster.history, &self.cluster.statuses);
            let (mut all, mut any) = (BTreeMap::new(), Spans::new());
            for &server in self.hits.keys() {
                let mut spans = startup.unready(server, self.state.healed_ns);
                if self.state.down.contains(&server) {
                    spans = vec![(0, u64::MAX)]
                } else {
                    any.extend(&spans)
                }
                all.insert(Some(server), spans);
            }
            all.insert(None, join(any));
            all
        });
        all.get(&server).unwrap_or(&all[&None])
    }
}

/// A served write proves that a doubtful quorum works, until the next disruption. Skewed clocks and cut
/// ports may take a while to stop a system, so under them the write must come late enough.
fn dispel_doubts<'h>(
    timeline: &mut Timeline<'h>,
    requests: &Requests<'h>,
    election: u64,
    is_own: impl Fn(&Request<'h>) -> bool,
) {
    let mut proof: Option<((Reason, u64), u64)> = None;
    for mut interval in std::mem::take(&mut timeline.intervals) {
        let disrupted = timeline
            .last_disruption(interval.from)
            .map_or(0, |it| it.at);
        let delay = election.saturating_mul(RECOVERY_ELECTIONS + FAR_ELECTIONS);
        let doubt = interval.excuse.and_then(|it| match it.reason {
            Reason::Starting | Reason::DamagedQuorum => Some((it.reason, disrupted)),
            Reason::SkewedClocks if election > 0 => {
                Some((it.reason, disrupted.saturating_add(delay)))
            }
            // An election may need other ports than a write.
            Reason::PortCut if election > 0 => {
                Some((it.reason, interval.epoch.saturating_add(delay)))
            }
            _ => None,
        });
        if let Some(doubt) = doubt {
            let proven = proof.filter(|it| it.0 == doubt).map_or_else(
                || {
                    let later =
                        &requests.all[requests.all.partition_point(|it| it.op.start() < doubt.1)..];
                    let write = later
                        .iter()
                        .find(|it| it.is_write && it.op.is_ok() && is_own(it));
                    write.map_or(u64::MAX, |it| it.end)
                },
                |it| it.1,
            );
            proof = Some((doubt, proven));
            if interval.from < proven && proven < interval.to {
                timeline.intervals.push(crate::timeline::Interval {
                    to: proven,
                    ..interval
                });
                interval.from = proven;
            }
            interval.excuse = interval.excuse.filter(|_| interval.from < proven);
        }
        timeline.intervals.push(interval);
    }
}
