//! Runs every checker on any history that parses. None may panic or run long past its budget.

#![no_main]

use checkers::{Budget, CHECKERS};

const STEPS: u64 = 10_000;
const BYTES: u64 = 1 << 24;

libfuzzer_sys::fuzz_target!(|text: &[u8]| {
    let Some(read) = schism_fuzz::read(None, text) else {
        return;
    };
    checkers::suited(&read.history);
    for checker in CHECKERS {
        // `run` catches a checker's panic, but the fuzzer's panic hook sees it first.
        let budget = Budget::new(STEPS, BYTES);
        checkers::run(*checker, &read.history, &budget);
    }
});
