//! Benchmarks history parsing and checking against their budgets.
//!
//! Run `cargo bench`, or `cargo bench -- NAME...` for the rows whose names contain one of the
//! arguments. Generating histories is not measured. Public histories that cannot be included in the
//! repository are read from `$SCHISM_HISTORIES`.

use std::io::Write;
use std::process::ExitCode;

use benches::Table;
use tempfile::NamedTempFile;

mod baseline;
mod checkers;
mod counterexamples;
mod objects;
mod public;
mod reading;
mod register_transactions;
mod registers;
mod transactions;
mod whole_map;

fn main() -> ExitCode {
    let mut table = Table::from_args();
    public::run_benchmarks(&mut table);
    registers::run_benchmarks(&mut table);
    objects::run_benchmarks(&mut table);
    counterexamples::run_benchmarks(&mut table);
    transactions::run_benchmarks(&mut table);
    reading::run_benchmarks(&mut table);
    checkers::run_benchmarks(&mut table);
    table.end()
}

/// The display name of a linearizability verdict.
fn verdict_name(linearizable: Option<bool>) -> &'static str {
    match linearizable {
        Some(true) => "valid",
        Some(false) => "invalid",
        None => "unknown",
    }
}

/// A linear congruential generator, so that every host benchmarks the same histories.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    fn index(&mut self, limit: usize) -> usize {
        self.below(limit as u64) as usize
    }
}

/// Writes the text to a temporary file.
fn temp_file(text: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(text).expect("space for the file");
    file
}
