//! `schism sweep --servers`.

use std::path::Path;

use records::result::Exit;
use records::results::{short_id, wall_clock};
use toml::Table;

use crate::commands::adhoc::suite_for_cluster;
use crate::commands::cli::{ExploreArgs, SweepArgs};
use crate::commands::explore::{discover_workloads, probe};
use crate::commands::prepare::{SuiteSelection, assign_and_check_backends};
use crate::commands::{
    CommandResult, harness_error, load_known, parse_system_params, parse_time_limit, spec_error,
    usage_error,
};
use crate::definitions::events::measuring_settings;
use crate::definitions::suite::Suite;
use crate::run::preflight;
use crate::runner::progress::{display_path, say};
use crate::runner::store::Record;
use crate::runner::{self, Parallelism, Runner};
use crate::strategies::affects;
use crate::strategies::explore::first_run;
use crate::strategies::servers::activities::Subject;
use crate::strategies::servers::record::SweptWorkload;
use crate::strategies::servers::record::{Activity, ServerSweep};
use crate::strategies::servers::{page, scheduler};
use crate::strategies::summary;
use support::error::Failure;
use support::interrupt::{self, Interrupt};
use support::output;

/// The directory that keeps a first run that failed.
const FIRST_RUN: &str = "first-run";

pub async fn sweep(args: SweepArgs) -> CommandResult {
    let within = args
        .within
        .as_ref()
        .map(|it| parse_time_limit("--within", it))
        .transpose()?;
    let interrupt = interrupt::listen();
    let (mut subject, version) = prepare(&args).await?;
    check_activities(&args, &subject).await?;
    let system = &subject.base.system;
    let new = ServerSweep {
        schema: ServerSweep::SCHEMA,
        id: short_id(),
        system: system.name().to_owned(),
        activities: plan_activities(&args, &subject),
        options: [vec!["--servers".to_owned()], super::flags(&args, system)].concat(),
        definition: format!("{} {version}", system.folder().digest()),
        version,
        run_id: args.shards.run_id.clone(),
        shard: args.shards.shard,
        started: wall_clock(),
        known: load_known(args.known.as_deref(), &subject.base)?,
        unfinished: Some("no run has finished".to_owned()),
        ..ServerSweep::default()
    };
    let (mut sweep, dir, _lock) = args
        .shards
        .open(&args.results, &new)
        .map_err(Failure::print)?;
    sweep.known = new.known;
    say(&format!(
        "sweeping the servers of {}, results in {}",
        new.system,
        display_path(&dir)
    ));
    sweep.note_single_workload();
    if sweep.workloads.is_empty() && !sweep.predates_workloads() {
        (subject.workloads, sweep.left_out) =
            find_workloads(&args, &subject, &dir, &interrupt).await?;
        sweep.workloads.clone_from(&subject.workloads);
        sweep.activities = plan_activities(&args, &subject);
    } else {
        subject.workloads.clone_from(&sweep.workloads);
    }
    let parallelism = Parallelism::Restarting.or_fixed(
        args.jobs.map(usize::from),
        std::slice::from_ref(&subject.base),
    );
    let result = scheduler::run(
        &subject,
        &mut sweep,
        &dir,
        &Runner::new(parallelism, within, &interrupt),
    )
    .await;
    page::print(&dir, &sweep);
    let failure = result.err().map(|it| Failure::from(it).print());
    let exit = Exit::worst(failure.into_iter().chain([sweep.exit()]));
    Ok(summary::conclude(
        &dir,
        &sweep,
        runner::exit_code(exit, &interrupt),
    ))
}

/// The system with its installed version.
async fn prepare(args: &SweepArgs) -> Result<(Subject, String), Exit> {
    let mut suite = suite_for_cluster("sweep", &args.system, args.nodes, &args.system_param)
        .map_err(spec_error)?;
    assign_and_check_backends(&mut suite, &SuiteSelection::default()).await?;
    let base = suite.cells.remove(0);
    let (functions, version) = probe(&base, &base.system_params).await?;
    let params = Table::try_from(parse_system_params(
        &base.system,
        &args.system_param,
        "--system-param",
    )?)
    .map_err(usage_error)?;
    let mut settings = measuring_settings(&base.system, &functions);
    // Probe writes would go on while an activity needs the server to be quiet.
    settings.probe = None;
    settings.system_params = params;
    let mut sizes = args
        .nodes
        .map_or_else(|| base.system.node_counts(), |it| vec![it as usize]);
    sizes.sort_unstable();
    let affected = affects::of_system(&base.system).map_err(spec_error)?;
    Ok((
        Subject {
            base,
            settings,
            functions,
            affected,
            sizes,
            workloads: Vec::new(),
        },
        version,
    ))
}

/// The workloads that a search would run, beginning with the one that measures best, and a phrase for those left out.
async fn find_workloads(
    args: &SweepArgs,
    subject: &Subject,
    dir: &Path,
    interrupt: &Interrupt,
) -> Result<(Vec<SweptWorkload>, Vec<String>), Exit> {
    let search = ExploreArgs {
        system: args.system.clone(),
        nodes: Vec::from_iter(args.nodes),
        system_param: args.system_param.clone(),
        ..ExploreArgs::default()
    };
    let (mut space, mut left_out) = discover_workloads(&search).await?;
    let calibrated =
        first_run::calibrate_workloads(&mut space, &dir.join(FIRST_RUN), interrupt).await;
    // A run that was cancelled says nothing about its workload.
    if let Some(exit) = *interrupt.borrow() {
        return Err(exit);
    }
    left_out.extend(calibrated.map_err(|failure| {
        let exit = failure.print();
        output::eprintln(
            "hint: `schism client-test` tries each function of a client, and `skip-workloads` in `[ranges]` leaves a workload out",
        );
        exit
    })?);
    let measuring = subject.settings.workloads.first();
    let mut workloads = Vec::from_iter(space.workloads.iter().map(SweptWorkload::new));
    workloads.sort_by_key(|workload| Some(&workload.name) != measuring);
    Ok((workloads, left_out))
}

/// Refuses a system that has no activity, or a host that cannot inject their faults.
async fn check_activities(args: &SweepArgs, subject: &Subject) -> Result<(), Exit> {
    let activities = subject.activities();
    let cells = Vec::from_iter(activities.iter().flat_map(|it| subject.first_cell(it)));
    if cells.is_empty() {
        let why = activities[1].obstacle.as_deref().unwrap_or_default();
        return Err(usage_error(format_args!(
            "{} has nothing to sweep: {why}; see `schism docs sweep-servers`",
            args.system
        )));
    }
    if let Some(refusal) = preflight::unsupported_faults(&Suite {
        cells,
        ..Suite::default()
    })
    .await
    .first()
    {
        return Err(harness_error(refusal));
    }
    Ok(())
}

/// The activities, divided among the shards. Each shard has the first, on which the others depend.
fn plan_activities(args: &SweepArgs, subject: &Subject) -> Vec<Activity> {
    let mut activities = subject.activities();
    for (index, activity) in activities[1..]
        .iter_mut()
        .filter(|it| it.is_own())
        .enumerate()
    {
        activity.is_elsewhere = args.shards.shard.is_some_and(|it| !it.has(index));
    }
    activities
}
