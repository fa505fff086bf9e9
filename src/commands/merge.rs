//! `schism merge`: merges results from shards and retries into one suite run, search or sweep.

use std::path::PathBuf;

use report::night::identity::Identity;
use report::night::merge;
use report::regressions::ImpactTrends;
use report::result::Exit;

use super::{harness_error, usage_error};
use crate::base::error::Failure;
use crate::base::output;
use crate::commands::cli::MergeArgs;
use crate::runner::progress;
use crate::runner::store::{self, Head, Record};
use crate::strategies::explore::{self, record::Search};
use crate::strategies::summary::{self, GithubErrors};
use crate::strategies::sweep::{self, record::Sweep};

/// Merges suite runs, writes the summary, and returns the exit code that a single run would have
/// had.
pub fn merge(args: &MergeArgs) -> Exit {
    let run_id = args.run_id.as_deref();
    let is_selected = |id: &Option<String>| run_id.is_none() || id.as_deref() == run_id;
    let searches = find::<Search>(args, |it| is_selected(&it.run_id));
    let mut suite_runs = merge::find(&args.dirs);
    suite_runs.retain(|dir| is_selected(&Identity::read(dir).run_id));
    // A whole sweep may lie beside other results, as that with which a search opens.
    let is_alone = searches.is_empty() && suite_runs.is_empty();
    let sweeps = find::<Sweep>(args, |it| {
        is_selected(&it.run_id) && (is_alone || it.shard.is_some())
    });
    let kinds = [
        (&searches, "search"),
        (&sweeps, "sweep"),
        (&suite_runs, "suite run"),
    ];
    let kinds = Vec::from_iter(
        kinds
            .iter()
            .filter_map(|(dirs, noun)| Some(format!("{} is a {noun}", dirs.first()?.display()))),
    );
    let merged = if kinds.len() > 1 {
        return usage_error(kinds.join(" and ") + ": merge them separately");
    } else if searches.is_empty() && sweeps.is_empty() {
        return merge_suite_runs(args);
    } else if let Some(missing) = args.dirs.iter().find(|dir| !dir.is_dir()) {
        return harness_error(format_args!("{}: no such directory", missing.display()));
    } else if sweeps.is_empty() {
        explore::merge::merge(&searches, &args.results, run_id)
            .map(|(dir, it)| explore::publish::conclude(&dir, &it))
    } else {
        sweep::merge::merge(&sweeps, &args.results, run_id)
            .map(|(dir, it)| super::sweep::conclude(&dir, &it))
    };
    merged.unwrap_or_else(Failure::print)
}

/// The selected records among the inputs, and the damaged ones, whose run id is unknown.
fn find<R: Record>(args: &MergeArgs, is_selected: impl Fn(Head) -> bool) -> Vec<PathBuf> {
    let mut dirs = store::find::<R>(&args.dirs);
    dirs.retain(|dir| store::read_own_file::<R>(dir).map_or(true, |it| is_selected(it.head())));
    dirs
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
