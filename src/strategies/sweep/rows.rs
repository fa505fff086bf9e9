//! The summary of a sweep: a row for each cell, except those whose message never came.

use std::path::{Path, PathBuf};

use records::result::{Exit, Outcome};

use super::record::{Aim, Case, Status, Sweep};
use super::status::known_entry;
use super::text;
use crate::strategies::rows::{Row, Summarized};
use support::error::Failure;
use support::output;

impl Summarized for Sweep {
    const MAY_ACCOMPANY: bool = true;

    fn verdict(&self) -> (Exit, String) {
        let totals = text::wording::totals(self);
        match self.exit() {
            exit @ (Exit::Passed | Exit::Violation) => (exit, totals),
            exit => (
                exit,
                format!("{totals} No verdict: {}.", self.gaps().join("; ")),
            ),
        }
    }

    fn rows(&self) -> Vec<Row<'_>> {
        self.cases.iter().filter_map(|it| self.row(it)).collect()
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn merge(
        dirs: &[PathBuf],
        results: &Path,
        run_id: Option<&str>,
    ) -> Result<(PathBuf, Self), Failure> {
        let (dir, merged) = super::merge::merge(dirs, results, run_id)?;
        output::line(text::for_terminal(&merged, &dir));
        Ok((dir, merged))
    }
}

impl Sweep {
    fn row<'a>(&self, cell: &'a Case) -> Option<Row<'a>> {
        let is_new = |status: &Status| {
            status
                .undocumented()
                .is_some_and(|it| known_entry(&self.known, &it.fingerprint).is_none())
        };
        let run = cell
            .own_runs()
            .find(|it| is_new(&it.status))
            .or(cell.entry());
        let (outcome, sentence) = match run.map(|it| &it.status) {
            None => (Outcome::Inconclusive, "It has not run."),
            Some(Status::NotReached) => return None,
            Some(Status::Undecided(why)) => (Outcome::Inconclusive, &**why),
            Some(new @ Status::Violated(it)) if is_new(new) => (Outcome::Violation, &*it.summary),
            Some(Status::Violated(it)) => (Outcome::KnownViolation, &*it.summary),
            Some(pass @ (Status::Passed | Status::LeaseLimit)) => (Outcome::Passed, pass.label()),
        };
        let aim = cell.aim.as_ref().map_or("quiet".to_owned(), |aim| {
            let Aim { step, column } = aim;
            let direction = if step.is_request { "request" } else { "reply" };
            let message = format!("{} {direction} {}", step.command, step.nth);
            format!("{}/{}/{column}", step.step, message.trim_start())
        });
        let name = format!("{}/{}/{aim}", cell.variant, cell.script);
        let violated = cell
            .own_runs()
            .filter(|it| matches!(it.status, Status::Violated(_)));
        Some(Row {
            impact: Vec::new(),
            name: name.trim_start_matches('/').to_owned(),
            workload: workloads::CONVERSATION,
            outcome,
            sentence: sentence.to_owned(),
            fingerprints: violated
                .map(|it| it.status.label())
                .map(str::to_owned)
                .collect(),
            run: run.map(|it| &*it.dir),
        })
    }
}
