//! The content of a published report, and its rendering as HTML and Markdown.

use std::collections::{BTreeMap, BTreeSet};

use checkers::Verdict;
use history::History;
use maud::html;

use super::document;
use super::facts::{About, Facts};
use super::layout::RUNS;
use crate::result::{Outcome, Property, RunResult};
use crate::story::Story;
use crate::{html as page, text};

/// The reason in [`Report::absent`] for a cell that should have run.
pub const NO_RESULT: &str = "it was planned, but did not finish";
/// The reason in [`Report::absent`] for a cell of a shard that was not published.
pub const OTHER_SHARD: &str = "it belongs to another shard";

/// A run included in a published report.
#[derive(Debug, Clone)]
pub struct PublishedRun {
    /// What it left.
    pub run: RunResult,
    /// Why its verdict does not stand, if its history says something else today.
    pub doubt: Option<String>,
    /// Why somebody says that it does not count.
    pub voided: Option<String>,
    /// What happened, by the properties that were violated: a line for each event.
    pub stories: BTreeMap<String, Vec<String>>,
}

impl PublishedRun {
    /// A run of which nothing else is known yet.
    pub fn new(run: RunResult) -> PublishedRun {
        PublishedRun {
            run,
            doubt: None,
            voided: None,
            stories: BTreeMap::new(),
        }
    }

    /// Tells what was violated by the history of the run.
    pub fn tell(&mut self, history: &History) {
        let stories = self.violated().filter_map(|property| {
            let told = property.checked.counterexample.as_ref()?;
            let story = Story::of(told, history, None);
            Some((property.name.clone(), story.lines()))
        });
        let stories: Vec<_> = stories.collect();
        // Of several violations of one property, the first is shown.
        self.stories = stories.into_iter().rev().collect();
    }

    /// Whether it says anything about what was tested.
    pub(super) fn is_decided(&self) -> bool {
        let decided = [Outcome::Passed, Outcome::Violation, Outcome::KnownViolation];
        self.why_void().is_none() && (decided.contains(&self.run.outcome) || self.is_violated())
    }

    /// Why it does not count, whatever it came to.
    pub(super) fn why_void(&self) -> Option<&String> {
        self.voided.as_ref().or(self.doubt.as_ref())
    }

    /// The asserted properties that it shows to be violated.
    pub(super) fn violated(&self) -> impl Iterator<Item = &Property> {
        let properties = self.run.properties.iter();
        properties.filter(|property| property.is_violated())
    }

    pub(super) fn is_violated(&self) -> bool {
        self.violated().next().is_some()
    }
}

/// Everything that a report is made of.
#[derive(Debug, Default)]
pub struct Report {
    /// What people wrote of it.
    pub about: About,
    /// What is publicly known of each system, by its name.
    pub facts: BTreeMap<String, Facts>,
    /// The runs, in the order of their suites.
    pub runs: Vec<PublishedRun>,
    /// Cells that left nothing, or that cannot exist, with the reason. Of the latter it may be what
    /// the ids of several begin with.
    pub absent: BTreeMap<String, String>,
    /// Cells whose runs are left out, because one shows what is not publicly known.
    pub withheld: BTreeSet<String>,
}

impl Report {
    /// Takes out the cells that show what no finding explains, and says what it is: a person
    /// reproduces that first, and tells the project. What else such a cell came to would mislead.
    pub fn withhold(&mut self) -> BTreeSet<(String, String)> {
        let mut new = BTreeSet::new();
        for kept in &self.runs {
            let (run, known) = (&kept.run, self.facts.get(&kept.run.system.name));
            // What was violated, but not asserted, stands in the result, too.
            let properties = run.properties.iter();
            for property in properties.filter(|it| it.checked.verdict == Verdict::Invalid) {
                let fingerprint = property.fingerprint.as_deref().unwrap_or(&property.name);
                let is_known = known.is_some_and(|known| {
                    let mut findings = known.findings.iter();
                    known.planted || findings.any(|finding| finding.is(&run.cell, fingerprint))
                });
                if !is_known {
                    new.insert((run.cell.clone(), fingerprint.to_owned()));
                }
            }
        }
        self.withheld = new.iter().map(|(cell, _)| cell.clone()).collect();
        let withheld = &self.withheld;
        self.runs.retain(|kept| !withheld.contains(&kept.run.cell));
        new
    }

    /// The page.
    pub fn html(&self) -> String {
        let title = self.title();
        let body = html! {
            header.(if self.withheld.is_empty() && self.of_other_shards() == 0 { "dull" } else { "warn" }) { div {
                h1 { (title) }
                p { (self.tally()) }
            } }
            main {
                (document::html(&self.blocks()))
                footer { "Generated by schism from the runs in " code { (RUNS) } ". "
                    code { "schism verify" } " compares it with them." }
            }
        };
        page::document(&format!("{title} · schism"), &body).into_string()
    }

    /// The same as Markdown.
    pub fn markdown(&self) -> String {
        let blocks = document::markdown(&self.blocks());
        let title = crate::markdown::text(&self.title());
        format!("# {title}\n\n{}\n\n{blocks}", self.tally())
    }

    /// How many cells are missing because only some shards were published.
    pub(super) fn of_other_shards(&self) -> usize {
        self.absent
            .values()
            .filter(|why| *why == OTHER_SHARD)
            .count()
    }

    fn title(&self) -> String {
        if !self.about.title.is_empty() {
            return self.about.title.clone();
        }
        let suites = self.runs.iter().map(|kept| kept.run.suite.as_str());
        let suites: BTreeSet<&str> = suites.collect();
        match suites.is_empty() {
            true => "Test report".to_owned(),
            false => suites.into_iter().collect::<Vec<_>>().join(", "),
        }
    }

    /// `84 runs of 7 systems, 2026-12-19`.
    fn tally(&self) -> String {
        let systems = self.runs.iter().map(|kept| &kept.run.system.name);
        let systems: BTreeSet<&String> = systems.collect();
        let days = self.runs.iter().map(|kept| kept.run.started.date_naive());
        let (first, last) = (days.clone().min(), days.max());
        let days = match (first, last) {
            (Some(first), Some(last)) if first == last => first.to_string(),
            (Some(first), Some(last)) => format!("{first} to {last}"),
            _ => String::new(),
        };
        let runs = text::plural(self.runs.len() as u64, "run");
        let systems = text::plural(systems.len() as u64, "system");
        format!("{runs} of {systems}, {days}")
            .trim_end_matches(", ")
            .to_owned()
    }
}
