//! Checks the obligations of a run that observes an application: its work failed over where that was due, and
//! continued after the faults, a deposed lock holder reported its actions, and a pause occurred just before a
//! write.

use history::{EventRef, FaultEvent, History, Kind, Meaning, Op, Outcome, Programs, ValueRef};

use serde::{Deserialize, Serialize};

use crate::evidence::{Evidence, Injection};
use crate::scenario::is_scenario_missed;
use crate::{FaultObligation, Scenario};

/// The header parameter that lists the nodes with an event source.
pub const EVENT_SOURCES: &str = "sources";

/// The header parameter of a run in which lines after a pause may be a second leader's, or a late log's.
pub const LATE_LINES: &str = "late_lines";

/// The header parameter with the name of a log file that several replicas print.
pub const SHARED_LOG: &str = "shared_log";

/// What shows a fault of replicas that work side by side even without one, where two leaders cannot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SharedWork {
    /// A repeated unit does, as it should for the workers of a queue.
    Named,
    /// Nothing does, because the units have no names.
    Unnamed,
    /// Several replicas say that they lead, so they may not be meant to share the work.
    Claimed,
}

impl SharedWork {
    /// The header parameter that records it.
    pub const PARAM: &str = "shared_work";

    /// `None` if one replica worked at a time.
    pub fn of(history: &History) -> Option<SharedWork> {
        let recorded = history.header.params.get(SharedWork::PARAM)?;
        SharedWork::deserialize(recorded).ok()
    }
}

/// What became of the write that a run held in the switch, apart from any harm that it did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HeldWrite {
    /// The store refused it, or it changed nothing.
    WithoutEffect,
    Accepted,
    /// It added an item that has no name, so nothing tells whether that was a repeat.
    Unnamed,
    /// The application changes nothing but its lease, so no account shows what that protects.
    OnlyLease,
    /// Other replicas worked, but none took over the sender's job.
    NoTakeover,
    /// The request did not come.
    Missed,
    /// No other replica worked until the sender's connections were closed, or at all.
    Blocked,
}

impl HeldWrite {
    /// The header parameter that records it.
    pub const PARAM: &str = "held_write";

    /// `None` if the run held none.
    pub fn of(history: &History) -> Option<HeldWrite> {
        HeldWrite::deserialize(history.header.params.get(HeldWrite::PARAM)?).ok()
    }

    /// Why such a run cannot pass.
    fn doubt(self) -> Option<&'static str> {
        match self {
            HeldWrite::Unnamed => Some(
                "the write adds items that have no id, so a repeat would not show: add one, or else name the list, table or route with --harmless",
            ),
            HeldWrite::OnlyLease => Some(
                "the stores see nothing but the lease: give --works a pattern for the line that the program prints after each unit of work",
            ),
            HeldWrite::NoTakeover => Some(
                "no other copy took over the job in hand within two minutes: shorten the framework's timeout for this test",
            ),
            HeldWrite::Missed => Some(
                "the write did not come again, so it could not be held: give the service steady work",
            ),
            HeldWrite::WithoutEffect | HeldWrite::Accepted | HeldWrite::Blocked => None,
        }
    }
}

pub(crate) fn is_run_of_observed_application(history: &History) -> bool {
    history.header.params.contains_key(EVENT_SOURCES)
}

pub(crate) fn unmet_obligations(evidence: &Evidence<'_>) -> Vec<String> {
    let work = application_work_events(evidence.history);
    let has_one_holder = has_one_holder(evidence, &work);
    let params = &evidence.history.header.params;
    // Patterns match the log of each replica, so their sources count the replicas.
    let sources = params.get(EVENT_SOURCES).and_then(|all| all.as_array());
    let is_alone = params.contains_key(checkers::account::WORK_INTERVAL)
        && sources.is_some_and(|all| all.len() == 1);
    if let Some(file) = params.get(SHARED_LOG).and_then(|name| name.as_str()) {
        return vec![format!(
            "several copies print the file {file}, so each seems to do the work of all: give each its own, such as $SCHISM_COPY.log"
        )];
    }
    // Such a run has waited for what it needs.
    if let Some(held) = HeldWrite::of(evidence.history) {
        return Vec::from_iter(held.doubt().map(str::to_owned));
    }
    let reason = if params.contains_key(LATE_LINES) {
        "after a pause, a replica printed work for a few seconds beside its successor. That is a second \
         leader or a late log, and only a repeated unit would tell: print each line at once, and give \
         `works` a group that names the unit"
    } else if is_alone {
        return Vec::new();
    } else if is_scenario_missed(evidence, Scenario::Takeover, had_failover_during_fault) {
        "no other node took over the work during the fault on the holder: make `for` outlast the \
         application's lease and startup, and give it work throughout the run"
    } else if has_one_holder {
        return Vec::new();
    } else if evidence.obligations.handover && has_one_holder {
        "one holder did all the work, so no failover was tested: the cell needs a fault with \
         `target = \"holder\"` that outlasts the lease"
    } else if evidence.obligations.handover && each_key_has_one_token(&work) {
        "no `key` was written with two different tokens, so no write could be stale: give all writes \
         to the resource one `key`, and each the `token` of its own grant"
    } else if let Some(node) = find_silent_deposed_holder(evidence) {
        return vec![format!(
            "{node} lost the lock during a fault and reported nothing more, so its stale writes may be \
             missing: flush each line, report `lost`, or observe the resource; if it exits instead, \
             name its `service` in `[events]`"
        )];
    } else if all_pauses_missed_write_window(evidence) {
        "no pause fell between a renewal of the holder and its next write: print each event at once, \
         add more pauses, use a less busy host, or make the application sleep for a few milliseconds \
         before it writes"
    } else {
        return Vec::new();
    };
    vec![reason.to_owned()]
}

fn has_one_holder(evidence: &Evidence<'_>, work: &[EventRef<'_>]) -> bool {
    // A job has no token, so only writes are compared by theirs.
    let mut tokens = Vec::from_iter(work.iter().filter_map(|&event| fencing_token(event)));
    tokens.dedup();
    let mut pairs = work.windows(2);
    tokens.len() <= 1
        && pairs.all(|pair| evidence.thread_of(pair[0]) == evidence.thread_of(pair[1]))
}

/// Says so if the application kept its leader, because such a pass shows nothing about a failover.
pub(crate) fn blind_spot(evidence: &Evidence<'_>) -> Option<String> {
    let history = evidence.history;
    if SharedWork::of(history).is_some() {
        return Some("the replicas share the work, so two leaders would not show".to_owned());
    }
    let is_kept = is_run_of_observed_application(history)
        && has_one_holder(evidence, &application_work_events(history));
    is_kept.then(|| "the application kept its leader, so no failover was tested".to_owned())
}

fn is_write_or_job_execution(event: EventRef<'_>) -> bool {
    event.meaning() == Meaning::Guarded || event.f() == "run"
}

/// The `begin` event of a fault, if its effect on processes is `process_state`.
fn begin_event_of_process_fault<'h>(
    evidence: &Evidence<'h>,
    fault: &FaultObligation,
    process_state: Programs,
) -> Option<EventRef<'h>> {
    let mut faults = evidence.faults.iter();
    let recorded = faults.find(|recorded| recorded.id() == Some(fault.id))?;
    (FaultEvent::begin(recorded).programs() == Some(process_state)).then_some(recorded.begin)
}

/// Finds a deposed lock holder whose own event log ends while it holds the lock, so that stale
/// writes may be missing. Holders observed through another node's event source are exempt.
fn find_silent_deposed_holder<'h>(evidence: &Evidence<'h>) -> Option<&'h str> {
    let params = &evidence.history.header.params;
    // The log that patterns match has no buffer, and no line for a lost lock.
    if params.contains_key(checkers::account::WORK_INTERVAL) {
        return None;
    }
    let sources = params.get(EVENT_SOURCES)?.as_array()?;
    let faults = evidence.obligations.faults.iter();
    let mut survived = faults
        .filter(|fault| begin_event_of_process_fault(evidence, fault, Programs::Ended).is_none());
    survived.find_map(|fault| {
        let injection = evidence.injection(fault)?;
        let last_work = last_work_before_failover(evidence, &injection)?;
        let node = evidence.client_of(last_work)?;
        let mut own = evidence
            .history
            .events()
            .filter(|&event| evidence.client_of(event) == Some(node));
        let is_silent = sources.iter().any(|source| source == node)
            && !own.any(|event| {
                shows_holder_stopped_or_resumed(event, last_work.time(), injection.end_ns)
            });
        is_silent.then_some(node)
    })
}

/// Whether an event shows that a holder stopped after its last work, or continued after the fault
/// was healed.
fn shows_holder_stopped_or_resumed(event: EventRef<'_>, worked_ns: u64, healed_ns: u64) -> bool {
    let until_ns = event.value().get("until_ns").and_then(ValueRef::as_u64);
    let has_stopped = matches!(event.meaning(), Meaning::Lost | Meaning::Release)
        || event.kind() == Kind::Fail && event.error() == Some("stale-token");
    // The exited service may not be the lock holder, so its exit is no evidence.
    let is_doubtful = event.value().get("service").is_some();
    // An operation that succeeded before a pause may be the first line after it.
    let continued = event.time() >= healed_ns && event.kind() != Kind::Ok;
    !is_doubtful && (continued || has_stopped && until_ns.unwrap_or(event.time()) >= worked_ns)
}

/// Whether every pause missed the window between a lease renewal and the next write. Applies only
/// if the application renews and writes, and its lock holder was paused until a takeover.
fn all_pauses_missed_write_window(evidence: &Evidence<'_>) -> bool {
    let history = evidence.history;
    let has = |is: fn(EventRef<'_>) -> bool| {
        history
            .events()
            .any(|event| event.kind() == Kind::Ok && is(event))
    };
    if !has(|event| event.meaning() == Meaning::Renew) || !has(is_write_or_job_execution) {
        return false;
    }
    let faults = evidence.obligations.faults.iter();
    let takeovers = faults.filter(|fault| {
        fault.scenario == Some(Scenario::Takeover)
            || evidence
                .exposure
                .as_ref()
                .is_some_and(|it| it.lease_ns.is_some())
    });
    let in_window = takeovers.filter_map(|fault| {
        let paused = begin_event_of_process_fault(evidence, fault, Programs::Frozen)?;
        let last_work = last_work_before_failover(evidence, &evidence.injection(fault)?)?;
        let node = evidence.client_of(last_work)?;
        let own = history
            .ops()
            .filter(|op| evidence.client_of(op.invoke) == Some(node));
        Some(pause_precedes_write(own, paused.time()))
    });
    in_window.max() == Some(false)
}

/// Whether a pause at `paused_ns` came before a write, given the holder's operations: the holder
/// attempted a write afterwards, or had renewed as often as it usually does before a write.
fn pause_precedes_write<'h>(ops: impl Iterator<Item = Op<'h>>, paused_ns: u64) -> bool {
    let (mut renewals, mut per_write) = (0, None::<u64>);
    for op in ops {
        let meaning = op.invoke.meaning();
        if op.start() >= paused_ns
            && op.is_ok()
            && matches!(meaning, Meaning::Acquire | Meaning::Renew)
        {
            break;
        }
        if is_write_or_job_execution(op.invoke) {
            let is_refused = op.outcome() == Outcome::Fail
                && op.completion.is_some_and(|end| end.time() >= paused_ns);
            if op.start() >= paused_ns || is_refused {
                return true;
            }
            if renewals > 0 {
                per_write = Some(per_write.map_or(renewals, |fewest| fewest.min(renewals)));
            }
            renewals = 0;
        } else if meaning == Meaning::Renew && op.is_ok() {
            renewals += 1;
        }
    }
    renewals >= per_write.unwrap_or(1)
}

/// The application's successful writes and job runs, or its lock grants if it has neither.
fn application_work_events(history: &History) -> Vec<EventRef<'_>> {
    let ok = || history.events().filter(|event| event.kind() == Kind::Ok);
    let work: Vec<_> = ok()
        .filter(|&event| is_write_or_job_execution(event))
        .collect();
    if work.is_empty() {
        return ok()
            .filter(|event| event.meaning() == Meaning::Acquire)
            .collect();
    }
    work
}

fn fencing_token(event: EventRef<'_>) -> Option<u64> {
    event.value().get("token").and_then(ValueRef::as_u64)
}

fn each_key_has_one_token(work: &[EventRef<'_>]) -> bool {
    let mut first = std::collections::BTreeMap::new();
    let mut writes = work
        .iter()
        .filter(|event| event.meaning() == Meaning::Guarded)
        .peekable();
    writes.peek().is_some()
        && writes.all(|&write| {
            *first.entry(write.key_id()).or_insert(fencing_token(write)) == fencing_token(write)
        })
}

fn had_failover_during_fault(evidence: &Evidence<'_>, injection: &Injection<'_>) -> bool {
    last_work_before_failover(evidence, injection).is_some()
}

/// The last write or job run of the targeted lock holder before a fault, if another node took over
/// during the fault.
fn last_work_before_failover<'h>(
    evidence: &Evidence<'h>,
    injection: &Injection<'_>,
) -> Option<EventRef<'h>> {
    // A partitioned holder is an end of every link that was cut.
    let is_two_way = injection
        .links
        .iter()
        .all(|(a, b)| injection.separates(a, b));
    let is_victim = |node: &str| is_two_way && injection.is_only_on(node);
    let (before, after): (Vec<_>, Vec<_>) = application_work_events(evidence.history)
        .into_iter()
        .partition(|event| event.time() <= injection.begin_ns);
    let node = |event: &EventRef<'_>| evidence.client_of(*event);
    let last = before
        .iter()
        .rfind(|event| node(event).is_some_and(is_victim))?;
    let mut during = after
        .iter()
        .take_while(|event| event.time() <= injection.end_ns);
    during
        .any(|event| node(event) != node(last))
        .then_some(*last)
}

/// Whether the application completed a write or job at or after this time. If it reports only lock
/// grants, any grant counts.
pub(crate) fn application_progressed_since(history: &History, since_ns: u64) -> bool {
    application_work_events(history)
        .last()
        .is_some_and(|last| last.time() >= since_ns || last.meaning() == Meaning::Acquire)
}

#[cfg(test)]
mod tests;
