//! Merges the shards of a search into a new directory. It changes no shard.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use records::results::short_id;

use super::observation::KEPT;
use super::record::Search;
use super::store::RunLog;
use crate::runner::shards::Shards;
use crate::runner::store::{self, copy_tree};
use support::error::Failure;

/// Merges the searches in these directories, or those with `run_id`, into one below `results`.
pub fn merge(
    dirs: &[PathBuf],
    results: &Path,
    run_id: Option<&str>,
) -> Result<(PathBuf, Search), Failure> {
    let Shards::<Search> { found, missing } = Shards::read(dirs, run_id)?;
    let mut merged = Search {
        id: short_id(),
        shard: None,
        spent_ms: 0,
        is_complete: missing.is_empty(),
        is_merged: true,
        known: None,
        missing,
        findings: Vec::new(),
        findings_opened: 0,
        trials: Vec::new(),
        ..found[0].1.clone()
    };
    for (_, part) in &found {
        merged.add_milestones(&part.milestones);
        merged.functions.extend(part.functions.clone());
        add_shard(&mut merged, part.clone());
    }
    for number in merged.remove_explained_findings(&[]) {
        if let Some(trial) = merged.trial(number).cloned() {
            merged.assign_violations(&trial);
        }
    }
    merged.trials.sort_by_key(|trial| trial.at_ms);
    let mut seen = BTreeSet::new();
    for trial in &mut merged.trials {
        trial.behaviours.retain(|&one| seen.insert(one));
    }
    let dir = store::create(results, &merged)?;
    RunLog::write(&dir, &merged)?;
    for (shard, _) in &found {
        copy_tree(&shard.join(KEPT), &dir.join(KEPT)).context(shard.display().to_string())?;
    }
    Ok((dir, merged))
}

/// Adds the trials and findings of a shard under new numbers.
fn add_shard(merged: &mut Search, shard: Search) {
    let numbers = merged.trials.iter().map(|trial| trial.number);
    let offset = numbers.max().unwrap_or(0);
    merged.spent_ms += shard.spent_ms;
    merged.refused_faults.extend(shard.refused_faults);
    for why in shard.left_out {
        if !merged.left_out.contains(&why) {
            merged.left_out.push(why);
        }
    }
    for mut trial in shard.trials {
        trial.number += offset;
        trial.repeats = trial.repeats.map(|number| number + offset);
        merged.trials.push(trial);
    }
    for mut finding in shard.findings {
        finding.origin += offset;
        finding.trials.iter_mut().for_each(|trial| *trial += offset);
        let mut findings = merged.findings.iter_mut();
        if let Some(same) = findings.find(|other| other.is_same_as(&finding)) {
            same.absorb(finding);
            continue;
        }
        merged.findings_opened += 1;
        finding.renumber(merged.findings_opened);
        merged.findings.push(finding);
    }
}

#[cfg(test)]
mod tests {
    use records::result::Exit;

    use super::*;
    use crate::strategies::explore::findings::tests::{add_trial, minimize};

    fn store_shard(results: &Path, shard: &str, fill: impl Fn(&mut Search)) -> PathBuf {
        let mut search = Search {
            id: short_id(),
            shard: shard.parse().ok(),
            is_complete: true,
            ..Search::default()
        };
        search.settings.system = "db".to_owned();
        add_trial(&mut search, &[], &[]);
        fill(&mut search);
        let dir = store::create(results, &search).unwrap();
        RunLog::write(&dir, &search).unwrap();
        dir
    }

    #[test]
    fn shards_that_found_the_same_bug_give_one_finding() {
        let results = tempfile::tempdir().unwrap();
        let results = results.path();
        let minimized = |search: &mut Search| {
            add_trial(search, &["kill", "cut"], &["gap/a"]);
            minimize(search, 1, &["kill"]);
        };
        let dirs = [
            store_shard(results, "1/3", minimized),
            store_shard(results, "2/3", minimized),
            store_shard(results, "3/3", |search| {
                add_trial(search, &["kill"], &["gap/a"]);
                add_trial(search, &["cut"], &["crash/a"]);
            }),
        ];
        let (_, merged) = merge(&dirs, results, None).ok().unwrap();
        let trials = merged.findings.iter().map(|one| one.trials.clone());
        assert_eq!(Vec::from_iter(trials), [vec![2, 4, 6], vec![7]]);
        // The result of a merge is not another shard.
        let all = store::find::<Search>(&[results.to_owned()]);
        assert_eq!(merge(&all, results, None).ok().unwrap().1.trials.len(), 7);
    }

    #[test]
    fn a_missing_unfinished_or_damaged_shard_prevents_a_pass() {
        let results = tempfile::tempdir().unwrap();
        let results = results.path();
        let exit = |dirs: &[PathBuf]| merge(dirs, results, None).ok().map(|all| all.1.verdict().0);
        let first = store_shard(results, "1/2", |_| {});
        let with = |second: PathBuf| exit(&[first.clone(), second]);
        assert_eq!(
            with(store_shard(results, "2/2", |_| {})),
            Some(Exit::Passed)
        );
        assert_eq!(with(first.clone()), Some(Exit::Harness));
        let unfinished = store_shard(results, "2/2", |search| search.is_complete = false);
        assert_eq!(with(unfinished), Some(Exit::Harness));
        let damaged = store_shard(results, "2/2", |_| {});
        std::fs::write(damaged.join("trials.jsonl"), "{\n").unwrap();
        assert_eq!(with(damaged), Some(Exit::Harness));
        assert_eq!(with(store_shard(results, "2/3", |_| {})), None);
    }
}
