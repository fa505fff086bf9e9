//! Writes and prints the reports of a search. A failure to write one is a warning, and does not
//! change the exit code.

use std::path::Path;

use report::night::github;
use report::result::Exit;
use report::results::{link_latest, write_whole};

use super::record::Search;
use super::{page, text};
use crate::output;
use crate::summary::GithubErrors;

pub(super) fn write_reports(dir: &Path, search: &Search) {
    let files = [
        ("index.html", Some(page::render(search))),
        ("summary.md", Some(text::as_markdown(search))),
        ("findings.toml", text::as_suite(search)),
    ];
    let written = files
        .into_iter()
        .filter_map(|(name, content)| Some(write_whole(&dir.join(name), content?.as_bytes())));
    for error in written.chain([link_latest(dir)]).filter_map(Result::err) {
        output::eprintln(format_args!("warning: {error}"));
    }
}

/// Writes the reports, prints the results, and returns the search's exit code.
pub fn conclude(dir: &Path, search: &Search) -> Exit {
    write_reports(dir, search);
    if GithubErrors::if_in_github_actions().is_some() {
        for finding in search.new_findings() {
            let title = format!("finding {}", finding.number);
            output::print_unescaped(&github::error(&title, &finding.evidence.summary));
        }
    }
    output::line(text::for_terminal(search, dir));
    search.verdict().0
}
