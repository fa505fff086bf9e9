//! The HTML report of a sweep: its findings with their timelines, and the table of steps by faults.

pub mod census;

use std::path::Path;

use maud::{Markup, html};
use report::result::Exit;

use super::findings::Finding;
use super::record::{Status, Sweep};
use super::table::{Entry, LEGEND, Table};
use super::text::runs::{Runs, replay_command};
use super::text::wording;

pub fn render(sweep: &Sweep, runs: Runs<'_>) -> String {
    let exit = sweep.exit();
    let findings = sweep.findings();
    let remarks = wording::remarks(sweep);
    let headline = wording::headline(exit);
    let style = match exit {
        Exit::Violation => "bad",
        Exit::Passed => "good",
        _ => "warn",
    };
    let body = html! {
        header class=(style) { div {
            h1 { (headline) }
            span.what { "sweep of " (sweep.system) " " (sweep.version) }
            p { (wording::totals(sweep)) }
            @for gap in sweep.gaps() { p.more { "blind spot: " (gap) } }
        } }
        main {
            @if !findings.is_empty() { h2 { "Findings" } }
            @for finding in &findings {
                p { a.v.bad href={ "#finding-" (finding.number) } { "Finding " (finding.number) } " " (finding.violated.summary) }
            }
            (table_section(&Table::of(sweep, &findings), runs))
            @if !remarks.is_empty() {
                h2 { "Set aside and left out" }
                (facts_table(remarks))
            }
            @for finding in &findings { (finding_section(sweep, finding, runs)) }
            footer {
                (wording::settings(sweep)) " " a href="sweep.json" { "sweep.json" } " lists every run, and "
                code { "schism verify" } " checks them again. " (wording::WRITTEN_BY)
            }
        }
    };
    let title = format!("{headline} · sweep of {} · schism", sweep.system);
    report::html::document(&title, &body).into_string()
}

fn facts_table(facts: Vec<(&str, String)>) -> Markup {
    html! { table { tbody { @for (label, fact) in facts { tr { th scope="row" { (label) } td.any { (fact) } } } } } }
}

fn finding_section(sweep: &Sweep, finding: &Finding<'_>, runs: Runs<'_>) -> Markup {
    html! {
        h2 id={ "finding-" (finding.number) } { "Finding " (finding.number) ": " code { (finding.violated.fingerprint) } }
        section.story {
            p {
                (finding.violated.summary) " "
                @if let Some(report) = runs.report(finding.run) { a href=(report::link_to(&report)) { "Report" } }
            }
            (facts_table(wording::facts(sweep, finding)))
            p { code data-copy { (replay_command(Path::new(""), finding.run)) } " in the directory of this page repeats it." }
            @if let Some(conversation) = runs.conversation(finding.run) { (conversation.as_html()) }
        }
    }
}

fn table_section(table: &Table<'_>, runs: Runs<'_>) -> Markup {
    html! {
        h2 id="table" { "Steps and faults" }
        p.muted { (LEGEND.replace("  ", "; ")) }
        div.scroll { table.nights { @for (name, rows) in &table.groups { tbody {
            tr {
                th.group scope="rowgroup" { b { (name) } }
                @for title in table.titles() { th.group scope="col" { (title) } }
            }
            @for row in rows { tr {
                th scope="row" { (row.label) }
                @for entry in &row.entries { td { @if let Some(entry) = entry { (entry_link(entry, runs)) } } }
            } }
        } } } }
        h3 { "The faults" }
        (facts_table(table.faults.iter().map(|it| (it.name, it.about.to_owned())).collect()))
    }
}

fn entry_link(entry: &Entry<'_>, runs: Runs<'_>) -> Markup {
    let Some(run) = entry.run else {
        return html! { (entry.symbol()) };
    };
    let style = match run.status {
        _ if entry.finding.is_some() => "bad",
        Status::Passed => "good",
        Status::LeaseLimit | Status::Violated(_) => "expected",
        Status::NotReached => "none",
        Status::Undecided(_) => "warn",
    };
    let link = match runs {
        Runs::Beside(_) => Some(report::link_to(
            &runs
                .report(run)
                .unwrap_or_else(|| format!("{}/result.json", run.dir)),
        )),
        Runs::Archived(_) => entry.finding.map(|number| format!("#finding-{number}")),
    };
    html! { a.v.(style) href=[link] title={ (run.dir) ": " (run.status.label()) } { (entry.symbol()) } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::sweep::findings::tests::sweep_of;

    #[test]
    fn text_stays_text_and_nothing_links_into_an_archive() {
        let sweep = sweep_of(&["<img> alone <img> drop: <img>", " alone -: passed"]);
        let page = render(&sweep, Runs::Beside(Path::new("none")));
        assert!(page.contains("&lt;img&gt;") && !page.contains("<img"));
        assert!(page.contains("href=\"runs/L2/result.json\""));
        assert!(!render(&sweep, Runs::Archived(Path::new("none"))).contains("href=\"runs/"));
    }
}
