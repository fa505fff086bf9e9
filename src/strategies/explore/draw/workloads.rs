//! Shares the trials among the workloads, by the properties that they check.

use std::collections::{BTreeMap, BTreeSet};

use random::Dice;

use crate::definitions::suite::scenarios::{Need, Scenario};
use crate::strategies::explore::record::{Search, Trial};
use crate::strategies::explore::space::{Side, Space};
use crate::strategies::workload_choice::WorkloadChoice;

/// The weight of one property.
const SHARE: u64 = 6000;
/// The factor by which a workload is preferred until it has had a trial, or one of the scenario.
const UNTRIED_FACTOR: u64 = 4;
/// Each finding of a workload adds its share once more, up to this many times.
const FINDINGS_COUNTED_MAX: usize = 3;

/// Each workload's share. Every property gets the same, which the workloads that check it divide.
/// Properties that always come together count as one, and those of all workloads as none.
fn shares(checkers: &[Vec<&str>]) -> Vec<u64> {
    let mut checked_by: BTreeMap<&str, BTreeSet<usize>> = BTreeMap::new();
    for (index, names) in checkers.iter().enumerate() {
        for name in names {
            checked_by.entry(name).or_default().insert(index);
        }
    }
    let mut shares = vec![1; checkers.len()];
    for group in BTreeSet::from_iter(checked_by.into_values()) {
        for &index in group.iter().filter(|_| group.len() < checkers.len()) {
            shares[index] += SHARE / group.len() as u64;
        }
    }
    shares
}

impl WorkloadChoice {
    fn meets(&self, need: Option<Need>) -> bool {
        match need {
            Some(Need::Leases) => self.has_leases(),
            Some(Need::Reads) => self.declaration().reads_servers,
            None => true,
        }
    }
}

/// The weight of each workload. Of the earlier trials, only those that are alike count as a try.
pub(super) fn weights(
    space: &Space,
    search: &Search,
    is_alike: impl Fn(&Trial) -> bool,
) -> Vec<u64> {
    let checkers = Vec::from_iter(space.workloads.iter().map(WorkloadChoice::own_checkers));
    let alike = search.trials.iter().filter(|trial| is_alike(trial));
    let decided = BTreeSet::from_iter(alike.flat_map(|trial| {
        let violated = trial
            .violations
            .iter()
            .filter_map(|it| it.anomaly.fingerprint.split(':').next());
        trial.held.iter().map(String::as_str).chain(violated)
    }));
    let mut shares = shares(&checkers);
    let causes = search.causes();
    let names = Vec::from_iter(space.workloads.iter().map(|it| it.workload.name()));
    for (share, &name) in shares.iter_mut().zip(&names) {
        // Bugs cluster: where one workload alone has found some, it tends to find more.
        let own = causes
            .iter()
            .filter(|it| it.set_aside.is_none() && it.workloads.iter().eq([name]));
        *share *= 1 + own.take(FINDINGS_COUNTED_MAX).count() as u64;
    }
    let had = |name: &&str| {
        let all = search.trials.iter().flat_map(Trial::workloads);
        all.filter(|it| it == name).count() as u64
    };
    let mut weights = with_arrears(&shares, &Vec::from_iter(names.iter().map(had)));
    for (weight, names) in weights.iter_mut().zip(&checkers) {
        if names.iter().any(|name| !decided.contains(name)) {
            *weight *= UNTRIED_FACTOR;
        }
    }
    weights
}

/// Raises the shares of the workloads that have had fewer trials than they are due, such as one that
/// can join no other's trial.
fn with_arrears(shares: &[u64], trials: &[u64]) -> Vec<u64> {
    let per_share = trials.iter().sum::<u64>() as f64 / shares.iter().sum::<u64>() as f64;
    let weight = |(&share, &had): (&u64, &u64)| {
        let ratio = (share as f64 * per_share + 1.0) / (had as f64 + 1.0);
        (share as f64 * ratio.powi(3)).ceil() as u64
    };
    shares.iter().zip(trials).map(weight).collect()
}

/// Draws up to `count` workloads, of which one meets the scenario's need. One with leases comes first.
pub(super) fn draw_workloads<'s>(
    dice: &mut Dice,
    space: &'s Space,
    weights: &[u64],
    scenario: Option<&Scenario>,
    side: Side,
    count: usize,
) -> Vec<&'s WorkloadChoice> {
    // A scenario depends on its load. Of the workloads with leases, it takes those that can follow it best.
    let missing = |choice: &WorkloadChoice| {
        scenario.map(|it| it.missing_params(&choice.declaration().tunable))
    };
    let with_leases = space.workloads.iter().filter(|it| it.has_leases());
    let fewest = with_leases.filter_map(missing).min();
    let has_both_sides = scenario.is_some() && space.has_both_sides();
    let mut drawn: Vec<&WorkloadChoice> = Vec::new();
    for _ in 0..count {
        let need = scenario
            .and_then(|it| it.needs)
            .filter(|_| drawn.is_empty());
        let fits = |choice: &WorkloadChoice| {
            // Where both sides may run, the second workload is from the other one.
            let is_on_side = match (side, &drawn[..]) {
                (Side::Both, [first]) if has_both_sides => {
                    choice.has_leases() != first.has_leases()
                }
                (Side::Both, _) => true,
                _ => choice.has_leases() == (side == Side::WithLeases),
            };
            is_on_side
                && choice.meets(need)
                && (!choice.has_leases() || missing(choice) == fewest)
                && drawn
                    .iter()
                    .all(|other| space.can_run_together(other, choice))
        };
        let usable = space.workloads.iter().zip(weights);
        let usable =
            Vec::from_iter(usable.map(|(choice, &weight)| weight * u64::from(fits(choice))));
        let index = dice
            .weighted_index(&usable)
            .filter(|&index| usable[index] > 0);
        drawn.extend(index.map(|index| &space.workloads[index]));
    }
    drawn.sort_by_key(|choice| !choice.has_leases());
    drawn
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_that_is_behind_its_share_is_preferred() {
        assert_eq!(with_arrears(&[100, 200], &[10, 20]), [100, 200]);
        let weights = with_arrears(&[100, 100], &[9, 29]);
        assert_eq!(weights, [800, 30]);
    }

    #[test]
    fn workloads_that_check_the_same_properties_divide_one_share() {
        let lock = vec!["mutual-exclusion", "lease-early", "crash"];
        let checkers = [
            lock.clone(),
            lock.clone(),
            lock,
            vec!["linearizable", "crash"],
        ];
        assert_eq!(shares(&checkers), [2001, 2001, 2001, 6001]);
    }
}
