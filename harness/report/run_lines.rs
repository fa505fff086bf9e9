//! The lines with which reports qualify the outcome of a run.

use checkers::impact::Impact;
use records::result::{Outcome, RunResult};

use crate::text;

pub trait RunLines {
    /// The blind spots, each as a line for a report.
    fn blind_spot_lines(&self) -> impl Iterator<Item = String>;

    /// The accounts of `availability`, each as a line for a report, except one that the run's
    /// sentence shows in full.
    fn account_lines(&self) -> impl Iterator<Item = String>;

    /// The accounts that a summary prints. A run with the expected result has no need of them.
    fn account_lines_unless_passed(&self) -> impl Iterator<Item = String>;

    /// The worst impacts, each as a line for a report.
    fn impact_lines(&self) -> Vec<String>;

    /// The recommended changes to the suite, each as a line for a report.
    fn warnings(&self) -> impl Iterator<Item = String>;

    /// How to measure these outages of the run precisely, if its cell can.
    fn precision_hint(&self, impacts: &[Impact]) -> Option<&'static str>;
}

impl RunLines for RunResult {
    fn blind_spot_lines(&self) -> impl Iterator<Item = String> {
        let spots = self.blind_spots().into_iter();
        spots.map(|spot| format!("blind spot: {}", text::truncate_long(&spot.text)))
    }

    fn account_lines(&self) -> impl Iterator<Item = String> {
        let shown = text::truncate_long(&self.sentence);
        let violations = self
            .availability()
            .filter_map(|checked| Some(&checked.counterexample.as_ref()?.summary))
            .filter(move |summary| !shown.contains(&text::capitalised(summary)));
        let others = self.availability().flat_map(|checked| &checked.accounts);
        violations
            .chain(others)
            .map(|account| text::account_line(account))
    }

    fn account_lines_unless_passed(&self) -> impl Iterator<Item = String> {
        self.account_lines()
            .filter(|_| self.counts_as() != Outcome::Passed)
    }

    fn impact_lines(&self) -> Vec<String> {
        let lines = crate::impact::lines(&self.impacts());
        lines.iter().map(|line| text::truncate_long(line)).collect()
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        let results = self.properties.iter().map(|property| &property.checked);
        let warnings = results
            .chain([&self.coverage])
            .flat_map(|checked| &checked.warnings);
        warnings.map(|warning| format!("warning: {warning}"))
    }

    fn precision_hint(&self, impacts: &[Impact]) -> Option<&'static str> {
        crate::impact::precision_hint(impacts).filter(|_| self.has_unused_probe)
    }
}
