//! The claims section: quotations from a system's documentation, with the test result for each.

use std::collections::BTreeSet;

use checkers::Verdict;

use super::document::{Block, Line, Span, bad, good, line, open, titles};
use super::facts::Claim;
use super::report::Report;
use super::runs::{plan, rests_on};
use super::trials::plan_key;
use crate::result::{Property, RunResult};
use crate::text;

impl Report {
    pub(super) fn claims(&self) -> Vec<Block> {
        let claims = self.facts.iter().flat_map(|(system, facts)| {
            let claims = facts.claims.iter();
            claims.map(move |claim| (system, claim))
        });
        let claims = claims.filter(|(system, claim)| self.has_tried(system, claim));
        let rows = claims.map(|(system, claim)| {
            let by = claim.property.as_deref().unwrap_or("–");
            vec![said(system, claim), line(by), self.result(system, claim)]
        });
        let rows: Vec<Vec<Line>> = rows.collect();
        vec![match rows.is_empty() {
            true => Block::Text(line("No claims are recorded for this system.")),
            false => Block::Table(titles(&["claim", "checked by", "result"]), rows),
        }]
    }

    /// Whether a run was about a claim, or none can be: one for other suites is left out.
    fn has_tried(&self, system: &str, claim: &Claim) -> bool {
        let runs = self.runs.iter().map(|kept| &kept.run);
        let mut runs = runs.filter(|run| run.system.name == system && claim.is_about(&run.cell));
        self.is_withheld(claim)
            || claim.property.as_ref().is_none_or(|name| {
                let asserts = |it: &Property| it.asserted && it.name == *name;
                runs.any(|run| run.properties.iter().any(asserts))
            })
    }

    fn is_withheld(&self, claim: &Claim) -> bool {
        self.withheld.iter().any(|cell| claim.is_about(cell))
    }

    /// What the runs that bear on a claim show.
    fn result(&self, system: &str, claim: &Claim) -> Line {
        let runs = self
            .runs
            .iter()
            .filter(|kept| kept.run.system.name == system && claim.is_about(&kept.run.cell));
        let checks = runs.filter_map(|kept| {
            let mut properties = kept.run.properties.iter();
            let property =
                properties.find(|property| claim.property.as_ref() == Some(&property.name))?;
            Some((kept, property))
        });
        let (checks, uncounted): (Vec<_>, Vec<_>) = checks.partition(|(kept, property)| {
            kept.is_decided()
                && property.asserted
                && !matches!(property.checked.verdict, Verdict::Unknown(_))
        });
        let is_open = self.is_withheld(claim)
            || uncounted
                .iter()
                .any(|(_, property)| property.checked.verdict == Verdict::Invalid);
        let checks: Vec<(&RunResult, &Property)> = checks
            .into_iter()
            .map(|(kept, property)| (&kept.run, property))
            .collect();
        let mut broken = checks.iter().filter(|(_, property)| property.is_violated());
        // Runs of different plans are not added up.
        let plans: BTreeSet<_> = checks.iter().map(|(run, _)| plan_key(run)).collect();
        let (times, all) = match plans.len() {
            1 => (
                broken.clone().count(),
                text::plural(checks.len() as u64, "run"),
            ),
            tests => (
                broken
                    .clone()
                    .map(|(run, _)| plan_key(run))
                    .collect::<BTreeSet<_>>()
                    .len(),
                text::plural(tests as u64, "test"),
            ),
        };
        let seen = Span::Text(format!("in {times} of {all}"));
        match (checks.first(), broken.next(), claim.warns) {
            (_, None, _) if is_open => vec![
                open("not settled"),
                Span::Below("relevant results are withheld or not counted".to_owned()),
            ],
            (None, ..) => vec![open("not settled")],
            (_, Some((run, _)), true) => vec![
                Span::Text("violated, as documented,".to_owned()),
                seen,
                plan(run),
            ],
            (_, Some((run, _)), false) => vec![bad("contradicted"), seen, plan(run)],
            (_, None, true) => vec![open("not seen"), seen],
            (Some((_, property)), None, false) => {
                let passes = checks.iter().map(|(_, property)| &property.checked);
                let rests_on = rests_on(&property.name, passes);
                vec![
                    good("not contradicted"),
                    Span::Text(format!("in {all}")),
                    Span::Below(rests_on),
                ]
            }
        }
    }
}

fn said(system: &str, claim: &Claim) -> Line {
    let source = format!("documentation of {system} {}", claim.version);
    let mut said = vec![
        Span::Quote(claim.quote.clone()),
        Span::Below(String::new()),
        Span::Link(source, claim.url.clone()),
    ];
    if !claim.note.is_empty() {
        said.push(Span::Below(claim.note.clone()));
    }
    said
}
