//! Assembles the sections of a published report, with the conclusions first.

use super::document::{Block, Line, Span, collapsible_section, column_titles, line};
use super::layout::{EVIDENCE, RUNS, unpacking_command};
use super::report::{PublishedRun, Report};
use super::trials::Trial;
use crate::text;

impl Report {
    pub(super) fn all_sections(&self, place: Place) -> Vec<Block> {
        let trials = self.group_runs_into_trials();
        let mut blocks = self.conclusions_section(&trials, &self.about.summary);
        blocks.extend(self.overview_table(&trials));
        let findings = self
            .findings_section()
            .into_iter()
            .chain(self.known_bug_tables());
        blocks.extend([
            collapsible_section("Findings", "findings", findings.collect()),
            collapsible_section("Documented claims", "claims", self.claims_section()),
            collapsible_section(
                "Evidence for each test",
                "evidence",
                trials.iter().map(Trial::details_section).collect(),
            ),
            collapsible_section("Versions and settings", "versions", self.versions_section()),
            self.limitations_section(),
            self.verification_section(place),
        ]);
        blocks
    }

    pub(super) fn conclusive_runs(&self) -> impl Iterator<Item = &PublishedRun> {
        self.runs.iter().filter(|entry| entry.is_conclusive())
    }

    pub(super) fn limitations_section(&self) -> Block {
        let voided = self.runs.iter().filter(|entry| !entry.is_conclusive());
        let voided = voided.map(|entry| {
            let run = &entry.run;
            let why = text::truncate_long(entry.exclusion_reason().unwrap_or(&run.sentence));
            vec![line(&run.cell), vec![Span::Code(run.id.clone())], line(why)]
        });
        let voided: Vec<Vec<Line>> = voided.collect();
        let blocks = vec![
            Block::List(self.harness_reliability_notes()),
            Block::Heading("What was not tested".to_owned()),
            Block::List(self.untested_cases()),
            Block::Heading("Runs that do not count".to_owned()),
            if voided.is_empty() {
                Block::Text(line("None."))
            } else {
                Block::Table(column_titles(&["cell", "run", "why"]), voided)
            },
        ];
        collapsible_section("Limits of this report", "limits", blocks)
    }

    fn harness_reliability_notes(&self) -> Vec<Line> {
        let confirmed = self
            .runs
            .iter()
            .filter(|entry| entry.doubt.is_none())
            .count();
        let faults = self.conclusive_runs().flat_map(|entry| &entry.run.faults);
        let landed: Vec<bool> = faults.map(|fault| fault.landed && fault.healed).collect();
        let recomputed = format!(
            "The verdicts of {confirmed} of {} runs were recomputed from their histories for this report.",
            self.runs.len()
        );
        let faults = format!(
            "{} of {} were verified and healed.",
            landed.iter().filter(|landed| **landed).count(),
            text::plural(landed.len() as u64, "planned fault")
        );
        let host_note = "The evidence for each run includes the load of the host.".to_owned();
        let notes = [recomputed, faults, host_note].into_iter();
        notes
            .chain(self.about.doubts.iter().cloned())
            .map(line)
            .collect()
    }

    fn untested_cases(&self) -> Vec<Line> {
        let absent = self.absent.iter();
        let absent =
            absent.map(|(cell, why)| vec![Span::Code(cell.clone()), Span::Text(why.clone())]);
        let mut untested: Vec<Line> = self.about.untested.iter().map(line).chain(absent).collect();
        untested.push(line("Other faults, longer runs and other versions."));
        untested
    }
}

/// Where a page lies in its report, and where the runs are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    BesideRuns,
    BesideArchive,
    BelowArchive,
}

impl Report {
    pub(super) fn verification_section(&self, place: Place) -> Block {
        let (root, up) = match place {
            Place::BelowArchive => ("..", "../"),
            _ => (".", ""),
        };
        let mut blocks = vec![
            Block::Text(line(
                "In the directory of this page, this checks every history again and compares the verdicts and counts with these pages:",
            )),
            Block::Code(format!("schism verify {root}")),
        ];
        if let Some(first) = self.runs.first() {
            let plan = format!("{RUNS}/{}/plan.toml", first.run.id);
            blocks.push(Block::Text(line(format!(
                "This repeats a run of {}. Another run's id selects that one:",
                first.run.cell
            ))));
            blocks.push(Block::Code(match place {
                Place::BesideRuns => format!("schism run {plan}"),
                _ => format!("{} && schism run unpacked/{plan}", unpacking_command(up)),
            }));
        }
        if place != Place::BesideRuns {
            blocks.push(Block::Text(vec![
                Span::Text("The plan, result and history of every run are in".to_owned()),
                Span::Link(EVIDENCE.to_owned(), format!("{up}{EVIDENCE}")),
            ]));
        }
        collapsible_section("Verify and reproduce", "verify", blocks)
    }
}
