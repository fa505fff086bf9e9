//! The sections of a suite's pages on impact: the regressions, a table of medians, and plots over time.

use maud::{Html, html};

use super::{ImpactTrends, Series};
use crate::cell_impact::{self, Figure};
use crate::link;
use records::night::Night;

/// The edges of a plot's data area, in a view box of 380 by 124.
const LEFT: f64 = 52.0;
const RIGHT: f64 = 372.0;
const TOP: f64 = 10.0;
const BOTTOM: f64 = 100.0;
/// At most this many faults are plotted, which keeps the page of a large matrix small.
const SERIES_MAX: usize = 60;

/// The regressions, each with what changed, and what could not be compared.
pub fn findings(trends: &ImpactTrends) -> Html {
    let findings = trends.all_findings();
    let warnings = trends.latest().warnings;
    html! {
        @if !findings.is_empty() || !warnings.is_empty() {
            h2 id="regressions" { "Regressions" small { "median and range, before and after" } }
            @for (finding, is_open) in findings {
                details.story.regression[is_open] open[is_open] {
                    summary { (finding.heading) }
                    @for detail in &finding.details { p { (detail) } }
                }
            }
            @for warning in warnings { p.muted { (warning) } }
        }
    }
}

/// The median and the range of each fault, for the cells that ran more than once.
pub(crate) fn medians(night: &Night) -> Html {
    let cells = night.runs.iter().map(|run| &run.result.cell);
    let repeated = cells.filter(|cell| night.attempts_of(cell).next().is_some());
    let rows = Vec::from_iter(repeated.flat_map(|cell| {
        cell_impact::of_cell(night, cell)
            .into_iter()
            .map(move |it| (cell, it))
    }));
    let mut figures = Figure::ALL.to_vec();
    figures.retain(|figure| rows.iter().any(|row| row.1.shows(*figure)));
    html! {
        @if !figures.is_empty() {
            h2 { "Impact of repeated runs" small { "median and range" } }
            div.scroll { table.wide {
                thead { tr {
                    th scope="col" { "cell" } th scope="col" { "fault" }
                    @for figure in &figures { th scope="col" { (figure.title()) } }
                } }
                tbody { @for (cell, it) in &rows { tr {
                    th scope="row" { (cell) }
                    td.any { (it.fault) br; small { (it.describe_samples()) } }
                    @for figure in &figures { td data-l=(figure.title()) { (it.describe(*figure)) } }
                } } }
            } }
        }
    }
}

/// The plots, those with a mark first. `up` is the path from the page to the suite's directory.
pub fn plots(trends: &ImpactTrends, up: &str) -> Html {
    let mut all = Vec::from_iter(trends.series.iter().map(|it| (it, trends.plotted(it))));
    all.retain(|it| !it.1.is_empty());
    all.sort_by_cached_key(|(series, figures)| {
        !trends.shown().any(|index| {
            figures
                .iter()
                .any(|it| trends.mark(series, it.0, index).is_some())
        })
    });
    html! {
        @if !all.is_empty() {
            h2 { "Impact over time" small { "median and range of each suite run" } }
            p.muted { "▲ regression, with its baseline as a band; ○ may be too high, because the host was busy or writers waited for their timeout" }
            @for (series, figures) in all.iter().take(SERIES_MAX) {
                h3 { (series.cell) small { (series.fault) } }
                div.trends { @for &(figure, top) in figures { (plot(trends, series, figure, top, up)) } }
            }
            @if all.len() > SERIES_MAX {
                p.muted { code { "schism trends" } " plots " (all.len() - SERIES_MAX) " more." }
            }
        }
    }
}

fn plot(trends: &ImpactTrends, series: &Series, figure: Figure, top: u64, up: &str) -> Html {
    let shown = trends.shown();
    let step = (RIGHT - LEFT) / shown.len() as f64;
    let x_of = |index: usize| (LEFT + step * ((index - shown.start) as f64 + 0.5)).round();
    let y_of = |value: f64| (BOTTOM - (BOTTOM - TOP) * (value / top as f64).min(1.0)).round();
    let date = |index: usize| trends.nights[index].planned.started.format("%m-%d %H:%M");
    let points = series.points.range(trends.shown());
    let points =
        Vec::from_iter(points.filter_map(|(index, it)| Some((*index, it, it.spread(figure)?))));
    let line = Vec::from_iter(
        points
            .iter()
            .map(|it| format!("{},{}", x_of(it.0), y_of(it.2.median))),
    );
    let last_mark = trends
        .shown()
        .rev()
        .find_map(|index| trends.mark(series, figure, index));
    html! {
        figure {
            figcaption { b { (figure.title()) }
                @if let Some(latest) = series.points.values().next_back() { ", latest: " (latest.describe(figure)) } }
            svg viewBox="0 0 380 124" role="group" aria-label={ (figure.title()) " in each suite run" } {
                @if let Some(mark) = last_mark {
                    @let upper = y_of(mark.before.max as f64);
                    rect.area x=(LEFT) y=(upper) width=(RIGHT - LEFT) height=(y_of(mark.before.min as f64) - upper + 1.0) {}
                }
                @for value in [0.0, top as f64] {
                    path.grid d={ "M" (LEFT) " " (y_of(value)) "H" (RIGHT) } {}
                    text.axis x=(LEFT - 6.0) y=(y_of(value) + 4.0) { (figure.format(value)) }
                }
                text.num x=(LEFT) y="119" { (date(shown.start)) }
                text.axis x=(RIGHT) y="119" { (date(shown.end - 1)) }
                polyline points=(line.join(" ")) {}
                @for &(index, point, spread) in &points {
                    @let is_marked = trends.mark(series, figure, index).is_some();
                    @let page = link::to_path(&format!("{}/index.html", trends.nights[index].name));
                    a.regression[is_marked] href={ (up) (page) } {
                        title { (date(index)) ": " (point.describe(figure)) "; " (point.describe_samples()) }
                        path d={ "M" (x_of(index)) " " (y_of(spread.min as f64)) "V" (y_of(spread.max as f64)) } {}
                        @if is_marked {
                            path d={ "M" (x_of(index)) " " (y_of(spread.median) - 5.0) "l4.5 8h-9z" } {}
                        } @else {
                            circle.doubt[point.busy_samples() > 0 || point.is_upper_bound(figure)] cx=(x_of(index)) cy=(y_of(spread.median)) r="3" {}
                        }
                    }
                }
            }
        }
    }
}
