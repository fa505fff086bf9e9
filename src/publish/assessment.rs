//! How an assessment is verified and published. Its figures are measured again from the histories.

use std::collections::BTreeMap;
use std::future;
use std::path::Path;

use anyhow::anyhow;
use futures_util::{StreamExt, stream};
use records::result::RunResult;
use report::published::{PublishedRun, history_of};

use super::evidence::Evidence;
use super::publisher::{Copier, Publishable};
use super::recheck::{Rechecked, mismatch};
use super::verifier::{Verifiable, Verifier, recheck_runs};
use crate::runner::store;
use crate::strategies::assess::method::run_to_repeat;
use crate::strategies::assess::page::{linked_runs, published_pages};
use crate::strategies::assess::record::Assessment;
use crate::strategies::assess::sample::Sample;
use crate::strategies::pages::{About, write_pages};
use deployments::configuration::NoteKind;
use support::check::custom::Permission;
use support::error::Failure;

/// Whether the compressed history of a run has more bytes than this.
fn exceeds(run: &Path, bytes_max: u64) -> bool {
    let Some(Ok(text)) = history_of(run).map(|path| history::read_unpacked(&path)) else {
        return false;
    };
    // The first comparison saves the compression if there is no limit.
    text.len() as u64 > bytes_max && history::pack(&text).len() as u64 > bytes_max
}

/// The sample that this version takes from a run.
fn measure(all: &Assessment, recorded: &Sample, run: &Rechecked) -> Result<Sample, Failure> {
    let system = run.system()?;
    // The runs that find a margin belong to no event.
    let writes = all
        .event(&run.stored.cell)
        .map(|result| result.event.writes);
    let mut now = Sample::of(
        &recorded.dir,
        &run.now.run,
        run.history.as_deref().ok(),
        &system,
        writes.unwrap_or_default(),
    );
    // The run may be older than the report, and word its verdict differently.
    now.sentence.clone_from(&run.stored.sentence);
    // The history has none of these.
    (now.has_second_target, now.aim) = (recorded.has_second_target, recorded.aim);
    now.logged.clone_from(&recorded.logged);
    (now.observed.early_lines).clone_from(&recorded.observed.early_lines);
    Ok(now)
}

impl Verifiable for Assessment {
    const IS_ARCHIVED: bool = true;

    fn runs(&self) -> Vec<String> {
        self.samples().map(|it| it.dir.clone()).collect()
    }

    fn leaves_out(&self, run: &str) -> bool {
        self.left_out_runs.contains(run)
    }

    fn may_omit(&self, _: &str, _: &RunResult) -> bool {
        self.unfinished.is_some()
    }

    fn comparison(&self, _: &Path) -> impl FnMut(usize, &Rechecked) -> Result<(), Failure> {
        let samples = Vec::from_iter(self.samples());
        move |index, run| {
            let recorded = samples[index];
            let now = measure(self, recorded, run)?;
            let event = self.events.iter().find(|it| it.runs.contains(recorded));
            if now == *recorded && event.is_none_or(|it| it.event.id == run.stored.cell) {
                Ok(())
            } else {
                Err(mismatch(
                    "its event, verdict or figures differ from the record",
                ))
            }
        }
    }

    fn check_pages(&self, evidence: &Evidence, _: Vec<PublishedRun>, verifier: &mut Verifier) {
        let about = verifier.read_about(&evidence.dir);
        verifier.compare_pages(&evidence.dir, published_pages(self, &about));
    }
}

impl Publishable for Assessment {
    const TAKES_ABOUT: bool = true;

    /// Such an assessment cannot be cleaned: its runs need the copy, and without the original files
    /// nothing tells which of its values the servers logged.
    fn check_harmless(&self) -> Result<(), Failure> {
        // Only a copy of the user's files has notes.
        if self.withholds_values || self.notes.is_empty() {
            return Ok(());
        }
        Err(Failure::usage(anyhow!(
            "schism 0.5.0 stored text of your files in this assessment, which may include passwords: run `schism assess {}` again, and publish the new assessment",
            self.options.join(" ")
        )))
    }

    fn has_new_findings(&self) -> bool {
        self.events.iter().any(|it| self.may_show_bug_of_server(it))
    }

    /// Only a copy of the user's files has such notes.
    fn has_generated_system(&self) -> bool {
        self.application.is_none()
            && self
                .notes
                .iter()
                .any(|note| note.kind == NoteKind::Replaced)
    }

    /// A run that cannot be measured keeps its sample, and the verification reports it.
    async fn measure_again(&mut self, root: &Path, permission: Permission) {
        let names = self.runs();
        let rechecks = recheck_runs(root, &names, permission).zip(stream::iter(self.samples()));
        let measured = rechecks.map(|(run, recorded)| {
            let now = measure(self, recorded, &run.ok()??).ok()?;
            Some((now.dir.clone(), now))
        });
        let mut measured: BTreeMap<_, _> = measured.filter_map(future::ready).collect().await;
        for sample in self.samples_mut() {
            if let Some(now) = measured.remove(&sample.dir) {
                *sample = now;
            }
        }
    }

    fn remove_unmatched_lines(&mut self) {
        Assessment::remove_unmatched_lines(self);
    }

    /// The evidence of a risk always stays, and so does the run that readers are told to repeat.
    fn leave_out_large_runs(&mut self, root: &Path, bytes_max: u64) {
        let mut kept = linked_runs(self);
        kept.extend(run_to_repeat(self).map(|run| &run.dir));
        let mut large = self.runs();
        large.retain(|run| !kept.contains(&run) && exceeds(&root.join(run), bytes_max));
        self.left_out_runs.extend(large);
    }

    fn link_to_overview(&mut self, has_overview: bool) {
        self.has_overview = has_overview;
    }

    fn write_record(&mut self, dir: &Path) -> anyhow::Result<Option<String>> {
        self.is_published = true;
        store::save(dir, self).map(|()| None)
    }

    fn copy_runs(&self, copier: &mut Copier<'_>) -> anyhow::Result<()> {
        // A report that is published again may already lack some.
        let mut runs = self.runs();
        runs.retain(|run| !self.leaves_out(run) || copier.from.join(run).exists());
        copier.copy_whole_runs(&runs, &linked_runs(self))
    }

    fn write_pages(&self, evidence: &Evidence) -> anyhow::Result<()> {
        let about = About::read(&evidence.dir)?;
        Ok(write_pages(&evidence.dir, published_pages(self, &about))?)
    }
}
