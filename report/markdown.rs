//! The report of one run as Markdown, short enough for a pull request.

use std::fmt::Write as _;

use checkers::{Checked, Verdict};

use crate::label::Label;
use crate::result::{FaultOutcome, HOST, Property, RunResult};
use crate::{counts, sentence, text};

/// A pull request does not want more rows than this.
const ROWS_MAX: usize = 30;

/// Renders a run.
pub fn render(run: &RunResult) -> String {
    let mut out = String::new();
    line(
        &mut out,
        format_args!(
            "## {}: {} / {}\n",
            Label::of(run),
            text(&run.suite),
            text(&run.cell)
        ),
    );
    line(
        &mut out,
        format_args!("{}\n", text(&text::clip(&run.sentence))),
    );
    for spot in run.blind_spot_lines().take(ROWS_MAX) {
        line(&mut out, format_args!("> {}\n", text(&spot)));
    }
    facts(&mut out, run);
    properties(&mut out, &run.properties);
    for property in run
        .properties
        .iter()
        .filter(|p| p.checked.verdict == Verdict::Invalid)
    {
        counterexample(&mut out, property);
    }
    ledger(&mut out, &run.faults);
    coverage(&mut out, &run.coverage);
    for stage in &run.harness {
        if let Some(error) = &stage.error {
            let error = text::clip(error);
            line(
                &mut out,
                format_args!("### Stage {} failed\n\n{}\n", stage.name, fenced(&error)),
            );
        }
    }
    for note in run.remarks().take(ROWS_MAX) {
        line(&mut out, format_args!("> {}\n", text(&text::clip(note))));
    }
    out
}

fn facts(out: &mut String, run: &RunResult) {
    let rows = [
        ("evidence", sentence::evidence(run)),
        (
            "system",
            format!("{} {}", run.system.name, run.system.version),
        ),
        ("workload", run.workload.clone()),
        (
            "backend",
            format!(
                "{}, {}",
                run.backend,
                text::plural(run.nodes.len() as u64, "node")
            ),
        ),
        (
            "started",
            run.started.format("%Y-%m-%d %H:%M:%S UTC").to_string(),
        ),
        ("took", text::span_ms(run.duration_ms)),
        ("run", run.id.clone()),
    ];
    let facts = ["image", "image-id", HOST].into_iter();
    let facts = facts.filter_map(|name| Some((name, run.environment.get(name)?.clone())));
    line(out, format_args!("| | |\n|---|---|"));
    for (name, value) in rows.into_iter().chain(facts) {
        line(out, format_args!("| {name} | {} |", cell(&value)));
    }
    if let Some(expect) = &run.expect {
        let label = Label::of(run);
        line(
            out,
            format_args!("| expected | {}: {label} |", cell(expect)),
        );
    }
    line(
        out,
        format_args!("\nRun it again:\n\n{}\n", fenced(&run.replay)),
    );
    if !run.plan.is_empty() {
        let plan = fenced(run.plan.trim_end());
        line(
            out,
            format_args!("<details><summary>plan.toml</summary>\n\n{plan}\n\n</details>\n"),
        );
    }
}

fn properties(out: &mut String, properties: &[Property]) {
    line(out, format_args!("### Properties\n"));
    if properties.is_empty() {
        line(out, format_args!("No property was checked.\n"));
        return;
    }
    line(
        out,
        format_args!("| property | asserted | verdict | counts |\n|---|---|---|---|"),
    );
    for property in properties {
        let asserted = if property.asserted { "yes" } else { "no" };
        line(
            out,
            format_args!(
                "| {} | {asserted} | {} {} | {} |",
                cell(&property.name),
                text::sign(&property.checked.verdict),
                cell(&verdict(&property.checked)),
                cell(&counts::in_words(&property.checked.counts)),
            ),
        );
    }
    line(out, format_args!(""));
}

fn verdict(checked: &Checked) -> String {
    match &checked.verdict {
        Verdict::Valid => "no violation found".to_owned(),
        Verdict::Invalid => "**violated**".to_owned(),
        Verdict::Unknown(reason) => format!("unknown: {}", text::clip(&reason.to_string())),
    }
}

fn counterexample(out: &mut String, property: &Property) {
    let Some(told) = &property.checked.counterexample else {
        return;
    };
    line(out, format_args!("### What happened: {}\n", property.name));
    line(out, format_args!("{}\n", text(&text::clip(&told.summary))));
    for row in told.rows.iter().take(10) {
        line(
            out,
            format_args!("- event {}: {}", row.event, text(&text::clip(&row.note))),
        );
    }
    line(out, format_args!(""));
}

fn ledger(out: &mut String, faults: &[FaultOutcome]) {
    line(
        out,
        format_args!("### Faults: {}\n", sentence::faults_landed(faults)),
    );
    if faults.is_empty() {
        return;
    }
    line(
        out,
        format_args!("| # | fault | target | begin | end | verified | healed |"),
    );
    line(out, format_args!("|--:|---|---|--:|--:|---|---|"));
    let time = |ms: Option<u64>| {
        ms.map_or_else(
            || "–".to_owned(),
            |ms| format!("{} s", text::clock(ms.saturating_mul(1_000_000))),
        )
    };
    let yes = |yes: bool| if yes { "yes" } else { "**no**" };
    for fault in faults.iter().take(ROWS_MAX) {
        line(
            out,
            format_args!(
                "| {} | {} | {} | {} | {} | {} | {} |",
                fault.id,
                cell(&format!("{} {}", fault.fault, fault.target)),
                cell(&fault.resolved),
                time(fault.begin_ms),
                time(fault.end_ms),
                yes(fault.landed),
                if fault.begin_ms.is_none() {
                    "–"
                } else {
                    yes(fault.healed)
                },
            ),
        );
    }
    if faults.len() > ROWS_MAX {
        line(
            out,
            format_args!("\n{} more in `faults.jsonl`.", faults.len() - ROWS_MAX),
        );
    }
    line(out, format_args!(""));
}

fn coverage(out: &mut String, coverage: &Checked) {
    let said = match &coverage.verdict {
        Verdict::Valid => "sufficient".to_owned(),
        Verdict::Invalid => "**insufficient**".to_owned(),
        Verdict::Unknown(reason) => {
            format!(
                "**insufficient**: {}",
                text(&text::clip(&reason.to_string()))
            )
        }
    };
    line(out, format_args!("### Coverage: {said}\n"));
    let mut counts = coverage.counts.clone();
    counts.retain(|count| count.of.is_none());
    if !counts.is_empty() {
        line(out, format_args!("{}\n", text(&counts::in_words(&counts))));
    }
}

fn line(out: &mut String, content: std::fmt::Arguments<'_>) {
    writeln!(out, "{content}").expect("a string takes all that is written to it");
}

/// Text in which nothing is markup: what Markdown or HTML would take for it is escaped.
pub fn text(raw: &str) -> String {
    let mut out = String::with_capacity(raw.len());
    for c in raw.chars() {
        match c {
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '&' => out.push_str("&amp;"),
            '\n' | '\r' => out.push(' '),
            '\\' | '`' | '*' | '_' | '[' | ']' | '#' | '|' | '~' => {
                out.push('\\');
                out.push(c);
            }
            c => out.push(c),
        }
    }
    out
}

/// Text in a cell of a table; bold that a caller wrote stays.
fn cell(raw: &str) -> String {
    match raw
        .strip_prefix("**")
        .and_then(|inner| inner.strip_suffix("**"))
    {
        Some(inner) => format!("**{}**", text(inner)),
        None => text(raw),
    }
}

/// A block of code that its content cannot end.
pub(crate) fn fenced(raw: &str) -> String {
    let longest = raw.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}text\n{raw}\n{fence}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn a_violation_is_told_with_its_rows_and_its_command() {
        let (run, _) = fixtures::frozen_holder();
        let page = render(&run);
        for part in [
            "## ✗ VIOLATION: first / frozen-holder/naive",
            "| stale-writes | yes | ✗ **violated** |",
            "- event ",
            "schism run plan.toml",
            "id = \"frozen-holder/naive\"",
            "### Faults: 1 of 1 fault verified",
        ] {
            assert!(page.contains(part), "{part} is not in:\n{page}");
        }
        assert!(!page.contains("verified by"), "{page}");
    }

    #[test]
    fn texts_of_the_run_are_not_markup() {
        let (mut run, _) = fixtures::harness_failed();
        run.sentence = "<script>alert(1)</script> | **x**".to_owned();
        run.harness[0].error = Some("```\n# not a heading".to_owned());
        let page = render(&run);
        assert!(
            page.contains("&lt;script&gt;alert(1)&lt;/script&gt; \\| \\*\\*x\\*\\*"),
            "{page}"
        );
        assert!(
            page.contains("````text\n```\n# not a heading\n````"),
            "{page}"
        );
    }
}
