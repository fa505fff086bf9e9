//! The tables below the charts: elections, faults, operations, coverage, harness and environment.

use maud::{Html, html};

use super::Page;
use super::evidence::verdict_label;
use crate::counts::FormatCount;
use crate::ordered::distinct;
use crate::text;
use crate::timeline::{FaultBand, LeaderGap, describe_gaps};
use checkers::Count;
use records::result::{FaultOutcome, NodeInfo};

/// Tables are truncated to this many rows; the run's files have the rest.
const ROWS_MAX: usize = 100;
/// At most this many error codes are listed for each function.
const REASONS_MAX: usize = 6;

impl Page<'_> {
    pub(super) fn elections_section(&self) -> Html {
        let timeline = &self.timeline;
        let bound = self.history.header.param_ms("bound_ms");
        let columns = GapColumns::of(&timeline.gaps);
        html! {
            h2 id="elections" { "Elections" small {
                @match timeline.leader_changes() {
                    None => "no leader was observed",
                    Some(changes) => {
                        (text::plural(self.timeline.leaderships.len() as u64, "election")) " seen, "
                        (text::plural(changes, "change")) " of leader, " (self.describe_terms()) "; "
                        (describe_gaps(&timeline.gaps, bound))
                    }
                }
            } }
            @if !timeline.gaps.is_empty() {
                p.muted { "A gap is the time from the last response of one leader to the first of the next, \
                    so it can be up to one polling interval too long at either end." }
                div.scroll { table {
                    thead { tr {
                        th scope="col" { "at (s)" } th scope="col" { "from" } th scope="col" { "to" }
                        th.n scope="col" { "no leader" }
                        @if columns.both_led { th.n scope="col" { "two leaders" } }
                        @if columns.no_write { th.n scope="col" { "no successful write" } }
                        @if columns.cause { th scope="col" { "active fault" } }
                        @if bound.is_some() { th scope="col" { "bound" } }
                    } }
                    tbody { @for gap in timeline.gaps.iter().take(ROWS_MAX) { (leader_gap_row(gap, columns, bound)) } }
                } }
                (truncation_note(timeline.gaps.len(), "the history"))
            }
        }
    }

    fn describe_terms(&self) -> String {
        let leaderships = self.timeline.leaderships.iter();
        let terms = leaderships.filter_map(|leadership| leadership.term);
        match (terms.clone().min(), terms.max()) {
            (Some(low), Some(high)) if low == high => format!("term {low} only"),
            (Some(low), Some(high)) => format!("terms {low} to {high}"),
            _ => "terms unknown".to_owned(),
        }
    }

    pub(super) fn faults_section(&self) -> Html {
        let faults = &self.run.faults;
        html! {
            h2 id="faults" { "Fault ledger" small { (crate::sentence::describe_verified_faults(faults)) } }
            @if !faults.is_empty() {
                div.scroll { table.wide {
                    thead { tr {
                        th.n scope="col" { "#" } th scope="col" { "fault" } th scope="col" { "target" }
                        th.n scope="col" { "begin (s)" } th.n scope="col" { "end (s)" }
                        th scope="col" { "verified" } th scope="col" { "healed" } th scope="col" { "evidence" }
                    } }
                    tbody { @for fault in faults.iter().take(ROWS_MAX) { (fault_row(fault, &self.timeline.bands)) } }
                } }
                (truncation_note(faults.len(), "faults.jsonl"))
            }
        }
    }

    pub(super) fn operations_section(&self) -> Html {
        let quantile = |ns: Option<u64>| ns.map_or_else(|| "–".to_owned(), text::format_duration);
        let has_errors = self
            .samples
            .functions
            .iter()
            .any(|stats| !stats.reasons.is_empty());
        html! {
            h2 id="operations" { "Operations" small { "latency percentiles of successful operations" } }
            @if self.samples.functions.is_empty() {
                p { "No operation was invoked." }
            } @else {
                div.scroll { table {
                    thead { tr {
                        th scope="col" { "function" } th.n scope="col" { "ok" } th.n scope="col" { "failed" }
                        th.n scope="col" { "unknown" } th.n scope="col" { "p50" } th.n scope="col" { "p99" }
                        th.n scope="col" { "max" } @if has_errors { th scope="col" { "errors" } }
                    } }
                    tbody { @for stats in self.samples.functions.iter().take(ROWS_MAX) {
                        tr {
                            th scope="row" { (stats.f) }
                            @for count in stats.counts { td.n { (text::format_thousands(count)) } }
                            td.n { (quantile(stats.quantile(0.5))) }
                            td.n { (quantile(stats.quantile(0.99))) }
                            td.n { (quantile((stats.counts[0] > 0).then_some(stats.max))) }
                            @if has_errors { td.any { (text::truncate_long(&format_errors(&stats.reasons))) } }
                        }
                    } }
                } }
                (truncation_note(self.samples.functions.len(), "the history"))
            }
        }
    }

    pub(super) fn coverage_section(&self) -> Html {
        let coverage = &self.run.coverage;
        let counts = coverage.counts.clone();
        html! {
            h2 id="coverage" { "Coverage" small { "whether the run exercised enough to support a verdict" } }
            p { @match &coverage.verdict {
                checkers::Verdict::Valid => span.v.good { "✓ coverage sufficient" },
                checkers::Verdict::Invalid => span.v.warn { "? coverage insufficient" },
                checkers::Verdict::Unknown(_) => (verdict_label(coverage, true)),
            } }
            @if counts.is_empty() {
                p.muted { "Nothing was counted." }
            } @else {
                div.two {
                    section { div.scroll { (totals_table(&counts)) } }
                    section { div.scroll { (per_node_or_function_table(&counts)) } }
                }
            }
            @for line in text::remark_lines(coverage) { p.muted { (line) } }
        }
    }

    pub(super) fn harness_section(&self) -> Html {
        let stages = &self.run.harness;
        let longest = stages.iter().map(|stage| stage.took_ms).fold(1, u64::max);
        html! {
            h2 id="harness" { "Harness" small { "duration and outcome of each stage" } }
            @if stages.is_empty() {
                p { "No stage was recorded." }
            } @else {
                div.scroll { table {
                    thead { tr {
                        th scope="col" { "stage" } th.n scope="col" { "took" } th scope="col" {}
                        th scope="col" { "outcome" }
                    } }
                    tbody { @for stage in stages.iter().take(ROWS_MAX) {
                        tr class=[stage.error.is_some().then_some("bad")] {
                            th scope="row" { (stage.name) }
                            td.n { (text::format_duration_ms(stage.took_ms)) }
                            td { svg width="120" height="10" aria-hidden="true" {
                                rect class="seg leader" height="10" y="0" x="0"
                                    width=(120 * stage.took_ms / longest) {}
                            } }
                            td.any { @match &stage.error {
                                None => "✓ done",
                                Some(error) => { "✗ failed" pre { (text::truncate_long(error)) } }
                            } }
                        }
                    } }
                } }
            }
        }
    }

    pub(super) fn environment_section(&self) -> Html {
        let run = self.run;
        html! {
            h2 id="environment" { "Environment" small { "details for reproducing this run" } }
            div.two {
                section {
                    h3 { "Run" }
                    table { tbody {
                        (key_value_row("system", &format!("{} {}", run.system.name, run.system.version)))
                        (key_value_row("workload", &crate::settings::describe_workloads(run)))
                        (key_value_row("backend", &run.backend))
                        (key_value_row("seed", &run.seed.to_string()))
                        @for (name, value) in &run.environment { (key_value_row(name, value)) }
                        @for (node, settings) in &run.reported_settings {
                            @let pairs = settings.iter().map(|(key, value)| format!("{key} {value}"));
                            (key_value_row(&format!("settings of {node}"), &Vec::from_iter(pairs).join(", ")))
                        }
                    } }
                    h3 { "Command line" }
                    pre { (text::truncate_long(&run.argv.join(" "))) }
                }
                section {
                    h3 { "Parameters" small { "of " (run.system.name) } }
                    @let parameters = crate::settings::system_parameters(run);
                    @if parameters.is_empty() { p.muted { "none" } }
                    table { tbody {
                        @for (name, value) in parameters.iter().take(ROWS_MAX) {
                            (key_value_row(name, value))
                        }
                    } }
                    h3 { "Nodes" }
                    (nodes_table(&run.nodes))
                }
            }
            @if !run.plan.is_empty() {
                h3 id="plan" { "plan.toml" small { "to repeat this run: " code { (run.replay) } } }
                pre { code data-copy { (run.plan) } }
            }
            @if !run.digests.is_empty() {
                details {
                    summary { "SHA-256 of the files in the run directory" }
                    div.scroll { table { tbody {
                        @for (name, digest) in run.digests.iter().take(ROWS_MAX) {
                            tr { th scope="row" { (name) } td { code { (digest) } } }
                        }
                    } }
                    (truncation_note(run.digests.len(), "result.json")) }
                }
            }
        }
    }

    pub(super) fn notes_section(&self) -> Html {
        html! {
            @if self.run.remarks().next().is_some() {
                h2 { "Notes" }
                ul { @for note in self.run.remarks().take(ROWS_MAX) { li { (text::truncate_long(note)) } } }
            }
        }
    }
}

/// A table of the counts that apply to the whole run.
fn totals_table(counts: &[Count]) -> Html {
    html! {
        table {
            thead { tr { th scope="col" { "count" } th.n scope="col" { "value" } } }
            tbody { @for count in counts.iter().filter(|count| count.of.is_none()).take(ROWS_MAX) {
                tr { th scope="row" { (count.title()) } td.n { (count.formatted()) } }
            } }
        }
    }
}

/// A table of the counts per function or node, with one row for each.
fn per_node_or_function_table(counts: &[Count]) -> Html {
    let each = || {
        counts
            .iter()
            .filter_map(|count| Some((count, count.of.as_deref()?)))
    };
    let columns = distinct(each().map(|it| it.0.name.as_str()));
    let rows = distinct(each().map(|it| it.1));
    let number = |column: &str, row: &str| {
        let mut found = each().filter(|(count, of)| (count.name.as_str(), *of) == (column, row));
        found
            .next()
            .map_or_else(|| "–".to_owned(), |(count, _)| count.formatted())
    };
    html! {
        @if !rows.is_empty() {
            table {
                thead { tr {
                    th scope="col" { "item" }
                    @for column in &columns { th.n scope="col" { (column.replace('_', " ")) } }
                } }
                tbody { @for row in rows.iter().take(ROWS_MAX) {
                    tr {
                        th scope="row" { (row) }
                        @for column in &columns { td.n { (number(column, row)) } }
                    }
                } }
            }
        }
    }
}

/// Formats the most frequent error codes with their counts: `not-leader 1,329, timeout 12`.
fn format_errors(reasons: &[(String, u64)]) -> String {
    let formatted = reasons.iter().take(REASONS_MAX);
    let formatted =
        formatted.map(|(code, number)| format!("{code} {}", text::format_thousands(*number)));
    let mut formatted: Vec<String> = formatted.collect();
    if reasons.len() > REASONS_MAX {
        formatted.push(text::plural(
            (reasons.len() - REASONS_MAX) as u64,
            "other reason",
        ));
    }
    formatted.join(", ")
}

/// Which optional columns of the elections table have content.
#[derive(Clone, Copy)]
struct GapColumns {
    both_led: bool,
    no_write: bool,
    cause: bool,
}

impl GapColumns {
    fn of(gaps: &[LeaderGap]) -> GapColumns {
        GapColumns {
            both_led: gaps.iter().any(|gap| gap.both_led > 0),
            no_write: gaps.iter().any(|gap| gap.no_write.is_some()),
            cause: gaps.iter().any(|gap| !gap.cause.is_empty()),
        }
    }
}

fn leader_gap_row(gap: &LeaderGap, columns: GapColumns, bound: Option<u64>) -> Html {
    let length = gap.end - gap.begin;
    html! {
        tr {
            td.t { (text::format_seconds(gap.begin)) }
            td.w { (gap.from) }
            td.w { @match &gap.to {
                Some(to) if *to == gap.from => "same leader",
                Some(to) => (to),
                None => b { "none until the end" },
            } }
            td.n { (text::format_duration(length)) }
            @if columns.both_led {
                td.n { @if gap.both_led > 0 { b { (text::format_duration(gap.both_led)) } } @else { "–" } }
            }
            @if columns.no_write {
                td.n { (gap.no_write.map_or_else(|| "unknown".to_owned(), text::format_duration)) }
            }
            @if columns.cause {
                td { @if gap.cause.is_empty() { "none injected" } @else { (text::truncate_long(&gap.cause)) } }
            }
            @if let Some(bound) = bound { td {
                @if length > bound { b { "✗ over " (text::format_duration(bound)) } }
                @else if gap.to.is_some() { "✓ within " (text::format_duration(bound)) }
                @else { "? run ended before " (text::format_duration(bound)) }
            } }
        }
    }
}

fn fault_row(fault: &FaultOutcome, bands: &[FaultBand]) -> Html {
    let band = bands
        .iter()
        .find(|band| band.id == fault.id && fault.begin_ms.is_some());
    let time = |ms: Option<u64>| match ms {
        Some(ms) => text::format_seconds(ms.saturating_mul(1_000_000)),
        None => "–".to_owned(),
    };
    html! {
        tr {
            td.n { (fault.id) }
            th scope="row" { (fault.fault) " " (fault.target) }
            td data-l="target" { (fault.resolved) }
            td.n data-l="begin" { (time(band.map(|band| band.begin / 1_000_000))) }
            td.n data-l="end" { (time(band.and_then(|band| band.end).map(|ns| ns / 1_000_000).or(fault.end_ms))) }
            td.w data-l="verified" { @if fault.landed { "✓ yes" } @else { b { "✗ no" } } }
            td.w data-l="healed" {
                @if fault.healed { "✓ yes" }
                @else if fault.begin_ms.is_none() { "nothing to heal" }
                @else { b { "✗ no" } }
            }
            td.any {
                (text::truncate_long(&fault.evidence))
                @for detail in band.iter().flat_map(|band| &band.details) {
                    br; small { (text::truncate_long(detail)) }
                }
            }
        }
    }
}

fn nodes_table(nodes: &[NodeInfo]) -> Html {
    html! {
        @if nodes.is_empty() { p.muted { "unknown" } } @else {
            table {
                thead { tr { th scope="col" { "node" } th scope="col" { "role" } th scope="col" { "address" } } }
                tbody { @for node in nodes.iter().take(ROWS_MAX) {
                    tr { th scope="row" { (node.name) } td { (node.role) } td { (node.addr) } }
                } }
            }
        }
    }
}

fn key_value_row(name: &str, value: &str) -> Html {
    html! { tr { th scope="row" { (name) } td.any { (text::truncate_long(value)) } } }
}

fn truncation_note(rows: usize, source: &str) -> Html {
    html! {
        @if rows > ROWS_MAX {
            p.muted { (text::format_thousands((rows - ROWS_MAX) as u64)) " more rows are in " (source) "." }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_final_leaderless_gap_exceeds_the_bound_only_if_longer() {
        let gaps = [LeaderGap {
            from: "n1".to_owned(),
            to: None,
            begin: 0,
            end: 5,
            both_led: 0,
            no_write: None,
            cause: String::new(),
        }];
        for (bound, expected) in [(4, "over"), (5, "run ended")] {
            let row = leader_gap_row(&gaps[0], GapColumns::of(&gaps), Some(bound)).into_string();
            assert!(row.contains(expected));
            assert!(describe_gaps(&gaps, Some(bound)).contains(expected));
        }
    }
}
