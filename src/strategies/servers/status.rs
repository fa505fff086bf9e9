//! The verdict of each point, the findings and the exit code. These are pure functions of the record.

use std::collections::BTreeSet;

use records::result::{Exit, Outcome};
use report::plural;

use super::measure::{Measured, Recording};
use super::points::{Point, crash_points};
use super::record::{Activity, Batch, Kind, ServerSweep};
use crate::runner::repetition::Rate;

/// A plan is confirmed once it has shown its violation this often.
const CONFIRMING_HITS: u32 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// It has had no run, or none with a verdict on it alone.
    Undecided,
    /// The server did not make the call.
    NotReached,
    Passed,
    Violated,
}

/// The runs with one kind of violation.
pub struct Finding<'a> {
    pub fingerprint: &'a str,
    /// Why it does not fail the sweep: a word, and the details.
    pub excuse: Option<(&'static str, String)>,
    /// The first is its evidence, which has the fewest points, and a confirmed plan if one of those runs has.
    pub runs: Vec<(&'a Activity, &'a Batch, &'a Measured)>,
}

impl Measured {
    pub fn reached_points(&self) -> BTreeSet<usize> {
        self.reached.iter().map(|it| it.point).collect()
    }

    fn has_verdict(&self) -> bool {
        matches!(self.outcome, Outcome::Passed | Outcome::Violation)
    }

    fn shows(&self, fingerprint: &str) -> bool {
        self.violations
            .iter()
            .any(|it| it.fingerprint == fingerprint)
    }

    /// What this run says about one of its points.
    pub fn status(&self, point: usize) -> Status {
        let reached = self.reached_points();
        match self.outcome {
            Outcome::Violation if reached == BTreeSet::from([point]) && self.suspect.is_some() => {
                Status::Violated
            }
            Outcome::Passed if reached.contains(&point) => Status::Passed,
            Outcome::Passed | Outcome::Inconclusive
                if self.missed.contains(&point) && !reached.contains(&point) =>
            {
                Status::NotReached
            }
            _ => Status::Undecided,
        }
    }
}

impl Activity {
    /// The first complete recording with a verdict. A violation that needs no point must not keep the points from being tried.
    pub fn recording(&self) -> Option<&Recording> {
        self.finished()
            .filter(|(_, run)| run.has_verdict())
            .find_map(|(_, run)| run.recording.as_ref())
    }

    /// The points, as far as its runs tell them.
    pub fn derive_points(&self, may_cut_power: bool) -> Option<Vec<Point>> {
        self.fixed_points().or_else(|| {
            let crashes = crash_points(&self.kind, &self.recording()?.calls, may_cut_power);
            Some(self.with_repeated_points(crashes))
        })
    }

    pub fn runs_of(&self, point: usize) -> impl Iterator<Item = (&Batch, &Measured)> + Clone {
        self.finished()
            .filter(move |(batch, _)| batch.points.contains(&point))
    }

    /// The run that decides a point's status. A pass never clears a violation, and a miss
    /// never replaces a run that reached the point without a verdict.
    pub fn evidence(&self, point: usize) -> Option<(&Batch, &Measured)> {
        self.runs_of(point)
            .max_by_key(|(_, run)| (run.reached_points().contains(&point), run.status(point)))
    }

    pub fn status(&self, point: usize) -> Status {
        self.evidence(point)
            .map_or(Status::Undecided, |(_, run)| run.status(point))
    }

    /// How often the plan of a run showed a kind of violation.
    pub fn rate_of(&self, plan: &Batch, fingerprint: &str) -> Rate {
        let same = self
            .finished()
            .filter(|(batch, _)| batch.points == plan.points);
        let runs = same.clone().filter(|(_, run)| run.has_verdict()).count() as u32;
        Rate {
            hits: same
                .clone()
                .filter(|(_, run)| run.shows(fingerprint))
                .count() as u32,
            runs,
            undecided: same.count() as u32 - runs,
        }
    }

    pub fn count(&self, status: Status) -> usize {
        (0..self.points().len())
            .filter(|&it| self.status(it) == status)
            .count()
    }

    pub fn count_tried(&self) -> usize {
        self.count(Status::Passed) + self.count(Status::Violated)
    }

    pub fn is_own(&self) -> bool {
        self.obstacle.is_none() && !self.is_elsewhere
    }

    /// Only the points of the first workload count: the calls were recorded with it, and another may use other files.
    fn is_mostly_unreached(&self) -> bool {
        let mut reached = 0;
        let mut missed = 0;
        for (index, point) in self.points().iter().enumerate() {
            match self.status(index) {
                _ if point.is_repeated() => {}
                Status::NotReached => missed += 1,
                Status::Passed | Status::Violated => reached += 1,
                Status::Undecided => {}
            }
        }
        missed > reached
    }

    /// Why the activity cannot count as passed, apart from its findings.
    pub fn gap(&self) -> Option<String> {
        let last = self
            .finished()
            .filter(|(_, run)| run.outcome != Outcome::Passed)
            .last();
        let reason = String::from_iter(
            last.map(|(batch, run)| format!("; {}: {}", batch.dir, run.sentence)),
        );
        match self.count(Status::Undecided) {
            _ if self.points.is_none() => Some(format!("its file calls were not recorded{reason}")),
            count @ 1.. => Some(format!(
                "no verdict on {}{reason}",
                plural(count as u64, "point")
            )),
            _ if self.is_mostly_unreached() => {
                Some("most of its points were not reached".to_owned())
            }
            _ => None,
        }
    }
}

impl Finding<'_> {
    /// How often the plan of its evidence showed it.
    pub fn rate(&self) -> Rate {
        let (activity, evidence, _) = self.runs[0];
        activity.rate_of(evidence, self.fingerprint)
    }

    pub fn is_confirmed(&self) -> bool {
        self.rate().hits >= CONFIRMING_HITS
    }

    /// The runs that locate it as closely as its evidence does.
    pub fn smallest_runs(&self) -> impl Iterator<Item = (&Activity, &Batch)> {
        let (_, evidence, result) = self.runs[0];
        let smallest = vagueness(evidence, result);
        self.runs
            .iter()
            .take_while(move |(_, batch, run)| vagueness(batch, run) == smallest)
            .map(|&(activity, batch, _)| (activity, batch))
    }
}

/// Orders runs by how closely they locate a violation: with a suspected point first, and then by the number of points.
fn vagueness(batch: &Batch, run: &Measured) -> (bool, usize) {
    (
        run.suspect.is_none(),
        BTreeSet::from_iter(&batch.points).len(),
    )
}

impl ServerSweep {
    pub fn own(&self) -> impl Iterator<Item = &Activity> + Clone {
        self.activities.iter().filter(|it| it.is_own())
    }

    pub fn may_cut_power(&self) -> bool {
        self.activities[0].status(0) == Status::Passed
    }

    /// A run counts for its first violation that has no excuse. Any power loss, a partition and a crash
    /// at a call are different causes, so their findings are kept apart.
    pub fn findings(&self) -> Vec<Finding<'_>> {
        let mut findings: Vec<Finding<'_>> = Vec::new();
        let cause = |it: &Activity| [Kind::PowerLoss, Kind::Partitions].map(|kind| it.kind == kind);
        for activity in &self.activities {
            for (batch, result) in activity.finished() {
                let all = result.violations.iter().map(|violation| {
                    let fingerprint = violation.fingerprint.as_str();
                    let known = self
                        .known
                        .iter()
                        .find(|it| it.covers_fingerprint(fingerprint));
                    let documented = violation.documented.clone().map(|it| ("documented", it));
                    Finding {
                        fingerprint,
                        excuse: known.map(|it| ("known", it.issue.clone())).or(documented),
                        runs: vec![(activity, batch, result)],
                    }
                });
                let Some(new) = all.min_by_key(|it| it.excuse.is_some()) else {
                    continue;
                };
                let same = findings.iter_mut().find(|it| {
                    it.fingerprint == new.fingerprint
                        && it.excuse == new.excuse
                        && cause(it.runs[0].0) == cause(activity)
                });
                match same {
                    Some(old) => old.runs.extend(new.runs),
                    None => findings.push(new),
                }
            }
        }
        for finding in &mut findings {
            let fingerprint = finding.fingerprint;
            finding.runs.sort_by_key(|(activity, batch, run)| {
                let is_confirmed = activity.rate_of(batch, fingerprint).hits >= CONFIRMING_HITS;
                (vagueness(batch, run), !is_confirmed)
            });
        }
        findings
    }

    pub fn has_new_finding(&self) -> bool {
        self.findings().iter().any(|it| it.excuse.is_none())
    }

    pub fn exit(&self) -> Exit {
        let mut with_gap = self.own().filter(|it| it.gap().is_some());
        let has_failed = |it: &Activity| {
            it.finished()
                .last()
                .is_some_and(|run| run.1.outcome == Outcome::HarnessFailed)
        };
        let has_tried = self.activities[1..]
            .iter()
            .any(|it| it.is_elsewhere || it.count_tried() > 0);
        if self.has_new_finding() {
            Exit::Violation
        } else if self.is_merged && self.unfinished.is_some() || with_gap.clone().any(has_failed) {
            Exit::Harness
        } else if self.unfinished.is_some() || with_gap.next().is_some() || !has_tried {
            Exit::Inconclusive
        } else {
            Exit::Passed
        }
    }
}
