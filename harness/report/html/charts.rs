//! The timeline, latency and rate charts, with their legends.

use maud::{Html, html};

use super::Page;
use crate::ordered::grouped;
use crate::plot::{self, Axis};
use crate::samples::Samples;
use crate::text;
use crate::timeline::{FaultBand, State};

/// With more faults than this, the legend lists fault kinds instead of single faults.
const FAULTS_NAMED_MAX: usize = 9;
/// The maximum number of gaps in service whose accounts are listed.
const ACCOUNTS_MAX: usize = 8;

impl Page<'_> {
    pub(super) fn charts_section(&self) -> Html {
        if self.history.is_empty() {
            return html! {
                h2 id="timeline" { "Timeline" }
                p { "Nothing was recorded: the history is empty." }
            };
        }
        let axis = Axis::new(&self.timeline, &self.violations);
        let timeline = &self.timeline;
        // Without lanes, the chart still numbers the faults.
        let is_empty = timeline.servers.is_empty()
            && timeline.holders.is_empty()
            && timeline.bands.is_empty()
            && timeline.service.lanes.is_empty();
        html! {
            h2 id="timeline" { "Timeline" }
            // The script adds the zoom buttons here.
            div id="zoom" data-moment=[self.focus.map(|focus| focus.violation)] {}
            (self.fault_legend(&axis))
            figure {
                figcaption { (self.lanes_caption()) }
                div.legend {
                    @for state in plot::legend_states(&self.timeline) { (state_legend(state)) }
                    @if self.timeline.holders.iter().any(|lane| !lane.outlived.is_empty()) {
                        (legend_entry("lease expired", &html! { line class="lease" x1="8" x2="8" y1="0" y2="12" {} }))
                    }
                }
                @if !is_empty { div.scroll { (plot::draw_lane_chart(&axis)) } }
            }
            (self.accounts_table())
            h3 { "Latency" small { "log scale, by invocation time" } }
            figure {
                figcaption { (latency_legend(&self.samples)) }
                @match plot::draw_latency_chart(&axis, &self.samples) {
                    Some(chart) => div.scroll { (chart) },
                    None => p { "No operation completed." },
                }
            }
            h3 { "Rate" small { "operations per second, in bins of " (text::format_duration(self.samples.end / self.samples.completions_per_bin().len().max(1) as u64)) } }
            figure {
                div.legend {
                    (path_legend("line ok", "M0 6h16", "ok"))
                    (path_legend("line fail", "M0 6h16", "failed"))
                    (path_legend("line info", "M0 6h16", "unknown"))
                }
                div.scroll { (plot::draw_rate_chart(&axis, &self.samples)) }
            }
        }
    }

    /// The accounts of the gaps as text, for readers without a pointer and for lanes without labels.
    fn accounts_table(&self) -> Html {
        let gaps = &self.timeline.service.gaps;
        html! {
            @if !gaps.is_empty() {
                details id="gaps" open[gaps[0].account.is_exceeded()] {
                    summary { (text::plural(gaps.len() as u64, "gap")) " in service" }
                    table.wide {
                        thead { tr { th { "time" } th { "account" } } }
                        tbody { @for gap in gaps.iter().take(ACCOUNTS_MAX) {
                            tr {
                                td.t { (text::format_seconds(gap.account.from)) "–" (text::format_seconds(gap.account.to)) " s" }
                                td.any {
                                    @if gap.account.is_exceeded() { b { "Over the bound: " } }
                                    @if let Some(workload) = &gap.workload { "in the workload " (workload) ", " }
                                    (text::truncate_account(&gap.account.to_string()))
                                }
                            }
                        } }
                    }
                    @if gaps.len() > ACCOUNTS_MAX {
                        p.muted { (text::plural((gaps.len() - ACCOUNTS_MAX) as u64, "more gap")) " not listed." }
                    }
                }
            }
        }
    }

    fn lanes_caption(&self) -> String {
        let timeline = &self.timeline;
        let mut caption = if timeline.sampling == 0 {
            "Leadership was not polled in this run.".to_owned()
        } else {
            format!(
                "Each server's view of the leader, polled about every {}.",
                text::format_duration(timeline.sampling)
            )
        };
        if !timeline.holders.is_empty() {
            caption.push_str(" Below, when each client believed that it held a lock.");
        }
        if timeline.holders_left_out > 0 {
            let omitted = text::plural(timeline.holders_left_out as u64, "more holder");
            caption.push_str(&format!(" {omitted} not shown."));
        }
        if !timeline.service.lanes.is_empty() {
            caption.push_str(" Each gap in service is split into counted and excused time.");
        }
        if timeline.service.left_out > 0 {
            let omitted = text::plural(timeline.service.left_out as u64, "more gap");
            caption.push_str(&format!(" {omitted} not shown."));
        }
        caption
    }

    fn fault_legend(&self, axis: &Axis<'_>) -> Html {
        let bands = &self.timeline.bands;
        let entry = |fault: &str, landed: bool, words: &str| {
            let swatch = html! {
                rect class={ "band " (axis.fault_class(fault)) @if !landed { " missed" } }
                    x="0.5" y="0.5" width="15" height="11" {}
            };
            legend_entry(words, &swatch)
        };
        html! {
            @if bands.is_empty() {
                p.muted { "No fault was injected in this run." }
            } @else if bands.len() <= FAULTS_NAMED_MAX {
                div.legend { @for band in bands { (entry(&band.fault, band.landed, &band_label(band))) } }
            } @else {
                div.legend {
                    @for (fault, all) in grouped(bands.iter().map(|band| (&band.fault, band))) {
                        (entry(fault, true, &format!("{fault} × {}", all.len())))
                    }
                }
            }
        }
    }
}

fn band_label(band: &FaultBand) -> String {
    let landed = if band.landed { "" } else { ", not verified" };
    format!("{} {}{landed}", band.name(), band.time_range())
}

fn legend_entry(words: &str, swatch: &Html) -> Html {
    html! { span { svg viewBox="0 0 16 12" aria-hidden="true" { (swatch) } (words) } }
}

fn path_legend(class: &str, path: &str, words: &str) -> Html {
    legend_entry(words, &html! { path class=(class) d=(path) {} })
}

fn state_legend(state: State) -> Html {
    let swatch = html! {
        rect class={ "seg " (plot::state_css_class(state)) } x="0.5" y="0.5" width="15" height="11" {}
        @if plot::is_hatched(state) { rect fill="url(#hatch)" x="0.5" y="0.5" width="15" height="11" {} }
    };
    legend_entry(state.display_name(), &swatch)
}

fn latency_legend(samples: &Samples) -> Html {
    html! {
        div.legend {
            @for (style, name) in samples.series_names().iter().enumerate() {
                (path_legend(&format!("swatch g{style}"), "M3 6h10", name))
            }
            @if samples.is_binned() {
                (path_legend("heat s1", "M1 6h14", "ok, shaded by count"))
                (path_legend("quantile p50", "M0 6h16", "p50 of ok"))
                (path_legend("quantile p99", "M0 6h16", "p99 of ok"))
            } @else {
                (path_legend("mark ok", "M8 6h0", "ok"))
            }
            (path_legend("mark fail", "M5 3.5l5 5m0-5l-5 5", "failed"))
            (path_legend("mark info", "M8 3l3 6h-6z", "unknown outcome"))
        }
    }
}
