//! `schism prune`: deletes old passing suite runs, and on request searches and sweeps.

use std::fs;
use std::path::Path;

use records::result::Exit;
use records::results;
use report::{plural, prune};

use super::{harness_error, usage_error};
use crate::commands::cli::PruneArgs;
use crate::runner::store;
use crate::strategies::kinds::{self, Kind};
use support::output;

/// Deletes and lists the prunable suite runs.
pub fn prune(args: &PruneArgs) -> Exit {
    if !args.results.is_dir() {
        return usage_error(format_args!(
            "{} is not a directory",
            args.results.display()
        ));
    }
    super::result_dirs::warn_unless_root(&args.results);
    let keep = usize::try_from(args.keep).unwrap_or(usize::MAX);
    let read_other = |dir: &Path| {
        // A directory that was renamed belongs to the user.
        let is_own = Kind::is_own_name(dir.file_name()?.to_str()?);
        let kind = Kind::of(dir).filter(|_| is_own && args.all_kinds && !store::is_locked(dir))?;
        Some((kinds::read(dir, |_| None).ok()?, kind.files))
    };
    let nights = match prune::prunable(&args.results, keep, results::wall_clock(), read_other) {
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
    let noun = if args.all_kinds {
        "result"
    } else {
        "suite run"
    };
    output::eprintln(format_args!("{}: {done}", plural(count, noun)));
    exit
}
