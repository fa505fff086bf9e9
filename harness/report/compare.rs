//! Compares two suite runs, or two runs, side by side.

use std::collections::BTreeSet;
use std::path::Path;

use crate::cell_impact::{self, Figure};
use crate::index;
use crate::label::Label;
use crate::{Cell, changes, text};
use records::night::{Night, Run};
use records::result::RunResult;

/// One row for each cell of either suite run: its id, both outcomes and other differences. Cells
/// with different outcomes come first. Two single runs are compared even if their cells differ.
/// With their `dirs`, the stored files are compared too.
pub fn cells(a: &Night, b: &Night, dirs: Option<[&Path; 2]>) -> Vec<Vec<String>> {
    let rows = pairs(a, b)
        .into_iter()
        .map(|(cell, sides)| cell_comparison_row(&cell, sides, dirs));
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|(is_same, _)| *is_same);
    rows.into_iter().map(|(_, cell_row)| cell_row).collect()
}

/// What differs between the setups of two searches, sweeps or assessments, which all of their rows share.
pub fn shared_changes(a: &Night, b: &Night, dirs: [&Path; 2]) -> Vec<String> {
    let rows = pairs(a, b)
        .into_iter()
        .filter_map(|(_, sides)| match sides {
            [Some(old), Some(new)] if old.is_row() => Some([old, new]),
            _ => None,
        });
    // The verdict names no run, and only a run has the system's files.
    let Some([old, new]) = rows.min_by_key(|sides| sides.iter().any(|row| row.dir == ".")) else {
        return Vec::new();
    };
    let dirs = [dirs[0].join(&old.dir), dirs[1].join(&new.dir)];
    changes::between([&old.result, &new.result], Some(dirs))
}

/// The runs to compare, with the title of their row.
fn pairs<'a>(a: &'a Night, b: &'a Night) -> Vec<(String, [Option<&'a Run>; 2])> {
    if let ([a], [b]) = (a.runs.as_slice(), b.runs.as_slice())
        && a.result.cell != b.result.cell
    {
        return vec![(
            format!("{} → {}", a.result.cell, b.result.cell),
            [Some(a), Some(b)],
        )];
    }
    let mut seen = BTreeSet::new();
    let cells = a.runs.iter().chain(&b.runs).map(|run| &run.result.cell);
    let pair = |cell: &String| {
        let sides = [a, b].map(|night| night.runs.iter().find(|run| run.result.cell == *cell));
        (cell.clone(), sides)
    };
    cells.filter(|cell| seen.insert(*cell)).map(pair).collect()
}

/// One row for each figure of each fault: the fault, the figure, and its median and range on both sides.
pub fn impact(a: &Night, b: &Night) -> Vec<Vec<String>> {
    let pairs = pairs(a, b);
    let mut rows = Vec::new();
    for (cell, runs) in &pairs {
        let faults = [(a, runs[0]), (b, runs[1])].map(|(night, run)| {
            run.map_or_else(Vec::new, |run| {
                cell_impact::of_cell(night, &run.result.cell)
            })
        });
        for name in BTreeSet::from_iter(faults.iter().flatten().map(|it| &it.fault)) {
            let sides = faults
                .each_ref()
                .map(|all| all.iter().find(|it| it.fault == *name));
            let title = match pairs.len() {
                1 => name.clone(),
                _ => format!("{cell}: {name}"),
            };
            let mut title = text::printable(&title).into_owned();
            let mut add = |figure: &str, values: [Option<String>; 2]| {
                let values = values.map(|it| it.unwrap_or_else(|| "–".to_owned()));
                rows.push([[std::mem::take(&mut title), figure.to_owned()], values].concat());
            };
            for figure in Figure::ALL {
                if sides.iter().flatten().any(|it| it.shows(figure)) {
                    add(figure.title(), sides.map(|it| Some(it?.describe(figure))));
                }
            }
            add("based on", sides.map(|it| Some(it?.describe_samples())));
        }
    }
    rows
}

/// Returns whether both runs have the same outcome, and the comparison row for their cell.
fn cell_comparison_row(
    cell: &str,
    sides: [Option<&Run>; 2],
    dirs: Option<[&Path; 2]>,
) -> (bool, Vec<String>) {
    let labels =
        sides.map(|run| run.map_or("–".to_owned(), |run| Label::of(&run.result).to_string()));
    let differs = match sides {
        [Some(a), Some(b)] => {
            let dirs = dirs.map(|dirs| [dirs[0].join(&a.dir), dirs[1].join(&b.dir)]);
            let mut all = describe_violations(&a.result, &b.result);
            if !a.is_row() || dirs.is_none() {
                all.extend(changes::between([&a.result, &b.result], dirs));
            }
            all.join("\n")
        }
        _ => String::new(),
    };
    let cell_row =
        [cell, &labels[0], &labels[1], &differs].map(|part| text::printable(part).into_owned());
    (labels[0] == labels[1], cell_row.to_vec())
}

/// The violations that only one of two runs has.
fn describe_violations(a: &RunResult, b: &RunResult) -> Vec<String> {
    let mut changes = Vec::new();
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
    changes
}

/// One row for each count that differs: its property and name, and both values.
pub fn counts(a: &RunResult, b: &RunResult) -> Vec<Vec<String>> {
    index::numbers::differing_count_rows([a, b].map(|run| Cell { run, dir: "" }))
}
