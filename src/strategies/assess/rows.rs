//! The summary of an assessment, with a row for each event, and the merge of its shards.

use std::path::{Path, PathBuf};

use records::night::SuitePlan;
use records::result::{Exit, Outcome};
use records::results::short_id;
use report::regressions;

use super::record::{Assessment, EventResult};
use super::risks::{RUNS, Status, fingerprint};
use super::{page, terminal, wording};
use crate::runner::shards::Shards;
use crate::runner::store::{self, copy_tree};
use crate::strategies::rows::{Row, Summarized};
use support::error::Failure;

impl Assessment {
    fn row<'a>(&'a self, result: &'a EventResult) -> Option<Row<'a>> {
        let outcome = match self.status(result) {
            Status::NotTried => return None,
            Status::Met => Outcome::Passed,
            Status::Undecided => Outcome::Inconclusive,
            _ if self.unexplained_start().is_some() && result.event.faults.is_empty() => {
                Outcome::Inconclusive
            }
            _ if self.has_new_risk(result) => Outcome::Violation,
            _ => Outcome::KnownViolation,
        };
        let risks = self.risks(result);
        let texts = wording::columns(self)
            .into_iter()
            .zip(wording::row(self, result))
            .chain([("risk", wording::describe_risks(self, &risks))]);
        let texts = texts
            .filter(|(_, text)| !text.is_empty())
            .map(|(title, text)| format!("{title}: {text}"))
            .chain(wording::details(self, result));
        let run = wording::evidence(self, result);
        Some(Row {
            name: result.event.id.clone(),
            workload: "",
            outcome,
            sentence: Vec::from_iter(texts).join("; "),
            fingerprints: risks
                .iter()
                .map(|&it| fingerprint(&result.event, it))
                .collect(),
            run: run.map(|it| it.dir.as_str()),
            impact: result
                .runs
                .iter()
                .filter_map(|it| it.impact.clone())
                .collect(),
        })
    }
}

impl Summarized for Assessment {
    fn verdict(&self) -> (Exit, String) {
        (self.exit(), wording::totals(self) + ".")
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn rows(&self) -> Vec<Row<'_>> {
        self.events.iter().filter_map(|it| self.row(it)).collect()
    }

    /// Shards cannot repeat an event that seems to have regressed, as a whole assessment does.
    fn describe_series(&self, plan: &mut SuitePlan) {
        plan.cluster.clone_from(&self.cluster);
        plan.runs_for_regression = self.is_merged.then_some(RUNS);
    }

    fn merge(
        dirs: &[PathBuf],
        results: &Path,
        run_id: Option<&str>,
    ) -> Result<(PathBuf, Self), Failure> {
        let Shards::<Assessment> { found, missing } = Shards::read(dirs, run_id)?;
        let mut merged = Assessment {
            id: short_id(),
            spent_ms: found.iter().map(|(_, shard)| shard.spent_ms).sum(),
            unfinished: (!missing.is_empty()).then(|| missing.join("; ")),
            shard: None,
            is_merged: true,
            withholds_values: found.iter().all(|(_, shard)| shard.withholds_values),
            margins: Vec::new(),
            change_sets: Vec::new(),
            ..found[0].1.clone()
        };
        for result in &mut merged.events {
            *result = EventResult {
                event: result.event.clone(),
                ..EventResult::default()
            };
        }
        let dir = store::create(results, &merged)?;
        for (number, (from, mut shard)) in (1..).zip(found) {
            if regressions::Record::is_failing_enabled(&from) {
                regressions::Record::enable_failing(&dir)?;
            }
            let of_events = shard.events.iter_mut().flat_map(|it| {
                it.runs
                    .iter_mut()
                    .chain(it.changes.iter_mut().flatten().flat_map(|it| &mut it.runs))
            });
            for run in of_events.chain(
                shard
                    .margins
                    .iter_mut()
                    .flat_map(|it| &mut it.runs)
                    .map(|(_, run)| run),
            ) {
                let source = from.join(&run.dir);
                run.dir += &format!("-{number}");
                copy_tree(&source, &dir.join(&run.dir))?;
            }
            merged.known.retain(|it| shard.known.contains(it));
            shard.notes.retain(|note| !merged.notes.contains(note));
            merged.notes.append(&mut shard.notes);
            merged.margins.extend(shard.margins);
            merged.change_sets.extend(shard.change_sets);
            for (all, own) in merged
                .events
                .iter_mut()
                .zip(shard.events)
                .filter(|(_, of_shard)| !of_shard.is_elsewhere)
            {
                all.obstacle = own.obstacle;
                all.event.aims = own.event.aims;
                all.runs.extend(own.runs);
                if let Some(changes) = own.changes {
                    all.changes.get_or_insert_default().extend(changes);
                }
            }
        }
        store::save(&dir, &merged)?;
        page::write_reports(&dir, &merged);
        terminal::print(&dir, &merged);
        Ok((dir, merged))
    }
}
