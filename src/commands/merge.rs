//! `schism merge`: merges results from shards and retries into one suite run, search or sweep.

use records::night::identity::Identity;
use records::result::Exit;
use report::night::merge;
use report::regressions::ImpactTrends;

use super::{harness_error, usage_error};
use crate::commands::cli::MergeArgs;
use crate::runner::progress;
use crate::strategies::kinds::KINDS;
use crate::strategies::summary::{self, GithubErrors};
use support::error::Failure;
use support::output;

/// Merges the shards, writes the summary, and returns the exit code that a single run would have
/// had.
pub fn merge(args: &MergeArgs) -> Exit {
    let run_id = args.run_id.as_deref();
    let is_selected = |id: &Option<String>| run_id.is_none() || id.as_deref() == run_id;
    let mut suite_runs = merge::find(&args.dirs);
    suite_runs.retain(|dir| is_selected(&Identity::read(dir).run_id));
    let mut found = Vec::new();
    for kind in KINDS {
        let mut dirs = (kind.find)(&args.dirs);
        // A damaged record stays, because its run id is unknown.
        dirs.retain(|dir| (kind.head)(dir).is_none_or(|it| is_selected(&it.run_id)));
        found.extend((!dirs.is_empty()).then_some((kind, dirs)));
    }
    if found.len() > 1 || !suite_runs.is_empty() {
        found.retain(|(kind, dirs)| {
            let mut heads = dirs.iter().map(|dir| (kind.head)(dir));
            !kind.may_accompany || heads.any(|head| head.is_none_or(|it| it.shard.is_some()))
        });
    }
    let kinds = found.iter().map(|(kind, dirs)| (&dirs[0], kind.noun));
    let kinds = kinds.chain(suite_runs.first().map(|dir| (dir, "suite run")));
    let kinds = Vec::from_iter(kinds.map(|(dir, noun)| format!("{} is a {noun}", dir.display())));
    if kinds.len() > 1 {
        return usage_error(kinds.join(" and ") + ": merge them separately");
    }
    let Some((kind, dirs)) = found.first() else {
        return merge_suite_runs(args);
    };
    if let Some(missing) = args.dirs.iter().find(|dir| !dir.is_dir()) {
        return harness_error(format_args!("{}: no such directory", missing.display()));
    }
    (kind.merge)(dirs, &args.results, run_id).unwrap_or_else(Failure::print)
}

fn merge_suite_runs(args: &MergeArgs) -> Exit {
    let (dir, night) = match merge::merge(&args.dirs, &args.results, args.run_id.as_deref()) {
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
        github.report_end(&night, &record);
    }
    progress::print_suite_results(&dir, &night, &record, exit);
    exit
}
