//! The trials that would only show again what a search has already found.

use std::collections::{BTreeMap, BTreeSet};

use crate::strategies::explore::record::{FAULT_FEATURE, Finding, Search, Trial};
use crate::strategies::explore::space::Space;

/// Repeats crowd a search if there are this many, and they are over a third of its trials.
const REPEATS_MIN: usize = 2;
/// A workload is exhausted whatever the faults only after this many violations.
const WORKLOAD_VIOLATIONS_MIN: usize = 3;

/// Each entry is a workload, and the features with which its trial will probably show nothing new.
pub(super) struct Exhausted<'s>(Vec<(&'s str, BTreeSet<String>)>);

impl<'s> Exhausted<'s> {
    pub fn of(space: &Space, search: &'s Search) -> Exhausted<'s> {
        let mut all = Vec::new();
        for finding in search
            .findings
            .iter()
            .filter(|it| always_shows_without_faults(it))
        {
            let workloads = finding.workloads.iter();
            let own = workloads.filter(|name| may_show(space, name, &finding.anomaly.fingerprint));
            all.extend(own.map(|name| (name.as_str(), finding.evidence.features.clone())));
        }
        if is_crowded_by_repeats(search) {
            all.extend(mostly_violated(space, search));
        }
        Exhausted(all)
    }

    /// How many entries a trial has.
    pub fn count(&self, workloads: &[&str], features: &BTreeSet<String>) -> usize {
        let all = self.0.iter();
        all.filter(|(name, needed)| workloads.contains(name) && needed.is_subset(features))
            .count()
    }
}

fn always_shows_without_faults(finding: &Finding) -> bool {
    let rate = finding.evidence.rate;
    let mut features = finding.evidence.features.iter();
    finding.is_minimized()
        && rate.hits > 0
        && rate.hits == rate.runs
        && !features.any(|it| it.starts_with(FAULT_FEATURE))
}

/// Whether a violation may be this workload's, and not only that of another in its trial.
fn may_show(space: &Space, workload: &str, fingerprint: &str) -> bool {
    let property = fingerprint.split(':').next().unwrap_or_default();
    let owners = space
        .workloads
        .iter()
        .filter(|it| it.own_checkers().contains(&property));
    let owners = Vec::from_iter(owners.map(|it| it.workload.name()));
    owners.is_empty() || owners.contains(&workload)
}

fn is_crowded_by_repeats(search: &Search) -> bool {
    let mut seen = BTreeSet::new();
    let repeats = search.trials.iter().filter(|trial| {
        let before = seen.len();
        seen.extend(trial.violations.iter().map(|it| &it.anomaly));
        !trial.violations.is_empty() && seen.len() == before
    });
    let repeats = repeats.count();
    repeats >= REPEATS_MIN && 3 * repeats > search.trials.len()
}

/// The workloads, alone or with one fault, that had a violation in most of their trials. Unlike a
/// smallest plan, this is available at once, and for known violations too.
fn mostly_violated<'s>(space: &Space, search: &'s Search) -> Vec<(&'s str, BTreeSet<String>)> {
    let mut shown = BTreeMap::new();
    let mut violates = |trial: &'s Trial, workload: &'s str| {
        let mut all = trial.violations.iter().map(|it| &it.anomaly.fingerprint);
        all.any(|it| {
            *shown
                .entry((workload, it))
                .or_insert_with(|| may_show(space, workload, it))
        })
    };
    let mut counts: BTreeMap<(&str, Option<&String>), (usize, usize)> = BTreeMap::new();
    for trial in search.decided() {
        for workload in trial.workloads() {
            let hit = usize::from(violates(trial, workload));
            let faults = trial
                .features
                .iter()
                .filter(|it| it.starts_with(FAULT_FEATURE));
            for fault in faults.map(Some).chain([None]) {
                let (hits, trials) = counts.entry((workload, fault)).or_default();
                (*hits, *trials) = (*hits + hit, *trials + 1);
            }
        }
    }
    counts.retain(|(_, fault), (hits, trials)| {
        2 * *hits > *trials && (fault.is_some() || *hits >= WORKLOAD_VIOLATIONS_MIN)
    });
    counts
        .into_keys()
        .map(|(workload, fault)| (workload, fault.cloned().into_iter().collect()))
        .collect()
}
