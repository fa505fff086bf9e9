//! Reduces a run to what a sweep of servers needs of it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use checkers::impact::Impact;
use cluster::actions::file_trigger::CallCount;
use history::History;
use params::MS;
use records::result::{Outcome, Property, RunResult};
use serde::{Deserialize, Serialize};
use systems::System;

use super::points::distinct_calls;
use super::record::{Activity, Kind, ROUNDS};
use crate::strategies::set_aside::Circumstances;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    pub outcome: Outcome,
    pub sentence: String,
    /// The one that the sentence describes comes first.
    pub violations: Vec<Violation>,
    /// How many of its points the run came to.
    pub begun: usize,
    /// The points whose fault took effect.
    pub reached: Vec<Reached>,
    /// The points whose call did not occur. A fault that could not be verified is in neither list.
    pub missed: Vec<usize>,
    /// The point at which the first violation most likely arose.
    pub suspect: Option<usize>,
    pub recording: Option<Recording>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Violation {
    pub fingerprint: String,
    /// What the system's definition says, if this is documented behaviour.
    pub documented: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reached {
    pub point: usize,
    /// What a partition cost.
    pub impact: Option<Impact>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Recording {
    pub calls: Vec<CallCount>,
    /// How long the activity took at most.
    pub longest_ms: u64,
}

/// What the ledger has about a file trigger that did not fire.
#[derive(Deserialize)]
struct Round {
    waited_ns: u64,
    calls: BTreeMap<String, Vec<CallCount>>,
}

/// A run that has finished.
pub struct Stored<'a> {
    pub dir: &'a Path,
    pub result: &'a RunResult,
    pub history: Option<&'a History>,
}

/// The times of the first and the last event of a violation, without its faults, in milliseconds.
fn span_ms(property: &Property, history: &History) -> Option<[u64; 2]> {
    let rows = property.checked.counterexample.as_ref()?.rows.iter();
    let own = rows.filter(|it| !it.is_context && it.event < history.len());
    let times = own
        .map(|it| history.event(it.event))
        .filter(|it| !it.is_nemesis())
        .map(|it| it.time() / MS);
    Some([times.clone().min()?, times.max()?])
}

impl Stored<'_> {
    pub fn measure(&self, activity: &Activity, points: &[usize], system: &System) -> Measured {
        let Stored {
            dir,
            result,
            history,
        } = *self;
        let ledger = fs::read_to_string(dir.join("faults.jsonl")).unwrap_or_default();
        let ledger = nemeses::read_ledger(&ledger).unwrap_or_default();
        let rounds = Vec::from_iter(
            ledger
                .iter()
                .filter_map(|it| Round::deserialize(&it.facts).ok()),
        );
        let impacts = history
            .filter(|_| activity.kind == Kind::Partitions)
            .map(checkers::impact::measure);
        let landed = points
            .iter()
            .zip(&result.faults)
            .filter(|(_, fault)| fault.landed);
        let reached = landed.clone().map(|(&point, fault)| Reached {
            point,
            impact: impacts
                .iter()
                .flatten()
                .find(|it| it.faults.iter().any(|cause| cause.id == Some(fault.id)))
                .cloned(),
        });
        let mut violated = Vec::from_iter(result.properties.iter().filter(|it| it.is_violated()));
        violated.sort_by_key(|it| {
            it.checked
                .counterexample
                .as_ref()
                .is_none_or(|shown| !result.sentence.starts_with(&shown.summary))
        });
        let span = violated
            .first()
            .zip(history)
            .and_then(|(it, history)| span_ms(it, history));
        let suspect = span.and_then(|[first_ms, last_ms]| {
            let earlier = landed
                .clone()
                .filter(|(_, fault)| fault.begin_ms <= Some(last_ms));
            earlier
                .clone()
                .find(|(_, fault)| fault.end_ms >= Some(first_ms))
                .or(earlier.max_by_key(|(_, fault)| fault.id))
        });
        let violations = violated.iter().map(|it| {
            let fingerprint = it.fingerprint.as_ref().unwrap_or(&it.name).clone();
            let causes = history
                .zip(it.checked.counterexample.as_ref())
                .map(|(history, shown)| {
                    Circumstances::of(history, &result.plan, &fingerprint, shown).causes()
                });
            let documented = system.documented_behaviour(
                &fingerprint,
                &causes.unwrap_or_default(),
                &result.system.params,
            );
            Violation {
                fingerprint,
                documented,
            }
        });
        let is_missed = |id| {
            ledger
                .iter()
                .any(|it| it.id == Some(id) && Round::deserialize(&it.facts).is_ok())
        };
        Measured {
            outcome: result.outcome,
            sentence: result.sentence.clone(),
            violations: violations.collect(),
            begun: ledger
                .iter()
                .filter_map(|it| it.id)
                .map(|it| it as usize)
                .filter(|&it| it <= points.len())
                .max()
                .unwrap_or(0),
            reached: reached.collect(),
            missed: (1..)
                .zip(points)
                .filter(|&(id, _)| is_missed(id))
                .map(|(_, &point)| point)
                .collect(),
            suspect: suspect.map(|(&point, _)| point),
            recording: (points.is_empty() && rounds.len() == ROUNDS).then(|| Recording {
                longest_ms: rounds.iter().map(|it| it.waited_ns / MS).fold(0, u64::max),
                calls: distinct_calls(&Vec::from_iter(
                    rounds.into_iter().flat_map(|it| it.calls.into_values()),
                )),
            }),
        }
    }
}
