//! A sweep's results as text: for the terminal, and as Markdown.

pub mod runs;
pub mod wording;

use std::path::Path;

use report::{markdown, printable, terminal};

use super::findings::Finding;
use super::record::Sweep;
use super::table::{Table, WIDTH};
use crate::runner::progress::display_path;
use runs::{Runs, replay_command};

/// The most rows and keys of a finding's timeline.
const IN_TERMINAL: (usize, usize) = (13, 3);
const IN_MARKDOWN: (usize, usize) = (40, 10);

/// The table, the findings, what qualifies the verdict, and the verdict.
pub fn for_terminal(sweep: &Sweep, dir: &Path) -> String {
    let findings = sweep.findings();
    let mut text = format!("\n{}\n", Table::of(sweep, &findings).as_text());
    for finding in &findings {
        text += &format!(
            "finding {}: {}\n",
            finding.number, finding.violated.fingerprint
        );
        text += &indent(
            &describe_finding(sweep, finding, Runs::Beside(dir), dir, IN_TERMINAL),
            "  ",
        );
        text.push('\n');
    }
    text += &conclusion(sweep);
    text += &display_path(&dir.join("index.html"));
    printable(&text).into_owned()
}

/// The same as Markdown, in indented code blocks, in which no text is markup.
pub fn as_markdown(sweep: &Sweep, runs: Runs<'_>) -> String {
    let findings = sweep.findings();
    let block = |text: &str| indent(&printable(text), "    ");
    let title = markdown::text(&printable(&format!("{} {}", sweep.system, sweep.version)));
    let mut text = format!(
        "## Sweep of {title}\n\n{}\n",
        block(&(conclusion(sweep) + &wording::settings(sweep)))
    );
    text += &block(&Table::of(sweep, &findings).as_text());
    for finding in &findings {
        let body = describe_finding(sweep, finding, runs, Path::new(""), IN_MARKDOWN);
        text += &format!(
            "\n### Finding {}\n\n{}{}",
            finding.number,
            block(&finding.violated.fingerprint),
            block(&body)
        );
    }
    format!("{text}\n{}\n", wording::WRITTEN_BY)
}

/// `dir` is the sweep's directory as the reader would name it.
fn describe_finding(
    sweep: &Sweep,
    finding: &Finding<'_>,
    runs: Runs<'_>,
    dir: &Path,
    (rows_max, keys_max): (usize, usize),
) -> String {
    let mut text = wrap(&finding.violated.summary);
    for (label, fact) in wording::facts(sweep, finding) {
        text += &wrap(&format!("{label}: {fact}"));
    }
    if let Some(conversation) = runs.conversation(finding.run) {
        text += &format!(
            "\n{}\n\n",
            conversation
                .as_lines(rows_max, keys_max, WIDTH - 2)
                .join("\n")
        );
    }
    if let Some(report) = runs.report(finding.run) {
        text += &format!("report: {}\n", display_path(&dir.join(report)));
    }
    format!("{text}repeat: {}\n", replay_command(dir, finding.run))
}

fn conclusion(sweep: &Sweep) -> String {
    let mut lines = wording::remarks(sweep);
    lines.extend(sweep.gaps().into_iter().map(|it| ("blind spot", it)));
    lines.push((wording::headline(sweep.exit()), wording::totals(sweep)));
    lines
        .iter()
        .map(|(label, text)| wrap(&format!("{label}: {text}")))
        .collect()
}

fn wrap(text: &str) -> String {
    terminal::wrap_hanging(&printable(text), WIDTH - 2)
}

fn indent(text: &str, prefix: &str) -> String {
    text.lines()
        .map(|line| format!("{prefix}{line}").trim_end().to_owned() + "\n")
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::sweep::findings::tests::sweep_of;

    #[test]
    fn a_finding_has_its_rate_control_and_plan_and_the_rest_is_listed_apart() {
        let mut sweep = sweep_of(&[
            " alone acquire drop: x\u{1b} x\u{1b} control=passed",
            " alone acquire late: documented",
            " alone acquire pause: limit",
            " alone acquire kill: missed",
        ]);
        sweep.control = vec!["patch=all".to_owned()];
        sweep.left_out = vec!["waits\n<b>".to_owned()];
        let text = for_terminal(&sweep, Path::new("my results"));
        for part in [
            "shown: in 1 case, and in 1 of 1 repetition",
            "control: patch=all removes it",
            "schism run 'my results/runs/L2/plan.toml'",
            "in 1 case is documented: The manual says so.",
            "left out: waits",
            "4 cases, 1 passed, 1 violated, 1 documented, 1 not reached.",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains('\u{1b}'));
        let markdown = as_markdown(&sweep, Runs::Beside(Path::new("my results")));
        assert!(
            markdown.contains("    <b>") && !markdown.contains("my results"),
            "{markdown}"
        );
    }
}
