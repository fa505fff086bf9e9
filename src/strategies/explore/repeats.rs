//! Repeats the trials that saw a symptom and could not decide it. One that recurs may be a bug.

use super::record::{Search, Trial};

/// How often a trial is repeated, unless that shows a violation or a failed recovery first.
const REPEATS: usize = 2;
/// No further trial is repeated once this many symptoms have recurred.
const RECURRING_MAX: usize = 3;

impl Search {
    fn repeats_of(&self, trial: &Trial) -> Vec<&Trial> {
        Vec::from_iter(
            self.trials
                .iter()
                .filter(|it| it.repeats == Some(trial.number)),
        )
    }

    /// The drawn trials with a symptom. A search of an earlier release marked only failed recoveries.
    pub(super) fn suspect_trials(&self) -> impl Iterator<Item = &Trial> {
        let drawn = self.trials.iter().filter(|it| it.repeats.is_none());
        drawn.filter(|it| it.has_symptom || it.is_unrecovered)
    }

    fn has_recurred(&self, trial: &Trial) -> bool {
        self.repeats_of(trial).iter().any(|it| it.is_unrecovered)
    }

    /// A trial whose system did not recover in a repeat, or in the trial itself if no repeat reached a
    /// verdict.
    pub(super) fn unresolved_trial(&self) -> Option<&Trial> {
        self.suspect_trials().find(|trial| {
            let is_cleared = self.repeats_of(trial).iter().any(|it| it.has_verdict());
            self.has_recurred(trial) || trial.is_unrecovered && !is_cleared
        })
    }

    /// The next trial to repeat, other than those in progress.
    pub(super) fn next_to_repeat(&self, in_progress: &[u64]) -> Option<&Trial> {
        let recurring = self
            .suspect_trials()
            .filter(|it| self.has_recurred(it))
            .count();
        self.suspect_trials().find(|trial| {
            let repeats = self.repeats_of(trial);
            recurring < RECURRING_MAX
                && repeats.len() < REPEATS
                && repeats
                    .iter()
                    .all(|it| it.violations.is_empty() && !it.is_unrecovered)
                && !in_progress.contains(&trial.number)
        })
    }
}

#[cfg(test)]
mod tests {
    use records::result::Outcome;

    use super::*;
    use crate::strategies::explore::findings::tests::add_trial;

    /// A trial and its repeats: `p` passed, `s` has a symptom, `u` did not recover, `v` is a violation.
    fn search_of(outcomes: &str) -> Search {
        let mut search = Search::default();
        for (index, outcome) in outcomes.chars().enumerate() {
            add_trial(
                &mut search,
                &[],
                if outcome == 'v' { &["gap/a"] } else { &[] },
            );
            let trial = &mut search.trials[index];
            trial.repeats = (index > 0).then_some(1);
            (trial.has_symptom, trial.is_unrecovered) = ("su".contains(outcome), outcome == 'u');
            if trial.has_symptom {
                trial.outcome = Outcome::Inconclusive;
            }
        }
        search
    }

    #[test]
    fn a_symptom_is_repeated_twice_and_a_failed_recovery_prevents_a_pass_if_it_recurs() {
        for (outcomes, is_due, is_unresolved) in [
            ("p", false, false),
            ("s", true, false),
            ("sp", true, false),
            ("ssp", false, false),
            ("sss", false, false),
            ("sv", false, false),
            ("u", true, true),
            ("upp", false, false),
            ("upu", false, true),
        ] {
            let search = search_of(outcomes);
            let found = (
                search.next_to_repeat(&[]).is_some(),
                search.unresolved_trial().is_some(),
            );
            assert_eq!(found, (is_due, is_unresolved), "{outcomes}");
        }
        assert!(search_of("s").next_to_repeat(&[1]).is_none());
    }
}
