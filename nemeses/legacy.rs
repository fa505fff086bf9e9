//! Versions 1 and 2 of the plan generator, so that the seeds of earlier releases replay their plans.
//!
//! schism no longer chooses such seeds. Do not correct this code: a golden test pins its plans. It
//! is not in the crate `legacy`, because its functions are released under the name of this crate.

use random::Seed;

use crate::effect::Effect;
use crate::error::Error;
use crate::plan::RawFault;
use crate::random_plan::{
    Choices, FaultCandidate, draw_fault_duration, run_too_short_error, valid_fault_candidates,
};
use crate::target::Roster;
use crate::timing::Timing;

/// The faults that versions 1 and 2 of the plan generator can draw.
pub const FAULTS_BEFORE_V3: &[&str] = &[
    "freeze",
    "kill",
    "restart",
    "cut",
    "slow",
    "lossy",
    "clock",
    "machine-clock",
];

/// Draws a plan with version 1 of the generator, whose faults may block each other.
///
/// # Errors
/// [`Error::Spec`] or [`Error::Target`] for an invalid target, [`Error::NothingToDraw`] if no fault
/// applies or there is no time for one.
pub fn random(
    seed: u64,
    choices: &Choices,
    roster: &Roster,
    timing: &Timing,
) -> Result<Vec<RawFault>, Error> {
    let options = valid_fault_candidates(seed, choices, roster, timing)?;
    let mut dice = Seed::new(seed).dice("plan");
    let quiet_ns = choices.quiet_ns.unwrap_or_else(|| timing.longest_ns());
    let mut faults: Vec<RawFault> = Vec::new();
    let mut at_ns = choices.from_ns;
    // The latest end of any fault so far.
    let mut busy_ns = at_ns;
    // The latest ends of partitions and of link impairments.
    let (mut cut_ns, mut impaired_ns) = (0, 0);
    let mut silencing = options.clone();
    silencing.retain(|choice| choice.silences);
    loop {
        let from = if faults.is_empty() && !silencing.is_empty() {
            &silencing
        } else {
            &options
        };
        let Some(choice) = dice.pick(from) else {
            break;
        };
        let for_ns = draw_fault_duration(&mut dice, timing, faults.is_empty());
        // Latency and packet loss cannot be verified on a link that is also cut.
        let hidden_ns = match choice.effect {
            Effect::Impaired(_) => cut_ns.max(impaired_ns),
            Effect::Cut => impaired_ns,
            _ => 0,
        };
        if at_ns < hidden_ns {
            at_ns = hidden_ns + quiet_ns / 2;
        }
        let ends_ns = at_ns.saturating_add(for_ns);
        if ends_ns > choices.until_ns {
            break;
        }
        match choice.effect {
            Effect::Impaired(_) => impaired_ns = ends_ns,
            Effect::Cut => cut_ns = cut_ns.max(ends_ns),
            _ => {}
        }
        faults.push(choice.to_raw(at_ns, for_ns));
        busy_ns = busy_ns.max(ends_ns);
        // One fault in four overlaps the next.
        at_ns = match dice.below(4) {
            0 => at_ns + for_ns / 2,
            _ => busy_ns + dice.between(quiet_ns / 2, quiet_ns + quiet_ns / 2),
        };
    }
    if faults.is_empty() {
        let time_ns = choices.until_ns.saturating_sub(choices.from_ns);
        return Err(run_too_short_error(time_ns));
    }
    Ok(faults)
}

/// Draws a plan with version 2 of the generator, in which every fault can be injected on time.
/// Faults overlap only where the first can neither block the second nor remove its target, and
/// the plan leaves time for recovery at its end.
///
/// # Errors
/// As [`random()`]; whether there is time for a fault does not depend on the seed.
pub fn random_v2(
    seed: u64,
    choices: &Choices,
    roster: &Roster,
    timing: &Timing,
) -> Result<Vec<RawFault>, Error> {
    let options = valid_fault_candidates(seed, choices, roster, timing)?;
    let mut silencing = options.clone();
    silencing.retain(|choice| choice.silences);
    let mut dice = Seed::new(seed).dice("plan/2");
    let longest_ns = timing.longest_ns();
    let quiet_ns = choices.quiet_ns.unwrap_or(longest_ns);
    let time_ns = choices.until_ns.saturating_sub(choices.from_ns);
    if time_ns < 2 * longest_ns {
        return Err(run_too_short_error(time_ns));
    }
    let until_ns = choices.until_ns - longest_ns.min(time_ns - 2 * longest_ns);
    let mut faults = Vec::new();
    let mut busy_ns = choices.from_ns;
    // The previous fault and its midpoint, if it is the only active one.
    let mut alone: Option<(&FaultCandidate, u64)> = None;
    loop {
        let is_first = faults.is_empty();
        let from = if is_first && !silencing.is_empty() {
            &silencing
        } else {
            &options
        };
        let Some(choice) = dice.pick(from) else { break };
        let mut for_ns = draw_fault_duration(&mut dice, timing, is_first);
        if let Some(ttl_ns) = timing
            .ttl_ns
            .filter(|&ttl_ns| choice.needs_holder && for_ns > ttl_ns)
        {
            // A successor needs time to take the expired lease.
            for_ns = for_ns.max(2 * ttl_ns);
        }
        let overlaps = dice.below(2) == 0 && choices.max_harmed.is_none();
        let joined = alone.filter(|(active, _)| overlaps && choice.can_overlap(active));
        let at_ns = match joined {
            Some((_, midpoint_ns)) => midpoint_ns,
            None if is_first => busy_ns,
            None => busy_ns + dice.between(quiet_ns, 2 * quiet_ns),
        };
        if is_first {
            for_ns = for_ns.min(until_ns - at_ns);
        } else if at_ns + for_ns > until_ns {
            break;
        }
        faults.push(choice.to_raw(at_ns, for_ns));
        busy_ns = busy_ns.max(at_ns + for_ns);
        alone = joined.is_none().then_some((choice, at_ns + for_ns / 2));
    }
    Ok(faults)
}
