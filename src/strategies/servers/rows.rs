//! The summary of a sweep of servers, with a row for each activity, and the merge of its shards.

use std::path::{Path, PathBuf};

use records::result::{Exit, Outcome};
use records::results::short_id;

use super::page;
use super::record::{Activity, ServerSweep};
use crate::runner::shards::Shards;
use crate::runner::store::{self, copy_tree};
use crate::strategies::rows::{Row, Summarized};
use support::error::Failure;

impl ServerSweep {
    pub(super) fn row<'a>(&'a self, activity: &'a Activity) -> Row<'a> {
        let mut findings = self.findings();
        findings.retain_mut(|finding| {
            finding.runs.retain(|(other, ..)| other.id == activity.id);
            !finding.runs.is_empty()
        });
        let worst = findings.iter().min_by_key(|it| it.excuse.is_some());
        Row {
            name: activity.id.clone(),
            workload: "",
            outcome: match worst {
                Some(it) if it.excuse.is_none() => Outcome::Violation,
                _ if activity.gap().is_some() => Outcome::Inconclusive,
                Some(_) => Outcome::KnownViolation,
                None => Outcome::Passed,
            },
            sentence: page::describe(activity),
            fingerprints: findings
                .iter()
                .map(|it| it.fingerprint.to_owned())
                .collect(),
            run: worst.map(|it| it.runs[0].1.dir.as_str()),
            impact: Vec::new(),
        }
    }
}

impl Summarized for ServerSweep {
    fn verdict(&self) -> (Exit, String) {
        (self.exit(), page::totals(self) + ".")
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn rows(&self) -> Vec<Row<'_>> {
        self.own().map(|it| self.row(it)).collect()
    }

    fn merge(
        dirs: &[PathBuf],
        results: &Path,
        run_id: Option<&str>,
    ) -> Result<(PathBuf, Self), Failure> {
        let Shards::<ServerSweep> { found, missing } = Shards::read(dirs, run_id)?;
        let mut merged = ServerSweep {
            id: short_id(),
            spent_ms: found.iter().map(|(_, shard)| shard.spent_ms).sum(),
            unfinished: (!missing.is_empty()).then(|| missing.join("; ")),
            schema: found
                .iter()
                .map(|(_, shard)| shard.schema)
                .fold(0, u32::max),
            shard: None,
            is_merged: true,
            ..found[0].1.clone()
        };
        for activity in &mut merged.activities {
            activity.is_elsewhere = false;
            activity.points = activity.fixed_points();
            activity.runs.clear();
        }
        let dir = store::create(results, &merged)?;
        for (number, (from, mut shard)) in (1..).zip(found) {
            merged.known.retain(|it| shard.known.contains(it));
            shard.note_single_workload();
            for phrase in &shard.left_out {
                merged.leave_out(phrase);
            }
            if merged.workloads.is_empty() {
                merged.workloads = shard.workloads;
            }
            for (index, mut own) in shard
                .activities
                .into_iter()
                .enumerate()
                .filter(|(_, activity)| !activity.is_elsewhere)
            {
                for run in &mut own.runs {
                    let source = from.join(&run.dir);
                    run.dir += &format!("-{number}");
                    copy_tree(&source, &dir.join(&run.dir))?;
                }
                match merged.activities.get_mut(index) {
                    Some(all) if all.runs.is_empty() => *all = own,
                    Some(all) if all.points == own.points => all.runs.extend(own.runs),
                    // A shard that ran twice may have recorded other calls.
                    _ => merged.activities.push(Activity {
                        id: format!("{}-{number}", own.id),
                        ..own
                    }),
                }
            }
        }
        store::save(&dir, &merged)?;
        page::write_reports(&dir, &merged);
        page::print(&dir, &merged);
        Ok((dir, merged))
    }
}
