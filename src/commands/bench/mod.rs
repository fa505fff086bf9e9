//! `schism bench`: measures the overhead of the harness itself.

mod drive;
mod emulation;
mod error;
pub mod startup;

use report::result::Exit;

use crate::commands::cli::{BenchArgs, BenchWhat};
use crate::commands::{exit_code_of, usage_error};
use error::BenchError;

/// Runs the selected benchmark and prints the results.
pub async fn bench(args: BenchArgs) -> Exit {
    let result = match args.what {
        BenchWhat::Cluster => emulation::measure().await,
        BenchWhat::Startup(args) => startup::measure(&args).await,
        BenchWhat::Drive { seconds } => drive::measure(seconds).await,
    };
    match result {
        Err(BenchError::Usage(why)) => usage_error(why),
        result => exit_code_of(result),
    }
}
