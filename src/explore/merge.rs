//! Merges the shards of a search into a new directory. It changes no shard.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use report::night::Shard;
use report::results::short_id;

use super::record::Search;
use super::runner::KEPT;
use super::store::{self, Store};

pub enum MergeError {
    /// The inputs are not the shards of one search.
    Mixed(String),
    Files(String),
}

/// Merges the searches in these directories, or those with `run_id`, into one below `results`.
pub fn merge(
    dirs: &[PathBuf],
    results: &Path,
    run_id: Option<&str>,
) -> Result<(PathBuf, Search), MergeError> {
    let (mut parts, mut missing) = (BTreeMap::new(), Vec::new());
    for dir in dirs {
        match store::read(dir) {
            Ok(part)
                if part.is_merged || (run_id.is_some() && part.run_id.as_deref() != run_id) => {}
            Ok(part) => {
                // A shard that was resumed may be present in several states.
                let earlier = parts.get(&part.id);
                if earlier.is_none_or(|(_, other): &(_, Search)| other.spent_ms < part.spent_ms) {
                    parts.insert(part.id.clone(), (dir, part));
                }
            }
            Err(why) => missing.push(format!("unreadable: {why}")),
        }
    }
    let mut parts = Vec::from_iter(parts.into_values());
    parts.sort_by_key(|(_, part)| (part.shard, part.started));
    let Some((first_dir, first)) = parts.first() else {
        missing.insert(0, "no shard of a search was found".to_owned());
        return Err(MergeError::Files(missing.join("; ")));
    };
    let identity = |one: &Search| (one.settings.clone(), one.run_id.clone(), shard_count(one));
    if let Some((dir, _)) = parts
        .iter()
        .find(|(_, one)| identity(one) != identity(first))
    {
        return Err(MergeError::Mixed(format!(
            "{} and {} differ in system, version, options, run id or number of shards: merge them \
             separately, or select one search with `--run-id`",
            first_dir.display(),
            dir.display()
        )));
    }
    missing.extend(missing_shards(&parts, shard_count(first)));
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
        ..first.clone()
    };
    for (_, part) in &parts {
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
    let store =
        Store::create(results, &merged).map_err(|error| MergeError::Files(error.to_string()))?;
    for (dir, _) in &parts {
        copy_tree(&dir.join(KEPT), &store.dir.join(KEPT))
            .map_err(|error| MergeError::Files(format!("{}: {error}", dir.display())))?;
    }
    Ok((store.dir, merged))
}

fn shard_count(search: &Search) -> usize {
    search.shard.map_or(1, Shard::count)
}

/// Describes each shard that has no complete search.
fn missing_shards(parts: &[(&PathBuf, Search)], count: usize) -> Vec<String> {
    let describe = |index: usize| {
        let searches = parts.iter().map(|(_, part)| part);
        let own = searches.filter(|part| part.shard.is_none_or(|shard| shard.has(index)));
        let state = match own.map(|part| part.is_complete).max() {
            Some(true) => return None,
            Some(false) => "unfinished",
            None => "missing",
        };
        Some(format!("shard {}/{count} is {state}", index + 1))
    };
    (0..count).filter_map(describe).collect()
}

/// Adds the trials and findings of a shard under new numbers.
fn add_shard(merged: &mut Search, shard: Search) {
    let numbers = merged.trials.iter().map(|trial| trial.number);
    let offset = numbers.max().unwrap_or(0);
    merged.spent_ms += shard.spent_ms;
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

/// Copies the directories and regular files below `from`, if it exists. Links are not followed.
pub fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(from).is_ok_and(|found| found.is_dir()) {
        return Ok(());
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        match entry.file_type()?.is_file() {
            true => drop(fs::copy(entry.path(), copy)?),
            false => copy_tree(&entry.path(), &copy)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use report::result::Exit;

    use super::*;
    use crate::explore::findings::tests::{add_trial, minimize};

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
        Store::create(results, &search).unwrap().dir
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
        let all = store::find(&[results.to_owned()]);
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
        fs::write(damaged.join("trials.jsonl"), "{\n").unwrap();
        assert_eq!(with(damaged), Some(Exit::Harness));
        assert_eq!(with(store_shard(results, "2/3", |_| {})), None);
    }
}
