//! Checks that the workload and every planned fault ran for their planned durations.

mod contact;

use checkers::Checked;
use params::format_ns;

use crate::FaultObligation;
use crate::evidence::Evidence;

/// A fault still counts as complete if it ends this much early, because injection takes time.
const TOLERANCE_NS: u64 = 100_000_000;

/// Describes each fault that was not injected or not verified, and a workload that stopped early.
pub(crate) fn describe_missed_faults(evidence: &Evidence<'_>) -> Vec<String> {
    let mut unmet = Vec::new();
    let planned_ns = evidence.obligations.workload_ns;
    if evidence.stopped_ns < planned_ns {
        let (stopped, planned) = (format_ns(evidence.stopped_ns), format_ns(planned_ns));
        unmet.push(format!("the workload stopped after {stopped} of {planned}"));
    }
    for fault in &evidence.obligations.faults {
        if evidence
            .injection(fault)
            .is_some_and(|injection| injection.verified)
        {
            continue;
        }
        let missed = evidence.missed.iter().find(|missed| missed.id == fault.id);
        let reason = missed.map_or("it was not verified", |missed| &missed.reason);
        unmet.push(format!(
            "fault {} ({}) did not take effect: {reason}",
            fault.id, fault.label
        ));
    }
    unmet
}

/// Describes the faults that were healed too early to take effect, or that did not affect the
/// system.
pub(crate) fn describe_ineffective_faults(evidence: &Evidence<'_>) -> Vec<String> {
    let describe = |fault: &FaultObligation| {
        let lasted =
            duration_ns_if_ended_early(evidence, fault).filter(|&ns| ns < fault.effective_ns)?;
        Some(format!(
            "fault {} ({}) lasted {} and needs {} to take effect: raise or remove `time-limit`",
            fault.id,
            fault.label,
            format_ns(lasted),
            format_ns(fault.effective_ns),
        ))
    };
    let too_short = evidence.obligations.faults.iter().filter_map(describe);
    too_short
        .chain(contact::find_faults_without_effect(evidence).unmet)
        .collect()
}

/// Notes on the faults that ended early with the workload, and on tolerated faults that did not
/// affect the system.
pub(crate) fn notes_on_short_or_ineffective_faults(evidence: &Evidence<'_>) -> Vec<String> {
    let blind_spots = contact::find_faults_without_effect(evidence)
        .blind_spots
        .into_iter();
    let blind_spots = blind_spots.fold(Checked::valid(), Checked::blind_spot);
    let describe = |fault: &FaultObligation| {
        Some(format!(
            "fault {} ({}) was cut short when the workload stopped: it lasted {} of {}",
            fault.id,
            fault.label,
            format_ns(duration_ns_if_ended_early(evidence, fault)?),
            format_ns(fault.for_ns?),
        ))
    };
    let notes = evidence.obligations.faults.iter().filter_map(describe);
    notes.chain(blind_spots.notes).collect()
}

/// How long a verified fault had lasted when the workload stopped; `None` if it lasted as long as
/// planned.
fn duration_ns_if_ended_early(evidence: &Evidence<'_>, fault: &FaultObligation) -> Option<u64> {
    let injection = evidence
        .injection(fault)
        .filter(|injection| injection.verified)?;
    let until_ns = evidence.stopped_ns.min(injection.end_ns);
    let lasted = until_ns.saturating_sub(injection.begin_ns);
    let is_complete = |for_ns: u64| lasted >= for_ns - TOLERANCE_NS.min(for_ns / 10);
    (!fault.for_ns.is_some_and(is_complete)).then_some(lasted)
}
