//! `schism verify`: checks a published report against its histories.

use std::collections::BTreeSet;
use std::path::Path;

use report::published::{
    self, ABOUT, About, EVIDENCE, FileStatus, HISTORY, MANIFEST, Manifest, PAGES, PublishedRun,
    RUNS,
};
use report::result::{Exit, RunResult};
use report::{plural, printable, results};

use super::publish::read_toml;
use super::recheck::{RecheckError, Rechecked, recheck};
use super::usage_error;
use crate::base::output;
use crate::check::custom::Permission;
use crate::commands::cli::VerifyArgs;
use crate::publish::evidence;

struct Verification<'a> {
    dir: &'a Path,
    /// The content of the report's archive, if it has one.
    unpacked: Option<tempfile::TempDir>,
    about: About,
    manifest: Option<Manifest>,
    exit: Exit,
    /// The number of runs whose verdict was reproduced.
    confirmed: usize,
}

/// Compares the files of a report with their digests, checks its histories again, and compares the
/// results with its pages.
pub async fn verify(args: VerifyArgs) -> Exit {
    let dir = args.report.as_path();
    if let Err(why) = evidence::check_histories(dir) {
        output::error(why);
        return Exit::Inconclusive;
    }
    if super::searches::is_search(dir) {
        return super::searches::verify(dir, args.custom.permission()).await;
    }
    if super::sweeps::has_sweeps(dir) {
        return super::sweeps::verify(dir, args.custom.permission()).await;
    }
    let files = match published::compare_sums(dir) {
        Ok(files) => files,
        Err(error) => return usage_error(printable(&format!("not a published report: {error}"))),
    };
    let mut report = Verification::open(dir);
    for (name, status) in &files {
        match status {
            FileStatus::Same => {}
            FileStatus::Changed => {
                report.report_mismatch(name, "it was changed: its digest differs")
            }
            FileStatus::Gone if name.contains(HISTORY) => {
                report.report_problem(Exit::Inconclusive, name, "it is missing")
            }
            FileStatus::Gone => report.report_mismatch(name, "it is missing"),
        }
    }
    if report.manifest.as_ref().is_some_and(Manifest::is_archived) {
        match evidence::unpack(dir, &std::env::temp_dir()) {
            Ok(unpacked) => report.unpacked = Some(unpacked),
            Err(error) => {
                let why = format!("it cannot be unpacked into the temporary directory: {error}");
                report.report_problem(Exit::Inconclusive, EVIDENCE, &why);
                return report.exit;
            }
        }
    }
    let ids = report.run_ids();
    let mut runs = Vec::new();
    for id in &ids {
        runs.extend(report.check_run(id, args.custom.permission()).await);
    }
    report.check_pages(runs);
    let unchanged = files
        .iter()
        .filter(|(_, status)| *status == FileStatus::Same)
        .count();
    output::line(format_args!(
        "{unchanged} of {} as published; {} of {} rechecked with the same verdict",
        plural(files.len() as u64, "file"),
        report.confirmed,
        plural(ids.len() as u64, "run"),
    ));
    match report.exit {
        Exit::Passed if ids.is_empty() => Exit::Nothing,
        exit => exit,
    }
}

impl Verification<'_> {
    fn open(dir: &Path) -> Verification<'_> {
        let mut report = Verification {
            dir,
            unpacked: None,
            about: About::default(),
            manifest: None,
            exit: Exit::Passed,
            confirmed: 0,
        };
        match read_toml(&dir.join(ABOUT)) {
            Ok(about) => report.about = about.unwrap_or_default(),
            Err(error) => report.report_mismatch(ABOUT, &error.to_string()),
        }
        match Manifest::read(dir) {
            Ok(manifest) => report.manifest = manifest,
            Err(error) => report.report_mismatch(MANIFEST, &error.to_string()),
        }
        report
    }

    fn report_problem(&mut self, exit: Exit, what: &str, why: &str) {
        output::line(printable(&format!("{what}: {why}")));
        self.exit = Exit::worst([self.exit, exit]);
    }

    fn report_mismatch(&mut self, what: &str, why: &str) {
        self.report_problem(Exit::Violation, what, why);
    }

    fn evidence_dir(&self) -> &Path {
        self.unpacked.as_ref().map_or(self.dir, |dir| dir.path())
    }

    fn read_page(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.join(name)).unwrap_or_default()
    }

    /// The ids of all runs that the manifest lists, the pages cite, or the report stores.
    fn run_ids(&self) -> Vec<String> {
        let listed = self
            .manifest
            .iter()
            .flat_map(|manifest| manifest.runs.clone());
        let cited = PAGES
            .iter()
            .flat_map(|name| published::cited_runs(&self.read_page(name)));
        let stored = published::kept(self.evidence_dir())
            .into_iter()
            .filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned()));
        let mut seen = BTreeSet::new();
        listed
            .chain(cited)
            .chain(stored)
            .filter(|id| seen.insert(id.clone()))
            .collect()
    }

    /// Compares a stored result with its history, and returns the run from which to render the
    /// pages.
    async fn check_run(&mut self, id: &str, permission: Permission) -> Option<PublishedRun> {
        let dir = self.evidence_dir().join(RUNS).join(id);
        let Ok(Some(stored)) = results::read_result(&dir) else {
            self.report_mismatch(
                &format!("{RUNS}/{id}"),
                "the report cites this run, but its result is missing or unreadable",
            );
            return None;
        };
        let name = format!("{} ({id})", stored.cell);
        let Rechecked { kept, unconfirmed } = match recheck(&dir, &stored, permission).await {
            Ok(rechecked) => rechecked,
            // The harness failed before it recorded anything, and the pages say so.
            Err(RecheckError::Missing(_))
                if !stored.digests.contains_key(HISTORY)
                    && stored.properties.is_empty()
                    && Exit::of([stored.outcome]) != Exit::Passed =>
            {
                return Some(PublishedRun::new(stored));
            }
            Err(error) => {
                let exit = match error {
                    RecheckError::Missing(_) => Exit::Inconclusive,
                    _ => Exit::Violation,
                };
                self.report_problem(exit, &name, &error.to_string());
                return Some(PublishedRun::new(stored));
            }
        };
        let is_current = self.manifest.as_ref().is_some_and(Manifest::is_current);
        let differences = result_differences(stored, &kept.run, is_current);
        self.confirmed += usize::from(differences.is_empty() && unconfirmed.is_empty());
        for why in unconfirmed {
            self.report_problem(Exit::Inconclusive, &name, &why);
        }
        for why in differences {
            match !is_current && self.about.voided.contains_key(id) {
                true => output::eprintln(printable(&format!(
                    "warning: {name}, which is voided: {why}"
                ))),
                false => self.report_mismatch(&name, &why),
            }
        }
        Some(kept)
    }

    fn check_pages(&mut self, runs: Vec<PublishedRun>) {
        let Some(manifest) = self.manifest.take() else {
            return self.check_pages_without_manifest(&runs);
        };
        if !manifest.is_current() {
            output::eprintln(
                "warning: another version of schism made this report: its verdicts and numbers were compared, but not its wording",
            );
        }
        for (page, why) in manifest.differences(self.dir, self.about.clone(), runs) {
            self.report_mismatch(page, &why);
        }
    }

    /// Checks the pages of a report without a manifest, which cannot be rendered again.
    fn check_pages_without_manifest(&mut self, runs: &[PublishedRun]) {
        let is_violated = |kept: &PublishedRun| {
            kept.run.outcome == policy::Outcome::Violation
                && !self.about.voided.contains_key(&kept.run.id)
        };
        let has_violation = runs.iter().any(is_violated);
        for name in PAGES {
            let page = self.read_page(name);
            // Only releases that write a manifest link to plan files.
            if page.contains("/plan.toml") || self.dir.join(EVIDENCE).exists() {
                return self.report_mismatch(MANIFEST, "it is missing");
            }
            if has_violation && !page.contains("✗ violated") {
                self.report_mismatch(name, "it shows no violation, but the histories do");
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
