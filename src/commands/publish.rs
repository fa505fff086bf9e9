//! `schism publish`: writes a report of suite runs or single runs that others can verify and cite.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use report::night::Night;
use report::published::{
    self, ABOUT, CLAIMS, Definitions, EVIDENCE, Facts, HISTORY, Manifest, NO_RESULT, OTHER_SHARD,
    PublishedRun, RUNS, Report, SYSTEM_SOURCE,
};
use report::result::{Exit, RunResult};
use report::results::{Error, PUBLISHED, digest_of};
use report::{plural, printable};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::recheck::{Rechecked, recheck};
use crate::base::output;
use crate::base::sharing::payloads;
use crate::check::custom::Permission;
use crate::commands::cli::PublishArgs;
use crate::publish::evidence;

/// An error that prevents publishing a report.
#[derive(Debug, thiserror::Error)]
pub(super) enum PublishError {
    #[error("{}: {}", .0.display(), report::night::why_unreadable(.0))]
    Nothing(PathBuf),
    #[error("{}: schism did not write this file, or it was edited: move it away, or choose another directory with --out", .0.display())]
    Foreign(PathBuf),
    #[error("{}: {}", .0.display(), .1)]
    Unconfirmed(PathBuf, String),
    #[error(
        "{0}\nhint: a damaged result may have been a violation; restore it, or run the suite again"
    )]
    Damaged(String),
    #[error("{path}: {error}")]
    Text {
        path: String,
        error: toml::de::Error,
    },
    #[error(transparent)]
    Files(#[from] Error),
}

/// Rechecks every history, and writes the report.
pub async fn publish(args: PublishArgs) -> Exit {
    if args.dirs.iter().any(|dir| super::searches::is_search(dir)) {
        return super::searches::publish(&args).await;
    }
    if args.dirs.iter().any(|dir| super::sweeps::has_sweeps(dir)) {
        let published = super::sweeps::publish(&args).await;
        return published.unwrap_or_else(|exit| exit);
    }
    match write_report(&args).await {
        Ok(dir) => {
            output::line(dir.display());
            Exit::Passed
        }
        Err(refused) => {
            output::error(printable(&refused.to_string()));
            match refused {
                PublishError::Nothing(_) => Exit::Nothing,
                PublishError::Foreign(_) | PublishError::Text { .. } => Exit::Usage,
                PublishError::Unconfirmed(..) => Exit::Inconclusive,
                PublishError::Damaged(_) | PublishError::Files(_) => Exit::Harness,
            }
        }
    }
}

fn io_error_at(path: &Path) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_owned();
    |error| Error::Io { path, error }
}

/// Finds the runs of a published report, and takes over what it says about cells without runs.
fn runs_of_report(
    dir: &Path,
    manifest: Manifest,
    report: &mut Report,
    scratch: &Path,
) -> Result<Vec<(PathBuf, RunResult)>, PublishError> {
    let root = match manifest.is_archived() {
        true => evidence::unpack(dir, scratch)
            .map_err(io_error_at(&dir.join(EVIDENCE)))?
            .keep(),
        false => dir.to_owned(),
    };
    let runs = manifest.runs.iter().map(|id| {
        let run = root.join(RUNS).join(id);
        let missing =
            || PublishError::Damaged(format!("{}: the run {id} is missing", dir.display()));
        let result = report::results::read_result(&run)?
            .filter(|it| it.id == *id && !id.contains(['/', '.']));
        Ok((run, result.ok_or_else(missing)?))
    });
    let runs = runs.collect();
    let mut earlier = manifest.into_report();
    earlier
        .facts
        .retain(|name, _| systems::find(name).is_none());
    report.facts.extend(earlier.facts);
    report.absent.extend(earlier.absent);
    report.withheld.extend(earlier.withheld);
    runs
}

/// Finds the runs with their directories, and notes the cells that have none.
fn collect_runs(
    args: &PublishArgs,
    report: &mut Report,
    scratch: &Path,
) -> Result<Vec<(PathBuf, RunResult)>, PublishError> {
    let mut found: Vec<(PathBuf, RunResult)> = Vec::new();
    for dir in &args.dirs {
        let Some(night) = Night::read_or_run(dir) else {
            let manifest =
                Manifest::read(dir)?.ok_or_else(|| PublishError::Nothing(dir.clone()))?;
            found.extend(runs_of_report(dir, manifest, report, scratch)?);
            continue;
        };
        if !night.skipped.is_empty() {
            return Err(PublishError::Damaged(night.skipped.join("\n")));
        }
        for cell in night.planned.of_other_shards() {
            let why = report.absent.entry(cell.clone());
            why.or_insert_with(|| OTHER_SHARD.to_owned());
        }
        let absent = night.absent().into_iter();
        let absent = absent.map(|cell| (cell.to_owned(), NO_RESULT.to_owned()));
        report
            .absent
            .extend(absent.chain(night.planned.without.clone()));
        found.extend(published::runs_of(dir, night));
    }
    let mut ids = BTreeSet::new();
    found.retain(|(_, run)| ids.insert(run.id.clone()));
    // A cell that is absent from one suite run may be in another.
    let has_run = |cell: &str| found.iter().any(|(_, run)| run.cell == cell);
    report.absent.retain(|cell, _| !has_run(cell));
    // Passing runs alone do not settle a cell whose violation was withheld.
    let is_shown = |cell: &str| {
        found
            .iter()
            .any(|(_, run)| run.cell == cell && run.violated().next().is_some())
    };
    report.withheld.retain(|cell| !is_shown(cell));
    found.retain(|(_, run)| !report.withheld.contains(&run.cell));
    Ok(found)
}

/// The directory with the history to publish, for each run id. A history with payloads gets a copy
/// without them in `scratch`, and its run the digest of that copy.
fn public_histories(
    found: &mut [(PathBuf, RunResult)],
    scratch: &Path,
) -> Result<BTreeMap<String, PathBuf>, Error> {
    let mut dirs = BTreeMap::new();
    let copies = scratch.join("histories");
    for (at, (dir, run)) in found.iter_mut().enumerate() {
        // An unreadable history is reported when it is rechecked.
        let text = published::history_of(dir)
            .and_then(|it| history::read_unpacked(&it).ok())
            .unwrap_or_default();
        let Some(public) = payloads::remove(&text) else {
            dirs.insert(run.id.clone(), dir.clone());
            continue;
        };
        if let Some(digest) = run
            .digests
            .get_mut(HISTORY)
            .filter(|it| **it == digest_of(&text))
        {
            *digest = digest_of(&public);
        }
        let copy = copies.join(at.to_string());
        std::fs::create_dir_all(&copy)
            .and_then(|()| std::fs::write(copy.join(HISTORY), public))
            .map_err(io_error_at(&copy))?;
        dirs.insert(run.id.clone(), copy);
    }
    if copies.exists() {
        output::eprintln(payloads::NOTICE);
    }
    Ok(dirs)
}

async fn write_report(args: &PublishArgs) -> Result<PathBuf, PublishError> {
    let mut report = Report::default();
    let scratch = TempDir::new().map_err(io_error_at(&std::env::temp_dir()))?;
    let mut found = collect_runs(args, &mut report, scratch.path())?;
    let histories = public_histories(&mut found, scratch.path())?;
    for (_, run) in &mut found {
        let dir = &histories[&run.id];
        report::results::fill_impact(run, dir);
    }
    let Some((_, first)) = found.first() else {
        return Err(PublishError::Nothing(args.dirs[0].clone()));
    };
    let own = || Path::new("results").join(PUBLISHED).join(&first.suite);
    let out = args.out.clone().unwrap_or_else(own);
    report.about = read_toml(&out.join(ABOUT))?.unwrap_or_default();
    let mut from_sources = BTreeSet::new();
    for (dir, run) in &found {
        let name = &run.system.name;
        // A system's own file is newer than what an earlier report kept of it.
        let has_source = dir.join(SYSTEM_SOURCE).exists() && from_sources.insert(name);
        if has_source || !report.facts.contains_key(name) {
            report
                .facts
                .insert(name.clone(), read_claims_file(dir, name)?);
        }
        let mut kept =
            recheck_for_report(dir, &histories[&run.id], run, args.custom.permission()).await?;
        kept.voided = report.about.voided.get(&run.id).cloned();
        report.runs.push(kept);
    }
    if !args.disclose {
        for (cell, fingerprint) in report.withhold() {
            output::eprintln(printable(&format!(
                "withheld: {cell} shows {fingerprint}, which no finding in {CLAIMS} describes. Add one when it \
                 is public, or use --disclose for your own system"
            )));
        }
    }
    let staged = scratch.path().join("evidence");
    stage_evidence(
        &mut report,
        &found,
        &histories,
        &staged,
        args.history_max.saturating_mul(1024),
    )?;
    let archive = evidence::pack(&staged).map_err(io_error_at(&staged))?;
    if let Some(file) = report.write_with_archive(&out, &staged, &archive)? {
        return Err(PublishError::Foreign(file));
    }
    output::eprintln(plural(report.runs.len() as u64, "run"));
    Ok(out)
}

/// Copies the report's runs, and the systems that their plans need, into the directory `staged`.
fn stage_evidence(
    report: &mut Report,
    found: &[(PathBuf, RunResult)],
    histories: &BTreeMap<String, PathBuf>,
    staged: &Path,
    history_bytes_max: u64,
) -> Result<(), Error> {
    let dirs: BTreeMap<&String, &PathBuf> = found.iter().map(|(dir, run)| (&run.id, dir)).collect();
    let mut definitions = Definitions::default();
    for PublishedRun { run, doubt, .. } in &mut report.runs {
        match definitions.add(dirs[&run.id], &run.plan) {
            Ok(plan) => run.plan = plan,
            // A run that failed before it started has no copy.
            Err(_) if doubt.is_some() => {}
            Err(error) => output::eprintln(printable(&format!(
                "warning: the plan of {} will not run as published: {error}",
                run.id
            ))),
        }
    }
    std::fs::create_dir_all(staged).map_err(io_error_at(staged))?;
    for PublishedRun { run, .. } in &report.runs {
        let dir = &histories[&run.id];
        if let Some(history) = published::history_of(dir) {
            evidence::compress_history(&history, &staged.join(RUNS).join(&run.id))
                .map_err(io_error_at(&history))?;
        }
        published::keep(dir, run, staged, history_bytes_max)?;
    }
    definitions.write(staged)?;
    let files = definitions.files()?;
    if !files.is_empty() {
        output::eprintln(printable(&format!(
            "the report includes these files of your systems; check that they hold no credentials:\n  {}",
            files.join("\n  ")
        )));
    }
    Ok(())
}

/// Rechecks a run with the current checkers. If that fails, or no longer finds the recorded
/// violation, the run keeps its stored result and is marked as doubtful.
async fn recheck_for_report(
    dir: &Path,
    history_dir: &Path,
    run: &RunResult,
    permission: Permission,
) -> Result<PublishedRun, PublishError> {
    let doubt = match recheck(history_dir, run, permission).await {
        Ok(Rechecked { unconfirmed, .. }) if !unconfirmed.is_empty() => {
            return Err(PublishError::Unconfirmed(
                dir.to_owned(),
                unconfirmed.join("; "),
            ));
        }
        Ok(Rechecked { kept, .. })
            if run.violated().next().is_none() || kept.run.violated().next().is_some() =>
        {
            return Ok(kept);
        }
        Ok(Rechecked { kept, .. }) => published::differences(run, &kept.run.properties).join("; "),
        Err(error) => error.to_string(),
    };
    Ok(PublishedRun {
        doubt: Some(doubt),
        ..PublishedRun::new(run.clone())
    })
}

/// Reads the `claims.toml` of a system. For a custom system, uses the newer of the original file
/// and the run's copy, so that findings added after the run are included.
fn read_claims_file(run: &Path, system: &str) -> Result<Facts, PublishError> {
    let source = std::fs::read_to_string(run.join(SYSTEM_SOURCE))
        .ok()
        .map(PathBuf::from);
    if let Some(built_in) = systems::find(system).filter(|_| source.is_none()) {
        let text = built_in.folder().text(CLAIMS).unwrap_or_default();
        return parse_toml(&format!("systems/{system}/{CLAIMS}"), &text);
    }
    // The results may have moved to another checkout since the run.
    let source = source
        .filter(|dir| dir.is_dir())
        .unwrap_or_else(|| system.into());
    let files = [run.join(system), source].map(|dir| dir.join(CLAIMS));
    let newest = files
        .iter()
        .max_by_key(|file| file.metadata().and_then(|file| file.modified()).ok());
    Ok(read_toml(newest.unwrap_or(&files[0]))?.unwrap_or_default())
}

/// Reads a TOML file; `None` if there is none.
pub(super) fn read_toml<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, PublishError> {
    let name = path.display().to_string();
    match std::fs::read_to_string(path) {
        Ok(text) => parse_toml(&name, &text).map(Some),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(PublishError::Files(Error::Io {
            path: path.to_owned(),
            error,
        })),
    }
}

fn parse_toml<T: DeserializeOwned>(path: &str, text: &str) -> Result<T, PublishError> {
    toml::from_str(text).map_err(|error| PublishError::Text {
        path: path.to_owned(),
        error,
    })
}
