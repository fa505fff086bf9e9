//! How a search is verified and published. It rests on the runs that it has kept.

use std::path::Path;

use records::night::folders;
use records::result::RunResult;
use report::published::{PublishedRun, RUNS};

use super::evidence::Evidence;
use super::publisher::{Copier, Publishable};
use super::recheck::{Rechecked, mismatch, unconfirmed};
use super::verifier::{Verifiable, Verifier};
use crate::runner::store;
use crate::strategies::explore::guarantees::Status;
use crate::strategies::explore::observation::summarize;
use crate::strategies::explore::publish;
use crate::strategies::explore::record::{Search, Trial};
use crate::strategies::explore::store::{RunLog, SEARCH};
use support::error::Failure;
use support::sharing::runs;

fn kept(search: &Search) -> impl Iterator<Item = &Trial> {
    let all = search.trials.iter();
    all.filter(|it| it.run.is_some() && (it.has_verdict() || !it.held.is_empty()))
}

impl Verifiable for Search {
    const IS_ARCHIVED: bool = false;

    fn runs(&self) -> Vec<String> {
        kept(self).filter_map(|it| it.run.clone()).collect()
    }

    /// The runs with other names are the follow-ups of findings.
    fn may_omit(&self, run: &str, result: &RunResult) -> bool {
        !run.starts_with("runs/trial-")
            || result.violated().next().is_none()
            || self
                .trials
                .iter()
                .any(|it| it.run.as_deref() == Some(run) && it.outcome == result.outcome)
    }

    fn comparison(&self, _: &Path) -> impl FnMut(usize, &Rechecked) -> Result<(), Failure> {
        let kept = Vec::from_iter(kept(self));
        move |index, run| compare(self, kept[index], run)
    }

    fn check_pages(&self, evidence: &Evidence, _: Vec<PublishedRun>, verifier: &mut Verifier) {
        for (scenario, guarantee) in self.table_entries() {
            if let (status, None) = self.entry(scenario, guarantee)
                && status != Status::NotReached
            {
                let why = format!(
                    "no run shows {guarantee} as {} in {scenario}",
                    status.word()
                );
                verifier.report(SEARCH, mismatch(why));
            }
        }
        let indented = self
            .table_as_text()
            .lines()
            .map(|it| format!("    {it}\n"))
            .collect();
        let pages = [
            ("index.html", self.table_as_html().into_string()),
            ("summary.md", indented),
        ];
        for (name, table) in pages {
            if !evidence.page(name).contains(&table) {
                verifier.report(name, mismatch("its table differs from the runs"));
            }
        }
    }
}

fn compare(search: &Search, trial: &Trial, run: &Rechecked) -> Result<(), Failure> {
    let history = run
        .history
        .as_deref()
        .map_err(|it| unconfirmed(&it.error))?;
    let now = summarize(&run.now.run, Some(history), &run.dir);
    if now.violations.is_empty() != trial.violations.is_empty()
        || now.has_verdict() != trial.has_verdict()
    {
        let before = trial.outcome.word();
        let after = now.outcome.word();
        return Err(mismatch(format!(
            "it is recorded as {before}, but rechecking gives {after}"
        )));
    }
    // A later release may give a recomputed violation another fingerprint.
    for violation in summarize(&run.stored, None, &run.dir).violations {
        let fingerprint = violation.anomaly.fingerprint;
        let mut recorded = trial.violations.iter();
        if !recorded.any(|it| it.anomaly.fingerprint == fingerprint) {
            return Err(mismatch(format!("the record omits {fingerprint}")));
        }
    }
    let mut entries = search.table_entries();
    match entries.find(|&(a, b)| now.status(a, b) != trial.status(a, b)) {
        Some((scenario, guarantee)) => Err(mismatch(format!(
            "{guarantee} in {scenario} is recorded as {}, but rechecking gives {}",
            trial.status(scenario, guarantee).word(),
            now.status(scenario, guarantee).word()
        ))),
        None => Ok(()),
    }
}

impl Publishable for Search {
    fn check_publishable(&self) -> Result<(), Failure> {
        let why = "the search has kept no run that could confirm it: search with `--scenario`";
        kept(self).next().map(drop).ok_or_else(|| unconfirmed(why))
    }

    fn has_new_findings(&self) -> bool {
        self.new_findings().next().is_some()
    }

    fn write_record(&mut self, dir: &Path) -> anyhow::Result<Option<String>> {
        let system_dir = self.system_dir.take();
        RunLog::write(dir, self)?;
        store::save(dir, self)?;
        Ok(system_dir)
    }

    fn copy_runs(&self, copier: &mut Copier<'_>) -> anyhow::Result<()> {
        for name in folders(&copier.from.join(RUNS)) {
            let from = copier.from.join(RUNS).join(&name);
            let to = copier.to.join(RUNS).join(&name);
            if !from.is_symlink() {
                runs::copy(&from, &to, copier.filter, copier.changes)?;
            }
        }
        Ok(())
    }

    fn write_pages(&self, evidence: &Evidence) -> anyhow::Result<()> {
        publish::write_pages(&evidence.dir, self);
        Ok(())
    }
}
