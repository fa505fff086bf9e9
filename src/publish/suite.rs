//! How a report of suite runs must agree with its runs.

pub mod compose;

use std::collections::BTreeSet;
use std::path::Path;

use report::published::{
    self, ABOUT, About, EVIDENCE, MANIFEST, Manifest, PAGES, PublishedRun, RUNS,
};
use report::result::RunResult;

use super::evidence::Evidence;
use super::recheck::{Rechecked, mismatch, unconfirmed};
use super::verifier::{Verifiable, Verifier};
use crate::base::error::Failure;
use crate::base::output;

struct SuiteReport {
    about: About,
    /// Whether this version of schism made it.
    is_current: bool,
    /// The ids of all runs that the manifest lists, the pages cite, or the report stores.
    ids: Vec<String>,
}

pub(super) async fn verify(dir: &Path, verifier: &mut Verifier) -> Result<(), Failure> {
    let sums = verifier.check_sums(dir);
    sums.map_err(|why| Failure::usage(why.context("not a published report")))?;
    let about = compose::read_toml(&dir.join(ABOUT))
        .map_err(|why| verifier.report(ABOUT, mismatch(why.error)))
        .unwrap_or_default();
    let manifest = Manifest::read(dir)
        .map_err(|why| verifier.report(MANIFEST, mismatch(why)))
        .unwrap_or_default();
    let evidence = Evidence::open(dir, manifest.as_ref().is_some_and(Manifest::is_archived));
    let Ok(evidence) = evidence.map_err(|why| verifier.report(EVIDENCE, unconfirmed(why))) else {
        return Ok(());
    };
    let is_current = manifest.as_ref().is_some_and(Manifest::is_current);
    let mut ids = manifest.map(|it| it.runs).unwrap_or_default();
    for name in PAGES {
        ids.extend(published::cited_runs(&evidence.page(name)));
    }
    let stored = published::kept(evidence.root()).into_iter();
    ids.extend(stored.filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned())));
    let mut seen = BTreeSet::new();
    ids.retain(|id| seen.insert(id.clone()));
    let report = SuiteReport {
        about,
        is_current,
        ids,
    };
    verifier.check(&report, &evidence).await;
    Ok(())
}

impl Verifiable for SuiteReport {
    const IS_ARCHIVED: bool = true;

    fn runs(&self) -> Vec<String> {
        self.ids.iter().map(|id| format!("{RUNS}/{id}")).collect()
    }

    fn may_omit(&self, _: &str, _: &RunResult) -> bool {
        false
    }

    fn comparison(&self, _: &Path) -> impl FnMut(usize, &Rechecked) -> Result<(), Failure> {
        |index, run| {
            let id = &self.ids[index];
            let why =
                result_differences(run.stored.clone(), &run.now.run, self.is_current).join("; ");
            if why.is_empty() {
                return Ok(());
            }
            if self.is_current || !self.about.voided.contains_key(id) {
                return Err(mismatch(why));
            }
            let cell = &run.stored.cell;
            output::warning(format_args!("{cell} ({id}), which is voided: {why}"));
            Ok(())
        }
    }

    /// Publishing rewrote the results and plans. The results are the report's record, which
    /// [`Self::comparison`] compares in full, and the report's own digests cover the plans.
    fn check_result(&self, _: &Rechecked) -> Result<(), Failure> {
        Ok(())
    }

    fn check_pages(&self, evidence: &Evidence, runs: Vec<PublishedRun>, verifier: &mut Verifier) {
        if let Ok(Some(manifest)) = Manifest::read(&evidence.dir) {
            verifier.has_other_wording |= !self.is_current;
            for (page, why) in manifest.differences(&evidence.dir, self.about.clone(), runs) {
                verifier.report(page, mismatch(why));
            }
            return;
        }
        // Without a manifest, the pages cannot be rendered again.
        let is_violated = |kept: &PublishedRun| {
            kept.run.outcome == policy::Outcome::Violation
                && !self.about.voided.contains_key(&kept.run.id)
        };
        let has_violation = runs.iter().any(is_violated);
        for name in PAGES {
            let page = evidence.page(name);
            // Only releases that write a manifest link to plan files.
            if page.contains("/plan.toml") || evidence.dir.join(EVIDENCE).exists() {
                return verifier.report(MANIFEST, mismatch("it is missing"));
            }
            if has_violation && !page.contains("✗ violated") {
                verifier.report(
                    name,
                    mismatch("it shows no violation, but the histories do"),
                );
            }
        }
        output::eprintln(format_args!(
            "warning: this report has no {MANIFEST}, so the counts and wording of its pages were not compared with its histories; publish it again for that"
        ));
    }
}

/// The differences between a stored result and the recomputed one. Another version of schism may
/// count differently, and decide unasserted properties differently.
fn result_differences(mut stored: RunResult, now: &RunResult, is_current: bool) -> Vec<String> {
    stored
        .properties
        .retain(|property| is_current || property.asserted);
    let mut reasons = published::differences(&stored, &now.properties);
    if reasons.is_empty() && (now.outcome, now.as_expected) != (stored.outcome, stored.as_expected)
    {
        reasons.push(format!(
            "the run is recorded as {}, but rechecking gives {}",
            stored.outcome.word(),
            now.outcome.word()
        ));
    }
    let counts = |run: &RunResult| -> Vec<_> {
        let results = run.properties.iter().map(|property| &property.checked);
        results
            .chain([&run.coverage])
            .flat_map(|checked| checked.counts.clone())
            .collect()
    };
    if is_current
        && reasons.is_empty()
        && let Some((stated, right)) = counts(&stored)
            .into_iter()
            .zip(counts(now))
            .find(|(stated, right)| stated != right)
    {
        reasons.push(format!(
            "{} is recorded as {}, but rechecking gives {}",
            stated.name, stated.number, right.number
        ));
    }
    if is_current && stored.impact() != now.impact() {
        reasons.push("its recorded impact differs from the one that its history gives".to_owned());
    }
    reasons
}
