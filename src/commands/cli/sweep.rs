//! Arguments of `schism sweep`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;
use clap_complete::ArgValueCandidates;

use crate::commands::completion;
use crate::runner::shards::ShardArgs;
use crate::strategies::sweep::columns::COLUMNS;

/// Arguments of `schism sweep`.
#[derive(Debug, Clone, Args)]
#[command(after_help = "`schism docs sweep` describes the sweep and its results.")]
pub struct SweepArgs {
    /// The name of a built-in system or the directory of a system definition, optionally with
    /// `@VERSION`.
    #[arg(add = ArgValueCandidates::new(completion::systems))]
    pub system: String,
    /// Test the servers instead of a lock client: crash them at each file call, and try each partial partition.
    #[arg(long, conflicts_with_all = ["control", "ttl", "variant", "script", "fault"])]
    pub servers: bool,
    /// Set a system parameter; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub system_param: Vec<String>,
    /// Rerun the flagged cells with this system parameter, such as `patch=all`, or with another
    /// version as `SYSTEM@VERSION`; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub control: Vec<String>,
    /// The number of servers; by default the system's, or with `--servers` one, three and five.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=25))]
    pub nodes: Option<u32>,
    /// The lease; by default 2s, or the longer one that the system grants.
    #[arg(long, value_name = "DURATION")]
    pub ttl: Option<String>,
    /// Only these of the client's variants.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub variant: Vec<String>,
    /// Only these conversations.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = PossibleValuesParser::new(workloads::SCRIPTS))]
    pub script: Vec<String>,
    /// Only these faults, which are the columns of the table.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = PossibleValuesParser::new(COLUMNS.iter().map(|it| it.name)))]
    pub fault: Vec<String>,
    /// The time after which no further cell starts; `--resume` continues the sweep.
    #[arg(long, value_name = "DURATION")]
    pub within: Option<String>,
    /// A file of `[[known]]` violations, which are reported but do not fail the sweep.
    #[arg(long, value_name = "FILE")]
    pub known: Option<PathBuf>,
    #[command(flatten)]
    pub shards: ShardArgs,
    /// How many cells run at once at most; by default as many as the host can run.
    #[arg(long, short, value_parser = clap::value_parser!(u16).range(1..=100))]
    pub jobs: Option<u16>,
    /// The directory for results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
}
