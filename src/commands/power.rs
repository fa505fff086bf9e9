//! `schism power`: mutation-tests a suite against the seeded bugs of conclave.

mod search;

use report::result::Exit;

use super::prepare::{Selection, load, run_suite};
use crate::batch::Options;
use crate::cli::PowerArgs;
use crate::power::{MutationScore, MutationScores, with_mistakes};
use crate::progress::Progress;
use crate::{interrupt, output};

/// Runs the plans of a suite against planted mistakes, and says which they find.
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
    let mistaken = with_mistakes(&suite);
    if mistaken.cells.is_empty() {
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
        return search::search(mistaken, &options, within_ns, &interrupt).await;
    }
    let ended = match run_suite(&mistaken, &options, &interrupt, Progress::new(), None).await {
        Ok(ended) => ended,
        Err(exit) => return exit,
    };
    // That mistakes are found is the purpose.
    if matches!(ended.exit, Exit::Interrupted | Exit::Terminated) {
        return ended.exit;
    }
    let mut known = MutationScores::of_suite(&args.results, &suite.name);
    let learnt = known.learn(&suite, &ended);
    show(&learnt);
    if let Err(error) = known.write(&args.results, &suite.name) {
        output::error(error);
        return Exit::Harness;
    }
    Exit::Passed
}

fn show(plans: &[MutationScore]) {
    let rows = plans.iter().flat_map(|power| {
        power.mistakes.iter().map(|(mistake, tried)| {
            let after = match tried.after_ms {
                Some(ms) => format!("{}.{} s", ms / 1000, ms / 100 % 10),
                None => String::new(),
            };
            let found = format!("{} of {}", tried.found, tried.runs);
            vec![power.cell.clone(), mistake.clone(), found, after]
        })
    });
    let head = ["cell", "seeded bug", "detected", "earliest"];
    super::print_table(&head, rows);
    for power in plans {
        output::line(format_args!("{}: {}", power.cell, power.sentence()));
    }
}
