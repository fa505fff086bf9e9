//! One step of the search: chooses a change for each risk, and confirms it.
//!
//! Every candidate first gets one run of each event in which it may help. The first that does is then
//! repeated in one of its events, beside runs without it, until chance is ruled out. The next step begins
//! once chance is unlikely, because all its runs are wasted if this change turns out to be useless.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::wanted::{Series, WantedRuns};
use super::{Search, Step, fits, with_change};
use crate::strategies::assess::candidates::{Candidate, variant_of};
use crate::strategies::assess::record::{Problem, UnprovenChange};
use crate::strategies::assess::significance::{Comparison, Effect, Proof};

/// Until a risk has shown twice, it may be too rare to go on, so only this many runs of a side start together.
const FIRST_BATCH: usize = 3;

/// The runs of one risk with two sets of changes, under the same faults.
pub(super) struct Trial {
    pub problem: Problem,
    pub sets: [Vec<Candidate>; 2],
    pub series: [Series; 2],
    pub comparison: Comparison,
    pub varies: bool,
}

impl Trial {
    /// Asks for this many further runs of each side.
    pub fn want(&self, wanted: &mut WantedRuns, counts: [usize; 2]) {
        for (side, count) in counts.into_iter().enumerate() {
            wanted.add(&self.series[side], &self.sets[side], count);
        }
    }

    /// Asks for the runs that a proof lacks.
    pub fn want_for(&self, wanted: &mut WantedRuns, proof: Proof) {
        if let Proof::Needs(mut counts) = proof {
            if self.comparison.without.hits() < 2 {
                counts = counts.map(|count| count.min(FIRST_BATCH));
            }
            self.want(wanted, counts);
        }
    }

    /// The greater, the fewer runs a confirmation is likely to take.
    fn promise(&self) -> impl Ord + use<> {
        let without = &self.comparison.without;
        let hits_per_mille = 1000 * without.hits() / without.runs().max(1);
        (hits_per_mille, without.hits(), !self.varies)
    }
}

/// How far a search among several changes has come.
enum Found<T> {
    Yes(T),
    No,
    NotYet,
}

impl Search<'_> {
    /// Compares two sets, with the faults timed for the first. `None` if one of them cannot be tried.
    pub(super) fn trial(&self, sets: [Vec<Candidate>; 2], problem: &Problem) -> Option<Trial> {
        let result = self.all.event(&problem.event)?;
        let mut variants = [variant_of(&sets[0]), variant_of(&sets[1])];
        let election_ms = self.catalogue.election_ms(&sets[0], result)?;
        if self.catalogue.election_ms(&sets[1], result)? != election_ms {
            variants[1].election_ms = Some(election_ms);
        }
        Some(Trial {
            problem: problem.clone(),
            comparison: Comparison::of(self.all, problem, variants.each_ref())?,
            series: variants.map(|variant| Series {
                event: problem.event.clone(),
                target: problem.target,
                variant,
            }),
            sets,
            varies: result.event.varies(),
        })
    }

    fn trial_of(&self, base: &[Candidate], change: &Candidate, problem: &Problem) -> Option<Trial> {
        self.trial([base.to_vec(), with_change(base, change)], problem)
    }

    /// The candidates that help on top of `base`, as far as the runs tell. They were selected among `other_tries` further ones.
    pub(super) fn choose(
        &mut self,
        base: &[Candidate],
        candidates: &[Candidate],
        other_tries: usize,
    ) -> Vec<Step> {
        let problems = self.problems(base);
        let mut comparisons = other_tries;
        for candidate in candidates {
            let own = problems
                .iter()
                .filter(|problem| candidate.may_help(problem));
            comparisons += BTreeSet::from_iter(own.map(|problem| &problem.event)).len();
        }
        let mut untried = Vec::new();
        let mut chosen = BTreeMap::<usize, Vec<Trial>>::new();
        for problem in &problems {
            let mut trials = Vec::new();
            for (index, candidate) in candidates.iter().enumerate() {
                if candidate.may_help(problem)
                    && let Some(trial) = self.trial_of(base, candidate, problem)
                {
                    if trial.comparison.proof(comparisons) == Proof::TooRare {
                        self.note_unproven(candidate, &trial);
                    } else {
                        trials.push((index, trial));
                    }
                }
            }
            let (best, earlier) = best_of(trials);
            if let Some((index, trial)) = best.filter(|_| earlier.is_empty()) {
                chosen.entry(index).or_default().push(trial);
            }
            untried.extend(earlier);
        }
        untried.sort_by_key(|(index, _)| *index);
        for (_, trial) in untried {
            trial.want(&mut self.needed, [0, 1]);
        }
        let mut steps = Vec::new();
        let indices = Vec::from_iter(chosen.keys().copied());
        for (index, mut trials) in chosen {
            let change = &candidates[index].change;
            let mut later = indices.iter().filter(|&&other| other > index);
            let is_replaced = later.any(|&other| {
                candidates[other].weakens.is_none()
                    && change.is_replaced_by(&candidates[other].change)
            });
            let is_confirmed = !is_replaced && self.confirm(&mut trials, comparisons);
            steps.push(Step {
                candidate: candidates[index].clone(),
                base: base.to_vec(),
                problems: Vec::from_iter(trials.iter().map(|trial| trial.problem.clone())),
                variants: trials[0].series.clone().map(|series| series.variant),
                comparisons,
                is_confirmed,
            });
        }
        steps
    }

    fn note_unproven(&mut self, candidate: &Candidate, trial: &Trial) {
        let event = &trial.problem.event;
        let mut known = self.unproven.iter();
        if trial.comparison.effect() != Effect::Useless
            && !known.any(|change| change.event == *event && change.about == candidate.about)
        {
            self.unproven.push(UnprovenChange {
                event: event.clone(),
                about: candidate.about.clone(),
                runs: trial.comparison.with.runs(),
            });
        }
    }

    /// Puts first the trial of a change that confirms it, or is likeliest to, and asks for the runs that it lacks.
    fn confirm(&mut self, trials: &mut [Trial], comparisons: usize) -> bool {
        trials.sort_by_key(|trial| {
            let is_confirmed = trial.comparison.proof(comparisons) == Proof::Confirmed;
            Reverse((is_confirmed, trial.promise()))
        });
        let best = &trials[0];
        let proof = best.comparison.proof(comparisons);
        best.want_for(&mut self.needed, best.comparison.provisional_proof());
        best.want_for(&mut self.confirmations, proof);
        proof == Proof::Confirmed
    }

    /// For the risks that no single remedy removes: several remedies together, since one may work only
    /// once another mistake is corrected, and then the defaults of the user's settings.
    pub(super) fn choose_combinations(
        &mut self,
        base: &[Candidate],
        remedies: &[Candidate],
    ) -> Vec<Step> {
        let mut combinations = Vec::<Candidate>::new();
        let mut tries = 0;
        for problem in self.problems(base) {
            for pool in self.pools(base, remedies, &problem) {
                let size = pool.len();
                let whole = match self.fewest(base, &problem, pool) {
                    Found::Yes(parts) => Candidate::combined(&parts),
                    Found::No => continue,
                    Found::NotYet => break,
                };
                if self.is_demoted(&whole) {
                    continue;
                }
                tries += size;
                let earlier = combinations.iter().position(|it| it.about == whole.about);
                let index = earlier.unwrap_or_else(|| {
                    combinations.push(whole);
                    combinations.len() - 1
                });
                combinations[index].risks.push(problem.risk);
                combinations[index].events.push(problem.event.clone());
                break;
            }
        }
        self.choose(base, &combinations, tries)
    }

    fn pools(
        &self,
        base: &[Candidate],
        remedies: &[Candidate],
        problem: &Problem,
    ) -> Vec<Vec<Candidate>> {
        let Some(result) = self.all.event(&problem.event) else {
            return Vec::new();
        };
        let election_ms = |change: &Candidate| {
            self.catalogue
                .election_ms(&with_change(base, change), result)
        };
        let mut related = Vec::new();
        for remedy in remedies.iter().filter(|remedy| remedy.may_help(problem)) {
            if fits(&related, remedy) && election_ms(remedy).is_some() {
                related = with_change(&related, remedy);
            }
        }
        let mut resets = self.catalogue.resets(base);
        resets.retain(|reset| election_ms(reset).is_some());
        // A default timeout may be many times the user's, and would lengthen every run of the search.
        let mut quick_resets = resets.clone();
        quick_resets.retain(|reset| !reset.is_slow);
        let mut pools = vec![related, quick_resets, resets];
        pools.retain(|pool| !pool.is_empty());
        pools
    }

    /// Tries all parts together, and then leaves out ever smaller groups of them while the risk stays away.
    fn fewest(
        &mut self,
        base: &[Candidate],
        problem: &Problem,
        pool: Vec<Candidate>,
    ) -> Found<Vec<Candidate>> {
        let mut parts = match self.first_that_removes(base, problem, vec![pool]) {
            Found::Yes(parts) => parts,
            other => return other,
        };
        // After a lucky run, every smaller group would be tried in vain.
        if let Some(whole) = self.trial_of(base, &Candidate::combined(&parts), problem)
            && let proof @ Proof::Needs(_) = whole.comparison.provisional_proof()
        {
            whole.want_for(&mut self.needed, proof);
            return Found::NotYet;
        }
        let mut size = parts.len().div_ceil(2);
        while parts.len() > 1 {
            let mut remainders = Vec::new();
            for start in (0..parts.len()).step_by(size) {
                let end = parts.len().min(start + size);
                remainders.push([&parts[..start], &parts[end..]].concat());
            }
            match self.first_that_removes(base, problem, remainders) {
                Found::Yes(fewer) => {
                    parts = fewer;
                    size = size.min(parts.len().div_ceil(2));
                }
                Found::No if size == 1 => break,
                Found::No => size = size.div_ceil(2),
                Found::NotYet => return Found::NotYet,
            }
        }
        Found::Yes(parts)
    }

    fn first_that_removes(
        &mut self,
        base: &[Candidate],
        problem: &Problem,
        options: Vec<Vec<Candidate>>,
    ) -> Found<Vec<Candidate>> {
        let mut found = Found::No;
        for parts in options {
            let Some(trial) = self.trial_of(base, &Candidate::combined(&parts), problem) else {
                continue;
            };
            match (trial.comparison.effect(), &found) {
                _ if trial.comparison.proof(parts.len()) == Proof::TooRare => {}
                (Effect::Unknown, _) => {
                    trial.want(&mut self.needed, [0, 1]);
                    found = Found::NotYet;
                }
                (Effect::Removes, Found::No) => return Found::Yes(parts),
                (Effect::Removes, _) => break,
                _ => {}
            }
        }
        found
    }
}

/// A candidate's index, with its trial.
type Numbered = (usize, Trial);

/// The first candidate that removes a risk, or else the one that lessens it most; and the untried
/// ones that could still take its place.
fn best_of(trials: Vec<Numbered>) -> (Option<Numbered>, Vec<Numbered>) {
    let mut untried = Vec::new();
    let mut lessening = Vec::new();
    for (index, trial) in trials {
        match trial.comparison.effect() {
            Effect::Removes => return (Some((index, trial)), untried),
            Effect::Lessens => lessening.push((index, trial)),
            Effect::Unknown => untried.push((index, trial)),
            Effect::Useless => {}
        }
    }
    // The first figure is one that further runs cannot change, so they do not alternate between candidates.
    let first_figure = |(_, trial): &Numbered| trial.comparison.with.figures().next();
    (lessening.into_iter().min_by_key(first_figure), untried)
}
