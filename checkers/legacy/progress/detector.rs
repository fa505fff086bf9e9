//! Decides whether a unit is stalled, and whether the run has proved that it stays so.

use history::{History, ValueRef};

use super::stats::RequestStats;
use super::units::{Scope, Unit};
use analysis::error_codes::has_own_code;
use analysis::host::Host;
use analysis::leaders::views;
use liveness::FinalState;
use liveness::streaks::Streak;
use liveness::suspicion::{Experiment, MARGIN_NS, Suspicion, Symptom, story_of};
use verdict::words::{self, Story};

/// How long an experiment lasts at least: a server may have become ready just before it.
const EXPERIMENT_MIN: u64 = 2_000_000_000;

/// Times are in nanoseconds.
pub(super) struct StallDetector<'a> {
    pub(super) history: &'a History,
    pub(super) now: u64,
    /// How long a healthy cluster may refuse a unit's requests.
    pub(super) within_ns: u64,
    pub(super) experiment: Option<&'a Experiment<'a>>,
    /// The host problems, for a run without experiments.
    pub(super) host: &'a Host,
    pub(super) state: &'a FinalState<'a>,
    /// When a server was last seen starting or electing.
    pub(super) unready_ns: u64,
    /// Whether any server ever named a leader.
    pub(super) has_leaders: bool,
    /// When the planned part of the run ended, if the history's rules require a holder after it.
    pub(super) time_limit_ns: Option<u64>,
}

impl StallDetector<'_> {
    pub(super) fn detect_stall(
        &self,
        unit: &Unit<'_>,
        stats: &RequestStats<'_>,
    ) -> Option<Suspicion> {
        let (now, healed) = (self.now, self.state.healed_ns);
        if let Some(since) = stats.failing_since(unit, healed, now) {
            return Some(self.decide_failures(unit, stats, since));
        }
        let declined = stats.declined_streak(unit, self.state, now);
        if let Some(suspicion) = declined.and_then(|streak| self.decide_streak(streak)) {
            return Some(suspicion);
        }
        let degraded =
            |text| self.unprovable(Suspicion::new(Symptom::Degraded, unit.subject(), text));
        let unheld_since = || stats.without_holder_since(unit, self.time_limit_ns?);
        if let Some(since) = stats.overdue_since(unit, healed, now).or_else(unheld_since) {
            let since = words::at(since);
            let last = stats
                .last_response()
                .and_then(|reply| Some(reply.partner()?.op()));
            let hint = if last.is_some_and(|op| has_own_code(&op)) {
                ", which `steady = false` allows"
            } else {
                ""
            };
            return Some(degraded(format!(
                "{unit} has not succeeded since {since}{hint}"
            )));
        }
        let (failed, tried) = stats
            .elevated_failure_rate(now)
            .filter(|_| self.state.is_intact)?;
        let mut suspicion = degraded(format!(
            "{failed} of the last {tried} requests for {unit} failed, far more than before the faults"
        ));
        suspicion.is_refused = true;
        Some(suspicion)
    }

    fn unprovable(&self, suspicion: Suspicion) -> Suspicion {
        let elapsed_ns = self.experiment.map_or(u64::MAX, |experiment| {
            let from = experiment.begin.time().max(self.unready_ns);
            experiment.runnable.between(from, self.now)
        });
        suspicion.unprovable(elapsed_ns, self.within_ns)
    }

    pub(super) fn decide_streak(&self, streak: Streak<'_>) -> Option<Suspicion> {
        let (experiment, (first, last)) = (self.experiment?, streak.ends(self.now)?);
        let lasted = words::span(last.start() - first.start());
        let description = format!("{} for {lasted}", streak.what);
        let mut suspicion = Suspicion::new(streak.symptom, streak.subject, description);
        suspicion.is_refused = false;
        if !self.state.must_serve {
            return Some(self.unprovable(suspicion));
        }
        let story = story_of([
            streak.cause,
            (first.completion?, "the first request without a result"),
            (last.completion?, "the last one"),
        ]);
        let from = first.start().max(self.unready_ns);
        let bound_ns = experiment.bounds.stuck_ns.max(self.within_ns);
        Some(suspicion.decide(
            experiment.runnable.between(from, last.start()),
            bound_ns,
            story,
        ))
    }

    fn decide_failures(&self, unit: &Unit<'_>, stats: &RequestStats<'_>, since: u64) -> Suspicion {
        let error = stats.last_failure().and_then(|op| op.error());
        let description = format!(
            "{unit} failed for the last {} (failures: {}, the last: {})",
            words::span(self.now - since),
            stats.failures().len(),
            error.unwrap_or("no answer"),
        );
        let suspicion = Suspicion::new(Symptom::Failing, unit.subject(), description);
        let is_provable = unit.targets_system && self.state.must_serve;
        let Some(story) = self.failure_story(stats).filter(|_| is_provable) else {
            return self.unprovable(suspicion);
        };
        let recently = self.now.saturating_sub(self.within_ns / 2);
        let is_healthy = match unit.scope {
            Scope::Server(server) => self.reported_healthy(server, recently),
            _ => self.any_server_reported_healthy(recently),
        };
        let Some(experiment) = self.experiment else {
            let elapsed_ns = if stats.has_mostly_rejections() {
                self.host.running_time(since, self.now)
            } else {
                self.host.undisturbed_time(since, self.now)
            };
            return if is_healthy && stats.has_sustained_failures() && elapsed_ns >= self.within_ns {
                suspicion.decide(elapsed_ns, self.within_ns, story)
            } else {
                self.unprovable(suspicion)
            };
        };
        let runnable_since = |from| {
            if stats.has_mostly_refusals() {
                experiment.runnable.between(from, self.now)
            } else {
                experiment.runnable.unstarved_between(from, self.now)
            }
        };
        let (bounds, tested_ns) = (experiment.bounds, runnable_since(experiment.begin.time()));
        if !stats.has_sustained_failures() {
            return suspicion.unprovable(tested_ns, bounds.stuck_ns);
        }
        if tested_ns < EXPERIMENT_MIN {
            return suspicion;
        }
        let bound_ns = match (is_healthy, stats.has_blocked_client()) {
            (true, false) => self.within_ns,
            // Its library may be backing off.
            (true, true) => self.within_ns.max(bounds.stuck_ns),
            (false, _) => self.within_ns.max(bounds.start_ns),
        };
        // A server that never becomes ready excuses failures only for as long as it may take.
        let longest_ns = bound_ns.max(bounds.start_ns);
        let never_started = tested_ns >= longest_ns
            && since < experiment.begin.time()
            && self.now.saturating_sub(self.unready_ns) < EXPERIMENT_MIN;
        let mut decided = if never_started {
            suspicion.decide(tested_ns, longest_ns, story)
        } else {
            suspicion.decide(runnable_since(since.max(self.unready_ns)), bound_ns, story)
        };
        decided.is_open |= tested_ns < EXPERIMENT_MIN + MARGIN_NS;
        decided
    }

    fn failure_story(&self, stats: &RequestStats<'_>) -> Option<Story> {
        let mut story = Story::default();
        story.add(stats.last_response()?, "the last time that it is answered");
        let ends = [stats.failures().first()?, stats.failures().last()?];
        for (op, which) in ends.into_iter().zip(["first", "last"]) {
            let event = op.completion.unwrap_or(op.invoke);
            story.add(
                event,
                format!("the {which} failure with no fault to explain it"),
            );
        }
        story.add_faults(self.history, 0..ends[0].invoke.index());
        Some(story)
    }

    /// Whether some server has reported a healthy status since this time; true if the system has no
    /// status. Otherwise the cluster has not recovered, which is a separate obligation.
    fn any_server_reported_healthy(&self, since: u64) -> bool {
        let mut servers = analysis::membership::servers(self.history).into_iter();
        views(self.history).next().is_none()
            || servers.any(|server| self.reported_healthy(server, since))
    }

    /// Whether a server has reported only healthy statuses since this time. One that is still
    /// rejoining may only be slow, for example behind TCP retransmissions.
    fn reported_healthy(&self, server: &str, since: u64) -> bool {
        let own = views(self.history).filter(|view| view.node() == server);
        let mut recent = own
            .filter(|view| (since..self.now).contains(&view.asked))
            .peekable();
        recent.peek().is_some()
            && recent.all(|view| {
                let leader = view.event.value().get("leader");
                let is_electing = self.has_leaders && leader.is_some_and(ValueRef::is_null);
                !view.is_silent() && !is_electing
            })
    }
}
