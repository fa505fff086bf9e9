//! An assessment for the terminal: the table, each risk, and last what to change.

use std::path::Path;

use report::published::document::{Fact, labelled_lines};

use super::advice::{self, Difference};
use super::record::{AdvisedChange, Assessment, ChangeSet, EventResult};
use super::risks::Status;
use super::{page, wording};
use crate::runner::progress::display_path;
use support::output;

/// The widths of the columns after the first, apart from the last.
const WIDTHS: [usize; 3] = [14, 23, 14];

fn line(all: &Assessment, row: Vec<String>) -> String {
    let lengths = all.events.iter().map(|it| it.event.title.chars().count());
    let widths = [lengths.max().unwrap_or(0) + 2]
        .into_iter()
        .chain(WIDTHS)
        .chain([0]);
    let mut text = String::new();
    for (cell, width) in row.iter().zip(widths) {
        text += &format!("{cell:width$}  ");
    }
    text.trim_end().to_owned()
}

/// A row of the table, with a line for each of its details.
fn row(all: &Assessment, result: &EventResult, cells: Vec<String>) -> String {
    let mut text = line(all, cells);
    for detail in wording::details(all, result) {
        text += &format!("\n    {detail}");
    }
    text
}

/// The row of an event that has just been decided. The changes against its risks are not known yet.
pub fn row_while_running(all: &Assessment, result: &EventResult) -> String {
    if result.runs.iter().any(|run| run.failed_start.is_some()) && result.event.faults.is_empty() {
        let subject = if all.application.is_some() {
            "The service does not work."
        } else {
            "The cluster does not start."
        };
        return subject.to_owned();
    }
    let mut cells = wording::row(all, result);
    if !all.risks(result).is_empty() && all.application.is_none() {
        cells.pop();
    }
    row(all, result, cells)
}

fn paragraph(title: &str, listing: &str, facts: &[Fact]) -> String {
    let mut text = format!("\n{title}\n");
    for line in listing.lines().chain(labelled_lines(facts).lines()) {
        text += &format!("  {line}\n");
    }
    text
}

fn table_of_differences(all: &Assessment, titles: [&str; 2], rows: &[Difference]) -> String {
    let cell = |result: &EventResult| {
        if all.status(result) == Status::NotTried
            || result.runs.is_empty() && all.risks(result).is_empty()
        {
            return advice::cost(all, result);
        }
        format!(
            "{} {}",
            wording::sign(all, result)[0],
            advice::cost(all, result)
        )
    };
    let mut table = vec![["event", titles[0], titles[1]].map(str::to_owned)];
    for row in rows {
        let mark = if row.is_worse { "  (worse)" } else { "" };
        table.push([
            row.before.event.title.clone(),
            cell(&row.before),
            cell(&row.after) + mark,
        ]);
    }
    let [first, second] = [0, 1].map(|column| {
        let lengths = table.iter().map(|row| row[column].chars().count());
        lengths.max().unwrap_or(0)
    });
    let mut text = "\n".to_owned();
    for [event, before, after] in table {
        text += &format!("{event:first$}  {before:second$}  {after}\n");
    }
    text
}

fn risk(all: &Assessment, result: &EventResult, title: &str) -> String {
    let mut facts = advice::facts_of_runs(all, result);
    if let Some(set) = all.change_set_of(result) {
        facts.extend(advice::facts_of_fate(all, set, result));
    }
    let logs = page::quoted_logs(all, result).unwrap_or_default();
    paragraph(&format!("{title}."), &logs, &facts)
}

fn change(all: &Assessment, title: &str, change: &AdvisedChange) -> String {
    let mut edits = advice::edits(change);
    for command in &change.advice.commands {
        edits += &format!("In a running cluster: {command}\n");
    }
    paragraph(title, &edits, &advice::facts_of_change(all, change))
}

fn change_set(all: &Assessment, set: &ChangeSet) -> String {
    let mut text = format!("\n{}\n", set.headline(all));
    for (number, advised) in (1..).zip(&set.changes) {
        let title = format!("{number}. {}", advice::title(all, advised));
        text += &change(all, &title, advised);
    }
    if !set.changes.is_empty() {
        text += &table_of_differences(all, ["now", "with the changes"], &set.differences(all));
    }
    for result in set.further_risks(all) {
        let title = format!(
            "With the changes: {}.",
            wording::title_of_risk(all, &result)
        );
        text += &paragraph(&title, "", &advice::facts_of_runs(all, &result));
    }
    for alternative in &set.alternatives {
        text += &change(
            all,
            &advice::title_of_alternative(set, alternative),
            alternative,
        );
        let differences = set.differences_with(all, alternative);
        text += &table_of_differences(all, ["without it", "with it"], &differences);
    }
    text
}

pub fn print(dir: &Path, all: &Assessment) {
    let work = String::from_iter(all.describe_work().map(|work| format!(". {work}")));
    let mut text = format!(
        "\n{}: {}{work}\n\n",
        wording::subject(all),
        wording::totals(all)
    );
    text += &line(
        all,
        wording::columns(all)
            .into_iter()
            .map(str::to_owned)
            .collect(),
    );
    text += "\n";
    for result in page::shown(all) {
        text += &row(all, result, wording::row_with_numbers(all, result));
        text += "\n";
    }
    for (result, title) in page::at_risk(all) {
        text += &risk(all, result, &title);
    }
    for set in &all.change_sets {
        text += &change_set(all, set);
    }
    let regressions = page::impact_trends(dir, all).latest();
    for finding in regressions.findings() {
        text += &format!("\n{finding}\n");
    }
    for warning in &regressions.warnings {
        text += &format!("warning: {warning}\n");
    }
    let facts = [wording::margins(all), page::remarks(all)].concat();
    text += &format!("\n{}", labelled_lines(&facts));
    if all.notes.iter().any(|note| !page::is_remark(note)) {
        text += "The report lists what the tested copy replaced, left out or assumed.\n";
    }
    text += &display_path(&dir.join("index.html"));
    output::line(report::printable(&text));
}
