//! The time axis that all charts of a run share, and SVG helpers.

use std::fmt::Write as _;

use maud::{Html, html};

use crate::ordered::distinct;
use crate::text;
use crate::timeline::{FaultBand, Timeline};

/// The width of every chart, in SVG units.
pub(super) const WIDTH: f64 = 1000.0;
/// The x coordinate at which the time axis starts; labels are to its left.
pub(super) const LEFT: f64 = 96.0;
/// The x coordinate at which the time axis ends.
pub(super) const RIGHT: f64 = 992.0;
/// With more fault bands than this, each kind of fault is drawn as one path.
const BANDS_MAX: usize = 300;
/// The number of CSS classes for fault kinds.
const FAULT_STYLES: usize = 6;

/// The time axis that all charts of a run share.
pub struct Axis<'a> {
    /// The run's timeline.
    pub timeline: &'a Timeline,
    /// The times of the violations in ns, sorted.
    pub violations: &'a [u64],
    kinds: Vec<&'a str>,
}

impl<'a> Axis<'a> {
    /// Creates the axis from a timeline and the times of violations.
    pub fn new(timeline: &'a Timeline, violations: &'a [u64]) -> Axis<'a> {
        let kinds = distinct(timeline.bands.iter().map(|band| band.fault.as_str()));
        Axis {
            timeline,
            violations,
            kinds,
        }
    }

    /// The x coordinate of a time.
    pub(super) fn x(&self, at: u64) -> f64 {
        let share = at as f64 / self.timeline.end as f64;
        LEFT + (RIGHT - LEFT) * share.clamp(0.0, 1.0)
    }

    /// The CSS class for a kind of fault.
    pub fn fault_class(&self, fault: &str) -> String {
        let index = self.kinds.iter().position(|kind| *kind == fault);
        format!("f{}", index.unwrap_or(0) % FAULT_STYLES)
    }

    /// Draws each fault as a band from `top` to `bottom`, optionally labelled with its id where
    /// there is room.
    pub(super) fn draw_fault_bands(&self, top: f64, bottom: f64, numbers: bool) -> Html {
        let drawn = &self.timeline.bands;
        if drawn.len() > BANDS_MAX {
            return self.draw_merged_fault_bands(top, bottom);
        }
        let room = labels_that_fit(drawn.iter().map(|band| self.x(band.begin)), 30.0);
        let height = format_decimal(bottom - top);
        html! {
            @for (band, has_room) in drawn.iter().zip(room) {
                @let from = self.x(band.begin);
                @let to = self.x(band.end.unwrap_or(self.timeline.end)).max(from + 1.5);
                rect class={ "band " (self.fault_class(&band.fault)) @if !band.landed { " missed" } }
                    x=(format_decimal(from)) y=(format_decimal(top)) width=(format_decimal(to - from)) height=(height) {
                    title { (band_title(band)) }
                }
                @if numbers && has_room {
                    text class="num" x=(format_decimal(from + 1.0)) y=(format_decimal(top - 3.0)) { "#" (band.id) }
                }
            }
        }
    }

    /// Draws one path per kind of fault, covering the times at which one was active.
    fn draw_merged_fault_bands(&self, top: f64, bottom: f64) -> Html {
        let paths = self.kinds.iter().map(|&kind| {
            let mut columns = vec![false; WIDTH as usize + 1];
            let bands = self.timeline.bands.iter();
            for band in bands.filter(|band| band.fault == kind && band.landed) {
                let from = self.x(band.begin) as usize;
                let to = self.x(band.end.unwrap_or(self.timeline.end)) as usize;
                columns[from..=to].fill(true);
            }
            (kind, columns_path(&columns, &true, top, bottom - top))
        });
        html! {
            @for (kind, path) in paths {
                path class={ "band many " (self.fault_class(kind)) } d=(path) { title { (kind) } }
            }
        }
    }

    /// Grid lines at round times from `top` to `bottom`, with labels below.
    pub(super) fn draw_ticks(&self, top: f64, bottom: f64) -> Html {
        let step = tick_step(self.timeline.end);
        html! {
            @for tick in 0..=self.timeline.end / step {
                @let x = format_decimal(self.x(tick * step));
                line class="grid at" x1=(x) x2=(x) y1=(format_decimal(top)) y2=(format_decimal(bottom)) {}
                @let last = self.x(tick * step) > RIGHT - 14.0;
                text class={ "tick" @if last { " last" } } x=(x) y=(format_decimal(bottom + 12.0)) { (tick_label(tick * step)) }
            }
        }
    }

    /// Vertical lines at the violations, labelled with their times if there is room.
    pub(super) fn draw_violation_marks(&self, top: f64, bottom: f64, label_y: Option<f64>) -> Html {
        let room = labels_that_fit(self.violations.iter().map(|&at| self.x(at)), 110.0);
        html! {
            @for (&at, has_room) in self.violations.iter().zip(room) {
                @let x = self.x(at);
                line class="broken" x1=(format_decimal(x)) x2=(format_decimal(x)) y1=(format_decimal(top)) y2=(format_decimal(bottom)) {}
                @if let Some(y) = label_y.filter(|_| has_room) {
                    @let left = x > RIGHT - 110.0;
                    text class={ "broken" @if left { " left" } }
                        x=(format_decimal(if left { x - 4.0 } else { x + 4.0 })) y=(format_decimal(y)) {
                        "✗ violation " (text::format_seconds(at)) " s"
                    }
                }
            }
        }
    }
}

/// Wraps content in an SVG of this height, with a description for screen readers.
pub(super) fn wrap_in_svg(height: f64, about: &str, axis: &Axis<'_>, content: &Html) -> Html {
    html! {
        svg.plot viewBox={ "0 0 " (format_decimal(WIDTH)) " " (format_decimal(height)) } role="img" aria-label=(about)
            data-end=(axis.timeline.end) data-left=(format_decimal(LEFT)) data-right=(format_decimal(RIGHT)) {
            (content)
        }
    }
}

/// The path that fills the pixel columns with this value.
pub(super) fn columns_path<T: PartialEq>(columns: &[T], value: &T, y: f64, height: f64) -> String {
    let [y, height] = [y, height].map(format_decimal);
    let mut path = String::new();
    let mut from = 0;
    for run in columns.chunk_by(|a, b| a == b) {
        let width = run.len();
        if run[0] == *value {
            path += &format!("M{from} {y}h{width}v{height}h-{width}z");
        }
        from += width;
    }
    path
}

fn band_title(band: &FaultBand) -> String {
    let landed = if band.landed {
        "verified"
    } else {
        "not verified"
    };
    format!("{}: {}, {landed}", band.name(), band.time_range())
}

/// For each label at these x positions, whether it fits without overlapping the previous one.
fn labels_that_fit(positions: impl Iterator<Item = f64>, width: f64) -> Vec<bool> {
    let mut free = f64::MIN;
    positions
        .map(|x| {
            let fits = x >= free;
            if fits {
                free = x + width;
            }
            fits
        })
        .collect()
}

/// A round distance between ticks, in ns, that gives at most twelve ticks.
fn tick_step(end: u64) -> u64 {
    use params::MS;
    const STEPS_MS: &[u64] = &[
        1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 30_000, 60_000,
        120_000, 300_000, 600_000, 1_200_000, 1_800_000, 3_600_000,
    ];
    STEPS_MS
        .iter()
        .map(|ms| ms * MS)
        .find(|step| end / step < 12)
        .unwrap_or_else(|| (end / 10).max(1))
}

fn tick_label(at: u64) -> String {
    if at.is_multiple_of(1_000_000_000) {
        format!("{} s", text::format_thousands(at / 1_000_000_000))
    } else {
        format!("{} ms", at / 1_000_000)
    }
}

/// Formats a number with at most two decimals, which is precise enough for a zoomed chart.
pub(super) fn format_decimal(number: f64) -> String {
    let text = format!("{number:.2}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

pub(super) fn append_to_path(path: &mut String, piece: std::fmt::Arguments<'_>) {
    path.write_fmt(piece)
        .expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_few() {
        for end in [
            1,
            900_000_000,
            12_000_000_000,
            61_000_000_000,
            86_400_000_000_000,
        ] {
            let step = tick_step(end);
            assert!(end / step <= 25, "{end}: {step}");
        }
        assert_eq!(tick_step(60_000_000_000), 10_000_000_000);
        assert_eq!(format_decimal(2.004), "2");
        assert_eq!(format_decimal(20.456), "20.46");
    }
}
