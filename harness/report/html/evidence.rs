//! Report sections for counterexamples and the property table.

use checkers::{CheckResult, TransactionFinding, Verdict};
use maud::{Html, html};

use super::Page;
use super::operation::Operations;
use crate::story::{CounterexampleRow, CounterexampleView};
use crate::{counts, plot, text, transactions};
use records::result::{Known, Property};

/// At most this many counterexamples are shown; `result.json` has all.
const COUNTEREXAMPLES_MAX: usize = 12;

impl Page<'_> {
    pub(super) fn counterexample_sections(&self) -> Html {
        let all = self.samples.outcome_totals().iter().sum();
        let mut operations = Operations::new();
        html! {
            @for (at, (property, story)) in self.stories.iter().take(COUNTEREXAMPLES_MAX).enumerate() {
                @let shown = text::plural(story.rows.len() as u64, "event");
                h2 id=[(at == 0).then_some("happened")] {
                    "What happened: " (property.name)
                    small { (shown) " out of a run of " (text::plural(all, "operation"))
                        @if !property.asserted { " · not asserted in this cell" } }
                }
                (self.render_counterexample(at, property, story, &mut operations))
            }
            @if self.stories.len() > COUNTEREXAMPLES_MAX {
                p.muted { (self.stories.len() - COUNTEREXAMPLES_MAX) " more in result.json." }
            }
        }
    }

    fn render_counterexample(
        &self,
        position: usize,
        property: &Property,
        story: &CounterexampleView,
        operations: &mut Operations,
    ) -> Html {
        let columns = Columns::of(&story.rows);
        // Several counterexamples may show the same event.
        let id = |event: usize| format!("event-{event}-{position}");
        html! {
            p { b { (text::truncate_long(&story.summary)) } }
            @if let Some(promise) = checker_guarantee(&property.name) {
                p.muted { "Guarantee: " (promise) }
            }
            @if let Some(prose) = story.explain_in_prose(self.history) {
                p.story { (prose) }
            }
            @if let Some(finding) = &story.finding { (anomaly_figure(finding, &story.rows, id)) }
            div.scroll {
                table.wide.events {
                    caption.muted hidden { "The events that show that " (property.name) " was violated" }
                    thead { tr {
                        th scope="col" { "t (s)" } th scope="col" { "actor" } th scope="col" { "operation" }
                        @for (title, _) in columns.optional().filter(|(_, is_shown)| *is_shown) {
                            th scope="col" { (title) }
                        }
                        th.n scope="col" { "event" }
                    } }
                    tbody { @for row in &story.rows {
                        (counterexample_row(row, columns, id))
                        @if let Some(event) = row.event {
                            tr.operation id=(id(event)) { td colspan=(columns.count()) {
                                (operations.render(self.history.event(event)))
                            } }
                        }
                    } }
                }
            }
            @if story.left_out > 0 {
                p.muted { (text::plural(story.left_out as u64, "row")) " in between omitted." }
            }
            @if story.faults_left_out > 0 {
                p.muted { a href="#faults" { (text::plural(story.faults_left_out as u64, "more fault")) } " in between omitted." }
            }
            (self.replay_commands(story))
        }
    }

    /// For an exact run, the commands that stop a replay at each event.
    fn replay_commands(&self, story: &CounterexampleView) -> Html {
        let with_command = |row: &CounterexampleRow| self.run.exact_replay(Some(row.event?));
        let rows = story.rows.iter();
        let commands = Vec::from_iter(rows.filter_map(|row| Some((row, with_command(row)?))));
        html! {
            @if !commands.is_empty() {
                p { "In the run's directory, these commands print the stack dumps at each event. Add "
                    code { "--node n1 -- COMMAND" } " to run a command there instead." }
                ul { @for (row, command) in commands {
                    li { code data-copy { (command) } " " small { (text::format_seconds(row.at)) " s, " (row.actor) } }
                } }
            }
        }
    }

    pub(super) fn properties_section(&self) -> Html {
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

/// Which optional columns of a counterexample have content.
#[derive(Clone, Copy)]
struct Columns {
    result: bool,
    leader: bool,
    fault: bool,
    note: bool,
}

impl Columns {
    fn of(rows: &[CounterexampleRow]) -> Columns {
        Columns {
            result: rows.iter().any(|row| !row.result.is_empty()),
            leader: rows.iter().any(|row| !row.leader.is_empty()),
            fault: rows.iter().any(|row| !row.fault.is_empty()),
            note: rows.iter().any(|row| !row.note.is_empty()),
        }
    }

    /// The title of each optional column, and whether it is shown.
    fn optional(self) -> impl Iterator<Item = (&'static str, bool)> {
        let titles = ["result", "leader seen", "fault", "explanation"];
        titles
            .into_iter()
            .zip([self.result, self.leader, self.fault, self.note])
    }

    /// The number of columns, with time, actor, operation and event.
    fn count(self) -> usize {
        4 + self.optional().filter(|(_, is_shown)| *is_shown).count()
    }
}

/// The definition of a transaction anomaly, and its cycle. `id` names an event's operation.
fn anomaly_figure(
    finding: &TransactionFinding,
    rows: &[CounterexampleRow],
    id: impl Fn(usize) -> String,
) -> Html {
    let link = |name: &str| {
        let row = rows
            .iter()
            .find(|row| row.transaction.as_deref() == Some(name))?;
        Some(format!("#{}", id(row.event?)))
    };
    html! {
        p.story { (transactions::define(finding)) }
        @if !finding.cycle.is_empty() {
            figure.anomaly {
                (plot::draw_cycle(&finding.cycle, link))
                figcaption {
                    "Each arrow orders two transactions. The arrows form a cycle, so no order satisfies them all."
                    ul { @for edge in &finding.cycle { li { b { (edge.label()) } ": " (edge.meaning()) } } }
                }
            }
        }
    }
}

fn counterexample_row(
    row: &CounterexampleRow,
    columns: Columns,
    id: impl Fn(usize) -> String,
) -> Html {
    let class = match (row.is_violation, row.event) {
        (true, _) => "bad",
        (false, None) => "context",
        (false, Some(_)) => "",
    };
    html! {
        tr class=[(!class.is_empty()).then_some(class)] {
            td.t { (text::format_seconds(row.at)) }
            td.w { @if row.is_violation { "✗ " } (row.actor) }
            td.any {
                @if row.contents.is_empty() { (row.operation) } @else {
                    b { (row.transaction.as_ref().unwrap_or(&row.operation)) }
                    ol.mops { @for mop in &row.contents { li { (mop) } } }
                }
            }
            @if columns.result { td.any { (row.result) } }
            @if columns.leader { td.w data-l="leader seen" { (row.leader) } }
            @if columns.fault { td data-l="fault" { (row.fault) } }
            @if columns.note { td.any { (row.note) } }
            td.n data-l="event" { @if let Some(event) = row.event {
                a.event href={ "#" (id(event)) } title="show the whole operation" { (event) }
            } }
        }
    }
}

fn property_row(property: &Property) -> Html {
    let accounts = &property.checked.accounts;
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
                @for line in text::remark_lines(&property.checked) { br; small { (line) } }
                @let parameters = text::format_all_parameters(&property.checked.checked_with);
                @if !parameters.is_empty() || !accounts.is_empty() {
                    details {
                        summary { @if accounts.is_empty() { "parameters" } @else { "account and parameters" } }
                        @for account in accounts { small { (text::account_line(account)) } br; }
                        small { (parameters) }
                    }
                }
            }
            td.n data-l="checked in" { (text::format_duration_ms(property.took_ms)) }
        }
    }
}

/// The label for a verdict. A pass states only that no violation was found.
pub(super) fn verdict_label(checked: &CheckResult, asserted: bool) -> Html {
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
fn issue_link(known: &Known) -> Html {
    let is_web = ["https://", "http://"]
        .iter()
        .any(|begin| known.issue.starts_with(begin));
    html! { @if is_web { a href=(known.issue) { (known.issue) } } @else { (known.issue) } }
}

fn checker_guarantee(name: &str) -> Option<&'static str> {
    checkers::find(name).map(checkers::Checker::promise)
}
