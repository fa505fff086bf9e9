//! Generates random plans (faults, targets, times and durations) from a seed. A seed gives the same
//! plan on every host; a golden test enforces this.
//!
//! Durations are relative to the system's timeouts: some faults end before a follower starts an
//! election, some outlast the election timeout, some the lease, and some far outlast both. The
//! first fault makes its target unresponsive for longer than both, so that no plan passes
//! trivially. Suites call this version 3, and the plans of `dense_plan.rs` versions 4 and 5.

use std::collections::BTreeMap;

use random::{Dice, Seed};

use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::error::Error;
use crate::fault::Fault;
use crate::plan::{Plan, PlannedFault, RawFault};
use crate::target::Roster;
use crate::timing::Timing;

/// The faults, time range and limits of a random plan.
#[derive(Debug, Clone)]
pub struct Choices {
    /// The faults, each with its targets. An empty list means [`Fault::random_targets`]. Targets
    /// that this cluster can never match are skipped.
    pub faults: Vec<(&'static Fault, Vec<String>)>,
    /// Whether clients hold locks, so that `holder` is among the default targets.
    pub holders: bool,
    /// The earliest start of a fault, in nanoseconds since the run began.
    pub from_ns: u64,
    /// The latest end of a fault, in nanoseconds since the run began.
    pub until_ns: u64,
    /// The maximum number of servers affected at once.
    pub max_harmed: Option<usize>,
}

/// Draws a plan that weights all faults equally, varies their parameters and keeps to a rate.
///
/// With `every_ns`, that is the mean time from one fault to the next, and durations are shortened
/// to fit. Data is only ever damaged on one server: more could destroy every copy.
///
/// # Errors
/// [`Error::Spec`] or [`Error::Target`] for an invalid target, [`Error::NothingToDraw`] if no fault
/// applies or there is no time for one.
pub fn sparse_plan(
    seed: u64,
    choices: &Choices,
    every_ns: Option<u64>,
    roster: &Roster,
    timing: &Timing,
) -> Result<Vec<PlannedFault>, Error> {
    let options = valid_fault_candidates(seed, choices, roster, timing)?;
    let kinds: Vec<&[FaultCandidate]> = options
        .chunk_by(|a, b| a.fault.name() == b.fault.name())
        .collect();
    let mut dice = Seed::new(seed).dice("plan/3");
    let damaged = dice.pick(&roster.servers).cloned();
    let longest_ns = timing.longest_ns();
    let time_ns = choices.until_ns.saturating_sub(choices.from_ns);
    if time_ns < 2 * longest_ns {
        return Err(run_too_short_error(time_ns));
    }
    let until_ns = choices.until_ns - longest_ns.min(time_ns - 2 * longest_ns);
    let mut faults: Vec<PlannedFault> = Vec::new();
    let mut busy_ns = choices.from_ns;
    let mut alone: Option<(&FaultCandidate, u64)> = None;
    // Every kind is drawn once before any is drawn again.
    let mut round: Vec<&[FaultCandidate]> = Vec::new();
    loop {
        let is_first = faults.is_empty();
        if round.is_empty() {
            round = dice.shuffled(&kinds);
        }
        let silencing = round
            .iter()
            .position(|kind| is_first && kind.iter().any(|choice| choice.silences));
        let kind = round.remove(silencing.unwrap_or(0));
        let targets: Vec<&FaultCandidate> = kind
            .iter()
            .filter(|choice| choice.silences || silencing.is_none())
            .collect();
        let Some(&choice) = dice.pick(&targets) else {
            break;
        };
        let mut for_ns = draw_fault_duration(&mut dice, timing, is_first);
        if let Some(every_ns) = every_ns.filter(|_| !is_first) {
            for_ns = for_ns.min(every_ns * 2 / 3);
        }
        if let Some(ttl_ns) = timing
            .ttl_ns
            .filter(|&ttl_ns| choice.needs_holder && for_ns > ttl_ns)
        {
            for_ns = for_ns.max(2 * ttl_ns);
        }
        let overlaps = dice.below(2) == 0 && choices.max_harmed.is_none();
        let is_quick = |choice: &FaultCandidate| {
            !choice.fault.is_gradual()
                && !choice.fault.stops_agent()
                && !choice.fault.requirements().contains(&Requirement::Servers)
        };
        let joined = alone.filter(|(active, _)| {
            overlaps && choice.can_overlap(active) && is_quick(choice) && is_quick(active)
        });
        let at_ns = match (joined, every_ns) {
            _ if is_first => busy_ns,
            (Some((_, midpoint_ns)), _) => midpoint_ns,
            (None, Some(every_ns)) => {
                let due_ns = choices.from_ns + faults.len() as u64 * every_ns;
                (due_ns + dice.below(every_ns / 4)).max(busy_ns + every_ns / 8)
            }
            (None, None) => busy_ns + dice.between(longest_ns, 2 * longest_ns),
        };
        if is_first {
            for_ns = for_ns.min(until_ns - at_ns);
        }
        let mut raw = choice.to_raw(at_ns, for_ns);
        if choice.fault.damages_data() {
            raw.target.clone_from(&damaged);
        }
        let variants = choice.fault.random_params();
        let variant = variants.get(dice.below(variants.len() as u64 + 1) as usize);
        let mut params: BTreeMap<_, _> = variant
            .and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default();
        if choice.fault.name() == "restart" {
            // A leader may try to hand over to followers that are shutting down too.
            params.insert("grace".to_owned(), "10s".into());
        }
        // Some parameters apply only to some targets.
        let planned = PlannedFault::of(
            choice.fault,
            RawFault {
                params,
                ..raw.clone()
            },
            roster,
            timing,
        )
        .or_else(|_| PlannedFault::of(choice.fault, raw, roster, timing))?;
        // A slow fault may take longer than usual, and postpone the last ones.
        let slack_ns = faults
            .iter()
            .chain([&planned])
            .map(PlannedFault::overhead_ns)
            .max()
            .unwrap_or(0);
        let end_ns = at_ns + for_ns + planned.overhead_ns();
        if !is_first && end_ns + slack_ns > until_ns {
            break;
        }
        faults.push(planned);
        busy_ns = busy_ns.max(end_ns);
        alone = joined.is_none().then_some((choice, at_ns + for_ns / 2));
    }
    Ok(faults)
}

/// A fault and target that a random plan can draw.
#[derive(Clone)]
pub(crate) struct FaultCandidate {
    pub(crate) fault: &'static Fault,
    pub(crate) target: String,
    pub(crate) effect: Effect,
    /// Whether the fault can make its target unresponsive for longer than the system's timeouts.
    pub(crate) silences: bool,
    pub(crate) needs_leader: bool,
    pub(crate) needs_holder: bool,
}

impl FaultCandidate {
    pub(crate) fn to_raw(&self, at_ns: u64, for_ns: u64) -> RawFault {
        RawFault {
            at: format_ms(at_ns),
            fault: self.fault.name().to_owned(),
            target: Some(self.target.clone()),
            lasts: Some(format_ms(for_ns)),
            ..RawFault::default()
        }
    }

    /// Whether this fault can begin while `active` is in effect, with neither blocking or masking
    /// the other.
    pub(crate) fn can_overlap(&self, active: &FaultCandidate) -> bool {
        let needs_servers = self.needs_leader || self.needs_holder || active.needs_holder;
        !needs_servers && self.effect.hits_programs() != active.effect.hits_programs()
    }
}

/// Every combination of fault and target that is valid for this cluster and its budget.
pub(crate) fn valid_fault_candidates(
    seed: u64,
    choices: &Choices,
    roster: &Roster,
    timing: &Timing,
) -> Result<Vec<FaultCandidate>, Error> {
    let mut options = Vec::new();
    for (fault, targets) in &choices.faults {
        let usual = fault
            .random_targets()
            .iter()
            .filter(|&&t| t != "holder" || choices.holders);
        let targets = if targets.is_empty() {
            usual.map(|target| (*target).to_owned()).collect()
        } else {
            targets.clone()
        };
        for target in targets {
            let raw = RawFault {
                at: "0s".to_owned(),
                fault: fault.name().to_owned(),
                target: Some(target.clone()),
                lasts: Some("end".to_owned()),
                ..RawFault::default()
            };
            let planned = PlannedFault::of(fault, raw, roster, timing).and_then(|one| {
                Plan::new(roster.clone(), seed, vec![one.clone()], choices.max_harmed)?;
                Ok(one)
            });
            match planned {
                Ok(planned) => options.push(FaultCandidate {
                    fault,
                    target,
                    effect: planned.effect(),
                    needs_leader: planned.needs_leader(roster),
                    needs_holder: planned.needs_holder(roster),
                    // Clock skew only makes its target appear unresponsive.
                    silences: planned.effect().stops()
                        && planned.unresponsive_ns() > timing.longest_ns(),
                }),
                Err(Error::MatchesNothing { .. } | Error::Budget { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    if options.is_empty() {
        Err(Error::NothingToDraw(
            "none of the faults applies to this cluster".to_owned(),
        ))
    } else {
        Ok(options)
    }
}

pub(crate) fn draw_fault_duration(dice: &mut Dice, timing: &Timing, first: bool) -> u64 {
    let longest = timing.longest_ns();
    let election = timing.election_timeout_ns.unwrap_or(longest);
    let ttl = timing.ttl_ns.unwrap_or(longest);
    match if first { 3 } else { dice.below(4) } {
        0 => dice.between(election / 4, election * 3 / 4),
        1 => dice.between(election * 5 / 4, election * 2),
        2 => dice.between(ttl * 5 / 4, ttl * 2),
        _ => dice.between(longest * 3 / 2, longest * 3),
    }
}

pub(crate) fn run_too_short_error(time_ns: u64) -> Error {
    let time = params::format_ns(time_ns);
    Error::NothingToDraw(format!("{time} is too short for a fault"))
}

fn format_ms(ns: u64) -> String {
    format!("{}ms", (ns / 1_000_000).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{FAULTS, find};

    const TIMING: Timing = Timing {
        ttl_ns: Some(3_000_000_000),
        election_timeout_ns: Some(1_000_000_000),
        election_timeout_ns_min: Some(500_000_000),
        op_timeout_ns: None,
    };

    fn all_fault_choices(seconds: u64, max_harmed: Option<usize>) -> Choices {
        Choices {
            faults: FAULTS
                .iter()
                .filter(|fault| !fault.random_targets().is_empty())
                .map(|fault| (*fault, Vec::new()))
                .collect(),
            holders: true,
            from_ns: 5_000_000_000,
            until_ns: seconds * 1_000_000_000,
            max_harmed,
        }
    }

    fn format_faults(faults: &[PlannedFault]) -> Vec<String> {
        let line = |fault: &PlannedFault| {
            let lasts = params::format_ns(fault.for_ns.unwrap());
            format!(
                "{} {} {} {lasts}",
                params::format_ns(fault.at_ns),
                fault.fault.name(),
                fault.target
            )
        };
        faults.iter().map(line).collect()
    }

    #[test]
    fn a_seed_reproduces_the_golden_plan() {
        let names = ["freeze", "kill", "cut", "slow", "lossy"];
        let choices = Choices {
            faults: names.map(|name| (find(name).unwrap(), Vec::new())).into(),
            ..all_fault_choices(60, None)
        };
        let faults = sparse_plan(7, &choices, None, &Roster::with_size(3, 1), &TIMING).unwrap();
        assert_eq!(
            format_faults(&faults),
            [
                "5s kill one 5.534s",
                "16.205s slow one-way 427ms",
                "21.405s freeze follower 1.700s",
                "28.601s lossy halves 1.972s",
                "34.413s cut partial 4.534s",
                "44.595s freeze holder 571ms",
                "50.188s lossy one-way 377ms",
            ]
        );
    }

    #[test]
    fn every_plan_is_valid_ends_in_time_and_outlasts_the_timeouts() {
        for seed in 0..50 {
            for (servers, max_harmed) in [(1, None), (3, Some(1)), (5, Some(2)), (5, None)] {
                let choices = all_fault_choices(90, max_harmed);
                let roster = Roster::with_size(servers, 1);
                let faults = sparse_plan(seed, &choices, None, &roster, &TIMING).unwrap();
                let ends = faults
                    .iter()
                    .map(|planned| planned.at_ns + planned.for_ns.unwrap());
                assert!(ends.max().unwrap() <= choices.until_ns);
                let plan = Plan::new(roster, seed, faults, max_harmed).unwrap();
                let first = &plan.faults()[0];
                assert!(first.unresponsive_ns() > TIMING.longest_ns());
                assert_eq!(plan.notes(&TIMING), Vec::<String>::new());
                let links = plan.faults().iter();
                let links = links.filter(|planned| !planned.effect().hits_programs());
                let links: Vec<_> = links.collect();
                for (at, one) in links.iter().enumerate() {
                    let hides = |other: &&&PlannedFault| {
                        let both_cut = one.effect().stops() && other.effect().stops();
                        !both_cut && other.at_ns < one.at_ns + one.for_ns.unwrap()
                    };
                    assert!(links[at + 1..].iter().find(hides).is_none(), "seed {seed}");
                }
            }
        }
    }

    #[test]
    fn an_impossible_plan_fails_with_a_reason() {
        let draw = |choices, servers| {
            sparse_plan(7, &choices, None, &Roster::with_size(servers, 1), &TIMING)
        };
        let error = draw(all_fault_choices(6, None), 3).unwrap_err();
        assert!(error.to_string().contains("1s is too short"), "{error}");
        let error = draw(all_fault_choices(60, Some(0)), 1);
        // With a budget of 0, only the client can be a target.
        assert!(
            format_faults(&error.unwrap())
                .iter()
                .all(|line| line.contains("holder") || line.contains("clients"))
        );
        let none = Choices {
            faults: Vec::new(),
            ..all_fault_choices(60, None)
        };
        let error = draw(none, 3).unwrap_err();
        assert!(matches!(error, Error::NothingToDraw(_)), "{error}");
    }
}
