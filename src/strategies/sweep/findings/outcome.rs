//! The outcome of a whole sweep: its exit code, and what keeps it from passing.

use records::result::Exit;
use report::plural;

use crate::strategies::sweep::record::{Case, Status, Step, Sweep};

impl Sweep {
    pub fn exit(&self) -> Exit {
        if self.findings().iter().any(|it| it.known.is_none()) {
            Exit::Violation
        } else if self.is_merged && self.unfinished.is_some() {
            Exit::Harness
        } else if self.gaps().is_empty() {
            Exit::Passed
        } else {
            Exit::Inconclusive
        }
    }

    /// The number of cases whose entry has such a status.
    pub fn count_entries(&self, is_counted: impl Fn(&Status) -> bool) -> usize {
        self.cases
            .iter()
            .filter_map(Case::entry)
            .filter(|it| is_counted(&it.status))
            .count()
    }

    /// The cases of each step, and those of each quiet conversation, in the order of the plan.
    pub fn cases_by_step(&self) -> Vec<Vec<usize>> {
        fn place(case: &Case) -> (&str, &str, Option<&Step>) {
            (
                &case.variant,
                &case.script,
                case.aim.as_ref().map(|it| &it.step),
            )
        }
        let mut steps: Vec<Vec<usize>> = Vec::new();
        for (index, case) in self.cases.iter().enumerate() {
            match steps
                .iter_mut()
                .rfind(|it| place(&self.cases[it[0]]) == place(case))
            {
                Some(step) => step.push(index),
                None => steps.push(vec![index]),
            }
        }
        steps
    }

    /// Why the sweep is inconclusive, unless it has a finding.
    pub fn gaps(&self) -> Vec<String> {
        let mut gaps = Vec::from_iter(
            self.unfinished
                .iter()
                .map(|why| format!("the sweep is unfinished: {why}")),
        );
        let mut with_fault = self
            .cases
            .iter()
            .filter(|it| it.aim.is_some())
            .filter_map(Case::entry);
        // A shard has only some of the faults, so the merge decides whether they suffice.
        let is_whole = self.shard.is_none_or(|it| it.count() == 1);
        if is_whole && !with_fault.any(|it| it.status.is_pass()) {
            gaps.push("no cell with a fault passed".to_owned());
        }
        let undecided =
            self.cases.len() - self.count_entries(|it| !matches!(it, Status::Undecided(_)));
        if undecided > 0 {
            gaps.push(format!(
                "{} had no verdict",
                plural(undecided as u64, "cell")
            ));
        }
        let is_missed = |&index: &usize| {
            self.cases[index]
                .entry()
                .is_some_and(|it| it.status == Status::NotReached)
        };
        let missed = self
            .cases_by_step()
            .iter()
            .filter(|step| step.iter().all(is_missed))
            .count();
        if is_whole && missed > 0 {
            gaps.push(format!(
                "no fault reached {}",
                plural(missed as u64, "message")
            ));
        }
        gaps
    }
}
