//! `schism verify` and `schism publish` for a search.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use report::night::folders;
use report::result::Exit;
use report::results::{self, PUBLISHED};
use report::{plural, printable, published};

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
        let page = std::fs::read_to_string(dir.join(name)).unwrap_or_default();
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

/// Copies a search that verifies, without the path of its system, into a new directory.
pub(super) async fn publish(args: &PublishArgs) -> Exit {
    let [dir] = &args.dirs[..] else {
        return usage_error("a search is published alone: combine its shards with `schism merge`");
    };
    let mut search = match store::read(dir) {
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
    search.system_dir = None;
    let copied = Store::create_in(&out, &search).and_then(|_| {
        merge::copy_tree(&dir.join(KEPT), &out.join(KEPT))
            .map_err(|error| format!("{}: {error}", out.display()))
    });
    if let Err(why) = copied {
        return harness_error(why);
    }
    publish::write_pages(&out, &search);
    output::eprintln(
        "the kept runs include logs and the system's files; check that they hold no credentials",
    );
    output::line(out.display());
    Exit::Passed
}
