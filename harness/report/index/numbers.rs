//! Compares the counts of related cells side by side, matched by name.

use checkers::Count;
use maud::{Html, html};

use crate::counts::{self, FormatCount};
use crate::ordered::grouped;
use crate::{Cell, markdown, text};

/// The maximum number of cells compared side by side.
const COLUMNS_MAX: usize = 9;

/// The property name under which coverage counts are listed.
const COVERAGE: &str = "coverage";

/// The counts of related cells side by side.
pub struct Comparison<'a> {
    group: &'a str,
    pub(super) columns: Vec<&'a str>,
    left_out: usize,
    pub(super) rows: Vec<CountRow<'a>>,
}

pub(super) struct CountRow<'a> {
    property: &'a str,
    /// The count of the first cell that has it; it supplies the row's title.
    pub(super) count: Count,
    pub(super) numbers: Vec<Option<Count>>,
}

impl CountRow<'_> {
    pub(super) fn has_differing_values(&self) -> bool {
        self.numbers.windows(2).any(|pair| pair[0] != pair[1])
    }

    /// Whether the row belongs in the main table: it is not a coverage count, and not 0 in every
    /// cell.
    fn is_nonzero_property_count(&self) -> bool {
        let is_nonzero = |count: &Count| count.number > 0;
        self.property != COVERAGE && self.numbers.iter().flatten().any(is_nonzero)
    }
}

/// Renders the non-zero property counts as a Markdown table.
pub fn render_markdown(comparison: &Comparison<'_>) -> String {
    let mut out = format!("\n### {}\n\n| count |", markdown::text(comparison.group));
    for column in &comparison.columns {
        out.push_str(&format!(" {} |", markdown::text(column)));
    }
    let numbers = "--:|".repeat(comparison.columns.len());
    out.push_str(&format!("\n|---|{numbers}\n"));
    for row in comparison
        .rows
        .iter()
        .filter(|row| row.is_nonzero_property_count())
    {
        let title = markdown::text(&row.count.title());
        out.push_str(&format!("| {}: {title} |", markdown::text(row.property)));
        for number in &row.numbers {
            out.push_str(&format!(" {} |", format_count(number)));
        }
        out.push('\n');
    }
    out
}

pub fn render_html(comparison: &Comparison<'_>) -> Html {
    let (first, rest): (Vec<&CountRow<'_>>, Vec<&CountRow<'_>>) = comparison
        .rows
        .iter()
        .partition(|row| row.is_nonzero_property_count());
    html! {
        h2 { (comparison.group) small { "counts by cell; differences in bold" } }
        div.scroll { (counts_table(comparison, &first)) }
        @if !rest.is_empty() {
            details {
                summary { (text::plural(rest.len() as u64, "more count")) ": coverage, and those that are 0 in every cell" }
                div.scroll { (counts_table(comparison, &rest)) }
            }
        }
        @if comparison.left_out > 0 {
            p.muted { (text::plural(comparison.left_out as u64, "more cell")) " of this group not shown." }
        }
    }
}

fn counts_table(comparison: &Comparison<'_>, rows: &[&CountRow<'_>]) -> Html {
    html! {
        table {
            thead { tr {
                th scope="col" { "count" }
                @for column in &comparison.columns { th.n scope="col" { (column) } }
            } }
            @for group in rows.chunk_by(|a, b| a.property == b.property) {
                tbody {
                    tr { th.group scope="rowgroup" colspan=(comparison.columns.len() + 1) { (group[0].property) } }
                    @for row in group {
                        tr {
                            th scope="row" title=[counts::metric_description(row.property, &row.count)] { (row.count.title()) }
                            @for number in &row.numbers {
                                td.n { @if row.has_differing_values() { b { (format_count(number)) } }
                                    @else { (format_count(number)) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// One row for each count that differs between two cells.
pub fn differing_count_rows(cells: [Cell<'_>; 2]) -> Vec<Vec<String>> {
    let compared = compare_cell_group("", &cells);
    let differing = compared
        .rows
        .iter()
        .filter(|row| row.has_differing_values());
    let row = |row: &CountRow<'_>| {
        let name = format!("{}: {}", row.property, row.count.title());
        std::iter::once(name)
            .chain(row.numbers.iter().map(format_count))
            .collect()
    };
    differing.map(row).collect()
}

fn format_count(number: &Option<Count>) -> String {
    number
        .as_ref()
        .map_or_else(|| "–".to_owned(), Count::formatted)
}

/// Builds a comparison for each group of at least two related cells, in order of first appearance.
pub fn compare_related_cells<'a>(cells: &[Cell<'a>]) -> Vec<Comparison<'a>> {
    let related = cells
        .iter()
        .filter_map(|cell| Some((cell.run.cell.rsplit_once('/')?.0, *cell)));
    grouped(related)
        .into_iter()
        .filter(|(_, members)| members.len() > 1)
        .map(|(group, members)| compare_cell_group(group, &members))
        .collect()
}

fn compare_cell_group<'a>(group: &'a str, members: &[Cell<'a>]) -> Comparison<'a> {
    let included = &members[..members.len().min(COLUMNS_MAX)];
    let counted: Vec<Vec<(&str, Vec<Count>)>> = included.iter().map(counts_by_property).collect();
    let mut rows: Vec<CountRow<'_>> = Vec::new();
    for (property, counts) in counted.iter().flatten() {
        for count in counts {
            let same = |row: &CountRow<'_>| {
                row.property == *property && counts::is_same_metric(&row.count, count)
            };
            if rows.iter().any(same) {
                continue;
            }
            let numbers = counted.iter().map(|cell| {
                let (_, counts) = cell.iter().find(|(name, _)| name == property)?;
                counts
                    .iter()
                    .find(|other| counts::is_same_metric(other, count))
                    .cloned()
            });
            rows.push(CountRow {
                property,
                count: count.clone(),
                numbers: numbers.collect(),
            });
        }
    }
    Comparison {
        group,
        columns: included
            .iter()
            .map(|cell| cell.run.cell.rsplit('/').next().unwrap_or(&cell.run.cell))
            .collect(),
        left_out: members.len() - included.len(),
        rows,
    }
}

/// All counts of a cell by property, with coverage last.
fn counts_by_property<'a>(cell: &Cell<'a>) -> Vec<(&'a str, Vec<Count>)> {
    let run = cell.run;
    let properties = run.properties.iter();
    properties
        .map(|property| (property.name.as_str(), property.checked.counts.clone()))
        .chain([(COVERAGE, run.coverage.counts.clone())])
        .collect()
}
