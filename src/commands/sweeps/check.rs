//! Rechecks the runs of a sweep, and compares them with its record.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use params::Params;
use report::night::folders;
use report::published::{self, RUNS};
use report::result::{Exit, RunResult};
use report::{printable, results};
use systems::System;

use super::plan::{Plan, system_copy};
use crate::base::error::error_text;
use crate::base::output;
use crate::check::custom::Permission;
use crate::commands::recheck::{Problem, read_and_recheck};
use crate::runner::cores;
use crate::strategies::sweep::record::{Case, CaseRun, Status, Sweep};
use crate::strategies::sweep::table::describe_case;

pub(super) fn mismatch(why: impl ToString) -> Problem {
    (Exit::Violation, why.to_string())
}

/// Prints the problems of the sweep or census in `dir`, and returns their exit code.
pub(super) fn print_problems(dir: &Path, problems: &[Problem]) -> Exit {
    for (_, why) in problems {
        output::line(printable(&format!("{}: {why}", dir.display())));
    }
    Exit::worst(problems.iter().map(|it| it.0).chain([Exit::Passed]))
}

/// Rechecks the listed runs below `root` on all cores. Each has at most one problem.
pub(super) async fn check_runs(root: &Path, sweep: &Sweep, permission: Permission) -> Vec<Problem> {
    let shared = Arc::new((root.to_owned(), sweep.clone()));
    let runs = sweep
        .cases
        .iter()
        .enumerate()
        .flat_map(|(case, it)| it.runs.iter().map(move |run| (case, run)));
    let tasks = runs.clone().map(|(case, run)| {
        let shared = shared.clone();
        let run = run.clone();
        tokio::spawn(async move {
            let (root, sweep) = &*shared;
            check_run(root, sweep, &sweep.cases[case], &run, permission).await
        })
    });
    let checked: Vec<_> = stream::iter(tasks).buffered(2 * cores()).collect().await;
    let mut problems = Vec::new();
    let mut seen = BTreeSet::new();
    let mut settings = BTreeMap::new();
    for ((_, run), checked) in runs.zip(checked) {
        let (exit, why) = match checked {
            _ if !seen.insert(&run.dir) => mismatch("it is listed twice"),
            Err(error) => (Exit::Harness, error.to_string()),
            Ok(Err(problem)) => problem,
            Ok(Ok(own)) => match settings
                .entry(run.is_control)
                .or_insert((&run.dir, own.clone()))
            {
                (_, first) if *first == own => continue,
                (first, _) => mismatch(format_args!(
                    "its system has other settings than in {first}"
                )),
            },
        };
        problems.push((exit, format!("{}: {why}", run.dir)));
    }
    problems
}

/// The runs below `root` that the sweep does not list. An interrupted sweep may leave some, but
/// none with a violation.
pub(super) fn unlisted_runs(root: &Path, sweep: &Sweep) -> Vec<Problem> {
    let listed = BTreeSet::from_iter(sweep.cases.iter().flat_map(|it| &it.runs).map(|it| &it.dir));
    let matters = |run: &String| {
        let result = results::read_result(&root.join(run)).ok().flatten();
        result.is_some_and(|it| sweep.unfinished.is_none() || it.violated().next().is_some())
    };
    let runs = folders(&root.join(RUNS))
        .into_iter()
        .map(|name| format!("{RUNS}/{name}"));
    let unlisted = runs.filter(|run| !listed.contains(run) && matters(run));
    unlisted
        .map(|run| mismatch(format_args!("{run}: no case lists it")))
        .collect()
}

/// Returns the system and its parameters, which only a control may change.
async fn check_run(
    root: &Path,
    sweep: &Sweep,
    case: &Case,
    run: &CaseRun,
    permission: Permission,
) -> Result<(String, Params), Problem> {
    let dir = root.join(&run.dir);
    let history = published::history_of(&dir).and_then(|path| history::read_path(&path).ok());
    let (stored, now) = match history.is_none().then(|| results::read_result(&dir)) {
        // The harness failed before it had recorded anything.
        Some(Ok(Some(it)))
            if matches!(run.status, Status::Undecided(_))
                && !it.digests.contains_key(published::HISTORY) =>
        {
            (it.clone(), it)
        }
        _ => read_and_recheck(&dir, permission).await?,
    };
    let plan = Plan::read(&dir, &stored).map_err(|error| mismatch(error_text(error)))?;
    if !plan.is_of(case, sweep) {
        return Err(mismatch(format_args!(
            "its plan is not that of its case ({})",
            describe_case(case)
        )));
    }
    let is_of_sweep = match run.is_control {
        true => !sweep.control.is_empty(),
        // A run that failed early may not know the version.
        false if matches!(run.status, Status::Undecided(_)) => stored.system.name == sweep.system,
        false => (&stored.system.name, &stored.system.version) == (&sweep.system, &sweep.version),
    };
    if !is_of_sweep {
        return Err(mismatch(
            "its system is not that of the sweep or of its control",
        ));
    }
    if let Some(history::Read { history, .. }) = &history {
        let has_its_fault =
            (history.faults().len() > usize::from(case.kills_holder())) == case.aim.is_some();
        if history.header.param_str("holder_key") != Some(&plan.workload_params.key)
            || run.status.is_pass() && !has_its_fault
        {
            return Err(mismatch(
                "its history does not have the key and the fault of its plan",
            ));
        }
    }
    compare_status(&run.status, &stored, &now).map_err(mismatch)?;
    if matches!(&run.status, Status::Violated(it) if it.documented.is_some()) {
        check_documented(root, run, &plan, &now)?;
    }
    Ok((plan.system, plan.system_params))
}

/// How the status in a sweep's record differs from that of its run.
#[derive(Debug, thiserror::Error)]
enum StatusMismatch {
    #[error("it is recorded as {recorded}, but {origin} {found}")]
    Label {
        recorded: String,
        origin: &'static str,
        found: String,
    },
    #[error("its summary differs from that of its result")]
    Summary,
}

fn compare_status(
    recorded: &Status,
    stored: &RunResult,
    now: &RunResult,
) -> Result<(), StatusMismatch> {
    // Of several violations, this selects the recorded one.
    let others = |fingerprint: &str| (fingerprint != recorded.label()).then(String::new);
    let [stored, now] = [stored, now].map(|it| Status::of(it, others));
    for (status, origin) in [(&now, "rechecking gives"), (&stored, "its result says")] {
        if status.label() != recorded.label()
            || std::mem::discriminant(status) != std::mem::discriminant(recorded)
        {
            return Err(StatusMismatch::Label {
                recorded: recorded.label().to_owned(),
                origin,
                found: status.label().to_owned(),
            });
        }
    }
    // A later release may word the recomputed summary differently.
    match (recorded, stored) {
        (Status::Violated(a), Status::Violated(b)) if a.summary != b.summary => {
            Err(StatusMismatch::Summary)
        }
        _ => Ok(()),
    }
}

/// A run may be set aside only if the system's definition documents all its violations.
fn check_documented(
    root: &Path,
    run: &CaseRun,
    plan: &Plan,
    result: &RunResult,
) -> Result<(), Problem> {
    let own = || System::load(&system_copy(root, &run.dir, &plan.system)?).ok();
    let Some(system) = systems::find(&plan.system).or_else(own) else {
        return Err((
            Exit::Inconclusive,
            format!(
                "it is set aside as documented, but the system {} cannot be loaded",
                plan.system
            ),
        ));
    };
    let faults = Vec::from_iter(result.faults.iter().map(|it| &*it.fault));
    let status = Status::of(result, |it| {
        system.documented_behaviour_with(it, &faults, &result.system.params)
    });
    match status.undocumented() {
        Some(it) => Err(mismatch(format_args!(
            "it is set aside, but the system does not document {}",
            it.fingerprint
        ))),
        None => Ok(()),
    }
}
