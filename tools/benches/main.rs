//! Benchmarks history parsing and checking against their budgets.
//!
//! Run `cargo bench`, or `cargo bench -- NAME...` for the rows whose names contain one of the
//! arguments. Generating histories is not measured. Public histories that cannot be included in the
//! repository are read from `$SCHISM_HISTORIES`.

use std::process::ExitCode;

use benches::Table;

mod baseline;
mod checkers;
mod counterexamples;
mod objects;
mod public;
mod reading;
mod register_transactions;
mod registers;
mod support;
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
