//! Applies the bounds on recovery to the accounts of all units.
//!
//! A unit that has worked must work again after the faults. `signs` and `weak_signs` find what does not,
//! and [`Recovery::decide`] alone turns that into a verdict. Until then it is a [`Suspicion`], which keeps
//! the run's workload going. A gap that has ended needs no experiment, so `availability` judges it like
//! any other.

mod signs;
mod weak_signs;

use analysis::error_codes::has_own_code;
use analysis::holds::ttl_of;
use analysis::host::AFTERMATH;
use history::{History, Lease, Operations};
use quorum::Kind;
use verdict::Subject;
use verdict::words::{self, Story};

use crate::account::Account;
use crate::demand::STREAK_MIN;
use crate::detector::{Bound, Detector};
use crate::final_reads::refused_final_reads;
use crate::params::{AVAILABILITY_BOUND, SECOND};
use crate::readiness::{last_advance, unready_servers};
use crate::reason::Reason;
use crate::requests::{Reply, Request};
use crate::suspicion::{Experiment, MARGIN_NS, Suspicion, asserts};
use crate::units::{Scope, Unit};
use crate::window::Window;

/// A unit without a request for this long is no longer in use.
const IN_USE: u64 = 5 * SECOND;

/// Finds what did not recover after the faults, widest scope first.
pub fn stalls(history: &History, window: Window) -> Vec<Suspicion> {
    let detector = detector_at(history, window.until_ns);
    let stalls = Recovery::of(&detector, window).map_or_else(Vec::new, |it| it.stalls());
    stalls.into_iter().map(|it| it.0).collect()
}

/// A server that `server-recovery` reports is down for everything else, so it is one violation.
pub(crate) fn detector_at(history: &History, now: u64) -> Detector<'_> {
    let is_asserted = asserts(history, "server-recovery");
    let unready = if is_asserted {
        unready_servers(history)
    } else {
        Vec::new()
    };
    let stuck = unready.iter().filter_map(|it| match &it.subject {
        Subject::Node(node) if it.violation.is_some() => Some(node.as_str()),
        _ => None,
    });
    Detector::of(history, now, &Vec::from_iter(stuck))
}

type Explanation<'s> = Box<dyn FnOnce(&Account) -> Story + 's>;

/// Something that does not work, with the account of the time for which it has not.
struct Sign<'s> {
    suspicion: Suspicion,
    gap: Account,
    /// The events that show a violation; `None` if no length of time would prove one.
    story: Option<Explanation<'s>>,
    /// How long the experiment must last before anything is decided.
    tested_min: u64,
}

pub(crate) struct Recovery<'a, 'h> {
    detector: &'a Detector<'h>,
    history: &'h History,
    operations: Operations,
    units: Vec<Unit<'a, 'h>>,
    experiment: Option<Experiment<'h>>,
    /// How long a ready cluster may fail a unit's requests.
    within: u64,
    /// The same for a unit that may be waiting for a timeout, or for a library that backs off.
    stuck: u64,
    /// When a server that was not ready was last seen to catch up.
    advanced: u64,
}

impl<'a, 'h> Recovery<'a, 'h> {
    pub(crate) fn of(detector: &'a Detector<'h>, window: Window) -> Option<Recovery<'a, 'h>> {
        let history = detector.cluster.history;
        let (operations, experiment) = (Operations::of(&history.header)?, Experiment::of(history));
        // The recorded bounds allow for the requested lease, but the system may have granted a longer one.
        let extra = Lease::default_ns(&history.header).map_or(0, |requested| {
            let granted = detector
                .requests
                .all
                .iter()
                .filter_map(|it| ttl_of(it.op.output()?));
            granted.max().unwrap_or(0).saturating_sub(requested)
        });
        let within = window
            .within_ns
            .max(history.header.param_ms(AVAILABILITY_BOUND).unwrap_or(0));
        let stuck = experiment
            .as_ref()
            .map_or(within, |it| it.bounds.stuck_ns.max(within));
        let mut units = Unit::parts(history, operations.keys, &detector.requests);
        units.retain(|unit| !matches!(unit.scope, Scope::Group(it) if detector.state.retired_groups.contains(&it)));
        let [within, stuck] = [within, stuck].map(|ns| ns.saturating_add(extra));
        Some(Recovery {
            detector,
            history,
            operations,
            units,
            experiment,
            within,
            stuck,
            advanced: last_advance(history, None),
        })
    }

    /// The suspicions with their accounts, the widest scope first.
    pub(crate) fn stalls(&self) -> Vec<(Suspicion, Account)> {
        let reads = refused_final_reads(self.history).into_iter();
        let decided = self.signs().into_iter().map(|it| self.decide(it));
        decided
            .chain(reads.map(|it| (it, Account::default())))
            .collect()
    }

    /// The gaps of each unit that ended, but took longer than a recovery may.
    pub(crate) fn past_outages(&self) -> Vec<(&Unit<'a, 'h>, Vec<Account>)> {
        let units = self.units.iter().filter(|unit| {
            unit.targets_system
                && unit
                    .requests
                    .iter()
                    .filter(|it| !unit.is_served_by(it))
                    .nth(STREAK_MIN - 1)
                    .is_some()
        });
        let outages = units.map(|unit| {
            let mut gaps =
                self.detector
                    .gaps(unit, Bound::derived(self.within), self.within, false);
            gaps.retain_mut(|gap| {
                let is_served_at = |time| unit.last_served(time).is_some_and(|it| it.end == time);
                if gap.counted_at_most() <= self.within
                    || !is_served_at(gap.from)
                    || !is_served_at(gap.to)
                {
                    return false;
                }
                let mut failures = unit.requests_in(gap.from, gap.to);
                failures.retain(|it| !it.is_served() && !has_own_code(&it.op));
                gap.bound = Some(self.bound_for(unit, &failures));
                self.excuse_leftovers(unit.scope, gap);
                // A few failures far apart may each have lost a race.
                failures.len() >= STREAK_MIN
                    && failures
                        .windows(2)
                        .all(|it| it[1].start.saturating_sub(it[0].end) < IN_USE)
            });
            (unit, gaps)
        });
        outages.collect()
    }

    fn bound_for(&self, unit: &Unit<'_, '_>, failures: &[&Request<'_>]) -> u64 {
        let may_be_waiting = match unit.scope {
            Scope::Client(..) => true,
            // Without a status, a server cannot show that it is still rejoining.
            Scope::Server(_) if self.detector.cluster.statuses.is_empty() => true,
            _ => {
                failures.iter().any(|it| it.is_blocked())
                    || failures.iter().all(|it| it.reply == Reply::Redirected)
            }
        };
        if may_be_waiting {
            self.stuck
        } else {
            self.within
        }
    }

    /// A fault on the leader, a client or the unit's own server may leave something behind that only a
    /// timeout removes. A unit that was still served well after the fault has shown that it did not.
    fn excuse_leftovers(&self, scope: Scope<'_>, gap: &mut Account) {
        let Detector {
            cluster,
            timeline,
            election,
            ..
        } = self.detector;
        let lease = Lease::default_ns(&self.history.header).unwrap_or(0);
        let delay = election
            .saturating_mul(2)
            .max(AFTERMATH)
            .saturating_add(lease);
        let on_leader = timeline
            .disruptions
            .iter()
            .map(|it| &cluster.episodes[it.episode]);
        let on_path = cluster.episodes.iter().filter(|it| {
            !it.effect.is_among(&cluster.nodes)
                || matches!(scope, Scope::Server(node) if it.effect.involves(node))
        });
        let near = on_leader.chain(on_path).filter(|it| {
            let end = if it.effect.kind == Kind::Damaged {
                it.from
            } else {
                it.to
            };
            gap.from <= end.saturating_add(delay)
        });
        if let Some(first) = near.min_by_key(|it| it.from) {
            let ns = self.stuck.saturating_sub(gap.bound.unwrap_or(0));
            gap.excuse_total_since(first.from, ns, Reason::Recovery.by(first.fault));
        }
    }

    /// Confirms a suspicion if the counted time has reached its bound, and says whether to keep testing.
    fn decide(&self, sign: Sign<'_>) -> (Suspicion, Account) {
        let Sign {
            mut suspicion,
            gap,
            story,
            tested_min,
        } = sign;
        let tested = self.tested_since(0);
        let Some(story) = story.filter(|_| tested >= tested_min) else {
            // It may still clear, once the servers are ready.
            let now = self.detector.now;
            let unready = self.detector.unready(None).iter().rfind(|it| it.0 < now);
            let ready = self
                .detector
                .host
                .between(unready.map_or(0, |it| it.1.min(now)), now);
            suspicion.is_open = tested < tested_min || tested.min(ready) < self.within;
            return (suspicion, gap);
        };
        let can_grow = suspicion.is_open;
        let counted = gap.counted();
        let bound = gap.bound.unwrap_or(u64::MAX);
        suspicion.description += &format!(": {}", gap.breakdown());
        let mut decided = match &self.experiment {
            _ if counted < bound => {
                suspicion.description += &format!("; the bound is {}", words::span(bound));
                // Only a recovery is excused for longer than a server may take to start.
                let start = self.experiment.as_ref().map_or(0, |it| it.bounds.start_ns);
                let spent = gap.counted_at_most() + gap.time_for(Some(Reason::Recovery));
                let excused = self.tested_since(self.advanced).saturating_sub(spent);
                suspicion.unprovable(excused, start.saturating_add(bound))
            }
            Some(experiment) => experiment.decide(suspicion, counted, bound, story(&gap)),
            None => suspicion.decide(counted, bound, story(&gap)),
        };
        decided.is_open |= tested_min > 0 && tested < tested_min.saturating_add(MARGIN_NS);
        decided.is_open &= can_grow;
        (decided, gap)
    }

    /// How long the nodes have been able to run in the experiment, after this time.
    fn tested_since(&self, time: u64) -> u64 {
        let now = self.detector.now;
        let begin = self.experiment.as_ref().map(|it| it.begin.time());
        begin.map_or(u64::MAX, |from| {
            self.detector.host.between(from.max(time.min(now)), now)
        })
    }
}
