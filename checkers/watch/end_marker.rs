//! Finds watches that fell silent: after healing, a run writes the value 0 and polls until each
//! open watch has delivered it. A watch that does not deliver it makes the verdict `unknown`,
//! unless its silence exceeds the bound of [`super::silence`].

use std::collections::BTreeMap;

use history::{History, Op, Outcome};

use crate::ident::{integer, integer_at};
use crate::words;
use analysis::error_codes::error_code;

/// An open watch that has not delivered the run's final write.
struct PendingWatch<'h> {
    watch: Op<'h>,
    /// Whether the watch was polled after the final write was acknowledged.
    is_due: bool,
}

/// Describes a failure to deliver the run's final write to the watches, if there is one.
pub(super) fn describe_undelivered_marker(history: &History) -> Option<String> {
    let mut writes = history.ops_of(&["write"]);
    let marker = writes.rfind(|op| op.is_ok() && integer(op.input()) == Some(0))?;
    let revision = integer_at(marker.output()?, "revision")?;
    let mut waiting: BTreeMap<u32, PendingWatch<'_>> = BTreeMap::new();
    let (mut replaced, mut was_delivered) = (None, false);
    for op in history.ops_of(&["watch", "multi-watch", "poll"]) {
        if op.f() != "poll" {
            replaced = replaced.or(waiting.remove(&op.process_id()).filter(|old| old.is_due));
            if op.is_ok() && integer_at(op.input(), "from") <= Some(revision) {
                let (watch, is_due) = (op, false);
                waiting.insert(op.process_id(), PendingWatch { watch, is_due });
            }
            continue;
        }
        let delivers = last_revision(op) >= Some(revision);
        was_delivered |= delivers;
        if delivers || ends_watch(op) {
            waiting.remove(&op.process_id());
        } else if let Some(open) = waiting.get_mut(&op.process_id()) {
            open.is_due = Some(op.start()) >= marker.end();
        }
    }
    match replaced.or(waiting.into_values().find(|open| open.is_due)) {
        Some(PendingWatch { watch, .. }) => Some(format!(
            "the watch of {} on {} stayed open but never delivered revision {revision}, which was \
             committed after healing: see that server's log",
            words::who(watch.invoke),
            watch.node().unwrap_or("its server"),
        )),
        None => (!was_delivered).then(|| {
            format!(
                "no watch delivered revision {revision}, which was committed after healing: see the \
                 errors of `watch` and `poll`"
            )
        }),
    }
}

/// The highest revision among the events and progress notifications of a poll.
pub(super) fn last_revision(poll: Op<'_>) -> Option<i128> {
    let messages = poll.output()?.as_list()?;
    let of_messages = messages.filter_map(|message| match message.get("events") {
        Some(events) => integer_at(events.as_list()?.last()?, "revision"),
        None => integer_at(message, "progress"),
    });
    of_messages.max()
}

pub(super) fn ends_watch(poll: Op<'_>) -> bool {
    match poll.outcome() {
        Outcome::Ok => {
            let messages = poll.output().and_then(|output| output.as_list());
            let mut messages = messages.into_iter().flatten();
            messages.any(|message| message.get("oldest").is_some())
        }
        Outcome::Fail => error_code(&poll) != Some("empty"),
        Outcome::Info => true,
    }
}
