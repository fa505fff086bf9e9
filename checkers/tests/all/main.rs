//! Tests of all checkers through the public API: known verdicts, bugs reported in other checkers,
//! naive oracles, and malformed histories.

mod cases;
mod determinism;
mod evidence;
mod examples;
mod fault_effects;
mod levels;
mod malformed;
mod metamorphic;
mod missing_prefix;
mod oracles;
mod public;
mod public_bugs;
mod registry;
mod transactions;
mod violation_kinds;

use testing::{made, script};
