//! The first changes of every set: those that correct a defect of the files.

use super::{Search, Step, add_step};
use crate::strategies::assess::candidates::variant_of;
use crate::strategies::assess::record::{Problem, Variant};

impl Search<'_> {
    /// A step for each defect that the user has not accepted. The files justify it, so no run must.
    pub(super) fn corrections(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for result in self.events.clone() {
            for (note, risk) in self.all.defects(result) {
                let mut remedies = self.catalogue.remedies(&[]).into_iter();
                let correction = remedies.find(|it| note.correction.as_ref() == Some(&it.about));
                let Some(candidate) = correction else {
                    continue;
                };
                if self.all.known_risk(&result.event, risk).is_some() {
                    continue;
                }
                let problem = Problem {
                    event: result.event.id.clone(),
                    risk,
                    target: 0,
                };
                let set = vec![candidate.clone()];
                let mut variants = [Variant::default(), variant_of(&set)];
                // Runs that show the defect can also show that the correction works.
                if let Some(trial) = self.trial([Vec::new(), set], &problem) {
                    if trial.comparison.without.hits() > 0 {
                        trial.want_for(&mut self.confirmations, trial.comparison.proof(1));
                    }
                    variants = trial.series.map(|series| series.variant);
                }
                let step = Step {
                    candidate,
                    base: Vec::new(),
                    problems: vec![problem],
                    variants,
                    comparisons: 1,
                    is_confirmed: true,
                };
                add_step(&mut steps, step);
            }
        }
        self.add_removed_problems(&mut steps);
        steps
    }

    /// Gives each correction the other risks that went away with the corrections, if it may have caused that.
    fn add_removed_problems(&self, steps: &mut [Step]) {
        let set = super::candidates_of(steps);
        let (remaining, variant) = (self.problems(&set), variant_of(&set));
        for problem in self.problems(&[]) {
            let is_same = |it: &Problem| it.event == problem.event && it.risk == problem.risk;
            let result = self.all.event(&problem.event);
            let has_run = result.is_some_and(|it| !it.runs_of(&variant).is_empty());
            if has_run
                && !remaining.iter().any(is_same)
                && let Some(step) = steps.iter_mut().find(|it| it.candidate.may_help(&problem))
                && !step.problems.iter().any(is_same)
            {
                step.problems.push(problem);
            }
        }
    }
}
