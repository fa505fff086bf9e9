//! `schism merge`: merges results from shards and retries into one suite run.

use report::night::merge;
use report::result::Exit;

use crate::cli::MergeArgs;
use crate::summary::{self, GithubErrors};
use crate::{output, progress};

/// Merges suite runs, writes the summary, and returns the exit code that a single run would have
/// had.
pub fn merge(args: &MergeArgs) -> Exit {
    let (dir, night) = match merge::merge_run(&args.dirs, &args.results, args.run_id.as_deref()) {
        Ok(merged) => merged,
        Err(error) => {
            output::error(&error);
            return match error {
                merge::MergeError::Suites(_) => Exit::Usage,
                // Cells without results must be run again.
                merge::MergeError::NoNight(_) | merge::MergeError::Files(_) => Exit::Harness,
            };
        }
    };
    let exit = night.exit();
    summary::write(&dir, &night, exit);
    for why in &night.skipped {
        output::error(format_args!("unreadable: {why}"));
    }
    if !night.skipped.is_empty() {
        output::eprintln(
            "hint: a damaged result may have been a violation. Restore it, or judge its run with \
             `schism check` and move the shard away; then merge into a new directory",
        );
    }
    if let Some(github) = GithubErrors::if_in_github_actions() {
        night
            .runs
            .iter()
            .for_each(|run| github.report_run(&run.result));
        github.report_absent_cells(&night);
    }
    progress::print_suite_results(&dir, &night, exit);
    exit
}
