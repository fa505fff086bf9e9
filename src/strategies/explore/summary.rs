//! The outcome of a search, and the figures that qualify it.

use std::collections::{BTreeMap, BTreeSet};

use checkers::log_pattern;
use records::result::{Exit, Outcome};
use report::plural;

use super::record::{FAULT_FEATURE, Search, Trial};

/// How many leading words of a message identify its kind.
const KIND_WORDS: usize = 8;

/// Messages of one kind.
pub(super) struct Group<'s> {
    pub count: u64,
    pub example: &'s str,
    /// The example's trial, one whose run was kept if there is any.
    pub trial: &'s Trial,
}

impl Search {
    pub(super) fn decided(&self) -> impl Iterator<Item = &Trial> + Clone {
        self.trials.iter().filter(|trial| trial.has_verdict())
    }

    /// The exit code, and its reason in a sentence. A search without findings passes only if it is
    /// complete, most trials reached a verdict, and these cover every workload and some fault.
    pub fn verdict(&self) -> (Exit, String) {
        let new = self.causes().iter().filter(|it| it.is_new()).count();
        let decided = self.decided().count();
        let trials = plural(self.trials.len() as u64, "run");
        let untested = self.untested_workloads().join(", ");
        let inconclusive = |why: String| (Exit::Inconclusive, format!("Inconclusive: {why}."));
        if new > 0 {
            let findings = plural(new as u64, "new finding");
            let sweep = self.sweep.as_ref().map_or("", |_| "the sweep and ");
            (Exit::Violation, format!("{findings} in {sweep}{trials}."))
        } else if !self.missing.is_empty() {
            let missing = self.missing.join("; ");
            (Exit::Harness, format!("Incomplete: {missing}."))
        } else if decided == 0 && self.outcome_count(Outcome::HarnessFailed) > 0 {
            (
                Exit::Harness,
                "The harness failed, and no run reached a verdict.".to_owned(),
            )
        } else if 2 * decided < self.trials.len() {
            inconclusive(format!("only {decided} of {trials} reached a verdict"))
        } else if let Some((feature, decided, all)) = self.feature_without_verdicts() {
            inconclusive(format!(
                "{decided} of {} with {feature} reached a verdict, which may be a bug",
                plural(all as u64, "run")
            ))
        } else if let Some(trial) = self.unresolved_trial() {
            inconclusive(format!(
                "the system did not recover in run {}, which may be a bug",
                trial.number
            ))
        } else if !self.is_complete {
            inconclusive(format!("unfinished after {trials}; `--resume` continues"))
        } else if !self.refused_faults.is_empty() {
            let names = Vec::from_iter(self.refused_faults.iter().map(String::as_str)).join(",");
            inconclusive(format!(
                "this host cannot inject some faults; use one that can, or pass `--skip-fault {names}`"
            ))
        } else if !untested.is_empty() {
            inconclusive(format!(
                "no run of {untested} reached a verdict; raise `--within`, or use `--skip-workload`"
            ))
        } else if !self.faults.is_empty() && self.untested_faults().len() == self.faults.len() {
            inconclusive("no fault took effect in a run with a verdict; raise `--within`".into())
        } else {
            let sentence =
                format!("No new finding in {trials}, of which {decided} reached a verdict.");
            (Exit::Passed, sentence)
        }
    }

    /// A fault or setting whose trials mostly lack a verdict, as when servers do not recover from
    /// it, with the numbers of its trials that have one and of all.
    fn feature_without_verdicts(&self) -> Option<(&str, usize, usize)> {
        let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for trial in self.trials.iter().filter(|it| it.repeats.is_none()) {
            for feature in &trial.features {
                let (decided, all) = counts.entry(feature).or_default();
                (*decided, *all) = (*decided + usize::from(trial.has_verdict()), *all + 1);
            }
        }
        let counts = counts.into_iter();
        counts
            .map(|(feature, (decided, all))| (feature, decided, all))
            .filter(|(feature, decided, all)| {
                3 * (decided + 1) <= *all
                    || (*decided == 0 && *all > 1 && feature.starts_with(FAULT_FEATURE))
            })
            .max_by_key(|(_, decided, all)| all - decided)
    }

    pub(super) fn outcome_count(&self, outcome: Outcome) -> usize {
        let trials = self.trials.iter();
        trials.filter(|trial| trial.outcome == outcome).count()
    }

    fn untested_workloads(&self) -> Vec<&str> {
        let all = self.workloads.iter().map(String::as_str);
        all.filter(|name| {
            !self
                .decided()
                .any(|trial| trial.workloads().any(|it| it == name))
        })
        .collect()
    }

    pub(super) fn untested_faults(&self) -> Vec<&str> {
        let all = self.faults.iter().map(String::as_str);
        all.filter(|name| !self.decided().any(|trial| trial.faults.contains(*name)))
            .collect()
    }

    fn missed_milestones(&self) -> Vec<&str> {
        let all = self.milestones.iter().map(String::as_str);
        all.filter(|name| {
            !self
                .trials
                .iter()
                .any(|trial| trial.milestones.contains(*name))
        })
        .collect()
    }

    /// The trials with a verdict in which a workload met a fault, or no fault.
    pub(super) fn trials_of_pair<'s>(
        &'s self,
        workload: &'s str,
        fault: Option<&'s str>,
    ) -> impl Iterator<Item = &'s Trial> + Clone {
        self.decided().filter(move |trial| {
            let has_fault = fault.map_or(trial.faults.is_empty(), |f| trial.faults.contains(f));
            trial.workloads().any(|it| it == workload) && has_fault
        })
    }

    /// The figures of the search, each as a sentence.
    pub(super) fn figures(&self) -> Vec<String> {
        let sweep = self
            .sweep
            .iter()
            .map(|it| format!("Sweep ({}): {}", it.dir, it.totals));
        sweep.chain(self.figures_of_trials()).collect()
    }

    fn figures_of_trials(&self) -> Vec<String> {
        let counts = Outcome::ALL.iter().filter_map(|&outcome| {
            let count = self.outcome_count(outcome);
            (count > 0).then(|| format!("{} {count}", outcome.word()))
        });
        let sum = |field: fn(&Trial) -> u64| self.trials.iter().map(field).sum::<u64>();
        let faulty = (100 * sum(|one| one.faulty_ms)).checked_div(sum(|one| one.duration_ms));
        let Some(faulty) = faulty else {
            return Vec::new();
        };
        let pairs = self.decided().flat_map(|trial| {
            let pairs = |workload| trial.faults.iter().map(move |fault| (workload, fault));
            trial.workloads().flat_map(pairs)
        });
        let late = &self.trials[self.trials.len() - self.trials.len().div_ceil(4)..];
        let new_late: usize = late.iter().map(|trial| trial.behaviours.len()).sum();
        vec![
            format!("Runs: {}.", Vec::from_iter(counts).join(", ")),
            format!(
                "Faults were active for {faulty}% of the runs' time, and {} of {} pairs of a \
                 workload and a fault were tried.",
                BTreeSet::from_iter(pairs).len(),
                self.workloads.len() * self.faults.len()
            ),
            format!(
                "The last quarter of the runs showed {new_late} of the {} behaviours (log \
                 templates, client errors and leader patterns) for the first time.",
                sum(|trial| trial.behaviours.len() as u64)
            ),
        ]
    }

    /// What the verdict does not cover, each as a sentence.
    pub(super) fn blind_spots(&self) -> Vec<String> {
        let mut spots = self.missing.clone();
        spots.extend(self.left_out.iter().map(|why| format!("left out: {why}")));
        let gaps = self.sweep.iter().flat_map(|it| &it.gaps);
        spots.extend(gaps.map(|gap| format!("sweep: {gap}")));
        for (what, names) in [
            ("no verdict for the workloads", self.untested_workloads()),
            (
                "no run with a verdict was affected by the faults",
                self.untested_faults(),
            ),
            ("no run reached the milestones", self.missed_milestones()),
        ] {
            if !names.is_empty() {
                spots.push(format!("{what} {}", names.join(", ")));
            }
        }
        let unconfirmed = self.suspect_trials().map(|trial| trial.number.to_string());
        let unconfirmed = Vec::from_iter(unconfirmed).join(", ");
        if !unconfirmed.is_empty() {
            spots.push(format!(
                "these runs left a symptom undecided: {unconfirmed}"
            ));
        }
        let limited = self.decided().filter(|trial| !trial.blind_spots.is_empty());
        if let Some(most) = self.blind_spots_of_trials().first() {
            spots.push(format!(
                "the verdicts of {} have blind spots, which the report lists; most often: {}",
                plural(limited.count() as u64, "run"),
                most.example
            ));
        }
        spots
    }

    /// The blind spots of the trials' verdicts, most frequent first.
    pub(super) fn blind_spots_of_trials(&self) -> Vec<Group<'_>> {
        group_by_kind(self.decided().flat_map(|trial| {
            let spots = trial.blind_spots.iter();
            spots.map(move |spot| (spot.as_str(), trial))
        }))
    }

    /// Why trials reached no verdict, most frequent first.
    pub(super) fn undecided_reasons(&self) -> Vec<Group<'_>> {
        let undecided = self.trials.iter().filter(|trial| !trial.has_verdict());
        group_by_kind(undecided.map(|trial| (trial.sentence.as_str(), trial)))
    }
}

fn group_by_kind<'s>(messages: impl Iterator<Item = (&'s str, &'s Trial)>) -> Vec<Group<'s>> {
    let mut groups: BTreeMap<String, Group<'s>> = BTreeMap::new();
    for (example, trial) in messages {
        let words = log_pattern::normalize(example);
        let kind = Vec::from_iter(words.split('-').take(KIND_WORDS)).concat();
        let group = groups.entry(kind).or_insert(Group {
            count: 0,
            example,
            trial,
        });
        group.count += 1;
        if group.trial.run.is_none() && trial.run.is_some() {
            (group.example, group.trial) = (example, trial);
        }
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.sort_by_key(|group| std::cmp::Reverse(group.count));
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::explore::findings::tests::add_trial;

    #[test]
    fn a_search_passes_only_if_it_tested_what_it_was_asked_to() {
        let mut passing = Search {
            is_complete: true,
            workloads: vec!["watch".to_owned()],
            faults: vec!["kill".to_owned(), "cut".to_owned()],
            ..Search::default()
        };
        (0..3).for_each(|_| add_trial(&mut passing, &[], &[]));
        passing.trials[0].faults.insert("kill".to_owned());
        assert_eq!(passing.verdict().0, Exit::Passed);
        assert_eq!(
            passing.blind_spots(),
            ["no run with a verdict was affected by the faults cut"]
        );
        let exit_after = |change: &dyn Fn(&mut Search)| {
            let mut search = passing.clone();
            change(&mut search);
            search.verdict().0
        };
        let undecide = |trial: &mut Trial| trial.outcome = Outcome::Inconclusive;
        let inconclusive: [&dyn Fn(&mut Search); 6] = [
            &|search| search.trials[1].is_unrecovered = true,
            &|search| search.is_complete = false,
            &|search| search.trials.clear(),
            &|search| search.workloads.push("set".to_owned()),
            &|search| undecide(&mut search.trials[0]),
            &|search| search.trials[1..].iter_mut().for_each(undecide),
        ];
        for change in inconclusive {
            assert_eq!(exit_after(change), Exit::Inconclusive);
        }
        for (undecided, expected) in [(1, Exit::Passed), (2, Exit::Inconclusive)] {
            let exit = exit_after(&|search| {
                (0..undecided).for_each(|_| add_trial(search, &["fault cut"], &[]));
                search.trials[3..].iter_mut().for_each(undecide);
            });
            assert_eq!(exit, expected);
        }
        let missing = exit_after(&|search| search.missing.push("shard 2/2".to_owned()));
        assert_eq!(missing, Exit::Harness);
        let known = exit_after(&|search| add_trial(search, &[], &["known/a"]));
        assert_eq!(known, Exit::Passed);
        let new = exit_after(&|search| {
            search.is_complete = false;
            add_trial(search, &[], &["gap/a"]);
        });
        assert_eq!(new, Exit::Violation);
    }
}
