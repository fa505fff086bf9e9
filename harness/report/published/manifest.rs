//! `report.json`: the inputs of a report's pages besides its runs and `about.toml`. With it,
//! `schism verify` renders the pages again and compares them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use regex::Regex;
use serde::{Deserialize, Serialize};

use super::facts::{About, Facts};
use super::layout::{DETAILS, PAGES, RUNS, history_of};
use super::report::{PublishedRun, Report};
use records::results::Error;

/// The manifest's file name.
pub const MANIFEST: &str = "report.json";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The content of `report.json`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The version of schism that rendered the pages.
    schism: String,
    /// Whether the runs are in an archive, and each system has its own page.
    #[serde(default)]
    archived: bool,
    /// The ids of the runs, in the order of the pages.
    pub runs: Vec<String>,
    facts: BTreeMap<String, Facts>,
    absent: BTreeMap<String, String>,
    withheld: BTreeSet<String>,
    /// Why runs could not be checked again when they were published, by id.
    doubts: BTreeMap<String, String>,
    /// The counterexamples of runs whose history was too large to publish, by id.
    stories: BTreeMap<String, BTreeMap<String, Vec<String>>>,
}

impl Report {
    /// The paths and texts of the pages and the manifest, for the runs that are kept in `dir`.
    pub(super) fn pages_and_manifest(&self, dir: &Path) -> Result<Vec<(String, String)>, Error> {
        let runs = || self.runs.iter().map(|entry| (entry.run.id.clone(), entry));
        let without_history =
            runs().filter(|(id, _)| history_of(&dir.join(RUNS).join(id)).is_none());
        let manifest = Manifest {
            schism: VERSION.to_owned(),
            archived: true,
            runs: runs().map(|(id, _)| id).collect(),
            facts: self.facts.clone(),
            absent: self.absent.clone(),
            withheld: self.withheld.clone(),
            doubts: runs()
                .filter_map(|(id, entry)| Some((id, entry.doubt.clone()?)))
                .collect(),
            stories: without_history
                .map(|(id, entry)| (id, entry.stories.clone()))
                .collect(),
        };
        let mut files = self.pages_by_system();
        files.push((
            MANIFEST.to_owned(),
            serde_json::to_string_pretty(&manifest)?,
        ));
        Ok(files)
    }
}

impl Manifest {
    /// Reads the manifest; `None` for a report of an earlier release, which has none.
    ///
    /// # Errors
    /// If the manifest is malformed.
    pub fn read(dir: &Path) -> Result<Option<Manifest>, Error> {
        let text = std::fs::read(dir.join(MANIFEST)).ok();
        Ok(text.map(|text| serde_json::from_slice(&text)).transpose()?)
    }

    /// Whether the report's runs are in an archive.
    pub fn is_archived(&self) -> bool {
        self.archived
    }

    /// The report, without its runs and its author's text.
    pub fn into_report(self) -> Report {
        Report {
            facts: self.facts,
            absent: self.absent,
            withheld: self.withheld,
            ..Report::default()
        }
    }

    /// Whether this version of schism made the report.
    pub fn is_current(&self) -> bool {
        self.schism == VERSION
    }

    /// Renders the pages from these runs, and describes where the published ones differ.
    pub fn differences(
        mut self,
        dir: &Path,
        about: About,
        mut runs: Vec<PublishedRun>,
    ) -> Vec<(&'static str, String)> {
        for entry in &mut runs {
            entry.voided = about.voided.get(&entry.run.id).cloned();
            entry.doubt = self.doubts.remove(&entry.run.id);
            if entry.stories.is_empty() {
                entry.stories = self.stories.remove(&entry.run.id).unwrap_or_default();
            }
        }
        let report = Report {
            about,
            runs,
            ..self.into_report()
        };
        let pages = report.pages_by_system().into_iter();
        let differences = pages.filter_map(|(name, computed)| {
            let published = std::fs::read_to_string(dir.join(&name)).unwrap_or_default();
            let difference = page_difference(&published, &computed, r"[^<>|\r\n]+")?;
            let front = PAGES.into_iter().find(|page| *page == name);
            let (place, subject) = front.map_or((DETAILS, &*name), |page| (page, "it"));
            Some((place, format!("{subject} {difference}")))
        });
        differences.collect()
    }
}

/// Describes the first match of the regex `unit` in which a published page differs.
pub fn page_difference(published: &str, computed: &str, unit: &str) -> Option<String> {
    let [stated, right] = [published, computed].map(|page| extract_page_fragments(page, unit));
    let (stated, right) = stated.iter().zip(&right).find(|(a, b)| a != b)?;
    Some(format!(
        "states \"{:.200}\" where the histories give \"{:.200}\"",
        stated.trim(),
        right.trim()
    ))
}

/// Extracts the matches of the regex `pattern` from a page, ignoring its style sheet and script.
fn extract_page_fragments(page: &str, pattern: &str) -> Vec<String> {
    let text = compile_regex(r"(?s)<style>.*?</style>|<script>.*?</script>").replacen(page, 2, "");
    let pattern = compile_regex(pattern);
    let found = pattern.find_iter(&text).map(|found| found.as_str());
    found.chain(["(end of page)"]).map(str::to_owned).collect()
}

/// The ids of the runs that a page refers to.
pub fn cited_runs(page: &str) -> BTreeSet<String> {
    let cited = compile_regex(r"runs/(\w+)/result\.json");
    cited
        .captures_iter(page)
        .map(|found| found[1].to_owned())
        .collect()
}

fn compile_regex(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is a constant")
}
