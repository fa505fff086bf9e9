//! Recomputes the results of stored runs from their histories.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::anyhow;
use checkers::Verdict;
use futures_util::{Stream, StreamExt, stream};
use history::History;
use policy::Property;
use records::result::{Exit, RunResult};
use records::results;
use report::published::{self, HISTORY, PublishedRun};
use systems::System;

use crate::definitions::suite::table_of_plan;
use crate::runner::cores;
use support::check::custom::{self, Permission};
use support::check::{self, Limits};
use support::error::Failure;

/// Each recheck holds a whole history in memory.
const PARALLEL_MAX: usize = 8;

/// The evidence contradicts the report.
pub(super) fn mismatch(why: impl Display) -> Failure {
    Failure::new(Exit::Violation, anyhow!("{why}"))
}

/// The evidence neither confirms nor contradicts the report.
pub(super) fn unconfirmed(why: impl Display) -> Failure {
    Failure::new(Exit::Inconclusive, anyhow!("{why}"))
}

pub(super) struct Rechecked {
    pub dir: PathBuf,
    pub stored: RunResult,
    /// The recomputed result, or the stored one if there is no history.
    pub now: PublishedRun,
    pub history: Result<Arc<History>, Failure>,
    /// Why custom checkers gave no verdict. `now` then holds their recorded results, so that the
    /// rest of a report can be compared, but the run does not count as rechecked.
    pub unconfirmed: Vec<String>,
}

/// Runs rechecks in parallel, and yields their results in order.
pub(super) fn in_parallel<T: Send + 'static>(
    rechecks: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
) -> impl Stream<Item = Result<T, tokio::task::JoinError>> + Unpin {
    stream::iter(rechecks.map(tokio::spawn)).buffered(cores().clamp(2, PARALLEL_MAX))
}

/// Recomputes a run's verdicts, counts, counterexamples and impact from its history.
pub(super) async fn recheck(dir: PathBuf, stored: RunResult, permission: Permission) -> Rechecked {
    let mut now = PublishedRun::new(stored.clone());
    let mut unconfirmed = Vec::new();
    let history = recompute(&dir, &mut now.run, &mut unconfirmed, permission).await;
    if let Ok(history) = &history {
        now.tell(history);
    }
    Rechecked {
        dir,
        stored,
        now,
        history,
        unconfirmed,
    }
}

async fn recompute(
    dir: &Path,
    run: &mut RunResult,
    undecided: &mut Vec<String>,
    permission: Permission,
) -> Result<Arc<History>, Failure> {
    fn unreadable(error: impl Display) -> Failure {
        mismatch(format!("its history cannot be read: {error}"))
    }
    let digest = run.digests.get(HISTORY).map_or("unknown", String::as_str);
    let missing = || unconfirmed(format!("its history is missing (SHA-256 {digest})"));
    let path = published::history_of(dir).ok_or_else(missing)?;
    let text = history::read_unpacked(&path).map_err(unreadable)?;
    if results::digest_of(&text) != digest {
        return Err(mismatch("its history does not match the recorded digest"));
    }
    let history = Arc::new(history::read_bytes(&text).map_err(unreadable)?.history);
    let selected =
        check::select_built_in(&history.header.checkers, &history.header).map_err(unreadable)?;
    let asserts = history.header.asserts.clone().unwrap_or_default();
    let mut properties =
        check::run_checkers(&history, &selected, Limits::of(&history.header), &asserts).await;
    let custom_checkers = custom::checkers_from_header(&history.header);
    for mut property in custom::run_checkers(&history, &custom_checkers, &asserts, permission).await
    {
        undecided.extend(fall_back_to_recorded_result(&mut property, run, permission));
        properties.push(property);
    }
    // Publishing the same runs twice gives the same files.
    for property in &mut properties {
        let stored = stored_property(run, &property.name);
        property.took_ms = stored.map_or(0, |stored| stored.took_ms);
    }
    let judged = check::rejudge(&history, properties, run);
    run.properties = judged.properties;
    run.coverage = judged.coverage;
    run.harness = judged.harness;
    run.outcome = judged.outcome;
    run.as_expected = judged.as_expected;
    run.impact = Some(checkers::impact::measure(&history));
    run.sentence = report::sentence(run);
    Ok(history)
}

fn stored_property<'a>(run: &'a RunResult, name: &str) -> Option<&'a Property> {
    run.properties.iter().find(|stored| stored.name == name)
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

/// The asserted violations of a run.
fn fingerprints(run: &RunResult) -> BTreeSet<&str> {
    let violated = run
        .properties
        .iter()
        .filter(|property| property.asserted && property.is_violated());
    violated
        .map(|property| property.fingerprint.as_deref().unwrap_or(&property.name))
        .collect()
}

fn describe_verdict(run: &RunResult) -> String {
    match Vec::from_iter(fingerprints(run)).join(", ") {
        list if list.is_empty() => run.outcome.word().to_owned(),
        list => format!("{} ({list})", run.outcome.word()),
    }
}

impl Rechecked {
    /// Describes both verdicts, unless they have the same outcome and the same asserted violations.
    pub fn changed_verdict(&self) -> Option<String> {
        let (stored, now) = (&self.stored, &self.now.run);
        let is_same = stored.outcome == now.outcome && fingerprints(stored) == fingerprints(now);
        (!is_same).then(|| {
            format!(
                "it is recorded as {}, but today's rules give {}",
                describe_verdict(stored),
                describe_verdict(now)
            )
        })
    }

    /// The system that the run's plan names.
    pub fn system(&self) -> Result<std::sync::Arc<System>, Failure> {
        let plan = table_of_plan(&self.stored.plan)?;
        let name = plan
            .get("system")
            .and_then(|it| it.as_str())
            .unwrap_or_default();
        let system = systems::find(name).or_else(|| System::load(&self.dir.join(name)).ok());
        system.ok_or_else(|| unconfirmed("its system cannot be loaded"))
    }
}
