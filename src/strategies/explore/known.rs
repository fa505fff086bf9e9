//! Applies the current known violations to the trials and findings of earlier sessions.

use records::result::{Known, Outcome};

use super::record::{Anomaly, Search, Trial};

pub fn issue_of(known: &[Known], anomaly: &Anomaly) -> Option<String> {
    let entry = known
        .iter()
        .find(|it| it.covers_fingerprint(&anomaly.fingerprint));
    entry.map(|it| it.issue.clone())
}

impl Trial {
    pub(super) fn apply_known(&mut self, known: &[Known]) {
        for violation in &mut self.violations {
            violation.known = issue_of(known, &violation.anomaly);
        }
        if self.violations.iter().any(|it| it.known.is_none()) {
            self.outcome = Outcome::Violation;
        } else if self.outcome == Outcome::Violation {
            self.outcome = Outcome::KnownViolation;
        }
    }
}

impl Search {
    /// Replaces the known violations by these, none of which has expired.
    pub fn set_known(&mut self, known: Vec<Known>) {
        for finding in &mut self.findings {
            finding.known = issue_of(&known, &finding.anomaly);
            // A known finding must not go on explaining the other anomalies of its runs.
            if finding.known.is_some() {
                finding.evidence.anomalies.clear();
            }
        }
        for at in 0..self.trials.len() {
            self.trials[at].apply_known(&known);
            let trial = self.trials[at].clone();
            if !self
                .new_findings()
                .any(|it| it.trials.contains(&trial.number))
            {
                self.assign_violations(&trial);
            }
        }
        self.known = Some(known);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::explore::findings::tests::add_trial;

    #[test]
    fn a_removed_entry_makes_a_finding_new_and_an_added_one_hides_no_other() {
        let mut search = Search::default();
        add_trial(&mut search, &[], &["known/a"]);
        add_trial(&mut search, &[], &["gap/a", "lost/a"]);
        search.set_known(vec![Known {
            fingerprint: "gap".to_owned(),
            issue: String::new(),
            owner: String::new(),
            expires: chrono::NaiveDate::MAX,
        }]);
        let new = search.new_findings().map(|it| &it.anomaly.fingerprint);
        assert_eq!(Vec::from_iter(new), ["known", "lost"]);
    }
}
