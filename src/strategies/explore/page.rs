//! The HTML report of a search: its findings, the pairs of workload and fault that it tried, and
//! whether it was still seeing new behaviour.

use std::fmt::Write as _;

use maud::{Markup, html};
use report::plural;
use report::result::Exit;

use super::guarantees::report_link;
use super::record::{Finding, Search};
use super::summary::Group;
use super::text::{describe_variant, finding_facts};
use crate::runner::progress::format_minutes;

/// The size of the chart, and the margin for its labels.
const WIDTH: usize = 1000;
const HEIGHT: usize = 160;
const MARGIN: usize = 50;

pub(super) fn render(search: &Search) -> String {
    let (exit, sentence) = search.verdict();
    let (style, headline) = match exit {
        Exit::Violation => ("bad", "VIOLATION"),
        Exit::Passed => ("good", "passed"),
        Exit::Inconclusive => ("warn", "inconclusive"),
        _ => ("dull", "harness failed"),
    };
    let system = &search.settings.system;
    let body = html! {
        header class=(style) { div {
            h1 { (headline) }
            span.what {
                "search of " (system) " " (search.version) " · " (format_minutes(search.spent_ms))
                @if let Some(shard) = search.shard { " · shard " (shard) }
                @if !search.is_complete { " · unfinished" }
            }
            p { (sentence) }
            @for spot in search.blind_spots() { p.more { "blind spot: " (spot) } }
        } }
        main {
            (findings_section(search))
            (scenarios_section(search))
            h2 { "What was tried" }
            @for figure in search.figures() { p { (figure) } }
            (pairs_table(search))
            (behaviour_chart(search))
            (groups_section("Trials without a verdict", &search.undecided_reasons()))
            (groups_section("Blind spots of the trials", &search.blind_spots_of_trials()))
            footer {
                "schism explore " (system) " " (search.settings.options.join(" ")) "; seed "
                (search.seed) ", started " (search.started.format("%Y-%m-%d %H:%M UTC")) ". "
                a href="trials.jsonl" { "trials.jsonl" } " has every trial."
            }
        }
    };
    let title = format!("{headline} · search of {system} · schism");
    report::html::document(&title, &body).into_string()
}

fn scenarios_section(search: &Search) -> Markup {
    html! {
        @if !search.scenarios.is_empty() {
            h2 { "Scenarios and guarantees" }
            p.muted {
                "✓ held in a trial in which all faults of the scenario took effect. ✗ violated after the \
                 scenario had begun, which need not be the cause. · not reached. Each entry links to a run, and "
                code { "schism verify" } " checks them all. " code { "schism docs scenarios" } " describes the rows."
            }
            (search.table_as_html())
        }
        @if !search.other_scenarios.is_empty() {
            details {
                summary { "Scenarios that do not apply" }
                ul { @for (name, why) in &search.other_scenarios { li { (name) ": " (why) } } }
            }
        }
    }
}

fn findings_section(search: &Search) -> Markup {
    html! {
        @if !search.findings.is_empty() {
            h2 { "Findings" }
            @if search.findings.iter().any(|finding| !finding.evidence.cell.is_empty()) {
                p { code data-copy { "schism run findings.toml" } " repeats them." }
            }
            @for finding in &search.causes() { (finding_card(search, finding)) }
        }
    }
}

fn finding_card(search: &Search, finding: &Finding) -> Markup {
    let evidence = &finding.evidence;
    let trials = finding.trials.iter().filter_map(|&one| search.trial(one));
    let kept = trials.filter_map(|trial| Some((trial.number, trial.run.as_ref()?)));
    let kept = Vec::from_iter(kept);
    html! {
        section.story id={ "finding-" (finding.number) } {
            h3 {
                @if finding.set_aside.is_some() { span.v.expected { "set aside" } }
                @else if finding.known.is_some() { span.v.expected { "known" } } @else { span.v.bad { "new" } }
                " Finding " (finding.number) ": " code { (finding.anomaly.fingerprint) }
            }
            p {
                (evidence.summary) " "
                @if let Some(run) = &evidence.run { a href=(report_link(run)) { "Report" } }
            }
            table { tbody {
                @for (label, fact) in finding_facts(search, finding) {
                    tr { th scope="row" { (label) } td.any { (fact) } }
                }
                @if !kept.is_empty() {
                    tr { th scope="row" { "trials" } td.any {
                        @for (number, run) in kept { a href=(report_link(run)) { (number) } " " }
                    } }
                }
            } }
            @if !evidence.cell.is_empty() {
                details open[finding.is_minimized()] {
                    summary { "The cell, to paste into a suite" }
                    pre { (evidence.cell) }
                }
            }
            @for variant in &finding.variants {
                details id={ "finding-" (variant.number) } {
                    summary { "Variant " (variant.number) ": " (describe_variant(variant)) }
                    p {
                        (variant.evidence.summary) " "
                        @if let Some(run) = &variant.evidence.run { a href=(report_link(run)) { "Report" } }
                    }
                    pre { (variant.evidence.cell) }
                }
            }
        }
    }
}

fn pairs_table(search: &Search) -> Markup {
    let faults = search.faults.iter().map(|fault| Some(fault.as_str()));
    let count = |workload, fault| {
        let trials = search.trials_of_pair(workload, fault);
        let is_violated = trials.clone().any(|trial| !trial.violations.is_empty());
        html! {
            @match trials.count() {
                0 => td.n.muted { "·" },
                count if is_violated => td.n { span.v.bad title="with a violation" { (count) } },
                count => td.n { (count) },
            }
        }
    };
    html! {
        p.muted {
            "Trials with a verdict in which the fault took effect. A marked pair was in a trial \
             with a violation, which it need not have caused."
        }
        div.scroll { table {
            thead { tr {
                th scope="col" { "fault" }
                @for workload in &search.workloads { th.n scope="col" { (workload) } }
            } }
            tbody { @for fault in [None].into_iter().chain(faults) { tr {
                th scope="row" { (fault.unwrap_or("no fault")) }
                @for workload in &search.workloads { (count(workload, fault)) }
            } } }
        } }
    }
}

/// The number of distinct behaviours after each trial.
fn behaviour_chart(search: &Search) -> Markup {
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
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT + 20) } role="img" aria-label="distinct behaviours by trial" {
                path.rule fill="none" d={ "M" (MARGIN) " 0V" (HEIGHT) "H" (WIDTH) } {}
                path.line.ok d=(line) {}
                text.axis x=(MARGIN - 6) y="14" { (total) }
                text.axis x=(MARGIN - 6) y=(HEIGHT) { "0" }
                text.axis x=(WIDTH) y=(HEIGHT + 14) { (plural(trials as u64, "trial")) }
            }
        }
    }
}

fn groups_section(title: &str, groups: &[Group<'_>]) -> Markup {
    html! {
        @if !groups.is_empty() {
            h2 { (title) }
            table.wide {
                thead { tr { th.n scope="col" { "times" } th scope="col" { "example" } } }
                tbody { @for group in groups { tr {
                    td.n { (group.count) }
                    td.any {
                        (group.trial.workload) ": " (group.example) " "
                        @if let Some(run) = &group.trial.run { a href=(report_link(run)) { "Report" } }
                    }
                } } }
            }
        }
    }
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
        let page = render(&search);
        assert!(page.contains("&lt;img src=x&gt;") && !page.contains("<img"));
        assert!(page.contains("href=\"./javascript%3Ax/%22y/report.html\""));
        assert!(page.find("Finding 1").unwrap() < page.find("What was tried").unwrap());
    }
}
