//! Compares two suite runs, or two runs, side by side.

use std::collections::BTreeSet;

use crate::index;
use crate::label::Label;
use crate::night::Night;
use crate::result::RunResult;
use crate::{Cell, text, trends};

/// One row for each cell of either suite run: its id, both outcomes and other differences. Cells
/// with different outcomes come first. Two single runs are compared even if their cells differ.
pub fn cells(a: &Night, b: &Night) -> Vec<Vec<String>> {
    if let ([a], [b]) = (a.runs.as_slice(), b.runs.as_slice())
        && a.result.cell != b.result.cell
    {
        let both = format!("{} → {}", a.result.cell, b.result.cell);
        return vec![cell_comparison_row(&both, [Some(&a.result), Some(&b.result)]).1];
    }
    let ids = |night: &Night| -> Vec<String> {
        let runs = night.runs.iter();
        runs.map(|run| run.result.cell.clone()).collect()
    };
    let mut all = ids(a);
    all.extend(ids(b).into_iter().filter(|cell| !ids(a).contains(cell)));
    let mut rows: Vec<(bool, Vec<String>)> = Vec::new();
    for cell in all {
        let sides = [a, b].map(|night| {
            let run = night.runs.iter().find(|run| run.result.cell == cell);
            run.map(|run| &run.result)
        });
        rows.push(cell_comparison_row(&cell, sides));
    }
    rows.sort_by_key(|(is_same, _)| *is_same);
    rows.into_iter().map(|(_, cell_row)| cell_row).collect()
}

/// Returns whether both runs have the same outcome, and the comparison row for their cell.
fn cell_comparison_row(cell: &str, sides: [Option<&RunResult>; 2]) -> (bool, Vec<String>) {
    let labels = sides.map(|run| run.map_or("–".to_owned(), |run| Label::of(run).to_string()));
    let differs = match sides {
        [Some(a), Some(b)] => describe_run_differences(a, b).join("\n"),
        _ => String::new(),
    };
    let cell_row =
        [cell, &labels[0], &labels[1], &differs].map(|part| text::printable(part).into_owned());
    (labels[0] == labels[1], cell_row.to_vec())
}

/// The differences between two runs besides their outcomes.
fn describe_run_differences(a: &RunResult, b: &RunResult) -> Vec<String> {
    let mut changes = Vec::new();
    let versions = [a, b].map(trends::versions);
    if versions[0] != versions[1] {
        changes.push(versions.join(" → "));
    }
    let fingerprints = |run: &RunResult| -> BTreeSet<String> {
        let properties = run.properties.iter();
        properties
            .filter_map(|property| property.fingerprint.clone())
            .collect()
    };
    let (before, after) = (fingerprints(a), fingerprints(b));
    changes.extend(after.difference(&before).map(|new| format!("new: {new}")));
    changes.extend(
        before
            .difference(&after)
            .map(|gone| format!("gone: {gone}")),
    );
    changes.extend(crate::settings::describe_changes(&a.plan, &b.plan));
    changes
}

/// One row for each count that differs: its property and name, and both values.
pub fn counts(a: &RunResult, b: &RunResult) -> Vec<Vec<String>> {
    index::numbers::differing_count_rows([a, b].map(|run| Cell { run, dir: "" }))
}
