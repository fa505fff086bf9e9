//! Decides which runs an assessment needs next, and which set of changes its runs support.
//!
//! ```text
//! the table --> choose and confirm changes --> drop the needless ones --> the table with the set
//!                          ^                                                        |
//!                          +------------------- its risks --------------------------+
//! ```
//!
//! The remedies of each step are those of the changed cluster, so the search ends where an assessment of
//! the patched files would. It starts afresh after every run: a step that lacks runs asks for them, and a
//! later run that contradicts an earlier step revises that step.

mod choice;
mod corrections;
mod rows;
#[cfg(test)]
mod tests;
mod wanted;

use self::wanted::WantedRuns;
pub use self::wanted::{Series, WantedRun};
use super::candidates::{Candidate, Catalogue};
use super::record::{
    Advice, AdvisedChange, Assessment, ChangeSet, EventResult, Problem, UnprovenChange, Variant,
};
use super::risks::RUNS;
use super::significance::Effect;
use deployments::configuration::{Risk, Safeguard};

/// Two remedies may undo each other, so the search must end somewhere.
const STEPS_MAX: usize = 6;

/// A change that has helped.
#[derive(Clone)]
pub struct Step {
    pub candidate: Candidate,
    /// The changes on top of which it was confirmed.
    base: Vec<Candidate>,
    /// What it helped against. It was confirmed against the first, by the runs of `variants`.
    pub problems: Vec<Problem>,
    pub variants: [Variant; 2],
    pub comparisons: usize,
    /// It is by the end of the search, which meanwhile goes on as if it were.
    pub is_confirmed: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Stage {
    #[default]
    Events,
    Changes,
    EventsWithChanges,
}

#[derive(Default)]
pub struct Plan {
    pub stage: Stage,
    /// In the order in which they should start.
    pub wanted: Vec<WantedRun>,
    /// Whether the user's cluster works without faults.
    pub works: bool,
    /// Whether it has risks against which changes are tried.
    pub has_problems: bool,
    pub steps: Vec<Step>,
    pub alternatives: Vec<Step>,
    pub unproven: Vec<UnprovenChange>,
}

impl Step {
    /// Whether it may remove a problem. One risk of an event often causes the others, as a missing failover causes a loss.
    fn may_cover(&self, problem: &Problem) -> bool {
        let mut events = self.problems.iter().map(|own| &own.event);
        self.candidate.may_help(problem) || events.any(|event| *event == problem.event)
    }
}

impl Plan {
    /// What the record keeps of it; `None` if there is nothing to change.
    pub fn change_set(
        &self,
        all: &Assessment,
        describe: impl Fn(&Candidate) -> Advice,
    ) -> Option<ChangeSet> {
        let advised = |step: &Step| {
            let [without, with] = step.variants.clone();
            AdvisedChange {
                advice: describe(&step.candidate),
                weakens: step.candidate.weakens,
                problems: step.problems.clone(),
                without,
                with,
                comparisons: step.comparisons,
            }
        };
        let own = all.events.iter().filter(|result| !result.is_elsewhere);
        self.has_problems.then(|| ChangeSet {
            events: own.map(|result| result.event.id.clone()).collect(),
            changes: self.steps.iter().map(advised).collect(),
            alternatives: self.alternatives.iter().map(advised).collect(),
            unproven: self.unproven.clone(),
            is_complete: self.wanted.is_empty(),
        })
    }
}

struct Search<'a> {
    all: &'a Assessment,
    catalogue: &'a dyn Catalogue,
    /// Those with faults, the slowest first.
    events: Vec<&'a EventResult>,
    /// The runs without which the search cannot go on.
    needed: WantedRuns,
    /// The runs that confirm its likely changes, and those that check its result. It does not wait for them,
    /// because they seldom overturn a choice.
    confirmations: WantedRuns,
    checks: WantedRuns,
    /// The changes that saved time, but were seen to cost safety.
    demoted: Vec<(String, Safeguard)>,
    unproven: Vec<UnprovenChange>,
}

/// `order` has the indices of the events with faults, the slowest first.
pub fn plan(
    all: &Assessment,
    catalogue: &dyn Catalogue,
    order: &[usize],
    tries_remedies: bool,
) -> Plan {
    let mut search = Search {
        all,
        catalogue,
        events: order.iter().map(|&index| &all.events[index]).collect(),
        needed: WantedRuns::default(),
        confirmations: WantedRuns::default(),
        checks: WantedRuns::default(),
        demoted: Vec::new(),
        unproven: Vec::new(),
    };
    search.needed = search.missing_runs(&[], |_| true);
    let mut plan = Plan {
        works: search.works(&Variant::default()),
        has_problems: tries_remedies
            && !(search.problems(&[]).is_empty() && search.corrections().is_empty()),
        ..Plan::default()
    };
    let mut wanted = search.needed.clone();
    if plan.has_problems {
        plan.steps = search.find_set();
        while !search.is_waiting() && search.demote_costly_changes(&plan.steps) {
            plan.steps = search.find_set();
        }
        let set = candidates_of(&plan.steps);
        // Until then, the set may still change, and its table would be wasted.
        if !search.is_waiting() {
            search.check_all_events(&set);
            plan.alternatives = search.find_alternatives(&set);
        }
        let mut remedies = search.remedies(&set);
        remedies.retain(|remedy| remedy.weakens.is_none());
        plan.unproven = std::mem::take(&mut search.unproven);
        plan.unproven
            .retain(|change| remedies.iter().any(|remedy| remedy.about == change.about));
    }
    let mut trials = search.needed;
    trials.append(search.confirmations);
    if wanted.is_empty() {
        plan.stage = if trials.is_empty() {
            Stage::EventsWithChanges
        } else {
            Stage::Changes
        };
    }
    wanted.append(trials);
    wanted.append(search.checks);
    plan.wanted = wanted.0;
    plan
}

pub fn candidates_of(steps: &[Step]) -> Vec<Candidate> {
    steps.iter().map(|step| step.candidate.clone()).collect()
}

/// Whether a change can join a set. It may replace a member, but not undo a part of one.
fn fits(set: &[Candidate], new: &Candidate) -> bool {
    set.iter().all(|member| {
        let is_replaced = member.change.is_replaced_by(&new.change) && new.weakens.is_none();
        member.about != new.about && (is_replaced || !member.change.contradicts(&new.change))
    })
}

fn with_change(set: &[Candidate], new: &Candidate) -> Vec<Candidate> {
    let mut set = set.to_vec();
    set.retain(|member| !member.change.is_replaced_by(&new.change));
    set.push(new.clone());
    set
}

/// Adds a step, which inherits the problems of those that it replaces.
fn add_step(steps: &mut Vec<Step>, mut new: Step) {
    if !fits(&candidates_of(steps), &new.candidate) {
        return;
    }
    let change = &new.candidate.change;
    let replaced = steps.extract_if(.., |step| step.candidate.change.is_replaced_by(change));
    let inherited = Vec::from_iter(replaced.flat_map(|step| step.problems));
    new.problems.extend(inherited);
    steps.push(new);
}

impl Search<'_> {
    fn is_waiting(&self) -> bool {
        !self.needed.is_empty()
    }

    fn check_all_events(&mut self, set: &[Candidate]) {
        let missing = self.missing_runs(set, |_| true);
        self.checks.append(missing);
    }

    fn remedies(&self, set: &[Candidate]) -> Vec<Candidate> {
        let mut remedies = self.catalogue.remedies(set);
        for remedy in &mut remedies {
            let demoted = self
                .demoted
                .iter()
                .find(|(about, _)| *about == remedy.about);
            remedy.weakens = remedy.weakens.or(demoted.map(|(_, weakened)| *weakened));
        }
        remedies.retain(|remedy| fits(set, remedy));
        remedies
    }

    fn find_set(&mut self) -> Vec<Step> {
        let mut steps = self.corrections();
        for _ in 0..STEPS_MAX {
            let set = candidates_of(&steps);
            // The risks that remain decide the next step, so their events come before the others.
            let all = self.all;
            let missing = self.missing_runs(&set, |result| {
                result.runs.is_empty() || all.has_new_risk(result)
            });
            self.needed.append(missing);
            let mut remedies = self.remedies(&set);
            remedies.retain(|remedy| remedy.weakens.is_none());
            let mut found = self.choose(&set, &remedies, 0);
            if found.is_empty() && !self.is_waiting() {
                found = self.choose_combinations(&set, &remedies);
            }
            let is_last = found.is_empty() || self.is_waiting();
            for step in found {
                add_step(&mut steps, step);
            }
            if is_last {
                break;
            }
            self.drop_needless(&mut steps);
            if self.is_waiting() {
                break;
            }
        }
        steps
    }

    fn drop_needless(&mut self, steps: &mut Vec<Step>) {
        let mut index = 0;
        while index < steps.len() {
            if !self.is_needless(steps, index) {
                index += 1;
                continue;
            }
            for problem in steps.remove(index).problems {
                if let Some(heir) = steps.iter_mut().find(|step| step.may_cover(&problem)) {
                    heir.problems.push(problem);
                }
            }
        }
    }

    /// Whether the other changes remove all that this one does, and need it for nothing else. If that
    /// was luck, the table without it shows the risk again, which brings the change back.
    fn is_needless(&mut self, steps: &[Step], index: usize) -> bool {
        let own = &steps[index];
        if self.all.is_correction(&own.candidate.about) {
            return false;
        }
        let mut others = candidates_of(steps);
        others.remove(index);
        let other_steps = || steps[..index].iter().chain(&steps[index + 1..]);
        let has_other_help = |problem| other_steps().any(|step| step.may_cover(problem));
        if !own.problems.iter().all(has_other_help) {
            return false;
        }
        let builds_on_it =
            |step: &&Step| step.base.iter().any(|it| it.about == own.candidate.about);
        let mut trials = Vec::new();
        for step in [own].into_iter().chain(steps.iter().filter(builds_on_it)) {
            for problem in &step.problems {
                match self.trial([step.base.clone(), others.clone()], problem) {
                    Some(trial) => trials.push(trial),
                    None => return false,
                }
            }
        }
        let effects = Vec::from_iter(trials.iter().map(|trial| trial.comparison.effect()));
        if effects.contains(&Effect::Useless) || effects.contains(&Effect::Lessens) {
            return false;
        } else if effects[0] == Effect::Unknown {
            // Most changes are needed, so the search goes on meanwhile.
            trials[0].want(&mut self.checks, [0, 1]);
            return false;
        }
        let mut missing = WantedRuns::default();
        for (position, trial) in trials.iter().enumerate() {
            let runs = if position == 0 { RUNS } else { 1 };
            trial.want(
                &mut missing,
                [0, runs.saturating_sub(trial.comparison.with.runs())],
            );
        }
        let is_decided = missing.is_empty();
        self.needed.append(missing);
        is_decided
    }

    /// Takes the changes that only shorten outages out of the advice if they bring a loss or a second
    /// leader, and returns whether it did.
    fn demote_costly_changes(&mut self, steps: &[Step]) -> bool {
        let saves_only_time = |step: &Step| {
            let mut problems = step.problems.iter();
            problems.all(|problem| problem.risk == Risk::LongOutage)
        };
        let (savers, others): (Vec<Step>, Vec<Step>) =
            steps.iter().cloned().partition(saves_only_time);
        if savers.iter().all(|step| self.is_demoted(&step.candidate)) {
            return false;
        }
        let set = candidates_of(steps);
        let earlier = self.problems(&[]);
        for problem in self.problems(&set) {
            let weakened = match problem.risk {
                Risk::LostWrites | Risk::Violation => Safeguard::Durability,
                Risk::TwoLeaders => Safeguard::Fencing,
                _ => continue,
            };
            let Some(trial) = self.trial([set.clone(), candidates_of(&others)], &problem) else {
                continue;
            };
            let comparison = &trial.comparison;
            if earlier.contains(&problem)
                || comparison.without.hits() < 2
                || comparison.effect() == Effect::Useless
            {
                continue;
            } else if comparison.with.runs() < RUNS {
                trial.want(&mut self.needed, [0, RUNS - comparison.with.runs()]);
                continue;
            }
            for step in savers {
                self.demoted.push((step.candidate.about, weakened));
            }
            return true;
        }
        false
    }

    fn is_demoted(&self, candidate: &Candidate) -> bool {
        self.demoted
            .iter()
            .any(|(about, _)| *about == candidate.about)
    }

    /// The changes that would help further, but weaken a safeguard. All events run with each, to show its price.
    fn find_alternatives(&mut self, set: &[Candidate]) -> Vec<Step> {
        let base = self.base_of_alternatives(set);
        if base.len() < set.len() {
            let all = self.all;
            let missing = self.missing_runs(&base, |result| all.has_new_risk(result));
            self.needed.append(missing);
        }
        let alternatives = self.choose(&base, &self.weakening_remedies(&base), 0);
        for step in &alternatives {
            self.check_all_events(&base);
            self.check_all_events(&with_change(&base, &step.candidate));
        }
        alternatives
    }

    /// The set without its further servers and zones, if weakening a safeguard may replace them. A team
    /// that has no further host must choose between the risk and the safeguard.
    fn base_of_alternatives(&self, set: &[Candidate]) -> Vec<Candidate> {
        let (with_hosts, others): (Vec<Candidate>, Vec<Candidate>) = set
            .iter()
            .cloned()
            .partition(|member| member.change.needs_hosts());
        let remedies = self.weakening_remedies(&others);
        let mut risks = with_hosts.iter().flat_map(|member| &member.risks);
        if risks.any(|risk| remedies.iter().any(|remedy| remedy.risks.contains(risk))) {
            others
        } else {
            set.to_vec()
        }
    }

    fn weakening_remedies(&self, set: &[Candidate]) -> Vec<Candidate> {
        let mut remedies = self.remedies(set);
        remedies.retain(|remedy| remedy.weakens.is_some());
        remedies
    }
}
