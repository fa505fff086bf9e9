//! Draws how long each event stopped writes, against the target.

use maud::{Markup, html};
use report::impact::format_time;

use super::record::{Assessment, EventResult};
use super::sample::Sample;
use super::{cells, wording};
use crate::definitions::events::Writes;

/// The widths of the labels and of the longest bar, and the height of a row, in pixels.
const LABELS: u64 = 270;
const BARS: u64 = 380;
const ROW: u64 = 24;

/// Each event with its longest outage, in milliseconds.
fn bars(all: &Assessment) -> Vec<(&EventResult, u64)> {
    let longest = |it: &EventResult| {
        it.runs
            .iter()
            .filter_map(Sample::outage)
            .map(|it| it.ms)
            .max()
    };
    Vec::from_iter(all.events.iter().filter_map(|it| Some((it, longest(it)?))))
}

/// On a narrow screen, each bar goes below its label.
pub fn outages(all: &Assessment) -> Markup {
    if all.is_legacy() {
        return legacy_outages(all);
    }
    let bars = bars(all);
    let target = all.targets.outage_ms_max;
    let scale = bars
        .iter()
        .map(|&(_, ms)| ms)
        .chain(target)
        .fold(1, u64::max);
    let percent = |ms: u64| ms.saturating_mul(100) / scale;
    html! {
        h2 { "How long " (wording::columns(all)[1]) }
        @if let Some(ms) = target { p.muted { "The line is the target of " (format_time(ms)) "." } }
        @for (result, ms) in bars.into_iter().filter(|(result, _)| !result.event.faults.is_empty()) {
            div.outage {
                span { (result.event.title) }
                span.track {
                    b style={ "width: " (percent(ms)) "%; background: var(--" (cells::style_of_outage(all, result)) ")" } {}
                    @if let Some(ms) = target.filter(|_| result.event.writes != Writes::Stop) {
                        i style={ "left: " (percent(ms)) "%" } {}
                    }
                }
                span { (wording::outage(result)) }
            }
        }
    }
}

/// The drawing of 0.5.0, whose numbers `verify` compares.
fn legacy_outages(all: &Assessment) -> Markup {
    let bars = bars(all);
    let target = all.targets.outage_ms_max;
    let scale = bars
        .iter()
        .map(|&(_, ms)| ms)
        .chain(target)
        .fold(1, u64::max);
    let width = |ms: u64| ms.saturating_mul(BARS) / scale;
    html! {
        svg role="img" aria-label="How long writes stop" style="max-width: 780px; font-size: 13px" fill="currentColor"
            viewBox={ "0 0 780 " ((bars.len() as u64 + 1) * ROW + 4) } {
            @if let Some(ms) = target { text x=(LABELS + width(ms)) y="16" text-anchor="middle" { "target " (format_time(ms)) } }
            @for (row, (result, ms)) in (1..).zip(bars) {
                @let y: u64 = row * ROW;
                text x=(LABELS - 10) y=(y + 16) text-anchor="end" { (result.event.title) }
                rect x=(LABELS) y=(y + 4) width=(width(ms).max(1)) height="16" style={ "fill: var(--" (wording::sign(all, result)[1]) ")" } {}
                text x=(LABELS + BARS + 10) y=(y + 16) { (wording::outage(result)) }
                @if let Some(ms) = target.filter(|_| result.event.writes != Writes::Stop) {
                    rect x=(LABELS + width(ms)) y=(y) width="2" height=(ROW) {}
                }
            }
        }
    }
}
