//! Finds what has stopped working, and accounts for the time. Nothing here gives a verdict.

use analysis::spans::{covered_ns, join};
use quorum::Kind;
use verdict::{Subject, words};

use super::{IN_USE, Recovery, Sign, weak_signs};
use crate::account::Account;
use crate::demand::{Demand, STREAK_MIN};
use crate::detector::Bound;
use crate::explain::gap_story;
use crate::params::{AVAILABILITY_BOUND, SECOND};
use crate::requests::{HANG, Reply, Request};
use crate::streaks::{Streak, consumers, locks, readers, starved};
use crate::suspicion::{Suspicion, Symptom, story_of};
use crate::units::{Scope, Unit};

/// How long an experiment lasts at least: a server may have become ready just before it.
const EXPERIMENT_MIN: u64 = 2 * SECOND;

impl Sign<'_> {
    fn new(suspicion: Suspicion, gap: Account) -> Self {
        Sign {
            suspicion,
            gap,
            story: None,
            tested_min: 0,
        }
    }
}

impl<'h> Recovery<'_, 'h> {
    /// All signs, the widest scope first.
    pub(super) fn signs(&self) -> Vec<Sign<'_>> {
        let state = &self.detector.state;
        let now = self.detector.now;
        let mut signs: Vec<Sign<'_>> = Vec::new();
        if self.experiment.is_some() && state.can_serve {
            let mut streaks = locks::refusals_of_free_locks(self.history, state.healed_ns, now);
            streaks.extend(consumers::empty_deliveries(
                self.history,
                &self.operations,
                state.healed_ns,
                now,
            ));
            streaks.extend(starved::passed_over(&self.detector.requests, state));
            streaks.extend(readers::left_behind(&self.detector.requests, state));
            signs.extend(streaks.into_iter().filter_map(|it| self.streak(it)));
        }
        signs.extend(self.hangs());
        for unit in self.units.iter().filter(|_| state.can_serve) {
            signs.extend(self.never_served(unit));
            signs.extend(self.last_gap(unit).or_else(|| {
                let (suspicion, lockouts) = weak_signs::find(self.detector, unit)?;
                let streak = lockouts.and_then(|it| self.streak(it));
                streak.or(Some(Sign::new(suspicion, Account::default())))
            }));
        }
        signs
    }

    /// A unit that has not been served since some of its requests failed.
    fn last_gap<'s>(&'s self, unit: &'s Unit<'_, 'h>) -> Option<Sign<'s>> {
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
            "{}{unit} failed for the last {}",
            if matches!(unit.scope, Scope::Client(..)) {
                "every "
            } else {
                ""
            },
            words::span(gap.length()),
        );
        let suspicion = Suspicion::new(Symptom::Failing, unit.subject(), description)
            .with_failures(
                requests.len(),
                failures.iter().rev().find_map(|it| it.op.error()),
            );
        let mut sign = Sign::new(suspicion, gap);
        if unit.targets_system && state.must_serve {
            // Rare requests need longer to fail often enough.
            sign.tested_min = self.stuck;
            if is_sustained {
                sign.tested_min = EXPERIMENT_MIN;
                sign.story = Some(Box::new(|gap| gap_story(self.history, unit, gap)));
            }
        }
        Some(sign)
    }

    /// A function that has never been served, and fails although the system serves others. This proves
    /// nothing, because the client's implementation of the function may be wrong.
    fn never_served(&self, unit: &Unit<'_, 'h>) -> Option<Sign<'_>> {
        if unit.scope != Scope::Anywhere
            || !unit.targets_system
            || unit.last_served(self.detector.now).is_some()
        {
            return None;
        }
        let resumed = self.resumed_at()?;
        let mut failures = unit.requests.clone();
        failures.retain(|it| it.start > resumed);
        if failures.len() < STREAK_MIN && !self.is_refused_selectively(&failures) {
            return None;
        }
        let description = format!("{unit} never succeeded, although other requests did",);
        let suspicion = Suspicion::new(Symptom::Degraded, unit.subject(), description)
            .with_failures(unit.requests.len(), failures.last()?.op.error());
        Some(Sign::new(suspicion, Account::default()))
    }

    /// Whether a request was refused after the system had begun to serve others again.
    fn is_refused_selectively(&self, failures: &[&Request<'_>]) -> bool {
        self.resumed_at().is_some_and(|resumed| {
            failures
                .iter()
                .any(|it| it.reply == Reply::Refused && it.start > resumed)
        })
    }

    /// When the first write after the faults succeeded.
    fn resumed_at(&self) -> Option<u64> {
        let requests = &self.detector.requests;
        let later = &requests.all[requests
            .all
            .partition_point(|it| it.op.start() <= self.detector.state.healed_ns)..];
        let resumed = later.iter().find(|it| it.is_write && it.op.is_ok());
        Some(resumed?.end)
    }

    /// Requests that are answered, but get their clients nowhere.
    fn streak(&self, streak: Streak<'h>) -> Option<Sign<'_>> {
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
        let mut sign = Sign::new(suspicion, gap);
        if self.detector.state.must_serve {
            sign.story = Some(Box::new(move |_| story_of(rows)));
        }
        Some(sign)
    }

    /// A deadlock that timeouts resolve again and again leaves no unit stalled, so its gaps are added up.
    fn hangs(&self) -> Option<Sign<'_>> {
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
        let hangs = Vec::from_iter(gaps.iter().filter(|gap| {
            let waited =
                |it: &Request<'_>| it.end.min(gap.to).saturating_sub(it.start.max(gap.from));
            unit.requests_in(gap.from, gap.to)
                .iter()
                .any(|it| !it.is_served() && waited(it) >= HANG)
        }));
        let calm = detector.now - covered_ns(&faulty, 0, detector.now);
        let is_series =
            hangs.len() > 1 && hangs.iter().map(|it| it.counted_at_most()).sum::<u64>() > calm / 3;
        let sum = |gaps: &[&Account]| {
            let last = *gaps.last()?;
            let mut all = Account {
                from: gaps[0].from,
                parts: gaps.iter().flat_map(|it| it.parts.clone()).collect(),
                ..last.clone()
            };
            self.excuse_leftovers(Scope::Anywhere, &mut all);
            all.from = last.from;
            Some(all)
        };
        // A single gap that outlasts the time limit is a stalled unit.
        let ended = gaps
            .iter()
            .filter(|it| it.to < limit.saturating_sub(SECOND));
        let all = if is_series {
            sum(&hangs)?
        } else {
            ended
                .filter_map(|it| sum(&[it]))
                .find(|it| it.counted_at_most() >= self.within)?
        };
        let total = words::span(all.parts.iter().map(|it| it.to - it.from).sum());
        let text = if is_series {
            format!("all writes hung {} times, for {total}", hangs.len())
        } else {
            format!("no write was served for {total}")
        };
        let mut sign = Sign::new(Suspicion::new(Symptom::Hanging, Subject::System, text), all);
        sign.suspicion.is_open = is_series;
        sign.story = Some(Box::new(move |all| {
            gap_story(self.history, &unit, &all.clone().without_earlier_gaps())
        }));
        Some(sign)
    }
}
