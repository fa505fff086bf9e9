//! Shows a search's progress on stderr: a status line that a terminal updates in place, and a line
//! for each finding.

use std::io::IsTerminal;
use std::path::Path;

use indicatif::{ProgressBar, ProgressStyle};
use report::{plural, printable};

use super::record::{Search, Stage, Trial};
use super::text::{describe_rate, format_minutes};
use crate::output;
use crate::progress::display_path;

/// Without a terminal, the status is printed this often.
const STATUS_EVERY_MS: u64 = 30_000;

pub(super) struct SearchProgress {
    bar: Option<ProgressBar>,
    within_ms: u64,
    printed_ms: u64,
    /// The number of the latest finding that was announced.
    announced: u64,
}

impl SearchProgress {
    pub fn start(search: &Search, dir: &Path, within_ns: u64) -> SearchProgress {
        let bar = std::io::stderr().is_terminal().then(|| {
            let style = ProgressStyle::with_template("{spinner} {wide_msg}");
            let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
            ProgressBar::new_spinner().with_style(style)
        });
        let progress = SearchProgress {
            bar,
            within_ms: within_ns / 1_000_000,
            printed_ms: search.spent_ms,
            announced: search.findings_opened,
        };
        progress.print(&format!(
            "{} {} for {}, results in {}",
            if !search.trials.is_empty() {
                "resuming the search of"
            } else {
                "exploring"
            },
            search.settings.system,
            format_minutes(progress.within_ms.saturating_sub(search.spent_ms)),
            display_path(dir)
        ));
        progress.print(&format!("workloads: {}", search.workloads.join(", ")));
        match search.faults.join(", ") {
            none if none.is_empty() => progress.print("faults: none"),
            faults => progress.print(&format!("faults: {faults}")),
        }
        if !search.scenarios.is_empty() {
            progress.print(&format!("scenarios: {}", search.scenarios.join(", ")));
        }
        for why in &search.left_out {
            progress.print(&format!("left out: {why}"));
        }
        progress
    }

    pub fn show(&mut self, search: &Search, running: usize, minimizing: usize) {
        let status = || {
            let undecided = search.trials.iter().filter(|one| !one.has_verdict());
            format!(
                "{}/{} · {}, {} undecided · {} · {} running, {minimizing} minimizing",
                format_minutes(search.spent_ms),
                format_minutes(self.within_ms),
                plural(search.trials.len() as u64, "trial"),
                undecided.count(),
                plural(search.causes().len() as u64, "finding"),
                running - minimizing,
            )
        };
        match &self.bar {
            Some(bar) => {
                bar.set_message(status());
                bar.tick();
            }
            None if search.spent_ms >= self.printed_ms + STATUS_EVERY_MS => {
                self.print(&status());
                self.printed_ms += STATUS_EVERY_MS;
            }
            None => {}
        }
    }

    pub fn announce_trial(&self, trial: &Trial) {
        if output::is_verbose() {
            let all = trial.further_workloads.iter().chain(&trial.scenarios);
            let features = Vec::from_iter(all.chain(&trial.features).cloned()).join(", ");
            let (number, outcome) = (trial.number, trial.outcome.word());
            self.print(&format!(
                "trial {number} ({}; {features}): {outcome}. {}",
                trial.workload, trial.sentence
            ));
        }
    }

    pub fn announce_new_findings(&mut self, search: &Search) {
        for finding in search
            .causes()
            .iter()
            .filter(|it| it.number > self.announced)
        {
            self.print(&format!(
                "{}finding {} in trial {}: {}: {}",
                if finding.set_aside.is_some() {
                    "set aside: "
                } else if finding.known.is_some() {
                    "known "
                } else {
                    ""
                },
                finding.number,
                finding.origin,
                finding.anomaly.fingerprint,
                finding.evidence.summary
            ));
        }
        self.announced = search.findings_opened;
    }

    /// Announces that the follow-up of a finding reached a stage, and made it part of `into`.
    pub fn announce_follow_up(&self, search: &Search, number: u64, stage: Stage, into: u64) {
        let Some(finding) = search.findings.iter().find(|one| one.number == into) else {
            return;
        };
        let (size, rate) = (&finding.evidence.size, describe_rate(finding.evidence.rate));
        match stage {
            _ if into != number => self.print(&format!("finding {number} is finding {into}")),
            Stage::Found => {}
            Stage::NotReproduced => self.print(&format!("finding {number} did not reproduce")),
            Stage::Minimized | Stage::PartlyMinimized => {
                self.print(&format!("finding {number} minimized to {size}: {rate}"));
            }
        }
    }

    pub fn announce_stop(&self) {
        self.print("stopping: healing faults and writing the results so far");
    }

    pub fn announce_time_up(&self, running: usize) {
        if running > 0 {
            let trials = plural(running as u64, "running trial");
            self.print(&format!("time is up: waiting for {trials}"));
        }
    }

    fn print(&self, text: &str) {
        let print = || output::eprintln(printable(text));
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }
}

impl Drop for SearchProgress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
