//! Fills in the fields of schema 3, whose facts schema 2 stored inside sentences and in `environment`.

use std::mem::take;

use checkers::{CheckResult, Violation};

use super::{blind_spots, transactions};
use crate::result::{RESULT_SCHEMA, RunResult};

pub(super) fn upgrade(result: &mut RunResult) {
    result.schema = RESULT_SCHEMA;
    move_out_of_environment(result);
    sort_notes(&mut result.coverage);
    let mut counts = result
        .properties
        .iter()
        .flat_map(|property| &property.checked.counts);
    let has_accounts = counts.any(|count| count.name == "gap_part");
    for property in &mut result.properties {
        sort_notes(&mut property.checked);
        let Some(violation) = &mut property.checked.counterexample else {
            continue;
        };
        mark_context_rows(violation);
        match property.name.as_str() {
            "append" | "wr" => transactions::upgrade(violation),
            "crash" => violation.gist = Some(main_clause(&violation.summary).to_owned()),
            "availability" if has_accounts => {
                violation.gist = Some(unserved(&violation.summary).to_owned())
            }
            _ => {}
        }
    }
}

fn move_out_of_environment(result: &mut RunResult) {
    let facts = &mut result.environment;
    result.has_unused_probe = facts.remove("probe writes").is_some();
    if let Some(ids) = facts.remove("random faults") {
        result.random_faults = serde_json::from_str(&ids).unwrap_or_default();
    }
    if let Some(keys) = facts.remove("changed settings") {
        result.changed_settings = keys.split(", ").map(str::to_owned).collect();
    }
    facts.retain(|key, text| {
        let Some(node) = key.strip_prefix("settings-of-") else {
            return true;
        };
        let pairs = text
            .split(", ")
            .map(|pair| pair.split_once(' ').unwrap_or((pair, "")));
        let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        result
            .reported_settings
            .insert(node.to_owned(), pairs.collect());
        false
    });
}

fn sort_notes(checked: &mut CheckResult) {
    for note in take(&mut checked.notes) {
        match note.split_once(": ") {
            Some(("blind spot", text)) => checked.blind_spots.push(blind_spots::parse(text)),
            Some(("account", text)) => checked.accounts.push(text.to_owned()),
            Some(("warning", text)) => checked.warnings.push(text.to_owned()),
            _ => checked.notes.push(note),
        }
    }
}

fn mark_context_rows(violation: &mut Violation) {
    for row in &mut violation.rows {
        if let Some(note) = row.note.strip_prefix("context: ") {
            row.note = note.to_owned();
            row.is_context = true;
        }
    }
}

/// A summary without the bound or the quoted log that follows it.
fn main_clause(summary: &str) -> &str {
    summary.split(';').next().unwrap_or_default()
}

/// What was not served, from a summary with an account. Its form is
/// `[TITLE: ]WHAT[ (failures: ...)][: EXCUSES, TIME counted]; BOUND`.
fn unserved(summary: &str) -> &str {
    let gap = main_clause(summary);
    let with_account = gap
        .strip_suffix(" counted")
        .and_then(|gap| gap.rsplit_once(": "));
    let gap = with_account.map_or(gap, |(what, _)| what);
    gap.split(" (failures: ").next().unwrap_or_default()
}
