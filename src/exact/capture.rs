//! Searches for an exact run with a given violation. Each worker makes a new run with a snapshot
//! before the first fault, and then a few branches from that snapshot, which skip the startup.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use history::clock::Clock;
use params::format_ns;
use records::result::RunResult;
use systems::scratch::Scratch;

use super::error::{ExactError, error_at};
use super::heartbeat;
use super::image::Image;
use super::job::{PackedJob, Task};
use super::machine::{Launch, Order, Output, Status};
use super::snapshot::Snapshot;
use crate::run::RunSpec;
use crate::run::guest::mailbox::{Branch, NEVER};
use support::output;

/// The branches of one run share its leader and its servers' random timeouts, so more gain little.
const BRANCHES: u64 = 3;
/// How long before the first fault the snapshot is taken.
const LEAD_NS: u64 = 500_000_000;

#[derive(Debug, Clone)]
pub struct Capture {
    pub fingerprint: String,
    pub within: std::time::Duration,
    pub jobs: usize,
}

/// A finished run in a guest.
pub(super) struct Attempt {
    pub job: PackedJob,
    pub branch: Option<Branch>,
    pub output: Output,
}

struct Search<'a> {
    capture: &'a Capture,
    spec: &'a RunSpec,
    image: &'a Image,
    clock: Clock,
    runs: AtomicU64,
    attempts: AtomicU64,
    /// The latest time of a history since an attempt ended.
    reached_ns: AtomicU64,
    is_over: AtomicBool,
    /// The attempt with the violation, or else the latest.
    best: Mutex<Option<Attempt>>,
}

impl Capture {
    pub fn is_shown_by(&self, result: &RunResult) -> bool {
        result
            .violated()
            .any(|other| policy::covers(&self.fingerprint, other))
    }

    /// Returns the first attempt with the violation or, when the time is up, the last without it.
    pub(super) fn search(&self, spec: &RunSpec, image: &Image) -> Result<Attempt, ExactError> {
        let search = Search {
            capture: self,
            spec,
            image,
            clock: Clock::start(),
            runs: AtomicU64::new(0),
            attempts: AtomicU64::new(0),
            reached_ns: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
            best: Mutex::new(None),
        };
        let errors = heartbeat::during(&|| search.status(), || {
            std::thread::scope(|scope| {
                let workers = Vec::from_iter(
                    (0..self.jobs).map(|_| scope.spawn(|| search.work_until_error())),
                );
                Vec::from_iter(workers.into_iter().filter_map(|worker| worker.join().ok()))
            })
        });
        let failure = errors
            .into_iter()
            .find(|error| !matches!(error, ExactError::Cancelled));
        let best = search.best.into_inner().ok().flatten();
        let is_hit = |attempt: &Attempt| {
            attempt
                .output
                .result()
                .is_ok_and(|it| self.is_shown_by(&it))
        };
        best.filter(|attempt| failure.is_none() || is_hit(attempt))
            .ok_or(failure.unwrap_or(ExactError::Cancelled))
    }
}

impl Search<'_> {
    fn work_until_error(&self) -> ExactError {
        loop {
            if let Err(error) = self.try_run_and_branches() {
                self.is_over.store(true, Relaxed);
                return error;
            }
        }
    }

    fn status(&self) -> String {
        let number = self.attempts.load(Relaxed) + 1;
        match self.reached_ns.load(Relaxed) {
            0 => format!("attempt {number} is starting its cluster"),
            ns => format!(
                "attempt {number} is at {:.1}s of its history",
                ns as f64 / 1e9
            ),
        }
    }

    fn watch(&self, status: &Status) -> Order {
        self.reached_ns
            .fetch_max(status.now_ns.unwrap_or(0), Relaxed);
        self.order()
    }

    fn order(&self) -> Order {
        let is_late = u128::from(self.clock.now()) > self.capture.within.as_nanos();
        Order::cancel_if(is_late || self.is_over.load(Relaxed) || *self.spec.cancel.borrow())
    }

    fn try_run_and_branches(&self) -> Result<(), ExactError> {
        // The violation may depend on the original's operations, so every second run keeps its seed.
        let seed = match self.runs.fetch_add(1, Relaxed) % 2 {
            0 => self.spec.seed,
            _ => crate::definitions::suite::fresh_seed(),
        };
        let job = PackedJob::of_cell(&self.spec.cell, seed, Task::Run)?;
        let dir = Scratch::new().map_err(error_at(&std::env::temp_dir()))?;
        let first_ns = self
            .spec
            .cell
            .nemesis
            .faults
            .iter()
            .map(|fault| fault.at_ns)
            .min();
        let mut save_at_ns = Some(first_ns.unwrap_or(0).saturating_sub(LEAD_NS));
        let launch = Launch::new(self.image, &job);
        let output = launch.run(|status| {
            match save_at_ns.take_if(|at_ns| status.now_ns >= Some(*at_ns)) {
                Some(_) => Order::Save(dir.path().to_owned()),
                None => self.watch(status),
            }
        })?;
        self.report(&launch, output)?;
        if let Some(snapshot) = Snapshot::latest_in(dir.path(), NEVER) {
            for seed in 1..=BRANCHES {
                let branch = Some(Branch {
                    at_ns: snapshot.at_ns + 1,
                    seed,
                });
                let launch = Launch {
                    branch,
                    from: Some(&snapshot),
                    ..launch
                };
                self.report(&launch, launch.run(|status| self.watch(status))?)?;
            }
        }
        Ok(())
    }

    /// Prints an attempt's outcome and keeps it. Fails with [`ExactError::Cancelled`] after a hit.
    fn report(&self, launch: &Launch<'_>, output: Output) -> Result<(), ExactError> {
        let result = output.result()?;
        self.reached_ns.store(0, Relaxed);
        let mut best = self.best.lock().map_err(|_| ExactError::Cancelled)?;
        if !self
            .is_over
            .fetch_or(self.capture.is_shown_by(&result), Relaxed)
        {
            let number = self.attempts.fetch_add(1, Relaxed) + 1;
            let kind = launch.branch.map_or("a new run".to_owned(), |it| {
                format!("a branch at {}", format_ns(it.at_ns))
            });
            output::eprintln(report::printable(&format!(
                "attempt {number}, {kind}: {:.160}",
                result.sentence
            )));
            *best = Some(Attempt {
                job: launch.job.clone(),
                branch: launch.branch,
                output,
            });
        }
        match self.order() {
            Order::Cancel => Err(ExactError::Cancelled),
            _ => Ok(()),
        }
    }
}
