//! Composes a report from suite runs, single runs and earlier reports.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context as _, anyhow};
use futures_util::StreamExt;
use records::night::{Night, why_unreadable};
use records::result::{Exit, RunResult};
use records::results::{digest_of, fill_impact, read_result};
use report::published::{
    self, ABOUT, CLAIMS, Definitions, EVIDENCE, Facts, HISTORY, Manifest, NO_RESULT, OTHER_SHARD,
    PublishedRun, RUNS, Report, SYSTEM_SOURCE,
};
use report::{plural, printable};
use serde::de::DeserializeOwned;
use systems::scratch::Scratch;

use crate::publish::earlier_releases;
use crate::publish::evidence;
use crate::publish::publisher::Options;
use crate::publish::publisher::{host_paths, not_written_by_schism};
use crate::publish::recheck::{Rechecked, in_parallel, recheck, unconfirmed};
use support::error::Failure;
use support::output;
use support::sharing::logs::{self, Logs};
use support::sharing::payloads;
use support::sharing::runs::{Changes, Filter, copy_files, public_history};

/// Runs with their directories.
type Sources = Vec<(PathBuf, RunResult)>;

/// Rechecks every history, and writes the report.
pub async fn publish(dirs: &[PathBuf], options: &Options) -> Result<PathBuf, Failure> {
    let mut report = Report::default();
    let scratch = Scratch::new()?;
    let mut found = collect_runs(dirs, &mut report, scratch.path())?;
    for (dir, run) in &found {
        earlier_releases::check_harmless(dir, run)?;
    }
    let histories = public_histories(&mut found, scratch.path(), options)?;
    let (_, first) = found.first().ok_or_else(|| nothing_in(&dirs[0]))?;
    let out = options.destination(&first.suite);
    report.about = read_toml(&out.join(ABOUT))?;
    let rechecks = found.iter().map(|it| {
        let mut run = it.1.clone();
        let dir = histories[&run.id].clone();
        fill_impact(&mut run, &dir);
        recheck(dir, run, options.permission)
    });
    let mut rechecks = in_parallel(rechecks).enumerate();
    let mut from_sources = BTreeSet::new();
    while let Some((index, rechecked)) = rechecks.next().await {
        let (dir, run) = &found[index];
        let name = &run.system.name;
        // A system's own file is newer than what an earlier report kept of it.
        let has_source = dir.join(SYSTEM_SOURCE).exists() && from_sources.insert(name);
        if has_source || !report.facts.contains_key(name) {
            report
                .facts
                .insert(name.clone(), read_claims_file(dir, name)?);
        }
        let mut kept = run_to_publish(dir, rechecked?)?;
        kept.voided = report.about.voided.get(&run.id).cloned();
        report.runs.push(kept);
    }
    if !options.disclose {
        for (cell, fingerprint) in report.withhold() {
            output::eprintln(printable(&format!(
                "withheld: {cell} shows {fingerprint}, which no finding in {CLAIMS} describes. Add one when it \
                 is public, or use --disclose for your own system"
            )));
        }
    }
    let staged = scratch.path().join("evidence");
    stage_evidence(&mut report, &found, &histories, &staged, options)?;
    if let Some(file) = report.write_with_archive(&out, &staged, &evidence::pack(&staged)?)? {
        return Err(not_written_by_schism(&file));
    }
    output::eprintln(plural(report.runs.len() as u64, "run"));
    Ok(out)
}

fn nothing_in(dir: &Path) -> Failure {
    let why = anyhow!("{}: {}", dir.display(), why_unreadable(dir));
    Failure::new(Exit::Nothing, why)
}

fn damaged(why: &str) -> Failure {
    let hint = "a damaged result may have been a violation; restore it, or run the suite again";
    anyhow!("{why}\nhint: {hint}").into()
}

/// Finds the runs of a published report, and takes over what it says about cells without runs.
fn runs_of_report(dir: &Path, report: &mut Report, scratch: &Path) -> Result<Sources, Failure> {
    let manifest = Manifest::read(dir)?.ok_or_else(|| nothing_in(dir))?;
    let root = if manifest.is_archived() {
        let root = tempfile::tempdir_in(scratch)?.keep();
        evidence::unpack(dir, &root).context(dir.join(EVIDENCE).display().to_string())?;
        root
    } else {
        dir.to_owned()
    };
    let runs = manifest.runs.iter().map(|id| {
        let run = root.join(RUNS).join(id);
        let missing = || damaged(&format!("{}: the run {id} is missing", dir.display()));
        let result = read_result(&run)?.filter(|it| it.id == *id && !id.contains(['/', '.']));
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
fn collect_runs(dirs: &[PathBuf], report: &mut Report, scratch: &Path) -> Result<Sources, Failure> {
    let mut found: Sources = Vec::new();
    for dir in dirs {
        let Some(night) = Night::read_or_run(dir) else {
            found.extend(runs_of_report(dir, report, scratch)?);
            continue;
        };
        if !night.skipped.is_empty() {
            return Err(damaged(&night.skipped.join("\n")));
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

/// The directory with the history to publish, for each run id. A history with payloads or lines of logs
/// gets a copy without them in `scratch`, and its run the digest of that copy.
fn public_histories(
    found: &mut [(PathBuf, RunResult)],
    scratch: &Path,
    options: &Options,
) -> anyhow::Result<BTreeMap<String, PathBuf>> {
    let mut changes = Changes::default();
    let mut dirs = BTreeMap::new();
    let copies = scratch.join("histories");
    for (at, (dir, run)) in found.iter_mut().enumerate() {
        let mut logs = Logs::All;
        if logs::has_own_programs(run) && !options.logs {
            logs = Logs::OfBuiltInServers;
            *run = serde_json::from_slice(&logs::remove_from_json(serde_json::to_vec(run)?))?;
        }
        // An unreadable history is reported when it is rechecked.
        let text = published::history_of(dir)
            .and_then(|it| history::read_unpacked(&it).ok())
            .unwrap_or_default();
        let Some(public) = public_history(&text, logs, &mut changes) else {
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
        fs::create_dir_all(&copy)
            .and_then(|()| fs::write(copy.join(HISTORY), public))
            .context(copy.display().to_string())?;
        dirs.insert(run.id.clone(), copy);
    }
    if changes.without_payloads > 0 {
        output::eprintln(payloads::NOTICE);
    }
    Ok(dirs)
}

/// Copies the report's runs, and the systems that their plans need, into the directory `staged`.
fn stage_evidence(
    report: &mut Report,
    found: &[(PathBuf, RunResult)],
    histories: &BTreeMap<String, PathBuf>,
    staged: &Path,
    options: &Options,
) -> anyhow::Result<()> {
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
    fs::create_dir_all(staged)?;
    for PublishedRun { run, .. } in &report.runs {
        let dir = &histories[&run.id];
        if let Some(history) = published::history_of(dir) {
            evidence::compress_history(&history, &staged.join(RUNS).join(&run.id))
                .context(history.display().to_string())?;
        }
        published::keep(dir, run, staged, options.history_bytes_max)?;
        if options.logs {
            copy_logs(dirs[&run.id], &staged.join(RUNS).join(&run.id))?;
        }
    }
    definitions.write(staged)?;
    let files = definitions.files()?;
    if !files.is_empty() {
        output::eprintln(printable(&format!(
            "the report includes these files of your systems, which its plans need:\n  {}",
            files.join("\n  ")
        )));
    }
    Ok(())
}

/// Copies what the programs of a run printed.
fn copy_logs(from: &Path, to: &Path) -> anyhow::Result<()> {
    let mut names = records::inventory::generated_files(from)?;
    // Without a system's name, the logs of all programs count.
    names.retain(|name| logs::is_own_output(name, ""));
    let paths = host_paths(from, None)?;
    let logs = Logs::All;
    Ok(copy_files(
        from,
        to,
        names,
        Filter {
            paths: &paths,
            logs,
        },
        &mut Changes::default(),
    )?)
}

/// If a recheck failed, or no longer finds the recorded violation, the run keeps its stored result
/// and is marked as doubtful.
fn run_to_publish(dir: &Path, run: Rechecked) -> Result<PublishedRun, Failure> {
    if !run.unconfirmed.is_empty() {
        let why = run.unconfirmed.join("; ");
        return Err(unconfirmed(format!("{}: {why}", dir.display())));
    }
    let is_violated = |it: &RunResult| it.violated().next().is_some();
    let doubt = match run.history {
        Ok(_) if !is_violated(&run.stored) || is_violated(&run.now.run) => {
            if let Some(change) = run.changed_verdict() {
                output::warning(printable(&format!("{}: {change}", dir.display())));
            }
            return Ok(run.now);
        }
        Ok(_) => published::differences(&run.stored, &run.now.run.properties).join("; "),
        Err(why) => why.error.to_string(),
    };
    Ok(PublishedRun {
        doubt: Some(doubt),
        ..PublishedRun::new(run.stored)
    })
}

/// Reads the `claims.toml` of a system. For a custom system, uses the newer of the original file
/// and the run's copy, so that findings added after the run are included.
fn read_claims_file(run: &Path, system: &str) -> Result<Facts, Failure> {
    let source = fs::read_to_string(run.join(SYSTEM_SOURCE))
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
    read_toml(newest.unwrap_or(&files[0]))
}

/// Reads a TOML file, which need not exist.
pub(super) fn read_toml<T: DeserializeOwned + Default>(path: &Path) -> Result<T, Failure> {
    let name = path.display().to_string();
    match fs::read_to_string(path) {
        Ok(text) => parse_toml(&name, &text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(anyhow!("{name}: {error}").into()),
    }
}

fn parse_toml<T: DeserializeOwned>(path: &str, text: &str) -> Result<T, Failure> {
    toml::from_str(text).map_err(|error| Failure::usage(anyhow!("{path}: {error}")))
}
