//! Renders the report of one run as a self-contained HTML file. It has light and dark themes, and
//! needs neither a network nor scripts.
//!
//! The outcome and the impact come first, then the evidence, trend, faults and replay command.
//! Counterexamples, charts, logs and details follow. `maud` escapes all text from the run.

mod cards;
mod charts;
mod diagnostics;
mod evidence;
mod impact;
mod logs_and_files;
mod operation;
mod tables;
#[cfg(test)]
mod tests;

use crate::RunLines as _;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use checkers::impact::Impact;
use history::History;
use maud::{DOCTYPE, Html, html};
use regex::Regex;

use crate::conversation::Conversation;
use crate::diagnostics::DiagnosticFile;
use crate::label::Label;
use crate::logs::{self, Logs};
use crate::published::{EVIDENCE, unpacking_command};
use crate::samples::Samples;
use crate::story::CounterexampleView;
use crate::text;
use crate::timeline::Timeline;
use crate::trends::{NIGHTS_SHOWN, Trends};
use records::result::{Outcome, Property, RunResult};

/// The style sheet of all pages.
pub const STYLE: &str = include_str!("html/style.css");
const SCRIPT: &str = include_str!("html/page.js");

/// The way from a published run's page to its report.
const REPORT_ROOT: &str = "../..";
/// More marks of violations would hide the timeline.
const MARKS_MAX: usize = 100;

/// The content security policy, which forbids loading external resources.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'";

/// The data that the sections of the page are rendered from.
struct Page<'a> {
    run: &'a RunResult,
    history: &'a History,
    impacts: Vec<Impact>,
    timeline: Timeline,
    conversation: Option<Conversation>,
    samples: Samples,
    stories: Vec<(&'a Property, CounterexampleView)>,
    /// The times at which asserted properties were violated, in ns and in order.
    violations: Vec<u64>,
    focus: Option<Focus>,
    /// The run's directory, if its files are available.
    dir: Option<&'a Path>,
    /// That directory's path in the archive of a published report, if the page lies outside it.
    in_archive: Option<&'a str>,
    logs: Logs,
    diagnostics: Vec<DiagnosticFile>,
    trends: Trends,
}

/// The times of the leading counterexample of an asserted property, in ns.
#[derive(Clone, Copy)]
struct Focus {
    first_event: u64,
    violation: u64,
}

/// Renders the report of a run, in time linear in the history and with bounded size. With the run's
/// directory, the report includes its logs and the trend of earlier suite runs.
pub fn render(run: &RunResult, history: &History, dir: Option<&Path>) -> String {
    render_page(run, history, dir, None)
}

/// Like [`render`], for a page at `path` in a published report whose archive has the run's files there.
pub fn render_beside_archive(run: &RunResult, history: &History, dir: &Path, path: &str) -> String {
    // A browser cannot follow a link into the archive, so it gets the archive.
    static FILE_LINK: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r##"<a href="([^".:#][^":#]*)(#[^"]*)?"[^>]*>"##).expect("a valid pattern")
    });
    let page = render_page(run, history, Some(dir), Some(path));
    let link = format!(r#"<a href="{REPORT_ROOT}/{EVIDENCE}" title="$1 is in this archive">"#);
    FILE_LINK.replace_all(&page, link).into_owned()
}

fn render_page(
    run: &RunResult,
    history: &History,
    dir: Option<&Path>,
    in_archive: Option<&str>,
) -> String {
    let timeline = Timeline::of(run, history);
    let mut stories: Vec<(&Property, CounterexampleView)> =
        crate::most_basic_first(&run.properties)
            .into_iter()
            .filter_map(|property| {
                let counterexample = property.checked.counterexample.as_ref()?;
                let story = CounterexampleView::of(counterexample, history, Some(&timeline));
                Some((property, story))
            })
            .collect();
    stories.sort_by_key(|(property, _)| (!property.asserted, !property.is_red()));
    let asserted = stories.iter().filter(|it| it.0.asserted);
    let dated = Vec::from_iter(asserted.filter_map(|it| focus_of(run, history, &it.1)));
    let mut violations = BTreeSet::from_iter(dated.iter().map(|it| it.violation));
    let earliest = violations.first().copied();
    // A counterexample shows only one of the stale writes.
    if run.violated().any(|name| name == "stale-writes") {
        let accepted = checkers::impact::stale_write_times(history);
        violations.extend(accepted.into_iter().take(MARKS_MAX));
    }
    let violations = Vec::from_iter(violations);
    let focus = dated.first().copied();
    let moment = focus.map(|focus| focus.violation);
    let samples = Samples::of(history, timeline.end, moment);
    let times = focus
        .iter()
        .flat_map(|it| [it.first_event, it.violation])
        .chain(earliest);
    let times = Vec::from_iter(times);
    let logs = dir.map(|dir| Logs::read(dir, run.clock_zero, &times, timeline.end));
    let trends = dir.map(|dir| Trends::of_run(dir, run, NIGHTS_SHOWN));
    let page = Page {
        run,
        history,
        impacts: run.impacts(),
        timeline,
        conversation: Conversation::of(run, history, dir),
        samples,
        stories,
        violations,
        focus,
        dir,
        in_archive,
        logs: logs.unwrap_or_default(),
        diagnostics: dir.map(DiagnosticFile::list).unwrap_or_default(),
        trends: trends.unwrap_or_default(),
    };
    let label = Label::of(run);
    let title = format!(
        "{}{} · {}/{} · schism",
        label.words,
        label.caveat(),
        run.suite,
        run.cell
    );
    document(&title, &page.body()).into_string()
}

fn focus_of(run: &RunResult, history: &History, story: &CounterexampleView) -> Option<Focus> {
    let violation = violation_time(run, history, story)?;
    let times = story.rows.iter().map(|row| row.at);
    Some(Focus {
        first_event: times.fold(violation, u64::min),
        violation,
    })
}

/// The time of a violation. Logs are scanned at the end of a run, so a log match is dated by its
/// line's timestamp.
fn violation_time(run: &RunResult, history: &History, story: &CounterexampleView) -> Option<u64> {
    let breaking = story.rows.iter().find(|row| row.is_violation)?;
    let event = history.event(breaking.event?);
    if !event.is_observer() || event.f() != "log" {
        return story.violated_at;
    }
    let found = event.value().get("found")?.as_list()?.next()?;
    logs::time_of(run.clock_zero?, found.get("text")?.as_str()?)
}

/// Wraps a body in a complete HTML document.
pub fn document(title: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                (body)
                script { (Html::from_already_escaped_const(SCRIPT)) }
            }
        }
    }
}

impl Page<'_> {
    fn body(&self) -> Html {
        html! {
            (self.banner())
            (self.table_of_contents())
            main {
                (self.impact_section())
                (self.summary_cards())
                (self.counterexample_sections())
                @if let Some(conversation) = &self.conversation {
                    h2 id="conversation" { "Conversation" small { "calls, faults and messages on the wire" } }
                    (conversation.as_html())
                }
                (self.diagnostics_section())
                (self.charts_section())
                (self.logs_section())
                (self.properties_section())
                (self.elections_section())
                (self.faults_section())
                (self.operations_section())
                (self.coverage_section())
                (self.harness_section())
                (self.environment_section())
                (self.files_section())
                (self.notes_section())
                footer {
                    "schism, run " code { (self.run.id) } "; " code data-copy { (self.command("check", "")) } " in the directory of this \
                     file checks the history again."
                }
            }
        }
    }

    /// A command on the run's directory, or on a file in it, for a shell in the directory of the page.
    fn command(&self, verb: &str, file: &str) -> String {
        match self.in_archive {
            Some(path) => {
                let unpack = unpacking_command(&format!("{REPORT_ROOT}/"));
                format!("{unpack} && schism {verb} unpacked/{path}/{file}")
            }
            None => format!("schism {verb} ./{file}"),
        }
    }

    fn banner(&self) -> Html {
        let run = self.run;
        let report_link = self.in_archive.map(|_| format!("{REPORT_ROOT}/index.html"));
        let label = Label::of(run);
        html! {
            header class=(label.style) {
                div {
                    h1 { (label) }
                    span.what { a href=[report_link.or_else(|| self.suite_run_link())] { (run.suite) } " / " (run.cell) " · " (crate::settings::describe_workloads(run)) " on "
                        (run.system.name) " " (run.system.version)
                        @if let Some(violation_age) = self.first_seen_label() { " · " b { (violation_age) } } }
                    @if run.outcome != Outcome::Passed { p { (text::truncate_long(&run.sentence)) } }
                    @if let Some((faults, cost)) = crate::impact::worst(&self.impacts) {
                        p { (text::truncate_long(&faults)) ": " b { (text::truncate_long(&cost)) } }
                    }
                    @if run.outcome == Outcome::Passed { p { (text::truncate_long(&run.sentence)) } }
                    @for spot in run.blind_spot_lines() { p { (spot) } }
                    @if matches!(run.outcome, Outcome::Violation | Outcome::KnownViolation | Outcome::Passed) { (self.verdict_caveats()) }
                }
            }
        }
    }

    /// Reports harness failures, missing assertions and unverified faults beside the verdict.
    fn verdict_caveats(&self) -> Html {
        let failed: Vec<&str> = self
            .run
            .harness
            .iter()
            .filter(|stage| stage.error.is_some())
            .map(|stage| stage.name.as_str())
            .collect();
        let missed = self.run.faults.iter().filter(|fault| !fault.landed).count() as u64;
        let version = self.run.environment.get("schism");
        let other_version = version.filter(|version| *version != env!("CARGO_PKG_VERSION"));
        html! {
            @if let Some(version) = other_version {
                p.more { "schism " (version) " gave this verdict. Run " code { (self.command("check", "")) } " to judge the history by the current rules." }
            }
            @if !failed.is_empty() {
                p.more { "The harness also failed in stage " (failed.join(", ")) "." }
            }
            @if !self.run.properties.iter().any(|property| property.asserted) {
                p.more { "No asserted property was checked." }
            }
            @if missed > 0 {
                p.more { (text::plural(missed, "planned fault")) " could not be verified; see the fault ledger." }
            }
        }
    }

    fn table_of_contents(&self) -> Html {
        html! {
            nav aria-label="contents" {
                @if !self.impacts.is_empty() { a href="#impact" { "Impact" } }
                @if !self.stories.is_empty() { a href="#happened" { "What happened" } }
                @if self.conversation.is_some() { a href="#conversation" { "Conversation" } }
                @if !self.diagnostics.is_empty() { a href="#processes" { "Processes" } }
                a href="#timeline" { "Timeline" }
                @if self.focus.is_some() && !self.logs.logs.is_empty() { a href="#logs" { "Logs" } }
                a href="#properties" { "Properties" }
                a href="#elections" { "Elections" }
                a href="#faults" { "Faults" }
                a href="#operations" { "Operations" }
                a href="#coverage" { "Coverage" }
                a href="#harness" { "Harness" }
                a href="#environment" { "Environment" }
                @if self.dir.is_some() { a href="#files" { "Files" } }
            }
        }
    }
}
