//! Determines which observed process exits are explained by a fault.

use history::{EventRef, FaultEvent, History, ValueRef, is_crash_signal};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::damaged_nodes::DamagedNodes;
use crate::exit_reasons::ExitReasons;
use crate::faults::{Fault, faults};
use crate::host_problems;
use crate::spans::covered_ns;
use verdict::ViolationKind;
use verdict::words;

pub const UNEXPECTED_EXIT: ViolationKind =
    ViolationKind::new("unexpected-exit-of", "Unexpected exit of");

/// How long after a fault's end the exit of its target may still be recorded, in nanoseconds.
const RECORDING_DELAY_MAX: u64 = 1_000_000_000;

/// The entry in a fault's `exits` that permits a panic or a crash signal.
const CRASH: &str = "crash";

#[derive(Clone, Copy)]
pub enum Cause<'h> {
    /// A fault stopped the process with one of the fault's declared exit statuses.
    Stopped,
    /// The process exited by itself, which this fault allows.
    Excused(Fault<'h>),
    /// The node's data was damaged.
    Damage,
    /// The process got a crash signal after accepting outdated data, which it may have replaced
    /// since.
    PossibleDamage,
    Unexplained,
}

/// The exits that neither a fault nor damaged data explains.
pub fn unexplained_exits(history: &History) -> Vec<EventRef<'_>> {
    exits_with_cause(history, |cause| matches!(cause, Cause::Unexplained))
}

/// The exits that only damaged data explains.
pub fn exits_from_damaged_data(history: &History) -> Vec<EventRef<'_>> {
    exits_with_cause(history, |cause| {
        matches!(cause, Cause::Damage | Cause::PossibleDamage)
    })
}

fn exits_with_cause(history: &History, is_wanted: fn(Cause<'_>) -> bool) -> Vec<EventRef<'_>> {
    let wanted = classify_exits(history)
        .into_iter()
        .filter(|(_, cause)| is_wanted(*cause));
    wanted.map(|(exit, _)| exit).collect()
}

pub fn classify_exits(history: &History) -> Vec<(EventRef<'_>, Cause<'_>)> {
    let damaged = DamagedNodes::of(history);
    let mut exits = attribute_exits_to_faults(history);
    let mut refused: FxHashSet<(&str, u64)> = FxHashSet::default();
    for (exit, cause) in &mut exits {
        let (Cause::Unexplained, Some(node), time) = (*cause, exit.node(), exit.time()) else {
            continue;
        };
        for damage in damaged
            .damage_periods(node)
            .filter(|damage| damage.from_ns <= time)
        {
            // Data is restored because of an exit, which may be recorded only afterwards.
            let is_first = refused.insert((node, damage.from_ns));
            let delay = RECORDING_DELAY_MAX * u64::from(is_first);
            if damage
                .restored_ns
                .is_some_and(|restored| time > restored.saturating_add(delay))
            {
                continue;
            }
            let may_be_repaired = damage.restored_ns.is_none()
                && damage.outdated_ns.is_some_and(|since| since < time);
            if !may_be_repaired || !is_crash_signal(text_field(*exit, "how")) {
                *cause = Cause::Damage;
                break;
            }
            *cause = Cause::PossibleDamage;
        }
    }
    exits
}

fn fault_declares_exit(fault: &Fault<'_>, how: &str) -> bool {
    let exits = FaultEvent::begin(fault).exits();
    exits.is_some_and(|mut exits| exits.any(|exit| exit == how))
}

/// Whether an exit after SIGTERM has the status of an error, which may also be that of a crash.
fn is_failed_shutdown(how: &str) -> bool {
    matches!(how, "exit status 1" | "exit status 2")
}

/// The faults that may stop the services of one node, indexed by time.
struct NodeFaults<'a, 'h> {
    faults: Vec<&'a Fault<'h>>,
    /// For each fault, the earliest begin of it and all later ones.
    first_begins: Vec<u64>,
    /// For each fault, the latest end of it and all earlier ones, among those that ended.
    last_ends: Vec<Option<u64>>,
}

impl<'a, 'h> NodeFaults<'a, 'h> {
    fn of(all: &'a [Fault<'h>], node: &str) -> Self {
        let may_stop = |fault: &&Fault<'h>| {
            fault.was_attempted()
                && (fault.may_kill(node) || fault.degrades_processes() && fault.involves(node))
        };
        let faults: Vec<_> = all.iter().filter(may_stop).collect();
        let mut first_begins: Vec<_> = faults.iter().map(|fault| fault.begin_time()).collect();
        let mut last_ends: Vec<_> = faults.iter().map(|f| f.end.map(EventRef::time)).collect();
        for index in 1..faults.len() {
            let mirrored = faults.len() - 1 - index;
            first_begins[mirrored] = first_begins[mirrored].min(first_begins[mirrored + 1]);
            last_ends[index] = last_ends[index].max(last_ends[index - 1]);
        }
        NodeFaults {
            faults,
            first_begins,
            last_ends,
        }
    }
}

/// Every exit with the fault that explains it. A fault explains at most one exit of each service
/// that it targets.
fn attribute_exits_to_faults(history: &History) -> Vec<(EventRef<'_>, Cause<'_>)> {
    let faults = faults(history);
    let reasons = ExitReasons::of(history);
    let stalls = host_problems::stalls(history);
    let mut by_node: FxHashMap<&str, NodeFaults<'_, '_>> = FxHashMap::default();
    let mut explained: FxHashSet<(&str, &str, usize)> = FxHashSet::default();
    let exits = history
        .harness_events()
        .filter(|event| event.is_observer() && event.f() == "exit");
    exits
        .map(|event| {
            let (node, service) = (event.node().unwrap_or("?"), text_field(event, "service"));
            let of_node = by_node.entry(node).or_insert_with(|| NodeFaults::of(&faults, node));
            let time = event.time();
            let is_recent = |end: u64| {
                time <= end || time - end - covered_ns(&stalls, end, time) <= RECORDING_DELAY_MAX
            };
            let how = text_field(event, "how");
            let is_crash = is_crash_signal(how);
            let is_memory_error = reasons.is_memory_error(event);
            let begun = &of_node.faults[..of_node.first_begins.partition_point(|&at| at <= time)];
            let latest = begun.iter().rfind(|fault| {
                fault.begin_time() <= time
                    && fault.targets_service(service)
                    && (fault.may_kill(node) || fault.permits_exit(how))
            });
            // Healing waits for the exits that a fault merely allows, so they precede the next fault.
            let is_superseded = |fault: &Fault<'_>| {
                fault.degrades_processes()
                    && !fault_declares_exit(fault, how)
                    && latest.is_some_and(|next| fault.end_time() < next.begin_time())
            };
            let explains = |fault: &Fault<'_>| {
                fault.begin_time() <= time
                    && is_recent(fault.end_time())
                    && fault.targets_service(service)
                    && fault.permits_exit(how)
                    && !is_superseded(fault)
                    && (!is_memory_error || fault_declares_exit(fault, how))
                    // The `end` follows the last disk error by more than the recording delay.
                    && (!is_crash || fault_declares_exit(fault, how) || fault_declares_exit(fault, CRASH) && time <= fault.end_time())
            };
            // A fault without an end lasts until the next one on the same service.
            let Some(last) = begun.iter().rposition(|fault| explains(fault)) else {
                return (event, Cause::Unexplained);
            };
            let recent = of_node.last_ends[..last].partition_point(|end| !end.is_some_and(is_recent));
            let mut causes: Vec<_> = begun[recent..last]
                .iter()
                .filter(|fault| fault.end.is_some() && explains(fault))
                .chain([&begun[last]])
                .collect();
            // A longer fault may still have to explain a later exit.
            causes.sort_by_key(|fault| fault.end_time());
            let fault = causes
                .into_iter()
                .find(|fault| explained.insert((node, service, fault.begin.index())));
            let cause = match fault {
                None => Cause::Unexplained,
                Some(fault) if fault.may_kill(node) && is_failed_shutdown(how) => Cause::Excused(**fault),
                Some(fault) if how == "signal 9" || fault_declares_exit(fault, how) => Cause::Stopped,
                Some(fault) => Cause::Excused(**fault),
            };
            (event, cause)
        })
        .collect()
}

/// A string field of the event's value; `?` if it is missing.
pub fn text_field<'h>(event: EventRef<'h>, name: &str) -> &'h str {
    let entry = event.value().get(name);
    entry.and_then(ValueRef::as_str).unwrap_or("?")
}

/// Describes an unexplained exit in one sentence.
pub fn describe_exit(exit: EventRef<'_>) -> String {
    let (service, how) = (text_field(exit, "service"), text_field(exit, "how"));
    let node = exit.node().unwrap_or("a node");
    let at = words::at(exit.time());
    format!("{UNEXPECTED_EXIT} {service} on {node} at {at}: {how}")
}
