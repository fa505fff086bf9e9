//! Arguments of `schism explore`.

use std::path::PathBuf;

use clap::Args;
use clap_complete::engine::ArgValueCandidates;

use super::cluster::BackendArgs;
use crate::commands::completion;
use crate::runner::shards::ShardArgs;

/// Arguments of `schism explore`.
#[derive(Debug, Clone, Default, Args)]
#[command(after_help = "`schism docs explore` describes the search and its results.")]
pub struct ExploreArgs {
    /// The name of a built-in system or the directory of a system definition, optionally with
    /// `@VERSION`.
    #[arg(add = ArgValueCandidates::new(completion::systems))]
    pub system: String,
    /// The time for the search and for minimizing its findings, including earlier sessions if it
    /// resumes. Runs that have begun by then still finish.
    #[arg(long, default_value = "10m", value_name = "DURATION")]
    pub within: String,
    /// How long the servers may take to become ready at the start of each run [default: 1m].
    #[arg(long, value_name = "DURATION")]
    pub start_within: Option<String>,
    /// Set a system parameter in every run; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub system_param: Vec<String>,
    /// Set a parameter of every workload that has it; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub workload_param: Vec<String>,
    /// Set a parameter of every checker that has it; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub checker_param: Vec<String>,
    /// The numbers of servers to try; by default the system's, or 1, 3 and 5.
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=100))]
    pub nodes: Vec<u32>,
    /// Only these workloads; by default all that the client supports.
    #[arg(long, value_name = "NAME", value_delimiter = ',', add = ArgValueCandidates::new(completion::workloads))]
    pub workload: Vec<String>,
    /// Leave these workloads out.
    #[arg(long, value_name = "NAME", value_delimiter = ',', add = ArgValueCandidates::new(completion::workloads))]
    pub skip_workload: Vec<String>,
    /// Only these faults. `all`, the default, is every fault that destroys no data, so
    /// `all,corrupt` adds one that does; `none` is no fault.
    #[arg(long, value_name = "NAME", value_delimiter = ',', add = ArgValueCandidates::new(completion::faults))]
    pub fault: Vec<String>,
    /// Leave these faults out.
    #[arg(long, value_name = "NAME", value_delimiter = ',', add = ArgValueCandidates::new(completion::faults))]
    pub skip_fault: Vec<String>,
    /// Only these scenarios, beside the random plans; by default all that apply. `none` is no scenario.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub scenario: Vec<String>,
    /// A file of `[[known]]` violations, which are reported but do not fail the search.
    #[arg(long, value_name = "FILE")]
    pub known: Option<PathBuf>,
    /// Rerun each finding with this system parameter, or with another version as
    /// `SYSTEM@VERSION`; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", conflicts_with = "fail_fast")]
    pub control: Vec<String>,
    /// Stop at the first new violation, without minimizing it.
    #[arg(long)]
    pub fail_fast: bool,
    /// Afterwards, spend up to this time on each new finding to get a run that replays exactly.
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "10m")]
    #[arg(conflicts_with_all = ["attach", "machines", "image"])]
    pub capture: Option<String>,
    #[command(flatten)]
    pub shards: ShardArgs,
    #[command(flatten)]
    pub backend: BackendArgs,
    /// Search on Kubernetes: each run deploys the system with the `deploy` of this attach file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["backend", "machines", "image", "system_param", "control"])]
    pub attach: Option<PathBuf>,
    /// How many runs execute at once; by default as many as the host runs without starving them.
    #[arg(long, short, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub jobs: Option<u16>,
    /// The random seed of the search.
    #[arg(long)]
    pub seed: Option<u64>,
    /// The directory for results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
}
