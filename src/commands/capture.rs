//! `schism capture`: reproduces the violation of a native run in a run that replays exactly.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use params::shell;
use records::result::Exit;

use super::prepare::{SuiteSelection, run_suite};
use super::violating_plan::ViolatingPlan;
use super::{CommandResult, exact_error, parse_time_limit};
use crate::commands::cli::{CaptureArgs, CustomCheckerArgs};
use crate::definitions::backend;
use crate::exact::capture::Capture;
use crate::exact::runner::ExactRunner;
use crate::runner::progress::Progress;
use crate::strategies::batch::Options;
use crate::strategies::explore::record::Search;
use support::interrupt::{self, Interrupt};
use support::output;

pub async fn capture(args: CaptureArgs) -> CommandResult {
    let captured = capture_run(&args, &interrupt::listen()).await?;
    output::line(format_args!("captured: {}", replay_command(&captured)));
    Ok(Exit::Passed)
}

/// Captures the smallest plan of each new finding of the search in `dir`.
pub(super) async fn capture_findings(
    search: &Search,
    dir: &Path,
    within: &str,
    results: &Path,
    interrupt: &Interrupt,
) {
    let mut lines = Vec::new();
    for finding in search.causes().iter().filter(|it| it.is_new()) {
        let run = finding.evidence.run.as_ref();
        let Some(run) = run.filter(|_| interrupt.borrow().is_none()) else {
            continue;
        };
        let args = CaptureArgs {
            run: dir.join(run),
            within: within.to_owned(),
            custom: CustomCheckerArgs {
                run_custom_checkers: true,
            },
            jobs: None,
            results: results.to_owned(),
        };
        let outcome = match capture_run(&args, interrupt).await {
            Ok(captured) => replay_command(&captured),
            Err(_) => "not captured".to_owned(),
        };
        lines.push(format!("finding {}: {outcome}", finding.number));
    }
    lines.into_iter().for_each(output::line);
}

/// Returns the directory of the exact run.
async fn capture_run(args: &CaptureArgs, interrupt: &Interrupt) -> Result<PathBuf, Exit> {
    let within = parse_time_limit("--within", &args.within)?;
    let wanted = SuiteSelection {
        backend: Some(backend::LOCAL),
        is_exact: true,
        ..SuiteSelection::default()
    };
    let plan = ViolatingPlan::load(&args.run, &wanted, args.custom, "captured", interrupt).await?;
    let about = format!("an exact run with {}", plan.fingerprint);
    let suite = (plan.suite).with_other_cells(plan.suite.name.clone(), &about, vec![plan.cell]);
    let exact = ExactRunner::prepare(&suite, interrupt).await;
    let exact = exact.map_err(|error| interrupt.borrow().unwrap_or_else(|| exact_error(error)))?;
    let capture = Capture {
        fingerprint: plan.fingerprint,
        within,
        jobs: args.jobs.map_or_else(crate::runner::cores, usize::from),
    };
    let options = Options {
        exact: Some(Arc::new(exact.capturing(capture.clone()))),
        ..Options::without_follow_up(args.results.clone())
    };
    // The violation is what was asked for, so the verdict of a suite would mislead.
    let ended = run_suite(
        &suite,
        &options,
        interrupt,
        Progress::without_summary(),
        None,
    )
    .await?;
    let mut runs = ended.night.runs.iter();
    if let Some(run) = runs.find(|run| capture.is_shown_by(&run.result)) {
        let dir = ended.dir.join(&run.dir);
        output::eprintln(format_args!(
            "report: {}",
            dir.join("report.html").display()
        ));
        return Ok(dir);
    }
    if let Some(exit) = interrupt
        .borrow()
        .or(Some(ended.exit).filter(|&exit| exit == Exit::Harness))
    {
        return Err(exit);
    }
    output::error(format_args!(
        "{} did not show within {}",
        capture.fingerprint, args.within
    ));
    output::eprintln(
        "hint: raise --within, or capture a run of the plan that `schism shrink` writes. Some races need more than one CPU",
    );
    Err(Exit::Inconclusive)
}

fn replay_command(run: &Path) -> String {
    format!("schism replay {}", shell::quote(&run.to_string_lossy()))
}
