//! The obligations that each workload of a run has by itself.

use checkers::{Budget, Verdict};
use history::{History, RecordedFault, ValueRef, each_workload};

use crate::Recovery;
use crate::evidence::Evidence;

/// Applies `describe` to the evidence that each workload would have left alone. If there are several,
/// each description names its workload.
pub(crate) fn describe_each(
    history: &History,
    describe: impl Fn(&Evidence<'_>) -> Vec<String>,
) -> Vec<String> {
    each_workload(history, |name, own| {
        let Ok(Some(mut evidence)) = Evidence::read(own) else {
            return Vec::new();
        };
        let Some(name) = name else {
            return describe(&evidence);
        };
        evidence
            .faults
            .retain(|fault| !is_paused_at_end_of(fault, name));
        let all = describe(&evidence).into_iter();
        all.map(|text| format!("in `{name}`, {text}")).collect()
    })
}

/// Whether a step of `phases` had paused a workload when a fault ended.
fn is_paused_at_end_of(fault: &RecordedFault<'_>, workload: &str) -> bool {
    let events = fault.begin.history().events();
    let steps =
        events.filter(|it| it.is_observer() && it.time() < fault.end_time() && it.f() == "phase");
    let running = steps
        .rev()
        .find_map(|step| step.value().get("workloads")?.as_list());
    running.is_some_and(|names| names.filter_map(ValueRef::as_str).all(|it| it != workload))
}

/// The shortfall of a workload's own operations, which those of another must not make up for.
pub(crate) fn describe_low_coverage(evidence: &Evidence<'_>) -> Option<String> {
    match checkers::find("coverage")?
        .check(evidence.history, &Budget::unlimited())
        .verdict
    {
        Verdict::Unknown(reason) => Some(reason.to_string()),
        _ => None,
    }
}

pub(crate) fn describe_unread_keys(evidence: &Evidence<'_>) -> Option<String> {
    let unread = checkers::unread_writes(evidence.history);
    let first = unread
        .first()
        .filter(|_| evidence.recovery != Some(Recovery::NoQuorum))?;
    let what = match (first.invoke.key(), unread.len() - 1) {
        (None, _) => "data was".to_owned(),
        (Some(key), 0) => format!("key {key} was"),
        (Some(key), more) => format!("key {key} and {more} more were"),
    };
    Some(format!(
        "{what} written before a fault and never read after it: a read needs `final = true`, and \
         should return null for an absent key"
    ))
}
