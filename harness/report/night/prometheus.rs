//! Renders a suite run as `metrics.prom`, in the Prometheus text format, for the textfile collector
//! of `node_exporter` or a push gateway. Alert on the last finish time: a suite run that never
//! starts produces no metrics.

use std::fmt::Write;

use crate::cell_impact::{self, Figure};
use crate::regressions::Record;
use records::night::Night;
use records::result::Exit;

/// Renders the metrics. `exit` is the suite run's exit code.
/// `record` has its regressions.
pub fn render(night: &Night, exit: Exit, record: &Record) -> String {
    let mut out = String::new();
    let suite = format!("suite=\"{}\"", escape(&night.planned.suite));
    let mut gauge = |name: &str, help: &str, samples: &[(String, f64)]| {
        if samples.is_empty() {
            return;
        }
        // Writing to a `String` cannot fail.
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, value) in samples {
            let _ = writeln!(out, "{name}{{{labels}}} {value}");
        }
    };
    gauge(
        "schism_last_finished_timestamp_seconds",
        "Unix time at which the last suite run finished.",
        &[(suite.clone(), night.finished().timestamp() as f64)],
    );
    gauge(
        "schism_exit_code",
        "Exit code of the last suite run: 0 passed, 1 violation, 3 inconclusive, 4 harness failed.",
        &[(suite.clone(), f64::from(exit as u8))],
    );
    gauge(
        "schism_duration_seconds",
        "Duration of the last suite run.",
        &[(suite.clone(), night.duration_ms() as f64 / 1e3)],
    );
    let counts = night.counts();
    let label = |outcome| format!("{suite},outcome=\"{outcome}\"");
    let counts: Vec<(String, f64)> = counts
        .iter()
        .map(|(outcome, number)| (label(outcome), *number as f64))
        .collect();
    gauge(
        "schism_cells",
        "Cells of the last suite run, by outcome.",
        &counts,
    );
    impact_gauges(night, record, &suite, gauge);
    out
}

fn impact_gauges(
    night: &Night,
    record: &Record,
    suite: &str,
    mut gauge: impl FnMut(&str, &str, &[(String, f64)]),
) {
    let mut faults = Vec::new();
    let mut busy = Vec::new();
    let mut marked = Vec::new();
    for cell in night.runs.iter().map(|run| &run.result.cell) {
        for it in cell_impact::of_cell(night, cell) {
            let labels = format!(
                "{suite},cell=\"{}\",fault=\"{}\"",
                escape(cell),
                escape(&it.fault)
            );
            let marks = record
                .marked()
                .filter(|mark| mark.cell == *cell && mark.fault == it.fault);
            marked.push((labels.clone(), marks.count() as f64));
            busy.push((labels.clone(), it.busy_samples() as f64));
            faults.push((labels, it));
        }
    }
    for figure in Figure::ALL {
        let unit = if figure.is_time() { 1e3 } else { 1.0 };
        let spreads = faults
            .iter()
            .filter_map(|(labels, it)| Some((labels, it.spread(figure)?)));
        let samples = spreads.flat_map(|(labels, it)| {
            let stats = [
                ("min", it.min as f64),
                ("median", it.median),
                ("max", it.max as f64),
            ];
            stats.map(|(stat, value)| (format!("{labels},stat=\"{stat}\""), value / unit))
        });
        let field = serde_json::json!(figure);
        let name = field
            .as_str()
            .unwrap_or_default()
            .replace("_ms", "_seconds");
        let help = format!(
            "Impact of a fault in the last suite run: {}.",
            figure.title()
        );
        gauge(
            &format!("schism_impact_{name}"),
            &help,
            &Vec::from_iter(samples),
        );
    }
    gauge(
        "schism_impact_busy_samples",
        "Occurrences of a fault that were measured on a busy host.",
        &busy,
    );
    gauge(
        "schism_impact_regressions",
        "Figures of a fault that are marked as regressions.",
        &marked,
    );
}

fn escape(text: &str) -> String {
    let text = text.replace('\\', "\\\\");
    text.replace('"', "\\\"").replace('\n', "\\n")
}
