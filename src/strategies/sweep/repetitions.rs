//! Which cases a sweep repeats, and which runs a repetition must not hide.

use std::collections::BTreeSet;

use super::record::{Case, Sweep};

/// How often a case of a finding is repeated with new clients.
pub(super) const REPETITIONS: usize = 2;
/// How many cases of a finding are repeated at most.
const CASES_MAX: usize = 3;

impl Case {
    fn was_repeated(&self) -> bool {
        let since_violation = self
            .own_runs()
            .skip_while(|it| it.status.undocumented().is_none());
        since_violation.count() > REPETITIONS
    }
}

impl Sweep {
    /// Another case for each finding that no repetition has shown. One case may need a lucky race,
    /// while another shows the same bug every time.
    pub(super) fn cases_to_repeat(&self) -> BTreeSet<usize> {
        let unconfirmed = self.findings().into_iter().filter(|it| it.repeated == 0);
        let next = unconfirmed.filter_map(|finding| {
            let (tried, untried): (Vec<usize>, Vec<usize>) = finding
                .cases
                .iter()
                .partition(|&&it| self.cases[it].was_repeated());
            untried.first().copied().filter(|_| tried.len() < CASES_MAX)
        });
        next.collect()
    }

    /// Moves the runs in these directories out of each case that passed, into a case of their own.
    pub(super) fn separate_runs(&mut self, dirs: &BTreeSet<String>) {
        let mut separated = Vec::new();
        for case in &mut self.cases {
            if case.entry().is_some_and(|it| it.status.is_pass()) {
                let runs = Vec::from_iter(case.runs.extract_if(.., |it| dirs.contains(&it.dir)));
                if !runs.is_empty() {
                    separated.push(Case {
                        runs,
                        ..case.clone()
                    });
                }
            }
        }
        self.cases.extend(separated);
    }
}

#[cfg(test)]
mod tests {
    use records::result::Exit;

    use crate::strategies::sweep::findings::tests::sweep_of;

    #[test]
    fn up_to_three_cases_are_tried_until_one_repeats() {
        let next = |cases: &[&str]| Vec::from_iter(sweep_of(cases).cases_to_repeat());
        let lucky = " alone acquire drop: x passed passed";
        let untried = " alone acquire late: missed missed x";
        assert_eq!(next(&[lucky, untried, untried]), [1]);
        assert_eq!(next(&[lucky, lucky, untried]), [2]);
        assert!(next(&[lucky]).is_empty());
        assert!(next(&[lucky, lucky, lucky, untried]).is_empty());
        assert!(next(&[" alone acquire drop: x passed x", untried]).is_empty());
    }

    #[test]
    fn passing_recordings_do_not_hide_a_separated_one() {
        let mut sweep = sweep_of(&[
            " waits -: passed undecided passed",
            " waits acquire drop: passed",
        ]);
        assert_eq!(sweep.exit(), Exit::Passed);
        sweep.separate_runs(&["runs/L2".to_owned()].into());
        assert_eq!(sweep.exit(), Exit::Inconclusive);
    }
}
