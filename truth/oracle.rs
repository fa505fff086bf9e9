//! Judges the verdict of a run by the suite's text and by records from outside the history.
//! Everything here is pure; `execute.rs` collects the input.

mod faults;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use checkers::Verdict;
use conclave::api::VaultEntry;
use report::result::{FaultOutcome, Property};
use serde_json::Value;

use crate::case::{Case, entries, is_optional, list, millis};
use crate::timeline::Timeline;

/// The results that schism reported for a run that exited 0, 1 or 3.
pub struct Claims {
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
pub struct Truth {
    /// The operations that the protected resource accepted, in its order.
    pub accepted: Vec<VaultEntry>,
    pub timeline: Timeline,
}

/// The kinds of finding; `CONTRIBUTING.md` describes each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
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

impl Kind {
    /// Whether the finding is a bug, rather than a possible effect of a slow host.
    pub fn is_wrong(self) -> bool {
        !matches!(self, Kind::HarnessFailed | Kind::FaultTiming)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::MissedStaleWrite => "missed-stale-write",
            Kind::FalsePositive => "false-positive",
            Kind::FaultNotAsPlanned => "fault-not-as-planned",
            Kind::CheckerNotRun => "checker-not-run",
            Kind::SettingIgnored => "setting-ignored",
            Kind::CheckDisagrees => "check-disagrees",
            Kind::Refused => "refused",
            Kind::Broken => "broken",
            Kind::HarnessFailed => "harness-failed",
            Kind::FaultTiming => "fault-timing",
        })
    }
}

/// A kind of finding with its details.
pub type Finding = (Kind, String);

/// The finding for an exit code that is not a verdict.
pub fn non_verdict_finding(exit: i32) -> Option<Kind> {
    match exit {
        0 | 1 | 3 => None,
        2 | 5 => Some(Kind::Refused),
        4 => Some(Kind::HarnessFailed),
        _ => Some(Kind::Broken),
    }
}

/// Compares a run's reported results with its suite and the ground truth.
pub fn judge(case: &Case, claims: &Claims, truth: &Truth) -> Vec<Finding> {
    let mut findings = Vec::new();
    if claims.exit == 0 {
        if case.asserted().contains(&"stale-writes") {
            findings.extend(
                truth
                    .stale_write()
                    .map(|write| (Kind::MissedStaleWrite, write)),
            );
        }
        findings.extend(faults::judge(case, claims, &truth.timeline));
        findings.extend(
            case.asserted()
                .into_iter()
                .filter(|name| !is_waived(name, case, claims))
                .filter_map(|name| checker_not_run(name, claims)),
        );
    }
    if claims.exit == 1 {
        findings.extend(false_positive(case, claims, truth));
    }
    findings.extend(ignored_settings(&case.cell, &claims.plan));
    if claims.check_exit != claims.exit {
        let detail = format!("`run` exits {}, `check` {}", claims.exit, claims.check_exit);
        findings.push((Kind::CheckDisagrees, detail));
    }
    findings
}

impl Truth {
    /// Describes the first write that was accepted after one with a newer token for the same key.
    pub fn stale_write(&self) -> Option<String> {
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

fn checker_not_run(name: &str, claims: &Claims) -> Option<Finding> {
    let why = match claims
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
    Some((Kind::CheckerNotRun, format!("{name} is {why}")))
}

fn false_positive(case: &Case, claims: &Claims, truth: &Truth) -> Option<Finding> {
    if !case.bugs().is_empty() {
        return None;
    }
    // Without fencing the holder can be at fault, but the servers still cannot.
    let blames_holder = |property: &Property| match property.name.as_str() {
        "stale-writes" => truth.stale_write().is_some(),
        "loss-notice" => true,
        _ => false,
    };
    let violated = || {
        claims
            .properties
            .iter()
            .filter(|property| property.is_violated())
    };
    if violated().next().is_none() {
        return Some((Kind::FalsePositive, "exit 1 without a violation".to_owned()));
    }
    let has_crashed = known_crash(case, claims).is_some();
    let wrong = violated()
        .filter(|property| !(has_crashed && ["crash", "log-pattern"].contains(&&*property.name)))
        .find(|property| case.is_correct() || !blames_holder(property))?;
    let name = wrong.fingerprint.as_ref().unwrap_or(&wrong.name);
    let system = case.testbed().name;
    Some((Kind::FalsePositive, format!("{name} on correct {system}")))
}

/// The upstream issue URL, if a violation shows a known crash of a real system.
pub fn known_crash(case: &Case, claims: &Claims) -> Option<&'static str> {
    let violated = claims.properties.iter().filter(|one| one.is_violated());
    let evidence = serde_json::to_string(&Vec::from_iter(violated)).ok()?;
    let mut crashes = case.testbed().crashes.iter();
    crashes.find_map(|&(line, report)| evidence.contains(line).then_some(report))
}

/// Finds the suite's settings that `plan.toml` does not honor. Other invariants rely on that file.
fn ignored_settings(cell: &Value, plan: &Value) -> impl Iterator<Item = Finding> {
    entries(cell).filter_map(|(key, written)| {
        let honoured = match key.as_str() {
            // Aliases may be resolved; `checker_not_run` covers the effect.
            "asserts" => true,
            "random-faults" => list(&plan["faults"]).len() > list(&cell["faults"]).len(),
            _ => matches_written(&plan[&key], &written),
        };
        let detail = format!("`{key}` is {written}, but {} in plan.toml", plan[&key]);
        (!honoured).then_some((Kind::SettingIgnored, detail))
    })
}

/// Whether `planned` is `written` with defaults filled in.
fn matches_written(planned: &Value, written: &Value) -> bool {
    match written {
        Value::Object(table) => {
            (table.iter()).all(|(key, value)| key == "hit" || matches_written(&planned[key], value))
        }
        Value::Array(items) => (items.iter()).all(|item| {
            list(planned)
                .iter()
                .any(|other| matches_written(other, item))
        }),
        // The documented short form.
        _ if written == "flapping" => planned == "flapping partial",
        _ => planned == written || millis(written).is_some_and(|ms| millis(planned) == Some(ms)),
    }
}

/// Whether an optional checker is asserted only by default, and the result lists it as not checked.
fn is_waived(name: &str, case: &Case, claims: &Claims) -> bool {
    let note = format!("blind spot: {name} was not checked");
    let is_listed = claims.notes.iter().any(|other| other.starts_with(&note));
    is_optional(name) && case.cell["asserts"].is_null() && is_listed
}
