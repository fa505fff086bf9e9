//! The directory of a search.
//!
//! ```text
//! results/explore-<system>/search-<UTC time>-<id>/
//!     search.json      the settings and the findings; replaced after every run
//!     trials.jsonl     one line for each trial
//!     runs/<name>/     the runs that are kept as evidence
//!     index.html, summary.md, findings.toml
//! ```

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use anyhow::Context as _;

use super::record::{SCHEMA, Search, Trial};
use crate::runner::store::{Head, Record};

pub const SEARCH: &str = "search.json";
const TRIALS: &str = "trials.jsonl";

impl Record for Search {
    const COMMAND: &str = "explore";
    const NOUN: &str = "search";
    const FILES: &[&str] = &[SEARCH, TRIALS];
    const SCHEMA: u32 = SCHEMA;

    fn head(&self) -> Head {
        Head {
            id: self.id.clone(),
            subject: self.settings.system.clone(),
            options: self.settings.options.clone(),
            inputs: format!("{} {}", self.settings.installed, self.settings.definition),
            run_id: self.run_id.clone(),
            shard: self.shard,
            started: self.started,
            spent_ms: self.spent_ms,
            is_complete: self.is_complete,
            is_merged: self.is_merged,
        }
    }

    fn complete(&mut self, dir: &Path) -> anyhow::Result<()> {
        let path = dir.join(TRIALS);
        let place = || path.display().to_string();
        if self.spent_ms == 0 && !self.is_complete && !path.exists() {
            return Ok(());
        }
        let text = fs::read(&path).with_context(place)?;
        for trial in serde_json::Deserializer::from_slice(complete_lines(&text)).into_iter() {
            let mut trial: Trial = trial.with_context(place)?;
            if let Some(known) = &self.known {
                trial.apply_known(known);
            }
            self.trials.push(trial.clone());
            // A session may have been killed between writing a run and its finding.
            if !self
                .findings
                .iter()
                .any(|it| it.trials.contains(&trial.number))
            {
                self.assign_violations(&trial);
            }
        }
        Ok(())
    }
}

/// The file with a line for each run.
pub struct RunLog(File);

impl RunLog {
    /// Opens or creates the file, and removes a line that a killed session left unfinished.
    pub fn open(dir: &Path) -> anyhow::Result<RunLog> {
        let path = dir.join(TRIALS);
        let file = File::options().append(true).create(true).open(&path);
        let file = file.context(path.display().to_string())?;
        file.set_len(complete_lines(&fs::read(&path)?).len() as u64)?;
        Ok(RunLog(file))
    }

    /// Writes the runs of a search into a directory that has none.
    pub fn write(dir: &Path, search: &Search) -> anyhow::Result<()> {
        let mut log = RunLog::open(dir)?;
        search.trials.iter().try_for_each(|it| log.append(it))
    }

    pub(super) fn append(&mut self, trial: &Trial) -> anyhow::Result<()> {
        let line = serde_json::to_string(trial)? + "\n";
        self.0.write_all(line.as_bytes()).context(TRIALS)
    }
}

/// The text without a last line that is only partly written.
fn complete_lines(text: &[u8]) -> &[u8] {
    let end = text.iter().rposition(|&byte| byte == b'\n');
    &text[..end.map_or(0, |at| at + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::store::{create, lock, read};
    use crate::strategies::explore::findings::tests::add_trial;

    #[test]
    fn a_killed_search_is_read_with_every_complete_trial_and_its_violation() {
        let results = tempfile::tempdir().unwrap();
        let mut search = Search::default();
        search.settings.system = "db".to_owned();
        let dir = create(results.path(), &search).unwrap();
        let _lock = lock(&dir).unwrap();
        assert!(lock(&dir).is_err());
        let mut store = RunLog::open(&dir).unwrap();
        add_trial(&mut search, &["kill"], &["gap/a"]);
        store.append(&search.trials[0]).unwrap();
        store.0.write_all(b"{\"number\":2,").unwrap();
        drop(store);
        assert_eq!(read::<Search>(&dir).unwrap().new_findings().count(), 1);
        add_trial(&mut search, &[], &[]);
        let mut store = RunLog::open(&dir).unwrap();
        store.append(&search.trials[1]).unwrap();
        assert_eq!(read::<Search>(&dir).unwrap().trials.len(), 2);
    }
}
