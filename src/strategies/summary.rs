//! Writes the summary pages and machine-readable files of a suite run. A failure to write one is a
//! warning and does not change the exit code.

use std::path::Path;

use report::night::{Night, github, identity, json, junit, prometheus};
use report::regressions::{ImpactTrends, Record};
use report::result::{Exit, RunResult};
use report::results::{Error, LATEST, link_latest, write_whole};
use report::trends::{NIGHTS_SHOWN, Trends};

use crate::base::output;
use crate::run::events::{CellEvent, Event, Reporter};

/// The reporter that writes the summary files when a suite ends.
pub struct Summary;

impl Reporter for Summary {
    fn on_event(&mut self, event: &Event) {
        if let Event::SuiteEnded(ended) = event
            && let Some(night) = Night::read(&ended.dir)
        {
            write(&ended.dir, &night, &ended.impact, ended.exit);
        }
    }
}

/// Writes the summary files of a suite run into its directory, and updates `latest`.
pub fn write(dir: &Path, night: &Night, impact: &ImpactTrends, exit: Exit) {
    if let Err(error) = impact.store_latest() {
        output::eprintln(format_args!("warning: {error}"));
    }
    let record = impact.latest();
    let put = |name: &str, content: Result<String, Error>| {
        let written = content.and_then(|text| write_whole(&dir.join(name), text.as_bytes()));
        if let Err(error) = written {
            output::eprintln(format_args!("warning: {name}: {error}"));
        }
    };
    put("summary.json", json::render_compared(night, exit, &record));
    put("junit.xml", junit::render_compared(night, &record));
    put(
        "metrics.prom",
        Ok(prometheus::render_compared(night, exit, &record)),
    );
    put(
        "summary.md",
        Ok(report::index::markdown_compared(night, exit, &record)),
    );
    let trends = Trends::read(dir.parent().unwrap_or(dir), NIGHTS_SHOWN);
    put(
        "index.html",
        Ok(report::index::render_compared(
            night, exit, &trends, impact, None,
        )),
    );
    if identity::supersedes(dir, &dir.with_file_name(LATEST))
        && let Err(error) = link_latest(dir)
    {
        output::eprintln(format_args!("warning: {error}"));
    }
}

/// The reporter that emits a GitHub Actions error for each failing cell, as soon as it fails.
pub struct GithubErrors;

impl GithubErrors {
    /// The reporter, if this process runs in GitHub Actions.
    pub fn if_in_github_actions() -> Option<GithubErrors> {
        std::env::var_os("GITHUB_ACTIONS").map(|_| GithubErrors)
    }

    /// Emits an error for a run that did not pass, and a warning for a pass with a caveat.
    pub fn report_run(&self, run: &RunResult) {
        if let Some(annotation) = github::annotation(run) {
            output::print_unescaped(&annotation);
        }
    }

    /// Emits an error for each regression that fails the suite run.
    pub fn report_regressions(&self, record: &Record) {
        for finding in record.failures() {
            output::print_unescaped(&github::error(&finding.first.cell, &finding.to_string()));
        }
    }

    /// Emits an error for each cell without a result.
    pub fn report_absent_cells(&self, night: &Night) {
        for cell in night.absent() {
            output::print_unescaped(&github::error(cell, &night.why_absent(cell)));
        }
    }
}

impl Reporter for GithubErrors {
    fn on_event(&mut self, event: &Event) {
        match event {
            Event::Cell { id, what } => match what {
                // The cell will be rerun.
                CellEvent::Finished(run) if run.missed_its_violation() => {}
                CellEvent::Finished(run) => self.report_run(run),
                CellEvent::NoResult(why) => output::print_unescaped(&github::error(id, why)),
                _ => {}
            },
            Event::SuiteEnded(ended) => {
                let runs = ended.night.runs.iter().map(|run| &run.result);
                runs.filter(|run| run.missed_its_violation())
                    .for_each(|run| self.report_run(run));
                self.report_absent_cells(&ended.night);
                self.report_regressions(&ended.impact.latest());
            }
            _ => {}
        }
    }
}
