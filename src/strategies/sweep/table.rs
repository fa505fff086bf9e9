//! The table of a sweep: messages by faults, grouped by variant and script.

use std::fmt::Write as _;

use report::printable;

use super::columns::{COLUMNS, Column};
use super::findings::Finding;
use super::record::{Case, CaseRun, Status, Step, Sweep};

/// The most characters in a line of text.
pub(super) const WIDTH: usize = 120;
/// The column of the quiet conversations.
const NO_FAULT: &str = "none";

pub(super) const LEGEND: &str = "✓ passed  ✗N finding N  ≈ limit of every lease  ~ documented  · not reached  ? undecided  - not run";

pub(super) struct Table<'a> {
    /// The faults that some case has.
    pub faults: Vec<&'static Column>,
    /// Each conversation's name and rows.
    pub groups: Vec<(String, Vec<Row<'a>>)>,
}

pub(super) struct Row<'a> {
    pub label: String,
    /// One for each title; `None` where no case was planned.
    pub entries: Vec<Option<Entry<'a>>>,
}

pub(super) struct Entry<'a> {
    pub run: Option<&'a CaseRun>,
    /// The number of the finding that the run shows.
    pub finding: Option<usize>,
    /// Whether that finding is not a known one.
    pub is_new: bool,
}

impl Entry<'_> {
    pub fn symbol(&self) -> String {
        let symbol = match (self.finding, self.run.map(|it| &it.status)) {
            (Some(number), _) => return format!("✗{number}"),
            (_, Some(Status::Passed)) => "✓",
            (_, Some(Status::LeaseLimit)) => "≈",
            (_, Some(Status::Violated(_))) => "~",
            (_, Some(Status::NotReached)) => "·",
            (_, Some(Status::Undecided(_))) => "?",
            (_, None) => "-",
        };
        symbol.to_owned()
    }
}

/// Describes a step: `acquire: create reply 2`.
fn describe_step(step: &Step) -> String {
    let direction = if step.is_request { "request" } else { "reply" };
    let message = format!("{} {direction} {}", step.command, step.nth);
    format!("{}: {}", step.step, message.trim_start())
}

fn describe_conversation(case: &Case) -> String {
    match &*case.variant {
        "" => case.script.clone(),
        variant => format!("{} (variant {variant})", case.script),
    }
}

/// Describes a case: `waits, drop at acquire: create reply 2`.
pub fn describe_case(case: &Case) -> String {
    let conversation = describe_conversation(case);
    match &case.aim {
        Some(aim) => format!(
            "{conversation}, {} at {}",
            aim.column,
            describe_step(&aim.step)
        ),
        None => format!("{conversation}, without a fault"),
    }
}

fn column_of(case: &Case) -> &str {
    case.aim.as_ref().map_or(NO_FAULT, |it| &it.column)
}

impl<'a> Table<'a> {
    pub fn of(sweep: &'a Sweep, findings: &[Finding<'_>]) -> Table<'a> {
        let is_used = |column: &&Column| sweep.cases.iter().any(|it| column_of(it) == column.name);
        let mut table = Table {
            faults: COLUMNS.iter().filter(is_used).collect(),
            groups: Vec::new(),
        };
        let entry = |index: &usize| {
            let run = sweep.cases[*index].entry();
            let finding = run
                .and_then(|it| it.status.undocumented())
                .and_then(|violated| {
                    findings.iter().find(|it| {
                        it.cases.contains(index) && it.fingerprints.contains(&*violated.fingerprint)
                    })
                });
            Entry {
                run,
                finding: finding.map(|it| it.number),
                is_new: finding.is_some_and(|it| it.known.is_none()),
            }
        };
        for cases in sweep.cases_by_step() {
            let first = &sweep.cases[cases[0]];
            let in_column = |title| {
                let own = cases
                    .iter()
                    .filter(|&&it| column_of(&sweep.cases[it]) == title);
                // A conversation may be recorded more than once, and a pass must not hide the rest.
                own.map(entry).max_by_key(|it| {
                    (
                        it.is_new,
                        it.finding.is_some(),
                        it.run.is_none_or(|run| !run.status.is_pass()),
                    )
                })
            };
            let row = Row {
                label: first
                    .aim
                    .as_ref()
                    .map_or("without a fault".to_owned(), |it| describe_step(&it.step)),
                entries: table.titles().map(in_column).collect(),
            };
            let name = describe_conversation(first);
            match table.groups.iter_mut().find(|(title, _)| *title == name) {
                Some((_, rows)) => rows.push(row),
                None => table.groups.push((name, vec![row])),
            }
        }
        table
    }

    pub fn titles(&self) -> impl Iterator<Item = &'static str> {
        [NO_FAULT]
            .into_iter()
            .chain(self.faults.iter().map(|it| it.name))
    }

    /// The table and its legend, within [`WIDTH`].
    pub fn as_text(&self) -> String {
        let mut lines: Vec<(String, Vec<String>)> = Vec::new();
        for (name, rows) in &self.groups {
            lines.push((name.clone(), self.titles().map(str::to_owned).collect()));
            lines.extend(rows.iter().map(|row| {
                let symbols = row
                    .entries
                    .iter()
                    .map(|it| it.as_ref().map(Entry::symbol).unwrap_or_default());
                (format!("  {}", row.label), symbols.collect())
            }));
            lines.push(Default::default());
        }
        let room = WIDTH - self.titles().map(|it| it.len() + 2).sum::<usize>();
        let width = lines
            .iter()
            .map(|(title, _)| fit(title, room).chars().count())
            .max()
            .unwrap_or(0);
        let mut text = String::new();
        for (label, cells) in lines {
            let mut line = format!("{:width$}", fit(&label, room));
            for (cell, title) in cells.iter().zip(self.titles()) {
                let _ = write!(line, "  {cell:^0$}", title.len());
            }
            let _ = writeln!(text, "{}", line.trim_end());
        }
        let _ = writeln!(text, "{LEGEND}");
        let faults = self
            .faults
            .iter()
            .map(|it| vec![it.name.to_owned(), it.about.to_owned()]);
        text + &report::terminal::list(&Vec::from_iter(faults), Some(WIDTH))
    }
}

/// Shortens a label in the middle, because its ends name the step and the direction.
fn fit(label: &str, width: usize) -> String {
    let mut chars = Vec::from_iter(printable(label).replace('\n', " ").chars());
    if chars.len() > width {
        let head = width / 3;
        chars.splice(head..=head + chars.len() - width, ['…']);
    }
    String::from_iter(chars)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::sweep::findings::tests::sweep_of;

    #[test]
    fn each_case_is_in_the_row_of_its_step_and_the_column_of_its_fault() {
        let sweep = sweep_of(&[
            " alone -: passed",
            " waits -: undecided",
            " alone acquire drop: x passed",
            " alone acquire kill: missed control=passed",
            " alone release kill: limit",
        ]);
        let text = Table::of(&sweep, &sweep.findings()).as_text();
        let expected = [
            "alone                   none  drop  kill",
            "  without a fault        ✓",
            "  acquire: SET reply 1         ✗1    ·",
            "  release: SET reply 1               ≈",
            "",
            "waits                   none  drop  kill",
            "  without a fault        ?",
        ];
        assert!(text.starts_with(&expected.join("\n")), "{text}");
    }

    #[test]
    fn a_long_step_fits_beside_every_fault() {
        let cases = Vec::from_iter(
            COLUMNS
                .iter()
                .map(|it| format!(" alone {} {}: x", "é".repeat(200), it.name)),
        );
        let sweep = sweep_of(&Vec::from_iter(cases.iter().map(String::as_str)));
        let text = Table::of(&sweep, &sweep.findings()).as_text();
        assert!(
            text.lines().all(|it| it.chars().count() <= WIDTH) && text.contains("reply 1"),
            "{text}"
        );
    }
}
