//! Formats GitHub Actions annotations: `::error title=...::...`.

use crate::RunLines as _;
use crate::label::Label;
use records::result::{Exit, RunResult};

/// Formats the error annotation for a failed cell.
pub fn error(cell: &str, message: &str) -> String {
    command("error", cell, message)
}

/// The verdict and impact of a run: an error if it failed, and a warning if it passed although writes
/// did not resume by themselves.
pub fn annotation(run: &RunResult) -> Option<String> {
    let label = Label::of(run);
    let (level, verdict) = match Exit::of([run.counts_as()]) {
        Exit::Passed => label.stoppage.map(|_| ("warning", label.to_string()))?,
        _ => ("error", run.sentence.clone()),
    };
    let lines = [vec![verdict], run.impact_lines()].concat();
    Some(command(level, &run.cell, &lines.join("\n")))
}

fn command(level: &str, cell: &str, message: &str) -> String {
    let title = escape(cell).replace(':', "%3A").replace(',', "%2C");
    format!("::{level} title={title}::{}", escape(message))
}

/// Escapes `%` and line breaks, which would end the workflow command, and other control characters.
fn escape(text: &str) -> String {
    let text = text.replace('%', "%25");
    crate::printable(&text.replace('\r', "%0D")).replace('\n', "%0A")
}
