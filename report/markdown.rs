//! The report of one run as Markdown, short enough for a pull request.

use std::fmt::Write as _;

use checkers::{Checked, Verdict};

use crate::label::Label;
use crate::result::{FaultOutcome, HOST, Property, RunResult};
use crate::{counts, sentence, text};

/// Tables and lists are truncated to this many rows, to fit a pull request.
const ROWS_MAX: usize = 30;

/// Renders a run.
pub fn render(run: &RunResult) -> String {
    let mut out = String::new();
    push_line(
        &mut out,
        format_args!(
            "## {}: {} / {}\n",
            Label::of(run),
            text(&run.suite),
            text(&run.cell)
        ),
    );
    push_line(
        &mut out,
        format_args!("{}\n", text(&text::clip(&run.sentence))),
    );
    for spot in run.blind_spot_lines().take(ROWS_MAX) {
        push_line(&mut out, format_args!("> {}\n", text(&spot)));
    }
    write_facts(&mut out, run);
    write_properties(&mut out, &run.properties);
    for property in run
        .properties
        .iter()
        .filter(|p| p.checked.verdict == Verdict::Invalid)
    {
        write_counterexample(&mut out, property);
    }
    write_ledger(&mut out, &run.faults);
    write_coverage(&mut out, &run.coverage);
    for stage in &run.harness {
        if let Some(error) = &stage.error {
            let error = text::clip(error);
            push_line(
                &mut out,
                format_args!(
                    "### Stage {} failed\n\n{}\n",
                    stage.name,
                    code_block(&error)
                ),
            );
        }
    }
    for note in run.remarks().take(ROWS_MAX) {
        push_line(&mut out, format_args!("> {}\n", text(&text::clip(note))));
    }
    out
}

fn write_facts(out: &mut String, run: &RunResult) {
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
    push_line(out, format_args!("| | |\n|---|---|"));
    for (name, value) in rows.into_iter().chain(facts) {
        push_line(out, format_args!("| {name} | {} |", cell(&value)));
    }
    if let Some(expect) = &run.expect {
        let label = Label::of(run);
        push_line(
            out,
            format_args!("| expected | {}: {label} |", cell(expect)),
        );
    }
    push_line(
        out,
        format_args!("\nRun it again:\n\n{}\n", code_block(&run.replay)),
    );
    if !run.plan.is_empty() {
        let plan = code_block(run.plan.trim_end());
        push_line(
            out,
            format_args!("<details><summary>plan.toml</summary>\n\n{plan}\n\n</details>\n"),
        );
    }
}

fn write_properties(out: &mut String, properties: &[Property]) {
    push_line(out, format_args!("### Properties\n"));
    if properties.is_empty() {
        push_line(out, format_args!("No property was checked.\n"));
        return;
    }
    push_line(
        out,
        format_args!("| property | asserted | verdict | counts |\n|---|---|---|---|"),
    );
    for property in properties {
        let asserted = if property.asserted { "yes" } else { "no" };
        push_line(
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
    push_line(out, format_args!(""));
}

fn verdict(checked: &Checked) -> String {
    match &checked.verdict {
        Verdict::Valid => "no violation found".to_owned(),
        Verdict::Invalid => "**violated**".to_owned(),
        Verdict::Unknown(reason) => format!("unknown: {}", text::clip(&reason.to_string())),
    }
}

fn write_counterexample(out: &mut String, property: &Property) {
    let Some(counterexample) = &property.checked.counterexample else {
        return;
    };
    push_line(out, format_args!("### What happened: {}\n", property.name));
    push_line(
        out,
        format_args!("{}\n", text(&text::clip(&counterexample.summary))),
    );
    for row in counterexample.rows.iter().take(10) {
        push_line(
            out,
            format_args!("- event {}: {}", row.event, text(&text::clip(&row.note))),
        );
    }
    push_line(out, format_args!(""));
}

fn write_ledger(out: &mut String, faults: &[FaultOutcome]) {
    push_line(
        out,
        format_args!("### Faults: {}\n", sentence::faults_verified(faults)),
    );
    if faults.is_empty() {
        return;
    }
    push_line(
        out,
        format_args!("| # | fault | target | begin | end | verified | healed |"),
    );
    push_line(out, format_args!("|--:|---|---|--:|--:|---|---|"));
    let time = |ms: Option<u64>| {
        ms.map_or_else(
            || "–".to_owned(),
            |ms| format!("{} s", text::clock(ms.saturating_mul(1_000_000))),
        )
    };
    let yes = |yes: bool| if yes { "yes" } else { "**no**" };
    for fault in faults.iter().take(ROWS_MAX) {
        push_line(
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
        push_line(
            out,
            format_args!("\n{} more in `faults.jsonl`.", faults.len() - ROWS_MAX),
        );
    }
    push_line(out, format_args!(""));
}

fn write_coverage(out: &mut String, coverage: &Checked) {
    let summary = match &coverage.verdict {
        Verdict::Valid => "sufficient".to_owned(),
        Verdict::Invalid => "**insufficient**".to_owned(),
        Verdict::Unknown(reason) => {
            format!(
                "**insufficient**: {}",
                text(&text::clip(&reason.to_string()))
            )
        }
    };
    push_line(out, format_args!("### Coverage: {summary}\n"));
    let mut counts = coverage.counts.clone();
    counts.retain(|count| count.of.is_none());
    if !counts.is_empty() {
        push_line(out, format_args!("{}\n", text(&counts::in_words(&counts))));
    }
}

fn push_line(out: &mut String, content: std::fmt::Arguments<'_>) {
    writeln!(out, "{content}").expect("writing to a String cannot fail");
}

/// Escapes Markdown and HTML syntax in text.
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

/// Escapes text for a table cell, but keeps `**` around the whole text.
fn cell(raw: &str) -> String {
    match raw
        .strip_prefix("**")
        .and_then(|inner| inner.strip_suffix("**"))
    {
        Some(inner) => format!("**{}**", text(inner)),
        None => text(raw),
    }
}

/// A code block whose fence is longer than any run of backticks in its content.
pub(crate) fn code_block(raw: &str) -> String {
    let longest = raw.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}text\n{raw}\n{fence}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn a_violation_report_has_its_events_and_replay_command() {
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
    fn text_from_the_run_is_escaped() {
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
