//! Checks that the workload and every planned fault ran for their planned durations.

mod contact;
pub(crate) mod optional;
#[cfg(test)]
mod tests;
mod windows;

use checkers::BlindSpot;
use history::{FaultEvent, RecordedFault};
use params::format_ns;

use crate::FaultObligation;
use crate::evidence::{Evidence, Injection, was_condition_met};

/// A fault still counts as complete if it ends this much early, because injection takes time.
const TOLERANCE_NS: u64 = 100_000_000;

/// Describes each required fault that was not injected or not verified, and a workload that stopped
/// early.
pub(crate) fn describe_missed_faults(evidence: &Evidence<'_>) -> Vec<String> {
    let mut unmet = Vec::new();
    let planned_ns = evidence.obligations.workload_ns;
    if evidence.stopped_ns < planned_ns {
        let (stopped, planned) = (format_ns(evidence.stopped_ns), format_ns(planned_ns));
        unmet.push(format!("the workload stopped after {stopped} of {planned}"));
    }
    unmet.extend(
        required_faults(evidence)
            .filter_map(|fault| numbered(fault, describe_miss(evidence, fault))),
    );
    unmet
}

/// Describes the faults that began too late, were healed too early or did not affect the system,
/// and a plan of optional faults of which none took effect.
pub(crate) fn describe_ineffective_faults(evidence: &Evidence<'_>) -> Vec<String> {
    let incomplete = required_faults(evidence).filter_map(|fault| {
        let gap = describe_unmet_condition(evidence, fault)
            .or_else(|| describe_too_short(evidence, fault));
        numbered(fault, gap)
    });
    let mut unmet: Vec<String> = incomplete.collect();
    let took_effect = |fault: &FaultObligation| {
        evidence.occurrences(fault).any(RecordedFault::held)
            && describe_too_short(evidence, fault).is_none()
    };
    let faults = &evidence.obligations.faults;
    if let Some(first) = faults.first()
        && required_faults(evidence).next().is_none()
        && !faults.iter().any(took_effect)
    {
        let why = describe_miss(evidence, first).or_else(|| describe_too_short(evidence, first));
        let why = numbered(first, why);
        unmet.extend(why.map(|why| format!("none of the optional faults took effect; {why}")));
    }
    unmet.extend(windows::find_late_faults(evidence).unmet);
    unmet.extend(contact::find_faults_without_effect(evidence).unmet);
    unmet
}

/// The tolerated faults that did not take effect, or did not affect the system.
pub(crate) fn blind_spots(evidence: &Evidence<'_>) -> Vec<BlindSpot> {
    let faults = &evidence.obligations.faults;
    let weak =
        |fault: &FaultObligation, gap: Option<String>| Some(BlindSpot::weak_fault(fault.id, &gap?));
    let tolerated = faults.iter().filter_map(|fault| {
        let optional = describe_miss(evidence, fault)
            .or_else(|| describe_unmet_condition(evidence, fault))
            .or_else(|| describe_too_short(evidence, fault))
            .filter(|_| evidence.optional.contains(&fault.id));
        let optional = optional.map(|why| BlindSpot::missed_fault(fault.id, &why));
        optional.or_else(|| weak(fault, describe_incomplete_occurrences(evidence, fault)))
    });
    let restarted = faults
        .iter()
        .filter_map(|fault| weak(fault, describe_early_restart(evidence, fault)));
    tolerated
        .chain(restarted)
        .chain(windows::find_late_faults(evidence).blind_spots)
        .chain(contact::find_faults_without_effect(evidence).blind_spots)
        .collect()
}

/// Notes on the faults that ended early with the workload.
pub(crate) fn notes_on_short_faults(evidence: &Evidence<'_>) -> Vec<String> {
    let describe = |fault: &FaultObligation| {
        Some(format!(
            "fault {} ({}) was cut short when the workload stopped: it lasted {} of {}",
            fault.id,
            fault.label,
            format_ns(duration_ns_if_ended_early(evidence, fault, |injection| {
                injection.held_from_ns
            })?),
            format_ns(fault.for_ns?),
        ))
    };
    evidence
        .obligations
        .faults
        .iter()
        .filter_map(describe)
        .collect()
}

/// Whether an optional fault was healed before it could have its planned effect.
pub(crate) fn is_optional_and_too_short(evidence: &Evidence<'_>, fault: &FaultObligation) -> bool {
    evidence.optional.contains(&fault.id) && describe_too_short(evidence, fault).is_some()
}

/// Prefixes the description of one fault, which begins with its label, with its number.
fn numbered(fault: &FaultObligation, description: Option<String>) -> Option<String> {
    Some(format!("fault {} {}", fault.id, description?))
}

fn required_faults<'a>(evidence: &'a Evidence<'_>) -> impl Iterator<Item = &'a FaultObligation> {
    let faults = evidence.obligations.faults.iter();
    faults.filter(|fault| !evidence.optional.contains(&fault.id))
}

/// Describes a fault that was not injected or not verified. A periodic fault also counts as missed
/// if the nemesis reports too few verified occurrences.
fn describe_miss(evidence: &Evidence<'_>, fault: &FaultObligation) -> Option<String> {
    let missed = evidence.missed.iter().find(|missed| missed.id == fault.id);
    let mut occurrences = evidence.occurrences(fault);
    let is_periodic = occurrences.any(|one| one.begin.value().get("occurrence").is_some());
    let is_verified = evidence.injection(fault).is_some_and(|one| one.verified);
    if is_verified && !(is_periodic && missed.is_some()) {
        return None;
    }
    let reason = missed.map_or("it was not verified", |missed| &missed.reason);
    Some(format!("({}) did not take effect: {reason}", fault.label))
}

/// Describes a fault whose `until` condition was never met, unless a kill ended it first.
fn describe_unmet_condition(evidence: &Evidence<'_>, fault: &FaultObligation) -> Option<String> {
    if evidence
        .injections(fault)
        .any(|one| one.verified && one.is_ended_by_event)
    {
        return None;
    }
    let recorded = evidence.occurrences(fault).find(|one| one.held())?;
    let end = FaultEvent::end(recorded)?;
    let (condition, failure) = (end.until()?, end.until_failure());
    let limit = if recorded.end_time() >= evidence.stopped_ns {
        "time-limit"
    } else {
        "for"
    };
    let lasted_ns = recorded.end_time().min(evidence.stopped_ns);
    let lasted_ns = lasted_ns.saturating_sub(recorded.begin_time());
    Some(format!(
        "({}) ended after {} without {condition}{}: check `until`, or raise `{limit}`",
        fault.label,
        format_ns(lasted_ns - lasted_ns % 1_000_000),
        failure.map(|why| format!(" ({why})")).unwrap_or_default(),
    ))
}

fn describe_too_short(evidence: &Evidence<'_>, fault: &FaultObligation) -> Option<String> {
    let lasted = duration_ns_if_ended_early(evidence, fault, |injection| injection.begin_ns)
        .filter(|&ns| ns < fault.effective_ns)?;
    Some(format!(
        "({}) lasted {} and needs {} to take effect: raise or remove `time-limit`",
        fault.label,
        format_ns(lasted),
        format_ns(fault.effective_ns),
    ))
}

/// Describes a fault whose target Kubernetes restarted sooner than planned.
fn describe_early_restart(evidence: &Evidence<'_>, fault: &FaultObligation) -> Option<String> {
    let downtimes = evidence
        .occurrences(fault)
        .filter_map(|one| evidence.downtime_ns(one));
    let longest_ns = downtimes
        .max()
        .filter(|&ns| fault.for_ns.is_none_or(|for_ns| ns < for_ns))?;
    Some(format!(
        "({}): Kubernetes restarted its target after {}, so a longer outage was not tested",
        fault.label,
        format_ns(longest_ns - longest_ns % TOLERANCE_NS),
    ))
}

/// Describes a periodic fault of which some occurrences, but not all, failed.
fn describe_incomplete_occurrences(
    evidence: &Evidence<'_>,
    fault: &FaultObligation,
) -> Option<String> {
    let is_incomplete =
        |one: &&RecordedFault<'_>| !one.held() || was_condition_met(one) == Some(false);
    let all = evidence.occurrences(fault).count();
    let incomplete = evidence.occurrences(fault).filter(is_incomplete).count();
    (1..all).contains(&incomplete).then(|| {
        format!(
            "({}): {incomplete} of {all} occurrences did not complete",
            fault.label
        )
    })
}

/// How long a verified fault had lasted when the workload stopped; `None` if it lasted as long as
/// planned, or if an event was to end it.
fn duration_ns_if_ended_early(
    evidence: &Evidence<'_>,
    fault: &FaultObligation,
    start_ns: fn(&Injection<'_>) -> u64,
) -> Option<u64> {
    let injection = evidence
        .injection(fault)
        .filter(|injection| injection.verified && !injection.is_ended_by_event)?;
    if evidence
        .occurrences(fault)
        .any(|one| was_condition_met(one).is_some() || evidence.downtime_ns(one).is_some())
    {
        return None;
    }
    let until_ns = evidence.stopped_ns.min(injection.end_ns);
    let lasted = until_ns.saturating_sub(start_ns(&injection));
    let is_complete = |for_ns: u64| lasted >= for_ns - TOLERANCE_NS.min(for_ns / 10);
    (!fault.for_ns.is_some_and(is_complete)).then_some(lasted)
}
