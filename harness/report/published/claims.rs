//! The claims section: quotations from a system's documentation, with the test result for each.

use std::collections::BTreeSet;

use checkers::Verdict;

use super::document::{
    Block, Line, Span, column_titles, failure_span, line, pass_span, warning_span,
};
use super::facts::Claim;
use super::report::Report;
use super::runs::{evidence_totals, plan_link};
use super::trials::run_grouping_key;
use crate::text;
use records::result::{Property, RunResult};

impl Report {
    pub(super) fn claims_section(&self) -> Vec<Block> {
        let claims = self.facts.iter().flat_map(|(system, facts)| {
            let claims = facts.claims.iter();
            claims.map(move |claim| (system, claim))
        });
        let claims = claims.filter(|(system, claim)| self.should_list_claim(system, claim));
        let rows = claims.map(|(system, claim)| {
            let by = claim.property.as_deref().unwrap_or("–");
            vec![
                quote_claim(system, claim),
                line(by),
                self.claim_verdict(system, claim),
            ]
        });
        let rows: Vec<Vec<Line>> = rows.collect();
        vec![if rows.is_empty() {
            Block::Text(line("No claims are recorded for this system."))
        } else {
            Block::Table(column_titles(&["claim", "checked by", "result"]), rows)
        }]
    }

    /// Whether a run tested the claim, or the claim is untestable or withheld. Claims for other
    /// suites are omitted.
    fn should_list_claim(&self, system: &str, claim: &Claim) -> bool {
        let runs = self.runs.iter().map(|entry| &entry.run);
        let mut runs = runs.filter(|run| run.system.name == system && claim.applies_to(&run.cell));
        self.has_withheld_results(claim)
            || claim.property.as_ref().is_none_or(|name| {
                let asserts = |it: &Property| it.asserted && it.name == *name;
                runs.any(|run| run.properties.iter().any(asserts))
            })
    }

    fn has_withheld_results(&self, claim: &Claim) -> bool {
        self.withheld.iter().any(|cell| claim.applies_to(cell))
    }

    /// Summarizes the results of the runs that test a claim.
    fn claim_verdict(&self, system: &str, claim: &Claim) -> Line {
        let runs = self
            .runs
            .iter()
            .filter(|entry| entry.run.system.name == system && claim.applies_to(&entry.run.cell));
        let checks = runs.filter_map(|entry| {
            let mut properties = entry.run.properties.iter();
            let property =
                properties.find(|property| claim.property.as_ref() == Some(&property.name))?;
            Some((entry, property))
        });
        let (checks, uncounted): (Vec<_>, Vec<_>) = checks.partition(|(entry, property)| {
            entry.is_conclusive()
                && property.asserted
                && !matches!(property.checked.verdict, Verdict::Unknown(_))
        });
        let is_unsettled = self.has_withheld_results(claim)
            || uncounted
                .iter()
                .any(|(_, property)| property.checked.verdict == Verdict::Invalid);
        let checks: Vec<(&RunResult, &Property)> = checks
            .into_iter()
            .map(|(entry, property)| (&entry.run, property))
            .collect();
        let mut violated = checks.iter().filter(|(_, property)| property.is_violated());
        // Runs of different plans are not added up.
        let plans: BTreeSet<_> = checks
            .iter()
            .map(|(run, _)| run_grouping_key(run))
            .collect();
        let violated_plans: BTreeSet<_> = violated
            .clone()
            .map(|(run, _)| run_grouping_key(run))
            .collect();
        let (times, all, noun) = match plans.len() {
            1 => (violated.clone().count(), checks.len(), "run"),
            tests => (violated_plans.len(), tests, "test"),
        };
        let all = text::plural(all as u64, noun);
        let seen = Span::Text(format!("in {times} of {all}"));
        match (checks.first(), violated.next(), claim.warns) {
            (_, None, _) if is_unsettled => vec![
                warning_span("not settled"),
                Span::Below("relevant results are withheld or not counted".to_owned()),
            ],
            (None, ..) => vec![warning_span("not settled")],
            (_, Some((run, _)), true) => vec![
                Span::Text("violated, as documented,".to_owned()),
                seen,
                plan_link(run),
            ],
            (_, Some((run, _)), false) => vec![failure_span("contradicted"), seen, plan_link(run)],
            (_, None, true) => vec![warning_span("not seen"), seen],
            (Some((_, property)), None, false) => {
                let passes = checks.iter().map(|(_, property)| &property.checked);
                let evidence_totals = evidence_totals(&property.name, passes);
                vec![
                    pass_span("not contradicted"),
                    Span::Text(format!("in {all}")),
                    Span::Below(evidence_totals),
                ]
            }
        }
    }
}

fn quote_claim(system: &str, claim: &Claim) -> Line {
    let source = format!("documentation of {system} {}", claim.version);
    let mut quotation = vec![
        Span::Quote(claim.quote.clone()),
        Span::Below(String::new()),
        Span::Link(source, claim.url.clone()),
    ];
    if !claim.note.is_empty() {
        quotation.push(Span::Below(claim.note.clone()));
    }
    quotation
}
