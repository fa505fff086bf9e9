//! Writes the files and annotations of a summary, for every strategy. A failure to write one is a
//! warning and does not change the exit code.

use std::path::Path;

use records::night::{Night, identity};
use records::result::{Exit, Outcome, RunResult};
use records::results::{Error, LATEST, link_latest, write_whole};
use report::night::{github, json, junit, prometheus};
use report::regressions::{ImpactTrends, Record};
use report::trends::{NIGHTS_SHOWN, Trends};

use super::kinds;
use super::rows::{Summarized, summarize};
use crate::run::events::{CellEvent, Event, Reporter};
use crate::runner::store::{self, Head};
use support::output;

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
    impact.store_latest().unwrap_or_else(output::warning);
    let record = impact.latest();
    write_for_programs(dir, night, &record, exit);
    let text = report::index::markdown(night, exit, &record);
    put(dir, "summary.md", Ok(text));
    let trends = Trends::read(dir.parent().unwrap_or(dir), NIGHTS_SHOWN);
    let page = report::index::render(night, exit, &trends, impact, None);
    put(dir, "index.html", Ok(page));
    if identity::supersedes(dir, &dir.with_file_name(LATEST)) {
        link_latest(dir).unwrap_or_else(output::warning);
    }
}

/// Like [`write()`] for a search or a sweep, which writes its own pages and may still be running.
pub fn update<R: Summarized>(dir: &Path, record: &R) {
    let exit = record.verdict().0;
    write_for_programs(dir, &summarize(dir, record, exit), &Record::default(), exit);
    // Neither a shard nor the merge of old shards may hide a whole result from monitoring.
    let new = record.head();
    let is_whole = |it: &Head| it.shard.is_none_or(|shard| shard.count() == 1);
    let stays = |old: Head| {
        is_whole(&old) && (!is_whole(&new) || new.is_merged && new.started < old.started)
    };
    if !store::read_own_file::<R>(&dir.with_file_name(LATEST)).is_ok_and(|it| stays(it.head())) {
        link_latest(dir).unwrap_or_else(output::warning);
    }
}

/// Compares the impact in the rows of a record with that in the earlier records beside it.
pub fn impact_trends<R: Summarized>(dir: &Path, record: &R) -> ImpactTrends {
    let night = summarize(dir, record, record.verdict().0);
    ImpactTrends::until_with(dir, &night, kinds::read_any)
}

/// Writes the summary with the command's exit code, which a signal or a failure may have changed, and
/// annotates the verdict and the violations. Returns that code, unless a regression makes it worse.
pub fn conclude<R: Summarized>(dir: &Path, record: &R, exit: Exit) -> Exit {
    let night = summarize(dir, record, exit);
    let impact = impact_trends(dir, record);
    impact.store_latest().unwrap_or_else(output::warning);
    let regressions = impact.latest();
    let exit = regressions.worsen(exit);
    write_for_programs(dir, &night, &regressions, exit);
    if let Some(github) = GithubErrors::if_in_github_actions() {
        for (at, row) in night.runs.iter().enumerate() {
            if at == 0 || row.result.outcome == Outcome::Violation {
                github.report_run(&row.result);
            }
        }
        github.report_end(&night, &regressions);
    }
    exit
}

fn write_for_programs(dir: &Path, night: &Night, record: &Record, exit: Exit) {
    let json = json::render(night, exit, record);
    put(dir, "summary.json", json);
    put(dir, "junit.xml", junit::render(night, record));
    let metrics = prometheus::render(night, exit, record);
    put(dir, "metrics.prom", Ok(metrics));
}

fn put(dir: &Path, name: &str, content: Result<String, Error>) {
    let written = content.and_then(|text| write_whole(&dir.join(name), text.as_bytes()));
    written.unwrap_or_else(|error| output::warning(format_args!("{name}: {error}")));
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

    /// Emits an error for each cell without a result, and each regression that fails the suite run.
    pub fn report_end(&self, night: &Night, record: &Record) {
        for cell in night.absent() {
            output::print_unescaped(&github::error(cell, &night.why_absent(cell)));
        }
        for finding in record.failures() {
            output::print_unescaped(&github::error(&finding.first.cell, &finding.to_string()));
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
                self.report_end(&ended.night, &ended.impact.latest());
            }
            _ => {}
        }
    }
}
