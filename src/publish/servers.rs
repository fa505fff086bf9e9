//! How a sweep of servers is verified and published. What each run showed is derived again from its files.

use std::path::Path;

use records::result::RunResult;
use report::published::PublishedRun;

use super::evidence::Evidence;
use super::publisher::{Copier, Publishable};
use super::recheck::{Rechecked, mismatch};
use super::verifier::{Verifiable, Verifier};
use crate::definitions::suite::table_of_plan;
use crate::runner::store;
use crate::strategies::pages::write_pages;
use crate::strategies::servers::measure::Stored;
use crate::strategies::servers::page::pages;
use crate::strategies::servers::record::{SERVERS, ServerSweep};
use support::error::Failure;

impl Verifiable for ServerSweep {
    const IS_ARCHIVED: bool = true;

    fn runs(&self) -> Vec<String> {
        self.activities
            .iter()
            .flat_map(|it| it.finished())
            .map(|it| it.0.dir.clone())
            .collect()
    }

    fn may_omit(&self, _: &str, _: &RunResult) -> bool {
        self.unfinished.is_some()
    }

    fn comparison(&self, _: &Path) -> impl FnMut(usize, &Rechecked) -> Result<(), Failure> {
        let runs = Vec::from_iter(
            self.activities
                .iter()
                .flat_map(|activity| activity.finished().map(move |it| (activity, it))),
        );
        move |index, run| {
            let (activity, (batch, recorded)) = runs[index];
            let stored = Stored {
                dir: &run.dir,
                result: &run.now.run,
                history: run.history.as_deref().ok(),
            };
            let mut now = stored.measure(activity, &batch.points, &*run.system()?);
            // The run may be older than the report, and word its verdict differently.
            now.sentence.clone_from(&run.stored.sentence);
            let plan = table_of_plan(&run.stored.plan)?;
            let has_points = batch.points.iter().enumerate().all(|(at, &point)| {
                let Some(planned) = plan.get("faults").and_then(|faults| faults.get(at)) else {
                    return false;
                };
                let text = |key: &str| planned.get(key).and_then(toml::Value::as_str);
                let expected = activity.fault_of(Some(&activity.points()[point]));
                text("fault") == Some(&expected.fault)
                    && text("target") == expected.target.as_deref()
                    && planned.get("on") == expected.on.as_ref()
            });
            let has_workload = batch.points.iter().all(|&point| {
                let expected = activity.workload_of(&[point]);
                expected.is_none_or(|name| name == run.stored.workload)
            });
            if now == *recorded
                && has_points
                && has_workload
                && activity.id.starts_with(&run.stored.cell)
            {
                Ok(())
            } else {
                Err(mismatch(
                    "its points, verdict or figures differ from the record",
                ))
            }
        }
    }

    fn check_pages(&self, evidence: &Evidence, _: Vec<PublishedRun>, verifier: &mut Verifier) {
        for activity in &self.activities {
            if [true, false]
                .iter()
                .all(|&may_cut_power| activity.derive_points(may_cut_power) != activity.points)
            {
                verifier.report(
                    SERVERS,
                    mismatch(format!(
                        "the points of {} do not follow from its runs",
                        activity.id
                    )),
                );
            }
        }
        verifier.compare_pages(&evidence.dir, pages(self));
    }
}

impl Publishable for ServerSweep {
    fn has_new_findings(&self) -> bool {
        self.has_new_finding()
    }

    fn write_record(&mut self, dir: &Path) -> anyhow::Result<Option<String>> {
        self.is_published = true;
        store::save(dir, self).map(|()| None)
    }

    fn copy_runs(&self, copier: &mut Copier<'_>) -> anyhow::Result<()> {
        copier.copy_whole_runs(
            &self.runs(),
            &Vec::from_iter(self.findings().iter().map(|it| &it.runs[0].1.dir)),
        )
    }

    fn write_pages(&self, evidence: &Evidence) -> anyhow::Result<()> {
        Ok(write_pages(&evidence.dir, pages(self))?)
    }
}
