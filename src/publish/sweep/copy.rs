//! Copies what `verify` and a replay need of a sweep, without the paths of this host.
//!
//! Histories stay uncompressed, because they resemble each other and so compress better together.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use records::night::RESULT;
use records::result::{Exit, PLAN};
use records::{inventory, results};
use report::conversation;
use report::published::{self, HISTORY};

use super::plan::system_copy;
use super::{LONE_SHARD, is_partial};
use crate::publish::evidence::Evidence;
use crate::publish::publisher::{Copier, Publishable};
use crate::strategies::pages::write_pages;
use crate::strategies::sweep::record::{CaseRun, Status, Sweep};
use crate::strategies::sweep::store::{self, SWEEP};
use crate::strategies::sweep::text::runs::Runs;
use support::error::Failure;
use support::sharing::runs::copy_files;

impl Publishable for Sweep {
    fn check_publishable(&self) -> Result<(), Failure> {
        if is_partial(self) {
            return Err(Failure::usage(anyhow!(LONE_SHARD)));
        }
        if self.cases.iter().all(|it| it.runs.is_empty()) {
            let why = anyhow!("it has no runs: sweep again, or leave it out");
            return Err(Failure::new(Exit::Nothing, why));
        }
        Ok(())
    }

    fn has_new_findings(&self) -> bool {
        self.exit() == Exit::Violation
    }

    fn write_record(&mut self, dir: &Path) -> anyhow::Result<Option<String>> {
        fs::write(dir.join(SWEEP), serde_json::to_vec(self)?)?;
        Ok(None)
    }

    fn copy_runs(&self, copier: &mut Copier<'_>) -> anyhow::Result<()> {
        let from = copier.from;
        let runs = self.cases.iter().flat_map(|it| &it.runs);
        for run in runs.filter(|it| !from.join(&it.dir).is_symlink()) {
            copy_run(copier, run).context(run.dir.clone())?;
        }
        Ok(())
    }

    fn write_pages(&self, evidence: &Evidence) -> anyhow::Result<()> {
        let pages = store::pages(self, Runs::Archived(evidence.root()));
        Ok(write_pages(&evidence.dir, pages)?)
    }
}

/// A damaged run is copied as it is, so that the check of the copy reports it.
fn copy_run(copier: &mut Copier<'_>, run: &CaseRun) -> anyhow::Result<()> {
    let from = copier.from.join(&run.dir);
    let to = copier.to.join(&run.dir);
    let mut names = Vec::from([RESULT, PLAN, HISTORY, "history.jsonl.zst"].map(PathBuf::from));
    if matches!(run.status, Status::Violated(_)) {
        names.extend(
            conversation::key_files(&from)
                .into_iter()
                .map(PathBuf::from),
        );
    }
    copy_files(&from, &to, names, copier.filter, copier.changes)?;
    let (Ok(Some(mut result)), Ok(plan)) =
        (results::read_result(&to), fs::read_to_string(to.join(PLAN)))
    else {
        return Ok(());
    };
    let mut failure = None;
    result.plan = published::rewrite_definition_paths(&plan, |system| {
        let copied = copy_system(copier, run, system);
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
    Ok(fs::write(to.join(RESULT), serde_json::to_vec(&result)?)?)
}

/// Copies a user's system once, and returns its path from a run. An archive has no links.
fn copy_system(copier: &mut Copier<'_>, run: &CaseRun, system: &str) -> anyhow::Result<String> {
    let source = system_copy(copier.from, &copier.from.join(&run.dir), system).unwrap_or_default();
    let missing = || format!("its copy of the system ./{system} is missing");
    let parent = source.parent().with_context(missing)?;
    let name = source.file_name().with_context(missing)?;
    let shared = if run.is_control { "control" } else { "cluster" };
    let to = copier.to.join(shared);
    if !to.join(name).exists() {
        let names = inventory::files_below(&source)?;
        let names = names.iter().map(|it| Path::new(name).join(it));
        copy_files(parent, &to, names.collect(), copier.filter, copier.changes)?;
    }
    Ok(format!("../../{shared}/{}", name.display()))
}
