//! `schism bench`: measures the overhead of the harness itself.

mod drive;
pub mod echo;
mod emulation;
pub mod startup;

use report::result::Exit;

use crate::cli::{BenchArgs, BenchWhat};
use crate::output;
use crate::run::error::StageError;

/// Why nothing was measured.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    #[error(transparent)]
    Stage(#[from] StageError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The client program and the harness misunderstood each other.
    #[error("echo client: {0}")]
    Client(String),
    /// `schism run` refused the arguments.
    #[error("{0}")]
    Usage(String),
}

/// Measures what was asked for and prints it.
pub async fn bench(args: BenchArgs) -> Exit {
    let result = match args.what {
        BenchWhat::Cluster => emulation::measure().await,
        BenchWhat::Startup(args) => startup::measure(&args).await,
        BenchWhat::Drive { seconds } => drive::measure(seconds).await,
    };
    match result {
        Ok(()) => Exit::Passed,
        Err(BenchError::Usage(why)) => {
            output::error(why);
            Exit::Usage
        }
        Err(why) => {
            output::error(why);
            Exit::Harness
        }
    }
}
