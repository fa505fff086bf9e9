//! `schism explore`: searches a system for bugs, without a suite.

mod discover;
mod opening_sweep;

use random::Seed;
use records::result::Exit;
use records::results::{short_id, wall_clock};

pub(in crate::commands) use self::discover::{control_cell, discover_workloads, probe};
use super::cli::ExploreArgs;
use super::prepare::HINT;
use super::{CommandResult, capture, exact_error, parse_time_limit, usage_error, written_flags};
use crate::strategies::explore::record::{SCHEMA, Search, Settings};
use crate::strategies::explore::scheduler::{self, Limits};
use crate::strategies::explore::space::{Selection, Space};
use crate::strategies::explore::{first_run, publish};
use crate::strategies::summary;
use crate::{exact, runner};
use privacy::arguments::encrypt_settings;
use support::error::Failure;
use support::{interrupt, output};

/// Runs or resumes a search, and prints its findings.
pub async fn explore(args: ExploreArgs) -> CommandResult {
    let within = parse_time_limit("--within", &args.within)?;
    if let Some(within) = &args.capture {
        parse_time_limit("--capture", within)?;
        exact::host::check_prerequisites().map_err(exact_error)?;
    }
    let interrupt = interrupt::listen();
    let (mut space, left_out) = discover::discover(&args).await?;
    let mut other_scenarios = discover::choose_scenarios(&args, &mut space)?;
    if let Some(exit) = *interrupt.borrow() {
        return Err(exit);
    }
    let new = new_search(&args, &space, left_out);
    let (mut search, dir, _lock) = args
        .shards
        .open(&args.results, &new)
        .map_err(Failure::print)?;
    if search.id != new.id {
        search.set_control(new.control);
        search.set_known(space.base.checks.known.clone());
    }
    let selection = Selection {
        workload: args.workload,
        skip_workload: args.skip_workload,
        fault: args.fault,
        skip_fault: args.skip_fault,
        scenario: args.scenario,
    };
    let calibrated = first_run::calibrate(&mut space, &selection, &dir, &interrupt).await;
    let (first_run, left_out) = calibrated.map_err(|failure| {
        interrupt.borrow().unwrap_or_else(|| {
            let exit = failure.print();
            if !space.base.is_observed() {
                output::eprintln("hint: `schism client-test` tries each function of a client");
            }
            exit
        })
    })?;
    let removed = space.remove_inapplicable_scenarios();
    if let Some((name, why)) = removed.iter().find(|it| selection.scenario.contains(&it.0)) {
        return Err(usage_error(format_args!(
            "the scenario `{name}` does not apply: {why}"
        )));
    }
    other_scenarios.extend(removed);
    search.describe_space(&space, left_out, other_scenarios);
    let swept = opening_sweep::run(&space, &mut search, &dir, &selection, within, &interrupt).await;
    let limits = Limits {
        within,
        jobs: args.jobs.map(usize::from),
        fail_fast: args.fail_fast,
    };
    let result = scheduler::run(&space, &mut search, &dir, &limits, first_run, &interrupt).await;
    let mut exit = publish::conclude(&dir, &search);
    if let Some(within) = &args.capture {
        capture::capture_findings(&search, &dir, within, &args.results, &interrupt).await;
    }
    if let Err(error) = swept.and(result) {
        exit = Exit::worst([exit, Failure::from(error).print()]);
        output::eprintln(HINT);
    }
    let exit = runner::exit_code(exit, &interrupt);
    Ok(summary::conclude(&dir, &search, exit))
}

fn new_search(args: &ExploreArgs, space: &Space, left_out: Vec<String>) -> Search {
    let system = &space.base.system;
    let options = [
        written_flags("system-param", encrypt_settings(system, &args.system_param)),
        written_flags("workload-param", &args.workload_param),
        written_flags("checker-param", &args.checker_param),
        written_flags("nodes", &args.nodes),
        written_flags("workload", &args.workload),
        written_flags("skip-workload", &args.skip_workload),
        written_flags("fault", &args.fault),
        written_flags("skip-fault", &args.skip_fault),
        written_flags("scenario", &args.scenario),
        written_flags("start-within", &args.start_within),
        written_flags("backend", &args.backend.backend),
        written_flags("image", &args.backend.image),
        written_flags("seed", args.seed),
        written_flags("attach", args.attach.iter().map(|it| it.display())),
        written_flags("known", args.known.iter().map(|it| it.display())),
    ];
    Search {
        schema: SCHEMA,
        id: short_id(),
        settings: Settings {
            system: system.name().to_owned(),
            installed: space.version.clone(),
            definition: system.folder().digest(),
            options: options.concat(),
        },
        run_id: args.shards.run_id.clone(),
        shard: args.shards.shard,
        seed: args.seed.unwrap_or_else(|| Seed::fresh().number()),
        started: wall_clock(),
        left_out,
        refused_faults: space.refused_faults.iter().cloned().collect(),
        control: encrypt_settings(system, &args.control),
        system_dir: system.directory().map(|dir| dir.display().to_string()),
        ..Search::default()
    }
}
