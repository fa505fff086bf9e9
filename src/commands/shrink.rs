//! `schism shrink`: minimizes the plan of a failing run and reports how often it reproduces the
//! violation.

use std::path::PathBuf;
use std::time::Duration;

use records::result::Exit;
use records::results::short_id;

use super::prepare::{SuiteSelection, run_suite};
use super::violating_plan::ViolatingPlan;
use super::{CommandResult, usage_error};
use crate::commands::cli::ShrinkArgs;
use crate::definitions::suite::Cell;
use crate::runner::progress::Progress;
use crate::runner::repetition::{Sample, Times, repeat};
use crate::runner::{AtDeadline, Parallelism, Runner};
use crate::strategies::batch::Options;
use crate::strategies::power::violation_time_ms;
use crate::strategies::shrink::{Reproduction, describe_size, minimize};
use support::error::Failure;
use support::interrupt::{self, Interrupt};
use support::{cleanup, output};

/// A candidate plan gets this many times the runs that the original plan needed to reproduce the
/// violation. An equally frequent violation is then missed one time in twenty (e⁻³).
const TRIES: u32 = 3;
/// The file name of the minimized plan, in the directory of the original run.
const SMALLEST: &str = "smallest.toml";

/// Minimizes the plan of a run while it still reproduces the same violation.
pub async fn shrink(args: ShrinkArgs) -> Exit {
    match params::parse_duration(&args.within) {
        Ok(within) => {
            shrink_with_time_limit(args, Duration::from_nanos(within), &interrupt::listen())
                .await
                .unwrap_or_else(std::convert::identity)
        }
        Err(error) => usage_error(format_args!("--within: {error}")),
    }
}

/// Minimizes the plan of a run within a time limit, and stores the result with the run.
pub(super) async fn shrink_with_time_limit(
    args: ShrinkArgs,
    within: Duration,
    interrupt: &Interrupt,
) -> CommandResult {
    let wanted = SuiteSelection {
        machines: args.machines.as_deref(),
        ..SuiteSelection::default()
    };
    let plan = ViolatingPlan::load(&args.run, &wanted, args.custom, "shrunk", interrupt).await?;
    let cell = plan.cell;
    let suite = plan.suite;
    let fingerprint = plan.fingerprint;
    output::eprintln(format_args!(
        "{fingerprint} in a plan of {}",
        describe_size(&cell)
    ));
    let mut candidates = Candidates {
        // The last quarter is for measuring the reproduction rate.
        runner: Runner::new(Parallelism::Fixed(1), Some(within / 4 * 3), interrupt),
        fingerprint,
        dir: args.results.join(format!(".shrink-{}", short_id())),
        tries: u32::MAX,
    };
    let (violation_ns, runs) = match candidates.try_plan("original plan", &cell).await {
        (Reproduction::Reproduced(after), runs) => (after, runs),
        (_, runs) => {
            let runs = report::plural(runs as u64, "run");
            output::error(format_args!("the violation was not reproduced in {runs}"));
            return Err(interrupt.borrow().unwrap_or(Exit::Inconclusive));
        }
    };
    candidates.tries = runs * TRIES;
    let was = describe_size(&cell);
    let smallest = minimize(cell, violation_ns, &[], async |what: &str, cell: &Cell| {
        candidates.try_plan(what, cell).await.0
    });
    let smallest = smallest.await;
    let now = describe_size(&smallest);
    let left = args.run.join(SMALLEST);
    let written = std::fs::write(&left, smallest.to_toml(smallest.seed.unwrap_or(0), &[]));
    let options = Options {
        jobs: args.jobs,
        repeat: args.repeat,
        deadline: Some(within.saturating_sub(candidates.runner.elapsed())),
        ..Options::without_follow_up(args.results)
    };
    drop(candidates);
    let about = "the smallest plan that reproduces a violation";
    let suite = suite.with_other_cells(suite.name.clone(), about, vec![smallest]);
    let ended = run_suite(&suite, &options, interrupt, Progress::new(), None).await?;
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
        Exit::Interrupted | Exit::Terminated => Err(ended.exit),
        // Violations are the goal here.
        _ => Ok(Exit::Passed),
    }
}

/// Runs candidate plans, one run at a time.
struct Candidates {
    runner: Runner,
    fingerprint: String,
    dir: PathBuf,
    /// The maximum number of runs per plan.
    tries: u32,
}

impl Candidates {
    /// Runs a plan until it reproduces the violation. Also returns the number of runs.
    async fn try_plan(&self, what: &str, cell: &Cell) -> (Reproduction, u32) {
        let mut after_ns = cell.times.time_limit;
        let run = async || {
            let dir = std::path::absolute(&self.dir)
                .ok()
                .filter(|_| !self.runner.has_cancelled(AtDeadline::Cancel))?;
            let result = self
                .runner
                .run(self.runner.spec(cell, dir, AtDeadline::Cancel))
                .await;
            let result = result.map_err(|error| Failure::from(error).print()).ok()?;
            let mut sample = Sample::NotShown;
            if result
                .violated()
                .any(|it| policy::covers(&self.fingerprint, it))
            {
                after_ns =
                    violation_time_ms(&self.dir, &result).map_or(after_ns, |ms| ms * params::MS);
                sample = Sample::Shown;
            }
            cleanup::remove_dir(&self.dir).unwrap_or_else(output::warning);
            Some(sample)
        };
        let at_most = self.tries;
        let rate = repeat(Times::UntilShown { at_most }, run).await;
        let runs = report::plural(rate.runs.into(), "run");
        let (tried, message) = match rate.hits {
            1.. => (
                Reproduction::Reproduced(after_ns),
                format!("reproduced after {}", params::format_ns(after_ns)),
            ),
            0 if rate.runs == self.tries => (
                Reproduction::NotReproduced,
                format!("not reproduced in {runs}"),
            ),
            0 => (
                Reproduction::Stopped,
                "out of time or interrupted".to_owned(),
            ),
        };
        output::eprintln(format_args!("{what}: {message}"));
        (tried, rate.runs)
    }
}
