//! `schism shrink`: minimizes the plan of a failing run and reports how often it reproduces the
//! violation.

use std::path::{Path, PathBuf};

use history::clock::Clock;
use report::night::Night;
use report::result::Exit;
use report::results::short_id;

use super::prepare::{Selection, load, run_suite};
use crate::batch::{self, Options};
use crate::cli::ShrinkArgs;
use crate::events::{Events, SuiteOutcome};
use crate::interrupt::Interrupt;
use crate::power::shown_after_ms;
use crate::progress::Progress;
use crate::shrink::{TrialOutcome, size, smallest};
use crate::suite::{Cell, Suite};
use crate::{interrupt, output};

/// A plan is given up after so many runs for each that the first one took to show the violation:
/// what is as frequent as before is then missed in one of twenty cases (e⁻³).
const TRIES: usize = 3;
/// The smallest plan, in the folder of the run whose violation it shows.
const SMALLEST: &str = "smallest.toml";

/// Makes the plan of a run smaller as long as it shows the same violation.
pub async fn shrink(args: ShrinkArgs) -> Exit {
    let within = match params::parse_duration(&args.within) {
        Ok(within) => within,
        Err(error) => {
            output::error(format_args!("--within: {error}"));
            return Exit::Usage;
        }
    };
    shrink_within(args, within, &interrupt::listen()).await
}

/// The same within so many nanoseconds. The smallest plan is left with the run, too.
pub(super) async fn shrink_within(args: ShrinkArgs, within: u64, interrupt: &Interrupt) -> Exit {
    let Some((fingerprint, property)) = violation(&args.run) else {
        return Exit::Nothing;
    };
    let plan = args.run.join("plan.toml");
    let wanted = Selection {
        machines: args.machines.as_deref(),
        ..Selection::default()
    };
    let mut suite = match load(&plan, &wanted, interrupt).await {
        Ok(suite) => suite,
        Err(exit) => return exit,
    };
    suite.name = format!("{}-shrunk", suite.name);
    let Some(mut cell) = suite.cells.pop() else {
        return Exit::Nothing;
    };
    cell.custom_checkers.retain(|name, _| *name == property);
    if !cell.custom_checkers.is_empty() && !args.custom.run_custom_checkers {
        output::error(format_args!(
            "`{property}` is a custom checker: pass --run-custom-checkers to execute it"
        ));
        return Exit::Usage;
    }
    // Nothing but this violation ends a run early, or turns it red.
    let cell = Cell {
        suite: suite.name.clone(),
        asserts: vec![property],
        asserts_all: false,
        expect: None,
        known: Vec::new(),
        ..cell
    };
    output::remark(format_args!("{fingerprint} in a plan of {}", size(&cell)));
    let mut trial = Trial {
        suite,
        fingerprint,
        interrupt: interrupt.clone(),
        clock: Clock::start(),
        // The rest is for the rate.
        until: within / 4 * 3,
        dir: args.results.join(format!(".shrink-{}", short_id())),
        tries: usize::MAX,
    };
    let (shown, runs) = match trial.shows("original plan", &cell).await {
        (TrialOutcome::Shown(after), runs) => (after, runs),
        (_, runs) => {
            let runs = report::plural(runs as u64, "run");
            output::error(format_args!("the violation was not reproduced in {runs}"));
            return (*trial.interrupt.borrow()).unwrap_or(Exit::Inconclusive);
        }
    };
    trial.tries = runs * TRIES;
    let was = size(&cell);
    let smallest = smallest(cell, shown, async |what: &str, cell: &Cell| {
        trial.shows(what, cell).await.0
    });
    let smallest = smallest.await;
    let now = size(&smallest);
    let left = args.run.join(SMALLEST);
    let written = std::fs::write(&left, smallest.to_toml(smallest.seed.unwrap_or(0), &[]));
    let options = Options {
        results: args.results,
        jobs: args.jobs,
        seed: None,
        keep_data: false,
        shard: None,
        repeat: args.repeat,
        deadline: Some(within.saturating_sub(trial.clock.now())),
        follow_up: Some(0),
    };
    let suite = trial.suite_of(&smallest);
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
        // That it is still shown is the purpose.
        _ => Exit::Passed,
    }
}

/// The violation of a run, by its fingerprint, and its property. One that is not known comes first.
fn violation(dir: &Path) -> Option<(String, String)> {
    let night = Night::read_or_run(dir);
    let runs = night.as_ref().map_or(&[][..], |night| &night.runs);
    let [run] = runs else {
        output::error(format_args!(
            "{}: not the directory of a single run",
            dir.display()
        ));
        output::remark("hint: a run directory contains a `result.json` and a `plan.toml`");
        return None;
    };
    let violated = run.result.properties.iter();
    let violated = violated.filter(|property| property.is_violated());
    let first = violated.min_by_key(|property| !property.is_red());
    let found = first.and_then(|first| Some((first.fingerprint.clone()?, first.name.clone())));
    if found.is_none() {
        output::error(format_args!("{}: the run has no violation", dir.display()));
    }
    found
}

/// Tries plans, one run after the other.
struct Trial {
    /// Without cells.
    suite: Suite,
    fingerprint: String,
    interrupt: Interrupt,
    clock: Clock,
    /// When there is no time for more, in nanoseconds.
    until: u64,
    /// Where runs leave their files for a moment.
    dir: PathBuf,
    /// How often a plan is tried.
    tries: usize,
}

impl Trial {
    /// Runs a plan until it shows the violation; says how many runs that took.
    async fn shows(&mut self, what: &str, cell: &Cell) -> (TrialOutcome, usize) {
        let mut runs = 0;
        let tried = loop {
            if runs == self.tries {
                break TrialOutcome::NotShown;
            }
            let left = self.until.saturating_sub(self.clock.now());
            if left == 0 || self.interrupt.borrow().is_some() {
                break TrialOutcome::Over;
            }
            runs += 1;
            if let Some(after) = self.run(cell, left).await {
                break TrialOutcome::Shown(after);
            }
        };
        let said = match tried {
            TrialOutcome::Shown(after) => format!("reproduced after {}", params::format_ns(after)),
            TrialOutcome::NotShown => {
                format!("not reproduced in {}", report::plural(runs as u64, "run"))
            }
            TrialOutcome::Over => "out of time or interrupted".to_owned(),
        };
        output::remark(format_args!("{what}: {said}"));
        (tried, runs)
    }

    /// Runs a plan once; if it shows the violation, says after how many nanoseconds.
    async fn run(&self, cell: &Cell, left: u64) -> Option<u64> {
        let options = Options {
            results: self.dir.clone(),
            jobs: None,
            seed: None,
            keep_data: false,
            shard: None,
            repeat: 1,
            deadline: Some(left),
            follow_up: Some(0),
        };
        let suite = self.suite_of(cell);
        // Nobody looks on.
        let events = Events::default();
        let ended = batch::run(&suite, &options, self.interrupt.clone(), &events);
        let ended = ended.await.map_err(output::error).ok();
        let shown = ended.and_then(|ended| self.shown(&ended));
        let shown = shown.map(|after| after.unwrap_or(cell.time_limit));
        // What it left is as large as any run.
        let _ = std::fs::remove_dir_all(&self.dir);
        shown
    }

    /// Whether it was shown, and after how many nanoseconds if that is known.
    fn shown(&self, ended: &SuiteOutcome) -> Option<Option<u64>> {
        let run = ended.night.runs.first()?;
        let mut violated = run.result.violated();
        let is_shown = violated.any(|fingerprint| policy::covers(&self.fingerprint, fingerprint));
        let after_ms = || shown_after_ms(&ended.dir.join(&run.dir), &run.result);
        is_shown.then(|| after_ms().map(|ms| ms * 1_000_000))
    }

    fn suite_of(&self, cell: &Cell) -> Suite {
        Suite {
            identity: Default::default(),
            origins: Default::default(),
            name: self.suite.name.clone(),
            about: "the smallest plan that reproduces a violation".to_owned(),
            jobs: self.suite.jobs,
            deadline: self.suite.deadline,
            follow_up: 0,
            cells: vec![cell.clone()],
            without: Default::default(),
            warnings: Vec::new(),
        }
    }
}
