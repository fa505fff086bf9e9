//! Obligations of a run that observes an application: its work moved to another node, and went on
//! after the faults.

use history::{EventRef, History, Kind, Meaning, ValueRef};

use crate::Scenario;
use crate::evidence::{Evidence, Injection};
use crate::scenario::is_missed;

pub(crate) fn applies(history: &History) -> bool {
    history.header.workload == "observed"
}

pub(crate) fn unmet(evidence: &Evidence<'_>) -> Vec<String> {
    let work = work(evidence.history);
    let author = |event| (evidence.thread(event), token(event));
    let reason = if is_missed(evidence, Scenario::Takeover, taken_over) {
        "no other node took over the work during the fault on the holder: make `for` outlast the \
         application's lease and startup, and give it work throughout the run"
    } else if evidence.obligations.handover
        && work
            .windows(2)
            .all(|pair| author(pair[0]) == author(pair[1]))
    {
        "one holder did all the work, so no failover was tested: add a fault with `target = \"holder\"`"
    } else if evidence.obligations.handover && writes_are_disjoint(&work) {
        "no `key` was written with two different tokens, so no write could be stale: give all writes \
         to the resource one `key`, and each the `token` of its own grant"
    } else {
        return Vec::new();
    };
    vec![reason.to_owned()]
}

/// The successful writes and job runs; the grants, if the application reports nothing else.
fn work(history: &History) -> Vec<EventRef<'_>> {
    let ok = || history.events().filter(|event| event.kind() == Kind::Ok);
    let work: Vec<_> = ok()
        .filter(|event| event.meaning() == Meaning::Guarded || event.f() == "run")
        .collect();
    if work.is_empty() {
        return ok()
            .filter(|event| event.meaning() == Meaning::Acquire)
            .collect();
    }
    work
}

fn token(event: EventRef<'_>) -> Option<u64> {
    event.value().get("token").and_then(ValueRef::as_u64)
}

/// Whether there are writes, and each key was written with a single token.
fn writes_are_disjoint(work: &[EventRef<'_>]) -> bool {
    let mut first = std::collections::BTreeMap::new();
    let mut writes = work
        .iter()
        .filter(|event| event.meaning() == Meaning::Guarded)
        .peekable();
    writes.peek().is_some()
        && writes.all(|&write| *first.entry(write.key_id()).or_insert(token(write)) == token(write))
}

fn taken_over(evidence: &Evidence<'_>, injection: &Injection<'_>) -> bool {
    // A partitioned holder is an end of every link that was cut.
    let is_victim = |node: &str| {
        injection
            .target
            .split(',')
            .all(|link| link.split('-').any(|end| end == node))
    };
    let (before, after): (Vec<_>, Vec<_>) = work(evidence.history)
        .into_iter()
        .partition(|event| event.time() <= injection.begin_ns);
    let node = |event: &EventRef<'_>| evidence.client(evidence.thread(*event)?);
    let victim = before
        .iter()
        .rev()
        .filter_map(node)
        .find(|node| is_victim(node));
    let mut during = after
        .iter()
        .take_while(|event| event.time() <= injection.end_ns);
    victim.is_some() && during.any(|event| node(event) != victim)
}

/// Whether the application worked at or after this time.
pub(crate) fn worked_since(history: &History, since_ns: u64) -> bool {
    work(history)
        .last()
        .is_some_and(|last| last.time() >= since_ns || last.meaning() == Meaning::Acquire)
}
