//! Decides which stored records belong together: the one that a command resumes, and the shards of a merge.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use clap::Args;
use params::encrypted;
use records::night::Shard;

use super::store::{self, Head, Record};
use support::error::{Failure, error_text};

/// The flags that every strategy has.
#[derive(Debug, Clone, Default, Args)]
pub struct ShardArgs {
    /// Run one shard, `2/3` for the second of three; `schism merge` combines shards.
    #[arg(long, value_name = "I/N")]
    pub shard: Option<Shard>,
    /// An id that all shards share, such as the CI job's; `schism merge` checks it. A search or sweep that
    /// has already run under it resumes.
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub run_id: Option<String>,
    /// Continue the latest results with the same settings, and keep their finished runs.
    #[arg(long)]
    pub resume: bool,
}

impl Head {
    fn has_settings_of(&self, other: &Head) -> bool {
        self.subject == other.subject
            && encrypted::agree(&self.options.join("\n"), &other.options.join("\n"))
            && encrypted::agree(&self.inputs, &other.inputs)
    }

    fn shard_count(&self) -> usize {
        self.shard.map_or(1, Shard::count)
    }
}

impl ShardArgs {
    /// The directory in `parent` that is continued in place of `new`.
    pub fn find_earlier(
        &self,
        noun: &str,
        parent: &Path,
        new: &Head,
        read_head: impl Fn(&Path) -> Option<Head>,
    ) -> Result<Option<PathBuf>, Failure> {
        let dirs = records::night::folders(parent)
            .into_iter()
            .map(|it| parent.join(it));
        let latest = dirs
            .filter_map(|dir| Some((read_head(&dir)?, dir)))
            .filter(|(old, _)| {
                !old.is_merged && old.run_id == self.run_id && old.shard == self.shard
            })
            .max_by_key(|(old, _)| (old.has_settings_of(new), old.started));
        match latest {
            Some((old, dir)) if old.has_settings_of(new) => Ok(Some(dir.canonicalize()?)),
            Some((old, dir)) => {
                let why = match store::shown_options(&old.options) {
                    same if same == store::shown_options(&new.options) => {
                        "its files, cells, versions or withheld values have changed".to_owned()
                    }
                    none if none.is_empty() => "it has no options".to_owned(),
                    options => format!("its options are `{options}`"),
                };
                let how = match self.run_id {
                    Some(_) => "with another `--run-id`",
                    None => "without `--resume`",
                };
                let dir = dir.display();
                Err(Failure::usage(anyhow!(
                    "{dir} cannot be resumed: {why}. Use its settings, or start a new {noun} {how}"
                )))
            }
            None if self.resume => Err(Failure::usage(anyhow!(
                "{} has no {noun} to resume: check `--results`, `--shard` and `--run-id`, or leave out `--resume`",
                parent.display()
            ))),
            None => Ok(None),
        }
    }

    /// The record that `--resume` or `--run-id` continues, or else `new`, with its directory and its lock.
    pub fn open<R: Record>(&self, results: &Path, new: &R) -> Result<(R, PathBuf, File), Failure> {
        let resumes = self.resume || self.run_id.is_some();
        let read_head = |dir: &Path| {
            Some(
                resumes
                    .then(|| store::read_own_file::<R>(dir))?
                    .ok()?
                    .head(),
            )
        };
        let dir = match self.find_earlier(
            R::NOUN,
            &store::parent(results, new),
            &new.head(),
            read_head,
        )? {
            Some(dir) => dir,
            None => store::create(results, new)?,
        };
        let lock = store::lock(&dir).map_err(Failure::usage)?;
        Ok((store::read(&dir)?, dir, lock))
    }
}

/// The inputs of a merge.
pub struct Shards<R> {
    /// At least one, in the order of their numbers.
    pub found: Vec<(PathBuf, R)>,
    /// Describes each shard that is missing, unfinished or unreadable.
    pub missing: Vec<String>,
}

impl<R: Record> Shards<R> {
    /// Reads the records in these directories, or those with `run_id`. An earlier merge is no shard.
    pub fn read(dirs: &[PathBuf], run_id: Option<&str>) -> Result<Shards<R>, Failure> {
        let mut found = Vec::new();
        let mut missing = Vec::new();
        for dir in dirs {
            match store::read::<R>(dir) {
                Ok(record) => found.push((record.head(), dir.clone(), record)),
                Err(why) => missing.push(format!("unreadable: {}", error_text(why))),
            }
        }
        found.retain(|(it, ..)| {
            !it.is_merged && (run_id.is_none() || it.run_id.as_deref() == run_id)
        });
        // Of the copies of a shard that was resumed, the latest replaces the others.
        found.sort_by_key(|(it, ..)| (it.spent_ms, it.is_complete));
        let found = BTreeMap::from_iter(
            found
                .into_iter()
                .map(|it| ((it.0.shard, it.0.started, it.0.id.clone()), it)),
        );
        let noun = R::NOUN;
        let Some((first, first_dir, _)) = found.values().next() else {
            missing.insert(0, format!("no shard of any {noun} was found"));
            return Err(anyhow!(missing.join("; ")).into());
        };
        let count = first.shard_count();
        let belongs = |it: &Head| {
            it.has_settings_of(first) && it.run_id == first.run_id && it.shard_count() == count
        };
        if let Some((_, dir, _)) = found.values().find(|it| !belongs(&it.0)) {
            return Err(Failure::usage(anyhow!(
                "{} and {} differ in system, version, options, run id or number of shards: merge them \
                 separately, or select one {noun} with `--run-id`",
                first_dir.display(),
                dir.display()
            )));
        }
        for index in 0..count {
            let own = found
                .values()
                .filter(|it| it.0.shard.is_none_or(|shard| shard.has(index)));
            let state = match own.map(|it| it.0.is_complete).max() {
                Some(true) => continue,
                Some(false) => "unfinished",
                None => "missing",
            };
            missing.push(format!("shard {}/{count} is {state}", index + 1));
        }
        let found = found.into_values().map(|it| (it.1, it.2)).collect();
        Ok(Shards { found, missing })
    }
}
