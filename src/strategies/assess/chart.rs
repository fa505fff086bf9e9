//! Draws how long each event stopped writes, against the target.

use maud::{Html, html};
use report::impact::format_time;

use super::figures;
use super::record::{Assessment, EventResult};
use super::{cells, wording};

/// Each event with its longest outage, in milliseconds.
fn bars(all: &Assessment) -> Vec<(&EventResult, u64)> {
    let longest = |it: &EventResult| {
        let measured = it.runs.iter().filter(|run| run.outage().is_some());
        measured
            .map(|run| run.longest_outage_ms().unwrap_or(0))
            .max()
    };
    Vec::from_iter(all.events.iter().filter_map(|it| Some((it, longest(it)?))))
}

/// On a narrow screen, each bar goes below its label.
pub fn outages(all: &Assessment) -> Html {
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
                    @if let Some(ms) = target.filter(|_| result.event.writes.has_target()) {
                        i style={ "left: " (percent(ms)) "%" } {}
                    }
                }
                span { (figures::outage(result)) }
            }
        }
    }
}
