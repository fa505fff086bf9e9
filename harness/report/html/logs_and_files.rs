//! Report sections for the node logs around a violation and for the files of the run.

use maud::{Html, html};

use super::{Focus, Page};
use crate::logs::{Line, Log};
use crate::{link, text};
use records::result::ARTIFACTS;

/// At most this many log files are linked.
const FILES_MAX: usize = 60;
/// A link locates a log line by at most this many of its characters.
const FRAGMENT_CHARS_MAX: usize = 80;

const FULL: &str = "with the operations that were checked during the run";
/// The files that a run may write, with their descriptions.
const FILES: [(&str, &str); 7] = [
    ("history.jsonl", "every operation, fault and observation"),
    ("history.jsonl.zst", "the history, compressed"),
    ("full-history.jsonl", FULL),
    ("full-history.jsonl.zst", FULL),
    ("faults.jsonl", "the fault ledger, with evidence"),
    ("plan.toml", "the plan to repeat this run"),
    ("result.json", "the machine-readable result"),
];

impl Page<'_> {
    /// The section with the log lines, which opens at the first event of the counterexample.
    pub(super) fn logs_section(&self) -> Html {
        let Some(focus) = self.focus else {
            return html! {};
        };
        let (lines, logs) = (&self.logs.lines, &self.logs.logs);
        let with_warnings: Vec<&Log> = logs.iter().filter(|log| log.warning.is_some()).collect();
        html! {
            @if !logs.is_empty() {
                h2 id="logs" { "Logs" small { "all nodes, on the run's time axis" } }
                @if self.run.clock_zero.is_none() {
                    p.muted { "This result does not record when its clock started, so log lines cannot be aligned. The logs are \
                        among the " a href="#files" { "files" } "." }
                } @else if lines.is_empty() {
                    p.muted { "No log has a line with a timestamp from this run." }
                } @else {
                    (self.log_table(focus))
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

    /// The lines, with marks for the first event and the violation. The script hides the rows
    /// outside the timeline's zoom.
    fn log_table(&self, focus: Focus) -> Html {
        let (lines, logs) = (&self.logs.lines, &self.logs.logs);
        let [first, broken] = [focus.first_event, focus.violation]
            .map(|time| lines.partition_point(|line| line.at <= time));
        let rows =
            |lines: &[Line]| html! { @for line in lines { (log_row(&logs[line.log], line)) } };
        let mark = |id: &str, class: &str, at: u64, words: &str| {
            html! {
                tr id=(id) class=(class) data-at=(at) { td.t { (text::format_seconds(at)) } td {} td { (words) } }
            }
        };
        html! {
            p.muted {
                "Go to the " a href="#log-first" { "first event" } " or the " a href="#log-violation" { "violation" } ". "
                @if self.logs.timed_lines > lines.len() as u64 {
                    "This page has " (text::format_thousands(lines.len() as u64)) " of "
                    (text::plural(self.logs.timed_lines, "line")) ": those nearest to the counterexample, and a sample \
                    of the rest. Each links to "
                    @if self.in_archive.is_some() { "the archive with its file. " } @else { "its file. " }
                }
                output id="log-range" {}
            }
            div.scroll id="log" tabindex="0" { table.wide.log {
                thead { tr { th scope="col" { "t (s)" } th scope="col" { "log" } th scope="col" { "line" } } }
                tbody {
                    (rows(&lines[..first]))
                    (mark("log-first", "first", focus.first_event, "▸ the first event of the counterexample"))
                    (rows(&lines[first..broken]))
                    (mark("log-violation", "bad", focus.violation, "✗ the violation"))
                    (rows(&lines[broken..]))
                }
            } }
        }
    }

    pub(super) fn files_section(&self) -> Html {
        let Some(dir) = self.dir else {
            return html! {};
        };
        // The result is written after this page.
        let is_there = |name: &str| name == records::night::RESULT || dir.join(name).is_file();
        let logs = self.logs.logs.iter().filter(|log| log.bytes > 0);
        let artifacts = records::inventory::files_below(&dir.join(ARTIFACTS)).unwrap_or_default();
        let artifacts = artifacts
            .iter()
            .map(|file| format!("{ARTIFACTS}/{}", file.display()));
        html! {
            h2 id="files" { "Files" small { @if let Some(path) = self.in_archive { "in the archive, below " (path) } @else { "in the run directory" } } }
            div.two {
                section { table { tbody {
                    @for (name, about) in FILES.iter().filter(|(name, _)| is_there(name)) {
                        tr { th scope="row" { a href=(link::to_path(name)) { (name) } } td { (about) } }
                    }
                    @for path in artifacts.take(FILES_MAX) {
                        tr { th scope="row" { a href=(link::to_path(&path)) { (path) } } td { "written by the command" } }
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

fn log_row(log: &Log, line: &Line) -> Html {
    let start: String = line.text.trim().chars().take(FRAGMENT_CHARS_MAX).collect();
    // Text fragments match only whole words.
    let start = start.rsplit_once(' ').map_or(&*start, |(words, _)| words);
    html! {
        tr data-at=(line.at) {
            td.t { (text::format_seconds(line.at)) }
            td.w { a href=(link::to_fragment(&log.path, start)) { (log.node) " " (log.name) ":" (line.number) } }
            td { (line.text) }
        }
    }
}
