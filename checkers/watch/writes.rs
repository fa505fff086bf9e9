//! Collects the writes of a watch workload, and checks that their revisions increase.

use history::{EventRef, History, Kind, Op, Outcome, ValueRef};
use liveness::probes::is_probe_key;
use rustc_hash::{FxHashMap, FxHashSet};

use super::revisions::REUSED_REVISION;
use crate::ident::{Ident, integer_at};
use crate::words::{self, Story};
use crate::{Subject, Violation};

/// The transaction that writes a key and reads it at an old revision.
pub(super) const WRITE_READ_AT: &str = "write-read-at";
/// The functions that change a key.
pub(super) const WRITES: &[&str] = &["write", WRITE_READ_AT];

/// The value that a write stores; `None` for a delete.
pub(super) fn written_value(write: Op<'_>) -> Option<ValueRef<'_>> {
    match write.f() {
        WRITE_READ_AT => write.input().get("value"),
        _ => Some(write.input()).filter(|value| !value.is_null()),
    }
}

/// The revision, key and value of each write that may have taken effect. A write without a response
/// has no revision, and a delete no value.
pub(super) struct Writes(FxHashSet<(Option<i128>, Ident, Option<Ident>)>);

impl Writes {
    /// Collects the writes; `None` unless a run of the `watch` workload recorded the history, since
    /// others may omit writes.
    pub(super) fn of(history: &History) -> Option<Writes> {
        let writes = history.ops_of(WRITES).filter_map(|op| {
            let revision = match op.outcome() {
                Outcome::Ok => Some(integer_at(op.output()?, "revision")?),
                Outcome::Info => None,
                Outcome::Fail => return None,
            };
            let value = written_value(op);
            Some((revision, Ident::of(op.invoke.key()?), value.map(Ident::of)))
        });
        (history.header.is_of_run() && history.header.workload == "watch")
            .then(|| Writes(writes.collect()))
    }

    /// Whether a write may have made this change. The history lacks the values that probes put.
    pub(super) fn may_contain_change(
        &self,
        revision: i128,
        key: ValueRef<'_>,
        value: Option<ValueRef<'_>>,
    ) -> bool {
        if value.is_some() && is_probe_key(key) {
            return true;
        }
        [Some(revision), None].into_iter().any(|revision| {
            self.0
                .contains(&(revision, Ident::of(key), value.map(Ident::of)))
        })
    }
}

/// The first write whose revision is not above one that was acknowledged before it was sent.
/// Watchers never see such a write, because they resume after that revision.
pub(super) fn find_reused_revision(history: &History) -> Option<Violation> {
    let mut highest: Option<(i128, EventRef<'_>)> = None;
    let mut at_invocation = FxHashMap::default();
    for event in history.events().filter(|event| WRITES.contains(&event.f())) {
        if event.kind() == Kind::Invoke {
            at_invocation.insert(event.process_id(), highest);
            continue;
        }
        let before = at_invocation.remove(&event.process_id()).flatten();
        let revision = integer_at(event.value(), "revision");
        let Some(revision) = revision.filter(|_| event.kind() == Kind::Ok) else {
            continue;
        };
        if let Some((known, earlier)) = before.filter(|(known, _)| revision <= *known) {
            let mut story = Story::default();
            for (event, revision) in [(earlier, known), (event, revision)] {
                let who = words::who(event);
                story.add(
                    event,
                    format!("the write of {who} gets revision {revision}"),
                );
            }
            story.add_faults_within(history);
            let summary = format!(
                "{REUSED_REVISION}: a write got revision {revision} after revision {known} was \
                 acknowledged"
            );
            return Some(story.violation(REUSED_REVISION, Subject::System, summary));
        }
        if highest.is_none_or(|(known, _)| known < revision) {
            highest = Some((revision, event));
        }
    }
    None
}
