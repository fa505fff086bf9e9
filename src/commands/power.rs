//! `schism power`: mutation-tests a suite against the seeded bugs of conclave.

mod search;

use report::result::Exit;

use super::prepare::{Selection, load, run_suite};
use crate::batch::Options;
use crate::cli::PowerArgs;
use crate::power::{MutationScore, MutationScores, with_seeded_bugs};
use crate::progress::Progress;
use crate::{interrupt, output};

/// Runs the plans of a suite against seeded bugs, and reports which bugs they detect.
pub async fn power(args: PowerArgs) -> Exit {
    let within = match args
        .within
        .as_deref()
        .map(params::parse_duration)
        .transpose()
    {
        Ok(within) => within,
        Err(error) => {
            output::error(format_args!("--within: {error}"));
            return Exit::Usage;
        }
    };
    let interrupt = interrupt::listen();
    let wanted = Selection {
        cells: &args.cell,
        ..Selection::default()
    };
    let suite = match load(&args.spec, &wanted, &interrupt).await {
        Ok(suite) => suite,
        Err(exit) => return exit,
    };
    let mutant = with_seeded_bugs(&suite);
    if mutant.cells.is_empty() {
        output::error(
            "no cells to mutation-test: a cell must not set `expect`, and conclave must support its workload",
        );
        return Exit::Nothing;
    }
    let options = Options {
        results: args.results.clone(),
        jobs: args.jobs,
        seed: args.seed,
        keep_data: false,
        shard: None,
        repeat: args.repeat,
        deadline: None,
        follow_up: Some(0),
    };
    if let Some(within_ns) = within {
        return search::search(mutant, &options, within_ns, &interrupt).await;
    }
    let ended = match run_suite(&mutant, &options, &interrupt, Progress::new(), None).await {
        Ok(ended) => ended,
        Err(exit) => return exit,
    };
    // Violations are the goal here, so only a signal changes the exit code.
    if matches!(ended.exit, Exit::Interrupted | Exit::Terminated) {
        return ended.exit;
    }
    let mut known = MutationScores::of_suite(&args.results, &suite.name);
    let scores = known.update(&suite, &ended);
    print_scores(&scores);
    if let Err(error) = known.write(&args.results, &suite.name) {
        output::error(error);
        return Exit::Harness;
    }
    Exit::Passed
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
        output::line(format_args!("{}: {}", power.cell, power.sentence()));
    }
}
