//! Applies the bounds on recovery to the accounts of all units.
//!
//! A unit that has worked must work again after the faults. While its last gap is open, it is a
//! [`Suspicion`] that keeps the run's workload going.

mod weak_signs;

use analysis::error_codes::has_own_code;
use analysis::holds::ttl_of;
use analysis::spans::{covered_ns, join};
use history::{History, Lease, Operations};
use quorum::Kind;
use verdict::Subject;
use verdict::words::{self, Story};

use crate::account::Account;
use crate::cluster::final_state;
use crate::demand::{Demand, STREAK_MIN};
use crate::detector::{Bound, Detector};
use crate::explain::gap_story;
use crate::final_reads::refused_final_reads;
use crate::params::{AVAILABILITY_BOUND, SECOND};
use crate::readiness::unready_servers;
use crate::requests::{HANG, Reply, Request};
use crate::streaks::{Streak, consumers, locks, starved};
use crate::suspicion::{Experiment, MARGIN_NS, Suspicion, Symptom, story_of};
use crate::units::{Scope, Unit};
use crate::window::Window;

/// How long an experiment lasts at least: a server may have become ready just before it.
const EXPERIMENT_MIN: u64 = 2 * SECOND;
/// A unit without a request for this long is no longer in use.
const IN_USE: u64 = 5 * SECOND;

/// Finds what did not recover after the faults, widest scope first.
pub fn stalls(history: &History, window: Window) -> Vec<Suspicion> {
    let detector = detector_at(history, window.until_ns);
    Recovery::of(&detector, window).map_or_else(Vec::new, |it| it.stalls().0)
}

/// A server that `server-recovery` reports is down for everything else, so it is one violation.
pub(crate) fn detector_at(history: &History, now: u64) -> Detector<'_> {
    let is_asserted = history
        .header
        .asserts
        .iter()
        .flatten()
        .any(|it| it == "server-recovery");
    let unready = if is_asserted {
        unready_servers(history, final_state)
    } else {
        Vec::new()
    };
    let stuck = unready.iter().filter_map(|it| match &it.subject {
        Subject::Node(node) if it.violation.is_some() => Some(node.as_str()),
        _ => None,
    });
    Detector::of(history, now, &Vec::from_iter(stuck))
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
        })
    }

    /// The suspicions, and the account of the widest confirmed one.
    pub(crate) fn stalls(&self) -> (Vec<Suspicion>, Option<Account>) {
        let (history, state, now) = (self.history, &self.detector.state, self.detector.now);
        let mut found = Vec::new();
        if self.experiment.is_some() {
            let mut streaks = locks::refusals_of_free_locks(history, state.healed_ns, now);
            streaks.extend(consumers::empty_deliveries(
                history,
                &self.operations,
                state.healed_ns,
                now,
            ));
            streaks.extend(starved::passed_over(&self.detector.requests, state));
            found.extend(
                streaks
                    .into_iter()
                    .filter(|_| state.can_serve)
                    .filter_map(|it| self.judge_streak(it)),
            );
            found.extend(self.judge_hangs());
        }
        for unit in self.units.iter().filter(|_| state.can_serve) {
            found.extend(
                self.judge_last_gap(unit)
                    .or_else(|| self.judge_weak_signs(unit)),
            );
        }
        let account = found
            .iter()
            .find(|it| it.0.violation.is_some())
            .map(|it| it.1.clone());
        let suspicions = found.into_iter().map(|it| it.0);
        (
            suspicions
                .chain(refused_final_reads(history, final_state))
                .collect(),
            account,
        )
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
                gap.bound = Some(
                    self.bound_for(unit, &failures)
                        .max(self.bound_after_faults(unit.scope, gap)),
                );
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
            Scope::Server(_) if self.detector.cluster.views.is_empty() => true,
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

    /// A fault on the leader, a client or the unit's own server may have left something behind that
    /// only a timeout removes.
    fn bound_after_faults(&self, scope: Scope<'_>, gap: &Account) -> u64 {
        let cluster = &self.detector.cluster;
        let is_disturbed = self.detector.timeline.last_disruption(gap.to).is_some()
            || cluster
                .episodes
                .iter()
                .any(|it| it.from < gap.to && !it.effect.is_among(&cluster.nodes))
            || matches!(scope, Scope::Server(server) if self.detector.was_hit(server, 0, gap.to));
        if is_disturbed {
            self.stuck
        } else {
            self.within
        }
    }

    fn judge_last_gap(&self, unit: &Unit<'_, 'h>) -> Option<(Suspicion, Account)> {
        let (state, now) = (&self.detector.state, self.detector.now);
        let served = unit.last_served(now)?.end;
        let requests = unit.requests_in(served, now);
        let mut failures = requests.clone();
        let is_after_healing = |it: &&Request<'_>| {
            it.op
                .completion
                .is_none_or(|reply| reply.time() > state.healed_ns)
        };
        // The healing of an unrelated fault must not clear a suspicion.
        failures.retain(|it| {
            let server = it.op.invoke.node();
            let is_explained = self.detector.timeline.at(it.start).excuse.is_some()
                || server.is_some_and(|node| self.detector.was_hit(node, it.start, it.end));
            (is_after_healing(it) || !is_explained)
                && server.is_none_or(|node| !state.down.contains(&node))
        });
        let since = failures.first()?.start.max(served);
        let bound = self.bound_for(unit, &failures);
        let gap = self
            .detector
            .account(unit, &requests, (served, now), Bound::derived(bound));
        if gap.counted_at_most() < SECOND {
            failures.retain(|it| it.reply != Reply::Redirected);
        }
        let is_in_use = now.saturating_sub(failures.iter().map(|it| it.end).max()?) <= IN_USE;
        let is_sustained = failures.len() >= STREAK_MIN;
        let is_stalled = match unit.scope {
            // The next call may be far away.
            Scope::Anywhere if !unit.is_steady && self.is_refused_selectively(&failures) => true,
            Scope::Server(_) | Scope::Group(_)
                if unit.is_steady
                    && served < state.healed_ns
                    && failures.iter().any(is_after_healing) =>
            {
                true
            }
            Scope::Client(..) if gap.counted_at_most() >= SECOND => is_in_use,
            _ => is_in_use && is_sustained && now.saturating_sub(since) >= SECOND,
        };
        if !is_stalled {
            return None;
        }
        let description = format!(
            "{}{unit} failed for the last {} (failures: {}, the last: {})",
            if matches!(unit.scope, Scope::Client(..)) {
                "every "
            } else {
                ""
            },
            words::span(gap.length()),
            requests.len(),
            failures
                .iter()
                .rev()
                .find_map(|it| it.op.error())
                .unwrap_or("no answer"),
        );
        let suspicion = Suspicion::new(Symptom::Failing, unit.subject(), description);
        let decided = match (unit.targets_system && state.must_serve, is_sustained) {
            (false, _) => self.unprovable(suspicion),
            (true, false) => suspicion.unprovable(self.tested(), self.stuck),
            (true, true) if self.tested() < EXPERIMENT_MIN => suspicion,
            (true, true) => {
                let mut decided =
                    self.decide(suspicion, &gap, || gap_story(self.history, unit, &gap));
                decided.is_open |= self.tested() < EXPERIMENT_MIN + MARGIN_NS;
                decided
            }
        };
        Some((decided, gap))
    }

    /// Whether a request was refused after the system had begun to serve others again.
    fn is_refused_selectively(&self, failures: &[&Request<'_>]) -> bool {
        let requests = &self.detector.requests;
        let later = &requests.all[requests
            .all
            .partition_point(|it| it.op.start() <= self.detector.state.healed_ns)..];
        let resumed = later.iter().find(|it| it.is_write && it.op.is_ok());
        resumed.is_some_and(|resumed| {
            failures
                .iter()
                .any(|it| it.reply == Reply::Refused && it.start > resumed.end)
        })
    }

    fn judge_streak(&self, streak: Streak<'_>) -> Option<(Suspicion, Account)> {
        let (first, last) = streak.ends(self.detector.now)?;
        let demand = Demand {
            refused: vec![(0, u64::MAX)],
            ..Demand::constant()
        };
        let gap = self.detector.account_of(
            "no progress",
            (first.start(), last.start()),
            &demand,
            Bound::derived(self.stuck),
        );
        let description = format!("{} for {}", streak.what, words::span(gap.length()));
        let mut suspicion = Suspicion::new(streak.symptom, streak.subject, description);
        suspicion.is_refused = false;
        let rows = [
            streak.cause,
            (first.completion?, "the first request without a result"),
            (last.completion?, "the last one"),
        ];
        let decided = match self.detector.state.must_serve {
            true => self.decide(suspicion, &gap, || story_of(rows)),
            false => self.unprovable(suspicion),
        };
        Some((decided, gap))
    }

    fn judge_weak_signs(&self, unit: &Unit<'_, 'h>) -> Option<(Suspicion, Account)> {
        let (suspicion, lockouts) = weak_signs::find(self.detector, unit)?;
        let decided = lockouts.and_then(|streak| self.judge_streak(streak));
        decided.or_else(|| Some((self.unprovable(suspicion), Account::default())))
    }

    /// A deadlock that timeouts resolve again and again leaves no unit stalled, so its gaps are added up.
    fn judge_hangs(&self) -> Option<(Suspicion, Account)> {
        let (detector, limit) = (self.detector, self.experiment.as_ref()?.begin.time());
        let is_steady = |it: &&Request<'_>| {
            detector.requests.declared[it.op.invoke.f_id() as usize].is_some_and(|it| it.steady)
        };
        let unit = Unit::of_writes(
            "write",
            Scope::Anywhere,
            detector.requests.all.iter().filter(is_steady),
        );
        let accepted = self
            .history
            .header
            .param_ms(AVAILABILITY_BOUND)
            .unwrap_or(0)
            .max(HANG);
        let faults = detector
            .cluster
            .episodes
            .iter()
            .filter(|it| it.effect.kind != Kind::Damaged);
        let faulty = join(faults.map(|it| (it.from, it.to)).collect());
        let mut gaps = detector.gaps(&unit, Bound::derived(self.within), accepted, false);
        // Each fault may cause a wait, such as for a synchronous replica, and those must not add up.
        gaps.retain(|it| {
            it.counted_at_most() > accepted && covered_ns(&faulty, it.from, it.to) < it.length() / 3
        });
        for gap in &mut gaps {
            gap.bound = Some(self.bound_after_faults(Scope::Anywhere, gap));
        }
        let hangs = Vec::from_iter(gaps.iter().filter(|gap| {
            let waited =
                |it: &Request<'_>| it.end.min(gap.to).saturating_sub(it.start.max(gap.from));
            unit.requests_in(gap.from, gap.to)
                .iter()
                .any(|it| !it.is_served() && waited(it) >= HANG)
        }));
        let calm = detector.now - covered_ns(&faulty, 0, detector.now);
        let suspect = |text| Suspicion::new(Symptom::Hanging, Subject::System, text);
        if let [_, .., last] = hangs[..]
            && hangs.iter().map(|it| it.counted_at_most()).sum::<u64>() > calm / 3
        {
            let total = words::span(hangs.iter().map(|it| it.length()).sum());
            let all = Account {
                parts: hangs.iter().flat_map(|it| it.parts.clone()).collect(),
                ..last.clone()
            };
            let suspicion = suspect(format!(
                "all writes hung {} times, for {total}",
                hangs.len()
            ));
            return Some((
                self.decide(suspicion, &all, || gap_story(self.history, &unit, last)),
                last.clone(),
            ));
        }
        // A gap that outlasts the time limit is a stalled unit.
        let gap = gaps.into_iter().find(|it| {
            it.to < limit.saturating_sub(SECOND) && Some(it.counted_at_most()) >= it.bound
        })?;
        let suspicion = suspect(format!(
            "no write was served for {}",
            words::span(gap.length())
        ));
        let mut decided = self.decide(suspicion, &gap, || gap_story(self.history, &unit, &gap));
        decided.is_open = false;
        Some((decided, gap))
    }

    /// Confirms a suspicion if the counted time has reached its bound.
    fn decide(
        &self,
        mut suspicion: Suspicion,
        gap: &Account,
        story: impl FnOnce() -> Story,
    ) -> Suspicion {
        let (counted, bound) = (gap.counted(), gap.bound.unwrap_or(u64::MAX));
        suspicion.description += &format!(": {}", gap.breakdown());
        match &self.experiment {
            _ if counted < bound => {
                suspicion.description += &format!("; the bound is {}", words::span(bound));
                // Nothing is excused for longer than a server may take to start.
                let start = self.experiment.as_ref().map_or(0, |it| it.bounds.start_ns);
                let excused = self.tested().saturating_sub(gap.counted_at_most());
                suspicion.unprovable(excused, start.saturating_add(bound))
            }
            Some(experiment) => experiment.decide(suspicion, counted, bound, story()),
            None => suspicion.decide(counted, bound, story()),
        }
    }

    /// How long the nodes have been able to run in the experiment.
    fn tested(&self) -> u64 {
        let begin = self.experiment.as_ref().map(|it| it.begin.time());
        begin.map_or(u64::MAX, |from| {
            self.detector.host.between(from, self.detector.now)
        })
    }

    /// Keeps a suspicion that no time can confirm open for a while, since it may clear.
    fn unprovable(&self, suspicion: Suspicion) -> Suspicion {
        let now = self.detector.now;
        let ready = self
            .detector
            .unready(None)
            .iter()
            .rfind(|it| it.0 < now)
            .map_or(0, |it| it.1.min(now));
        suspicion.unprovable(
            self.tested().min(self.detector.host.between(ready, now)),
            self.within,
        )
    }
}
