//! `schism publish` for sweeps. Only the copies are rechecked, since those are what readers get.

use std::path::{Path, PathBuf};
use std::{fs, io};

use futures_util::{StreamExt, stream};
use report::published::EVIDENCE;
use report::result::Exit;
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use super::check::{check_runs, print_problems};
use super::stage::stage;
use super::stored;
use crate::base::output;
use crate::base::sharing::runs::Changes;
use crate::check::custom::Permission;
use crate::commands::cli::PublishArgs;
use crate::commands::{CommandResult, harness_error, public_copy, usage_error};
use crate::publish::evidence;
use crate::runner::cores;
use crate::strategies::sweep::record::Sweep;
use crate::strategies::sweep::store;
use crate::strategies::sweep::text::runs::Runs;

/// Publishes one sweep, or several as a census. Nothing is written unless all of them verify.
pub async fn publish(args: &PublishArgs) -> CommandResult {
    let sweeps = read_sweeps(&args.dirs)?;
    let (default, names) = match &sweeps[..] {
        [(_, only)] => (format!("sweep-{}", only.id), vec![String::new()]),
        all => ("census".to_owned(), directory_names(all)),
    };
    let violated = sweeps.iter().find(|it| it.1.exit() == Exit::Violation);
    let findings = violated.map(|it| format!("the sweep of {} has findings", it.1.system));
    let out = public_copy::destination(args, &default, findings.as_deref())?;
    let staged = TempDir::new().map_err(harness_error)?;
    let copies = sweeps.into_iter().zip(&names).map(|((dir, sweep), name)| {
        let to = staged.path().join(name);
        async move {
            let copy = write_copy(&dir, sweep, to, args.custom.permission()).await;
            copy.map_err(|why| harness_error(format_args!("cannot copy {}: {why}", dir.display())))
        }
    });
    let copies: Vec<_> = stream::iter(copies).buffered(cores()).collect().await;
    let Some(copies) = copies.into_iter().collect::<Result<Option<Vec<_>>, _>>()? else {
        output::error(
            "nothing was published, because the runs of a sweep do not agree with its record\nhint: restore those runs, or sweep again",
        );
        return Err(Exit::Inconclusive);
    };
    let (sweeps, changes): (Vec<_>, Vec<_>) = copies.into_iter().unzip();
    if sweeps.len() > 1 {
        stored::write_census(
            staged.path(),
            &Vec::from_iter(names.into_iter().zip(sweeps)),
        )
        .map_err(harness_error)?;
    }
    Ok(public_copy::deliver(
        staged.path(),
        &out,
        changes,
        "the client's errors, the server's keys",
    ))
}

/// Reads each sweep once, in the order of their systems.
fn read_sweeps(dirs: &[PathBuf]) -> Result<Vec<(PathBuf, Sweep)>, Exit> {
    let mut sweeps = Vec::new();
    for dir in dirs {
        if !stored::has_sweeps(dir) {
            return Err(usage_error(format_args!(
                "{} is not a sweep: publish it separately",
                dir.display()
            )));
        }
        for dir in stored::sweep_dirs(dir).map_err(harness_error)? {
            let sweep = crate::runner::store::read::<Sweep>(&dir)
                .map_err(|it| std::io::Error::other(crate::base::error::error_text(it)))
                .map_err(harness_error)?;
            if sweep.cases.iter().all(|it| it.runs.is_empty()) {
                output::error(format_args!(
                    "{} has no runs: sweep again, or leave it out",
                    dir.display()
                ));
                return Err(Exit::Nothing);
            }
            sweeps.push((dir, sweep));
        }
    }
    let identity = |it: &Sweep| (it.system.clone(), it.started, it.id.clone());
    sweeps.sort_by_key(|it| identity(&it.1));
    sweeps.dedup_by_key(|it| identity(&it.1));
    Ok(sweeps)
}

/// Each sweep's system, with a number if that name is taken.
fn directory_names(sweeps: &[(PathBuf, Sweep)]) -> Vec<String> {
    let mut names = Vec::new();
    for (_, Sweep { system, .. }) in sweeps {
        let mut candidates = [system.clone()]
            .into_iter()
            .chain((2..).map(|n| format!("{system}-{n}")));
        names.extend(candidates.find(|it| !names.contains(it)));
    }
    names
}

/// Writes the public copy of a sweep; `None`, after printing its problems, if it does not verify.
async fn write_copy(
    dir: &Path,
    sweep: Sweep,
    out: PathBuf,
    permission: Permission,
) -> io::Result<Option<(Sweep, Changes)>> {
    let from = dir.to_owned();
    let to = out.clone();
    let mut staged = spawn_blocking(move || stage(&from, &sweep, &to)).await??;
    staged
        .problems
        .extend(check_runs(staged.evidence.path(), &staged.sweep, permission).await);
    if print_problems(dir, &staged.problems) != Exit::Passed {
        if staged.changes.has_changed_history {
            output::eprintln(
                "payloads or paths of this host were removed from its histories before the check",
            );
        }
        return Ok(None);
    }
    let finish = move || {
        let root = staged.evidence.path();
        store::write_pages(&out, store::pages(&staged.sweep, Runs::Archived(root)))?;
        fs::write(out.join(EVIDENCE), evidence::pack(root)?)?;
        Ok(Some((staged.sweep, staged.changes)))
    };
    spawn_blocking(finish).await?
}
