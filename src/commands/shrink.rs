//! `schism shrink`: minimizes the plan of a failing run and reports how often it reproduces the
//! violation.

use std::path::PathBuf;

use history::clock::Clock;
use report::result::Exit;
use report::results::short_id;

use super::prepare::{SuiteSelection, run_suite};
use super::usage_error;
use super::violating_plan::ViolatingPlan;
use crate::batch::{self, Options};
use crate::cleanup;
use crate::cli::ShrinkArgs;
use crate::events::{Events, SuiteOutcome};
use crate::interrupt::Interrupt;
use crate::power::violation_time_ms;
use crate::progress::Progress;
use crate::shrink::{TrialOutcome, describe_size, minimize};
use crate::suite::{Cell, Suite};
use crate::{interrupt, output};

/// A candidate plan gets this many times the runs that the original plan needed to reproduce the
/// violation. An equally frequent violation is then missed one time in twenty (e⁻³).
const TRIES: usize = 3;
/// The file name of the minimized plan, in the directory of the original run.
const SMALLEST: &str = "smallest.toml";

/// Minimizes the plan of a run while it still reproduces the same violation.
pub async fn shrink(args: ShrinkArgs) -> Exit {
    match params::parse_duration(&args.within) {
        Ok(within) => shrink_with_time_limit(args, within, &interrupt::listen()).await,
        Err(error) => usage_error(format_args!("--within: {error}")),
    }
}

/// Minimizes the plan of a run within `within` nanoseconds, and stores the result with the run.
pub(super) async fn shrink_with_time_limit(
    args: ShrinkArgs,
    within: u64,
    interrupt: &Interrupt,
) -> Exit {
    let wanted = SuiteSelection {
        machines: args.machines.as_deref(),
        ..SuiteSelection::default()
    };
    let loaded = ViolatingPlan::load(&args.run, &wanted, args.custom, "shrunk", interrupt);
    let ViolatingPlan {
        suite,
        cell,
        fingerprint,
    } = match loaded.await {
        Ok(plan) => plan,
        Err(exit) => return exit,
    };
    output::eprintln(format_args!(
        "{fingerprint} in a plan of {}",
        describe_size(&cell)
    ));
    let mut trial = TrialRunner {
        suite,
        fingerprint,
        interrupt: interrupt.clone(),
        clock: Clock::start(),
        // The last quarter is for measuring the reproduction rate.
        until: within / 4 * 3,
        dir: args.results.join(format!(".shrink-{}", short_id())),
        tries: usize::MAX,
    };
    let (violation_ns, runs) = match trial.try_plan("original plan", &cell).await {
        (TrialOutcome::Reproduced(after), runs) => (after, runs),
        (_, runs) => {
            let runs = report::plural(runs as u64, "run");
            output::error(format_args!("the violation was not reproduced in {runs}"));
            return (*trial.interrupt.borrow()).unwrap_or(Exit::Inconclusive);
        }
    };
    trial.tries = runs * TRIES;
    let was = describe_size(&cell);
    let smallest = minimize(cell, violation_ns, &[], async |what: &str, cell: &Cell| {
        trial.try_plan(what, cell).await.0
    });
    let smallest = smallest.await;
    let now = describe_size(&smallest);
    let left = args.run.join(SMALLEST);
    let written = std::fs::write(&left, smallest.to_toml(smallest.seed.unwrap_or(0), &[]));
    let options = Options {
        jobs: args.jobs,
        repeat: args.repeat,
        deadline: Some(within.saturating_sub(trial.clock.now())),
        ..Options::without_follow_up(args.results)
    };
    let suite = trial.single_cell_suite(&smallest);
    let ended = match run_suite(&suite, &options, &trial.interrupt, Progress::new(), None).await {
        Ok(ended) => ended,
        Err(exit) => return exit,
    };
    if ended.night.runs.is_empty() {
        output::error(
            "no time left to measure the reproduction rate: raise --within (--follow-up for `schism run`)",
        );
    }
    output::line(format_args!("smallest plan: {now} (originally {was})"));
    match written {
        Ok(()) => output::line(left.display()),
        Err(error) => output::error(format_args!("{}: {error}", left.display())),
    }
    match ended.exit {
        Exit::Interrupted | Exit::Terminated => ended.exit,
        // Violations are the goal here.
        _ => Exit::Passed,
    }
}

/// Runs candidate plans, one run at a time.
struct TrialRunner {
    /// The original suite's settings, without cells.
    suite: Suite,
    fingerprint: String,
    interrupt: Interrupt,
    clock: Clock,
    /// The deadline on `clock`, in nanoseconds.
    until: u64,
    dir: PathBuf,
    /// The maximum number of runs per plan.
    tries: usize,
}

impl TrialRunner {
    /// Runs a plan until it reproduces the violation. Also returns the number of runs.
    async fn try_plan(&mut self, what: &str, cell: &Cell) -> (TrialOutcome, usize) {
        let mut runs = 0;
        let tried = loop {
            if runs == self.tries {
                break TrialOutcome::NotReproduced;
            }
            let left = self.until.saturating_sub(self.clock.now());
            if left == 0 || self.interrupt.borrow().is_some() {
                break TrialOutcome::Stopped;
            }
            runs += 1;
            if let Some(after) = self.run_trial(cell, left).await {
                break TrialOutcome::Reproduced(after);
            }
        };
        let message = match tried {
            TrialOutcome::Reproduced(after) => {
                format!("reproduced after {}", params::format_ns(after))
            }
            TrialOutcome::NotReproduced => {
                format!("not reproduced in {}", report::plural(runs as u64, "run"))
            }
            TrialOutcome::Stopped => "out of time or interrupted".to_owned(),
        };
        output::eprintln(format_args!("{what}: {message}"));
        (tried, runs)
    }

    /// Runs a plan once, and returns the time of the violation in nanoseconds if it occurred.
    async fn run_trial(&self, cell: &Cell, left: u64) -> Option<u64> {
        let options = Options {
            deadline: Some(left),
            ..Options::without_follow_up(self.dir.clone())
        };
        let suite = self.single_cell_suite(cell);
        // No reporters: trial runs show no progress.
        let events = Events::default();
        let ended = batch::run(&suite, &options, self.interrupt.clone(), &events);
        let ended = ended.await.map_err(output::error).ok();
        let violation_ns = ended.and_then(|ended| self.reproduced_violation_ns(&ended));
        let violation_ns = violation_ns.map(|after| after.unwrap_or(cell.times.time_limit));
        // Trial runs take as much disk space as any other.
        cleanup::remove_dir(&self.dir).unwrap_or_else(output::warning);
        violation_ns
    }

    /// `Some` if the violation was reproduced, with its time in nanoseconds if that is known.
    fn reproduced_violation_ns(&self, outcome: &SuiteOutcome) -> Option<Option<u64>> {
        let run = outcome.night.runs.first()?;
        let mut violated = run.result.violated();
        let is_shown = violated.any(|fingerprint| policy::covers(&self.fingerprint, fingerprint));
        let after_ms = || violation_time_ms(&outcome.dir.join(&run.dir), &run.result);
        is_shown.then(|| after_ms().map(|ms| ms * 1_000_000))
    }

    fn single_cell_suite(&self, cell: &Cell) -> Suite {
        let about = "the smallest plan that reproduces a violation";
        self.suite
            .with_other_cells(self.suite.name.clone(), about, vec![cell.clone()])
    }
}
