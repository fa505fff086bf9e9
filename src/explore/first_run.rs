//! A short run without faults before the trials. It shows a mistake in the system's definition at
//! once, and what the system offers: a leader, and fencing tokens.

use std::path::Path;

use history::clock::Clock;
use report::result::{Exit, Outcome};
use tokio::sync::watch;

use super::runner::{Observation, Runner};
use super::space::{Space, WorkloadChoice, set_param};
use crate::interrupt::Interrupt;
use crate::progress::display_path;
use crate::shrink::settings::WORKLOAD_PARAMS;
use crate::suite::Cell;

const SECOND: u64 = 1_000_000_000;
/// The run goes on until this many operations have succeeded.
const MIN_OK: u64 = 10;

impl WorkloadChoice {
    /// Switches to the setting for locks without fencing tokens, unless the user has chosen one.
    fn do_without_tokens(&mut self, pinned: &[String]) {
        if let Some((name, value)) = self.declaration().without_tokens
            && !pinned.contains(&format!("{WORKLOAD_PARAMS}.{name}"))
        {
            set_param(&mut self.fixed, WORKLOAD_PARAMS, name, value);
        }
    }

    fn needs_tokens(&self, space: &Space) -> bool {
        let cell = space.resolve(self.fixed.clone());
        cell.is_ok_and(|cell| {
            cell.workload
                .vault(&cell.workload_params)
                .is_some_and(|it| it.fencing)
        })
    }
}

fn first_cell(space: &Space) -> Result<Cell, String> {
    let mut all = space.workloads.iter();
    let with_locks = all.find(|it| it.declaration().without_tokens.is_some());
    let chosen = with_locks.unwrap_or(&space.workloads[0]);
    let mut choice = WorkloadChoice {
        workload: chosen.workload,
        fixed: chosen.fixed.clone(),
    };
    choice.do_without_tokens(&space.pinned);
    let nodes = space.nodes[(space.nodes.len() - 1) / 2];
    choice
        .fixed
        .insert("nodes".to_owned(), (nodes as i64).into());
    let mut cell = space.resolve(choice.fixed)?;
    cell.prepare_for_dense_plan();
    (cell.times.time_limit, cell.checks.min_ok) = (SECOND, MIN_OK);
    Ok(cell)
}

/// Runs the system, and narrows the space to what it offers. Returns the run, and a sentence for
/// each thing that the search must leave out.
///
/// # Errors
/// The exit code and the reason, if no trial could reach a verdict.
pub async fn calibrate(
    space: &mut Space,
    dir: &Path,
    interrupt: &Interrupt,
) -> Result<(Observation, Vec<String>), (Exit, String)> {
    let cell = first_cell(space).map_err(|why| (Exit::Usage, why))?;
    let (stop, cancel) = watch::channel(false);
    let runner = Runner {
        dir: dir.to_owned(),
        cancel,
        clock: Clock::start(),
    };
    let mut interrupt = interrupt.clone();
    let stop_at_signal = async {
        stop.send_replace(interrupt.wait_for(Option::is_some).await.is_ok());
        std::future::pending().await
    };
    let run = tokio::select! {
        run = runner.run(&cell) => run.map_err(|why| (Exit::Harness, why))?,
        never = stop_at_signal => never,
    };
    let is_idle = !run.has_success && !cell.function_names().is_empty() && !cell.is_observed();
    let failure = match run.trial.outcome {
        Outcome::HarnessFailed => Some((Exit::Harness, "failed")),
        Outcome::Inconclusive if is_idle => {
            Some((Exit::Inconclusive, "had no successful operation"))
        }
        _ => None,
    };
    if let Some((exit, what)) = failure {
        let kept = runner
            .keep(&run, "first-run")
            .map(|run| dir.join(run).join("report.html"));
        let see = kept.map_or(String::new(), |path| {
            format!("\nsee {}", display_path(&path))
        });
        let (name, why) = (cell.workload.name(), &run.trial.sentence);
        let details = String::from_iter(run.failure_details.iter().map(|it| format!("\n    {it}")));
        return Err((
            exit,
            format!("a first run of `{name}` without faults {what}. {why}{details}{see}"),
        ));
    }
    space.has_leader = run.trial.had_leader || cell.is_observed();
    let mut left_out = Vec::new();
    // The grants of an observed application are numbered, and its writes are checked by those numbers.
    if run.lacks_tokens && !cell.is_observed() {
        left_out.push("stale writes, because the locks have no fencing tokens".to_owned());
        for mut choice in std::mem::take(&mut space.workloads) {
            choice.do_without_tokens(&space.pinned);
            match choice.needs_tokens(space) {
                true => left_out.push(format!(
                    "the workload {}, which needs them",
                    choice.workload.name()
                )),
                false => space.workloads.push(choice),
            }
        }
    }
    Ok((run, left_out))
}
