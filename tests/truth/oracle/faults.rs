//! Checks that every fault of a passing run lasted as planned.
//!
//! The result supplies only each fault's victims and start time, since a fault may wait for its
//! target. The journal must then show every victim in the fault's condition for the planned time.
//! An agent writes before it replies, so a slow host can only lengthen these periods.

use cluster::journal::ServiceState;
use nemeses::{Effect, Requirement};
use params::Params;
use records::result::FaultOutcome;
use serde_json::Value;

use super::{Finding, FindingKind, ReportedResults};
use crate::case::{Case, array_or_empty, parse_duration_ms, str_or_empty, table_entries};
use crate::timeline::{Condition, NEVER, TargetCondition, Timeline};

/// The error allowed in aligning the journal with the clock of the run.
const TOLERANCE_MS: u64 = 200;
/// How long verifying and healing may prolong a fault on a host that is not overloaded.
const OVERRUN_MS: u64 = 3000;

/// The affected nodes or links and the period that the journal must show for one fault.
struct ExpectedFault {
    subjects: Vec<TargetCondition>,
    begin_ms: u64,
    end_ms: u64,
    /// Whether the fault has a duration, rather than lasting until the workload stops.
    timed: bool,
    /// For a flapping partition or a strobing clock: how long it is on, and then off.
    cycle_ms: Option<(u64, u64)>,
}

/// Compares the planned faults with the journal, and returns at most one finding per fault.
pub fn find_fault_deviations(
    case: &Case,
    reported: &ReportedResults,
    timeline: &Timeline,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut faults = Vec::new();
    for (id, planned) in (1..).zip(array_or_empty(&reported.plan["faults"])) {
        let name = format!(
            "fault {id} ({} {})",
            str_or_empty(&planned["fault"]),
            str_or_empty(&planned["target"])
        );
        let outcome = reported.faults.iter().find(|outcome| outcome.id == id);
        if !planned["every"].is_null() {
            // The result does not give the victim and the time of each occurrence.
            continue;
        }
        if planned["fault"] == "rolling-restart" {
            let mut servers = outcome
                .into_iter()
                .flat_map(|outcome| target_nodes_and_links(&outcome.resolved));
            let missed = servers.find(|server| !was_restarted(server, timeline));
            findings.extend(missed.map(|server| {
                (
                    FindingKind::FaultNotAsPlanned,
                    format!("{name} did not restart {server}"),
                )
            }));
            continue;
        }
        let fault = nemeses::find(str_or_empty(&planned["fault"]));
        if fault.is_some_and(|fault| fault.requirements().contains(&Requirement::Membership)) {
            // The journal does not record members, so only the result can be checked.
            if outcome.and_then(|outcome| outcome.begin_ms).is_none() {
                findings.push((
                    FindingKind::FaultNotAsPlanned,
                    format!("{name} never began"),
                ));
            }
            continue;
        }
        match ExpectedFault::from_plan(planned, outcome, &reported.plan) {
            Ok(mut expected) => {
                // Only a time limit in the suite may cut a fault short, and the result must say so.
                let reports_it = |note: &String| {
                    note.starts_with(&format!("fault {id} ")) && note.contains("cut short")
                };
                if let Some(limit_ms) = parse_duration_ms(&case.cell["time-limit"])
                    && reported.notes.iter().any(reports_it)
                {
                    expected.end_ms = expected.end_ms.min(limit_ms);
                }
                faults.push((name, expected));
            }
            Err(why) => findings.push((FindingKind::FaultNotAsPlanned, format!("{name} {why}"))),
        }
    }
    for (name, fault) in &faults {
        let deviations = fault.subjects.iter().filter_map(|subject| {
            let periods = timeline.get(subject).map_or(&[][..], Vec::as_slice);
            let sharing = faults
                .iter()
                .filter(|(_, other)| other.subjects.contains(subject));
            let ends = sharing.map(|(_, other)| if other.timed { other.end_ms } else { NEVER });
            let clear_ms = ends.max()?;
            // A fault of another kind may cause the same condition, as a rolling restart kills.
            let own = periods.iter().copied().filter(|&period| {
                period.0 <= clear_ms
                    || !is_within_later_fault(reported, &subject.0, clear_ms, period)
            });
            let kind = fault.find_deviation(&Vec::from_iter(own), clear_ms)?;
            let ExpectedFault {
                begin_ms, end_ms, ..
            } = fault;
            let periods = format!("{periods:?}").replace(&NEVER.to_string(), "never");
            let detail = format!(
                "{name} should last from {begin_ms} to {end_ms} ms; \
                 the journal has {periods} for {}",
                subject.0
            );
            Some((kind, detail))
        });
        findings.extend(deviations.max_by_key(|(kind, _)| kind.is_definite_bug()));
    }
    findings
}

/// Whether a period lies within a fault on this node or link that began after `after_ms`.
fn is_within_later_fault(
    reported: &ReportedResults,
    victim: &str,
    after_ms: u64,
    (from_ms, to_ms): (u64, u64),
) -> bool {
    let later = reported
        .faults
        .iter()
        .filter(|it| it.begin_ms > Some(after_ms));
    let mut hitting =
        later.filter(|it| target_nodes_and_links(&it.resolved).any(|it| it == victim));
    hitting.any(|outcome| {
        // A gradual fault begins when its last step is done.
        let at_ms = parse_duration_ms(&reported.plan["faults"][outcome.id as usize - 1]["at"]);
        at_ms <= Some(from_ms + TOLERANCE_MS)
            && outcome
                .end_ms
                .is_some_and(|end_ms| to_ms <= end_ms + TOLERANCE_MS)
    })
}

fn was_restarted(node: &str, timeline: &Timeline) -> bool {
    let down = timeline.get(&(node.to_owned(), Condition::Service(ServiceState::Killed)));
    down.is_some_and(|periods| periods.iter().any(|&(_, end)| end != NEVER))
}

impl ExpectedFault {
    fn from_plan(
        planned: &Value,
        outcome: Option<&FaultOutcome>,
        plan: &Value,
    ) -> Result<ExpectedFault, &'static str> {
        let outcome = outcome.ok_or("is missing from the result")?;
        let begin_ms = outcome.begin_ms.ok_or("never began")?;
        let limit_ms =
            parse_duration_ms(&plan["time-limit"]).ok_or("is in a plan without a time limit")?;
        if parse_duration_ms(&planned["at"]).is_some_and(|at_ms| begin_ms + TOLERANCE_MS < at_ms) {
            return Err("began early");
        }
        let condition =
            expected_condition(planned).ok_or("has an effect that the journal lacks")?;
        let (for_ms, params) = (parse_duration_ms(&planned["for"]), &planned["params"]);
        let cycle_ms = if str_or_empty(&planned["target"]).starts_with("flapping") {
            parse_duration_ms(&params["down"]).zip(parse_duration_ms(&params["up"]))
        } else {
            parse_duration_ms(&params["every"])
                .filter(|_| planned["fault"] == "clock")
                .filter(|&ms| ms > 0)
                .map(|ms| (ms, ms))
        };
        // Such a fault may outlast its `for`, and the journal must then agree with the result.
        let awaited_ms = outcome
            .end_ms
            .filter(|_| planned["awaits-failover"] == true);
        Ok(ExpectedFault {
            subjects: target_nodes_and_links(&outcome.resolved)
                .map(|victim| (victim, condition))
                .collect(),
            begin_ms,
            end_ms: for_ms
                .map_or(limit_ms, |for_ms| begin_ms + for_ms)
                .max(awaited_ms.unwrap_or(0)),
            timed: for_ms.is_some(),
            cycle_ms,
        })
    }

    /// Compares the recorded fault periods of a node or link with the plan. `clear_ms` is the
    /// planned end of its last fault.
    fn find_deviation(&self, periods: &[(u64, u64)], clear_ms: u64) -> Option<FindingKind> {
        let unbroken_until_ms = match self.cycle_ms {
            Some((on_ms, _)) => self.end_ms.min(self.begin_ms + on_ms),
            None => self.end_ms,
        };
        let held = periods.iter().any(|&(start, end)| {
            start <= self.begin_ms + TOLERANCE_MS
                && end >= unbroken_until_ms.saturating_sub(TOLERANCE_MS)
        });
        let last_ms = periods.last().map_or(0, |&(_, end)| end);
        if !held || (last_ms == NEVER && clear_ms != NEVER) {
            return Some(FindingKind::FaultNotAsPlanned);
        }
        let stopped_cycling = (self.cycle_ms)
            .is_some_and(|(on, off)| self.end_ms.saturating_sub(last_ms) > on + off + TOLERANCE_MS);
        let overran = last_ms.saturating_sub(clear_ms) > OVERRUN_MS;
        (stopped_cycling || overran).then_some(FindingKind::FaultTiming)
    }
}

/// The state into which a fault puts its targets, from its declared effect.
fn expected_condition(planned: &Value) -> Option<Condition> {
    let fault = nemeses::find(str_or_empty(&planned["fault"]))?;
    let params =
        Params::resolve(&nemeses::declared(fault), table_entries(&planned["params"])).ok()?;
    match fault.effect(&params) {
        _ if fault.action(&params).is_some() => Some(Condition::Service(ServiceState::Faulted)),
        Effect::Frozen => Some(Condition::Service(ServiceState::Paused)),
        Effect::Ended { .. } => Some(Condition::Service(ServiceState::Killed)),
        Effect::ClockMoved { .. } => Some(Condition::Service(ServiceState::Skewed)),
        Effect::Cut => Some(Condition::Partitioned),
        Effect::Impaired(policy) => Condition::from_link_policy(policy).next(),
        Effect::MachineClockMoved { .. }
        | Effect::Degraded { .. }
        | Effect::Outage
        | Effect::Transparent => None,
    }
}

/// The nodes or directed links of a resolved target such as `n1,n2` or `n1-n2,n3>n1`.
fn target_nodes_and_links(resolved: &str) -> impl Iterator<Item = String> {
    resolved
        .split(',')
        .flat_map(|part| match part.split_once('-') {
            Some((a, b)) => vec![format!("{a}>{b}"), format!("{b}>{a}")],
            None => vec![part.to_owned()],
        })
}
