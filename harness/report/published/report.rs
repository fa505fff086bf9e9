//! The content of a published report, and its rendering as HTML and Markdown.

use std::collections::{BTreeMap, BTreeSet};

use checkers::Verdict;
use history::History;
use maud::html;

use super::document::{self, Block};
use super::facts::{About, Facts};
use super::layout::RUNS;
use super::sections::Place;
use crate::night::rates::is_decided;
use crate::story::CounterexampleView;
use crate::{html as page, text};
use records::result::{Property, RunResult};

/// The reason in [`Report::absent`] for a cell that should have run.
pub const NO_RESULT: &str = "it was planned, but did not finish";
/// The reason in [`Report::absent`] for a cell of a shard that was not published.
pub const OTHER_SHARD: &str = "it belongs to another shard";

/// A run included in a published report.
#[derive(Debug, Clone)]
pub struct PublishedRun {
    /// The run's result.
    pub run: RunResult,
    /// Why the stored verdict is in doubt, if checking the history again did not confirm it.
    pub doubt: Option<String>,
    /// The author's reason for excluding the run.
    pub voided: Option<String>,
    /// The counterexample of each violated property, one line per event.
    pub stories: BTreeMap<String, Vec<String>>,
}

impl PublishedRun {
    /// Wraps a result, without doubts or counterexamples.
    pub fn new(run: RunResult) -> PublishedRun {
        PublishedRun {
            run,
            doubt: None,
            voided: None,
            stories: BTreeMap::new(),
        }
    }

    /// Formats the run's counterexamples from its history.
    pub fn tell(&mut self, history: &History) {
        let stories = self.violated_properties().filter_map(|property| {
            let counterexample = property.checked.counterexample.as_ref()?;
            let mut story = CounterexampleView::of(counterexample, history, None);
            story.rows.retain(|row| !row.is_context);
            Some((property.name.clone(), story.lines()))
        });
        let stories: Vec<_> = stories.collect();
        // Of several violations of one property, the first is shown.
        self.stories = stories.into_iter().rev().collect();
    }

    /// Whether the run is conclusive and not excluded.
    pub(super) fn is_conclusive(&self) -> bool {
        self.exclusion_reason().is_none() && (is_decided(&self.run) || self.is_violated())
    }

    /// Why the run is excluded, regardless of its outcome.
    pub(super) fn exclusion_reason(&self) -> Option<&String> {
        self.voided.as_ref().or(self.doubt.as_ref())
    }

    pub(super) fn violated_properties(&self) -> impl Iterator<Item = &Property> {
        self.run.violated_properties()
    }

    pub(super) fn is_violated(&self) -> bool {
        self.violated_properties().next().is_some()
    }
}

/// The content of a published report.
#[derive(Debug, Default)]
pub struct Report {
    /// The author's description.
    pub about: About,
    /// The public facts about each system, by name.
    pub facts: BTreeMap<String, Facts>,
    /// The runs, in the order of their suites.
    pub runs: Vec<PublishedRun>,
    /// Cells that have no result or are excluded, with the reason. An exclusion's key may be an id
    /// prefix.
    pub absent: BTreeMap<String, String>,
    /// Cells whose runs are omitted because one has a violation that is not publicly known.
    pub withheld: BTreeSet<String>,
    /// The order of the columns in the whole report, if this is the part about one system.
    pub column_order: Vec<String>,
}

impl Report {
    /// Removes the cells with a violation that no finding covers, and returns their ids and
    /// fingerprints. Such a violation must first be reproduced and reported upstream. The cell's
    /// other runs are removed too, because they alone would mislead.
    pub fn withhold(&mut self) -> BTreeSet<(String, String)> {
        let mut new = BTreeSet::new();
        for entry in &self.runs {
            let (run, known) = (&entry.run, self.facts.get(&entry.run.system.name));
            // The published result would reveal unasserted violations too.
            let properties = run.properties.iter();
            for property in properties.filter(|it| it.checked.verdict == Verdict::Invalid) {
                let fingerprint = property.fingerprint.as_deref().unwrap_or(&property.name);
                let is_known = known.is_some_and(|known| {
                    let mut findings = known.findings.iter();
                    known.planted
                        || findings.any(|finding| finding.covers_violation(&run.cell, fingerprint))
                });
                if !is_known {
                    new.insert((run.cell.clone(), fingerprint.to_owned()));
                }
            }
        }
        self.withheld
            .extend(new.iter().map(|(cell, _)| cell.clone()));
        let withheld = &self.withheld;
        self.runs
            .retain(|entry| !withheld.contains(&entry.run.cell));
        new
    }

    /// Renders the report as HTML.
    pub fn html(&self) -> String {
        self.html_of(&self.all_sections(Place::BesideRuns), RUNS)
    }

    pub(super) fn html_of(&self, blocks: &[Block], evidence: &str) -> String {
        let title = self.title();
        let body = html! {
            header.(if self.withheld.is_empty() && self.cells_in_other_shards() == 0 { "dull" } else { "warn" }) { div {
                h1 { (title) }
                p { (self.subtitle()) }
            } }
            main {
                (document::render_html(blocks))
                footer { "Generated by schism from the runs in " code { (evidence) } ". "
                    code { "schism verify" } " compares it with them." }
            }
        };
        page::document(&format!("{title} · schism"), &body).into_string()
    }

    /// Renders the report as Markdown.
    pub fn markdown(&self) -> String {
        self.markdown_of(&self.all_sections(Place::BesideRuns))
    }

    pub(super) fn markdown_of(&self, blocks: &[Block]) -> String {
        let blocks = document::render_markdown(blocks);
        let title = crate::markdown::text(&self.title());
        format!("# {title}\n\n{}\n\n{blocks}", self.subtitle())
    }

    /// The public facts about a run's system.
    pub(super) fn system_facts_for(&self, run: &RunResult) -> impl Iterator<Item = &Facts> {
        self.facts.get(&run.system.name).into_iter()
    }

    /// How many cells are missing because only some shards were published.
    pub(super) fn cells_in_other_shards(&self) -> usize {
        self.absent
            .values()
            .filter(|why| *why == OTHER_SHARD)
            .count()
    }

    pub(super) fn title(&self) -> String {
        if !self.about.title.is_empty() {
            return self.about.title.clone();
        }
        let suites = self.runs.iter().map(|entry| entry.run.suite.as_str());
        let suites: BTreeSet<&str> = suites.collect();
        if suites.is_empty() {
            "Test report".to_owned()
        } else {
            suites.into_iter().collect::<Vec<_>>().join(", ")
        }
    }

    /// The report's subtitle: `84 runs of 7 systems, 2026-12-19`.
    fn subtitle(&self) -> String {
        let systems = self.runs.iter().map(|entry| &entry.run.system.name);
        let systems: BTreeSet<&String> = systems.collect();
        let days = self.runs.iter().map(|entry| entry.run.started.date_naive());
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
