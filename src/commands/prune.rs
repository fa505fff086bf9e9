//! `schism prune`: deletes old passing suite runs.

use std::fs;

use report::result::Exit;
use report::{plural, prune, results};

use super::{harness_error, usage_error};
use crate::base::output;
use crate::commands::cli::PruneArgs;

/// Deletes and lists the prunable suite runs.
pub fn prune(args: &PruneArgs) -> Exit {
    if !args.results.is_dir() {
        return usage_error(format_args!(
            "{} is not a directory",
            args.results.display()
        ));
    }
    let keep = usize::try_from(args.keep).unwrap_or(usize::MAX);
    let nights = match prune::prunable(&args.results, keep, results::wall_clock()) {
        Ok(nights) => nights,
        Err(error) => {
            return harness_error(format_args!(
                "published reports: {error}; nothing was removed"
            ));
        }
    };
    let mut exit = Exit::Passed;
    let mut count = 0;
    for night in &nights {
        if !args.dry_run
            && let Err(error) = fs::remove_dir_all(night)
        {
            output::error(format_args!("{}: {error}", night.display()));
            exit = Exit::Harness;
            continue;
        }
        count += 1;
        output::line(night.display());
    }
    let done = if args.dry_run {
        "would be removed"
    } else {
        "removed"
    };
    output::eprintln(format_args!("{}: {done}", plural(count, "suite run")));
    exit
}
