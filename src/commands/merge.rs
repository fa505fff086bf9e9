//! `schism merge`: merges results from shards and retries into one suite run or search.

use std::path::PathBuf;

use report::night::identity::Identity;
use report::night::merge;
use report::regressions::ImpactTrends;
use report::result::Exit;

use super::{harness_error, usage_error};
use crate::cli::MergeArgs;
use crate::explore::{self, store};
use crate::summary::{self, GithubErrors};
use crate::{output, progress};

/// Merges suite runs, writes the summary, and returns the exit code that a single run would have
/// had.
pub fn merge(args: &MergeArgs) -> Exit {
    let run_id = args.run_id.as_deref();
    let is_selected = |id: Option<String>| run_id.is_none() || id.as_deref() == run_id;
    let mut searches = store::find(&args.dirs);
    // The run id of a damaged search is unknown.
    searches.retain(|dir| store::read_head(dir).map_or(true, |search| is_selected(search.run_id)));
    let mut suite_runs = merge::find(&args.dirs).into_iter();
    match suite_runs.find(|dir| is_selected(Identity::read(dir).run_id)) {
        _ if searches.is_empty() => merge_suite_runs(args),
        None => merge_searches(&searches, args),
        Some(suite_run) => usage_error(format_args!(
            "{} is a search and {} is a suite run: merge them separately",
            searches[0].display(),
            suite_run.display()
        )),
    }
}

fn merge_searches(dirs: &[PathBuf], args: &MergeArgs) -> Exit {
    if let Some(missing) = args.dirs.iter().find(|dir| !dir.is_dir()) {
        return harness_error(format_args!("{}: no such directory", missing.display()));
    }
    match explore::merge::merge(dirs, &args.results, args.run_id.as_deref()) {
        Ok((dir, search)) => explore::publish::conclude(&dir, &search),
        Err(explore::merge::MergeError::Mixed(why)) => usage_error(why),
        Err(explore::merge::MergeError::Files(why)) => harness_error(why),
    }
}

fn merge_suite_runs(args: &MergeArgs) -> Exit {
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
    let night = night.with_impact(&dir);
    let impact = ImpactTrends::until(&dir, &night);
    let record = impact.latest();
    let exit = record.exit(&night);
    summary::write(&dir, &night, &impact, exit);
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
        github.report_regressions(&record);
    }
    progress::print_suite_results(&dir, &night, &record, exit);
    exit
}
