//! The front pages of a census: one row for each of several published sweeps.

use report::link_to;
use report::published::document::{Block, Document, Line, Span, column_titles, line};

use crate::runner::progress::format_minutes;
use crate::runner::store::shown_options;
use crate::strategies::pages::WRITTEN_BY;
use crate::strategies::sweep::record::{Status, Sweep};
use crate::strategies::sweep::text::wording::{self, count};

const TITLE: &str = "Census of lock libraries";
const METHOD: &str = "Each sweep tries one fault at a time at the requests and replies of a library. \
    A cell that did not reach its message is not a pass. A finding is a recorded violation, which the \
    library's maintainers need not regard as a bug.";
const HEAD: [&str; 7] = [
    "library",
    "version",
    "cells",
    "not reached",
    "duration",
    "findings",
    "control",
];

/// `page` is the link to the sweep's own page.
fn row(sweep: &Sweep, page: &str) -> Vec<Line> {
    let mut library = vec![Span::Link(sweep.system.clone(), page.to_owned())];
    if !sweep.options.is_empty() {
        library.push(Span::Below(shown_options(&sweep.options)));
    }
    let mut found = Vec::new();
    let mut controls = Vec::new();
    for finding in sweep.findings() {
        let number = finding.number;
        let known = finding.known.map_or("", |_| " (known)");
        let name = format!("{number}: {}{known}", finding.violated.fingerprint);
        found.push(vec![Span::Link(name, format!("{page}#finding-{number}"))]);
        let control = wording::control(sweep, &finding);
        controls.extend(control.map(|it| line(format!("{number}: {it}"))));
    }
    if found.is_empty() {
        found.push(line(format!("none ({})", wording::headline(sweep.exit()))));
    }
    found.extend(sweep.gaps().into_iter().map(line));
    let not_reached = sweep.count_entries(|it| *it == Status::NotReached);
    vec![
        library,
        line(&sweep.version),
        line(sweep.cases.len().to_string()),
        line(not_reached.to_string()),
        line(format_minutes(sweep.duration_ms)),
        found.join(&Span::Break),
        controls.join(&Span::Break),
    ]
}

/// Each sweep comes with the name of its directory, in which its row links to the file `page`.
fn document(sweeps: &[(String, Sweep)], page: &str) -> Document {
    let all = || sweeps.iter();
    let cells = count(all().map(|(_, sweep)| sweep.cases.len()).sum(), "cell");
    let findings = count(
        all().map(|(_, sweep)| sweep.findings().len()).sum(),
        "finding",
    );
    let rows = all().map(|(name, sweep)| row(sweep, &format!("{}/{page}", link_to(name))));
    let table = Block::Table(column_titles(&HEAD), rows.collect());
    let sweeps = count(sweeps.len(), "sweep");
    Document {
        style: "dull",
        headline: TITLE,
        sentence: format!("{sweeps} with {cells} and {findings}."),
        blocks: vec![Block::Text(line(METHOD)), table],
        footer: vec![
            Span::Code("schism verify".to_owned()),
            Span::Text(format!("checks every run again. {WRITTEN_BY}")),
        ],
        ..Document::default()
    }
}

pub fn as_html(sweeps: &[(String, Sweep)]) -> String {
    document(sweeps, "index.html").as_html()
}

pub fn as_markdown(sweeps: &[(String, Sweep)]) -> String {
    document(sweeps, "summary.md").as_markdown()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::sweep::findings::tests::sweep_of;

    #[test]
    fn findings_link_to_their_timelines_and_an_inconclusive_sweep_says_so() {
        let sweeps = [
            ("a", " alone acquire drop: <img>|"),
            ("b", " alone acquire drop: missed"),
        ];
        let sweeps = sweeps.map(|(name, case)| (name.to_owned(), sweep_of(&[case])));
        let page = as_html(&sweeps);
        let markdown = as_markdown(&sweeps);
        assert!(page.contains("a/index.html#finding-1") && !page.contains("<img"));
        assert!(
            markdown.contains(r"[1: &lt;img&gt;\|](<a/summary.md#finding-1>)"),
            "{markdown}"
        );
        assert!(
            markdown.contains("| 1.0 | 1 | 1 | 0s | none (inconclusive)"),
            "{markdown}"
        );
    }
}
