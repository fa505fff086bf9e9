//! Terminal output for a suite, the properties of a history and a counterexample.
//!
//! The returned text may contain ANSI colours. Print it through `anstream`, which strips them where
//! they are not wanted. No information is conveyed by colour alone.

use crate::RunLines as _;
use anstyle::{AnsiColor, Style};
use checkers::impact::Impact;
use checkers::{
    BlindSpot, BlindSpotKind, CheckResult, Subject, TransactionFinding, Verdict, Violation,
};
use history::History;
use tabled::builder::Builder;
use tabled::settings::Style as Border;
use textwrap::core::display_width;

use crate::counts;
use crate::label::{Label, describe_stoppages};
use crate::story::CounterexampleView;
use crate::{Cell, impact, sentence, text, transactions};
use checkers::Count;
use records::result::{Exit, Outcome, RunResult};

/// The table width if the terminal's width is unknown.
pub const WIDTH_DEFAULT: usize = 100;
/// The minimum terminal width for a table; a narrower terminal gets a list.
const TABLE_WIDTH_MIN: usize = 72;
/// A cell id with more characters than this is wrapped after its last `/`.
const CELL_CHARS_MAX: usize = 26;
/// The maximum length of the counts shown in a terminal; the reports have all counts.
const COUNTS_CHARS_MAX: usize = 60;

/// The width of the terminal, if standard output is one.
pub fn width() -> usize {
    terminal_size::terminal_size().map_or(WIDTH_DEFAULT, |(terminal_size::Width(width), _)| {
        usize::from(width)
    })
}

/// Renders a table within `width`. The widest columns shrink first, and words are split only as a
/// last resort.
pub fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>, width: usize) -> String {
    /// The width of a column's border and padding.
    const BORDER: usize = 3;
    let head = head.iter().map(|&title| title.to_owned()).collect();
    let rows: Vec<Vec<String>> = std::iter::once(head).chain(rows).collect();
    let widest = |column: usize| {
        let lines = rows.iter().flat_map(|row| row[column].lines());
        lines.map(display_width).max().unwrap_or(0)
    };
    let longest_word = |column: usize| {
        let words = rows.iter().flat_map(|row| row[column].split_whitespace());
        words.map(display_width).max().unwrap_or(0)
    };
    let columns = 0..rows[0].len();
    let mut widths: Vec<usize> = columns.clone().map(widest).collect();
    let words: Vec<usize> = columns.clone().map(longest_word).collect();
    while widths.iter().map(|width| width + BORDER).sum::<usize>() + 1 > width {
        let has_room = |&column: &usize| widths[column] > words[column];
        let by_width = |&column: &usize| widths[column];
        let spacious = columns.clone().filter(has_room).max_by_key(by_width);
        match spacious.or_else(|| columns.clone().max_by_key(by_width)) {
            Some(column) if widths[column] > 1 => widths[column] -= 1,
            _ => break,
        }
    }
    let mut table = Builder::new();
    for row in rows {
        let cells = row.iter().zip(&widths);
        table.push_record(cells.map(|(cell, &width)| textwrap::fill(cell, wrap_options(width))));
    }
    format!("{}\n", table.build().with(Border::rounded()))
}

/// Renders one line per row: an aligned name, then the other cells. Lines are truncated to `width`.
pub fn list(rows: &[Vec<String>], width: Option<usize>) -> String {
    let longest = rows.iter().map(|row| display_width(&row[0])).max();
    let names = longest.unwrap_or(0);
    let line = |row: &Vec<String>| {
        let line = format!("{:names$}  {}", row[0], row[1..].join("; "));
        match width {
            Some(width) if display_width(&line) > width => {
                let lines = textwrap::wrap(&line, wrap_options(width.saturating_sub(2).max(1)));
                format!("{} …\n", lines[0])
            }
            _ => format!("{line}\n"),
        }
    };
    rows.iter().map(line).collect()
}

/// Wrapping options that do not split at hyphens, so that `--a-flag` stays one word.
fn wrap_options(width: usize) -> textwrap::Options<'static> {
    textwrap::Options::new(width).word_splitter(textwrap::WordSplitter::NoHyphenation)
}

/// Wraps a paragraph, and indents all its lines but the first. Paths and URLs stay whole.
pub fn wrap_hanging(text: &str, width: usize) -> String {
    let options = wrap_options(width).subsequent_indent("  ");
    format!("{}\n", textwrap::fill(text, options.break_words(false)))
}

fn wrap_indented(text: &str, width: usize) -> String {
    let indent = wrap_options(width)
        .initial_indent("  ")
        .subsequent_indent("  ");
    format!("{}\n", textwrap::fill(text, indent))
}

/// Renders a suite as a table with each cell's result and evidence. Failures come last, where they
/// stay visible in a terminal or at the end of a log.
pub fn suite(cells: &[Cell<'_>], width: usize) -> String {
    let parent = common_parent_dir(cells);
    let mut cells: Vec<&Cell<'_>> = cells.iter().collect();
    cells.sort_by_key(|cell| cell.run.counts_as().urgency());
    let mut out = if width < TABLE_WIDTH_MIN {
        let items = cells
            .iter()
            .map(|cell| cell_list_item(cell, width, parent.is_none()));
        items.collect()
    } else {
        let rows = cells
            .iter()
            .map(|cell| cell_table_row(cell, parent.is_none()));
        let head = ["cell", "result", "took", "evidence"];
        table(&head, rows, width)
    };
    if let Some(parent) = parent {
        out.push_str(&format!("each run is stored in {parent}<cell>\n"));
    }
    out
}

/// Like [`suite`], but a cell with the expected result gets only its verdict, impact and caveats.
pub fn brief_suite(cells: &[Cell<'_>], width: usize) -> String {
    let (as_expected, others): (Vec<Cell<'_>>, Vec<Cell<'_>>) =
        (cells.iter()).partition(|cell| cell.run.counts_as() == Outcome::Passed);
    let mut out = String::new();
    for &Cell { run, .. } in &as_expected {
        let verdict = format!("{}  {}", outcome_label(run), text::printable(&run.cell));
        let evidence = sentence::describe_evidence_briefly(run);
        let impacts = run.impacts();
        let mut lines = Vec::new();
        if impacts.is_empty() {
            out.push_str(&format!("{verdict}: {evidence}\n"));
        } else {
            out.push_str(&with_worst_impact(&verdict, &impacts, width));
            // Only a run of one cell has room for more.
            if cells.len() == 1 {
                lines.extend(run.impact_lines().into_iter().skip(1).chain([evidence]));
            }
        }
        if run.outcome != Outcome::Passed {
            lines.push(text::truncate_long(&run.sentence));
        }
        for line in lines.into_iter().chain(caveat_lines(run)) {
            out.push_str(&wrap_indented(&text::printable(&line), width));
        }
    }
    if !others.is_empty() {
        out.push_str(&suite(&others, width));
    }
    out
}

/// A verdict and the worst impact. If they do not fit on one line, it breaks before the figures.
fn with_worst_impact(verdict: &str, impacts: &[Impact], width: usize) -> String {
    let Some((faults, cost)) = impact::worst(impacts) else {
        return String::new();
    };
    let faults = text::truncate_long(&text::printable(&faults));
    let cost = text::truncate_long(&text::printable(&cost));
    let head = format!("{verdict}  {faults}:");
    if display_width(&head) + 1 + display_width(&cost) <= width {
        format!("{head} {cost}\n")
    } else if display_width(&head) <= width {
        format!("{head}\n{}", wrap_indented(&cost, width))
    } else {
        wrap_hanging(verdict, width) + &wrap_indented(&format!("{faults}: {cost}"), width)
    }
}

/// Renders the verdict on a history with the impact of its faults; nothing if it has none.
pub fn headline(judged: &policy::Judgement, impacts: &[Impact], width: usize) -> String {
    let label = Label::new(judged.outcome, judged.as_expected, impacts);
    let mut out = with_worst_impact(&colorize(&label.to_string(), label.style), impacts, width);
    for line in impact::lines(impacts).iter().skip(1) {
        out.push_str(&wrap_indented(
            &text::truncate_long(&text::printable(line)),
            width,
        ));
    }
    out
}

/// The singular and plural names of the summary's categories, in order.
const CATEGORIES: [(&str, &str); 7] = [
    ("passed", "passed"),
    ("expected violation", "expected violations"),
    ("known violation", "known violations"),
    ("inconclusive", "inconclusive"),
    ("interrupted", "interrupted"),
    ("unfinished", "unfinished"),
    ("failed", "failed"),
];

/// Summarizes a suite run in one line: `PASSED: 7 passed, 4 expected violations, 0 failed (1m24s)`.
/// `absent` is the number of cells without a result.
pub fn summary(runs: &[&RunResult], absent: usize, exit: Exit) -> String {
    let category = |run: &RunResult| match run.counts_as() {
        Outcome::Passed if run.outcome == Outcome::Passed => 0,
        Outcome::Passed => 1,
        Outcome::KnownViolation => 2,
        Outcome::Inconclusive => 3,
        Outcome::Interrupted => 4,
        Outcome::Violation | Outcome::HarnessFailed => 6,
    };
    let mut numbers = [0, 0, 0, 0, 0, absent, 0];
    for run in runs {
        numbers[category(run)] += 1;
    }
    let always = |category| category == 0 || category == CATEGORIES.len() - 1;
    let counted = numbers.iter().zip(CATEGORIES).enumerate();
    let parts: Vec<String> = counted
        .filter(|(category, (number, _))| **number > 0 || always(*category))
        .map(|(_, (number, (one, more)))| {
            format!("{number} {}", if *number == 1 { one } else { more })
        })
        .collect();
    let stoppages = describe_stoppages(runs.iter().copied());
    let style = match exit {
        Exit::Passed if stoppages.is_some() => "warn",
        Exit::Passed => "good",
        Exit::Inconclusive | Exit::Interrupted | Exit::Terminated => "warn",
        _ => "bad",
    };
    let has_violation = runs.iter().any(|run| run.counts_as() == Outcome::Violation);
    let word = match exit {
        Exit::Violation if !has_violation => "REGRESSION".to_owned(),
        _ => exit.word().replace('-', " ").to_uppercase(),
    };
    let took = total_duration(runs);
    let caveat = stoppages.map_or_else(String::new, |stoppages| format!("; {stoppages}"));
    format!(
        "{}: {} ({took}){caveat}",
        colorize(&word, style),
        parts.join(", ")
    )
}

/// The time from the start of the first run to the end of the last: `1m24s`.
fn total_duration(runs: &[&RunResult]) -> String {
    let began = runs.iter().map(|run| run.started).min();
    let ended = runs.iter().map(|run| run.ended()).max();
    let seconds = began.zip(ended);
    let seconds = seconds.map_or(0, |(began, ended)| (ended - began).num_seconds());
    match seconds / 60 {
        0 => format!("{seconds}s"),
        minutes => format!("{minutes}m{:02}s", seconds % 60),
    }
}

/// The common parent directory of the runs, if each is stored under its cell id.
fn common_parent_dir<'a>(cells: &[Cell<'a>]) -> Option<&'a str> {
    let parent = |cell: &Cell<'a>| {
        let parent = cell.dir.strip_suffix(cell.run.cell.as_str())?;
        (parent.is_empty() || parent.ends_with('/')).then_some(parent)
    };
    let first = parent(cells.first()?)?;
    cells
        .iter()
        .all(|cell| parent(cell) == Some(first))
        .then_some(first)
}

fn cell_table_row(cell: &Cell<'_>, with_dir: bool) -> Vec<String> {
    let run = cell.run;
    let id = match run.cell.rsplit_once('/') {
        Some((group, name)) if run.cell.chars().count() > CELL_CHARS_MAX => {
            format!("{group}/\n  {name}")
        }
        _ => run.cell.clone(),
    };
    vec![
        format!(
            "{id}\n{} on {}",
            crate::settings::describe_workloads(run),
            run.system.name
        ),
        outcome_label(run),
        text::format_duration_ms(run.duration_ms),
        describe_evidence(cell, with_dir),
    ]
}

/// Formats a cell's result as a list item, for a narrow terminal.
fn cell_list_item(cell: &Cell<'_>, width: usize, with_dir: bool) -> String {
    let run = cell.run;
    let on = format!(
        "{} on {}, {}",
        crate::settings::describe_workloads(run),
        run.system.name,
        text::format_duration_ms(run.duration_ms)
    );
    let rest = wrap_indented(
        &format!("{on}\n{}", describe_evidence(cell, with_dir)),
        width,
    );
    format!("{}  {}\n{rest}", outcome_label(run), run.cell)
}

fn outcome_label(run: &RunResult) -> String {
    let label = Label::of(run);
    colorize(&label.to_string(), label.style)
}

/// The evidence for a result, preceded by its summary unless it is a pass, and by its impact.
fn describe_evidence(cell: &Cell<'_>, with_dir: bool) -> String {
    let run = cell.run;
    let mut lines = Vec::new();
    if run.outcome != Outcome::Passed {
        lines.push(text::truncate_long(&run.sentence));
    }
    lines.extend(run.impact_lines());
    lines.push(sentence::describe_evidence_briefly(run));
    lines.extend(main_assertion_counts(run));
    lines.extend(run.account_lines());
    lines.extend(caveat_lines(run));
    if with_dir {
        lines.push(cell.dir.to_owned());
    }
    text::printable(&lines.join("\n")).into_owned()
}

/// The caveats of a run: blind spots, coverage notes, unverified faults and the mutation score.
fn caveat_lines(run: &RunResult) -> Vec<String> {
    let mut lines: Vec<String> = run.blind_spot_lines().collect();
    let notes = run.coverage.notes.iter();
    lines.extend(notes.map(|note| text::truncate_long(note)));
    for fault in run.faults.iter().filter(|fault| !fault.landed) {
        let is_optional = |spot: &BlindSpot| {
            spot.kind == BlindSpotKind::MissedFault && spot.subject == Subject::Fault(fault.id)
        };
        if !run.sentence.contains(&fault.evidence)
            && !run.blind_spots().into_iter().any(is_optional)
        {
            let (id, name, why) = (fault.id, &fault.fault, text::truncate_long(&fault.evidence));
            lines.push(format!(
                "fault {id} ({name} {}) not verified: {why}",
                fault.target
            ));
        }
    }
    lines.extend(run.power.clone());
    lines
}

/// The counts of the first violated assertion, or else of the first assertion.
fn main_assertion_counts(run: &RunResult) -> Option<String> {
    let mut asserted = run.properties.iter().filter(|property| property.asserted);
    let first = asserted.clone().next()?;
    let decided = asserted.find(|property| property.checked.verdict == Verdict::Invalid);
    let property = decided.unwrap_or(first);
    let counts = format_leading_counts(&property.checked.counts);
    (!counts.is_empty()).then(|| format!("{}: {counts}", property.name))
}

/// Formats as many leading counts as fit in [`COUNTS_CHARS_MAX`].
fn format_leading_counts(counts: &[Count]) -> String {
    let fits = |number: &usize| {
        *number == 1 || counts::format_all(&counts[..*number]).len() <= COUNTS_CHARS_MAX
    };
    let number = (1..=counts.len()).take_while(fits).last().unwrap_or(0);
    let rest = if number < counts.len() { ", …" } else { "" };
    format!("{}{rest}", counts::format_all(&counts[..number]))
}

/// Renders checker results as a table. Each row is a property's name, whether it is asserted, and
/// its result.
pub fn properties(rows: &[(&str, bool, &CheckResult)], width: usize) -> String {
    if width < TABLE_WIDTH_MIN {
        let item = |&(name, asserted, checked): &(&str, bool, &CheckResult)| {
            let rest = wrap_indented(&checker_details(checked), width);
            format!("{}  {name}\n{rest}", verdict_label(checked, asserted))
        };
        return rows.iter().map(item).collect();
    }
    let records = rows.iter().map(|&(name, asserted, checked)| {
        vec![
            name.to_owned(),
            verdict_label(checked, asserted),
            checker_details(checked),
        ]
    });
    let head = ["property", "verdict", "evidence"];
    table(&head, records, width)
}

/// A checker's finding, counts, notes and parameters, one per line.
fn checker_details(checked: &CheckResult) -> String {
    let accounts = checked
        .accounts
        .iter()
        .map(|account| text::account_line(account));
    let lines: Vec<String> = counterexample_or_unknown_reason(checked)
        .into_iter()
        .chain([counts::format_all(&checked.counts)])
        .chain(accounts)
        .chain(text::remark_lines(checked))
        .chain([text::format_given_parameters(&checked.checked_with)])
        .filter(|text| !text.is_empty())
        .collect();
    text::printable(&lines.join("\n")).into_owned()
}

/// The counterexample's summary, or the reason for an unknown verdict.
fn counterexample_or_unknown_reason(checked: &CheckResult) -> Option<String> {
    match (&checked.counterexample, &checked.verdict) {
        (Some(counterexample), _) => Some(text::truncate_long(&counterexample.summary)),
        (None, Verdict::Unknown(reason)) => Some(text::truncate_long(&reason.to_string())),
        _ => None,
    }
}

fn verdict_label(checked: &CheckResult, asserted: bool) -> String {
    let sign = text::verdict_symbol(&checked.verdict);
    match &checked.verdict {
        Verdict::Valid => colorize(&format!("{sign} no violation"), "good"),
        Verdict::Invalid if asserted => colorize(&format!("{sign} VIOLATED"), "bad"),
        Verdict::Invalid => colorize(&format!("{sign} violated, not asserted"), "dull"),
        Verdict::Unknown(_) => colorize(&format!("{sign} unknown"), "warn"),
    }
}

/// Renders a counterexample: its summary, its cycle if it has one, and its events.
pub fn story(counterexample: &Violation, history: &History) -> String {
    let story = CounterexampleView::of(counterexample, history, None);
    let mut out = format!("{}\n", text::printable(&story.summary));
    out.extend(story.finding.as_ref().map(draw_anomaly));
    for (line, row) in story.lines().iter().zip(&story.rows) {
        let line = text::printable(line);
        if row.is_violation {
            out.push_str(&colorize(&line, "bad"));
        } else {
            out.push_str(&line);
        }
        out.push('\n');
        if !row.contents.is_empty() {
            for line in row.contents.iter().chain([&format!("→ {}", row.result)]) {
                out.push_str(&format!("{:18}{}\n", "", text::printable(line)));
            }
        }
    }
    if story.left_out > 0 {
        out.push_str(&format!(
            "  {} in between omitted\n",
            text::plural(story.left_out as u64, "row")
        ));
    }
    out
}

/// Defines a transaction anomaly, and draws its cycle from top to bottom.
fn draw_anomaly(finding: &TransactionFinding) -> String {
    let mut out = format!("  {}\n", transactions::define(finding));
    for (at, edge) in finding.cycle.iter().enumerate() {
        let into = if at == 0 { "┌─▶" } else { "│  " };
        let is_last = at + 1 == finding.cycle.len();
        let out_of = if is_last {
            "└───┘"
        } else {
            "│   ▼"
        };
        let vertex = match edge.source() {
            (name, Some(part)) => format!("{name}'s {}", text::printable(part)),
            (name, None) => name.to_owned(),
        };
        let (label, meaning) = (edge.label(), edge.meaning());
        out.push_str(&format!(
            "  {into} {vertex}\n  {out_of} {label}: {meaning}\n"
        ));
    }
    out
}

fn colorize(text: &str, class: &str) -> String {
    let colour = match class {
        "good" => AnsiColor::Green,
        "bad" => AnsiColor::Red,
        "warn" => AnsiColor::Yellow,
        "expected" => AnsiColor::Blue,
        _ => return text.to_owned(),
    };
    let style = Style::new().fg_color(Some(colour.into())).bold();
    let lines: Vec<String> = text
        .lines()
        .map(|line| format!("{style}{line}{style:#}"))
        .collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    fn strip_colours(text: &str) -> String {
        anstream::adapter::strip_str(text).to_string()
    }

    #[track_caller]
    fn assert_fits_width(text: &str, width: usize) {
        let text = strip_colours(text);
        let fits = text.lines().all(|line| line.chars().count() <= width);
        assert!(fits, "{width}:\n{text}");
    }

    #[test]
    fn a_suite_table_fits_any_width_and_is_readable_without_colour() {
        let runs: Vec<_> = fixtures::all_outcomes()
            .into_iter()
            .map(|(run, _)| run)
            .collect();
        let cells: Vec<Cell<'_>> = runs
            .iter()
            .map(|run| Cell {
                run,
                dir: "results/first/20261130T0102Z-7f3a",
            })
            .collect();
        for width in [40, 72, 100, 160] {
            let table = suite(&cells, width);
            assert_fits_width(&table, width);
            let table = strip_colours(&table).replace('\n', " ");
            for part in ["VIOLATION", "passed", "INCONCLUSIVE", "HARNESS"] {
                assert!(table.contains(part), "{width}: {part} is not in:\n{table}");
            }
        }
        assert_ne!(
            strip_colours(&suite(&cells, 100)),
            suite(&cells, 100),
            "colours are there to strip"
        );
    }

    #[test]
    fn a_passing_cell_prints_one_line_plus_its_caveats() {
        let (mut run, _) = fixtures::stale_write_run();
        let brief = |run: &RunResult| strip_colours(&brief_suite(&[Cell { run, dir: "x" }], 100));
        assert!(brief(&run).contains("evidence"));
        (run.outcome, run.as_expected) = (Outcome::Passed, None);
        run.faults.clear();
        run.coverage.notes.clear();
        assert_eq!(brief(&run).lines().count(), 1);
        run.coverage
            .notes
            .push("convergence was not checked".to_owned());
        assert!(brief(&run).contains("was not checked"));
    }

    #[test]
    fn the_summary_counts_every_cell_once() {
        let (violated, _) = fixtures::stale_write_run();
        let mut expected = violated.clone();
        expected.as_expected = Some(true);
        expected.started += chrono::TimeDelta::seconds(70);
        expected.duration_ms = 14_500;
        let line = strip_colours(&summary(&[&expected, &violated], 1, Exit::Violation));
        assert_eq!(
            line,
            "VIOLATION: 0 passed, 1 expected violation, 1 unfinished, 1 failed (1m24s)"
        );
        let line = strip_colours(&summary(&[&expected, &expected], 0, Exit::Passed));
        assert_eq!(
            line,
            "PASSED: 0 passed, 2 expected violations, 0 failed (14s)"
        );
    }

    #[test]
    fn the_property_table_shows_verdicts_and_notes_within_its_width() {
        let (mut run, _) = fixtures::stale_write_run();
        run.properties[0].checked.notes = vec!["one assumption".to_owned()];
        let rows: Vec<(&str, bool, &CheckResult)> = run
            .properties
            .iter()
            .map(|property| (property.name.as_str(), property.asserted, &property.checked))
            .collect();
        for width in [50, 120] {
            let table = properties(&rows, width);
            assert_fits_width(&table, width);
            for part in [
                "✗ VIOLATED",
                "stale-writes",
                "no violation",
                "one assumption",
            ] {
                assert!(
                    strip_colours(&table).contains(part),
                    "{part} is not in:\n{table}"
                );
            }
        }
    }

    #[test]
    fn a_transaction_anomaly_shows_its_cycle_and_transactions() {
        let (run, history) = fixtures::transactions_run();
        let counterexample = run.properties[1].checked.counterexample.as_ref();
        let story = strip_colours(&story(counterexample.expect("G0"), &history));
        for part in [
            "Forbidden by read-uncommitted and every stronger level.\n  ┌─▶ T1\n  │   ▼ ww: ",
            "  │   T2\n  └───┘ ww: a write of T2 precedes a write of T1 to the same key\n",
            "  append 1 to key 1\n",
        ] {
            assert!(story.contains(part), "{part} is not in:\n{story}");
        }
    }

    #[test]
    fn a_counterexample_marks_the_violating_line() {
        let (run, history) = fixtures::stale_write_run();
        let counterexample = run.properties[0]
            .checked
            .counterexample
            .as_ref()
            .expect("it is a violation");
        let story = strip_colours(&story(counterexample, &history));
        assert!(story.lines().count() <= 11, "{story}");
        let marked: Vec<&str> = story.lines().filter(|line| line.starts_with('✗')).collect();
        assert_eq!(marked.len(), 1, "{story}");
        assert!(marked[0].contains("token 33"), "{story}");
    }
}
