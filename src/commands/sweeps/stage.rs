//! Copies what `verify` and a replay need of a sweep, without the paths of this host.
//!
//! Histories stay uncompressed, because they resemble each other and so compress better together.

use std::path::{Path, PathBuf};
use std::{fs, io};

use report::night::RESULT;
use report::published::{self, HISTORY};
use report::{conversation, inventory, results};
use tempfile::TempDir;

use super::check::unlisted_runs;
use super::plan::{PLAN, system_copy};
use super::stored;
use crate::base::sharing::host_paths::HostPaths;
use crate::base::sharing::runs::{Changes, copy_files};
use crate::commands::public_copy;
use crate::commands::recheck::Problem;
use crate::strategies::sweep::record::{CaseRun, Status, Sweep};
use crate::strategies::sweep::store::SWEEP;

/// The directories with the user's system, for ordinary runs and for controls.
const SHARED: [&str; 2] = ["cluster", "control"];

pub(super) struct Staged {
    pub sweep: Sweep,
    /// The content of the archive.
    pub evidence: TempDir,
    pub changes: Changes,
    /// The problems of the original that the copy does not show.
    pub problems: Vec<Problem>,
}

/// Writes the record of the sweep in `dir` to `out`, and its runs to a temporary directory.
pub(super) fn stage(dir: &Path, sweep: &Sweep, out: &Path) -> io::Result<Staged> {
    let unpacked = stored::unpack(dir)?;
    let root = unpacked.as_ref().map_or(dir, TempDir::path);
    let runs = sweep.cases.iter().flat_map(|it| &it.runs);
    let dirs = Vec::from_iter(
        runs.clone()
            .map(|it| &*it.dir)
            .chain(SHARED)
            .map(PathBuf::from),
    );
    let paths = public_copy::host_paths(root, &dirs, None).map_err(io::Error::other)?;
    fs::create_dir_all(out)?;
    fs::write(
        out.join(SWEEP),
        paths.remove_from(&serde_json::to_vec(sweep)?),
    )?;
    let mut staged = Staged {
        sweep: crate::runner::store::read::<Sweep>(out)
            .map_err(|it| std::io::Error::other(crate::base::error::error_text(it)))?,
        evidence: TempDir::new()?,
        changes: Changes::default(),
        problems: unlisted_runs(root, sweep),
    };
    for run in runs.filter(|it| !root.join(&it.dir).is_symlink()) {
        staged
            .copy_run(root, run, &paths)
            .map_err(|error| io::Error::other(format!("{}: {error}", run.dir)))?;
    }
    Ok(staged)
}

impl Staged {
    /// A damaged run is copied as it is, so that the check of the copy reports it.
    fn copy_run(&mut self, root: &Path, run: &CaseRun, paths: &HostPaths) -> io::Result<()> {
        let from = root.join(&run.dir);
        let to = self.evidence.path().join(&run.dir);
        let mut names = Vec::from([RESULT, PLAN, HISTORY, "history.jsonl.zst"].map(PathBuf::from));
        if matches!(run.status, Status::Violated(_)) {
            names.extend(
                conversation::key_files(&from)
                    .into_iter()
                    .map(PathBuf::from),
            );
        }
        copy_files(&from, &to, names, paths, &mut self.changes)?;
        let (Ok(Some(mut result)), Ok(plan)) =
            (results::read_result(&to), fs::read_to_string(to.join(PLAN)))
        else {
            return Ok(());
        };
        let mut failure = None;
        result.plan = published::rewrite_definition_paths(&plan, |system| {
            let copied = self.copy_system(root, run, system, paths);
            copied
                .map_err(|error| failure = Some(error))
                .unwrap_or_default()
        });
        failure.map_or(Ok(()), Err)?;
        if let Some(digest) = result
            .digests
            .get_mut(PLAN)
            .filter(|it| **it == results::digest_of(plan.as_bytes()))
        {
            *digest = results::digest_of(result.plan.as_bytes());
        }
        result
            .digests
            .retain(|name, _| name == PLAN || name == HISTORY);
        result.argv.clear();
        fs::write(to.join(PLAN), &result.plan)?;
        fs::write(to.join(RESULT), serde_json::to_vec(&result)?)
    }

    /// Copies a user's system once, and returns its path from a run. An archive has no links.
    fn copy_system(
        &mut self,
        root: &Path,
        run: &CaseRun,
        system: &str,
        paths: &HostPaths,
    ) -> io::Result<String> {
        let source = system_copy(root, &run.dir, system);
        let Some((parent, name)) = source
            .as_ref()
            .and_then(|it| it.parent().zip(it.file_name()))
        else {
            return Err(io::Error::other(format!(
                "its copy of the system ./{system} is missing"
            )));
        };
        let shared = SHARED[usize::from(run.is_control)];
        let to = self.evidence.path().join(shared);
        if !to.join(name).exists() {
            let names = inventory::files_below(&parent.join(name))?;
            let names = names.iter().map(|it| Path::new(name).join(it));
            copy_files(parent, &to, names.collect(), paths, &mut self.changes)?;
        }
        Ok(format!("../../{shared}/{}", name.display()))
    }
}
