//! The findings section: violations with their counterexamples, reproduced known bugs and seeded
//! bugs.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Block, Line, Span, column_titles, failure_span, line, pass_span};
use super::facts::Finding;
use super::report::{PublishedRun, Report};
use super::runs::{plan_link, system_and_version};
use super::trials::run_grouping_key;
use crate::night::rates::Rate;
use crate::text;
use records::result::{Property, RunResult};

impl Report {
    /// The findings that occurred, each with its runs, smallest plan first.
    fn observed_findings(&self) -> Vec<(&Finding, Vec<&PublishedRun>)> {
        let findings = self.facts.iter().flat_map(|(name, facts)| {
            let findings = facts.findings.iter();
            findings.map(move |finding| (name, finding))
        });
        let found = findings.map(|(name, finding)| {
            let shows = |entry: &&PublishedRun| {
                entry.run.system.name == *name && finding.violation_in(&entry.run).is_some()
            };
            let mut runs: Vec<&PublishedRun> = self.conclusive_runs().filter(shows).collect();
            runs.sort_by_key(|entry| (entry.run.faults.len(), entry.run.duration_ms));
            (finding, runs)
        });
        found.filter(|(_, runs)| !runs.is_empty()).collect()
    }

    pub(super) fn known_bug_tables(&self) -> Vec<Block> {
        let reproduced = self
            .observed_findings()
            .into_iter()
            .filter_map(|(finding, runs)| {
                Some(vec![
                    vec![Span::Link(finding.title.clone(), finding.url.clone())],
                    line(system_and_version(&runs[0].run)),
                    line(finding.fixed_in.clone()?),
                    vec![
                        Span::Text(self.describe_reproduction_rate(&runs)),
                        plan_link(&runs[0].run),
                    ],
                ])
            });
        let reproduced: Vec<Vec<Line>> = reproduced.collect();
        let mut blocks = Vec::new();
        if !reproduced.is_empty() {
            blocks.push(Block::Heading("Known bugs that were reproduced".to_owned()));
            let head = column_titles(&["bug", "found in", "fixed in", "how often"]);
            blocks.push(Block::Table(head, reproduced));
        }
        let planted = self.seeded_bug_rows();
        if !planted.is_empty() {
            blocks.push(Block::Heading(
                "Expected violations in the reference system".to_owned(),
            ));
            let head = column_titles(&["cell", "expected violation", "result"]);
            blocks.push(Block::Table(head, planted));
        }
        blocks
    }

    fn seeded_bug_rows(&self) -> Vec<Vec<Line>> {
        let mut cells: BTreeMap<(&str, &str), Vec<&RunResult>> = BTreeMap::new();
        for run in self.conclusive_runs().map(|entry| &entry.run) {
            let is_planted = self.system_facts_for(run).any(|facts| facts.planted);
            let expect = run.expect.as_deref().unwrap_or_default();
            if let Some(violated) = expect.strip_prefix("invalid:").filter(|_| is_planted) {
                cells.entry((&run.cell, violated)).or_default().push(run);
            }
        }
        let rows = cells.into_iter().map(|((cell, violated), runs)| {
            let found = runs
                .iter()
                .filter(|run| run.as_expected == Some(true))
                .count();
            let verdict = match found {
                0 => failure_span("missed"),
                _ => pass_span("found"),
            };
            let times = format!("in {found} of {}", text::plural(runs.len() as u64, "run"));
            let result = vec![verdict, Span::Text(times), plan_link(runs[0])];
            vec![line(cell), line(violated), result]
        });
        rows.collect()
    }

    /// Describes how often the finding reproduces with the first run's plan: `3 of 4 runs (30 to 95
    /// %)`.
    fn describe_reproduction_rate(&self, runs: &[&PublishedRun]) -> String {
        let (first, key) = (&runs[0].run, run_grouping_key(&runs[0].run));
        let has_plan = |entry: &&PublishedRun| {
            entry.run.cell == first.cell && run_grouping_key(&entry.run) == key
        };
        let times = runs.iter().copied().filter(has_plan).count() as u64;
        Rate {
            times,
            runs: self.conclusive_runs().filter(has_plan).count() as u64,
        }
        .to_string()
    }

    /// Describes the first run of each system and kind of violation that no finding covers.
    fn violations_without_finding(&self) -> Vec<Block> {
        let (mut blocks, mut seen) = (Vec::new(), BTreeSet::new());
        for entry in self.conclusive_runs() {
            let run = &entry.run;
            for violated in entry.violated_properties() {
                let kind = violated.fingerprint.as_ref().unwrap_or(&violated.name);
                let mut findings = self.system_facts_for(run).flat_map(|facts| &facts.findings);
                if !findings.any(|finding| finding.covers_violation(&run.cell, kind))
                    && seen.insert((&run.system.name, kind))
                {
                    blocks.push(Block::Heading(format!(
                        "{}: {kind}",
                        system_and_version(run)
                    )));
                    blocks.extend(counterexample_blocks(entry, violated));
                    blocks.push(Block::Text(vec![
                        Span::Code(run.cell.clone()),
                        plan_link(run),
                    ]));
                }
            }
        }
        blocks
    }

    pub(super) fn findings_section(&self) -> Vec<Block> {
        let mut blocks = self.violations_without_finding();
        let found = self.observed_findings();
        if found.is_empty() && blocks.is_empty() {
            let is_complete =
                self.withheld.is_empty() && self.runs.iter().all(PublishedRun::is_conclusive);
            blocks.push(Block::Text(line(if is_complete {
                "No violation."
            } else {
                "Not settled: some results are withheld or not counted."
            })));
        }
        for (finding, runs) in found {
            let run = &runs[0].run;
            let title = format!("{}: {}", system_and_version(run), finding.title);
            blocks.push(Block::Heading(title));
            if let Some(violated) = finding.violation_in(run) {
                blocks.extend(counterexample_blocks(runs[0], violated));
            }
            let upstream = vec![
                Span::Text(finding.upstream.clone()),
                Span::Link(finding.url.clone(), finding.url.clone()),
            ];
            let rate = vec![
                Span::Text(format!("{} of", self.describe_reproduction_rate(&runs))),
                Span::Code(run.cell.clone()),
                plan_link(run),
            ];
            let rows = [
                ("impact", line(&finding.impact)),
                ("cause", line(&finding.cause)),
                ("upstream", upstream),
                ("seen in", rate),
            ];
            let rows = rows.map(|(name, content)| vec![line(name), content]);
            blocks.push(Block::Table(column_titles(&["", ""]), rows.into()));
        }
        blocks
    }
}

/// Renders a violation's summary, followed by its events if it is the property's first violation.
fn counterexample_blocks(entry: &PublishedRun, violated: &Property) -> impl Iterator<Item = Block> {
    let summary = violated
        .checked
        .counterexample
        .as_ref()
        .map(|found| text::capitalised(&text::truncate_long(&found.summary)));
    let first = entry
        .violated_properties()
        .find(|property| property.name == violated.name);
    let story = entry
        .stories
        .get(&violated.name)
        .filter(|_| first.is_some_and(|first| first.fingerprint == violated.fingerprint));
    summary
        .map(|summary| Block::Text(line(summary)))
        .into_iter()
        .chain(story.cloned().map(Block::Listing))
}
