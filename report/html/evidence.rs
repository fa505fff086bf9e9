//! Report sections for counterexamples and the property table.

use checkers::{Checked, Verdict};
use maud::{Markup, html};

use super::Page;
use crate::counts;
use crate::result::{Known, Property};
use crate::story::{CounterexampleRow, CounterexampleView};
use crate::text;

/// At most this many counterexamples are shown; `result.json` has all.
const COUNTEREXAMPLES_MAX: usize = 6;

impl Page<'_> {
    pub(super) fn counterexample_sections(&self) -> Markup {
        let all = self.samples.outcome_totals().iter().sum();
        html! {
            @for (at, (property, story)) in self.stories.iter().take(COUNTEREXAMPLES_MAX).enumerate() {
                @let shown = text::plural(story.rows.len() as u64, "event");
                h2 id=[(at == 0).then_some("happened")] {
                    "What happened: " (property.name)
                    small { (shown) " out of a run of " (text::plural(all, "operation"))
                        @if !property.asserted { " · not asserted in this cell" } }
                }
                (self.render_counterexample(property, story))
            }
            @if self.stories.len() > COUNTEREXAMPLES_MAX {
                p.muted { (self.stories.len() - COUNTEREXAMPLES_MAX) " more in result.json." }
            }
        }
    }

    fn render_counterexample(&self, property: &Property, story: &CounterexampleView) -> Markup {
        html! {
            p { b { (text::truncate_long(&story.summary)) } }
            @if let Some(promise) = checker_guarantee(&property.name) {
                p.muted { "Guarantee: " (promise) }
            }
            @if let Some(prose) = story.explain_in_prose(self.history) {
                p.story { (prose) }
            }
            div.scroll {
                table.wide {
                    caption.muted hidden { "The events that show that " (property.name) " was violated" }
                    thead { tr {
                        th scope="col" { "t (s)" } th scope="col" { "actor" } th scope="col" { "operation" }
                        th scope="col" { "result" } th scope="col" { "leader seen" }
                        th scope="col" { "fault" } th scope="col" { "explanation" }
                        th.n scope="col" { "event" }
                    } }
                    tbody { @for row in &story.rows { (counterexample_row(row)) } }
                }
            }
            @if story.left_out > 0 {
                p.muted { (text::plural(story.left_out as u64, "row")) " in between omitted." }
            }
        }
    }

    pub(super) fn properties_section(&self) -> Markup {
        html! {
            h2 id="properties" { "Properties" small { "guarantees and their verdicts" } }
            @if self.run.properties.is_empty() {
                p { "No property was checked." }
            } @else {
                div.scroll { table.wide {
                    thead { tr {
                        th scope="col" { "property" } th scope="col" { "guarantee" }
                        th scope="col" { "asserted" } th scope="col" { "verdict" }
                        th scope="col" { "counts" } th.n scope="col" { "took" }
                    } }
                    tbody { @for property in &self.run.properties { (property_row(property)) } }
                } }
            }
        }
    }
}

fn counterexample_row(row: &CounterexampleRow) -> Markup {
    let class = match (row.is_violation, row.event) {
        (true, _) => "bad",
        (false, None) => "context",
        (false, Some(_)) => "",
    };
    html! {
        tr class=[(!class.is_empty()).then_some(class)] {
            td.t { (text::format_seconds(row.at)) }
            td.w { @if row.is_violation { "✗ " } (row.actor) }
            td.any { (row.operation) }
            td.any { (row.result) }
            td.w data-l="leader seen" { (row.leader) }
            td data-l="fault" { (row.fault) }
            td.any { (row.note) }
            td.n data-l="event" { @if let Some(event) = row.event { (event) } }
        }
    }
}

fn property_row(property: &Property) -> Markup {
    html! {
        tr {
            th scope="row" { (property.name) }
            td { (checker_guarantee(&property.name).unwrap_or("unknown")) }
            td data-l="asserted" { @if property.asserted { "yes" } @else { "no" } }
            td {
                (verdict_label(&property.checked, property.asserted))
                @if let Some(known) = &property.known {
                    br; small { "known until " (known.expires) " as " (issue_link(known)) ", " (known.owner) }
                }
                @if let Some(fingerprint) = &property.fingerprint { br; small { code { (fingerprint) } } }
            }
            td.any {
                (counts::format_all(&property.checked.counts))
                @for note in &property.checked.notes { br; small { (text::truncate_long(note)) } }
                @let parameters = text::format_all_parameters(&property.checked.checked_with);
                @if !parameters.is_empty() { br; small { (parameters) } }
            }
            td.n data-l="checked in" { (text::format_duration_ms(property.took_ms)) }
        }
    }
}

/// The label for a verdict. A pass states only that no violation was found.
pub(super) fn verdict_label(checked: &Checked, asserted: bool) -> Markup {
    match &checked.verdict {
        Verdict::Valid => html! { span.v.good { "✓ no violation found" } },
        Verdict::Invalid if asserted => html! { span.v.bad { "✗ violated" } },
        Verdict::Invalid => html! { span.v.dull { "✗ violated, not asserted" } },
        Verdict::Unknown(reason) => html! {
            span.v.warn { "? unknown" } br; small { (text::truncate_long(&reason.to_string())) }
        },
    }
}

/// The issue of a known violation, as a link if it is an HTTP URL.
fn issue_link(known: &Known) -> Markup {
    let is_web = ["https://", "http://"]
        .iter()
        .any(|begin| known.issue.starts_with(begin));
    html! { @if is_web { a href=(known.issue) { (known.issue) } } @else { (known.issue) } }
}

fn checker_guarantee(name: &str) -> Option<&'static str> {
    checkers::find(name).map(checkers::Checker::promise)
}
