//! `schism clean`: removes containers left behind by a killed run.

use records::result::Exit;

use super::harness_error;
use crate::commands::cli::CleanArgs;
use support::output;

/// Removes and lists the containers whose controller was killed.
pub async fn clean(args: CleanArgs) -> Exit {
    match cluster::sweep(&args.engine).await {
        Ok(removed) => {
            for container in &removed {
                output::line(container);
            }
            output::eprintln(format_args!("{} containers removed", removed.len()));
            Exit::Passed
        }
        Err(error) => harness_error(error),
    }
}
