//! Renders a suite run on one page, as HTML or Markdown: the outcome of every cell, and the counts
//! of related cells side by side.
//!
//! Cells are related if their ids share everything before the last `/`: `frozen-holder/naive` and
//! `frozen-holder/fenced`. Their counts are matched by name.

pub(crate) mod numbers;

use crate::RunLines as _;
use std::cmp::Reverse;

use maud::{Html, html};

use crate::html::document;
use crate::label::Label;
use crate::ordered::grouped;
use crate::regressions::{ImpactTrends, Record, page};
use crate::trends::{self, Trends};
use crate::{Cell, link, markdown, sentence, text};
use records::night::Night;
use records::night::unfinished::SuiteProgress;
use records::result::{Exit, Known, Outcome, RunResult};

/// GitHub drops a step summary above 1 MiB; this leaves room for other content.
const MARKDOWN_BYTES_MAX: usize = 1_000_000;
/// At most this many unreadable files are named.
const SKIPPED_MAX: usize = 50;

/// Renders the page of a suite run, with its suite's trends. `exit` is its exit code, and
/// `unfinished` its progress if it has not ended.
pub fn render(
    night: &Night,
    exit: Exit,
    trends: &Trends,
    impact: &ImpactTrends,
    unfinished: Option<&SuiteProgress>,
) -> String {
    let cells = night.cells();
    let suite = &night.planned.suite;
    let (headline, style) = match exit {
        Exit::Passed if impact.latest().marked().next().is_some() => {
            ("✓ PASSED, with a regression", "warn")
        }
        _ => status_headline(&cells, exit, unfinished),
    };
    let body = html! {
        header class=(style) {
            div {
                h1 { (headline) }
                span.what { a href="../" { (suite) } " · " (describe_timing(night)) }
                p { (describe_outcomes(night, unfinished))
                    @if let Some(unfinished) = unfinished {
                        "; last activity at " (unfinished.last_sign.format("%H:%M:%S UTC"))
                    } }
                p { (describe_expected_violations(night)) }
            }
        }
        main {
            (page::findings(impact))
            h2 { "Cells" small { "failures first" } }
            p id="filter" hidden {
                input type="search" aria-label="Filter cells" placeholder="Filter by cell, system or result";
                " " output {}
            }
            div.scroll { table.wide id="cells" {
                thead { tr {
                    th scope="col" { "cell" } th scope="col" { "result" } th scope="col" { "what happened" }
                    th scope="col" { "evidence" } th.n scope="col" { "took" }
                } }
                tbody {
                    @let (failed, rest): (Vec<_>, Vec<_>) = sorted_by_severity(&cells).into_iter().partition(|cell| is_violation(cell));
                    @for cell in failed { (cell_row(cell, night)) }
                    @for cell in night.absent() { (missing_result_row(cell, night, unfinished)) }
                    @for cell in rest { (cell_row(cell, night)) }
                }
            } }
            (page::medians(night))
            (page::plots(impact, "../"))
            (trends::render_outcome_grid(trends, "../", &night.name))
            @for comparison in numbers::compare_related_cells(&cells) { (numbers::render_html(&comparison)) }
            (unreadable_results_section(&night.skipped))
            footer { "schism; each cell has its own report, history and ledger in its directory." }
        }
    };
    document(&format!("{headline} · {suite} · schism"), &body).into_string()
}

pub(crate) fn unreadable_results_section(skipped: &[String]) -> Html {
    html! {
        @if !skipped.is_empty() {
            h2 { "Unreadable results" }
            ul { @for why in skipped.iter().take(SKIPPED_MAX) { li { (text::truncate_long(why)) } } }
            @if skipped.len() > SKIPPED_MAX { p.muted { "and " (skipped.len() - SKIPPED_MAX) " more" } }
        }
    }
}

fn missing_result_row(cell: &str, night: &Night, unfinished: Option<&SuiteProgress>) -> Html {
    let running = unfinished.filter(|unfinished| unfinished.is_going_on);
    let mut begun = unfinished.iter().flat_map(|unfinished| &unfinished.begun);
    let since = begun
        .find(|(begun, _)| begun == cell)
        .map(|(_, since)| since.format("%H:%M:%S UTC"));
    let (label, style, words) = match (running, &since) {
        (Some(_), Some(since)) => ("▶ running", "expected", format!("since {since}")),
        (Some(_), None) => ("· waiting", "dull", "not started yet".to_owned()),
        (None, Some(since)) => (
            "! ABSENT",
            "dull",
            format!("It started at {since}, but has no result."),
        ),
        (None, None) => (
            "! ABSENT",
            "dull",
            format!("{}.", text::capitalised(&night.why_absent(cell))),
        ),
    };
    html! {
        tr {
            th scope="row" { @if since.is_some() { a href={ (link::to_path(cell)) "/" } { (cell) } } @else { (cell) } }
            td { span.v.(style) { (label) } }
            td colspan="3" { (words) }
        }
    }
}

/// Renders the page as Markdown, with failures first and within GitHub's size limit.
/// `record` has its regressions.
pub fn markdown(night: &Night, exit: Exit, record: &Record) -> String {
    let cells = night.cells();
    let suite = markdown::text(&night.planned.suite);
    let mut out = format!("## {}: {suite}\n\n", finished_run_headline(&cells, exit).0);
    let outcomes = describe_outcomes(night, None);
    let controls = describe_expected_violations(night);
    let timing = describe_timing(night);
    out.push_str(&format!("{outcomes}\n\n{controls}\n\n{timing}\n"));
    let unreadable = |why: &String| markdown_item("Unreadable", &text::truncate_long(why));
    let mut sections: Vec<String> = night.skipped.iter().map(unreadable).collect();
    for cell in night.absent() {
        let (why, cell) = (night.why_absent(cell), markdown::text(cell));
        sections.push(format!("\n- **{cell}**: {why}"));
    }
    let sorted = sorted_by_severity(&cells);
    let (not_passed, passed): (Vec<&Cell<'_>>, Vec<&Cell<'_>>) =
        (sorted.iter()).partition(|cell| cell.run.outcome != Outcome::Passed);
    for Cell { run, .. } in &not_passed {
        let sentence = text::truncate_long(&run.sentence);
        sections.push(markdown_item(&run.cell, &sentence));
    }
    for finding in record.findings() {
        sections.push(markdown_list(&finding.heading, &finding.details));
    }
    for (heading, details) in crate::cell_impact::describe_repeated(night) {
        sections.push(markdown_list(&heading, &details));
    }
    for shown in crate::night::rates::shown(night) {
        sections.push(markdown_item(shown.cell, &shown.to_string()));
    }
    for cell in &cells {
        let known = cell
            .run
            .not_seen()
            .map(describe_unreproduced_violation)
            .chain(cell.run.warnings())
            .chain(cell.run.blind_spot_lines());
        sections.extend(known.map(|known| markdown_item(&cell.run.cell, &known)));
    }
    sections.push(
        "\n\n| cell | result | impact | evidence | took |\n|---|---|---|---|--:|\n".to_owned(),
    );
    sections.extend(not_passed.iter().chain(&passed).map(|cell| {
        let remarks = cell
            .run
            .power
            .iter()
            .cloned()
            .chain(cell.run.account_lines_unless_passed());
        let remarks: String = remarks
            .map(|remark| format!("; {}", markdown::text(&remark)))
            .collect();
        let impact = impact_column(cell.run);
        let impact = Vec::from_iter(impact.iter().map(|line| markdown::text(line))).join("<br>");
        format!(
            "| {} | {} | {impact} | {}{remarks} | {} |\n",
            markdown::text(&cell.run.cell),
            Label::of(cell.run),
            sentence::describe_evidence(cell.run),
            text::format_duration_ms(cell.run.duration_ms),
        )
    }));
    sections.extend(
        numbers::compare_related_cells(&cells)
            .iter()
            .map(numbers::render_markdown),
    );
    for section in sections {
        if out.len() + section.len() > MARKDOWN_BYTES_MAX {
            out.push_str("\n\nThere is more in `index.html`.\n");
            break;
        }
        out.push_str(&section);
    }
    out
}

/// The lines that state a run's impact, or why it has none.
fn impact_column(run: &RunResult) -> Vec<String> {
    match run.impact_lines() {
        lines if !lines.is_empty() => lines,
        _ if run.faults.is_empty() => vec!["no fault".to_owned()],
        _ => vec![format!("impact {}", crate::impact::NOT_MEASURED)],
    }
}

fn markdown_item(name: &str, text: &str) -> String {
    format!("\n- **{}**: {}", markdown::text(name), markdown::text(text))
}

fn markdown_list(heading: &str, details: &[String]) -> String {
    let details = Vec::from_iter(details.iter().map(|it| markdown::text(it)));
    format!(
        "\n- **{}**\n  - {}",
        markdown::text(heading),
        details.join("\n  - ")
    )
}

/// Whether the cell counts as a violation, and so is listed before absent cells.
fn is_violation(cell: &Cell<'_>) -> bool {
    cell.run.counts_as() == Outcome::Violation
}

/// Whether the cell passed, although writes did not resume by themselves.
fn has_stoppage(cell: &Cell<'_>) -> bool {
    Label::of(cell.run).stoppage.is_some()
}

/// The cells, with the most severe outcome first.
fn sorted_by_severity<'c, 'a>(cells: &'c [Cell<'a>]) -> Vec<&'c Cell<'a>> {
    let mut sorted: Vec<&Cell<'_>> = cells.iter().collect();
    sorted.sort_by_cached_key(|cell| Reverse((cell.run.counts_as().urgency(), has_stoppage(cell))));
    sorted
}

/// Describes how many expected violations the suite run detected.
fn describe_expected_violations(night: &Night) -> String {
    match night.controls() {
        (_, 0) => "No expected violations: this suite run does not test its ability to detect one."
            .to_owned(),
        (found, of) if found < of => {
            format!("Only {found} of {of} expected violations detected: do not rely on the passes.")
        }
        (_, of) => {
            let controls = text::plural(of as u64, "expected violation");
            format!("{controls} detected.")
        }
    }
}

/// Describes a suite run's start, duration and shard: `2026-12-18 03:00 UTC, 341 s, shard 2/3`.
fn describe_timing(night: &Night) -> String {
    let began = night.planned.started.format("%Y-%m-%d %H:%M UTC");
    let took = text::format_duration_ms(night.duration_ms());
    let shard = night.planned.shard;
    let shard = shard.map_or_else(String::new, |shard| format!(", shard {shard}"));
    let stopped = if night.was_stopped() {
        ", stopped at its deadline"
    } else {
        ""
    };
    format!("{began}, {took}{shard}{stopped}")
}

fn cell_row(cell: &Cell<'_>, night: &Night) -> Html {
    let run = cell.run;
    let label = Label::of(run);
    let report = |dir: &str| link::to_path(&format!("{}/report.html", dir.trim_end_matches('/')));
    html! {
        tr {
            th scope="row" {
                a href=(report(cell.dir)) { (run.cell) }
                br;
                small { (crate::settings::describe_workloads(run)) " on " (run.system.name) " " (run.system.version) }
            }
            td { span.v.(label.style) { (label) }
                @for again in night.attempts_of(&run.cell) {
                    br; small { "another run: "
                        a href=(report(&again.dir)) { (again.result.outcome.word()) } }
                }
                @for shown in crate::night::rates::shown_by(night, &run.cell) { br; small { (shown) } }
                @if let Some(expect) = &run.expect { br; small { "expected " (expect) } }
            }
            td.any {
                @if run.outcome != Outcome::Passed { div { (text::truncate_long(&run.sentence)) } }
                @for line in impact_column(run) { div { (line) } }
                @if let Some(others) = sentence::describe_unasserted_violations(run) { div { small { (others) } } }
                @for fingerprint in violation_fingerprints(run) { div { small { "fingerprint " code { (fingerprint) } } } }
                @for spot in run.blind_spot_lines() { div { small { (spot) } } }
                @for known in run.not_seen() { div { b { (describe_unreproduced_violation(known)) } } }
                @for account in run.account_lines_unless_passed() { details { summary { "account" } small { (account) } } }
            }
            td { (sentence::describe_evidence_briefly(run)) br; small { "seed " (run.seed) }
                @if let Some(power) = &run.power { br; small { (power) } } }
            td.n { (text::format_duration_ms(run.duration_ms)) }
        }
    }
}

/// The headline of a finished suite run, and its CSS class.
fn finished_run_headline(cells: &[Cell<'_>], exit: Exit) -> (&'static str, &'static str) {
    let is_surprise = |cell: &Cell<'_>| cell.run.as_expected == Some(false);
    match exit {
        Exit::Passed if cells.iter().any(has_stoppage) => ("✓ PASSED, but writes stopped", "warn"),
        Exit::Passed => ("✓ PASSED", "good"),
        Exit::Violation if !cells.iter().any(is_violation) => ("✗ REGRESSION", "bad"),
        Exit::Violation if cells.iter().any(is_surprise) => ("✗ NOT AS EXPECTED", "bad"),
        Exit::Violation => ("✗ VIOLATION", "bad"),
        Exit::Inconclusive => ("? INCONCLUSIVE", "warn"),
        Exit::Harness => ("! HARNESS FAILED", "dull"),
        Exit::Interrupted | Exit::Terminated => ("! INTERRUPTED", "dull"),
        Exit::Nothing | Exit::Usage => ("! NOTHING RAN", "dull"),
    }
}

/// Like [`finished_run_headline`], but also for an unfinished suite run.
pub(crate) fn status_headline(
    cells: &[Cell<'_>],
    exit: Exit,
    unfinished: Option<&SuiteProgress>,
) -> (&'static str, &'static str) {
    let Some(unfinished) = unfinished else {
        return finished_run_headline(cells, exit);
    };
    match (unfinished.is_going_on, cells.iter().any(is_violation)) {
        (true, false) => ("▶ RUNNING", "expected"),
        (true, true) => ("▶ RUNNING, ✗ VIOLATION", "bad"),
        (false, true) => finished_run_headline(cells, Exit::Violation),
        (false, false) => finished_run_headline(cells, Exit::Interrupted),
    }
}

/// The fingerprints of the violated assertions, which a suite can list under `known`.
fn violation_fingerprints(run: &RunResult) -> impl Iterator<Item = &str> {
    run.violated_properties()
        .filter_map(|property| property.fingerprint.as_deref())
}

fn describe_unreproduced_violation(known: &Known) -> String {
    let (fingerprint, issue, owner) = (&known.fingerprint, &known.issue, &known.owner);
    format!("Not seen this time: {fingerprint}, known as {issue} ({owner}). It may be fixed.")
}

/// Describes the number of cells with each outcome.
pub(crate) fn describe_outcomes(night: &Night, unfinished: Option<&SuiteProgress>) -> String {
    let missing = match unfinished {
        Some(unfinished) if unfinished.is_going_on => "to come",
        _ => "! ABSENT",
    };
    let labels = night
        .runs
        .iter()
        .map(|run| Label::of(&run.result))
        .map(|label| format!("{} {}", label.sign, label.words));
    let absent = night.absent().into_iter().map(|_| missing.to_owned());
    let groups = grouped(labels.chain(absent).map(|label| (label, ())));
    let cells = groups.iter().map(|group| group.1.len() as u64).sum();
    let parts = Vec::from_iter(groups.iter().map(|it| format!("{} {}", it.1.len(), it.0)));
    let stoppages = crate::label::describe_stoppages(night.runs.iter().map(|run| &run.result));
    let caveat = stoppages.map_or_else(String::new, |stoppages| format!("; {stoppages}"));
    format!(
        "{}: {}{caveat}",
        text::plural(cells, "cell"),
        parts.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures;

    #[test]
    fn counts_of_related_cells_are_matched_by_name() {
        let stories = [
            fixtures::stale_write_run(),
            fixtures::fenced_lock_run(),
            fixtures::passing_register_run(),
        ];
        let runs = stories.map(|(run, _)| run);
        let cells: Vec<Cell<'_>> = runs.iter().map(|run| Cell { run, dir: "a b/x" }).collect();
        let compared = numbers::compare_related_cells(&cells);
        assert_eq!(compared.len(), 1);
        assert_eq!(compared[0].columns, ["naive", "fenced"]);
        let numbers = |name: &str| -> Vec<Option<u64>> {
            let mut rows = compared[0].rows.iter();
            let row = rows.find(|row| row.count.name == name).expect(name);
            assert!(row.has_differing_values(), "{name}");
            let numbers = row.numbers.iter();
            numbers.map(|count| Some(count.as_ref()?.number)).collect()
        };
        assert_eq!(numbers("stale_accepted"), [Some(2), Some(0)]);
        assert_eq!(numbers("stale_refused"), [Some(0), Some(2)]);
        let night = fixtures::suite_run_of(runs.to_vec());
        let page = render(
            &night,
            night.exit(),
            &Trends::default(),
            &Default::default(),
            None,
        );
        assert!(page.contains("✗ VIOLATION") && page.contains("frozen-holder/naive/report.html"));
        let page = markdown(&night, night.exit(), &Default::default());
        let row = "| stale-writes: stale accepted | 2 | 0 |";
        assert!(page.contains(row), "{page}");
    }

    #[test]
    fn an_expected_violation_does_not_fail_the_suite_run() {
        let (mut run, _) = fixtures::stale_write_run();
        let headline_of = |runs: Vec<RunResult>| {
            let night = fixtures::suite_run_of(runs);
            finished_run_headline(&night.cells(), night.exit())
        };
        run.expect = Some("invalid:stale-writes".to_owned());
        run.as_expected = Some(true);
        assert_eq!(headline_of(vec![run.clone()]), ("✓ PASSED", "good"));
        run.as_expected = Some(false);
        assert_eq!(headline_of(vec![run]), ("✗ NOT AS EXPECTED", "bad"));
        assert_eq!(headline_of(Vec::new()), ("! NOTHING RAN", "dull"));
    }

    #[test]
    fn truncated_markdown_lists_failures_first() {
        let passed = fixtures::passing_register_run().0;
        let named = |run: &RunResult, cell: String| RunResult {
            cell,
            ..run.clone()
        };
        let mut runs: Vec<RunResult> = (0..4_000)
            .map(|n| named(&passed, format!("cell-{n:0>250}")))
            .collect();
        runs.push(named(&fixtures::stale_write_run().0, "red".to_owned()));
        let night = fixtures::suite_run_of(runs);
        let page = markdown(&night, night.exit(), &Default::default());
        assert!(page.len() <= 1 << 20, "{}", page.len());
        let position = |words: &str| page.find(words).expect(words);
        assert!(
            position("**red**") < position("cell-0")
                && position("cell-0") < position("There is more")
        );
    }
}
