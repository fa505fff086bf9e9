//! Whether the removal of a leader led to a failover within the bound on write gaps.
//!
//! A run keeps a fault of the default length in place while [`is_undecided`], and `availability` judges
//! the same facts afterwards.

use analysis::groups::GroupNames;
use history::History;
use quorum::Leader;
use verdict::words::span;

use crate::account::Account;
use crate::availability::{PROPERTY, write_bound};
use crate::demand::Demand;
use crate::detector::{Bound, Detector, RECOVERY_ELECTIONS};
use crate::params::SECOND;
use crate::probes::Probe;
use crate::reason::Reason;
use crate::removals::{Removal, removals};
use crate::requests::{Reply, Request};
use crate::units::Scope;

/// How long a fault outlasts an exceeded bound, because stalls of the host are recorded with a delay.
const MARGIN: u64 = SECOND;
/// If excuses keep the bound from deciding, a fault ends after this many times the length that it
/// would need without them.
const PATIENCE: u64 = 4;

pub(crate) enum Failover {
    Seen,
    /// There was no leader and no write for longer than the bound.
    Overdue(Account),
    /// It was due, but the excuses keep the wait within the bound.
    Undecided(String),
    /// The fault ended first.
    NotSeen(String),
}

/// A removal, with the writes of its group that were sent while it lasted.
struct Evidence<'a, 'h> {
    detector: &'a Detector<'h>,
    bound: Bound,
    removal: Removal<'h>,
    writes: Vec<&'a Request<'h>>,
    /// Whether the workload writes at all.
    has_writers: bool,
}

/// A run without `availability` has no requests of its own, as with a command or an observed application.
fn is_judged_by_status(history: &History) -> bool {
    history.header.is_of_run() && history.header.checkers.iter().all(|it| it != PROPERTY)
}

fn evidence<'a, 'h>(detector: &'a Detector<'h>) -> Vec<Evidence<'a, 'h>> {
    let cluster = &detector.cluster;
    let bound = write_bound(cluster.history);
    let groups = cluster.groups.iter().filter(|_| bound.ns.is_some());
    let all = groups.flat_map(|&name| removals(cluster, name, detector.timeline_of(name)));
    let names = std::cell::LazyCell::new(|| GroupNames::of(cluster.history));
    let requests = if is_judged_by_status(cluster.history) {
        &[][..]
    } else {
        &detector.requests.all
    };
    let has_writers = requests.iter().any(|it| it.is_write);
    let gather = |mut removal: Removal<'h>| {
        removal.to = removal.to.min(detector.now).max(removal.from);
        let since = removal.from.max(removal.fault.begin.time());
        let later = requests[requests.partition_point(|it| it.op.start() < since)..].iter();
        let sent = later.take_while(|it| it.op.start() < removal.to);
        let writes = sent.filter(|it| {
            (it.is_write || it.blocks_write)
                && it.reply != Reply::NotSent
                && (names.group_of(it.op).zip(removal.group)).is_none_or(|(a, b)| a == b)
        });
        Evidence {
            detector,
            bound,
            removal,
            writes: writes.collect(),
            has_writers,
        }
    };
    all.map(gather).collect()
}

impl Evidence<'_, '_> {
    /// When the last write up to this time was served.
    fn last_write(&self, until: u64) -> Option<u64> {
        let served = self
            .writes
            .iter()
            .filter(|it| it.is_write && it.is_served());
        served.map(|it| it.end).filter(|&at| at <= until).max()
    }

    fn lacks_successor(&self) -> bool {
        self.removal.leader.is_some() && self.removal.replaced.is_none()
    }

    fn is_complete(&self) -> bool {
        let has_resumed = self.last_write(self.removal.to) > self.removal.replaced;
        !self.lacks_successor() && (has_resumed || !self.has_writers)
    }

    fn account(&self, from: u64, to: u64) -> Account {
        let what = match self.removal.group {
            Some(group) => format!("no new leader in group {group}"),
            None => "no new leader".to_owned(),
        };
        self.detector.settle(
            Account::new(what, (from, to), self.bound.ns),
            self.detector.timeline_of(self.removal.group),
            &Demand::constant(),
            self.bound.strictness,
        )
    }

    fn is_undecided(&self) -> bool {
        let Removal { from, to, .. } = self.removal;
        let bound = self.bound.ns.unwrap_or(0);
        let recovery = self.detector.election.saturating_mul(RECOVERY_ELECTIONS);
        // An isolated leader may serve until it notices the fault.
        let stopped = self.last_write(to.min(from.saturating_add(recovery)));
        // Once a server leads, some of the time is excused because clients wait at other servers.
        let needed = bound.saturating_mul(if self.lacks_successor() { 1 } else { 2 });
        let needed = needed.saturating_add(MARGIN);
        to == self.detector.now
            && !self.is_complete()
            && self.account(stopped.unwrap_or(from), to).counted() <= needed
            && (to - from) / PATIENCE < needed.saturating_add(recovery)
    }

    /// For how long the leader's successor has been serving probe writes without a failure.
    fn successor_service_ns(&self) -> u64 {
        let Some(replaced) = self.removal.replaced else {
            return 0;
        };
        let scope = self.removal.group.map_or(Scope::Anywhere, Scope::Group);
        let mut probes = Probe::all(self.detector.cluster.history, scope);
        probes.retain(|probe| probe.start >= replaced && Some(probe.server) != self.removal.leader);
        let Some(successor) = probes.iter().rfind(|probe| probe.error.is_none()) else {
            return 0;
        };
        let latest_first = probes.iter().rev();
        let own = latest_first.filter(|probe| probe.server == successor.server);
        let first = own.take_while(|probe| probe.error.is_none()).last();
        first.map_or(0, |first| successor.start - first.start)
    }

    /// Whether only the excuse of a recovery keeps this time within the bound, although no election
    /// began in it. That may be a slow failover or none at all, and only a longer fault can tell.
    fn rests_on_unused_recovery(&self, vacancy: &Account) -> bool {
        let terms = &self.detector.timeline_of(self.removal.group).terms;
        let has_election = terms
            .iter()
            .any(|at| (vacancy.from..vacancy.to).contains(at));
        let waited = vacancy.counted() + vacancy.time_for(Some(Reason::Recovery));
        let is_over_bound = vacancy
            .bound
            .is_some_and(|bound| waited > bound.saturating_add(MARGIN));
        !has_election && is_over_bound
    }

    fn judge(&self) -> Option<Failover> {
        let Removal { from, to, .. } = self.removal;
        let fault = (self.removal.fault.id()).map_or("a fault".into(), |id| format!("fault {id}"));
        let Some(leader) = self.removal.leader else {
            let why = format!("no write was served in the {} of {fault}", span(to - from));
            let is_in_vain = self.removal.was_awaited() && !self.is_complete();
            return is_in_vain.then_some(Failover::Undecided(why));
        };
        let until = self.removal.replaced.unwrap_or(to).min(to);
        let last_write = self.last_write(until);
        let vacancy = self.account(last_write.unwrap_or(from), until);
        // A system may elect a leader only when a request needs one, and a redirect does not show that an
        // isolated leader has stopped serving.
        let is_due = !self.has_writers
            || self.writes.iter().any(|it| {
                (vacancy.from..vacancy.from.midpoint(until)).contains(&it.start)
                    && !(self.removal.is_isolation && it.reply == Reply::Redirected)
            });
        let timeline = self.detector.timeline_of(self.removal.group);
        let is_known = timeline.at(until.saturating_sub(1)).leader != Leader::Unknown;
        if vacancy.is_exceeded() && is_known && is_due {
            return Some(Failover::Overdue(vacancy));
        }
        let wait = self.account(from, until);
        let is_unproven = self.removal.is_isolation || last_write.is_none();
        let is_late = wait.bound.is_some_and(|ns| wait.counted_at_most() > ns);
        let unseen = format!("no failover was seen: {fault} removed the leader {leader}");
        Some(match self.removal.replaced {
            Some(_) if !is_late => Failover::Seen,
            _ if self.removal.was_awaited() && is_unproven => {
                let doubt = if vacancy.counted_at_most() < wait.counted_at_most() {
                    ", which went on serving"
                } else {
                    ""
                };
                Failover::Undecided(format!(
                    "{unseen}{doubt}, and there was {wait}. If none is due, give the fault a length with `for`"
                ))
            }
            Some(_) => Failover::Seen,
            None if is_known && is_due && self.rests_on_unused_recovery(&vacancy) => {
                Failover::Undecided(format!(
                    "{unseen}, and there was {vacancy}. The fault ended too early to rule out a slow election. Without `for`, it lasts until that is decided"
                ))
            }
            None => Failover::NotSeen(format!("{unseen} for {}", span(to - from))),
        })
    }
}

/// The result of each removal, if the system should fail over.
pub(crate) fn failovers(detector: &Detector<'_>) -> Vec<Failover> {
    evidence(detector)
        .iter()
        .filter_map(Evidence::judge)
        .collect()
}

/// Whether an active fault has removed a leader, and neither a failover nor the bound has decided yet.
pub fn is_undecided(history: &History, fault: u64) -> bool {
    is_undecided_within(history, fault, u64::MAX)
}

/// Like [`is_undecided`], but gives up on the clients once a successor has served probe writes for this long.
pub fn is_undecided_within(history: &History, fault: u64, service_ns: u64) -> bool {
    let detector = Detector::of(history, history.end(), &[]);
    evidence(&detector).iter().any(|evidence| {
        evidence.removal.fault.id() == Some(fault)
            && evidence.is_undecided()
            && evidence.successor_service_ns() < service_ns
    })
}

/// Describes a failover for which a run without `availability` waited in vain.
pub fn describe_missing(history: &History) -> Option<String> {
    if !is_judged_by_status(history) {
        return None;
    }
    let detector = Detector::of(history, history.end(), &[]);
    let mut awaited = evidence(&detector)
        .into_iter()
        .filter(|it| it.removal.was_awaited());
    awaited.find_map(|it| match it.judge()? {
        Failover::Overdue(gap) => Some(format!("there was {gap}, which `election-timeout` sets")),
        Failover::Undecided(why) => Some(why),
        Failover::Seen | Failover::NotSeen(_) => None,
    })
}
