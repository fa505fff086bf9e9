//! Spreads the workloads of a system over the points of an activity, and tells which of them did not run.
//!
//! The first workload keeps every point: it counts lost writes best, and a write may be lost at one point only.
//! State that a server restores wrongly shows at almost any point, so a few are enough for each other workload.

use toml::{Table, toml};

use super::points::Point;
use super::record::{Activity, Kind, ServerSweep, SweptWorkload};
use super::status::Status;
use crate::strategies::workload_choice::WorkloadChoice;

/// How many points of an activity each further workload repeats. They fit into one run.
const CRASHES_REPEATED: usize = 4;
/// A partition lasts longer than a lease, so it costs several times as much as a crash.
const PARTITIONS_REPEATED: usize = 2;

impl SweptWorkload {
    pub fn new(choice: &WorkloadChoice) -> SweptWorkload {
        let mut params = Table::new();
        if choice.has_leases() {
            params = frequent_lease_requests(choice.workload);
        }
        params.extend(choice.fixed.workload_params.clone());
        SweptWorkload {
            name: choice.workload.name().to_owned(),
            params,
        }
    }
}

/// By default, a holder sends the servers about one request a second, which causes no snapshot in the time of a point.
fn frequent_lease_requests(workload: &dyn workloads::Workload) -> Table {
    let has_param = |name: &str| workload.params().iter().any(|param| param.name == name);
    let mut params = if has_param("renew-every") {
        // Holds of two seconds outlast a restart, so the servers must restore a lock that is in use.
        toml! { renew-every = "50ms" writes-per-hold = 40 keys = 2 processes = 2 }
    } else {
        toml! { writes-per-hold = 1 every = "50ms" backoff = "20ms" processes = 2 }
    };
    params.retain(|name, _| has_param(name));
    params
}

impl Activity {
    /// Adds the points of the further workloads. Each gets points from the whole list, and other ones than its neighbours.
    pub fn with_repeated_points(&self, mut points: Vec<Point>) -> Vec<Point> {
        let further = self.workloads.get(1..).unwrap_or_default();
        let total = points.len();
        let each = total.min(match self.kind {
            Kind::Partitions => PARTITIONS_REPEATED,
            _ => CRASHES_REPEATED,
        });
        for (offset, workload) in further.iter().enumerate() {
            for round in 0..each {
                let turn = round * further.len() + offset;
                let point = points[turn * total / (each * further.len())].clone();
                points.push(Point::Repeated {
                    workload: workload.clone(),
                    point: Box::new(point),
                });
            }
        }
        points
    }

    /// The workload of a run with these points; `None` in schema 1, which does not name it.
    pub fn workload_of(&self, points: &[usize]) -> Option<&str> {
        match points.first().map(|&index| &self.points()[index]) {
            Some(Point::Repeated { workload, .. }) => Some(workload),
            _ => self.workloads.first().map(String::as_str),
        }
    }

    /// The workloads that have a verdict at none of its points, including those that are left out.
    pub fn untried_workloads(&self) -> Vec<&str> {
        let is_tried = |name: &str| {
            (0..self.points().len()).any(|point| {
                self.workload_of(&[point]) == Some(name) && self.status(point) >= Status::Passed
            })
        };
        let all = self.workloads.iter().chain(self.left_out.keys());
        all.map(String::as_str)
            .filter(|name| !is_tried(name))
            .collect()
    }
}

impl ServerSweep {
    pub fn leave_out(&mut self, phrase: &str) {
        if !self.left_out.iter().any(|known| known == phrase) {
            self.left_out.push(phrase.to_owned());
        }
    }

    /// Whether it has only one workload, as all sweeps had in schema 1. It keeps its points, and so its verdict.
    pub fn predates_workloads(&self) -> bool {
        self.schema < 2
    }

    /// Says that such a sweep ran only one workload. Only a command that writes its pages again may do so,
    /// because `verify` compares them with the record.
    pub fn note_single_workload(&mut self) {
        if self.predates_workloads() {
            self.leave_out(
                "every workload but one, because an earlier release began the sweep; a new sweep runs them",
            );
        }
    }
}
