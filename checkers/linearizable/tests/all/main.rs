//! Tests of `linearizable` through the public interface: its models on known histories, public
//! bugs, brute-force oracles and metamorphic tests.

mod locks;
mod metamorphic;
mod models;
mod oracles;
mod public_bugs;

use history::History;
use testing::{made, script};
use verdict::Violation;

/// The subhistory of the operations that a counterexample names.
fn counterexample_history(history: &History, counterexample: &Violation) -> History {
    let is_named = |index| counterexample.rows.iter().any(|row| row.event == index);
    let events = history.events().filter(|event| {
        is_named(event.index()) || event.partner().is_some_and(|other| is_named(other.index()))
    });
    let events = events.map(|event| event.to_event());
    made::build(history.header.clone(), events.collect())
}
