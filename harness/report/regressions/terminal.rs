//! Plots the impact over suite runs as text, for `schism trends`.

use super::{ImpactTrends, Series};
use crate::cell_impact::Figure;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The width of the longest title of a figure.
const TITLE_CHARS: usize = 24;

/// The plots, followed by the regressions; empty if there are neither.
pub fn lines(trends: &ImpactTrends) -> Vec<String> {
    let mut lines = Vec::new();
    for series in &trends.series {
        let figures = trends.plotted(series);
        if !figures.is_empty() {
            lines.push(format!("\n{}: {}", series.cell, series.fault));
        }
        lines.extend(
            figures
                .into_iter()
                .flat_map(|it| plot(trends, series, it.0)),
        );
    }
    if !lines.is_empty() {
        lines.push("bars: medians  ^ regression  ? busy host  · not measured".to_owned());
    }
    lines.extend(trends.all_findings().iter().map(|it| format!("\n{}", it.0)));
    lines
}

/// A line of bars, and below it a line of marks if there are any.
fn plot(trends: &ImpactTrends, series: &Series, figure: Figure) -> Vec<String> {
    let median = |index| Some(series.points.get(&index)?.spread(figure)?.median);
    let top = trends.shown().filter_map(median).fold(1.0, f64::max);
    let bar = |value: f64| BARS[(value / top * (BARS.len() - 1) as f64).round() as usize];
    let bars = String::from_iter(trends.shown().map(|index| median(index).map_or('·', bar)));
    let marks = String::from_iter(trends.shown().map(|index| match series.points.get(&index) {
        _ if trends.mark(series, figure, index).is_some() => '^',
        Some(point) if point.busy_samples() > 0 => '?',
        _ => ' ',
    }));
    let latest = series
        .points
        .values()
        .next_back()
        .map(|it| it.describe(figure));
    let mut lines = vec![format!(
        "    {:TITLE_CHARS$} {bars}  latest: {}",
        figure.title(),
        latest.unwrap_or_default()
    )];
    if !marks.trim().is_empty() {
        lines.push(format!("    {:TITLE_CHARS$} {}", "", marks.trim_end()));
    }
    lines
}
