//! Renders a suite run as `metrics.prom`, in the Prometheus text format, for the textfile collector
//! of `node_exporter` or a push gateway. Alert on the last finish time: a suite run that never
//! starts produces no metrics.

use std::fmt::{Display, Write};

use super::Night;
use crate::result::Exit;

/// Renders the metrics. `exit` is the suite run's exit code.
pub fn render(night: &Night, exit: Exit) -> String {
    let mut out = String::new();
    let suite = format!("suite=\"{}\"", escape(&night.planned.suite));
    let mut gauge = |name: &str, help: &str, samples: &[(String, &dyn Display)]| {
        // Writing to a `String` cannot fail.
        let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, value) in samples {
            let _ = writeln!(out, "{name}{{{labels}}} {value}");
        }
    };
    gauge(
        "schism_last_finished_timestamp_seconds",
        "Unix time at which the last suite run finished.",
        &[(suite.clone(), &night.finished().timestamp())],
    );
    gauge(
        "schism_exit_code",
        "Exit code of the last suite run: 0 passed, 1 violation, 3 inconclusive, 4 harness failed.",
        &[(suite.clone(), &(exit as u8))],
    );
    gauge(
        "schism_duration_seconds",
        "Duration of the last suite run.",
        &[(suite.clone(), &(night.duration_ms() as f64 / 1e3))],
    );
    let counts = night.counts();
    let label = |outcome| format!("{suite},outcome=\"{outcome}\"");
    let counts: Vec<(String, &dyn Display)> = counts
        .iter()
        .map(|(outcome, number)| (label(outcome), number as &dyn Display))
        .collect();
    gauge(
        "schism_cells",
        "Cells of the last suite run, by outcome.",
        &counts,
    );
    out
}

fn escape(text: &str) -> String {
    let text = text.replace('\\', "\\\\");
    text.replace('"', "\\\"").replace('\n', "\\n")
}
