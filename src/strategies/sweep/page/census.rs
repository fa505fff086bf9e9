//! The front pages of a census: one row for each of several published sweeps.

use maud::html;
use report::{link_to, markdown, printable};

use crate::runner::progress::format_minutes;
use crate::strategies::sweep::record::{Status, Sweep};
use crate::strategies::sweep::text::wording::{self, WRITTEN_BY, count};

const TITLE: &str = "Census of lock libraries";
const METHOD: &str = "Each sweep tries one fault at a time at the requests and replies of a library. \
    A case that did not reach its step is not a pass. A finding is a recorded violation, which the \
    library's maintainers need not regard as a bug.";
const HEAD: [&str; 7] = [
    "library",
    "version",
    "cases",
    "not reached",
    "duration",
    "findings",
    "control",
];

/// The lines of a table cell, each with the anchor on the sweep's page that it links to.
type Cell = Vec<(String, Option<String>)>;

fn cells(sweep: &Sweep) -> [Cell; HEAD.len()] {
    let findings = sweep.findings();
    let plain = |text: String| (text, None);
    let mut library = vec![(sweep.system.clone(), Some(String::new()))];
    library.extend((!sweep.options.is_empty()).then(|| plain(sweep.options.join(" "))));
    let mut found = Vec::from_iter(findings.iter().map(|it| {
        (
            format!("{}: {}", it.number, it.violated.fingerprint),
            Some(format!("#finding-{}", it.number)),
        )
    }));
    found.extend(
        findings
            .is_empty()
            .then(|| plain(format!("none ({})", wording::headline(sweep.exit())))),
    );
    found.extend(sweep.gaps().into_iter().map(plain));
    let controls = findings.iter().filter_map(|it| {
        Some(plain(format!(
            "{}: {}",
            it.number,
            wording::control(sweep, it)?
        )))
    });
    [
        library,
        vec![plain(sweep.version.clone())],
        vec![plain(sweep.cases.len().to_string())],
        vec![plain(
            sweep
                .count_entries(|it| *it == Status::NotReached)
                .to_string(),
        )],
        vec![plain(format_minutes(sweep.duration_ms))],
        found,
        controls.collect(),
    ]
}

fn totals(sweeps: &[(String, Sweep)]) -> String {
    let cases = count(sweeps.iter().map(|it| it.1.cases.len()).sum(), "case");
    let findings = count(
        sweeps.iter().map(|it| it.1.findings().len()).sum(),
        "finding",
    );
    format!(
        "{} with {cases} and {findings}.",
        count(sweeps.len(), "sweep")
    )
}

/// Each sweep comes with the name of its directory.
pub fn as_html(sweeps: &[(String, Sweep)]) -> String {
    let body = html! {
        header.dull { div { h1 { (TITLE) } p { (totals(sweeps)) } } }
        main {
            p { (METHOD) }
            div.scroll { table.wide {
                thead { tr { @for title in HEAD { th scope="col" { (title) } } } }
                tbody { @for (name, sweep) in sweeps { tr {
                    @for (title, cell) in HEAD.iter().zip(cells(sweep)) { td data-l=(title) {
                        @for (text, anchor) in cell { div {
                            @if let Some(anchor) = anchor { a href={ (link_to(name)) "/index.html" (anchor) } { (text) } } @else { (text) }
                        } }
                    } }
                } } }
            } }
            footer { code { "schism verify" } " checks every run again. " (WRITTEN_BY) }
        }
    };
    report::html::document(&format!("{TITLE} · schism"), &body).into_string()
}

pub fn as_markdown(sweeps: &[(String, Sweep)]) -> String {
    let mut table = format!("| {} |\n|{}\n", HEAD.join(" | "), "---|".repeat(HEAD.len()));
    for (name, sweep) in sweeps {
        let line = |(text, anchor): (String, Option<String>)| {
            let text = markdown::text(&printable(&text));
            match anchor {
                Some(anchor) => format!("[{text}]({}/summary.md{anchor})", link_to(name)),
                None => text,
            }
        };
        let row = cells(sweep).map(|cell| Vec::from_iter(cell.into_iter().map(line)).join("<br>"));
        table += &format!("| {} |\n", row.join(" | "));
    }
    format!(
        "# {TITLE}\n\n{} {METHOD}\n\n{table}\n`schism verify` checks every run again. {WRITTEN_BY}\n",
        totals(sweeps)
    )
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
            markdown.contains(r"[1: &lt;img&gt;\|](a/summary.md#finding-1)"),
            "{markdown}"
        );
        assert!(
            markdown.contains("| 1.0 | 1 | 1 | 0s | none (inconclusive)"),
            "{markdown}"
        );
    }
}
