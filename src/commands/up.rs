//! `schism up`: starts a cluster and keeps it running.

use records::result::Exit;
use records::results;
use tokio::sync::watch;

use super::adhoc;
use super::prepare::{self, HINT, SuiteSelection};
use super::{CommandResult, harness_error, usage_error};
use crate::commands::cli::UpArgs;
use crate::definitions::suite::{self, Cell};
use crate::run::events::Events;
use crate::run::preflight;
use crate::run::up::Listener;
use crate::run::{self, RunSpec};
use support::{interrupt, output};

/// Runs a cluster until a signal stops it.
pub async fn up(args: &UpArgs) -> CommandResult {
    let settle = super::parse_duration_flag("--settle", args.settle.as_deref())?;
    if settle.is_some_and(|it| it.as_millis() < 100) {
        return Err(usage_error("--settle: must be at least 100ms"));
    }
    let mut interrupt = interrupt::listen();
    let system = args.system.clone();
    let nodes = args.nodes;
    let params = args.system_param.clone();
    let with_faults = move |flag: &str, faults: &[String]| {
        adhoc::suite_with_faults("up", &system, nodes, &params, flag, faults)
    };
    let mut suite = with_faults("--allow", &args.allow).map_err(super::spec_error)?;
    // They are about the plan of a run.
    suite.warnings.retain(|_| args.allow.is_empty());
    let resolve_fault = Box::new(move |text: &str| {
        let mut suite = with_faults("fault", &[text.to_owned()])?;
        Ok(suite.cells.remove(0).nemesis.faults.remove(0))
    });
    let listener = Listener::bind(&args.dir).map_err(|error| {
        usage_error(format_args!(
            "{}: {error}; choose another directory with --dir",
            args.dir.display()
        ))
    })?;
    let mut cell = prepare_cell(suite, args).await?;
    cell.times.settle = settle.map_or(cell.recovery_bounds().start_ns, |it| it.as_nanos() as u64);
    let dir = args.dir.join(format!(
        "{}-{}",
        results::wall_clock().format("%Y%m%dT%H%M%SZ"),
        results::short_id()
    ));
    run::make_dir(&dir).map_err(harness_error)?;
    output::eprintln(format_args!(
        "starting {}; logs: {}",
        cell.system.name(),
        dir.join("nodes").display()
    ));
    let (stop, cancel) = watch::channel(false);
    tokio::spawn(async move {
        stop.send_replace(interrupt.wait_for(Option::is_some).await.is_ok());
    });
    let spec = RunSpec {
        events: Events::default().of_cell(&cell.id),
        cell,
        dir,
        seed: 0,
        keep_data: args.keep_data,
        mutation_score: None,
        cancel,
    };
    let (violations, errors) = run::keep_up(spec, listener, resolve_fault, args.publish).await;
    errors.iter().for_each(output::error);
    let exit = if errors.is_empty() {
        Exit::Passed
    } else {
        Exit::Harness
    };
    Ok(super::control::report_violations(&violations, exit))
}

async fn prepare_cell(mut suite: suite::Suite, args: &UpArgs) -> Result<Cell, Exit> {
    prepare::assign_and_check_backends(
        &mut suite,
        &SuiteSelection::from_backend_args(&args.backend),
    )
    .await?;
    for warning in &suite.warnings {
        output::eprintln(format_args!("warning: {warning}"));
    }
    // Which workloads the client supports does not matter here.
    if let Some((name, why)) = preflight::probe_systems(&suite)
        .await
        .missing
        .into_iter()
        .next()
    {
        output::error(format_args!("{name}: {why}"));
        output::eprintln(HINT);
        return Err(Exit::Usage);
    }
    suite.cells.pop().ok_or(Exit::Nothing)
}
