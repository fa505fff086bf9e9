//! The operations of an application that is judged by the accounts of its stores.
//!
//! Their values have numbers in place of the user's rows, so that a history can be judged without those.

use history::{History, Op, Outcome, ValueRef};

use crate::words::{self, Story};

/// A change that a store has made. Its key is the table, or the shape of a key or route.
pub const CHANGE: &str = "change";
/// A unit that the load has asked for. It succeeds if the application has done it.
pub const LOAD: &str = "load";
/// A run of the team's own check.
pub const CHECK: &str = "check";

/// The field with the verb of a change, such as `INSERT`.
pub const WRITE: &str = "write";
/// The number of its row.
pub const ROW: &str = "row";
/// The numbers of its units of work.
pub const UNITS: &str = "units";
/// Whether it has replaced a value that matters. It then begins when its sender last heard from a store.
pub const REPLACES: &str = "replaces";
/// The user's own values, which a published history lacks.
pub const PRIVATE_TEXT: &str = "private";

pub(crate) fn changes(history: &History) -> impl Iterator<Item = Op<'_>> {
    history.ops_of(&[CHANGE]).filter(|op| op.is_ok())
}

/// Such as `INSERT invoices`.
pub fn label(change: history::EventRef<'_>) -> String {
    let verb = change.value().get(WRITE).and_then(ValueRef::as_str);
    let object = change.key_id().map(|key| change.history().key_value(key));
    let object = object.and_then(ValueRef::as_str).unwrap_or("the store");
    format!("{} {object}", verb.unwrap_or("a write to"))
}

/// Tells of two changes, and of the faults before them.
pub(crate) fn story_of(history: &History, pair: [Op<'_>; 2]) -> Story {
    let mut story = Story::default();
    let ends = pair.map(|op| op.completion.unwrap_or(op.invoke));
    for done in ends {
        let who = words::who(done);
        story.add(
            done,
            format!("the store accepts {} from {who}", label(done)),
        );
    }
    story.add_faults(history, 0..ends[0].index().max(ends[1].index()));
    story
}

/// The operations of a function that have this outcome.
pub(crate) fn with_outcome<'h>(
    history: &'h History,
    function: &str,
    outcome: Outcome,
) -> Vec<Op<'h>> {
    let all = history.ops().filter(|op| op.invoke.f() == function);
    all.filter(|op| op.outcome() == outcome).collect()
}
