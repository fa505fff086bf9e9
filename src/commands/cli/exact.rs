//! Arguments of `schism replay` and `schism capture`.

use std::path::PathBuf;

use clap::Args;

use super::{CustomCheckerArgs, result_path_parser};

/// Arguments of `schism replay`.
#[derive(Debug, Args)]
#[command(
    after_help = "`schism docs exact` describes exact runs and their limits, and `schism docs sharing` their bundles."
)]
pub struct ReplayArgs {
    /// The directory of a run of `--exact` or `capture`, or a bundle.
    #[arg(value_parser = result_path_parser())]
    pub run: PathBuf,
    /// Stop at a time such as 9.5s, or at an event number, and run the command or print stack dumps.
    #[arg(long, value_name = "TIME|EVENT")]
    pub at: Option<String>,
    /// The node to look at; by default n1 for a command, and all for stack dumps.
    #[arg(long, value_name = "NAME", requires = "at")]
    pub node: Option<String>,
    /// Write the replayed run, with its logs and report, to this new directory.
    #[arg(long, value_name = "DIR", conflicts_with = "at")]
    pub out: Option<PathBuf>,
    /// Instead of replaying, write a bundle with everything that a replay on another host needs.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["at", "out", "any_qemu"])]
    pub export: Option<PathBuf>,
    /// Consent to exporting this file or directory of the run, which is not a program; may be repeated.
    #[arg(long, value_name = "PATH", requires = "export", conflicts_with_all = ["at", "out", "any_qemu"])]
    pub include: Vec<PathBuf>,
    /// List what the bundle would contain, and do not write it.
    #[arg(long, requires = "export", conflicts_with_all = ["at", "out", "any_qemu"])]
    pub dry_run: bool,
    /// Try another build of QEMU than the recorded one. The history is still compared.
    #[arg(long)]
    pub any_qemu: bool,
    /// The command to run on the node.
    #[arg(last = true, requires = "at")]
    pub command: Vec<String>,
}

/// Arguments of `schism capture`.
#[derive(Debug, Args)]
#[command(after_help = "`schism docs exact` describes exact runs and their limits.")]
pub struct CaptureArgs {
    /// The directory of a run with a violation.
    #[arg(value_parser = result_path_parser())]
    pub run: PathBuf,
    /// The time limit for all attempts.
    #[arg(long, default_value = "10m", value_name = "DURATION")]
    pub within: String,
    #[command(flatten)]
    pub custom: CustomCheckerArgs,
    /// How many attempts run at once; by default one for each core.
    #[arg(long, short, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub jobs: Option<u16>,
    /// The directory for results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
}
