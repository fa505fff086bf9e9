//! The report of a sweep: its findings with their timelines, and the table of messages by faults.

pub mod census;

use std::path::Path;

use maud::{Html, html};
use report::published::document::{Block, Document, FindingCard, Span, file_link, style_of};

use super::findings::Finding;
use super::record::{Status, Sweep};
use super::table::{Entry, LEGEND, Table, WIDTH};
use super::text::runs::{Runs, replay_command};
use super::text::wording;
use crate::runner::progress::display_path;
use crate::strategies::pages::WRITTEN_BY;

/// The most rows and keys of a finding's timeline as text.
pub(super) struct Excerpt {
    pub rows: usize,
    pub keys: usize,
}

const IN_MARKDOWN: Excerpt = Excerpt { rows: 40, keys: 10 };

pub(super) fn document(sweep: &Sweep, runs: Runs<'_>) -> Document {
    let findings = sweep.findings();
    let table = Table::of(sweep, &findings);
    let card = |it| finding_card(sweep, it, runs, Path::new(""), &IN_MARKDOWN);
    Document {
        blocks: vec![Block::Figure(
            overview(&table, &findings, runs),
            table.as_text(),
        )],
        appendix: findings.iter().map(card).map(Block::Finding).collect(),
        footer: vec![
            file_link("sweep.json", "sweep.json"),
            Span::Text("lists every run, and".to_owned()),
            Span::Code("schism verify".to_owned()),
            Span::Text(format!("checks them again. {WRITTEN_BY}")),
        ],
        ..conclusion(sweep)
    }
}

/// The verdict, and what qualifies it.
pub(super) fn conclusion(sweep: &Sweep) -> Document {
    Document {
        style: style_of(sweep.exit()),
        headline: wording::headline(sweep.exit()),
        subject: format!("sweep of {}", sweep.system),
        about: sweep.version.clone(),
        sentence: wording::totals(sweep),
        blind_spots: sweep.gaps(),
        remarks: wording::remarks(sweep),
        settings: wording::settings(sweep),
        ..Document::default()
    }
}

/// `dir` is the sweep's directory as the reader would name it.
pub(super) fn finding_card(
    sweep: &Sweep,
    finding: &Finding<'_>,
    runs: Runs<'_>,
    dir: &Path,
    excerpt: &Excerpt,
) -> FindingCard {
    let timeline = runs.conversation(finding.run).map(|it| {
        let lines = it.as_lines(excerpt.rows, excerpt.keys, WIDTH - 2);
        Block::Figure(it.as_html(), lines.join("\n") + "\n")
    });
    let facts = wording::facts(sweep, finding).into_iter();
    let report = runs.report(finding.run);
    FindingCard {
        number: finding.number as u64,
        fingerprint: finding.violated.fingerprint.clone(),
        excuse: finding.known.map(|_| "known"),
        summary: finding.violated.summary.clone(),
        facts: facts
            .map(|(title, text)| (title.to_owned(), text))
            .collect(),
        report: report.map(|it| display_path(&dir.join(it))),
        command: Some(replay_command(dir, finding.run)),
        details: Vec::from_iter(timeline),
    }
}

/// The table, with the keys to its findings, signs and faults.
fn overview(table: &Table<'_>, findings: &[Finding<'_>], runs: Runs<'_>) -> Html {
    html! {
        @if !findings.is_empty() { h2 { "Findings" } }
        @for it in findings { p {
            @let (style, noun) = it.known.map_or(("bad", "Finding "), |_| ("expected", "Known finding "));
            a.v.(style) href={ "#finding-" (it.number) } { (noun) (it.number) } " " (it.violated.summary)
        } }
        h2 id="table" { "Messages and faults" }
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
        table { tbody { @for it in &table.faults { tr { th scope="row" { (it.name) } td.any { (it.about) } } } } }
    }
}

fn entry_link(entry: &Entry<'_>, runs: Runs<'_>) -> Html {
    let Some(run) = entry.run else {
        return html! { (entry.symbol()) };
    };
    let style = match run.status {
        _ if entry.is_new => "bad",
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
        let page = document(&sweep, Runs::Beside(Path::new("none"))).as_html();
        assert!(page.contains("&lt;img&gt;") && !page.contains("<img"));
        assert!(page.contains("href=\"runs/L2/result.json\""));
        let page = document(&sweep, Runs::Archived(Path::new("none"))).as_html();
        assert!(!page.contains("href=\"runs/") && !page.contains("href=\"./runs/"));
    }
}
