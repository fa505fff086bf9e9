//! `schism verify` and `schism publish` for a search.

use std::collections::BTreeSet;

use std::fs;
use std::path::{Component, Path};

use report::night::folders;
use report::result::Exit;
use report::results;
use report::{plural, printable, published};
use tempfile::TempDir;

use super::recheck::{Problem, read_and_recheck};
use super::{harness_error, public_copy, usage_error};
use crate::base::error::error_text;
use crate::base::output;
use crate::base::sharing::runs::{self, Changes};
use crate::check::custom::Permission;
use crate::commands::cli::PublishArgs;
use crate::runner::store;
use crate::strategies::explore::guarantees::Status;
use crate::strategies::explore::observation::{KEPT, summarize};
use crate::strategies::explore::publish;
use crate::strategies::explore::record::{Search, Trial};
use crate::strategies::explore::store::{RunLog, SEARCH};

pub(super) fn is_search(dir: &Path) -> bool {
    dir.join(SEARCH).is_file()
}

/// Rechecks the kept runs of a search, and compares them with its trials and its table.
pub(super) async fn verify(dir: &Path, permission: Permission) -> Exit {
    let search = match store::read::<Search>(dir).map_err(crate::base::error::error_text) {
        Ok(search) => search,
        Err(why) => return usage_error(printable(&format!("not a readable search: {why}"))),
    };
    let mut problems = Vec::new();
    let mut confirmed = 0;
    let kept = Vec::from_iter(
        search
            .trials
            .iter()
            .filter(|it| it.run.is_some() && (it.has_verdict() || !it.held.is_empty())),
    );
    for trial in &kept {
        match check_trial(dir, &search, trial, permission).await {
            Ok(()) => confirmed += 1,
            Err((exit, why)) => problems.push((exit, format!("trial {}: {why}", trial.number))),
        }
    }
    let mismatches = check_table(dir, &search)
        .into_iter()
        .chain(unlisted_violations(dir, &search));
    problems.extend(mismatches.map(|why| (Exit::Violation, why)));
    for (_, why) in &problems {
        output::line(printable(why));
    }
    let entries = search
        .table_entries()
        .filter(|it| search.entry(it.0, it.1).0 != Status::NotReached);
    output::line(format_args!(
        "{confirmed} of {} rechecked with the same verdict; they stand for {} pairs of a scenario and a guarantee",
        plural(kept.len() as u64, "kept run"),
        entries.count()
    ));
    match Exit::worst(problems.into_iter().map(|it| it.0).chain([Exit::Passed])) {
        Exit::Passed if kept.is_empty() => Exit::Nothing,
        exit => exit,
    }
}

async fn check_trial(
    dir: &Path,
    search: &Search,
    trial: &Trial,
    permission: Permission,
) -> Result<(), Problem> {
    let mismatch = |why: &str| (Exit::Violation, why.to_owned());
    let run = Path::new(trial.run.as_deref().unwrap_or_default());
    let is_inside = run
        .components()
        .all(|it| matches!(it, Component::Normal(_)));
    let run = dir.join(run);
    if !is_inside {
        return Err(mismatch("its result is missing or unreadable"));
    }
    let (_, rechecked) = read_and_recheck(&run, permission).await?;
    let history = published::history_of(&run).and_then(|path| history::read_path(&path).ok());
    let now = summarize(&rechecked, history.as_ref().map(|it| &it.history), &run);
    if now.violations.is_empty() != trial.violations.is_empty()
        || now.has_verdict() != trial.has_verdict()
    {
        let before = trial.outcome.word();
        let after = now.outcome.word();
        return Err(mismatch(&format!(
            "it is recorded as {before}, but rechecking gives {after}"
        )));
    }
    let mut entries = search.table_entries();
    match entries.find(|&(a, b)| now.status(a, b) != trial.status(a, b)) {
        Some((scenario, guarantee)) => Err(mismatch(&format!(
            "{guarantee} in {scenario} is recorded as {}, but rechecking gives {}",
            trial.status(scenario, guarantee).word(),
            now.status(scenario, guarantee).word()
        ))),
        None => Ok(()),
    }
}

/// The entries of the table without a run, and the pages that show another table.
fn check_table(dir: &Path, search: &Search) -> Vec<String> {
    let unproven = search.table_entries().filter_map(|(scenario, guarantee)| {
        match search.entry(scenario, guarantee) {
            (Status::NotReached, _) | (_, Some(_)) => None,
            (status, None) => Some(format!(
                "no run shows {guarantee} as {} in {scenario}",
                status.word()
            )),
        }
    });
    let indented = search
        .table_as_text()
        .lines()
        .map(|it| format!("    {it}\n"))
        .collect();
    let pages = [
        ("index.html", search.table_as_html().into_string()),
        ("summary.md", indented),
    ];
    let changed = pages.into_iter().filter_map(|(name, table): (_, String)| {
        let page = fs::read_to_string(dir.join(name)).unwrap_or_default();
        (!page.contains(&table)).then(|| format!("{name}: its table differs from the trials"))
    });
    unproven.chain(changed).collect()
}

/// The kept trials with a violation that the search no longer lists.
fn unlisted_violations(dir: &Path, search: &Search) -> Vec<String> {
    let listed = BTreeSet::from_iter(search.trials.iter().filter_map(|it| it.run.clone()));
    let runs = folders(&dir.join(KEPT))
        .into_iter()
        .filter(|name| name.starts_with("trial-"));
    let runs = runs.map(|name| format!("{KEPT}/{name}"));
    let is_violated = |run: &String| {
        let result = results::read_result(&dir.join(run)).ok().flatten();
        result.is_some_and(|it| it.violated().next().is_some())
    };
    let unlisted = runs.filter(|run| !listed.contains(run) && is_violated(run));
    unlisted
        .map(|run| format!("{run}: it has a violation, and is not among the trials"))
        .collect()
}

/// Copies a search that verifies, without the paths of this host, into a new directory.
pub(super) async fn publish(args: &PublishArgs) -> Exit {
    let [dir] = &args.dirs[..] else {
        return usage_error("a search is published alone: combine its shards with `schism merge`");
    };
    let search = match store::read::<Search>(dir).map_err(crate::base::error::error_text) {
        Ok(search) => search,
        Err(why) => return harness_error(printable(&why.to_string())),
    };
    let findings = search
        .new_findings()
        .next()
        .map(|_| "the search has new findings");
    let out = match public_copy::destination(args, &format!("search-{}", search.id), findings) {
        Ok(out) => out,
        Err(exit) => return exit,
    };
    let exit = verify(dir, args.custom.permission()).await;
    if exit != Exit::Passed {
        output::error("the search was not published, because its runs do not confirm it");
        return Exit::Inconclusive;
    }
    let (staged, changes) = match stage(dir, search) {
        Ok(staged) => staged,
        Err(why) => {
            let why = why.context(format!("cannot copy {}", dir.display()));
            return harness_error(error_text(why));
        }
    };
    if changes.has_changed_history {
        output::eprintln(
            "payloads or paths of this host were removed from histories, so the copy is checked too",
        );
        if verify(staged.path(), args.custom.permission()).await != Exit::Passed {
            output::error(
                "the search was not published, because its verdicts depend on paths of this host\n\
                 hint: keep such paths out of keys, values and custom checkers",
            );
            return Exit::Inconclusive;
        }
    }
    public_copy::deliver(staged.path(), &out, [changes], "logs")
}

/// Writes the public copy of the search in `dir` to a temporary directory.
fn stage(dir: &Path, mut search: Search) -> anyhow::Result<(TempDir, Changes)> {
    let kept = Vec::from_iter(
        folders(&dir.join(KEPT))
            .iter()
            .map(|it| Path::new(KEPT).join(it)),
    );
    // The shards of a search may have run in different directories.
    let paths = public_copy::host_paths(dir, &kept, search.system_dir.take())?;
    let staged = TempDir::new()?;
    let mut changes = Changes::default();
    RunLog::write(staged.path(), &search)?;
    store::save(staged.path(), &search)?;
    for name in report::inventory::files_below(staged.path())? {
        let path = staged.path().join(name);
        fs::write(&path, paths.remove_from(&fs::read(&path)?))?;
    }
    for run in kept.iter().filter(|run| !dir.join(run).is_symlink()) {
        runs::copy(
            &dir.join(run),
            &staged.path().join(run),
            &paths,
            &mut changes,
        )?;
    }
    publish::write_pages(staged.path(), &store::read(staged.path())?);
    Ok((staged, changes))
}
