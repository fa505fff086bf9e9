//! Runs checkers over a history, each within its own limits of time and memory, in parallel.
//!
//! Shared by `schism run` and `schism check`: a verdict does not depend on where a history comes
//! from.

#[cfg(test)]
mod composition_tests;
pub mod custom;
mod model;
pub mod parts;
pub mod process;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use checkers::{Budget, CheckResult, Checker, Reason};
use history::clock::Clock;
use history::{EventRef, Header, History, Meaning};
use policy::{Expect, Judgement, Property, RunStatus};
use records::result::{Outcome, RunResult};

/// The header field with the limits of a cell that sets them.
const LIMITS: &str = "limits";

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Limits {
    pub time: Duration,
    pub bytes: u64,
}

/// How long a checker may take to notice that its time limit has passed.
const GRACE: Duration = Duration::from_secs(1);

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            time: Duration::from_secs(60),
            bytes: Budget::DEFAULT_BYTES,
        }
    }
}

impl Limits {
    /// The limits that a history's run had.
    pub fn of(header: &Header) -> Limits {
        let field = header.extra.get(LIMITS);
        let default = Limits::default();
        let number = |name: &str| field?.get(name)?.as_u64();
        Limits {
            time: number("time_ms").map_or(default.time, Duration::from_millis),
            bytes: number("bytes").unwrap_or(default.bytes),
        }
    }

    pub fn add_to_header(self, header: &mut Header) {
        if self != Limits::default() {
            let field = serde_json::json!({"time_ms": self.time.as_millis(), "bytes": self.bytes});
            header.extra.insert(LIMITS.to_owned(), field);
        }
    }
}

/// Looks up checkers by name or alias.
pub fn find_checkers(names: &[String]) -> anyhow::Result<Vec<&'static dyn Checker>> {
    let find = |name: &String| {
        checkers::find(name).ok_or_else(|| {
            let known = checkers::CHECKERS.iter().map(|checker| checker.name());
            let hint = params::did_you_mean(name, known.clone())
                .unwrap_or_else(|| format!("known: {}", known.collect::<Vec<_>>().join(", ")));
            anyhow!("unknown checker `{name}`; {hint}")
        })
    };
    names.iter().map(find).collect()
}

/// Looks up built-in checkers by name or alias, skipping the names of the header's custom checkers.
pub fn select_built_in(
    names: &[String],
    header: &Header,
) -> anyhow::Result<Vec<&'static dyn Checker>> {
    let custom = custom::checkers_from_header(header);
    let names = names.iter().filter(|name| !custom.contains_key(*name));
    find_checkers(&names.cloned().collect::<Vec<_>>())
}

/// Recomputes the outcome of a stored run from new checker results.
pub fn rejudge(history: &History, properties: Vec<Property>, run: &RunResult) -> Judgement {
    let custom = custom::checkers_from_header(&history.header);
    let expect = run
        .expect
        .as_deref()
        .and_then(|text| Expect::parse(text, custom.keys()).ok());
    let status = RunStatus {
        harness: &run.harness,
        interrupted: run.outcome == Outcome::Interrupted,
        expect: expect.as_ref(),
        known: &run.known,
        day: run.started.date_naive(),
    };
    policy::judge(Some(history), properties, &status)
}

/// Runs one checker. For a history that a run recorded, each kind of violation becomes a separate
/// result, so that a known violation cannot hide a new one.
fn run_checker(
    checker: &dyn Checker,
    requested: &[&dyn Checker],
    history: &History,
    budget: &Budget,
) -> Vec<CheckResult> {
    let mut first = checkers::run_beside(checker, requested, history, budget);
    let Some(found) = first
        .counterexample
        .take_if(|_| history.header.asserts.is_some())
    else {
        return vec![first];
    };
    let mut violations = match checker.name() {
        "linearizable" => checkers::register_violations(history),
        _ => Vec::new(),
    };
    let is_searched = violations.is_empty();
    if is_searched {
        violations.push(found);
        violations.extend(checker.violations(history, budget));
    }
    let mut seen = BTreeSet::new();
    violations.retain(|violation| {
        seen.insert(report::violation_fingerprint(
            checker.name(),
            violation,
            history,
        ))
    });
    let is_read = |event: EventRef<'_>| event.meaning() == Meaning::Read;
    // A search cannot pass an impossible update, as it can a wrong read.
    let hides_reads = is_searched
        && checker.name() == "linearizable"
        && history.header.has_known_violation(checker.name())
        && history.events().any(is_read)
        && violations
            .iter()
            .any(|it| !it.rows.iter().any(|row| is_read(history.event(row.event))));
    let why =
        || Reason::Coverage("the reads after an impossible update were not checked".to_owned());
    let mut violations = violations.into_iter();
    first.counterexample = violations.next();
    std::iter::once(first)
        .chain(violations.map(CheckResult::invalid))
        .chain(hides_reads.then(|| CheckResult::unknown(why())))
        .collect()
}

/// Runs the checkers, and returns their results in the order in which they were given.
pub async fn run_checkers(
    history: &Arc<History>,
    selected: &[&'static dyn Checker],
    limits: Limits,
    asserts: &[String],
) -> Vec<Property> {
    let clock = Clock::start();
    let deadline = tokio::time::Instant::now() + limits.time + GRACE;
    let mut running = Vec::new();
    for &checker in selected {
        let budget = Arc::new(Budget::new(u64::MAX, limits.bytes));
        let history = history.clone();
        let own = budget.clone();
        let requested = selected.to_vec();
        let task = tokio::task::spawn_blocking(move || {
            let begin = clock.now();
            let check = |part: &History| run_checker(checker, &requested, part, &own);
            let checked = parts::check_each_workload(checker.name(), &history, check);
            (checked, clock.now() - begin)
        });
        let watchdog = tokio::spawn(async move {
            tokio::time::sleep(limits.time).await;
            budget.cancel();
        });
        running.push((checker, task, watchdog));
    }
    let mut properties = Vec::new();
    for (checker, task, watchdog) in running {
        let (checked, took) = match tokio::time::timeout_at(deadline, task).await {
            Ok(Ok(done)) => done,
            Ok(Err(error)) => (
                vec![CheckResult::unknown(Reason::Bug(error.to_string()))],
                0,
            ),
            // The thread is abandoned. It exits at its next budget check, or with the process.
            Err(_) => {
                let why = "time limit reached; no violation found so far".to_owned();
                (vec![CheckResult::unknown(Reason::Budget(why))], clock.now())
            }
        };
        watchdog.abort();
        // A header may assert a property by its alias.
        let is_its_name =
            |name: &String| name == checker.name() || checker.aliases().contains(&name.as_str());
        let asserted = asserts.iter().any(is_its_name);
        let mut seen = BTreeSet::new();
        let results = checked
            .into_iter()
            .map(|it| to_property_result(checker.name(), asserted, it, took, history));
        properties.extend(results.filter(|it| seen.insert(it.fingerprint.clone())));
    }
    properties
}

fn to_property_result(
    name: &str,
    asserted: bool,
    checked: CheckResult,
    took_ns: u64,
    history: &History,
) -> Property {
    Property {
        name: name.to_owned(),
        asserted,
        took_ms: took_ns / 1_000_000,
        fingerprint: checked
            .counterexample
            .as_ref()
            .map(|found| report::violation_fingerprint(name, found, history)),
        known: None,
        checked,
    }
}
