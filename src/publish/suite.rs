//! How a report of suite runs must agree with its runs.

pub mod compose;

use std::collections::BTreeSet;
use std::path::Path;

use records::result::RunResult;
use report::published::{
    self, ABOUT, About, EVIDENCE, MANIFEST, Manifest, PAGES, PublishedRun, RUNS,
};

use super::evidence::Evidence;
use super::recheck::{Rechecked, mismatch, unconfirmed};
use super::verifier::{Verifiable, Verifier};
use support::error::Failure;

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
    // Every report with an archive has a manifest.
    if !dir.join(MANIFEST).exists() && dir.join(EVIDENCE).exists() {
        verifier.report(MANIFEST, mismatch("it is missing"));
    }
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

    fn is_current(&self, _: &Evidence) -> bool {
        self.is_current
    }

    fn is_voided(&self, run: &RunResult) -> bool {
        self.about.voided.contains_key(&run.id)
    }

    /// Publishing rewrote the plans, and the report's own digests cover them.
    fn check_plan(&self, _: &Rechecked) -> Result<(), Failure> {
        Ok(())
    }

    /// Publishing rewrote the results from the histories, so they must agree in full.
    fn check_result(&self, run: &Rechecked) -> Result<(), Failure> {
        let reasons = result_differences(&run.stored, &run.now.run);
        if reasons.is_empty() {
            Ok(())
        } else {
            Err(mismatch(reasons.join("; ")))
        }
    }

    /// The results are the report's only record.
    fn comparison(&self, _: &Path) -> impl FnMut(usize, &Rechecked) -> Result<(), Failure> {
        |_, _| Ok(())
    }

    fn check_pages(&self, evidence: &Evidence, runs: Vec<PublishedRun>, verifier: &mut Verifier) {
        if let Ok(Some(manifest)) = Manifest::read(&evidence.dir) {
            for (page, why) in manifest.differences(&evidence.dir, self.about.clone(), runs) {
                verifier.report(page, mismatch(why));
            }
        }
    }
}

/// The differences between a stored result and the recomputed one.
fn result_differences(stored: &RunResult, now: &RunResult) -> Vec<String> {
    let mut reasons = published::differences(stored, &now.properties);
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
    if reasons.is_empty()
        && let Some((stated, right)) = counts(stored)
            .into_iter()
            .zip(counts(now))
            .find(|(stated, right)| stated != right)
    {
        reasons.push(format!(
            "{} is recorded as {}, but rechecking gives {}",
            stated.name, stated.number, right.number
        ));
    }
    if stored.impact != now.impact {
        reasons.push("its recorded impact differs from the one that its history gives".to_owned());
    }
    reasons
}
