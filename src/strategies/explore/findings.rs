//! Groups the violations of a search into findings, by anomaly and smallest plan.
//!
//! A minimized finding explains a violation that has its anomaly, in a trial that has all features
//! of its plan. Any other violation joins a finding that is yet to be minimized and has its anomaly and
//! similar faults, or opens one. So a finding never absorbs a violation that happened without its
//! cause.

use std::collections::BTreeSet;

use super::record::{Anomaly, Evidence, Finding, Search, Stage, Trial, Violation};
use crate::runner::repetition::Rate;

/// How many trials of a finding are repeated before the search gives up on reproducing it.
const ATTEMPTS_MAX: u32 = 3;
/// How many plans of one anomaly are minimized as soon as they are found.
const PLANS_PER_ANOMALY: usize = 2;

impl Finding {
    pub fn is_minimized(&self) -> bool {
        matches!(self.stage, Stage::Minimized | Stage::PartlyMinimized)
    }

    pub(super) fn has_anomaly(&self, anomaly: &Anomaly) -> bool {
        let mut all = self.evidence.anomalies.iter().chain([&self.anomaly]);
        all.any(|own| {
            if self.evidence.any_wording {
                own.fingerprint == anomaly.fingerprint
            } else {
                own == anomaly
            }
        })
    }

    fn explains(&self, trial: &Trial, anomaly: &Anomaly) -> bool {
        self.is_minimized()
            && self.has_anomaly(anomaly)
            && self.evidence.features.is_subset(&trial.features)
    }

    fn add_trial(&mut self, trial: &Trial) {
        if !self.trials.contains(&trial.number) {
            self.trials.push(trial.number);
            self.workloads.extend(trial.workloads().cloned());
        }
    }

    /// Makes a trial the one to minimize.
    fn start_from(&mut self, trial: &Trial, violation: &Violation) {
        (self.origin, self.stage) = (trial.number, Stage::Found);
        self.evidence = Evidence {
            summary: violation.summary.clone(),
            after_ms: violation.after_ms,
            plan: trial.plan.clone(),
            features: trial.features.clone(),
            effects: trial.effects.clone(),
            anomalies: trial
                .violations
                .iter()
                .filter(|it| it.set_aside.is_none())
                .map(|it| it.anomaly.clone())
                .collect(),
            run: trial.run.clone(),
            ..Evidence::default()
        };
    }

    /// Whether two findings have the same anomaly and, but for needless features, the same plan.
    pub(super) fn is_same_as(&self, other: &Finding) -> bool {
        let ours = &self.evidence.features;
        let theirs = &other.evidence.features;
        let same_anomaly = self.has_anomaly(&other.anomaly) || other.has_anomaly(&self.anomaly);
        match (self.is_minimized(), other.is_minimized()) {
            // The runs of one finding may show another bug too.
            _ if self.anomaly.fingerprint != other.anomaly.fingerprint => false,
            _ if self.sweep_facts.is_some() || other.sweep_facts.is_some() => false,
            _ if !self.is_new() || !other.is_new() => {
                self.known == other.known && self.set_aside == other.set_aside
            }
            (true, true) if ours == theirs => true,
            (true, true) => same_anomaly && (ours.is_subset(theirs) || theirs.is_subset(ours)),
            (false, false) => {
                self.anomaly == other.anomaly && self.has_effects_like(&other.evidence.effects)
            }
            _ => false,
        }
    }

    /// Changes its number, also in the id of its cell.
    pub(super) fn renumber(&mut self, number: u64) {
        let id = |number| format!("id = \"finding-{number}\"");
        self.evidence.cell = self
            .evidence
            .cell
            .replacen(&id(self.number), &id(number), 1);
        self.number = number;
    }

    /// Adds the trials of a finding that is the same, and keeps the smaller plan.
    pub(super) fn absorb(&mut self, mut other: Finding) {
        other.renumber(self.number);
        if other.evidence.features.len() < self.evidence.features.len() {
            std::mem::swap(&mut self.evidence, &mut other.evidence);
            (self.origin, self.stage) = (other.origin, other.stage);
        }
        self.evidence.anomalies.extend(other.evidence.anomalies);
        self.evidence.anomalies.insert(other.anomaly);
        self.evidence.any_wording |= other.evidence.any_wording;
        other.trials.retain(|trial| !self.trials.contains(trial));
        self.trials.extend(other.trials);
        self.workloads.extend(other.workloads);
    }
}

impl Search {
    pub fn trial(&self, number: u64) -> Option<&Trial> {
        self.trials.iter().find(|trial| trial.number == number)
    }

    /// The findings that are neither known nor set aside.
    pub fn new_findings(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|one| one.is_new())
    }

    /// Sets the `--control` arguments. If they differ, the findings are followed up again.
    pub fn set_control(&mut self, control: Vec<String>) {
        if control == self.control {
            return;
        }
        for finding in &mut self.findings {
            finding.evidence.control = Rate::default();
            if finding.is_minimized() && !control.is_empty() {
                finding.stage = Stage::Found;
            }
        }
        self.control = control;
    }

    /// The findings grouped by their causes: new ones first, minimized before others, and those of
    /// one fingerprint together.
    pub fn causes(&self) -> Vec<Finding> {
        let mut causes = super::causes::group(&self.findings);
        causes.sort_by_key(|it| {
            (
                !it.is_new(),
                !it.is_minimized(),
                it.anomaly.fingerprint.clone(),
            )
        });
        causes
    }

    /// Whether a trial with these features would probably show a minimized finding again.
    pub(super) fn avoids(&self, workloads: &[&str], features: &BTreeSet<String>) -> bool {
        self.findings.iter().any(|finding| {
            finding.is_minimized()
                && workloads.iter().any(|&it| finding.workloads.contains(it))
                && finding.evidence.features.is_subset(features)
        })
    }

    /// The first violation of a trial that is new and not explained.
    pub(super) fn unexplained<'t>(&self, trial: &'t Trial) -> Option<&'t Violation> {
        trial.violations.iter().find(|violation| {
            let explains = |finding: &Finding| finding.explains(trial, &violation.anomaly);
            violation.is_new() && !self.findings.iter().any(explains)
        })
    }

    /// Adds the violations of a trial to the findings.
    pub(super) fn assign_violations(&mut self, trial: &Trial) {
        let unexplained = self.unexplained(trial);
        for violation in &trial.violations {
            let is_unexplained = unexplained.is_some_and(|first| std::ptr::eq(first, violation));
            let takes = |finding: &&mut Finding| match violation.is_new() {
                _ if finding.sweep_facts.is_some() => false,
                false => {
                    finding.known == violation.known
                        && finding.set_aside == violation.set_aside
                        && finding.anomaly.fingerprint == violation.anomaly.fingerprint
                }
                true if is_unexplained => {
                    finding.is_new()
                        && !finding.is_minimized()
                        && finding.anomaly == violation.anomaly
                        && finding.has_effects_like(&trial.effects)
                }
                true => finding.explains(trial, &violation.anomaly),
            };
            if let Some(finding) = self.findings.iter_mut().find(takes) {
                finding.add_trial(trial);
                if finding.stage == Stage::NotReproduced && finding.failed_attempts < ATTEMPTS_MAX {
                    finding.start_from(trial, violation);
                }
            } else if is_unexplained || !violation.is_new() {
                self.findings_opened += 1;
                let mut finding = Finding {
                    number: self.findings_opened,
                    anomaly: violation.anomaly.clone(),
                    known: violation.known.clone(),
                    set_aside: violation.set_aside.clone(),
                    ..Finding::default()
                };
                finding.add_trial(trial);
                finding.start_from(trial, violation);
                self.findings.push(finding);
            }
        }
    }

    /// The finding to minimize next: one whose fingerprint has the fewest minimized findings, and
    /// none in progress. An anomaly that keeps recurring with other plans is probably one bug with
    /// many causes, and waits until it `is_late`.
    pub fn next_to_minimize(&self, in_progress: &[u64], is_late: bool) -> Option<&Finding> {
        let alike = |of: &Finding| {
            let fingerprint = of.anomaly.fingerprint.clone();
            let all = self.findings.iter();
            all.filter(move |other| other.anomaly.fingerprint == fingerprint)
        };
        self.new_findings()
            .filter(|finding| finding.stage == Stage::Found && !finding.stands_alone())
            .filter(|finding| {
                let done = alike(finding).filter(|other| other.is_minimized());
                let same = done.filter(|other| other.has_anomaly(&finding.anomaly));
                is_late || same.count() < PLANS_PER_ANOMALY
            })
            .filter(|finding| !alike(finding).any(|other| in_progress.contains(&other.number)))
            .min_by_key(|finding| alike(finding).filter(|other| other.is_minimized()).count())
    }

    /// Stores the result of minimizing a finding, and regroups the violations that it may explain.
    /// Returns the number of the finding that it has become part of.
    pub(super) fn conclude_finding(
        &mut self,
        number: u64,
        (stage, evidence): (Stage, Evidence),
        in_progress: &[u64],
    ) -> u64 {
        let Some(index) = self.findings.iter().position(|one| one.number == number) else {
            return number;
        };
        let mut finding = self.findings.remove(index);
        (finding.stage, finding.evidence) = (stage, evidence);
        if !finding.is_minimized() {
            self.retry_with_later_trial(&mut finding);
            self.findings.insert(index, finding);
            return number;
        }
        // Its other trials have its anomaly, but perhaps not its cause.
        let mut loose = std::mem::take(&mut finding.trials);
        loose.retain(|&trial| trial != finding.origin);
        finding.workloads.clear();
        if let Some(origin) = self.trial(finding.origin) {
            finding.add_trial(origin);
        }
        let same = |other: &&mut Finding| other.is_same_as(&finding);
        let number = if let Some(earlier) = self.findings.iter_mut().find(same) {
            earlier.absorb(finding);
            earlier.number
        } else {
            self.findings.insert(index, finding);
            number
        };
        loose.extend(self.remove_explained_findings(in_progress));
        for number in loose {
            if let Some(trial) = self.trial(number).cloned() {
                self.assign_violations(&trial);
            }
        }
        number
    }

    fn retry_with_later_trial(&self, finding: &mut Finding) {
        if finding.stage != Stage::NotReproduced {
            return;
        }
        finding.failed_attempts += 1;
        let later = finding.trials.iter().skip_while(|&&n| n != finding.origin);
        let next = later.copied().nth(1).and_then(|number| self.trial(number));
        if let Some(trial) = next.filter(|_| finding.failed_attempts < ATTEMPTS_MAX)
            && let Some(violation) =
                (trial.violations.iter()).find(|one| one.anomaly == finding.anomaly)
        {
            finding.start_from(trial, violation);
        }
    }

    /// Removes the unminimized findings whose origin a minimized one explains, and returns their
    /// trials.
    pub(super) fn remove_explained_findings(&mut self, in_progress: &[u64]) -> Vec<u64> {
        let is_explained = |finding: &&Finding| {
            let origin = self.trial(finding.origin);
            let mut all = self.findings.iter();
            !finding.is_minimized()
                && !finding.stands_alone()
                && !in_progress.contains(&finding.number)
                && origin.is_some_and(|trial| all.any(|one| one.explains(trial, &finding.anomaly)))
        };
        let explained = self.new_findings().filter(is_explained);
        let numbers: Vec<u64> = explained.map(|finding| finding.number).collect();
        let removed = self
            .findings
            .extract_if(.., |finding| numbers.contains(&finding.number));
        removed.flat_map(|finding| finding.trials).collect()
    }
}

#[cfg(test)]
pub mod tests {
    use records::result::Outcome;

    use super::*;

    fn set_of(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|&name| name.to_owned()).collect()
    }

    /// Adds a trial of `watch`. Each anomaly is written as `fingerprint/wording`.
    pub fn add_trial(search: &mut Search, features: &[&str], anomalies: &[&str]) {
        let violation = |text: &&str| {
            let (fingerprint, wording) = text.split_once('/').unwrap();
            Violation {
                anomaly: Anomaly {
                    fingerprint: fingerprint.to_owned(),
                    wording: wording.to_owned(),
                },
                summary: (*text).to_owned(),
                after_ms: 1,
                known: (fingerprint == "known").then(|| "https://issue".to_owned()),
                set_aside: features.contains(&"limit").then(|| "a limit".to_owned()),
            }
        };
        let trial = Trial {
            parked: BTreeSet::new(),
            number: search.trials.len() as u64 + 1,
            workload: "watch".to_owned(),
            further_workloads: Vec::new(),
            settings: String::new(),
            repeats: None,
            scenarios: BTreeSet::new(),
            milestones: BTreeSet::new(),
            effects: BTreeSet::new(),
            held: BTreeSet::new(),
            has_symptom: false,
            features: set_of(features),
            faults: BTreeSet::new(),
            outcome: match anomalies {
                [] => Outcome::Passed,
                _ => Outcome::Violation,
            },
            sentence: String::new(),
            blind_spots: Vec::new(),
            is_unrecovered: false,
            at_ms: 0,
            duration_ms: 1,
            faulty_ms: 0,
            had_leader: true,
            behaviours: Vec::new(),
            violations: anomalies.iter().map(violation).collect(),
            plan: String::new(),
            run: None,
        };
        search.trials.push(trial.clone());
        search.assign_violations(&trial);
    }

    pub fn minimize(search: &mut Search, number: u64, features: &[&str]) -> u64 {
        let evidence = Evidence {
            features: set_of(features),
            ..Evidence::default()
        };
        search.conclude_finding(number, (Stage::Minimized, evidence), &[])
    }

    fn trials_by_finding(search: &Search) -> Vec<Vec<u64>> {
        let findings = search.findings.iter();
        findings.map(|finding| finding.trials.clone()).collect()
    }

    #[test]
    fn one_anomaly_with_two_causes_is_two_findings() {
        let mut search = Search::default();
        add_trial(&mut search, &["kill", "rate"], &["gap/a"]);
        add_trial(&mut search, &["kill"], &["gap/a"]);
        add_trial(&mut search, &["cut"], &["gap/a"]);
        assert_eq!(trials_by_finding(&search), [[1, 2, 3]]);
        assert!(!search.avoids(&["watch"], &set_of(&["kill", "rate"])));
        minimize(&mut search, 1, &["kill"]);
        assert_eq!(trials_by_finding(&search), [vec![1, 2], vec![3]]);
        assert_eq!(search.next_to_minimize(&[], false).unwrap().origin, 3);
        assert!(search.avoids(&["watch"], &set_of(&["kill", "cut"])));
        assert!(!search.avoids(&["watch"], &set_of(&["cut"])));
        assert!(!search.avoids(&["set"], &set_of(&["kill"])));
    }

    #[test]
    fn another_wording_is_another_finding_unless_it_has_the_same_plan() {
        let mut search = Search::default();
        add_trial(&mut search, &["progress"], &["gap/a"]);
        minimize(&mut search, 1, &["progress"]);
        add_trial(&mut search, &["progress", "skip"], &["gap/b"]);
        assert_eq!(minimize(&mut search, 2, &["progress", "skip"]), 2);
        add_trial(&mut search, &["progress", "rate"], &["gap/c"]);
        assert_eq!(minimize(&mut search, 3, &["progress"]), 1);
        add_trial(&mut search, &["progress"], &["gap/c"]);
        assert_eq!(trials_by_finding(&search), [vec![1, 3, 4], vec![2]]);
    }

    #[test]
    fn a_finding_whose_runs_also_show_an_earlier_one_stays_separate() {
        let mut search = Search::default();
        add_trial(&mut search, &["progress"], &["gap/a"]);
        minimize(&mut search, 1, &["progress"]);
        add_trial(&mut search, &["progress", "kill"], &["gap/a", "lost/a"]);
        let evidence = Evidence {
            features: set_of(&["progress", "kill"]),
            anomalies: BTreeSet::from([search.findings[0].anomaly.clone()]),
            ..Evidence::default()
        };
        let number = search.conclude_finding(2, (Stage::Minimized, evidence), &[]);
        assert_eq!((number, search.findings.len()), (2, 2));
    }

    #[test]
    fn a_known_or_explained_violation_does_not_hide_another_in_its_trial() {
        let mut search = Search::default();
        add_trial(&mut search, &["kill"], &["gap/a"]);
        minimize(&mut search, 1, &["kill"]);
        add_trial(&mut search, &["kill"], &["known/a", "gap/a", "crash/a"]);
        let new = search.new_findings().map(|one| &one.anomaly.fingerprint);
        assert_eq!(Vec::from_iter(new), ["gap", "crash"]);
        assert_eq!(search.findings.len(), 3);
    }

    #[test]
    fn a_violation_that_is_set_aside_fails_nothing_and_joins_no_other_finding() {
        let mut search = Search {
            is_complete: true,
            ..Search::default()
        };
        add_trial(&mut search, &["limit"], &["gap/a"]);
        assert_eq!(search.verdict().0, records::result::Exit::Passed);
        assert!(search.next_to_minimize(&[], true).is_none());
        add_trial(&mut search, &["kill"], &["gap/a"]);
        minimize(&mut search, 2, &[]);
        add_trial(&mut search, &["limit", "kill"], &["gap/a"]);
        search.set_known(Vec::new());
        assert_eq!(trials_by_finding(&search), [vec![1, 3], vec![2]]);
        assert_eq!(
            Vec::from_iter(search.causes().iter().map(Finding::is_new)),
            [true, false]
        );
    }

    #[test]
    fn a_finding_that_does_not_reproduce_stays_and_is_retried_with_later_trials() {
        let mut search = Search::default();
        for attempt in 1..=5 {
            add_trial(&mut search, &["kill"], &["gap/a"]);
            let next = search
                .next_to_minimize(&[], false)
                .map(|finding| finding.origin);
            assert_eq!(next, (attempt <= 3).then_some(attempt));
            if next.is_some() {
                search.conclude_finding(1, (Stage::NotReproduced, Evidence::default()), &[]);
            }
        }
        assert_eq!(trials_by_finding(&search), [[1, 2, 3, 4, 5]]);
    }

    #[test]
    fn a_smaller_plan_gets_the_id_of_the_finding_that_absorbs_it() {
        let finding = |number, features: &[&str]| Finding {
            number,
            evidence: Evidence {
                features: set_of(features),
                cell: format!("id = \"finding-{number}\"\nseed = {number}"),
                ..Evidence::default()
            },
            ..Finding::default()
        };
        let mut first = finding(1, &["rate", "keys"]);
        first.absorb(finding(2, &["rate"]));
        assert_eq!(first.evidence.cell, "id = \"finding-1\"\nseed = 2");
    }

    #[test]
    fn unminimized_violations_under_unlike_faults_keep_a_plan_each() {
        use crate::strategies::effects::Effect::{Delay, LostUnsyncedData, Restart};
        let mut source = Search::default();
        let mut search = Search::default();
        for effects in [
            &[Restart][..],
            &[Restart, LostUnsyncedData],
            &[Delay],
            &[Restart, Delay],
        ] {
            add_trial(&mut source, &[], &["lost/a"]);
            let trial = source.trials.last_mut().unwrap();
            trial.effects.extend(effects);
            search.assign_violations(trial);
        }
        assert_eq!(trials_by_finding(&search), [vec![1, 4], vec![2], vec![3]]);
        assert!(!search.findings[0].is_same_as(&search.findings[1]));
        assert_eq!(search.causes().len(), 3);
    }
}
