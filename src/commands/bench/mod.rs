//! `schism bench`: measures the overhead of the harness itself.

mod drive;
mod emulation;
pub mod startup;

use records::result::Exit;

use crate::commands::cli::{BenchArgs, BenchWhat};
use crate::commands::exit_code_of;
use support::error::Failure;

/// Runs the selected benchmark and prints the results.
pub async fn bench(args: BenchArgs) -> Exit {
    match args.what {
        BenchWhat::Cluster => exit_code_of(emulation::measure().await),
        BenchWhat::Startup(args) => {
            let measured = startup::measure(&args).await;
            measured.map_or_else(Failure::print, |()| Exit::Passed)
        }
        BenchWhat::Drive { seconds } => exit_code_of(drive::measure(seconds).await),
    }
}
