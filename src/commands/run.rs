//! `schism run`: runs a suite and, with `follow-up`, minimizes new violations.

use std::path::PathBuf;
use std::sync::Arc;

use chrono::Utc;
use records::result::Exit;

use super::prepare::{HINT, SuiteSelection, load_runnable_suite, run_suite, select_runnable_cells};
use super::shrink::shrink_with_time_limit;
use super::{CommandResult, exact_error, parse_duration_flag, written_flags};
use crate::commands::cli::{CustomCheckerArgs, RunArgs, ShrinkArgs};
use crate::definitions::suite::Suite;
use crate::exact::runner::ExactRunner;
use crate::run::events::SuiteOutcome;
use crate::runner::progress::Progress;
use crate::strategies::batch::{self, Options};
use crate::strategies::summary::GithubErrors;
use support::interrupt::Interrupt;
use support::{interrupt, output};

/// The number of runs of the minimized plan of a new violation.
const REPEAT_SMALLEST: usize = 5;

/// Runs a suite and prints the results.
pub async fn run(mut args: RunArgs) -> CommandResult {
    args.adhoc.system_param.clone_from(&args.system_param);
    // Report the errors of both flags.
    let deadline = parse_duration_flag("--deadline", args.deadline.as_deref());
    let follow_up = parse_duration_flag("--follow-up", args.follow_up.as_deref());
    let deadline = deadline?;
    let follow_up = follow_up?;
    let interrupt = interrupt::listen();
    let mut suite = load_selected_suite(&args, &interrupt).await?;
    if args.dry_run {
        return Ok(crate::run::attach::print_dry_run(&suite, args.seed));
    }
    for cell in &mut suite.cells {
        cell.compresses_history |= args.compress_history;
    }
    let flags = [
        written_flags("repeat", Some(args.repeat).filter(|&it| it > 1)),
        written_flags("seed", args.seed),
        written_flags("backend", &args.backend.backend),
        written_flags("image", &args.backend.image),
        Vec::from_iter(args.backend.machines.as_ref().map(|_| "--machines".into())),
        Vec::from_iter(args.attach.map(|_| "--attach".into())),
        Vec::from_iter(args.exact.then(|| "--exact".into())),
    ];
    let mut options = Options {
        flags: flags.concat(),
        exact: None,
        results: args.results,
        jobs: args.jobs,
        seed: args.seed,
        keep_data: args.keep_data,
        shards: args.shards,
        repeat: args.repeat,
        deadline,
        follow_up,
    };
    if let Some(shard) = options.shards.shard
        && !(0..suite.cells.len()).any(|place| shard.has(place))
    {
        let cells = report::plural(suite.cells.len() as u64, "cell");
        output::error(format_args!(
            "shard {shard} is empty: {} has {cells}",
            suite.name
        ));
        return Err(Exit::Nothing);
    }
    if args.exact {
        let exact = ExactRunner::prepare(&suite, &interrupt).await;
        let exact = exact.map_err(|error| interrupt.borrow().unwrap_or_else(|| exact_error(error)));
        options.exact = Some(Arc::new(exact?));
    }
    let github = GithubErrors::if_in_github_actions();
    let ended = run_suite(&suite, &options, &interrupt, Progress::new(), github).await?;
    shrink_new_violations(&suite, args.backend.machines, &options, &ended, &interrupt).await;
    if ended.night.was_stopped() {
        output::eprintln("hint: the same command with `--resume` runs the remaining cells");
    } else if ended.exit == Exit::Harness {
        output::eprintln(HINT);
    }
    Ok(ended.exit)
}

/// The suite that the arguments name or describe.
async fn load_selected_suite(args: &RunArgs, interrupt: &Interrupt) -> Result<Suite, Exit> {
    let wanted = SuiteSelection {
        cells: &args.cell,
        system_params: &args.system_param,
        attach: args.attach.as_deref(),
        if_installed: Some(args.if_installed),
        is_exact: args.exact,
        ..SuiteSelection::from_backend_args(&args.backend)
    };
    if let Some(spec) = &args.spec {
        return load_runnable_suite(spec, &wanted, interrupt).await;
    }
    let system = args.adhoc.system.as_deref().unwrap_or_default();
    let suite = super::adhoc::suite_for_run(system, &args.adhoc).map_err(super::spec_error)?;
    select_runnable_cells(suite, &wanted, interrupt).await
}

/// Minimizes the plans of new violations, within the second half of `follow-up` and before the
/// suite's deadline.
async fn shrink_new_violations(
    suite: &Suite,
    machines: Option<PathBuf>,
    options: &Options,
    outcome: &SuiteOutcome,
    interrupt: &Interrupt,
) {
    let follow_up = options.follow_up.unwrap_or(suite.follow_up);
    if follow_up.is_zero() {
        return;
    }
    let new = batch::new_violations(&outcome.dir, &outcome.night.runs);
    let each = follow_up / 2 / (new.len() as u32).max(1);
    for run in new {
        let left = outcome.night.planned.deadline.map(|end| end - Utc::now());
        let within = left.map_or(each, |left| left.to_std().unwrap_or_default().min(each));
        if interrupt.borrow().is_some() || within.is_zero() {
            return;
        }
        output::line(format_args!("new violation in {}:", run.result.cell));
        let args = ShrinkArgs {
            run: outcome.dir.join(&run.dir),
            within: String::new(),
            custom: CustomCheckerArgs {
                run_custom_checkers: true,
            },
            repeat: REPEAT_SMALLEST,
            results: options.results.clone(),
            jobs: options.jobs,
            machines: machines.clone(),
        };
        // A failure has been printed, and does not change the suite's exit code.
        let _ = shrink_with_time_limit(args, within, interrupt).await;
    }
}
