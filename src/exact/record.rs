//! What a run's directory stores for a replay: `exact.json`, and the job's archive.

use std::fs;
use std::path::{Path, PathBuf};

use records::result::{EXACT, RunResult};
use records::results::{digest_of, short_id};
pub(super) use report::published::HISTORY;
use serde::{Deserialize, Serialize};

use super::archive;
use super::error::{ExactError, error_at};
use super::host::{cache_dir, is_plain_name};
use super::job::PackedJob;
use super::machine::{Launch, Output};
use crate::run;
use crate::run::guest::mailbox::{Branch, RUN_DIR};
use support::cleanup;

/// The version of the record, the machine, the mailbox and the bundle.
pub const FORMAT: u32 = 1;
pub(super) const RECORD: &str = "exact.json";
pub(super) const JOB: &str = "exact-job.tar";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Record {
    pub format: u32,
    pub qemu: String,
    /// The id of the image in the cache.
    pub image: String,
    /// The SHA-256 of the job's archive, and of the history.
    pub job: String,
    pub history: String,
    pub branch: Option<Branch>,
    /// The name of the job's private archive in the cache.
    pub private: Option<String>,
    pub has_secrets: bool,
    pub nodes: Vec<String>,
}

/// The inputs of an exact run, and the history that they gave.
pub struct ExactRun {
    pub record: Record,
    pub(super) job: PackedJob,
    pub(super) history: Vec<u8>,
}

impl ExactRun {
    /// Describes a run that has just ended, and keeps its private archive in the cache.
    pub(super) fn of(
        launch: &Launch<'_>,
        output: &Output,
        qemu: &str,
        has_secrets: bool,
    ) -> Result<ExactRun, ExactError> {
        let job = launch.job.clone();
        let history = history_in(output);
        let private = (!job.private.is_empty()).then(|| short_id() + &short_id());
        if let Some(name) = &private {
            let path = cache_dir("private")?.join(name);
            fs::write(&path, &job.private).map_err(error_at(&path))?;
        }
        let record = Record {
            format: FORMAT,
            qemu: qemu.to_owned(),
            image: launch.image.id.clone(),
            job: digest_of(&job.public),
            history: digest_of(&history),
            branch: launch.branch,
            has_secrets: has_secrets || private.is_some(),
            private,
            nodes: output
                .result()?
                .nodes
                .into_iter()
                .map(|node| node.name)
                .collect(),
        };
        Ok(ExactRun {
            record,
            job,
            history,
        })
    }

    /// Reads the directory of a run, or of a suite run with one cell.
    pub fn read(dir: &Path) -> Result<ExactRun, ExactError> {
        let dir = &run_dir_in(dir)?;
        let read = |name: &str| fs::read(dir.join(name)).map_err(error_at(&dir.join(name)));
        let compressed = || zstd::decode_all(&*read(&format!("{HISTORY}.zst")).ok()?).ok();
        let history = read(HISTORY).ok().or_else(compressed).unwrap_or_default();
        ExactRun::from_files(dir, &read(RECORD)?, read(JOB)?, history)
    }

    /// Parses the record, and checks the other files against it. `place` has them.
    pub(super) fn from_files(
        place: &Path,
        record: &[u8],
        job: Vec<u8>,
        history: Vec<u8>,
    ) -> Result<ExactRun, ExactError> {
        let path = place.join(RECORD);
        let value: serde_json::Value = serde_json::from_slice(record).map_err(error_at(&path))?;
        if value["format"] != FORMAT {
            let path = path.display();
            let format = &value["format"];
            return Err(ExactError::Refused(format!(
                "{path} has format {format}, and this schism reads {FORMAT}: upgrade schism"
            )));
        }
        let record: Record = serde_json::from_value(value).map_err(error_at(&path))?;
        let hint = "restore the file from a copy of the run";
        if !record
            .private
            .iter()
            .chain([&record.image])
            .all(|it| is_plain_name(it))
        {
            return Err(ExactError::Changed(path, hint));
        }
        for (name, content, digest) in [
            (JOB, &job, &record.job),
            (HISTORY, &history, &record.history),
        ] {
            if digest_of(content) != *digest {
                return Err(ExactError::Changed(place.join(name), hint));
            }
        }
        let job = PackedJob {
            public: job,
            private: Vec::new(),
        };
        Ok(ExactRun {
            record,
            job,
            history,
        })
    }

    /// The job with its private archive, which only the user who made the run has.
    pub(super) fn complete_job(&self) -> Result<PackedJob, ExactError> {
        let mut job = self.job.clone();
        if let Some(name) = &self.record.private {
            let path = cache_dir("private")?.join(name);
            job.private = fs::read(&path).map_err(|error| {
                ExactError::Guest(format!("{}: {error}\nhint: that file has the run's secrets, so only the user who made the run can replay it", path.display()))
            })?;
        }
        Ok(job)
    }

    /// Writes the guest's files and the record to a run's directory. [`conclude`] completes it.
    pub fn store(&self, output: &Output, dir: &Path) -> Result<RunResult, ExactError> {
        let mut result = output.result()?;
        archive::unpack(&output.archive, RUN_DIR, dir).map_err(error_at(dir))?;
        // These describe the guest's copy of the system, and the run under another id.
        for name in [report::published::SYSTEM_SOURCE, "result.json"] {
            if let Err(error) = cleanup::remove_file(&dir.join(name)) {
                result.notes.push(error.to_string());
            }
        }
        let record = serde_json::to_vec_pretty(&self.record).map_err(error_at(dir))?;
        for (name, content) in [(RECORD, &record), (JOB, &self.job.public)] {
            fs::write(dir.join(name), content).map_err(error_at(&dir.join(name)))?;
        }
        result.notes.extend(
            records::inventory::record(dir)
                .err()
                .map(|error| error.to_string()),
        );
        // Branches share the guest's random numbers.
        result.id = short_id();
        result.argv = run::shown_command_line(&[&result.plan]);
        if !self.history.is_empty() {
            let about = format!("QEMU {}, image {}", self.record.qemu, self.record.image);
            result.environment.insert(EXACT.to_owned(), about);
        }
        Ok(result)
    }
}

/// Writes the reports and the result of a stored run.
pub fn conclude(dir: &Path, mut result: RunResult) -> RunResult {
    let names = [HISTORY.to_owned(), format!("{HISTORY}.zst")];
    let read = names
        .iter()
        .find_map(|name| history::read_path(&dir.join(name)).ok());
    let history = read.map(|read| read.history);
    run::write_reports(dir, &mut result, history.as_ref());
    run::store_result(dir, result)
}

/// The history that a guest returned; empty if it has none.
pub(super) fn history_in(output: &Output) -> Vec<u8> {
    match output.file(&format!("{RUN_DIR}/{HISTORY}.zst")) {
        [] => output.file(&format!("{RUN_DIR}/{HISTORY}")).to_vec(),
        compressed => zstd::decode_all(compressed).unwrap_or_default(),
    }
}

/// The directory of the exact run at or in `dir`.
pub(super) fn run_dir_in(dir: &Path) -> Result<PathBuf, ExactError> {
    if dir.join(RECORD).exists() {
        return Ok(dir.to_owned());
    }
    let runs = records::night::Night::read_or_run(dir).map(|night| night.runs);
    let why = match runs.as_deref().unwrap_or_default() {
        [] => "not the directory of a run, or a bundle".to_owned(),
        [run] if dir.join(&run.dir).join(RECORD).exists() => return Ok(dir.join(&run.dir)),
        [run] if run.result.environment.contains_key(EXACT) => format!("{RECORD} is missing"),
        [_] => "not an exact run\nhint: `schism capture` reproduces a violation in one, and `schism run plan.toml --exact` makes a new one".to_owned(),
        [run, ..] => format!("it has several runs\nhint: name one, such as {}", dir.join(&run.dir).display()),
    };
    Err(ExactError::Refused(format!("{}: {why}", dir.display())))
}
