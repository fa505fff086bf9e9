//! The top of a report: withheld results, findings and recommendations.

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Block, Line, Span, failure_span, line, pass_span, warning_span};
use super::report::{NO_RESULT, Report};
use super::runs::system_and_version;
use super::trials::Trial;
use crate::{impact, text};

/// The maximum number of tests that a conclusion links to; larger groups appear only in the table.
const TESTS_NAMED_MAX: usize = 3;

/// The conclusion about a system from one repeated test, most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Conclusion {
    BrokenPromise,
    OtherViolation,
    DocumentedLimit,
    UnfencedLease,
    Unsettled,
    /// A pass with this [`impact::stoppage`].
    Stopped(&'static str),
    Passed,
}

impl Report {
    pub(super) fn conclusions_section(
        &self,
        trials: &[Trial<'_>],
        summary: &[String],
    ) -> Vec<Block> {
        let mut blocks = Vec::new();
        if let others @ 1.. = self.cells_in_other_shards() {
            let cells = text::plural(others as u64, "cell");
            blocks.push(Block::Text(vec![
                warning_span("This report is partial:"),
                Span::Text(format!("it lacks {cells} of other shards.")),
                Span::Code("schism merge".to_owned()),
                Span::Text("combines shards.".to_owned()),
            ]));
        }
        if !self.withheld.is_empty() {
            let cells = text::plural(self.withheld.len() as u64, "cell");
            let text = format!(
                "for {cells}, until they are reproduced and disclosed. This report is incomplete and does not show that the system is correct."
            );
            blocks.push(Block::Text(vec![
                warning_span("Results were withheld"),
                Span::Text(text),
            ]));
        }
        blocks.extend(summary.iter().map(line).map(Block::Text));
        let mut groups: BTreeMap<Conclusion, Vec<&Trial<'_>>> = BTreeMap::new();
        for trial in trials {
            let conclusion = self.classify_trial(trial);
            groups.entry(conclusion).or_default().push(trial);
        }
        let mut items: Vec<Line> = groups
            .iter()
            .map(|(&conclusion, trials)| describe_conclusion(conclusion, trials))
            .collect();
        let uncounted = (self.runs.len() - self.conclusive_runs().count()) as u64;
        if uncounted > 0 {
            let runs = text::plural(uncounted, "run") + " (inconclusive, failed or voided)";
            items.push(vec![
                warning_span("Not counted:"),
                Span::Link(runs, "#limits".to_owned()),
            ]);
        }
        let missing = self.absent.values().filter(|why| *why == NO_RESULT).count() as u64;
        if missing > 0 {
            items.push(vec![
                warning_span("Did not finish:"),
                Span::Link(text::plural(missing, "cell"), "#limits".to_owned()),
            ]);
        }
        blocks.push(Block::List(items));
        blocks
    }

    fn classify_trial(&self, trial: &Trial<'_>) -> Conclusion {
        let run = trial.first_run();
        let claims = self.system_facts_for(run).flat_map(|facts| &facts.claims);
        let warnings: BTreeSet<bool> = claims
            .filter(|claim| {
                claim.applies_to(&run.cell)
                    && trial
                        .violations()
                        .any(|violated| claim.property.as_ref() == Some(&violated.name))
            })
            .map(|claim| claim.warns)
            .collect();
        match warnings.first() {
            _ if trial.passed() => {
                impact::stoppage(&trial.impacts()).map_or(Conclusion::Passed, Conclusion::Stopped)
            }
            _ if trial.violations().next().is_none() => Conclusion::Unsettled,
            _ if trial.has_only_unfenced_stale_writes() => Conclusion::UnfencedLease,
            Some(false) => Conclusion::BrokenPromise,
            Some(true) => Conclusion::DocumentedLimit,
            None => Conclusion::OtherViolation,
        }
    }
}

fn describe_conclusion(conclusion: Conclusion, trials: &[&Trial<'_>]) -> Line {
    let tests = text::plural(trials.len() as u64, "test");
    let systems: BTreeSet<String> = trials
        .iter()
        .map(|trial| system_and_version(trial.first_run()))
        .collect();
    let systems = Vec::from_iter(systems).join(", ");
    let (label, text) = match conclusion {
        Conclusion::BrokenPromise => (
            failure_span("This service broke its promise:"),
            format!(
                "{systems}, in {tests}. Do not rely on the contradicted claim in this version."
            ),
        ),
        Conclusion::OtherViolation => (
            failure_span("Violation outside the quoted claims:"),
            format!("{systems}, in {tests}."),
        ),
        Conclusion::DocumentedLimit => (
            failure_span("Documented limit:"),
            format!("{systems}, in {tests}."),
        ),
        Conclusion::UnfencedLease => (
            Span::Verdict("warn", "✗ Any unfenced lease does this:".to_owned()),
            format!(
                "a former holder's write was accepted in {tests}. No lock service can prevent it; have the resource check a fencing token."
            ),
        ),
        Conclusion::Unsettled => (warning_span("Not settled:"), format!("{tests}.")),
        Conclusion::Stopped(stoppage) => (
            Span::Verdict("warn", format!("✓ Passed, but {stoppage}:")),
            format!("{tests}."),
        ),
        Conclusion::Passed => (pass_span("Passed:"), format!("{tests}.")),
    };
    let is_named = conclusion != Conclusion::Passed && trials.len() <= TESTS_NAMED_MAX;
    let links = trials
        .iter()
        .filter(|_| is_named)
        .map(|trial| trial.details_link(&trial.first_run().cell));
    [label, Span::Text(text)].into_iter().chain(links).collect()
}
