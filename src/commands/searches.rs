//! `schism verify` and `schism publish` for a search.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::path::{Component, Path, PathBuf};

use report::night::folders;
use report::result::Exit;
use report::results::{self, PUBLISHED};
use report::{plural, printable, published};
use tempfile::TempDir;

use super::recheck::{RecheckError, recheck};
use super::{harness_error, usage_error};
use crate::check::custom::Permission;
use crate::cli::PublishArgs;
use crate::explore::guarantees::Status;
use crate::explore::record::{Search, Trial};
use crate::explore::runner::{KEPT, summarize};
use crate::explore::store::{self, Store};
use crate::explore::{merge, publish};
use crate::output;
use crate::sharing::host_paths::HostPaths;
use crate::sharing::runs::{self, Changes};

pub(super) fn is_search(dir: &Path) -> bool {
    dir.join(store::SEARCH).is_file()
}

/// Rechecks the kept runs of a search, and compares them with its trials and its table.
pub(super) async fn verify(dir: &Path, permission: Permission) -> Exit {
    let search = match store::read(dir) {
        Ok(search) => search,
        Err(why) => return usage_error(printable(&format!("not a readable search: {why}"))),
    };
    let (mut problems, mut confirmed) = (Vec::new(), 0);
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
) -> Result<(), (Exit, String)> {
    let mismatch = |why: &str| (Exit::Violation, why.to_owned());
    let run = Path::new(trial.run.as_deref().unwrap_or_default());
    let is_inside = run
        .components()
        .all(|it| matches!(it, Component::Normal(_)));
    let run = dir.join(run);
    let stored = is_inside
        .then(|| results::read_result(&run).ok().flatten())
        .flatten();
    let stored = stored.ok_or_else(|| mismatch("its result is missing or unreadable"))?;
    let rechecked = recheck(&run, &stored, permission)
        .await
        .map_err(|error| match error {
            RecheckError::Missing(_) => (Exit::Inconclusive, error.to_string()),
            _ => (Exit::Violation, error.to_string()),
        })?;
    if let Some(why) = rechecked.unconfirmed.into_iter().next() {
        return Err((Exit::Inconclusive, why));
    }
    let history = published::history_of(&run).and_then(|path| history::read_path(&path).ok());
    let now = summarize(
        &rechecked.kept.run,
        history.as_ref().map(|it| &it.history),
        &run,
    );
    if now.violations.is_empty() != trial.violations.is_empty()
        || now.has_verdict() != trial.has_verdict()
    {
        let (before, after) = (trial.outcome.word(), now.outcome.word());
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
    let search = match store::read(dir) {
        Ok(search) => search,
        Err(why) => return harness_error(printable(&why)),
    };
    if search.new_findings().next().is_some() && !args.disclose {
        return usage_error(
            "the search has new findings, which may be unreported bugs: publish them with `--disclose`",
        );
    }
    let default = || PathBuf::from_iter(["results", PUBLISHED, &format!("search-{}", search.id)]);
    let out = args.out.clone().unwrap_or_else(default);
    if out
        .read_dir()
        .is_ok_and(|mut entries| entries.next().is_some())
    {
        return usage_error(format_args!(
            "{} is not empty: choose another directory with --out",
            out.display()
        ));
    }
    let exit = verify(dir, args.custom.permission()).await;
    if exit != Exit::Passed {
        output::error("the search was not published, because its runs do not confirm it");
        return Exit::Inconclusive;
    }
    let (staged, changes) = match stage(dir, search) {
        Ok(staged) => staged,
        Err(why) => return harness_error(format_args!("cannot copy {}: {why}", dir.display())),
    };
    if changes.has_changed_history {
        output::eprintln(
            "paths of this host were removed from histories, so the copy is checked too",
        );
        if verify(staged.path(), args.custom.permission()).await != Exit::Passed {
            output::error(
                "the search was not published, because its verdicts depend on paths of this host\n\
                 hint: keep such paths out of keys, values and custom checkers",
            );
            return Exit::Inconclusive;
        }
    }
    if let Err(error) = merge::copy_tree(staged.path(), &out) {
        return harness_error(format_args!("{}: {error}", out.display()));
    }
    for (names, what) in [
        (
            changes.definitions,
            "named a path of this host; readers must fill in their own to run the plans",
        ),
        (
            changes.left_out,
            "is left out, because it has a key, or is binary and has a path of this host",
        ),
    ] {
        for name in names {
            output::eprintln(printable(&format!("warning: {} {what}", name.display())));
        }
    }
    output::eprintln(
        "the kept runs include logs and the system's files; check that they hold no credentials",
    );
    output::line(out.display());
    Exit::Passed
}

/// Writes the public copy of the search in `dir` to a temporary directory.
fn stage(dir: &Path, mut search: Search) -> Result<(TempDir, Changes), Box<dyn Error>> {
    let kept = Vec::from_iter(
        folders(&dir.join(KEPT))
            .iter()
            .map(|it| Path::new(KEPT).join(it)),
    );
    // The shards of a search may have run in different directories.
    let sources = kept
        .iter()
        .filter_map(|run| fs::read_to_string(dir.join(run).join(published::SYSTEM_SOURCE)).ok());
    let systems = Vec::from_iter(sources.chain(search.system_dir.take()).map(PathBuf::from));
    let own = [
        dir.canonicalize().ok(),
        std::env::home_dir(),
        Some(systems::software::cache_home()),
    ];
    let paths = HostPaths::new(&systems, &Vec::from_iter(own.into_iter().flatten()))?;
    let (staged, mut changes) = (TempDir::new()?, Changes::default());
    Store::create_in(staged.path(), &search)?;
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
