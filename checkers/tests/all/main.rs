//! Tests of all checkers through the public API: known verdicts, bugs reported in other checkers,
//! naive oracles, and malformed histories.

mod account;
mod bounds;
mod cases;
mod determinism;
mod evidence;
mod examples;
mod fault_effects;
mod fingerprints;
mod impact;
mod impact_claims;
mod levels;
mod malformed;
mod metamorphic;
mod missing_prefix;
mod oracles;
mod public;
mod public_bugs;
mod registry;
mod suspicions;
mod transactions;
mod violation_kinds;

use checkers::{Budget, CheckResult};
use history::History;
use testing::{made, script};

/// Runs the named checker as users do, with parameter validation and the evidence check.
fn run_checker(name: &str, history: &History) -> CheckResult {
    let checker = checkers::find(name).unwrap_or_else(|| panic!("no checker {name}"));
    checkers::run(checker, history, &Budget::unlimited())
}
