//! Recomputes the result of a stored run from its history, for `publish` and `verify`.

use std::path::Path;
use std::sync::Arc;

use checkers::Verdict;
use policy::Property;
use report::published::{self, HISTORY, PublishedRun};
use report::result::{Exit, RunResult};
use report::results;

use crate::check::custom::{self, Permission};
use crate::check::{self, Limits};

#[derive(Debug, thiserror::Error)]
pub(super) enum RecheckError {
    #[error("its history is missing (SHA-256 {0})")]
    Missing(String),
    #[error("its history does not match the recorded digest")]
    Changed,
    #[error("its history cannot be read: {0}")]
    Unreadable(String),
}

fn unreadable_run_error(error: impl ToString) -> RecheckError {
    RecheckError::Unreadable(error.to_string())
}

fn stored_property<'a>(run: &'a RunResult, name: &str) -> Option<&'a Property> {
    run.properties.iter().find(|stored| stored.name == name)
}

pub(super) struct Rechecked {
    pub(super) kept: PublishedRun,
    /// Why custom checkers gave no verdict. `kept` then holds their recorded results, so that the
    /// rest of a report can be compared, but the run does not count as rechecked.
    pub(super) unconfirmed: Vec<String>,
}

/// Replaces a custom checker's `unknown` result with the recorded result. Returns the reason if the
/// recorded result could not be confirmed.
fn fall_back_to_recorded_result(
    property: &mut Property,
    run: &RunResult,
    permission: Permission,
) -> Option<String> {
    let Verdict::Unknown(reason) = &property.checked.verdict else {
        return None;
    };
    let why = format!("custom checker {}: {reason}", property.name);
    let Some(stored) = stored_property(run, &property.name) else {
        return Some(why);
    };
    property.checked = stored.checked.clone();
    property.fingerprint.clone_from(&stored.fingerprint);
    let is_confirmed =
        permission == Permission::Run && matches!(stored.checked.verdict, Verdict::Unknown(_));
    (!is_confirmed).then_some(why)
}

/// Why a stored run does not verify, with the exit code for that.
pub(super) type Problem = (Exit, String);

/// The stored and the recomputed result of the run in `dir`, if every checker gave a verdict again.
pub(super) async fn read_and_recheck(
    dir: &Path,
    permission: Permission,
) -> Result<(RunResult, RunResult), Problem> {
    let Ok(Some(stored)) = results::read_result(dir) else {
        return Err((
            Exit::Violation,
            "its result is missing or unreadable".to_owned(),
        ));
    };
    let rechecked = recheck(dir, &stored, permission)
        .await
        .map_err(|error| match error {
            RecheckError::Missing(_) => (Exit::Inconclusive, error.to_string()),
            _ => (Exit::Violation, error.to_string()),
        })?;
    match rechecked.unconfirmed.into_iter().next() {
        Some(why) => Err((Exit::Inconclusive, why)),
        None => Ok((stored, rechecked.kept.run)),
    }
}

/// Recomputes a run's verdicts, counts and counterexamples from its history, and its impact if it
/// states one. A report of an earlier release states none, and its pages must gain no numbers.
pub(super) async fn recheck(
    dir: &Path,
    run: &RunResult,
    permission: Permission,
) -> Result<Rechecked, RecheckError> {
    let digest = run.digests.get(HISTORY).map_or("unknown", String::as_str);
    let path =
        published::history_of(dir).ok_or_else(|| RecheckError::Missing(digest.to_owned()))?;
    let text = history::read_unpacked(&path).map_err(unreadable_run_error)?;
    if results::digest_of(&text) != digest {
        return Err(RecheckError::Changed);
    }
    let history = Arc::new(
        history::read_bytes(&text)
            .map_err(unreadable_run_error)?
            .history,
    );
    let selected = check::select_built_in(&history.header.checkers, &history.header)
        .map_err(unreadable_run_error)?;
    let asserts = history.header.asserts.clone().unwrap_or_default();
    let mut properties =
        check::run_checkers(&history, &selected, Limits::of(&history.header), &asserts).await;
    let mut unconfirmed = Vec::new();
    let custom_checkers = custom::checkers_from_header(&history.header);
    for mut property in custom::run_checkers(&history, &custom_checkers, &asserts, permission).await
    {
        unconfirmed.extend(fall_back_to_recorded_result(&mut property, run, permission));
        properties.push(property);
    }
    // Publishing the same runs twice gives the same files.
    for property in &mut properties {
        let stored = stored_property(run, &property.name);
        property.took_ms = stored.map_or(0, |stored| stored.took_ms);
    }
    let judged = check::rejudge(&history, properties, run);
    let mut kept = PublishedRun::new(RunResult {
        properties: judged.properties,
        coverage: judged.coverage,
        harness: judged.harness,
        outcome: judged.outcome,
        as_expected: judged.as_expected,
        ..run.clone()
    });
    if run.impact().is_some() {
        kept.run.set_impact(&checkers::impact::measure(&history));
    }
    kept.run.sentence = published::sentence(&kept.run);
    kept.tell(&history);
    Ok(Rechecked { kept, unconfirmed })
}
