//! Selects suite runs to delete: old ones with no violations other than expected ones, which no
//! published report cites.
//!
//! Only directories two levels below the results directory are selected, and symlinks are
//! not followed. When in doubt, a suite run is kept.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use aho_corasick::AhoCorasick;
use chrono::{DateTime, TimeDelta, Utc};

use crate::regressions::{Record, rule};
use records::inventory::{files_below, has_only_generated_files, planned_runs, recorded_runs};
use records::night::identity::Identity;
use records::night::{Night, RESULT, folders, read_file};
use records::result::{Exit, Outcome, RunResult};
use records::results::{PUBLISHED, is_night, is_suite};

/// A suite run without a summary may still be running if it is younger than this.
const RUNNING_MAX: TimeDelta = TimeDelta::hours(48);

/// The suite runs below `results` that can be deleted while each suite keeps `keep` passing ones.
/// `read_other` gives the summary and the files of any other record, such as a search.
///
/// # Errors
/// If a published report cannot be read, because the runs that it cites are then unknown.
pub fn prunable(
    results: &Path,
    keep: usize,
    now: DateTime<Utc>,
    read_other: impl Fn(&Path) -> Option<(Night, &'static [&'static str])>,
) -> io::Result<Vec<PathBuf>> {
    let mut candidates = Vec::new();
    for suite in folders(results) {
        if !is_suite(&suite) {
            continue;
        }
        let suite = results.join(suite);
        let read = |name: String| {
            if is_night(&name) {
                Some((Night::read(&suite.join(name))?, &[][..]))
            } else {
                read_other(&suite.join(name))
            }
        };
        let mut nights = Vec::from_iter(folders(&suite).into_iter().filter_map(read));
        nights.sort_by_key(|(night, _)| Reverse(night.planned.started));
        let mut passed = 0;
        let mut baselines = BTreeSet::new();
        for (night, record_files) in nights {
            let dir = suite.join(&night.name);
            let runs = match record_files {
                [] => planned_runs(&dir, &night),
                _ => recorded_runs(&dir),
            };
            let Ok(record) = Record::read(&dir) else {
                continue;
            };
            let is_recent = passed < keep || record.fail_on_regression && passed < rule::NIGHTS_MAX;
            // Without its baseline, a lasting regression would become normal.
            if is_recent {
                baselines.extend(record.cited_nights().cloned());
            }
            passed +=
                usize::from(record.exit(&night) == Exit::Passed && !Identity::read(&dir).partial);
            let may_run = !dir.join("summary.json").exists()
                && now.signed_duration_since(night.planned.started) < RUNNING_MAX;
            if !(is_recent
                || record.accepted
                || baselines.contains(&night.name)
                || may_run
                || has_violation_or_unreadable_file(&night)
                || !has_only_generated_files(&dir, &runs, record_files))
            {
                let names = names_of(&night, runs.iter().map(|it| dir.join(it)));
                candidates.push((dir, names));
            }
        }
    }
    let names = BTreeSet::from_iter(candidates.iter().flat_map(|(_, names)| names));
    let cited = cited_in(&results.join(PUBLISHED), &Vec::from_iter(names))?;
    candidates.retain(|(_, names)| names.is_disjoint(&cited));
    Ok(candidates.into_iter().map(|(dir, _)| dir).collect())
}

fn has_violation_or_unreadable_file(night: &Night) -> bool {
    let is_violation = |outcome| matches!(outcome, Outcome::Violation | Outcome::KnownViolation);
    !night.skipped.is_empty()
        || night
            .reportable_runs()
            .any(|run| is_violation(run.result.counts_as()))
}

/// The names by which a report may cite a suite run: its own, its run ids and its digests.
fn names_of(night: &Night, runs: impl Iterator<Item = PathBuf>) -> BTreeSet<String> {
    let mut names = BTreeSet::from([night.name.clone()]);
    // The rows of a search or a sweep have its id.
    names.extend(night.runs.first().map(|row| row.result.id.clone()));
    let results =
        runs.filter_map(|dir| RunResult::from_json(&read_file(&dir.join(RESULT)).ok()??).ok());
    for result in results {
        names.extend(result.digests.into_values());
        names.insert(result.id);
    }
    names.remove("");
    names
}

/// Those of the names that a file below `dir` mentions. Each file is searched once.
fn cited_in(dir: &Path, names: &[&String]) -> io::Result<BTreeSet<String>> {
    let mut cited = BTreeSet::new();
    if !dir.try_exists()? {
        return Ok(cited);
    }
    let searcher = AhoCorasick::new(names).map_err(io::Error::other)?;
    for file in files_below(dir)? {
        let path = dir.join(file);
        if path.symlink_metadata()?.is_file() {
            for found in searcher.find_overlapping_iter(&fs::read(path)?) {
                cited.insert(names[found.pattern()].clone());
            }
        }
    }
    Ok(cited)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::fixtures;
    use records::night::SuitePlan;
    use records::results::write_result;

    #[test]
    fn violations_and_recent_cited_or_foreign_directories_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let results = dir.path().join("results");
        let now: DateTime<Utc> = "2026-12-18T12:00:00Z".parse().unwrap();
        let night = |day: u32, outcome: Outcome| {
            let name = format!("202612{day:02}T030000Z-aaaa{day}");
            let night = results.join("s").join(&name);
            fs::create_dir_all(night.join("a")).unwrap();
            let (mut run, _) = fixtures::passing_register_run();
            run.cell = "a".to_owned();
            run.outcome = outcome;
            run.id = format!("run-of-{day}");
            run.digests.clear();
            write_result(&night.join("a"), &run).unwrap();
            let planned = SuitePlan::starting_at(
                format!("2026-12-{day:02}T03:00:00Z").parse().unwrap(),
                "s",
                vec!["a".to_owned()],
            );
            planned.write(&night).unwrap();
            fs::write(night.join("summary.json"), "{}").unwrap();
            name
        };
        night(1, Outcome::Violation);
        let old = night(2, Outcome::Passed);
        let broken = night(3, Outcome::HarnessFailed);
        night(4, Outcome::KnownViolation);
        let named = night(5, Outcome::Passed);
        night(6, Outcome::Passed);
        night(7, Outcome::HarnessFailed);
        night(8, Outcome::Passed);
        let own = results.join("s/notes");
        fs::create_dir_all(own.join("a")).unwrap();
        // Symlinks lead to a passing suite run outside the results directory.
        let elsewhere = dir.path().join("elsewhere");
        let moved = results.join("s").join(night(9, Outcome::Passed));
        fs::rename(moved, &elsewhere).unwrap();
        symlink(&elsewhere, results.join("s/20261101T030000Z-link")).unwrap();
        symlink(dir.path(), results.join("t")).unwrap();
        let prunable = || {
            let dirs = prunable(&results, 2, now, |_| None).unwrap();
            let relative = |dir: &PathBuf| dir.strip_prefix(results.join("s")).unwrap().to_owned();
            let mut names: Vec<PathBuf> = dirs.iter().map(relative).collect();
            names.sort();
            names
        };
        assert_eq!(prunable(), [&old, &broken, &named].map(PathBuf::from));
        fs::create_dir_all(results.join("published/x")).unwrap();
        fs::write(results.join("published/x/report.html"), "<p>run-of-5</p>").unwrap();
        assert_eq!(prunable(), [&old, &broken].map(PathBuf::from));
        fs::write(
            results.join("published/x/report.md"),
            format!("see {broken}"),
        )
        .unwrap();
        assert_eq!(prunable(), [PathBuf::from(old)]);
    }
}
