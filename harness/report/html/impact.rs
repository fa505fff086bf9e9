//! The table of what each fault cost, which follows the verdict.

use crate::RunLines as _;
use checkers::impact::Impact;
use maud::{Html, html};

use super::Page;
use crate::impact::{self, FIGURES, NOT_MEASURED};
use crate::text;

/// Further rows are folded, so that they do not push a counterexample out of sight.
const OPEN_ROWS_MAX: usize = 5;
/// `result.json` has the rows beyond these.
const FOLDED_ROWS_MAX: usize = 200;

impl Page<'_> {
    pub(super) fn impact_section(&self) -> Html {
        let sorted = impact::worst_first(&self.impacts);
        let (open, others) = sorted.split_at(sorted.len().min(OPEN_ROWS_MAX));
        let (folded, omitted) = others.split_at(others.len().min(FOLDED_ROWS_MAX));
        html! {
            @if !open.is_empty() {
                h2 id="impact" { "Impact" small { "what each fault cost the clients, worst first" } }
                (table(open))
            }
            @if !folded.is_empty() {
                details {
                    summary { (text::plural(others.len() as u64, "more row")) }
                    (table(folded))
                    @if !omitted.is_empty() { p.muted { "The rest is in result.json." } }
                }
            }
            @if let Some(hint) = self.run.precision_hint(&self.impacts) {
                p.muted { @for (index, part) in text::capitalised(hint).split('`').enumerate() {
                    @if index % 2 == 1 { code { (part) } } @else { (part) }
                } "." }
            }
        }
    }
}

fn table(impacts: &[&Impact]) -> Html {
    html! {
        div.scroll { table.wide {
            thead { tr {
                th scope="col" { "fault" } th scope="col" { "at" }
                @for title in FIGURES { th scope="col" { (title) } }
            } }
            tbody { @for row in impacts { tr {
                th scope="row" { (text::truncate_long(&impact::label(row))) }
                td.t data-l="at" { (impact::format_time(row.begin_ms)) }
                @for (title, figure) in FIGURES.iter().zip(impact::figures(row)) {
                    td class=[(figure == NOT_MEASURED).then_some("muted")] data-l=(title) { (text::truncate_long(&figure)) }
                }
            } } }
        } }
    }
}
