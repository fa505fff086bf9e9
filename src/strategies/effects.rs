//! Reads from a run what its faults did: their effects, and the scenarios that came about.

use std::collections::{BTreeMap, BTreeSet};

use checkers::leaders::Leaders;
use history::{FaultEvent, History, Programs, RecordedFault, ValueRef};
use nemeses::{Contact as Counted, Requirement};
use records::result::RunResult;
use serde::{Deserialize, Serialize};
use toml::Value;

use crate::definitions::suite::default_params;
use crate::definitions::suite::scenarios::scenario_of_fault;
use crate::definitions::suite::table_of_plan;
use dispatcher::recorded::Contact;

/// What a fault did to the system. Faults with the same effect can stand in for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    LeaderChange,
    Restart,
    /// A server was paused, slow or out of reach.
    Delay,
    ClientFailure,
    BrokenConnection,
    Reconfiguration,
    Maintenance,
    LostUnsyncedData,
    DiskError,
    DamagedData,
    ClockSkew,
}

fn contact_of(fault: &RecordedFault<'_>) -> Contact {
    let touched = FaultEvent::end(fault).and_then(FaultEvent::touched);
    serde_json::from_value(touched.map(ValueRef::to_json).unwrap_or_default()).unwrap_or_default()
}

/// Whether a fault affected the system. One that missed it has a count and a `gap`, even if the run
/// passed.
fn is_effective(fault: &RecordedFault<'_>) -> bool {
    let contact = contact_of(fault);
    fault.held() && (contact.gap.is_none() || contact.count.is_none())
}

/// Whether a fault missed the system, for a reason that its plan could change. A clock fault that missed
/// short-lived programs may have caught a few of them by chance.
pub fn has_misplaced_fault(history: &History) -> bool {
    history
        .faults()
        .iter()
        .map(contact_of)
        .any(|contact| contact.remedy.is_some())
}

/// The faults that affected the system, and the blind spots of those whose effect could not be
/// counted.
pub(super) fn effective_faults(history: &History) -> (BTreeSet<String>, BTreeSet<String>) {
    let faults = history.faults().into_iter().filter(is_effective);
    let (names, gaps): (_, Vec<_>) = faults
        .map(|it| (it.begin.f().to_owned(), contact_of(&it).gap))
        .unzip();
    (names, gaps.into_iter().flatten().collect())
}

/// The effects of the faults that began up to this time.
pub(super) fn effects_until(history: &History, until_ns: u64) -> BTreeSet<Effect> {
    let mut faults = history.faults();
    faults.retain(|fault| fault.is_verified() && fault.begin_time() <= until_ns);
    let servers = checkers::servers(history);
    let mut effects = BTreeSet::from_iter(faults.iter().flat_map(|it| effects_of(it, &servers)));
    let since_ns = faults
        .iter()
        .map(RecordedFault::begin_time)
        .min()
        .unwrap_or(u64::MAX);
    if Leaders::of(history)
        .changes()
        .any(|it| (since_ns..=until_ns).contains(&it.from))
    {
        effects.insert(Effect::LeaderChange);
    }
    effects
}

fn effects_of(recorded: &RecordedFault<'_>, servers: &[&str]) -> Vec<Effect> {
    use nemeses::Effect::{ClockMoved, Ended, MachineClockMoved};
    let Some(fault) = nemeses::find(recorded.begin.f()) else {
        return match FaultEvent::begin(recorded).programs() {
            Some(Programs::Running) => vec![Effect::Maintenance],
            _ => vec![Effect::Reconfiguration],
        };
    };
    let params = default_params(fault);
    let is_on_servers = recorded
        .targets()
        .iter()
        .any(|target| target.split(['-', '>']).all(|node| servers.contains(&node)));
    match fault.effect(&params) {
        ClockMoved { .. } | MachineClockMoved { .. } => vec![Effect::ClockSkew],
        _ if fault.damages_data() => vec![Effect::DamagedData, Effect::Restart],
        effect if effect.excuses_crashes() => vec![Effect::DiskError],
        _ if matches!(
            fault.contact(&params),
            Counted::Reported {
                fact: "connections",
                ..
            }
        ) =>
        {
            vec![Effect::BrokenConnection]
        }
        _ if !is_on_servers => vec![Effect::ClientFailure],
        Ended { .. } if fault.requirements().contains(&Requirement::DataDir) => {
            vec![Effect::LostUnsyncedData, Effect::Restart]
        }
        Ended { .. } => vec![Effect::Restart],
        _ if fault.is_gradual() => vec![Effect::Reconfiguration, Effect::Restart],
        _ => vec![Effect::Delay],
    }
}

/// The faults of a stored plan, in the order of their ids.
fn planned_faults(plan: &str) -> Vec<Value> {
    let cell = table_of_plan(plan).unwrap_or_default();
    let faults = cell
        .get("faults")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let repeated = faults.flat_map(|fault| {
        let repeats = fault
            .get("on")
            .and(fault.get("repeat"))
            .and_then(Value::as_integer);
        (0..repeats.unwrap_or(1)).map(|_| fault.clone())
    });
    repeated.collect()
}

fn fault_names(plan: &str) -> Vec<String> {
    let name = |fault: &Value| {
        fault
            .get("name")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };
    planned_faults(plan).iter().map(name).collect()
}

/// Whether a clock fault of this plan jumps back and forth while it lasts.
pub(super) fn strobes(plan: &str, fault: &RecordedFault<'_>) -> bool {
    let planned = (1..)
        .zip(planned_faults(plan))
        .find(|&(id, _)| Some(id) == fault.id());
    let every = planned
        .as_ref()
        .and_then(|(_, entry)| entry.get("params")?.get("every")?.as_str());
    every.is_some_and(|it| params::parse_duration(it).is_ok_and(|ns| ns > 0))
}

/// The scenarios in which every fault took effect at least once. A new violation ends a run early,
/// so with the time of one, it is the scenario that began last before it.
pub(super) fn reached_scenarios(
    result: &RunResult,
    history: &History,
    violation_ns: Option<u64>,
) -> BTreeSet<String> {
    let names = fault_names(&result.plan);
    let recorded = history.faults();
    let name_of = |fault: &RecordedFault<'_>| names.get(fault.id()?.checked_sub(1)? as usize);
    if let Some(violation_ns) = violation_ns {
        let begun = recorded
            .iter()
            .filter(|it| it.is_verified() && it.begin_time() <= violation_ns);
        let mut scenarios = begun.filter_map(|fault| scenario_of_fault(name_of(fault)?));
        return scenarios
            .next_back()
            .map(|(name, _)| name.to_owned())
            .into_iter()
            .collect();
    }
    let has_landed = |id| {
        result
            .faults
            .iter()
            .any(|it| Some(it.id) == id && it.landed)
    };
    let effective = recorded
        .iter()
        .filter(|it| is_effective(it) && has_landed(it.id()));
    let effective = BTreeSet::from_iter(effective.filter_map(name_of));
    let mut is_complete: BTreeMap<(&str, usize), bool> = BTreeMap::new();
    for name in &names {
        if let Some(scenario) = scenario_of_fault(name) {
            *is_complete.entry(scenario).or_insert(true) &= effective.contains(name);
        }
    }
    is_complete
        .into_iter()
        .filter(|&(_, is_complete)| is_complete)
        .map(|((name, _), _)| name.to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_history() -> History {
        let mut history = testing::script::history(
            "register",
            r#"0 observer leader - {"leader":"n1","term":1} @n1
            1 nemesis kill - {"id":1,"phase":"begin","target":"n1","verified":true}
            2 nemesis kill - {"id":1,"phase":"end","verified":true}
            3 nemesis disk-full - {"id":2,"phase":"begin","target":"n1","verified":true}
            4 nemesis disk-full - {"id":2,"phase":"end","verified":true,"touched":{"count":0,"gap":"no call"}}
            5 nemesis cut - {"id":3,"phase":"begin","target":"c1-n1","verified":true}
            6 nemesis cut - {"id":3,"phase":"end","verified":true,"touched":{"count":null,"gap":"not counted"}}"#,
        );
        history.header.nodes = vec!["n1".to_owned()];
        history
    }

    #[test]
    fn a_fault_that_touched_nothing_was_not_tried_and_an_uncounted_one_is_a_blind_spot() {
        let (faults, blind_spots) = effective_faults(&sample_history());
        assert_eq!(Vec::from_iter(faults), ["cut", "kill"]);
        assert_eq!(Vec::from_iter(blind_spots), ["not counted"]);
    }

    #[test]
    fn a_fault_with_a_remedy_is_misplaced_whatever_it_counted() {
        let history = testing::script::history(
            "register",
            r#"1 nemesis clock - {"id":1,"phase":"begin","target":"n1","verified":true}
            2 nemesis clock - {"id":1,"phase":"end","verified":true,"touched":{"count":1,"gap":"missed","remedy":"other"}}"#,
        );
        assert!(has_misplaced_fault(&history));
        assert!(!has_misplaced_fault(&sample_history()));
    }

    #[test]
    fn effects_depend_on_the_target_and_end_at_the_violation() {
        let until = |ms: u64| Vec::from_iter(effects_until(&sample_history(), ms * 1_000_000));
        assert_eq!(until(2), [Effect::Restart]);
        assert_eq!(
            until(9),
            [Effect::Restart, Effect::ClientFailure, Effect::DiskError]
        );
    }

    #[test]
    fn each_repetition_of_a_trigger_has_an_id_and_a_periodic_fault_has_one() {
        let plan = "[[cell]]\nfaults = [{ name = 'a', on = 'grant', repeat = 2 }, { every = '1s', repeat = 3 }, { name = 'b' }]";
        assert_eq!(fault_names(plan), ["a", "a", "", "b"]);
    }
}
