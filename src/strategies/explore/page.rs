//! The report of a search: its findings, the pairs of workload and fault that it tried, and
//! whether it was still seeing new behaviour.

use std::fmt::Write as _;
use std::path::Path;

use maud::{Html, html};
use records::result::Exit;
use report::plural;
use report::published::document::{
    Block, Document, Line, Span, collapsible_section, column_titles, file_link, line, style_of,
};

use super::record::{Finding, Search};
use super::summary::Group;
use super::text::{describe_related, finding_card};
use crate::runner::progress::format_minutes;
use crate::runner::store::shown_options;
use crate::strategies::pages::WRITTEN_BY;

/// The size of the chart, and the margin for its labels.
const WIDTH: usize = 1000;
const HEIGHT: usize = 160;
const MARGIN: usize = 50;

const ABOUT_SCENARIOS: &str = "A guarantee held (✓) in a run in which all faults of the scenario took \
    effect, was violated (✗) after the scenario had begun, which need not be the cause, or was not \
    reached (·). The run of each entry is kept, and";
const ABOUT_PAIRS: &str = "Runs with a verdict in which the fault took effect. A marked pair was in a \
    run with a violation, which it need not have caused.";

pub(super) fn document(search: &Search) -> Document {
    let (exit, sentence) = search.verdict();
    let system = &search.settings.system;
    let mut about = vec![search.version.clone(), format_minutes(search.spent_ms)];
    about.extend(search.shard.map(|it| format!("shard {it}")));
    if !search.is_complete {
        about.push("unfinished".to_owned());
    }
    let mut blocks = Vec::from_iter(search.causes().iter().map(|it| finding(search, it)));
    if search
        .findings
        .iter()
        .any(|it| !it.evidence.cell.is_empty())
    {
        blocks.push(Block::Text(line("To repeat the findings:")));
        blocks.push(Block::Code("schism run findings.toml".to_owned()));
    }
    blocks.extend(scenarios(search));
    blocks.push(Block::Section("What was tried".to_owned()));
    blocks.extend(search.figures().into_iter().map(line).map(Block::Text));
    blocks.extend([Block::Text(line(ABOUT_PAIRS)), pairs_table(search)]);
    blocks.push(Block::Figure(behaviour_chart(search), String::new()));
    let undecided = search.undecided_reasons();
    blocks.extend(groups("Runs without a verdict", &undecided));
    let blind_spots = search.blind_spots_of_trials();
    blocks.extend(groups("Blind spots of the runs", &blind_spots));
    Document {
        style: style_of(exit),
        headline: match exit {
            Exit::Violation => "VIOLATION",
            Exit::Passed => "passed",
            Exit::Inconclusive => "inconclusive",
            _ => "harness failed",
        },
        subject: format!("search of {system}"),
        about: about.join(" · "),
        sentence,
        blind_spots: search.blind_spots(),
        blocks,
        settings: format!(
            "schism explore {system} {}; seed {}, started {}.",
            shown_options(&search.settings.options),
            search.seed,
            search.started.format("%Y-%m-%d %H:%M UTC")
        ),
        footer: vec![
            file_link("trials.jsonl", "trials.jsonl"),
            Span::Text(format!("has every run. {WRITTEN_BY}")),
        ],
        ..Document::default()
    }
}

fn scenarios(search: &Search) -> Vec<Block> {
    let mut blocks = Vec::new();
    if !search.scenarios.is_empty() {
        blocks = vec![
            Block::Section("Scenarios and guarantees".to_owned()),
            Block::Figure(search.table_as_html(), search.table_as_text()),
            Block::Text(vec![
                Span::Text(ABOUT_SCENARIOS.to_owned()),
                Span::Code("schism verify".to_owned()),
                Span::Text("checks them all.".to_owned()),
                Span::Code("schism docs scenarios".to_owned()),
                Span::Text("describes the rows.".to_owned()),
            ]),
        ];
    }
    if !search.other_scenarios.is_empty() {
        let others = search.other_scenarios.iter();
        let list = Block::List(
            others
                .map(|(title, text)| line(format!("{title}: {text}")))
                .collect(),
        );
        let title = "Scenarios that do not apply";
        blocks.push(collapsible_section(title, "other-scenarios", vec![list]));
    }
    blocks
}

/// The link to the report of a run, if it was kept.
fn report_link(text: &str, run: Option<&String>) -> Option<Span> {
    Some(file_link(text, &format!("{}/report.html", run?)))
}

fn with_report(text: &str, run: Option<&String>) -> Line {
    [line(text), Vec::from_iter(report_link("Report", run))].concat()
}

/// The card of a finding, with its runs, its cell and its related findings.
fn finding(search: &Search, finding: &Finding) -> Block {
    let mut card = finding_card(search, finding, Path::new(""));
    let details = &mut card.details;
    let link = |&number: &u64| report_link(&number.to_string(), search.trial(number)?.run.as_ref());
    let kept = Vec::from_iter(finding.trials.iter().filter_map(link));
    if !kept.is_empty() {
        details.push(Block::Text([line("Reports of its runs:"), kept].concat()));
    }
    let title = "The cell, to paste into a suite";
    let cell = Block::Code(finding.evidence.cell.clone());
    let id = format!("cell-{}", finding.number);
    match finding.is_minimized() {
        _ if finding.evidence.cell.is_empty() => {}
        true => details.extend([Block::Heading(title.to_owned()), cell]),
        false => details.push(collapsible_section(title, id, vec![cell])),
    }
    for related in &finding.variants {
        let evidence = &related.evidence;
        let summary = with_report(&evidence.summary, evidence.run.as_ref());
        details.push(collapsible_section(
            format!("Related {}", describe_related(related)),
            format!("finding-{}", related.number),
            vec![Block::Text(summary), Block::Code(evidence.cell.clone())],
        ));
    }
    Block::Finding(card)
}

fn pairs_table(search: &Search) -> Block {
    let row = |fault: Option<&str>| {
        let mut row = vec![line(fault.unwrap_or("no fault"))];
        for workload in &search.workloads {
            let runs = search.trials_of_pair(workload, fault);
            let is_violated = runs.clone().any(|run| !run.violations.is_empty());
            row.push(match runs.count() {
                0 => line("·"),
                count if is_violated => vec![Span::Verdict("bad", count.to_string())],
                count => line(count.to_string()),
            });
        }
        row
    };
    let faults = search.faults.iter().map(|fault| Some(fault.as_str()));
    let head = [column_titles(&["fault"]), search.workloads.clone()].concat();
    Block::Grid(head, [None].into_iter().chain(faults).map(row).collect())
}

/// The number of distinct behaviours after each trial.
fn behaviour_chart(search: &Search) -> Html {
    let trials = search.trials.len();
    let total: usize = search.trials.iter().map(|one| one.behaviours.len()).sum();
    if total == 0 {
        return html! {};
    }
    let mut line = format!("M{MARGIN} {HEIGHT}");
    let mut seen = 0;
    for (done, trial) in (1..).zip(&search.trials) {
        seen += trial.behaviours.len();
        if !trial.behaviours.is_empty() || done == trials {
            let x = MARGIN + done * (WIDTH - MARGIN) / trials;
            let _ = write!(line, "H{x}V{}", HEIGHT - seen * (HEIGHT - 10) / total);
        }
    }
    html! {
        h2 { "New behaviour" }
        figure {
            figcaption {
                "Distinct log templates, client errors and leader patterns so far. While the line \
                 rises, a longer search reaches code that this one did not."
            }
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT + 20) } role="img" aria-label="distinct behaviours by run" {
                path.rule fill="none" d={ "M" (MARGIN) " 0V" (HEIGHT) "H" (WIDTH) } {}
                path.line.ok d=(line) {}
                text.axis x=(MARGIN - 6) y="14" { (total) }
                text.axis x=(MARGIN - 6) y=(HEIGHT) { "0" }
                text.axis x=(WIDTH) y=(HEIGHT + 14) { (plural(trials as u64, "run")) }
            }
        }
    }
}

fn groups(title: &str, groups: &[Group<'_>]) -> Vec<Block> {
    if groups.is_empty() {
        return Vec::new();
    }
    let rows = groups.iter().map(|group| {
        let example = format!("{}: {}", group.trial.workload, group.example);
        let example = with_report(&example, group.trial.run.as_ref());
        vec![line(group.count.to_string()), example]
    });
    let table = Block::Table(column_titles(&["times", "example"]), rows.collect());
    vec![Block::Section(title.to_owned()), table]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::explore::findings::tests::add_trial;

    #[test]
    fn findings_come_first_and_their_text_stays_text() {
        let mut search = Search::default();
        add_trial(&mut search, &[], &["gap/<img src=x>"]);
        search.findings[0].evidence.run = Some("javascript:x/\"y".to_owned());
        let document = document(&search);
        for page in [document.as_html(), document.as_markdown()] {
            assert!(page.contains("&lt;img src=x&gt;") && !page.contains("<img"));
            assert!(page.contains("./javascript%3Ax/%22y/report.html"));
            assert!(page.find("Finding 1").unwrap() < page.find("What was tried").unwrap());
        }
    }
}
