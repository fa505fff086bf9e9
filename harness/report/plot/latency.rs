//! The latency chart, on a log scale: one mark per operation, or bins for large runs. Colour shows
//! the function and shape shows the outcome.

use std::collections::HashSet;

use history::Outcome;
use maud::{Html, html};

use super::axis::{Axis, LEFT, RIGHT, append_to_path, format_decimal, wrap_in_svg};
use crate::samples::{OUTCOMES, STYLES, Samples};
use crate::text;

const TOP: f64 = 28.0;
const BOTTOM: f64 = 180.0;
/// The y coordinate of operations without a response.
const UNANSWERED_Y: f64 = 11.0;
/// The fewest operations that a time bin needs for its quantiles to be drawn.
const QUANTILE_OPERATIONS_MIN: u32 = 20;
/// The width and height of an area in which equal marks are drawn only once.
const MARK_SPACING: (f64, f64) = (14.0, 9.0);
/// The thresholds of the heat map's shades, as fractions of the largest bin count.
const SHADES: [f64; 3] = [0.0, 0.03, 0.25];

/// Draws the latency chart; `None` if no operation completed.
pub fn draw_latency_chart(axis: &Axis<'_>, samples: &Samples) -> Option<Html> {
    let (low, high) = samples.latency_decade_range()?;
    let scale = LogScale { low, high };
    let content = html! {
        (axis.draw_fault_bands(TOP - 26.0, BOTTOM, false))
        (axis.draw_ticks(TOP - 26.0, BOTTOM))
        @for decade in scale.low..=scale.high {
            @let y = scale.y(10f64.powi(decade));
            line class="grid" x1=(format_decimal(LEFT)) x2=(format_decimal(RIGHT)) y1=(format_decimal(y)) y2=(format_decimal(y)) {}
            text class="axis" x=(format_decimal(LEFT - 8.0)) y=(format_decimal(y + 4.0)) { (decade_label(decade)) }
        }
        @if samples.unanswered.iter().any(|&number| number > 0) {
            text class="axis" x=(format_decimal(LEFT - 8.0)) y=(format_decimal(UNANSWERED_Y + 4.0)) { "no response" }
        }
        @if samples.is_binned() { (draw_bins(axis, samples, &scale)) }
        (draw_points(axis, samples, &scale))
        (axis.draw_violation_marks(TOP - 26.0, BOTTOM, None))
    };
    Some(wrap_in_svg(
        BOTTOM + 16.0,
        &alt_text(samples),
        axis,
        &content,
    ))
}

/// The logarithmic latency scale, with its bounds as powers of ten in ns.
struct LogScale {
    low: i32,
    high: i32,
}

impl LogScale {
    fn y(&self, ns: f64) -> f64 {
        let share = (ns.max(1.0).log10() - f64::from(self.low)) / f64::from(self.high - self.low);
        BOTTOM - (BOTTOM - TOP) * share.clamp(0.0, 1.0)
    }
}

fn decade_label(decade: i32) -> String {
    let (power, unit) = match decade {
        ..6 => (decade - 3, "µs"),
        6..9 => (decade - 6, "ms"),
        _ => (decade - 9, "s"),
    };
    format!("{} {unit}", 10u64.pow(power.unsigned_abs()))
}

pub(super) fn outcome_class(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Ok => "ok",
        Outcome::Fail => "fail",
        Outcome::Info => "info",
    }
}

/// Appends a mark whose shape shows the outcome: a dot, a cross or a triangle.
fn append_mark(path: &mut String, outcome: Outcome, x: f64, y: f64) {
    let (x, y) = (format_decimal(x), format!("{y:.0}"));
    match outcome {
        Outcome::Ok => append_to_path(path, format_args!("M{x} {y}h0")),
        Outcome::Fail => append_to_path(path, format_args!("M{x} {y}m-2.5-2.5l5 5m0-5l-5 5")),
        Outcome::Info => append_to_path(path, format_args!("M{x} {y}m0-3l3 6l-6 0z")),
    }
}

/// Draws individual operations. In a binned chart they are visible only after zooming in.
fn draw_points(axis: &Axis<'_>, samples: &Samples, scale: &LogScale) -> Html {
    let mut paths = vec![[String::new(), String::new(), String::new()]; STYLES];
    for point in &samples.points {
        let y = point.latency.map_or(UNANSWERED_Y, |ns| scale.y(ns as f64));
        let path = &mut paths[point.style][point.outcome];
        append_mark(path, OUTCOMES[point.outcome], axis.x(point.at), y);
    }
    let near = samples.near.as_ref();
    let near = near.map(|near| format!("{} {}", near.start, near.end));
    html! {
        // Successful operations are drawn last, on top of the others.
        @for (outcome, kind) in OUTCOMES.into_iter().enumerate().rev() {
            @for (style, path) in paths.iter().map(|paths| &paths[outcome]).enumerate() {
                @if !path.is_empty() {
                    path class={ "mark " (outcome_class(kind)) " g" (style) @if near.is_some() { " near" } }
                        data-near=[near.as_deref()] d=(path) {}
                }
            }
        }
    }
}

/// Draws a large run as a heat map with quantile lines.
fn draw_bins(axis: &Axis<'_>, samples: &Samples, scale: &LogScale) -> Html {
    let width = axis.x(samples.bin_len()) - LEFT;
    let height = (BOTTOM - TOP) / f64::from((scale.high - scale.low) * 8);
    let styles = samples.series_names().len();
    let ok: Vec<(u64, u64, u32)> = samples.non_empty_bins(0..styles, 0).collect();
    let fullest = ok.iter().map(|(_, _, number)| *number).max().unwrap_or(1);
    let mut shades = [String::new(), String::new(), String::new()];
    for (at, ns, number) in ok {
        let share = f64::from(number) / f64::from(fullest);
        let shade = SHADES
            .iter()
            .rposition(|&least| share >= least)
            .unwrap_or(0);
        let (x, y) = (axis.x(at) - width / 2.0, scale.y(ns as f64));
        let [x, y, width] = [x, y, width].map(format_decimal);
        append_to_path(&mut shades[shade], format_args!("M{x} {y}h{width}"));
    }
    html! {
        @for (shade, path) in shades.iter().enumerate() {
            path class={ "far heat s" (shade) } stroke-width=(format_decimal(height)) d=(path) {}
        }
        @for style in 0..styles {
            @for (share, name) in [(0.5, "p50"), (0.99, "p99")] {
                @let path = quantile_path(axis, samples, scale, style, share);
                @if !path.is_empty() { path class={ "far quantile " (name) " g" (style) } d=(path) {} }
            }
            @for outcome in [1, 2] {
                @let path = deduplicated_marks_path(axis, samples, scale, style, outcome);
                @if !path.is_empty() {
                    path class={ "far mark " (outcome_class(OUTCOMES[outcome])) " g" (style) } d=(path) {}
                }
            }
        }
        path class="far mark info" d=(no_response_marks_path(axis, samples)) {}
    }
}

/// The SVG path that marks failed or indeterminate operations of one function style, merging nearby
/// marks.
fn deduplicated_marks_path(
    axis: &Axis<'_>,
    samples: &Samples,
    scale: &LogScale,
    style: usize,
    outcome: usize,
) -> String {
    let (mut path, mut drawn) = (String::new(), HashSet::new());
    for (at, ns, _) in samples.non_empty_bins(style..style + 1, outcome) {
        let (x, y) = (axis.x(at), scale.y(ns as f64));
        if drawn.insert(((x / MARK_SPACING.0) as u32, (y / MARK_SPACING.1) as u32)) {
            append_mark(&mut path, OUTCOMES[outcome], x, y);
        }
    }
    path
}

fn no_response_marks_path(axis: &Axis<'_>, samples: &Samples) -> String {
    let mut path = String::new();
    for (bin, &number) in samples.unanswered.iter().enumerate() {
        if number > 0 {
            let x = axis.x(samples.bin_middle(bin));
            append_mark(&mut path, Outcome::Info, x, UNANSWERED_Y);
        }
    }
    path
}

/// The path of a quantile over time, with gaps where there are too few operations.
fn quantile_path(
    axis: &Axis<'_>,
    samples: &Samples,
    scale: &LogScale,
    style: usize,
    share: f64,
) -> String {
    let mut path = String::new();
    let mut pen_down = false;
    let quantiles = samples
        .quantiles(style, share, QUANTILE_OPERATIONS_MIN)
        .into_iter();
    for (bin, quantile) in quantiles.enumerate() {
        if let Some(ns) = quantile {
            let (x, y) = (axis.x(samples.bin_middle(bin)), scale.y(ns as f64));
            let command = if pen_down { "L" } else { "M" };
            let [x, y] = [x, y].map(format_decimal);
            append_to_path(&mut path, format_args!("{command}{x} {y}"));
        }
        pen_down = quantile.is_some();
    }
    path
}

/// Describes the chart for screen readers. The operations table has the numbers.
fn alt_text(samples: &Samples) -> String {
    let [ok, fail, info] = samples.outcome_totals();
    format!(
        "Latency over time, logarithmic: {} ok, {} failed, {} unknown; quantiles are in the table \
         of operations.",
        text::format_thousands(ok),
        text::format_thousands(fail),
        text::format_thousands(info)
    )
}
