//! A short run without faults before the trials. It shows a mistake in the system's definition at
//! once, and what the system offers: a leader, fencing tokens, and links between its servers.

mod profile;
mod shared_functions;
mod short_cell;
mod syncs;

use std::path::Path;

use anyhow::anyhow;
use nemeses::{Contact, Fault, Requirement};
use records::result::{Exit, Outcome};

use self::short_cell::{SECOND, short_cell};
use super::space::{Selection, Space};
use crate::definitions::suite::{Cell, FaultEntry, default_params, set_param};
use crate::runner::progress::display_path;
use crate::runner::{AtDeadline, Parallelism, Runner};
use crate::strategies::explore::observation::{CLAIMS, Observation, Observer, SCRATCH};
use crate::strategies::workload_choice::WorkloadChoice;
use support::error::Failure;
use support::interrupt::Interrupt;

impl WorkloadChoice {
    fn needs_tokens(&self, space: &Space) -> bool {
        let cell = space.resolve(&self.fixed);
        cell.is_ok_and(|cell| {
            cell.workload
                .vault(&cell.workload_params)
                .is_some_and(|it| it.fencing)
        })
    }
}

fn first_cell(space: &Space, faults: &[FaultEntry]) -> anyhow::Result<Cell> {
    let mut all = space.workloads.iter();
    let with_locks = all.find(|it| it.declaration().without_tokens.is_some());
    short_cell(space, with_locks.unwrap_or(&space.workloads[0]), faults)
}

/// Whether the servers send each other nothing, as the replicas of an application that share a
/// database. A short delay counts the packets between them.
async fn has_independent_servers(space: &Space, observer: Observer<'_>) -> bool {
    let delay = FaultEntry::new("slow", "all-all")
        .starting_at("0s")
        .lasting("1s")
        .with_param("delay", "20ms");
    let is_on_links = |&fault: &&Fault| fault.contact(&default_params(fault)) == Contact::Packets;
    match first_cell(space, &[delay]) {
        Ok(cell) if space.faults.iter().any(is_on_links) && space.hosts.attacher.is_none() => {
            (observer.run(&cell).await).is_ok_and(|run| run.has_misplaced_fault)
        }
        _ => false,
    }
}

/// Removes the faults of host names if the cluster's DNS does not work here, as on a host with nscd.
async fn fit_name_faults(space: &mut Space, observer: Observer<'_>) -> Option<String> {
    let needs_names = |fault: &&Fault| fault.requirements().contains(&Requirement::Names);
    let mut cell = first_cell(space, &[])
        .ok()
        .filter(|_| space.faults.iter().any(needs_names))?;
    cell.system_params = systems::host_names::switched_on(&cell.system_params);
    let trial = observer.run(&cell).await.ok()?.trial;
    (trial.outcome == Outcome::HarnessFailed).then(|| {
        space.faults.retain(|fault| !needs_names(fault));
        format!(
            "the faults of host names, because a run with `by-name` failed. {}",
            trial.sentence
        )
    })
}

/// Runs the system, and narrows the space to what it offers. Returns the run, and a sentence for
/// each thing that the search must leave out.
///
/// # Errors
/// The exit code and the reason, if no trial could reach a verdict.
pub async fn calibrate(
    space: &mut Space,
    args: &Selection,
    dir: &Path,
    interrupt: &Interrupt,
) -> Result<(Observation, Vec<String>), Failure> {
    let observer = Observer {
        runner: &Runner::new(Parallelism::Fixed(1), None, interrupt),
        dir,
        is_library: space.is_library(),
        at_deadline: AtDeadline::Finish,
    };
    let narrowed = narrow_space(space, args, observer).await;
    // This fails if it holds the runs of a killed session, which are still to be recorded.
    let _ = std::fs::remove_dir(dir.join(SCRATCH));
    narrowed
}

/// Runs a cell without faults, and refuses a system in which nothing works.
async fn run_first(cell: &Cell, observer: Observer<'_>) -> Result<Observation, Failure> {
    let run = observer.run(cell).await?;
    let is_idle = !run.has_success && !cell.function_names().is_empty() && !cell.is_observed();
    let failure = match run.trial.outcome {
        Outcome::HarnessFailed => Some((Exit::Harness, "failed")),
        Outcome::Inconclusive if is_idle => {
            Some((Exit::Inconclusive, "had no successful operation"))
        }
        _ => None,
    };
    if let Some((exit, what)) = failure {
        let kept = observer
            .keep(&run, "first-run")
            .map(|run| observer.dir.join(run).join("report.html"));
        let see = kept.map_or(String::new(), |path| {
            format!("\nsee {}", display_path(&path))
        });
        let name = cell.workload.name();
        let why = &run.trial.sentence;
        let details = String::from_iter(run.failure_details.iter().map(|it| format!("\n    {it}")));
        return Err(Failure::new(
            exit,
            anyhow!("a first run of `{name}` without faults {what}. {why}{details}{see}"),
        ));
    }
    Ok(run)
}

/// Like [`calibrate`], but only for the workloads.
pub async fn calibrate_workloads(
    space: &mut Space,
    dir: &Path,
    interrupt: &Interrupt,
) -> Result<Vec<String>, Failure> {
    let observer = Observer {
        runner: &Runner::new(Parallelism::Fixed(1), None, interrupt),
        dir,
        is_library: space.is_library(),
        at_deadline: AtDeadline::Finish,
    };
    let narrowed = narrow_workloads(space, &[], observer).await;
    // These fail if a run was kept.
    let _ = std::fs::remove_dir(dir.join(SCRATCH));
    let _ = std::fs::remove_dir(dir);
    narrowed.map(|(_, left_out)| left_out)
}

/// Keeps the workloads that the client implements or the user has `named`, and fits them to locks without tokens.
async fn narrow_workloads(
    space: &mut Space,
    named: &[String],
    observer: Observer<'_>,
) -> Result<(Observation, Vec<String>), Failure> {
    let plain_cell = |space: &Space| first_cell(space, &[]).map_err(Failure::usage);
    let mut cell = plain_cell(space)?;
    let mut left_out = Vec::new();
    // The first run finds a broken definition soonest, but it needs a workload that the client has.
    let early_run = match shared_functions::confirmation(space, cell.workload) {
        None => Some(run_first(&cell, observer).await?),
        Some(_) => None,
    };
    if named.is_empty() {
        left_out.extend(shared_functions::remove_unimplemented(space, observer).await);
        cell = plain_cell(space)?;
    }
    let run = match early_run {
        Some(run) => run,
        None => run_first(&cell, observer).await?,
    };
    // The grants of an observed application are numbered, and its writes are checked by those numbers.
    if run.lacks_tokens && !cell.is_observed() {
        left_out.push("stale writes, because the locks have no fencing tokens".to_owned());
        for mut choice in std::mem::take(&mut space.workloads) {
            choice.do_without_tokens(&space.pinned);
            if choice.needs_tokens(space) {
                left_out.push(format!(
                    "the workload {}, which needs them",
                    choice.workload.name()
                ))
            } else {
                space.workloads.push(choice)
            }
        }
    }
    Ok((run, left_out))
}

async fn narrow_space(
    space: &mut Space,
    args: &Selection,
    observer: Observer<'_>,
) -> Result<(Observation, Vec<String>), Failure> {
    let (run, mut left_out) = narrow_workloads(space, &args.workload, observer).await?;
    let cell = first_cell(space, &[]).map_err(Failure::usage)?;
    space.has_leader = run.trial.had_leader || cell.is_observed();
    space.startup_ns = run.first_success_ns.unwrap_or(0) / SECOND * SECOND;
    // Servers that agree on a leader talk to each other.
    if cell.cluster.nodes > 1 && (cell.is_observed() || !run.trial.had_leader) {
        space.has_independent_servers = has_independent_servers(space, observer).await;
    }
    if space.has_independent_servers {
        left_out.push("faults between servers, which send each other nothing".to_owned());
    }
    if run.signals_loss {
        // A plan that states this parameter checks `loss-notice` too.
        for choice in space.workloads.iter_mut().filter(|it| it.has_leases()) {
            set_param(&mut choice.fixed.checker_params, CLAIMS.0, CLAIMS.1);
        }
    }
    left_out.extend(syncs::fit_disk_faults(space, observer, &args.fault).await);
    left_out.extend(fit_name_faults(space, observer).await);
    left_out.extend(profile::find_functions(space, observer, &run).await);
    Ok((run, left_out))
}
