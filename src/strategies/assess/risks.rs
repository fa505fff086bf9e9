//! Compares runs with the targets. These are pure functions of the record.

use std::collections::{BTreeMap, BTreeSet};

use checkers::impact::{Outage, Resumed};
use policy::HeldWrite;
use records::result::{Exit, Known, Outcome};

use super::drivers::{self, Wait};
use super::record::{Assessment, EventResult, Targets};
use super::sample::{LOSS, Sample};
use crate::definitions::events::{Event, Writes};
use deployments::configuration::Risk;

/// An event that varies, is near a target or is undecided has this many runs.
pub const RUNS: usize = 3;
/// An outage is near its target if it is longer than this share of it.
const NEAR: f64 = 0.6;
/// A busy host may lengthen an outage by this much.
const BUSY_SLACK_MS: u64 = 1000;

/// How strongly one run shows a risk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sign {
    /// The measurement cannot tell.
    Doubtful,
    /// The host may be the cause, so a second run must agree.
    Likely,
    Certain,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    Met,
    AtRisk(BTreeSet<Risk>),
    Undecided,
    NotTried,
}

impl Sample {
    /// If a busy host kept the run from a verdict, a second such run proves no more than the first.
    fn sign_of_stall(&self) -> Sign {
        if !self.has_verdict() && self.impact.as_ref().is_none_or(|it| it.busy_host) {
            Sign::Doubtful
        } else {
            Sign::Likely
        }
    }

    pub fn documented_loss(&self) -> Option<&String> {
        let mut losses = self
            .violations
            .iter()
            .filter(|it| LOSS.contains(&&*it.property));
        losses.find_map(|it| it.documented.as_ref())
    }
}

impl Targets {
    pub(super) fn signs(self, event: &Event, run: &Sample) -> BTreeMap<Risk, Sign> {
        let impact = run.impact.clone().unwrap_or_default();
        let lost = impact.lost_writes.unwrap_or(0);
        let mut signs = BTreeMap::new();
        for outage in run.outages() {
            if let Some((risk, sign)) = self.sign_of_outage(event, run, outage) {
                let strongest = signs.entry(risk).or_insert(sign);
                *strongest = sign.max(*strongest);
            }
        }
        if let Some(sign) = self.sign_of_wait(event, run, signs.contains_key(&Risk::LongOutage)) {
            signs.insert(Risk::ClientTimeout, sign);
        }
        if run.failed_start.is_some() && event.faults.is_empty() {
            signs.insert(Risk::NoStart, Sign::Certain);
        }
        if run.has_failed_recovery {
            signs.insert(Risk::NoRecovery, run.sign_of_stall());
        }
        if let Some(sign) = self.sign_of_loss(run) {
            signs.insert(Risk::LostWrites, sign);
        }
        if impact.two_leaders_ms > Some(0) {
            signs.insert(Risk::TwoLeaders, Sign::Certain);
        }
        if run.observed.held_write == Some(HeldWrite::Blocked) {
            signs.insert(Risk::NoService, Sign::Certain);
        }
        let has_resumed = run.outage().is_some_and(|it| it.resumed != Resumed::Never);
        for violation in run.violations.iter().filter(|it| it.documented.is_none()) {
            let risk = match violation.property.as_str() {
                // The user's targets take the place of the software's bounds.
                "availability" if has_resumed && !run.has_failed_recovery => continue,
                name if LOSS.contains(&name) && lost > 0 => continue,
                "availability" if event.faults.is_empty() => Risk::NoService,
                "availability" | "server-recovery" => Risk::NoRecovery,
                "crash" if run.has_failed_recovery => Risk::NoRecovery,
                "split-brain" => Risk::TwoLeaders,
                "stale-writes" | "mutual-exclusion" if run.is_of_application => Risk::TwoLeaders,
                "job-once" | "effect-once" if run.is_of_application => Risk::DoneTwice,
                "late-overwrites" => Risk::StaleWrite,
                "lost-work" => Risk::LostWork,
                "own-check" => Risk::FailedCheck,
                _ => Risk::Violation,
            };
            // The row of the run without faults has it.
            if run.has_only_before_faults(risk) {
                continue;
            }
            signs.insert(risk, Sign::Certain);
        }
        signs
    }

    fn sign_of_loss(self, run: &Sample) -> Option<Sign> {
        let impact = run.impact.as_ref()?;
        let lost = impact.lost_writes.filter(|&count| count > 0)?;
        let has_target = self.lost_writes_max.is_some() || self.lost_ms_max.is_some();
        // The original has far more data than the copy had time to store.
        let is_too_much = if impact.lost_all && has_target {
            true
        } else if let Some(most) = self.lost_writes_max {
            lost > most
        } else if let Some(most_ms) = self.lost_ms_max {
            // The checkers of queues and logs count lost messages, but do not say which they were.
            let Some(lost_ms) = impact.lost_ms else {
                return Some(Sign::Doubtful);
            };
            lost_ms > most_ms
        } else {
            run.documented_loss().is_none()
        };
        is_too_much.then_some(Sign::Certain)
    }

    /// Whether clients miss the target for a reason of their own. `is_long` says that the cluster does too.
    fn sign_of_wait(self, event: &Event, run: &Sample, is_long: bool) -> Option<Sign> {
        let is_judged = event.writes.has_target() && run.outcome != Outcome::HarnessFailed;
        let target_ms = self.outage_ms_max.filter(|_| is_judged)?;
        let Wait::Ms(wait_ms) = drivers::wait(self.client, event, run)? else {
            return Some(Sign::Certain);
        };
        let timeout_ms = self.client.and_then(|client| client.timeout_ms);
        if timeout_ms >= Some(target_ms) {
            Some(Sign::Certain)
        } else if wait_ms <= target_ms || is_long {
            None
        } else if run.impact.as_ref()?.busy_host {
            Some(run.sign_of_stall())
        } else {
            Some(Sign::Certain)
        }
    }

    fn sign_of_outage(self, event: &Event, run: &Sample, outage: &Outage) -> Option<(Risk, Sign)> {
        if run.outcome == Outcome::HarnessFailed {
            return None;
        }
        let is_busy = run.impact.as_ref()?.busy_host;
        let sign = if is_busy {
            run.sign_of_stall()
        } else {
            Sign::Certain
        };
        let slack_ms = if is_busy {
            BUSY_SLACK_MS
        } else {
            run.impact.as_ref()?.host_delay_ms.unwrap_or(0)
        };
        let least_ms = outage.ms.saturating_sub(outage.precision_ms + slack_ms);
        match (outage.resumed, event.writes) {
            // A pass shows a recovery, so the host may merely have delayed the last writes.
            (Resumed::Never, _) if is_busy && run.outcome == Outcome::Passed => {
                Some((Risk::NoRecovery, Sign::Doubtful))
            }
            (Resumed::Never, _) => Some((Risk::NoRecovery, run.sign_of_stall())),
            (Resumed::Uninterrupted, _) | (_, Writes::Stop) => None,
            // Writes that resume while a later fault remains did not need its repair.
            (Resumed::AfterRepair, writes) if writes.must_resume() && outage.repaired.is_none() => {
                Some((Risk::NoService, sign))
            }
            (_, Writes::ResumeWithMajority) => None,
            _ if least_ms > self.outage_ms_max? => Some((Risk::LongOutage, sign)),
            _ => (outage.ms > self.outage_ms_max?).then_some((Risk::LongOutage, Sign::Doubtful)),
        }
    }

    /// Whether a run shows the risk, for certain or not.
    pub fn shows(self, event: &Event, run: &Sample, risk: Risk) -> bool {
        self.signs(event, run).contains_key(&risk)
    }

    /// What the runs of an event say together. A later run never clears the sign of an earlier one.
    pub fn status(self, event: &Event, runs: &[Sample]) -> Status {
        let signs = Vec::from_iter(runs.iter().flat_map(|run| self.signs(event, run)));
        let mut risks = BTreeSet::new();
        for &(risk, sign) in &signs {
            let times_seen = signs.iter().filter(|&&other| other == (risk, sign)).count();
            if sign == Sign::Certain || sign == Sign::Likely && times_seen > 1 {
                risks.insert(risk);
            }
        }
        if !risks.is_empty() {
            Status::AtRisk(risks)
        } else if !signs.is_empty() || runs.is_empty() {
            Status::Undecided
        } else if runs.iter().all(|it| it.was_untouched) {
            Status::NotTried
        } else if !event.aims.is_empty() {
            // Each write must have been tried.
            let is_tried = |aim| {
                runs.iter()
                    .any(|run| run.target() == aim && run.has_verdict())
            };
            if (0..event.aims.len()).all(is_tried) {
                Status::Met
            } else {
                Status::Undecided
            }
        } else if 2 * self.count_measured(event, runs) > runs.len() {
            Status::Met
        } else {
            Status::Undecided
        }
    }

    pub fn count_measured(self, event: &Event, runs: &[Sample]) -> usize {
        runs.iter().filter(|it| self.is_measured(event, it)).count()
    }

    /// A target that a run could not measure is not met.
    pub(super) fn is_measured(self, event: &Event, run: &Sample) -> bool {
        let needs_outage = self.outage_ms_max.is_some() || event.writes.must_resume();
        let lacks_outage = needs_outage && run.outage().is_none();
        let lacks_loss = (self.lost_writes_max.is_some() || self.lost_ms_max.is_some())
            && run
                .impact
                .as_ref()
                .is_none_or(|it| it.lost_writes.is_none());
        run.has_verdict() && (event.faults.is_empty() || !lacks_outage && !lacks_loss)
    }

    fn is_near(self, event: &Event, run: &Sample) -> bool {
        let Some(impact) = &run.impact else {
            return false;
        };
        let outage_ms = run
            .longest_outage_ms()
            .filter(|_| event.writes.has_target());
        let figures = [
            (outage_ms, self.outage_ms_max),
            (impact.lost_writes, self.lost_writes_max),
            (impact.lost_ms, self.lost_ms_max),
        ];
        figures.into_iter().any(|pair| match pair {
            (Some(figure), Some(target)) => figure as f64 > NEAR * target as f64,
            _ => false,
        })
    }

    /// The index of the target of each run that the event still needs, as far as these runs tell. Each
    /// target is tried once, and repeats go to the one that went worst.
    pub fn missing_runs(self, event: &Event, runs: &[Sample]) -> Vec<usize> {
        let is_untried = |target: &usize| runs.iter().all(|run| run.target() != *target);
        let untried = Vec::from_iter((0..event.target_count()).filter(is_untried));
        if runs.is_empty() && event.varies() && untried.len() == 1 {
            return vec![0; RUNS];
        } else if !untried.is_empty() {
            return untried;
        }
        if !event.aims.is_empty() {
            return self.missing_aims(event, runs);
        }
        let left = RUNS.saturating_sub(runs.len());
        let status = self.status(event, runs);
        let for_verdict = match &status {
            Status::Undecided => left.min(1),
            // One certain risk must not hide another that needs a second run.
            Status::AtRisk(proven) if self.suspects_more(event, runs, proven) => left.min(1),
            Status::Met if event.varies() || runs.iter().any(|run| self.is_near(event, run)) => {
                left
            }
            _ => 0,
        };
        // A fault that touches nothing has no figure to repeat.
        let requested = match event.runs_min {
            // A second run without faults builds on a first that worked.
            Some(_) if event.faults.is_empty() && status != Status::Met => 0,
            Some(least) if status != Status::NotTried => least.saturating_sub(runs.len()),
            _ => 0,
        };
        vec![self.worst_target(event, runs); for_verdict.max(requested)]
    }

    /// Each aim has its own count of runs. One that is open only by chance, or by a fault of the host, gets a second.
    fn missing_aims(self, event: &Event, runs: &[Sample]) -> Vec<usize> {
        let mut missing = Vec::new();
        for aim in 0..event.aims.len() {
            let own = Vec::from_iter(runs.iter().filter(|run| run.target() == aim));
            let is_open = |run: &&Sample| {
                let is_certain = self
                    .signs(event, run)
                    .values()
                    .all(|&sign| sign == Sign::Certain);
                let is_explained = matches!(
                    run.observed.held_write,
                    Some(HeldWrite::Unnamed | HeldWrite::NoTakeover)
                );
                !is_certain || !run.has_verdict() && !is_explained
            };
            let least = event
                .runs_min
                .unwrap_or(1)
                .max(1 + usize::from(own.iter().any(is_open)));
            missing.extend(std::iter::repeat_n(aim, least.saturating_sub(own.len())));
        }
        missing
    }

    fn suspects_more(self, event: &Event, runs: &[Sample], proven: &BTreeSet<Risk>) -> bool {
        let mut suspected = runs.iter().flat_map(|run| self.signs(event, run));
        suspected.any(|(risk, _)| !proven.contains(&risk))
    }

    pub(super) fn worst_target(self, event: &Event, runs: &[Sample]) -> usize {
        let concern = |run: &&Sample| {
            let has_sign = !self.signs(event, run).is_empty();
            let is_unclear = !self.is_measured(event, run) || self.is_near(event, run);
            (has_sign, is_unclear, !run.has_second_target)
        };
        runs.iter().max_by_key(concern).map_or(0, Sample::target)
    }
}

/// The name by which `--known` lists a risk: `risk:power-loss:lost-writes`.
pub fn fingerprint(event: &Event, risk: Risk) -> String {
    format!(
        "risk:{}:{}",
        event.id,
        serde_json::json!(risk).as_str().unwrap_or_default()
    )
}

impl Assessment {
    /// What the runs and the files say about the tested copy.
    pub fn status_of_copy(&self, result: &EventResult) -> Status {
        let is_untried = result.obstacle.is_some() || result.is_elsewhere;
        let of_runs = if is_untried && result.runs.is_empty() {
            Status::NotTried
        } else {
            self.targets.status(&result.event, &result.runs)
        };
        let mut risks = BTreeSet::from_iter(self.defects(result).into_iter().map(|it| it.1));
        if result.event.faults.is_empty() {
            risks.extend(self.samples().flat_map(|run| &run.observed.early));
        }
        match of_runs {
            Status::AtRisk(shown) => risks.extend(shown),
            status if risks.is_empty() => return status,
            _ => {}
        }
        Status::AtRisk(risks)
    }

    /// What they say about the original. A new risk stays one whatever else is unknown, but nothing else does.
    pub fn status(&self, result: &EventResult) -> Status {
        let status = self.status_of_copy(result);
        if self.is_overshadowed(result) {
            return Status::Undecided;
        }
        if self.unmet(result).is_empty() {
            return status;
        }
        let Status::AtRisk(mut risks) = status else {
            return Status::Undecided;
        };
        risks.retain(|&risk| !self.doubts(risk));
        let is_new = |&risk: &Risk| self.known_risk(&result.event, risk).is_none();
        if risks.iter().any(is_new) {
            Status::AtRisk(risks)
        } else {
            Status::Undecided
        }
    }

    pub fn risks(&self, result: &EventResult) -> BTreeSet<Risk> {
        match self.status(result) {
            Status::AtRisk(risks) => risks,
            _ => BTreeSet::new(),
        }
    }

    /// An entry of `--known`, if each risk of the event has one.
    pub fn known_entry(&self, result: &EventResult) -> Option<&Known> {
        let entry = |risk| self.known_risk(&result.event, risk);
        Option::<Vec<_>>::from_iter(self.risks(result).into_iter().map(entry))?.pop()
    }

    pub fn known_risk(&self, event: &Event, risk: Risk) -> Option<&Known> {
        let name = fingerprint(event, risk);
        self.known.iter().find(|known| known.fingerprint == name)
    }

    pub fn has_new_risk(&self, result: &EventResult) -> bool {
        !self.risks(result).is_empty() && self.known_entry(result).is_none()
    }

    /// A missed target and the risks of the user's own service are no secret of a server's maintainers.
    pub fn may_show_bug_of_server(&self, result: &EventResult) -> bool {
        let is_of_server = |risk: Risk| match self.application {
            Some(_) => risk == Risk::Violation,
            None => !matches!(risk, Risk::LongOutage | Risk::ClientTimeout),
        };
        self.has_new_risk(result) && self.risks(result).into_iter().any(is_of_server)
    }

    /// The reason of a failed start that no change has explained. The copy may be at fault, so it is no risk.
    pub fn unexplained_start(&self) -> Option<&String> {
        let first = &self.events[0];
        // Nothing else is tried on a cluster that does not start.
        let sets = self.change_sets.iter();
        let mut changes = sets.flat_map(|set| set.changes.iter().chain(&set.alternatives));
        let is_explained = changes.any(|change| self.is_confirmed(change));
        first
            .runs
            .iter()
            .find_map(|it| it.failed_start.as_ref())
            .filter(|_| !is_explained)
    }

    pub fn exit(&self) -> Exit {
        let undecided = Vec::from_iter(
            self.events
                .iter()
                .filter(|it| self.status(it) == Status::Undecided),
        );
        let has_failed = |it: &&EventResult| {
            it.runs
                .last()
                .is_some_and(|run| run.outcome == Outcome::HarnessFailed)
        };
        let has_tried = self.events[1..]
            .iter()
            .any(|it| it.is_elsewhere || self.status(it) != Status::NotTried);
        let has_new_defect = self.events[1..].iter().any(|it| self.has_new_risk(it));
        if self.unexplained_start().is_some() && !has_new_defect {
            Exit::Inconclusive
        } else if self.events.iter().any(|it| self.has_new_risk(it)) {
            Exit::Violation
        } else if self.is_merged && self.unfinished.is_some() || undecided.iter().any(has_failed) {
            Exit::Harness
        } else if self.unfinished.is_some() || !undecided.is_empty() || !has_tried {
            Exit::Inconclusive
        } else {
            Exit::Passed
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A run in words, such as `after-repair 5000 busy`.
    fn run(words: &str) -> Sample {
        let words = Vec::from_iter(words.split(' '));
        let has = |word| words.contains(&word);
        let loss = json!({ "property": "lost-writes", "fingerprint": "", "documented": has("documented").then_some("") });
        let sample = json!({
            "dir": "runs/a", "sentence": "", "version": "", "had_leader": true, "was_untouched": has("untouched"),
            "has_failed_recovery": has("stuck"), "has_second_target": has("second"),
            "outcome": if has("lost") { "violation" } else if has("open") { "inconclusive" } else { "passed" },
            "violations": Vec::from_iter(has("lost").then_some(loss)),
            "impact": {
                "outage": { "resumed": words[0], "ms": words[1].parse::<u64>().unwrap(), "repaired": has("earlier").then(|| json!({})) },
                "lost_ms": has("timed").then_some(1500),
                "lost_writes": 5 * u64::from(has("lost")), "two_leaders_ms": u64::from(has("two")), "busy_host": has("busy"),
            },
        });
        serde_json::from_value(sample).unwrap()
    }

    fn result(writes: Writes, runs: &str) -> EventResult {
        EventResult {
            event: Event {
                writes,
                faults: vec![Default::default()],
                ..Event::default()
            },
            runs: runs.split(", ").map(run).collect(),
            ..EventResult::default()
        }
    }

    #[test]
    fn runs_are_compared_with_the_targets() {
        use Writes::{MeetTarget, Resume, ResumeWithMajority, Stop};
        let none = Targets::default();
        let strict = Targets {
            outage_ms_max: Some(3000),
            lost_writes_max: Some(0),
            ..none
        };
        let lenient = Targets {
            lost_writes_max: Some(5),
            ..none
        };
        let risk = |it| Status::AtRisk([it].into());
        for (targets, writes, runs, expected) in [
            (none, Resume, "during-fault 9000", Status::Met),
            (none, Resume, "after-repair 9000", risk(Risk::NoService)),
            (
                none,
                Resume,
                "after-repair 9000 busy, during-fault 1, during-fault 1",
                Status::Undecided,
            ),
            (
                none,
                Resume,
                "after-repair 9000 busy, after-repair 9000 busy",
                risk(Risk::NoService),
            ),
            (none, Resume, "after-repair 9000 earlier", Status::Met),
            (
                strict,
                Resume,
                "after-repair 9000 earlier",
                risk(Risk::LongOutage),
            ),
            (none, MeetTarget, "after-repair 9000", Status::Met),
            (
                strict,
                ResumeWithMajority,
                "after-repair 9000 earlier",
                Status::Met,
            ),
            (
                none,
                ResumeWithMajority,
                "after-repair 9000",
                risk(Risk::NoService),
            ),
            (
                strict,
                MeetTarget,
                "after-repair 9000",
                risk(Risk::LongOutage),
            ),
            (strict, Stop, "after-repair 9000", Status::Met),
            (
                strict,
                Resume,
                "during-fault 3200 busy, during-fault 3200 busy",
                Status::Undecided,
            ),
            (
                none,
                Stop,
                "never 9000 stuck open, never 9000 stuck open",
                risk(Risk::NoRecovery),
            ),
            (
                none,
                Stop,
                "during-fault 1 lost, during-fault 1",
                risk(Risk::LostWrites),
            ),
            (
                none,
                Stop,
                "never 9000 stuck open busy, never 9000 stuck open busy",
                Status::Undecided,
            ),
            (
                none,
                Resume,
                "after-repair 9000 open busy, after-repair 9000 open busy",
                Status::Undecided,
            ),
            (
                none,
                Stop,
                "never 1200 busy, never 1200 busy",
                Status::Undecided,
            ),
            (lenient, Stop, "during-fault 1 lost", Status::Met),
            (none, Stop, "during-fault 1 lost documented", Status::Met),
            (
                strict,
                Stop,
                "during-fault 1 lost documented",
                risk(Risk::LostWrites),
            ),
            (
                none,
                Stop,
                "during-fault 1 lost documented two",
                risk(Risk::TwoLeaders),
            ),
            (
                none,
                Stop,
                "during-fault 1 open, during-fault 1",
                Status::Undecided,
            ),
            (
                none,
                Stop,
                "uninterrupted 1 open untouched",
                Status::NotTried,
            ),
        ] {
            let it = result(writes, runs);
            assert_eq!(targets.status(&it.event, &it.runs), expected, "{runs}");
        }
        let near = result(Resume, "during-fault 2500");
        assert_eq!(strict.missing_runs(&near.event, &near.runs), [0, 0]);
        assert!(none.missing_runs(&near.event, &near.runs).is_empty());
        let mut racing = near;
        racing.event.varies_in.push("some".to_owned());
        assert_eq!(none.missing_runs(&racing.event, &racing.runs), [0, 0]);
        assert_eq!(none.missing_runs(&racing.event, &[]), [0, 0, 0]);
    }

    #[test]
    fn a_suspected_risk_gets_another_run_beside_a_certain_one() {
        for (runs, expected) in [
            ("after-repair 9000 lost", 0),
            ("after-repair 9000 lost busy", 1),
            ("after-repair 9000 lost busy, after-repair 9000 busy", 0),
        ] {
            let it = result(Writes::Resume, runs);
            let missing = Targets::default().missing_runs(&it.event, &it.runs);
            assert_eq!(missing.len(), expected, "{runs}");
        }
    }

    #[test]
    fn a_loss_is_compared_with_a_duration() {
        for (most_ms, words, expected) in [
            (2000, "lost timed", Status::Met),
            (
                1000,
                "lost timed documented",
                Status::AtRisk([Risk::LostWrites].into()),
            ),
            (2000, "lost", Status::Undecided),
        ] {
            let targets = Targets {
                lost_ms_max: Some(most_ms),
                ..Targets::default()
            };
            let it = result(Writes::Stop, &format!("during-fault 1 {words}"));
            assert_eq!(targets.status(&it.event, &it.runs), expected, "{words}");
        }
    }

    #[test]
    fn a_requested_number_of_runs_holds_also_after_a_clear_first_run() {
        let mut result = result(Writes::Resume, "during-fault 1000");
        let missing = |result: &EventResult| {
            let targets = Targets::default();
            targets.missing_runs(&result.event, &result.runs).len()
        };
        assert_eq!(missing(&result), 0);
        result.event.runs_min = Some(5);
        assert_eq!(missing(&result), 4);
        result.runs = vec![result.runs[0].clone(); 5];
        assert_eq!(missing(&result), 0);
    }

    #[test]
    fn each_target_is_tried_and_the_one_that_went_worst_is_repeated() {
        for (runs, expected) in [
            ("after-repair 9000", &[1][..]),
            ("during-fault 1 second", &[0]),
            ("during-fault 1, during-fault 1 second", &[]),
            ("during-fault 1, during-fault 1 open second", &[1]),
            ("during-fault 1 second, after-repair 9000 busy", &[0]),
        ] {
            let mut it = result(Writes::Resume, runs);
            it.event.second_target = Some("follower".to_owned());
            let missing = Targets::default().missing_runs(&it.event, &it.runs);
            assert_eq!(missing, expected, "{runs}");
        }
    }

    #[test]
    fn writes_that_must_resume_must_be_seen_to() {
        for (writes, expected) in [
            (Writes::Resume, Status::Undecided),
            (Writes::Stop, Status::Met),
        ] {
            let mut unseen = result(writes, "uninterrupted 1");
            unseen.runs[0].impact.as_mut().unwrap().outage = None;
            assert_eq!(
                Targets::default().status(&unseen.event, &unseen.runs),
                expected
            );
        }
    }
}
