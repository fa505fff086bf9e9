//! The table of a cluster with a set of changes: the runs that it still needs, and the risks that it shows.

use std::collections::BTreeSet;

use super::Search;
use super::wanted::{Series, WantedRuns};
use crate::strategies::assess::candidates::{Candidate, variant_of};
use crate::strategies::assess::record::{EventResult, Problem, Variant};
use crate::strategies::assess::risks::{RUNS, Status};
use deployments::configuration::Risk;

impl<'a> Search<'a> {
    fn risks_of(&self, result: &EventResult, variant: &Variant) -> BTreeSet<Risk> {
        match self
            .all
            .targets
            .status(&result.event, result.runs_of(variant))
        {
            Status::AtRisk(mut risks) => {
                // No change of the servers shortens a client's timeout, or removes a risk that only the copy has.
                risks.retain(|&risk| risk != Risk::ClientTimeout && !self.all.doubts(risk));
                risks
            }
            _ => BTreeSet::new(),
        }
    }

    /// Whether the run without faults has shown that events can be tried.
    pub(super) fn works(&self, variant: &Variant) -> bool {
        let start = &self.all.events[0];
        let runs = start.runs_of(variant);
        self.all.targets.missing_runs(&start.event, runs).is_empty()
            && runs.iter().any(|run| run.has_verdict())
            && !self.risks_of(start, variant).contains(&Risk::NoStart)
            // Every event would only repeat what is wrong with such an application.
            && (self.all.application.is_none() || self.risks_of(start, variant).is_empty())
    }

    fn knows_rhythm(&self) -> bool {
        let start = &self.all.events[0];
        self.all.targets.status(&start.event, &start.runs) == Status::Met
    }

    /// The events of the table, the slowest first. The one without faults is tried with changes only if it went wrong.
    fn events_of(&self, set: &[Candidate]) -> Vec<&'a EventResult> {
        let start = &self.all.events[0];
        let mut events = Vec::new();
        if set.is_empty() || !self.all.risks(start).is_empty() {
            events.push(start);
        }
        if events.is_empty() || self.works(&variant_of(set)) {
            match self
                .all
                .lease_event()
                .filter(|_| self.all.lease_ms().is_none())
            {
                Some(first) => events.push(first),
                None => events.extend(&self.events),
            }
        } else if self.all.application.is_some() && self.knows_rhythm() {
            // The lease is measured while a second run without faults tries each copy.
            events.extend(self.all.lease_event());
        }
        events
    }

    /// The runs that the rows of the selected events need.
    pub(super) fn missing_runs(
        &self,
        set: &[Candidate],
        is_selected: impl Fn(&EventResult) -> bool,
    ) -> WantedRuns {
        let variant = variant_of(set);
        let mut wanted = WantedRuns::default();
        for result in self.events_of(set) {
            if !is_selected(result) || self.catalogue.election_ms(set, result).is_none() {
                continue;
            }
            // An event on writes may turn out to have none.
            if result.obstacle.is_some() && !result.event.schedules.is_empty() {
                continue;
            }
            let runs = result.runs_of(&variant);
            let targets = self.all.targets.missing_runs(&result.event, runs);
            for &target in &targets {
                let count = targets.iter().filter(|&&other| other == target).count();
                wanted.add(&series_of(result, target, &variant), set, count);
            }
            if !set.is_empty() && !runs.is_empty() && !result.runs.is_empty() {
                self.repeat_differences(result, set, &mut wanted);
            }
        }
        wanted
    }

    /// Repeats an event whose risks differ with the changes, where chance may be the reason.
    fn repeat_differences(&self, result: &EventResult, set: &[Candidate], wanted: &mut WantedRuns) {
        let [unchanged, changed] = [Variant::default(), variant_of(set)];
        let before = self.risks_of(result, &unchanged);
        let after = self.risks_of(result, &changed);
        let mut repeat = |variant: &Variant, set: &[Candidate], target: usize, count: usize| {
            let runs = result.runs_of(variant).iter();
            let done = runs.filter(|run| run.target() == target).count();
            let series = series_of(result, target, variant);
            wanted.add(&series, set, count.saturating_sub(done));
        };
        let targets = self.all.targets;
        if !after.is_subset(&before) {
            let target = targets.worst_target(&result.event, result.runs_of(&changed));
            repeat(&unchanged, &[], target, RUNS);
            repeat(&changed, set, target, RUNS);
        } else if before != after {
            let count = if result.event.varies() { RUNS } else { 2 };
            let target = targets.worst_target(&result.event, &result.runs);
            repeat(&unchanged, &[], target, count);
        }
    }

    /// The risks that the user has not accepted, those of the quickest events first.
    pub(super) fn problems(&self, set: &[Candidate]) -> Vec<Problem> {
        let variant = variant_of(set);
        let mut problems = Vec::new();
        for result in self.events_of(set).into_iter().rev() {
            let event = &result.event;
            for risk in self.risks_of(result, &variant) {
                let runs = result.runs_of(&variant).iter();
                let hits = runs.filter(|run| self.all.targets.shows(event, run, risk));
                if self.all.known_risk(event, risk).is_none() {
                    problems.push(Problem {
                        event: event.id.clone(),
                        risk,
                        target: hits.map(|run| run.target()).min().unwrap_or(0),
                    });
                }
            }
        }
        problems
    }
}

fn series_of(result: &EventResult, target: usize, variant: &Variant) -> Series {
    Series {
        event: result.event.id.clone(),
        target,
        variant: variant.clone(),
    }
}
