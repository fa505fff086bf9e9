//! The report of one run as Markdown, short enough for a pull request.

use crate::RunLines as _;
use std::fmt::{self, Write as _};

use checkers::{CheckResult, Verdict};

use crate::label::Label;
use crate::{counts, impact, sentence, text};
use records::result::{FaultOutcome, HOST, Outcome, Property, RunResult};

/// Tables and lists are truncated to this many rows, to fit a pull request.
const ROWS_MAX: usize = 30;

/// Renders the Markdown report of a run.
pub fn render(run: &RunResult) -> String {
    let mut out = String::new();
    write_report(&mut out, run).expect("writing to a String cannot fail");
    out
}

fn write_report(out: &mut String, run: &RunResult) -> fmt::Result {
    writeln!(
        out,
        "## {}: {} / {}\n",
        Label::of(run),
        text(&run.suite),
        text(&run.cell)
    )?;
    let mut answer = vec![text(&text::truncate_long(&run.sentence))];
    if let Some((faults, cost)) = impact::worst(&run.impacts()) {
        let position = usize::from(run.outcome != Outcome::Passed);
        answer.insert(position, format!("{}: **{}**", text(&faults), text(&cost)));
    }
    writeln!(out, "{}\n", answer.join("\n\n"))?;
    for line in run.blind_spot_lines().take(ROWS_MAX) {
        writeln!(out, "> {}\n", text(&line))?;
    }
    write_impact_table(out, run)?;
    write_run_details(out, run)?;
    write_properties(out, &run.properties)?;
    write_accounts_and_parameters(out, run)?;
    let is_invalid = |property: &&Property| property.checked.verdict == Verdict::Invalid;
    for property in crate::most_basic_first(&run.properties)
        .into_iter()
        .filter(is_invalid)
    {
        write_counterexample(out, run, property)?;
    }
    write_fault_table(out, &run.faults)?;
    write_coverage(out, &run.coverage)?;
    for stage in &run.harness {
        if let Some(error) = &stage.error {
            let error = code_block(&text::truncate_long(error));
            writeln!(out, "### Stage {} failed\n\n{error}\n", stage.name)?;
        }
    }
    for note in run.remarks().take(ROWS_MAX) {
        writeln!(out, "> {}\n", text(&text::truncate_long(note)))?;
    }
    Ok(())
}

fn write_impact_table(out: &mut String, run: &RunResult) -> fmt::Result {
    let impacts = run.impacts();
    if impacts.is_empty() {
        return Ok(());
    }
    writeln!(out, "| fault | at | {} |", impact::FIGURES.join(" | "))?;
    writeln!(out, "|---|--:|{}", "---|".repeat(impact::FIGURES.len()))?;
    for row in impact::worst_first(&impacts).into_iter().take(ROWS_MAX) {
        let label = text(&text::truncate_long(&impact::label(row)));
        let at = impact::format_time(row.begin_ms);
        let figures = impact::figures(row).map(|figure| text(&figure));
        writeln!(out, "| {label} | {at} | {} |", figures.join(" | "))?;
    }
    if impacts.len() > ROWS_MAX {
        writeln!(out, "\n{} more in `result.json`.", impacts.len() - ROWS_MAX)?;
    }
    if let Some(hint) = run.precision_hint(&impacts) {
        writeln!(out, "\n{}.", text::capitalised(hint))?;
    }
    writeln!(out)
}

fn write_accounts_and_parameters(out: &mut String, run: &RunResult) -> fmt::Result {
    let parameters = run.properties.iter().filter_map(|property| {
        let given = text::format_given_parameters(&property.checked.checked_with);
        (!given.is_empty()).then(|| text::truncate_long(&format!("{}, {given}", property.name)))
    });
    let lines = Vec::from_iter(run.account_lines().chain(parameters).take(ROWS_MAX));
    if lines.is_empty() {
        return Ok(());
    }
    writeln!(out, "<details><summary>Account and parameters</summary>\n")?;
    for line in lines {
        writeln!(out, "- {}", text(&line))?;
    }
    writeln!(out, "\n</details>\n")
}

fn write_run_details(out: &mut String, run: &RunResult) -> fmt::Result {
    let rows = [
        ("evidence", sentence::describe_evidence(run)),
        (
            "system",
            format!("{} {}", run.system.name, run.system.version),
        ),
        ("workload", crate::settings::describe_workloads(run)),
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
        ("took", text::format_duration_ms(run.duration_ms)),
        ("run", run.id.clone()),
    ];
    let facts = ["image", "image-id", HOST].into_iter();
    let facts = facts.filter_map(|name| Some((name, run.environment.get(name)?.clone())));
    writeln!(out, "| | |\n|---|---|")?;
    for (name, value) in rows.into_iter().chain(facts) {
        writeln!(out, "| {name} | {} |", escape_table_cell(&value))?;
    }
    let changed = crate::settings::describe_changed(run).join(", ");
    if !changed.is_empty() {
        writeln!(
            out,
            "| changed settings | {} |",
            escape_table_cell(&changed)
        )?;
    }
    if let Some(expect) = &run.expect {
        let label = Label::of(run);
        writeln!(out, "| expected | {}: {label} |", escape_table_cell(expect))?;
    }
    let replay = run.exact_replay(None).unwrap_or_else(|| run.replay.clone());
    writeln!(out, "\nRun it again:\n\n{}\n", code_block(&replay))?;
    if !run.plan.is_empty() {
        let plan = code_block(run.plan.trim_end());
        writeln!(
            out,
            "<details><summary>plan.toml</summary>\n\n{plan}\n\n</details>\n"
        )?;
    }
    Ok(())
}

fn write_properties(out: &mut String, properties: &[Property]) -> fmt::Result {
    writeln!(out, "### Properties\n")?;
    if properties.is_empty() {
        return writeln!(out, "No property was checked.\n");
    }
    writeln!(
        out,
        "| property | asserted | verdict | counts |\n|---|---|---|---|"
    )?;
    for property in properties {
        let asserted = if property.asserted { "yes" } else { "no" };
        writeln!(
            out,
            "| {} | {asserted} | {} {} | {} |",
            escape_table_cell(&property.name),
            text::verdict_symbol(&property.checked.verdict),
            escape_table_cell(&describe_verdict(&property.checked)),
            escape_table_cell(&counts::format_all(&property.checked.counts)),
        )?;
    }
    writeln!(out)
}

fn describe_verdict(checked: &CheckResult) -> String {
    match &checked.verdict {
        Verdict::Valid => "no violation found".to_owned(),
        Verdict::Invalid => "**violated**".to_owned(),
        Verdict::Unknown(reason) => {
            format!("unknown: {}", text::truncate_long(&reason.to_string()))
        }
    }
}

fn write_counterexample(out: &mut String, run: &RunResult, property: &Property) -> fmt::Result {
    let Some(counterexample) = &property.checked.counterexample else {
        return Ok(());
    };
    writeln!(out, "### What happened: {}\n", property.name)?;
    writeln!(
        out,
        "{}\n",
        text(&text::truncate_long(&counterexample.summary))
    )?;
    for row in counterexample.rows.iter().take(ROWS_MAX) {
        let note = &row.note;
        let replay = run.exact_replay(Some(row.event));
        writeln!(
            out,
            "- event {}: {}{}",
            row.event,
            text(&text::truncate_long(note)),
            replay.map(|it| format!(" (`{it}`)")).unwrap_or_default()
        )?;
    }
    writeln!(out)
}

fn write_fault_table(out: &mut String, faults: &[FaultOutcome]) -> fmt::Result {
    writeln!(
        out,
        "### Faults: {}\n",
        sentence::describe_verified_faults(faults)
    )?;
    if faults.is_empty() {
        return Ok(());
    }
    writeln!(
        out,
        "| # | fault | target | begin | end | verified | healed |"
    )?;
    writeln!(out, "|--:|---|---|--:|--:|---|---|")?;
    let time = |ms: Option<u64>| match ms {
        Some(ms) => format!("{} s", text::format_seconds(ms.saturating_mul(1_000_000))),
        None => "–".to_owned(),
    };
    let yes = |yes: bool| if yes { "yes" } else { "**no**" };
    for fault in faults.iter().take(ROWS_MAX) {
        writeln!(
            out,
            "| {} | {} | {} | {} | {} | {} | {} |",
            fault.id,
            escape_table_cell(&format!("{} {}", fault.fault, fault.target)),
            escape_table_cell(&fault.resolved),
            time(fault.begin_ms),
            time(fault.end_ms),
            yes(fault.landed),
            if fault.begin_ms.is_none() {
                "–"
            } else {
                yes(fault.healed)
            },
        )?;
    }
    if faults.len() > ROWS_MAX {
        writeln!(out, "\n{} more in `faults.jsonl`.", faults.len() - ROWS_MAX)?;
    }
    writeln!(out)
}

fn write_coverage(out: &mut String, coverage: &CheckResult) -> fmt::Result {
    let summary = match &coverage.verdict {
        Verdict::Valid => "sufficient".to_owned(),
        Verdict::Invalid => "**insufficient**".to_owned(),
        Verdict::Unknown(reason) => {
            format!(
                "**insufficient**: {}",
                text(&text::truncate_long(&reason.to_string()))
            )
        }
    };
    writeln!(out, "### Coverage: {summary}\n")?;
    let mut counts = coverage.counts.clone();
    counts.retain(|count| count.of.is_none());
    if !counts.is_empty() {
        writeln!(out, "{}\n", text(&counts::format_all(&counts)))?;
    }
    Ok(())
}

/// Escapes control characters other than newlines and tabs, because Markdown is also read in terminals.
fn printable(raw: &str) -> String {
    Vec::from_iter(raw.split('\t').map(text::printable)).join("\t")
}

/// Escapes Markdown syntax, HTML syntax and control characters in text.
pub fn text(raw: &str) -> String {
    let mut out = String::with_capacity(raw.len());
    for c in printable(&raw.replace(['\n', '\r'], " ")).chars() {
        match c {
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '&' => out.push_str("&amp;"),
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
fn escape_table_cell(raw: &str) -> String {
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
    format!("{fence}text\n{}\n{fence}", printable(raw))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn a_violation_report_has_its_events_and_replay_command() {
        let (run, _) = fixtures::stale_write_run();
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
        let (mut run, _) = fixtures::harness_failure_run();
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

    #[test]
    fn control_characters_are_escaped_in_text_and_code() {
        let raw = "\u{1b}\u{9b}\u{202e}";
        assert_eq!(text(raw), r"\\u{1b}\\u{9b}\\u{202e}");
        assert!(code_block(raw).contains(r"\u{1b}\u{9b}\u{202e}"));
    }
}
