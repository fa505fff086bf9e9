//! `schism sweep`: tries one fault at every step of a lock client's conversations.

use params::shell;
use policy::Exit;

use super::prepare::{SuiteSelection, select_runnable_cells};
use super::{CommandResult, adhoc, parse_duration_flag, spec_error};
use crate::cli::SweepArgs;
use crate::sweep::{self, Options};
use crate::{interrupt, output};

pub async fn sweep(args: SweepArgs) -> CommandResult {
    if super::load_system(&args.system)?.events().is_some() {
        return Err(super::usage_error(format_args!(
            "{} is an observed application, and a sweep needs a client with `acquire` and `release`: use `schism explore`",
            args.system
        )));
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
        flags: flags(&args),
        ttl_ns: parse_duration_flag("--ttl", args.ttl.as_deref())?,
        results: args.results,
        within: None,
        control: cells.get(1).map(|cell| (args.control, cell.clone())),
        variants: args.variant,
        scripts: args.script,
        columns: args.fault,
        jobs: args.jobs.map(usize::from),
    };
    let (dir, sweep) = sweep::run(&cells[0], &options, &interrupt).await?;
    output::line(sweep::text::for_terminal(&sweep, &dir));
    // A violation outranks an interruption, which outranks everything else.
    Ok(match sweep.exit() {
        Exit::Violation => Exit::Violation,
        exit => interrupt.borrow().unwrap_or(exit),
    })
}

/// The flags that change what is swept.
fn flags(args: &SweepArgs) -> Vec<String> {
    let lists = [
        ("system-param", &args.system_param),
        (
            "nodes",
            &Vec::from_iter(args.nodes.map(|it| it.to_string())),
        ),
        ("ttl", &Vec::from_iter(args.ttl.clone())),
        ("variant", &args.variant),
        ("script", &args.script),
        ("fault", &args.fault),
    ];
    lists
        .iter()
        .flat_map(|(flag, values)| {
            values
                .iter()
                .map(move |it| format!("--{flag} {}", shell::quote(it)))
        })
        .collect()
}
