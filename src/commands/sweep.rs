//! `schism sweep`: tries one fault at every step of a lock client's conversations, or of a server.

mod servers;

use systems::System;

use super::prepare::{SuiteSelection, select_runnable_cells};
use super::{
    CommandResult, adhoc, load_known, parse_duration_flag, parse_time_limit, spec_error,
    written_flags,
};
use crate::commands::cli::SweepArgs;
use crate::runner;
use crate::strategies::summary;
use crate::strategies::sweep::{self, Options};
use privacy::arguments::encrypt_settings;
use support::{interrupt, output};

pub async fn sweep(args: SweepArgs) -> CommandResult {
    if super::load_system(&args.system)?.events().is_some() {
        return Err(super::usage_error(format_args!(
            "{} is an observed application, and a sweep needs a client: use `schism explore`",
            args.system
        )));
    }
    if args.servers {
        return servers::sweep(args).await;
    }
    let mut suite = adhoc::suite_for_sweep(&args).map_err(spec_error)?;
    if !args.control.is_empty() {
        suite.cells.push(super::explore::control_cell(
            &suite.cells[0],
            &args.control,
        )?);
    }
    let interrupt = interrupt::listen();
    let cells = select_runnable_cells(suite, &SuiteSelection::default(), &interrupt)
        .await?
        .cells;
    let options = Options {
        flags: flags(&args, &cells[0].system),
        known: load_known(args.known.as_deref(), &cells[0])?,
        shards: args.shards,
        ttl: parse_duration_flag("--ttl", args.ttl.as_deref())?,
        results: args.results,
        within: args
            .within
            .map(|it| parse_time_limit("--within", &it))
            .transpose()?,
        control: cells
            .get(1)
            .map(|cell| (encrypt_settings(&cell.system, &args.control), cell.clone())),
        variants: args.variant,
        scripts: args.script,
        columns: args.fault,
        jobs: args.jobs.map(usize::from),
    };
    let swept = sweep::run(&cells[0], &options, &interrupt).await;
    let (dir, sweep) = swept.map_err(|it| runner::exit_code(it.print(), &interrupt))?;
    output::line(sweep::text::for_terminal(&sweep, &dir));
    let exit = runner::exit_code(sweep.exit(), &interrupt);
    Ok(summary::conclude(&dir, &sweep, exit))
}

/// The flags that change what is swept.
fn flags(args: &SweepArgs, system: &System) -> Vec<String> {
    let flags = [
        written_flags("system-param", encrypt_settings(system, &args.system_param)),
        written_flags("nodes", args.nodes),
        written_flags("ttl", &args.ttl),
        written_flags("variant", &args.variant),
        written_flags("script", &args.script),
        written_flags("fault", &args.fault),
    ];
    flags.concat()
}
