//! Assembles the sections of a published report, with the conclusions first.

use super::document::{Block, Line, Span, fold, line, titles};
use super::report::{PublishedRun, Report};
use super::trials::Trial;
use crate::text;

impl Report {
    pub(super) fn blocks(&self) -> Vec<Block> {
        let trials = self.trials();
        let mut blocks = self.answer(&trials);
        blocks.extend(self.grid(&trials));
        let findings = self.findings().into_iter().chain(self.known_mistakes());
        blocks.extend([
            fold("Findings", "findings", findings.collect()),
            fold("Documented claims", "claims", self.claims()),
            fold(
                "Evidence for each test",
                "evidence",
                trials.iter().map(Trial::details).collect(),
            ),
            fold("Versions and settings", "versions", self.tested()),
            fold("Limits of this report", "limits", self.doubts()),
            fold("Verify and reproduce", "verify", instructions()),
        ]);
        blocks
    }

    pub(super) fn decided(&self) -> impl Iterator<Item = &PublishedRun> {
        self.runs.iter().filter(|kept| kept.is_decided())
    }

    fn doubts(&self) -> Vec<Block> {
        let voided = self.runs.iter().filter(|kept| !kept.is_decided());
        let voided = voided.map(|kept| {
            let run = &kept.run;
            let why = text::clip(kept.why_void().unwrap_or(&run.sentence));
            vec![line(&run.cell), vec![Span::Code(run.id.clone())], line(why)]
        });
        let voided: Vec<Vec<Line>> = voided.collect();
        vec![
            Block::List(self.harness()),
            Block::Heading("What was not tested".to_owned()),
            Block::List(self.untested()),
            Block::Heading("Runs that do not count".to_owned()),
            match voided.is_empty() {
                true => Block::Text(line("None.")),
                false => Block::Table(titles(&["cell", "run", "why"]), voided),
            },
        ]
    }

    fn harness(&self) -> Vec<Line> {
        let stand = self.runs.iter().filter(|kept| kept.doubt.is_none()).count();
        let faults = self.decided().flat_map(|kept| &kept.run.faults);
        let landed: Vec<bool> = faults.map(|fault| fault.landed && fault.healed).collect();
        let again = format!(
            "The verdicts of {stand} of {} runs were recomputed from their histories for this report.",
            self.runs.len()
        );
        let faults = format!(
            "{} of {} were verified and healed.",
            landed.iter().filter(|landed| **landed).count(),
            text::plural(landed.len() as u64, "planned fault")
        );
        let machine = "The evidence for each run includes the load of the host.".to_owned();
        let said = [again, faults, machine].into_iter();
        said.chain(self.about.doubts.iter().cloned())
            .map(line)
            .collect()
    }

    fn untested(&self) -> Vec<Line> {
        let absent = self.absent.iter();
        let absent =
            absent.map(|(cell, why)| vec![Span::Code(cell.clone()), Span::Text(why.clone())]);
        let mut untested: Vec<Line> = self.about.untested.iter().map(line).chain(absent).collect();
        untested.push(line("Other faults, longer runs and other versions."));
        untested
    }
}

fn instructions() -> Vec<Block> {
    vec![
        Block::Text(line(
            "In the directory of this report, this checks every history again and compares the verdicts and counts with these pages:",
        )),
        Block::Code("schism verify .".to_owned()),
        Block::Text(line("This repeats a run:")),
        Block::Code("schism run runs/ID/plan.toml".to_owned()),
    ]
}
