//! Report sections for the node logs around a violation and for the files of the run.

use maud::{Markup, html};

use super::Page;
use crate::logs::{Line, Log};
use crate::{link, text};

/// At most this many log files are linked.
const FILES_MAX: usize = 60;
/// A link locates a log line by at most this many of its characters.
const FRAGMENT_CHARS_MAX: usize = 80;

/// The files that every run writes, with their descriptions.
const FILES: [(&str, &str); 4] = [
    ("history.jsonl", "every operation, fault and observation"),
    ("faults.jsonl", "the fault ledger, with evidence"),
    ("plan.toml", "the plan to repeat this run"),
    ("result.json", "the machine-readable result"),
];

impl Page<'_> {
    /// The section with the log lines around the first violation.
    pub(super) fn logs_section(&self) -> Markup {
        let Some(&moment) = self.violations.first() else {
            return html! {};
        };
        let (lines, logs) = (&self.logs.lines, &self.logs.logs);
        let broken = lines.partition_point(|line| line.at <= moment);
        let with_warnings: Vec<&Log> = logs.iter().filter(|log| log.warning.is_some()).collect();
        html! {
            @if !logs.is_empty() {
                h2 id="logs" { "Logs around the violation" small { "all nodes, on the run's time axis" } }
                @if self.run.clock_zero.is_none() {
                    p.muted { "This result does not record when its clock started, so log lines cannot be aligned. The logs are \
                        among the " a href="#files" { "files" } "." }
                } @else if lines.is_empty() {
                    p.muted { "No log has a line from the ten seconds before the violation to two seconds after it." }
                } @else {
                    div.scroll { table.wide.log {
                        thead { tr { th scope="col" { "t (s)" } th scope="col" { "log" } th scope="col" { "line" } } }
                        tbody {
                            @for line in &lines[..broken] { (log_row(&logs[line.log], line)) }
                            tr.bad { td.t { (text::format_seconds(moment)) } td {} td { "✗ the violation" } }
                            @for line in &lines[broken..] { (log_row(&logs[line.log], line)) }
                        }
                    } }
                }
                @for log in with_warnings {
                    p.muted { a href=(link::to_path(&log.path)) { (log.path) } ": " (log.warning.as_deref().unwrap_or_default()) }
                }
                @for band in self.timeline.bands.iter().filter(|band| band.moves_clocks) {
                    p.muted { "The clock of " (band.target) " was skewed from " (text::format_seconds(band.begin))
                        " s on: its log lines are placed by their skewed timestamps." }
                }
            }
        }
    }

    pub(super) fn files_section(&self) -> Markup {
        let Some(dir) = self.dir else {
            return html! {};
        };
        // The result is written after this page.
        let is_there = |name: &str| name == crate::night::RESULT || dir.join(name).is_file();
        let logs = self.logs.logs.iter().filter(|log| log.bytes > 0);
        html! {
            h2 id="files" { "Files" small { "in the run directory" } }
            div.two {
                section { table { tbody {
                    @for (name, about) in FILES.iter().filter(|(name, _)| is_there(name)) {
                        tr { th scope="row" { a href=(link::to_path(name)) { (name) } } td { (about) } }
                    }
                } } }
                section { div.scroll { table { tbody {
                    @for log in logs.clone().take(FILES_MAX) {
                        tr { th scope="row" { (log.node) } td { a href=(link::to_path(&log.path)) { (log.name) } }
                            td.n { (text::format_bytes(log.bytes)) } }
                    }
                } } }
                @if logs.clone().count() > FILES_MAX { p.muted { "There are more in nodes/." } } }
            }
        }
    }
}

fn log_row(log: &Log, line: &Line) -> Markup {
    let start: String = line.text.trim().chars().take(FRAGMENT_CHARS_MAX).collect();
    // Text fragments match only whole words.
    let start = start.rsplit_once(' ').map_or(&*start, |(words, _)| words);
    html! {
        tr {
            td.t { (text::format_seconds(line.at)) }
            td.w { a href=(link::to_fragment(&log.path, start)) { (log.node) " " (log.name) ":" (line.number) } }
            td { (text::truncate_long(&line.text)) }
        }
    }
}
