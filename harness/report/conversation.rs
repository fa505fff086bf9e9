//! One timeline of a run's calls, faults and wire messages, followed by the server's keys.
//!
//! `rows` reads the history, and this file presents the rows as HTML and as text.

mod rows;
#[cfg(test)]
mod tests;

use std::path::Path;

use history::History;
use maud::{Html, html};

use crate::diagnostics::{Content, DiagnosticFile};
use crate::text::{format_seconds, plural, printable};
use records::result::RunResult;
use rows::{Row, Source};

/// The most rows on a page.
pub const ROWS_MAX: usize = 200;
/// The most lines of the servers' keys on a page.
pub const KEYS_MAX: usize = 40;
const PAYLOAD_CHARS_MAX: usize = 240;

pub struct Conversation {
    rows: Vec<Row>,
    /// The lines that the `diagnose` hook printed, each with its node; `None` if it did not run.
    keys: Option<Vec<String>>,
}

impl Conversation {
    /// The timeline of a run, if its history has wire messages. The keys are read from `dir`.
    pub fn of(run: &RunResult, history: &History, dir: Option<&Path>) -> Option<Conversation> {
        history.harness_events().find(|&it| rows::is_message(it))?;
        let counterexamples = run
            .violated_properties()
            .filter_map(|it| it.checked.counterexample.as_ref());
        let cited = counterexamples.flat_map(|it| &it.rows).map(|row| row.event);
        Some(Conversation {
            rows: rows::read(history, &cited.collect()),
            keys: dir.and_then(read_keys),
        })
    }

    /// The most important rows, in the order of time. Among equals, those near the fault or an event of
    /// the counterexample are kept.
    fn select(&self, rows_max: usize) -> Vec<&Row> {
        let best = self.rows.iter().map(|row| row.rank).min();
        let anchors = self.rows.iter().filter(|row| Some(row.rank) == best);
        let anchors = Vec::from_iter(anchors.map(|row| row.at).take(ROWS_MAX));
        let distance = |row: &Row| anchors.iter().map(|at| at.abs_diff(row.at)).min();
        let mut rows = Vec::from_iter(self.rows.iter().enumerate());
        rows.sort_by_cached_key(|(_, row)| (row.rank, distance(row)));
        rows.truncate(rows_max);
        rows.sort_by_key(|&(index, _)| index);
        rows.into_iter().map(|(_, row)| row).collect()
    }

    fn key_lines(&self, lines_max: usize) -> Option<Vec<String>> {
        let keys = self.keys.as_ref()?;
        let mut lines = Vec::from_iter(
            keys.iter()
                .take(lines_max)
                .map(|it| one_line(it, PAYLOAD_CHARS_MAX)),
        );
        if keys.len() > lines_max {
            lines.push(format!(
                "and {}",
                plural((keys.len() - lines_max) as u64, "more line")
            ));
        }
        Some(lines)
    }

    pub fn as_html(&self) -> Html {
        let rows = self.select(ROWS_MAX);
        let omitted = (self.rows.len() - rows.len()) as u64;
        html! {
            div.scroll { table.wide {
                thead { tr {
                    th.n scope="col" { "time (s)" }
                    @for title in ["who", "connection", "call or message", "content"] { th scope="col" { (title) } }
                } }
                tbody { @for row in rows { (row_as_html(row)) } }
            } }
            @if omitted > 0 { p.muted { "The history has " (plural(omitted, "more row")) "." } }
            @if let Some(keys) = self.key_lines(KEYS_MAX) {
                h3 { "The server's keys at the end" }
                pre { (keys.join("\n")) }
            }
        }
    }

    /// The timeline as lines of at most `width` characters. `>` marks the message of a fault.
    pub fn as_lines(&self, rows_max: usize, keys_max: usize, width: usize) -> Vec<String> {
        let rows = self.select(rows_max);
        let who_width = rows
            .iter()
            .map(|row| row.who.len())
            .max()
            .unwrap_or(0)
            .min(width);
        let mut lines = Vec::from_iter(rows.iter().map(|row| {
            let mark = if row.is_marked { '>' } else { ' ' };
            let indent = if row.source == Source::Wire { "  " } else { "" };
            let parts = [
                &*row.connection,
                &row.what,
                &row.fate,
                &row.repetitions(),
                &row.payload,
            ];
            let text = Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty())).join(" ");
            format!(
                "{mark}{:>6} s  {:who_width$}  {indent}{text}",
                format_seconds(row.at),
                row.who
            )
        }));
        let keys = self.key_lines(keys_max).unwrap_or_default();
        lines.extend(keys.iter().map(|line| format!("     keys  {line}")));
        lines.iter().map(|line| one_line(line, width)).collect()
    }
}

fn row_as_html(row: &Row) -> Html {
    html! {
        tr.bad[row.is_marked].first[row.source == Source::Fault].muted[row.source == Source::Wire && !row.is_marked] {
            td.n { (format_seconds(row.at)) }
            td.w { (row.who) }
            td.w { (row.connection) }
            td.any {
                (one_line(&row.what, PAYLOAD_CHARS_MAX))
                @if !row.fate.is_empty() { " " span.v.bad[row.is_marked].warn[!row.is_marked] { (row.fate) } }
                @if row.repeats > 0 { " " small { (row.repetitions()) } }
            }
            td.any { @if !row.payload.is_empty() { code { (one_line(&row.payload, PAYLOAD_CHARS_MAX)) } } }
        }
    }
}

fn one_line(text: &str, chars_max: usize) -> String {
    let text = printable(text).replace('\n', " ");
    match text.chars().nth(chars_max) {
        Some(_) => format!("{text:.0$}…", chars_max.saturating_sub(1)),
        None => text,
    }
}

fn hook_outputs(run: &Path) -> impl Iterator<Item = DiagnosticFile> {
    DiagnosticFile::list(run)
        .into_iter()
        .filter(|it| it.content == Content::HookOutput)
}

/// The files with the servers' keys, relative to the run's directory.
pub fn key_files(run: &Path) -> Vec<String> {
    hook_outputs(run).map(|it| it.path).collect()
}

fn read_keys(run: &Path) -> Option<Vec<String>> {
    let mut lines = Vec::new();
    for file in hook_outputs(run) {
        let (text, node) = (
            file.read(run),
            file.title.split(':').next().unwrap_or_default(),
        );
        let text = Some(text.trim())
            .filter(|it| !it.is_empty())
            .unwrap_or("(no output)");
        lines.extend(text.lines().map(|line| format!("{node}: {line}")));
    }
    (!lines.is_empty()).then_some(lines)
}
