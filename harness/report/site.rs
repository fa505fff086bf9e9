//! Pages that `schism serve` renders on request: all suites, the runs of one suite, comparisons and
//! directory listings. For the pages of a suite run and a run, see [`index`] and
//! [`html`](crate::html).
//!
//! URLs mirror the directory layout, so every page can link to the files beside it.

use std::path::Path;

use maud::{Html, html};

use crate::html::document;
use crate::index::{self, unreadable_results_section};
use crate::label::Label;
use crate::regressions::{ImpactTrends, Record, page};
use crate::trends::{self, Trends};
use crate::{compare, link, text};
use records::night::Night;
use records::night::unfinished::SuiteProgress;

/// At most this many directory entries are listed.
const ENTRIES_MAX: usize = 2000;

/// A file or directory in a listing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The file name.
    pub name: String,
    /// The file size; `None` for a directory.
    pub bytes: Option<u64>,
}

/// One side of a comparison: a suite run or a single run.
#[derive(Debug, Clone, Copy)]
pub struct Side<'a> {
    /// The path from the root of the site.
    pub path: &'a str,
    /// The results stored at `path`.
    pub night: &'a Night,
}

/// The stored results of a suite.
#[derive(Debug)]
pub struct Suite {
    /// The suite's name.
    pub name: String,
    /// The path from the root of the site.
    pub path: String,
    /// The latest suite runs.
    pub trends: Trends,
    /// The progress of the latest suite run, if it is unfinished.
    pub unfinished: Option<SuiteProgress>,
}

/// Renders the list of suites with their latest outcomes. `reports` are the paths of published reports,
/// and `others` the remaining directories.
pub fn suites(
    dir: Option<&Path>,
    suites: &[Suite],
    reports: &[String],
    others: &[String],
) -> String {
    let count = if suites.is_empty() && !reports.is_empty() {
        text::plural(reports.len() as u64, "published report")
    } else {
        text::plural(suites.len() as u64, "suite")
    };
    let body = html! {
        (banner("Results", &count))
        main {
            @if suites.is_empty() && reports.is_empty() {
                p { "No results yet. " code { "schism run SUITE" } " writes them to results/." }
            } @else if !suites.is_empty() {
                div.scroll { table.wide {
                    thead { tr { th scope="col" { "name" } th scope="col" { "latest" } th scope="col" { "verdicts, oldest first" } } }
                    tbody { @for suite in suites { (suite_row(suite, dir)) } }
                } }
            }
            @if !reports.is_empty() {
                h2 { "Published reports" }
                ul { @for path in reports { li { a href={ (link::to_path(path)) "/index.html" } { (path) } } } }
            }
            @if !others.is_empty() {
                h2 { "Other directories" }
                ul { @for name in others { li { a href={ (link::to_path(name)) "/" } { (name) } } } }
            }
        }
    };
    document("results · schism", &body).into_string()
}

fn suite_row(suite: &Suite, dir: Option<&Path>) -> Html {
    let (name, nights) = (&suite.name, &suite.trends.nights);
    let link = |night: &Night| link::to_path(&format!("{name}/{}/index.html", night.name));
    let exit = |night: &Night| match dir {
        Some(dir) => Record::stored_exit(&dir.join(name).join(&night.name), night),
        None => night.exit(),
    };
    // Only the latest suite run can be in progress.
    let unfinished = |at: usize| {
        let unfinished = suite.unfinished.as_ref();
        unfinished.filter(|_| at + 1 == nights.len())
    };
    html! {
        tr {
            th scope="row" { a href={ (link::to_path(name)) "/" } { (name) } }
            td { @if let Some(last) = nights.last() {
                a href=(link(last)) { (last.planned.started.format("%Y-%m-%d %H:%M UTC")) }
                br; small { (describe_latest(last, suite)) }
            } }
            td { div.strip { @for (at, night) in nights.iter().enumerate() {
                @let (label, style) = index::status_headline(&night.cells(), exit(night), unfinished(at));
                a.v.(style) href=(link(night)) title={ (night.planned.started.format("%Y-%m-%d %H:%M")) ": " (label) } {
                    (label.chars().next().unwrap_or('·'))
                }
            } } }
        }
    }
}

/// The first row of a search or a sweep is its verdict.
fn describe_latest(night: &Night, suite: &Suite) -> String {
    match night.runs.first().filter(|it| it.is_row()) {
        Some(_) if suite.unfinished.is_some() => "It is still running.".to_owned(),
        Some(verdict) => verdict.result.sentence.clone(),
        None => index::describe_outcomes(night, suite.unfinished.as_ref()),
    }
}

/// Renders the page that lists a suite's runs.
pub fn suite(suite: &Suite, impact: &ImpactTrends) -> String {
    let Suite {
        name, path, trends, ..
    } = suite;
    let nights = trends.nights.iter().rev();
    let choice = |name: &str, chosen: usize| {
        html! {
            select name=(name) aria-label="suite run" {
                @for (at, night) in nights.clone().enumerate() {
                    option value={ (path) "/" (night.name) } selected[at == chosen] {
                        (night.planned.started.format("%Y-%m-%d %H:%M"))
                    }
                }
            }
        }
    };
    let body = html! {
        (banner(name, &text::plural(trends.nights.len() as u64, "suite run")))
        main {
            @if let (Some(unfinished), Some(last)) = (&suite.unfinished, trends.nights.last()) {
                @let (label, style) = index::status_headline(&last.cells(), last.exit(), Some(unfinished));
                p { "Latest suite run: " a.v.(style) href={ (link::to_path(&last.name)) "/index.html" } { (label) } " "
                    (describe_latest(last, suite)) }
            }
            (page::findings(impact))
            (trends::render_outcome_grid(trends, "", ""))
            (page::plots(impact, ""))
            @if trends.nights.len() > 1 {
                h2 { "Compare" }
                form action="/" { (choice("a", 1)) " with " (choice("b", 0)) " " button { "compare" } }
            }
            (unreadable_results_section(&trends.skipped))
        }
    };
    document(&format!("{name} · schism"), &body).into_string()
}

/// Renders two suite runs or two runs side by side.
pub fn compared(a: Side<'_>, b: Side<'_>, dirs: Option<[&Path; 2]>) -> String {
    let impact = compare::impact(a.night, b.night);
    let runs = match (a.night.runs.as_slice(), b.night.runs.as_slice()) {
        ([a], [b]) => Some([&a.result, &b.result]),
        _ => None,
    };
    let table = |head: [&str; 4], rows: Vec<Vec<String>>| {
        html! {
            div.scroll { table.wide {
                thead { tr { @for name in head.iter().filter(|name| !name.is_empty()) { th scope="col" { (name) } } } }
                tbody { @for row in rows { tr {
                    @for (at, part) in row.iter().enumerate() {
                        @if at == 0 { th scope="row" { (part) } } @else { td.any { (with_line_breaks(part)) } }
                    }
                } } }
            } }
        }
    };
    let body = html! {
        (banner("Comparison", "Differences are listed first."))
        main {
            div.cards { @for (side, name) in [(a, "first"), (b, "second")] { div {
                h2 { (name) }
                a href={ "/" (link::to_path(side.path)) "/" } { (side.path) }
                br; (side.night.planned.started.format("%Y-%m-%d %H:%M UTC"))
                @if let [run] = side.night.runs.as_slice() {
                    br; span.v.(Label::of(&run.result).style) { (Label::of(&run.result)) } " " (text::truncate_long(&run.result.sentence))
                }
            } } }
            h2 { "Cells" }
            (table(["cell", "first", "second", "differences"], compare::cells(a.night, b.night, dirs)))
            @if !impact.is_empty() {
                h2 { "Impact" small { "median and range" } }
                (table(["fault", "figure", "first", "second"], impact))
            }
            @if let Some([first_run, second_run]) = runs {
                @let counts = compare::counts(first_run, second_run);
                h2 { "Counts" small { (text::plural(counts.len() as u64, "difference")) } }
                @if !counts.is_empty() { (table(["count", "first", "second", ""], counts)) }
            } @else {
                p.muted { "Select a cell to compare the counts of its two runs:" }
                ul { @for run in b.night.runs.iter().filter(|it| it.dir != ".") {
                    @if let Some(first_run) = a.night.runs.iter().find(|first_run| first_run.result.cell == run.result.cell && first_run.dir != ".") {
                        li { a href={ "/?a=" (encode_run_path(a.path, &first_run.dir)) "&b=" (encode_run_path(b.path, &run.dir)) } { (run.result.cell) } }
                    }
                } }
            }
            (unreadable_results_section(&[a.night.skipped.clone(), b.night.skipped.clone()].concat()))
        }
    };
    document("comparison · schism", &body).into_string()
}

fn encode_run_path(night: &str, run: &str) -> String {
    link::to_path(&format!("{night}/{run}"))
}

fn with_line_breaks(text: &str) -> Html {
    html! { @for (at, line) in text.lines().enumerate() { @if at > 0 { br; } (line) } }
}

/// Renders a directory listing, with `about` as its subtitle.
pub fn folder(path: &str, about: &str, entries: &[Entry]) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    let body = html! {
        (banner(name, about))
        main {
            table { tbody {
                @for entry in entries.iter().take(ENTRIES_MAX) {
                    tr { @match entry.bytes {
                        None => { th scope="row" { a href={ (link::to_path(&entry.name)) "/" } { (entry.name) "/" } } td {} },
                        Some(bytes) => { th scope="row" { a href=(link::to_path(&entry.name)) { (entry.name) } } td.n { (text::format_bytes(bytes)) } },
                    } }
                }
            } }
            @if entries.len() > ENTRIES_MAX { p.muted { (entries.len() - ENTRIES_MAX) " more are not listed." } }
        }
    };
    document(&format!("{name} · schism"), &body).into_string()
}

/// Renders an error page with this reason.
pub fn refusal(why: &str) -> String {
    let body = html! { (banner("Not available", why)) main { p { a href="/" { "All results" } } } };
    document("not available · schism", &body).into_string()
}

fn banner(headline: &str, words: &str) -> Html {
    html! { header.dull { div { h1 { (headline) } p { (words) } } } }
}
