//! The findings section: violations with their counterexamples, reproduced known bugs and seeded
//! bugs.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Block, Line, Span, bad, good, line, titles};
use super::facts::Finding;
use super::report::{PublishedRun, Report};
use super::runs::{plan, system};
use super::trials::plan_key;
use crate::night::rates::Rate;
use crate::result::{Property, RunResult};
use crate::text;

impl Report {
    /// The findings that runs show, each with these runs: the smallest plan first.
    fn found(&self) -> Vec<(&Finding, Vec<&PublishedRun>)> {
        let findings = self.facts.iter().flat_map(|(name, facts)| {
            let findings = facts.findings.iter();
            findings.map(move |finding| (name, finding))
        });
        let found = findings.map(|(name, finding)| {
            let shows = |kept: &&PublishedRun| {
                kept.run.system.name == *name && finding.in_run(&kept.run).is_some()
            };
            let mut runs: Vec<&PublishedRun> = self.decided().filter(shows).collect();
            runs.sort_by_key(|kept| (kept.run.faults.len(), kept.run.duration_ms));
            (finding, runs)
        });
        found.filter(|(_, runs)| !runs.is_empty()).collect()
    }

    pub(super) fn known_mistakes(&self) -> Vec<Block> {
        let again = self.found().into_iter().filter_map(|(finding, runs)| {
            Some(vec![
                vec![Span::Link(finding.title.clone(), finding.url.clone())],
                line(system(&runs[0].run)),
                line(finding.fixed_in.clone()?),
                vec![Span::Text(self.rate(&runs)), plan(&runs[0].run)],
            ])
        });
        let again: Vec<Vec<Line>> = again.collect();
        let mut blocks = Vec::new();
        if !again.is_empty() {
            blocks.push(Block::Heading("Known bugs that were reproduced".to_owned()));
            blocks.push(Block::Table(
                titles(&["bug", "found in", "fixed in", "how often"]),
                again,
            ));
        }
        let planted = self.planted();
        if !planted.is_empty() {
            blocks.push(Block::Heading(
                "Expected violations in the reference system".to_owned(),
            ));
            blocks.push(Block::Table(
                titles(&["cell", "expected violation", "result"]),
                planted,
            ));
        }
        blocks
    }

    /// What must be found because somebody put it there.
    fn planted(&self) -> Vec<Vec<Line>> {
        let mut cells: BTreeMap<(&str, &str), Vec<&RunResult>> = BTreeMap::new();
        for run in self.decided().map(|kept| &kept.run) {
            let is_planted = self
                .facts
                .get(&run.system.name)
                .is_some_and(|facts| facts.planted);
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
                0 => bad("missed"),
                _ => good("found"),
            };
            let times = format!("in {found} of {}", text::plural(runs.len() as u64, "run"));
            let result = vec![verdict, Span::Text(times), plan(runs[0])];
            vec![line(cell), line(violated), result]
        });
        rows.collect()
    }

    /// `3 of 4 runs (30 to 95 %)`: how often the plan of the first of these runs shows the finding.
    fn rate(&self, runs: &[&PublishedRun]) -> String {
        let (first, key) = (&runs[0].run, plan_key(&runs[0].run));
        let has_plan =
            |kept: &&PublishedRun| kept.run.cell == first.cell && plan_key(&kept.run) == key;
        let times = runs.iter().copied().filter(has_plan).count() as u64;
        Rate {
            times,
            runs: self.decided().filter(has_plan).count() as u64,
        }
        .to_string()
    }

    /// The first run of each system and kind of violation that no finding describes.
    fn undescribed(&self) -> Vec<Block> {
        let (mut blocks, mut seen) = (Vec::new(), BTreeSet::new());
        for kept in self.decided() {
            let run = &kept.run;
            for violated in kept.violated() {
                let kind = violated.fingerprint.as_ref().unwrap_or(&violated.name);
                let mut findings = self
                    .facts
                    .get(&run.system.name)
                    .into_iter()
                    .flat_map(|facts| &facts.findings);
                if !findings.any(|finding| finding.is(&run.cell, kind))
                    && seen.insert((&run.system.name, kind))
                {
                    blocks.push(Block::Heading(format!("{}: {kind}", system(run))));
                    blocks.extend(counterexample(kept, violated));
                    blocks.push(Block::Text(vec![Span::Code(run.cell.clone()), plan(run)]));
                }
            }
        }
        blocks
    }

    pub(super) fn findings(&self) -> Vec<Block> {
        let mut blocks = self.undescribed();
        let found = self.found();
        if found.is_empty() && blocks.is_empty() {
            let is_complete =
                self.withheld.is_empty() && self.runs.iter().all(PublishedRun::is_decided);
            blocks.push(Block::Text(line(match is_complete {
                true => "No violation.",
                false => "Not settled: some results are withheld or not counted.",
            })));
        }
        for (finding, runs) in found {
            let run = &runs[0].run;
            let title = format!("{}: {}", system(run), finding.title);
            blocks.push(Block::Heading(title));
            if let Some(violated) = finding.in_run(run) {
                blocks.extend(counterexample(runs[0], violated));
            }
            let upstream = vec![
                Span::Text(finding.upstream.clone()),
                Span::Link(finding.url.clone(), finding.url.clone()),
            ];
            let rate = vec![
                Span::Text(format!("{} of", self.rate(&runs))),
                Span::Code(run.cell.clone()),
                plan(run),
            ];
            let rows = [
                ("impact", line(&finding.impact)),
                ("cause", line(&finding.cause)),
                ("upstream", upstream),
                ("seen in", rate),
            ];
            let rows = rows.map(|(name, said)| vec![line(name), said]);
            blocks.push(Block::Table(titles(&["", ""]), rows.into()));
        }
        blocks
    }
}

/// The summary of a violation, and its events if it is the first of its property.
fn counterexample(kept: &PublishedRun, violated: &Property) -> impl Iterator<Item = Block> {
    let summary = violated
        .checked
        .counterexample
        .as_ref()
        .map(|found| text::capitalised(&text::clip(&found.summary)));
    let first = kept
        .violated()
        .find(|property| property.name == violated.name);
    let story = kept
        .stories
        .get(&violated.name)
        .filter(|_| first.is_some_and(|first| first.fingerprint == violated.fingerprint));
    summary
        .map(|summary| Block::Text(line(summary)))
        .into_iter()
        .chain(story.cloned().map(Block::Story))
}
