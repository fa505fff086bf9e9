//! `schism power`: mutation-tests a suite against the seeded bugs of conclave.

mod search;

use records::result::Exit;

use super::prepare::{SuiteSelection, load_runnable_suite, run_suite};
use super::{CommandResult, harness_error, parse_duration_flag};
use crate::commands::cli::PowerArgs;
use crate::runner::progress::Progress;
use crate::strategies::batch::Options;
use crate::strategies::power::{MutationScore, MutationScores, with_seeded_bugs};
use support::{interrupt, output};

/// Runs the plans of a suite against seeded bugs, and reports which bugs they detect.
pub async fn power(args: PowerArgs) -> CommandResult {
    let within = parse_duration_flag("--within", args.within.as_deref())?;
    let interrupt = interrupt::listen();
    let wanted = SuiteSelection {
        cells: &args.cell,
        ..SuiteSelection::default()
    };
    let suite = load_runnable_suite(&args.spec, &wanted, &interrupt).await?;
    let mutant = with_seeded_bugs(&suite);
    if mutant.cells.is_empty() {
        output::error(
            "no cells to mutation-test: a cell must not set `expect`, and conclave must support its workload",
        );
        return Err(Exit::Nothing);
    }
    let options = Options {
        jobs: args.jobs,
        seed: args.seed,
        repeat: args.repeat,
        ..Options::without_follow_up(args.results.clone())
    };
    if let Some(within) = within {
        return search::run_until_all_bugs_detected(mutant, &options, within, &interrupt).await;
    }
    let ended = run_suite(&mutant, &options, &interrupt, Progress::new(), None).await?;
    // Violations are the goal here, so only a signal changes the exit code.
    if matches!(ended.exit, Exit::Interrupted | Exit::Terminated) {
        return Err(ended.exit);
    }
    let mut known = MutationScores::load_for_suite(&args.results, &suite.name);
    let scores = known.record_scores(&suite, &ended);
    print_scores(&scores);
    known
        .write(&args.results, &suite.name)
        .map_err(harness_error)?;
    Ok(Exit::Passed)
}

fn print_scores(plans: &[MutationScore]) {
    let rows = plans.iter().flat_map(|power| {
        power.mistakes.iter().map(|(bug, stats)| {
            let after = match stats.after_ms {
                Some(ms) => format!("{}.{} s", ms / 1000, ms / 100 % 10),
                None => String::new(),
            };
            let found = format!("{} of {}", stats.found, stats.runs);
            vec![power.cell.clone(), bug.clone(), found, after]
        })
    });
    let head = ["cell", "seeded bug", "detected", "earliest"];
    super::print_table(&head, rows);
    for power in plans {
        output::line(format_args!("{}: {}", power.cell, power.summary_sentence()));
    }
}
