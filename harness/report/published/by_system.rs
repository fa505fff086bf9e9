//! The pages of a report whose evidence is archived: a front page with one row per system, and a
//! page of details for each system.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{
    Block, Line, Span, column_titles, failure_span, line, passed_span, rewrite_links, warning_span,
};
use super::layout::{DETAILS, EVIDENCE, PAGES, RUNS};
use super::report::Report;
use super::sections::Place;
use super::trials::Trial;
use crate::ordered::distinct;

impl Report {
    /// The path and text of every page.
    pub(super) fn pages_by_system(&self) -> Vec<(String, String)> {
        let stems = self.page_stems();
        let parts = Vec::from_iter(
            stems
                .iter()
                .map(|(name, stem)| (self.part_about(name, &stems), stem)),
        );
        let mut pages = Vec::new();
        for (front, extension) in PAGES.into_iter().zip(["html", "md"]) {
            let render = |report: &Report, blocks: &[Block]| match extension {
                "html" => report.html_of(blocks, EVIDENCE),
                _ => report.markdown_of(blocks),
            };
            let mut page_of_anchor = BTreeMap::new();
            let mut rows = Vec::new();
            for (part, stem) in &parts {
                let path = format!("{stem}.{extension}");
                page_of_anchor.extend(
                    part.runs
                        .iter()
                        .map(|entry| (format!("#run-{}", entry.run.id), path.clone())),
                );
                rows.push(part.system_row(&path));
                let back = Span::Link("The whole report".to_owned(), format!("../{front}"));
                let mut blocks = vec![Block::Text(vec![back])];
                blocks.extend(part.all_sections(Place::BelowArchive));
                // A browser cannot open a file in the archive.
                rewrite_links(&mut blocks, &|target| {
                    (!target.starts_with(RUNS)).then(|| target.to_owned())
                });
                pages.push((path, render(part, &blocks)));
            }
            let mut blocks = self.front_page(rows);
            rewrite_links(&mut blocks, &|target| {
                Some(page_of_anchor.get(target).cloned().unwrap_or_default() + target)
            });
            pages.push((front.to_owned(), render(self, &blocks)));
        }
        pages
    }

    /// The path of each system's page, without its extension.
    fn page_stems(&self) -> BTreeMap<&str, String> {
        let names = BTreeSet::from_iter(self.runs.iter().map(|entry| &*entry.run.system.name));
        let mut taken = BTreeSet::new();
        let stems = names.into_iter().map(|name| {
            let mut stem = name
                .to_lowercase()
                .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
            while !taken.insert(stem.clone()) {
                stem.push('_');
            }
            (name, format!("{DETAILS}/{stem}"))
        });
        stems.collect()
    }

    /// The report on one system. A cell without runs may belong to any system, unless the cells with
    /// the same first part of the id are all on the system of that name.
    fn part_about(&self, system: &str, all: &BTreeMap<&str, String>) -> Report {
        let runs = Vec::from_iter(
            self.runs
                .iter()
                .filter(|entry| entry.run.system.name == system)
                .cloned(),
        );
        let may_belong = |cell: &str| {
            let first = cell.split('/').next();
            first.is_none_or(|first| first == system || !all.contains_key(first))
                || runs
                    .iter()
                    .any(|entry| entry.run.cell.split('/').next() == first)
        };
        let mut part = Report {
            facts: self.facts.clone(),
            absent: self.absent.clone(),
            withheld: self.withheld.clone(),
            ..Report::default()
        };
        part.facts.retain(|name, _| name == system);
        part.absent.retain(|cell, _| may_belong(cell));
        part.withheld.retain(|cell| may_belong(cell));
        part.about.title = format!("{system} · {}", self.title());
        part.runs = runs;
        let cells = self.runs.iter().map(|entry| &entry.run.cell);
        let columns = cells.filter_map(|cell| Some(cell.rsplit_once('/')?.1));
        part.column_order = distinct(columns).into_iter().map(str::to_owned).collect();
        part
    }

    fn front_page(&self, rows: Vec<Vec<Line>>) -> Vec<Block> {
        let trials = self.group_runs_into_trials();
        let (answer, background) = self.about.summary.split_at(self.about.summary.len().min(1));
        let mut blocks = self.conclusions_section(&trials, answer);
        let has_room_for_tests = rows.len() <= 1;
        blocks.push(Block::Table(
            column_titles(&["system", "version", "result", "tests passed", "runs"]),
            rows,
        ));
        if has_room_for_tests {
            blocks.extend(self.overview_table(&trials));
        }
        blocks.extend(background.iter().map(line).map(Block::Text));
        blocks.push(self.limitations_section());
        blocks.push(self.verification_section(Place::BesideArchive));
        blocks
    }

    /// Summarizes a report on one system.
    fn system_row(&self, page: &str) -> Vec<Line> {
        let trials = self.group_runs_into_trials();
        let (unfenced, others): (Vec<_>, Vec<_>) = trials
            .iter()
            .partition(|trial| trial.has_only_unfenced_stale_writes());
        let violated = BTreeSet::from_iter(
            others
                .iter()
                .flat_map(|trial| trial.violations())
                .map(|it| &*it.name),
        );
        let is_unsettled =
            |trial: &Trial<'_>| !trial.passed() && trial.violations().next().is_none();
        let mut result = Line::new();
        if !violated.is_empty() {
            result.push(failure_span(Vec::from_iter(violated).join(", ")));
        }
        if !unfenced.is_empty() {
            result.push(Span::Verdict("warn", "✗ unfenced".to_owned()));
        }
        if trials.iter().any(is_unsettled) || self.lacks_results() {
            result.push(warning_span("not settled"));
        }
        if result.is_empty() {
            let impacts = Vec::from_iter(trials.iter().flat_map(Trial::impacts));
            result.push(passed_span(crate::impact::stoppage(&impacts)));
        }
        if trials
            .iter()
            .any(|trial| trial.passed() && trial.has_weak_evidence())
        {
            result.push(Span::Below("weak evidence".to_owned()));
        }
        let versions =
            BTreeSet::from_iter(self.runs.iter().map(|entry| &*entry.run.system.version));
        let passed = trials.iter().filter(|trial| trial.passed()).count();
        vec![
            vec![Span::Link(
                self.runs[0].run.system.name.clone(),
                page.to_owned(),
            )],
            line(Vec::from_iter(versions).join(", ")),
            result,
            line(format!("{passed} of {}", trials.len())),
            line(self.runs.len().to_string()),
        ]
    }
}
