//! Version 4 of the plan generator: short plans in which some fault is active most of the time.
//!
//! A plan is a series of episodes. Each has one fault, which starts at a time, a file call or a
//! client operation, and half of them have a second fault: inside the first, on the next leader, or
//! during recovery. Every fault is optional, because another one may take its target away. Like the
//! other versions, it gives a seed the same plan on every host.

use std::collections::BTreeMap;

use cluster::actions::file_trigger::{FileCall, FileTrigger};
use params::MS;
use random::{Dice, Seed};

use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::error::Error;
use crate::lifetime::Every;
use crate::links;
use crate::plan::{PlannedFault, RawFault};
use crate::random_plan::{Choices, FaultCandidate, run_too_short_error, valid_fault_candidates};
use crate::target::Roster;
use crate::timing::Timing;
use crate::trigger::{OpTrigger, OpType, Trigger, TriggerEvent};

const DURATION_MIN_NS: u64 = 50 * MS;
const SINGLE_SERVER_TIMEOUT_NS: u64 = 1000 * MS;
/// The target that stands for the nodes of a trigger event.
const TRIGGER: &str = "trigger";

/// The events that a dense plan may use, and whether its end may move.
#[derive(Debug, Clone, Default)]
pub struct DenseOptions {
    /// Whether the system reports a leader.
    pub has_leader: bool,
    /// Whether faults may start at calls on the data directory.
    pub file_triggers: bool,
    /// The client functions at which faults may start.
    pub functions: Vec<&'static str>,
    /// Whether the plan may go on past [`Choices::until_ns`], to finish its last fault and to
    /// include every kind of fault.
    pub may_extend: bool,
}

/// Draws a plan with version 4 of the generator.
///
/// # Errors
/// As [`sparse_plan`](crate::sparse_plan).
pub fn dense_plan(
    seed: u64,
    choices: &Choices,
    options: &DenseOptions,
    roster: &Roster,
    timing: &Timing,
) -> Result<Vec<PlannedFault>, Error> {
    let mut candidates = valid_fault_candidates(seed, choices, roster, timing)?;
    if !options.has_leader {
        for candidate in &mut candidates {
            if candidate.needs_leader {
                (candidate.target, candidate.needs_leader) = ("one".to_owned(), false);
            }
        }
    }
    let time_ns = choices.until_ns.saturating_sub(choices.from_ns);
    if time_ns < 4 * DURATION_MIN_NS {
        return Err(run_too_short_error(time_ns));
    }
    let (background, kinds): (Vec<_>, Vec<_>) = candidates
        .chunk_by(|a, b| a.fault.name() == b.fault.name())
        .partition(|kind| kind[0].effect == Effect::Transparent);
    let mut dice = Seed::new(seed).dice("plan/4");
    let mut builder = PlanBuilder {
        damaged: dice.pick(&roster.servers).cloned(),
        dice,
        choices,
        options,
        roster,
        timing,
        kinds: &kinds,
        faults: Vec::new(),
    };
    builder.add_episodes()?;
    for kind in background {
        builder.add_background(kind)?;
    }
    Ok(builder.faults)
}

struct PlanBuilder<'a> {
    dice: Dice,
    choices: &'a Choices,
    options: &'a DenseOptions,
    roster: &'a Roster,
    timing: &'a Timing,
    /// The possible targets of each kind of fault.
    kinds: &'a [&'a [FaultCandidate]],
    /// The only server whose data may be damaged: more could destroy every copy.
    damaged: Option<String>,
    faults: Vec<PlannedFault>,
}

impl PlanBuilder<'_> {
    fn add_episodes(&mut self) -> Result<(), Error> {
        let mut at_ns = self.choices.from_ns;
        // Every kind is drawn once before any is drawn again.
        for round in 0..usize::MAX * usize::from(!self.kinds.is_empty()) {
            for kind in self.dice.shuffled(self.kinds) {
                let is_owed = round == 0 && self.options.may_extend;
                if at_ns + 2 * DURATION_MIN_NS > self.choices.until_ns && !is_owed {
                    return Ok(());
                }
                let end_ns = self.add_episode(kind, at_ns)?;
                at_ns = end_ns + self.log_between_ns(DURATION_MIN_NS, self.timeout_ns());
            }
        }
        Ok(())
    }

    /// Adds one or two faults, and returns the time at which they are expected to be over.
    fn add_episode(&mut self, kind: &[FaultCandidate], at_ns: u64) -> Result<u64, Error> {
        let mut first = self.draw_fault(kind, None, at_ns)?;
        // The first fault is timed, so that a plan does not depend on events that never occur.
        if !self.faults.is_empty() && first.effect().stops() && !is_exclusive(&first) {
            first = self.maybe_start_on_event(kind, first)?;
        }
        let is_rare = matches!(
            first.trigger.as_ref().map(|trigger| &trigger.on),
            Some(TriggerEvent::File(FileTrigger {
                call: FileCall::Rename | FileCall::Unlink,
                ..
            }))
        );
        let mut end_ns = at_ns + length_ns(&first);
        let may_overlap = self.choices.max_harmed.is_none() && !is_rare;
        let second = if may_overlap && self.dice.below(2) == 0 {
            self.draw_second_fault(&mut first)?
        } else {
            None
        };
        self.faults.push(first);
        if let Some((second, start_ns)) = second {
            end_ns = end_ns.max(start_ns + length_ns(&second));
            self.faults.push(second);
        }
        Ok(if is_rare { at_ns } else { end_ns })
    }

    fn maybe_start_on_event(
        &mut self,
        kind: &[FaultCandidate],
        timed: PlannedFault,
    ) -> Result<PlannedFault, Error> {
        let choice = self.dice.below(4);
        if choice == 0 && self.options.file_triggers {
            // Writes and syncs are continual, and renames and removals are not.
            let (call, nth_max) = [
                (FileCall::Write, 100),
                (FileCall::Sync, 30),
                (FileCall::Rename, 2),
                (FileCall::Unlink, 2),
            ][self.dice.below(4) as usize];
            let on = FileTrigger::new("*", call, self.dice.log_between(1, nth_max));
            let fault = self.draw_fault(kind, Some(TRIGGER), timed.at_ns)?;
            return Ok(self.triggered(fault, TriggerEvent::File(on), 0));
        }
        match self.dice.pick(&self.options.functions) {
            Some(function) if choice == 1 => {
                let kind = [OpType::Invoke, OpType::Ok][self.dice.below(2) as usize];
                let on = TriggerEvent::Op(OpTrigger::new(function, kind, 1));
                let delay_ns = self.log_between_ns(0, 100 * MS);
                Ok(self.triggered(timed, on, delay_ns))
            }
            _ => Ok(timed),
        }
    }

    /// A fault that accompanies `first`, with its expected start time.
    fn draw_second_fault(
        &mut self,
        first: &mut PlannedFault,
    ) -> Result<Option<(PlannedFault, u64)>, Error> {
        let Some(&kind) = self.dice.pick(self.kinds) else {
            return Ok(None);
        };
        let (outer, inner) = (first.effect(), kind[0].effect);
        let (for_ns, timeout_ns) = (first.for_ns.unwrap_or(0), self.timeout_ns());
        let name = format!("random-{}", self.faults.len() + 1);
        let on_servers = outer.hits_programs() && !first.is_aimed_at_clients(self.roster);
        let same_nodes = on_servers.then_some(TRIGGER);
        let kills_inside = on_servers
            && matches!(inner, Effect::Ended { exits: [_], .. })
            && !matches!(outer, Effect::Ended { .. });
        let can_nest = !is_exclusive(first)
            && (kills_inside || outer.hits_programs() != inner.hits_programs());
        let deposes_leader = self.options.has_leader
            && self.roster.servers.len() > 1
            && first.needs_leader(self.roster)
            && Some(first.unresponsive_ns()) > self.timing.election_timeout_ns_min;
        let (on, target, delay_ns, after_ns) = match self.dice.below(3) {
            0 | 1 if deposes_leader && (!can_nest || self.dice.below(2) == 0) => {
                let delay_ns = self.log_between_ns(0, timeout_ns / 2);
                let election_ns = self.timing.election_timeout_ns.unwrap_or(timeout_ns);
                let on = TriggerEvent::LeaderChange;
                (on, Some(TRIGGER), delay_ns, election_ns)
            }
            0 | 1 if can_nest => {
                let delay_ns = self.dice.below(for_ns / MS) * MS;
                let target = same_nodes.filter(|_| kills_inside);
                (TriggerEvent::Start(name.clone()), target, delay_ns, 0)
            }
            _ => {
                let delay_ns = self.log_between_ns(10 * MS, timeout_ns);
                let on = TriggerEvent::End(name.clone());
                (on, same_nodes, delay_ns, length_ns(first))
            }
        };
        let start_ns = first.at_ns + after_ns + delay_ns;
        let mut second = self.draw_fault(kind, target, start_ns)?;
        let is_late = start_ns + length_ns(&second) > self.choices.until_ns;
        if is_exclusive(&second) || (is_late && !self.options.may_extend) {
            return Ok(None);
        }
        first.name = on.fault().map(str::to_owned);
        second.at_ns = first.at_ns;
        let mut second = self.triggered(second, on, delay_ns);
        if let Some(trigger) = &mut second.trigger {
            trigger.series -= 1;
        }
        Ok(Some((second, start_ns)))
    }

    fn add_background(&mut self, kind: &[FaultCandidate]) -> Result<(), Error> {
        let mut fault = self.draw_fault(kind, None, self.choices.from_ns)?;
        fault.for_ns = Some(MS);
        fault.every = Some(Every::new(self.log_between_ns(200 * MS, 4000 * MS), None));
        self.faults.push(fault);
        Ok(())
    }

    /// Draws the parameters and the duration of a fault, and its target unless one is given.
    fn draw_fault(
        &mut self,
        kind: &[FaultCandidate],
        target: Option<&str>,
        at_ns: u64,
    ) -> Result<PlannedFault, Error> {
        let choice = &kind[self.dice.below(kind.len() as u64) as usize];
        let mut raw = RawFault {
            at: params::exact_ns(at_ns),
            ..choice.to_raw(at_ns, MS)
        };
        if choice.fault.damages_data() {
            raw.target.clone_from(&self.damaged);
        } else if let Some(target) = target {
            raw.target = Some(target.to_owned());
        }
        let variants = choice.fault.random_params();
        let variant = variants.get(self.dice.below(variants.len() as u64 + 1) as usize);
        let params: BTreeMap<String, _> = variant
            .and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default();
        let plan = |raw| PlannedFault::of(choice.fault, raw, self.roster, self.timing);
        // Some parameters apply only to some targets.
        let sets_flapping = params.contains_key(links::DOWN.name);
        let varied = plan(RawFault {
            params,
            ..raw.clone()
        });
        let varied = varied
            .ok()
            .filter(|one| one.is_flapping() || !sets_flapping);
        let mut fault = varied.map_or_else(|| plan(raw), Ok)?;
        fault.for_ns = Some(self.draw_duration(&fault));
        fault.optional = true;
        Ok(fault)
    }

    /// Four in ten faults end before the system's timeout, and the others outlast it up to
    /// threefold. In three plans of ten, the first fault outlasts it up to tenfold, so that an
    /// outage has time to exceed the availability bound.
    fn draw_duration(&mut self, fault: &PlannedFault) -> u64 {
        let timeout_ns = self.timeout_ns();
        let mut for_ns = match self.dice.below(10) {
            _ if fault.fault.is_instant(&fault.params) => DURATION_MIN_NS,
            0..4 => self.log_between_ns(DURATION_MIN_NS, timeout_ns),
            7.. if fault.at_ns == self.choices.from_ns => {
                self.log_between_ns(3 * timeout_ns, 10 * timeout_ns)
            }
            _ => self.log_between_ns(timeout_ns, 3 * timeout_ns),
        };
        if let Some(ttl_ns) = self.timing.ttl_ns
            && fault.silences_holder()
            && for_ns > ttl_ns / 2
        {
            // A successor needs time to take the expired lease.
            for_ns = for_ns.max(2 * ttl_ns);
        }
        if !self.options.may_extend {
            let left_ns = self.choices.until_ns.saturating_sub(fault.at_ns);
            for_ns = for_ns.min(left_ns.saturating_sub(fault.overhead_ns()));
        }
        for_ns.max(DURATION_MIN_NS)
    }

    fn triggered(&self, fault: PlannedFault, on: TriggerEvent, delay_ns: u64) -> PlannedFault {
        let trigger = Trigger {
            on,
            delay_ns,
            // The series of listed faults count up from 0.
            series: usize::MAX - self.faults.len(),
        };
        PlannedFault {
            trigger: Some(trigger),
            ..fault
        }
    }

    /// The unit of durations. A single server without leases has no timeout to outlast, so its
    /// faults are short.
    fn timeout_ns(&self) -> u64 {
        if self.roster.servers.len() == 1 && self.timing.ttl_ns.is_none() {
            self.timing.longest_ns().min(SINGLE_SERVER_TIMEOUT_NS)
        } else {
            self.timing.longest_ns()
        }
    }

    /// A duration in whole milliseconds, on a logarithmic scale.
    fn log_between_ns(&mut self, low_ns: u64, high_ns: u64) -> u64 {
        self.dice.log_between(low_ns / MS, high_ns / MS) * MS
    }
}

/// The time from the injection of a fault until it is healed.
fn length_ns(fault: &PlannedFault) -> u64 {
    fault.for_ns.unwrap_or(0) + fault.overhead_ns()
}

/// Whether a fault needs a working cluster or a particular server, and so overlaps no other.
fn is_exclusive(planned: &PlannedFault) -> bool {
    let fault = planned.fault;
    fault.is_gradual()
        || fault.stops_agent()
        || fault.damages_data()
        || fault.requirements().contains(&Requirement::Servers)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::faults::find;

    const SECOND: u64 = 1000 * MS;
    const TIMING: Timing = Timing {
        ttl_ns: None,
        election_timeout_ns: Some(2 * SECOND),
        election_timeout_ns_min: Some(SECOND),
        op_timeout_ns: None,
    };

    fn choices(names: &[&str]) -> Choices {
        Choices {
            faults: Vec::from_iter(names.iter().map(|name| (find(name).unwrap(), Vec::new()))),
            holders: false,
            from_ns: SECOND,
            until_ns: 20 * SECOND,
            max_harmed: None,
        }
    }

    fn draw(seed: u64, options: &DenseOptions) -> Vec<PlannedFault> {
        let choices = choices(&["freeze", "kill", "cut", "disk-slow"]);
        dense_plan(seed, &choices, options, &Roster::with_size(3, 1), &TIMING).unwrap()
    }

    fn all_options() -> DenseOptions {
        DenseOptions {
            has_leader: true,
            file_triggers: true,
            functions: vec!["write"],
            may_extend: true,
        }
    }

    fn triggers(faults: &[PlannedFault]) -> impl Iterator<Item = &TriggerEvent> {
        faults
            .iter()
            .filter_map(|fault| Some(&fault.trigger.as_ref()?.on))
    }

    #[test]
    fn a_seed_reproduces_the_golden_plan() {
        let line = |fault: &PlannedFault| {
            let (name, for_ms) = (fault.fault.name(), fault.for_ns.unwrap() / MS);
            format!("{name} {} {} {for_ms}ms", fault.target(), fault.start())
        };
        let lines: Vec<String> = draw(7, &all_options()).iter().map(line).collect();
        assert_eq!(
            lines,
            [
                "freeze follower at 1s 2935ms",
                "kill trigger on sync 6 of `*` 63ms",
                "cut partial on the start of `random-2` 66ms",
                "cut trigger on unlink 1 of `*` 208ms",
                "disk-slow minority at 6.920s 2665ms",
                "disk-slow one at 10.640s 2494ms",
                "cut trigger on the end of `random-6` 72ms",
                "cut isolate on success 1 of `write` 191ms",
                "freeze trigger on write 8 of `*` 169ms",
                "kill trigger on rename 1 of `*` 5749ms",
                "disk-slow one at 18.432s 3329ms",
                "freeze trigger on the end of `random-11` 3643ms"
            ]
        );
    }

    #[test]
    fn plans_use_every_trigger_and_durations_up_to_ten_timeouts() {
        let plans: Vec<_> = (0..200).map(|seed| draw(seed, &all_options())).collect();
        for plan in &plans {
            assert!(plan[0].trigger.is_none());
            let kinds: BTreeSet<_> = plan.iter().map(|fault| fault.fault.name()).collect();
            assert_eq!(kinds.len(), 4);
            for name in triggers(plan).filter_map(TriggerEvent::fault) {
                assert!(plan.iter().any(|fault| fault.name.as_deref() == Some(name)));
            }
        }
        let all = plans.concat();
        let events = triggers(&all).map(|on| format!("{on:?}")[..2].to_owned());
        assert_eq!(
            Vec::from_iter(events.collect::<BTreeSet<_>>()),
            ["En", "Fi", "Le", "Op", "St"]
        );
        let durations = || all.iter().filter_map(|fault| fault.for_ns);
        assert!((50 * MS..60 * MS).contains(&durations().min().unwrap()));
        assert!((16 * SECOND..=20 * SECOND).contains(&durations().max().unwrap()));
    }

    #[test]
    fn faults_on_a_single_server_are_short_unless_it_has_leases() {
        let longest_ns = |ttl_ns| {
            let (roster, timing) = (Roster::with_size(1, 1), Timing { ttl_ns, ..TIMING });
            let choices = choices(&["kill"]);
            let draw = |seed| dense_plan(seed, &choices, &all_options(), &roster, &timing).unwrap();
            let faults = (0..200).flat_map(draw);
            faults.filter_map(|fault| fault.for_ns).max().unwrap()
        };
        assert!((8 * SECOND..=10 * SECOND).contains(&longest_ns(None)));
        assert!(longest_ns(Some(2 * SECOND)) > 16 * SECOND);
    }

    #[test]
    fn a_plan_without_options_ends_in_time_and_needs_no_leader_or_disk_layer() {
        let roster = Roster::with_size(3, 1);
        for seed in 0..200 {
            let plan = draw(seed, &DenseOptions::default());
            for fault in &plan {
                assert!(fault.at_ns + fault.for_ns.unwrap() <= 20 * SECOND);
                assert!(!fault.needs_leader(&roster), "{fault:?}");
            }
            assert!(triggers(&plan).all(|on| on.fault().is_some()));
        }
    }
}
