//! Chooses the points of the next run from the record alone, so a resumed sweep goes on where it stopped.

use std::collections::{BTreeMap, BTreeSet};

use records::result::Outcome;

use super::record::{Activity, Batch, Kind, ServerSweep};
use super::status::Status;

/// How often a recording or a point is tried without a result, and a finding's plan without showing it again.
const ATTEMPTS: usize = 3;
/// A run with only one point of a single server repeats it, because that costs less than a second each time.
const REPEATS: usize = 6;
/// The points of one run on a cluster.
const BATCH_MAX: usize = 4;
const LATEST: usize = 3;

impl Activity {
    /// A violation wastes the other points of its run, and neighbouring points often fail alike. Each
    /// violation among the latest runs therefore halves the size of the next.
    fn batch_max(&self) -> usize {
        let latest = self
            .runs
            .iter()
            .rev()
            .filter_map(|it| it.result.as_ref())
            .take(LATEST);
        let violations = latest.filter(|it| it.outcome == Outcome::Violation).count();
        let most = if self.servers == 1 {
            4 * BATCH_MAX
        } else {
            BATCH_MAX
        };
        most >> violations.min(2)
    }

    /// How many points the next run of this one may have; `None` if it needs no further run.
    fn batch_limit(&self, point: usize) -> Option<usize> {
        let is_busy = self
            .runs
            .iter()
            .any(|it| it.result.is_none() && it.points.contains(&point));
        let mut limit = self.batch_max();
        let mut attempts = 0;
        for (batch, result) in self.runs_of(point) {
            let size = BTreeSet::from_iter(&batch.points).len();
            let has_begun = batch
                .points
                .iter()
                .take(result.begun.max(1))
                .any(|&it| it == point);
            match result.suspect {
                Some(suspect) if suspect == point => limit = 1,
                Some(_) => {}
                None if has_begun || result.begun == 0 => {
                    // A call may be made only by servers that have not restarted yet.
                    let was_missed = result.status(point) == Status::NotReached;
                    attempts += if was_missed { 2 } else { 1 };
                    limit = limit.min(if was_missed { 1 } else { size.div_ceil(3) });
                }
                None => {}
            }
        }
        (!is_busy && attempts < ATTEMPTS && self.status(point) < Status::Passed).then_some(limit)
    }

    /// Roughly what its runs have cost. A larger cluster also takes longer for each point.
    fn cost(&self) -> usize {
        self.runs.len() * self.servers.pow(2)
    }

    fn is_busy(&self) -> bool {
        self.runs.iter().any(|it| it.result.is_none())
    }

    pub fn next_batch(&self) -> Option<Vec<usize>> {
        let Some(points) = &self.points else {
            return (!self.is_busy() && self.runs.len() < ATTEMPTS).then(Vec::new);
        };
        let mut limits = BTreeMap::new();
        for point in 0..points.len() {
            if let Some(limit) = self.batch_limit(point) {
                limits.insert(point, limit);
            }
        }
        // The first workload gets every other run, so that a sweep that is cut short has tried others too.
        let prefers_repeated = self
            .runs
            .last()
            .and_then(|run| run.points.first())
            .is_some_and(|&point| !points[point].is_repeated());
        let (&first, &limit) = limits.iter().min_by_key(|&(&point, &limit)| {
            (points[point].is_repeated() != prefers_repeated, limit)
        })?;
        let workload = self.workload_of(&[first]);
        limits.retain(|&point, own| *own == limit && self.workload_of(&[point]) == workload);
        let batch = Vec::from_iter(limits.into_keys().take(limit));
        let was_reached = self.status(batch[0]) != Status::NotReached;
        Some(if batch.len() == 1 && self.servers == 1 && was_reached {
            batch.repeat(REPEATS)
        } else {
            batch
        })
    }

    pub fn is_done(&self) -> bool {
        !self.is_own() || !self.is_busy() && self.next_batch().is_none()
    }
}

impl ServerSweep {
    /// The index of an activity, and the points of its next run.
    pub fn next_batch(&self) -> Option<(usize, Vec<usize>)> {
        let first = &self.activities[0];
        let has_started = !first.is_own()
            || first
                .finished()
                .any(|(_, run)| run.begun > 0 || run.outcome == Outcome::Violation);
        let may_begin = |it: &Activity| match it.kind {
            Kind::PowerLoss => true,
            _ => has_started && (first.is_done() || first.count_tried() > 0),
        };
        let ready = self
            .activities
            .iter()
            .enumerate()
            .filter(|(_, activity)| activity.is_own() && may_begin(activity));
        // The activities take turns, so that a sweep that is cut short has tried some points of each.
        let batches = ready.filter_map(|(index, it)| Some((index, it.next_batch()?)));
        self.next_confirmation()
            .or_else(|| batches.min_by_key(|&(index, _)| self.activities[index].cost()))
    }

    /// Repeats the plan of a finding on a fresh cluster, once its activity can yield no smaller one. One point
    /// may have hit by chance what another hits every time, so plans of the same size take turns.
    fn next_confirmation(&self) -> Option<(usize, Vec<usize>)> {
        let findings = self.findings();
        let mut unconfirmed = findings
            .iter()
            .filter(|finding| finding.excuse.is_none() && !finding.is_confirmed());
        unconfirmed.find_map(|finding| {
            let tries = |activity: &Activity, plan: &Batch| {
                activity.rate_of(plan, finding.fingerprint).total() as usize
            };
            let (activity, plan) = finding
                .smallest_runs()
                .min_by_key(|(activity, plan)| tries(activity, plan))?;
            let index = self.activities.iter().position(|it| it.id == activity.id)?;
            let is_due = tries(activity, plan) <= ATTEMPTS && activity.is_done();
            is_due.then(|| (index, plan.points.clone()))
        })
    }
}
