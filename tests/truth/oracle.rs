//! Judges the verdict of a run by the suite's text and by records from outside the history.
//! Everything here is pure; `execute.rs` collects the input.

mod faults;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use checkers::Verdict;
use conclave::api::VaultEntry;
use records::result::{FaultOutcome, Property};
use serde_json::Value;

use crate::case::{Case, array_or_empty, is_optional_checker, parse_duration_ms, table_entries};
use crate::timeline::Timeline;

/// The results that schism reported for a run that exited 0, 1 or 3.
pub struct ReportedResults {
    pub exit: i32,
    /// The exit code of `schism check` on the run directory.
    pub check_exit: i32,
    /// The cell of `plan.toml`.
    pub plan: Value,
    pub properties: Vec<Property>,
    pub faults: Vec<FaultOutcome>,
    /// The notes on coverage, which report faults that were cut short.
    pub notes: Vec<String>,
}

/// The ground truth of a run, recorded outside its history.
pub struct GroundTruth {
    /// The operations that the protected resource accepted, in its order.
    pub accepted: Vec<VaultEntry>,
    pub timeline: Timeline,
}

/// The kinds of finding; `docs/internals/ground-truth.md` describes each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FindingKind {
    MissedStaleWrite,
    FalsePositive,
    FaultNotAsPlanned,
    CheckerNotRun,
    SettingIgnored,
    CheckDisagrees,
    Refused,
    Broken,
    HarnessFailed,
    FaultTiming,
}

impl FindingKind {
    /// Whether the finding is a bug, rather than a possible effect of a slow host.
    pub fn is_definite_bug(self) -> bool {
        !matches!(self, FindingKind::HarnessFailed | FindingKind::FaultTiming)
    }
}

impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FindingKind::MissedStaleWrite => "missed-stale-write",
            FindingKind::FalsePositive => "false-positive",
            FindingKind::FaultNotAsPlanned => "fault-not-as-planned",
            FindingKind::CheckerNotRun => "checker-not-run",
            FindingKind::SettingIgnored => "setting-ignored",
            FindingKind::CheckDisagrees => "check-disagrees",
            FindingKind::Refused => "refused",
            FindingKind::Broken => "broken",
            FindingKind::HarnessFailed => "harness-failed",
            FindingKind::FaultTiming => "fault-timing",
        })
    }
}

/// A kind of finding with its details.
pub type Finding = (FindingKind, String);

/// The finding for an exit code that is not a verdict.
pub fn finding_for_error_exit(exit: i32) -> Option<FindingKind> {
    match exit {
        0 | 1 | 3 => None,
        2 | 5 => Some(FindingKind::Refused),
        4 => Some(FindingKind::HarnessFailed),
        _ => Some(FindingKind::Broken),
    }
}

/// Compares a run's reported results with its suite and the ground truth.
pub fn find_discrepancies(
    case: &Case,
    reported: &ReportedResults,
    truth: &GroundTruth,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    if reported.exit == 0 {
        if case.asserted_checkers().contains(&"stale-writes") {
            findings.extend(
                truth
                    .find_stale_write()
                    .map(|write| (FindingKind::MissedStaleWrite, write)),
            );
        }
        findings.extend(faults::find_fault_deviations(
            case,
            reported,
            &truth.timeline,
        ));
        findings.extend(
            case.asserted_checkers()
                .into_iter()
                .filter(|name| !is_skipped_optional_checker(name, case, reported))
                .filter_map(|name| find_checker_not_run(name, reported)),
        );
    }
    if reported.exit == 1 {
        findings.extend(find_false_positive(case, reported, truth));
    }
    findings.extend(find_ignored_settings(&case.cell, reported));
    if reported.check_exit != reported.exit {
        let detail = format!(
            "`run` exits {}, `check` {}",
            reported.exit, reported.check_exit
        );
        findings.push((FindingKind::CheckDisagrees, detail));
    }
    findings
}

impl GroundTruth {
    /// Describes the first write that was accepted after one with a newer token for the same key.
    pub fn find_stale_write(&self) -> Option<String> {
        let mut newest = BTreeMap::new();
        self.accepted.iter().find_map(
            |VaultEntry {
                 seq, key, token, ..
             }| {
                let newer = newest.insert(key, token).filter(|before| *before > token)?;
                Some(format!(
                    "write {seq} to {key} was accepted with token {token} after {newer}"
                ))
            },
        )
    }
}

fn find_checker_not_run(name: &str, reported: &ReportedResults) -> Option<Finding> {
    let why = match reported
        .properties
        .iter()
        .find(|property| property.name == name)
    {
        None => "missing from the result".to_owned(),
        Some(property) if property.checked.verdict != Verdict::Valid => {
            property.checked.verdict.describe()
        }
        Some(property) if !property.asserted => "reported as not asserted".to_owned(),
        Some(_) => return None,
    };
    Some((FindingKind::CheckerNotRun, format!("{name} is {why}")))
}

fn find_false_positive(
    case: &Case,
    reported: &ReportedResults,
    truth: &GroundTruth,
) -> Option<Finding> {
    if !case.seeded_bugs().is_empty() {
        return None;
    }
    // Without fencing the holder can be at fault, but the servers still cannot.
    let blames_holder = |property: &Property| match property.name.as_str() {
        "stale-writes" => truth.find_stale_write().is_some(),
        "loss-notice" => true,
        _ => false,
    };
    let violated = || {
        reported
            .properties
            .iter()
            .filter(|property| property.is_violated())
    };
    if violated().next().is_none() {
        return Some((
            FindingKind::FalsePositive,
            "exit 1 without a violation".to_owned(),
        ));
    }
    let has_crashed = known_crash_issue_url(case, reported).is_some();
    let wrong = violated()
        .filter(|property| !(has_crashed && ["crash", "log-pattern"].contains(&&*property.name)))
        .find(|property| case.is_correct_system() || !blames_holder(property))?;
    let name = wrong.fingerprint.as_ref().unwrap_or(&wrong.name);
    let system = case.testbed().name;
    Some((
        FindingKind::FalsePositive,
        format!("{name} on correct {system}"),
    ))
}

/// The upstream issue URL, if a violation shows a known crash of a real system.
pub fn known_crash_issue_url(case: &Case, reported: &ReportedResults) -> Option<&'static str> {
    let violated = reported.properties.iter().filter(|one| one.is_violated());
    let evidence = serde_json::to_string(&Vec::from_iter(violated)).ok()?;
    let mut crashes = case.testbed().crashes.iter();
    crashes.find_map(|&(line, report)| evidence.contains(line).then_some(report))
}

/// A time limit moves by the time that faults waited for a failover, and then to a whole second.
fn latest_limit_ms(written_ms: u64, reported: &ReportedResults) -> u64 {
    let faults =
        (reported.faults.iter()).map(|it| (&reported.plan["faults"][it.id as usize - 1], it));
    let waits = faults
        .filter(|(planned, _)| planned["awaits-failover"] == true)
        .filter_map(|(planned, outcome)| {
            outcome
                .end_ms?
                .checked_sub(outcome.begin_ms? + parse_duration_ms(&planned["for"])?)
        });
    match waits.sum::<u64>() {
        0 => written_ms,
        waited_ms => (written_ms + waited_ms).next_multiple_of(1000),
    }
}

/// Finds the suite's settings that `plan.toml` does not honor. Other invariants rely on that file.
fn find_ignored_settings(
    cell: &Value,
    reported: &ReportedResults,
) -> impl Iterator<Item = Finding> {
    let plan = &reported.plan;
    table_entries(cell).filter_map(move |(key, written)| {
        let honoured = match key.as_str() {
            // Aliases may be resolved; `find_checker_not_run` covers the effect.
            "asserts" => true,
            "random-faults" => {
                array_or_empty(&plan["faults"]).len() > array_or_empty(&cell["faults"]).len()
            }
            "time-limit" => parse_duration_ms(&written)
                .zip(parse_duration_ms(&plan[&key]))
                .is_some_and(|(ms, planned)| {
                    (ms..=latest_limit_ms(ms, reported)).contains(&planned)
                }),
            _ => matches_suite_setting(&plan[&key], &written),
        };
        let detail = format!("`{key}` is {written}, but {} in plan.toml", plan[&key]);
        (!honoured).then_some((FindingKind::SettingIgnored, detail))
    })
}

/// Whether the planned setting equals the suite's `written` setting, apart from added defaults.
fn matches_suite_setting(planned: &Value, written: &Value) -> bool {
    match written {
        Value::Object(table) => (table.iter())
            .all(|(key, value)| key == "hit" || matches_suite_setting(&planned[key], value)),
        Value::Array(items) => (items.iter()).all(|item| {
            array_or_empty(planned)
                .iter()
                .any(|other| matches_suite_setting(other, item))
        }),
        // The documented short form.
        _ if written == "flapping" => planned == "flapping partial",
        _ => {
            planned == written
                || parse_duration_ms(written)
                    .is_some_and(|ms| parse_duration_ms(planned) == Some(ms))
        }
    }
}

/// Whether an optional checker is asserted only by default, and the result lists it as not checked.
fn is_skipped_optional_checker(name: &str, case: &Case, reported: &ReportedResults) -> bool {
    let note = format!("blind spot: {name} was not checked");
    let is_listed = reported.notes.iter().any(|other| other.starts_with(&note));
    is_optional_checker(name) && case.cell["asserts"].is_null() && is_listed
}
