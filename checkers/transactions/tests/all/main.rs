//! Tests of `append` and `wr` through the public interface: simulated databases, public bugs,
//! brute-force oracles and metamorphic tests.

mod databases;
mod findings;
mod metamorphic;
mod oracles;
mod public_bugs;
mod registers;

use history::{Event, History};
use testing::{made, script, simulator};
use transactions::{Append, Wr};
use verdict::Checker;

fn checker_named(name: &str) -> Option<&'static dyn Checker> {
    let checkers: [&dyn Checker; 2] = [&Append, &Wr];
    checkers.into_iter().find(|checker| checker.name() == name)
}

fn events(history: &History) -> Vec<Event> {
    history.events().map(|event| event.to_event()).collect()
}
