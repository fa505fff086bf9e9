//! Arguments that describe a cluster or a test without a suite file.

use std::path::PathBuf;

use clap::Args;
use clap_complete::engine::ArgValueCandidates;

use crate::commands::completion;

const STATE_DIR: &str = ".schism-up";

/// Where the nodes run.
#[derive(Debug, Clone, Default, Args)]
pub struct BackendArgs {
    /// The backend to run on: local, docker, podman, vm or ssh; overrides the suite.
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(completion::backends))]
    pub backend: Option<String>,
    /// A file that lists the hosts for the ssh backend.
    #[arg(long, value_name = "FILE")]
    pub machines: Option<PathBuf>,
    /// The container or VM image for all nodes; `schism image build` builds the default.
    #[arg(long, value_name = "NAME")]
    pub image: Option<String>,
}

/// The cell of `schism run --system`.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Without a suite file")]
#[group(requires = "system")]
pub struct CellArgs {
    /// The name of a built-in system, or the directory of a system definition.
    #[arg(long, add = ArgValueCandidates::new(completion::systems))]
    pub system: Option<String>,
    /// The workload, or several separated by commas; not needed with `[events]`, a command, or a client that has only `status`.
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(completion::workloads))]
    pub workload: Option<String>,
    /// A fault, such as `freeze:holder` or `cut:isolate:for=6s`; may be repeated.
    #[arg(long, value_name = "NAME:TARGET[:KEY=VALUE]", add = ArgValueCandidates::new(completion::faults))]
    pub fault: Vec<String>,
    /// The number of servers; 3 by default.
    #[arg(long, value_name = "N")]
    pub nodes: Option<u32>,
    /// The values of `--system-param`, which `run` also takes with a suite.
    #[arg(skip)]
    pub system_param: Vec<String>,
    /// Set a workload parameter, such as `holder=fenced`; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub workload_param: Vec<String>,
    /// Set a checker parameter; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub checker_param: Vec<String>,
    /// Measure outages precisely, with fresh writes to every server 20 times a second.
    #[arg(long)]
    pub probe: bool,
    /// How long the workload runs; by default long enough for the faults.
    #[arg(long, value_name = "DURATION")]
    pub time_limit: Option<String>,
    /// The properties to assert; by default those of the workload.
    #[arg(long, value_name = "NAME", value_delimiter = ',', add = ArgValueCandidates::new(completion::checkers))]
    pub asserts: Vec<String>,
    /// The expected verdict, such as `invalid:stale-writes`.
    #[arg(long, value_name = "VERDICT")]
    pub expect: Option<String>,
    /// Keep the files of the command that match this pattern; may be repeated.
    #[arg(long, value_name = "PATTERN", requires = "command")]
    pub artifact: Vec<String>,
    /// A command to repeat as the workload, such as `pytest tests/`. See `schism docs own-tests`.
    #[arg(last = true, conflicts_with = "workload")]
    pub command: Vec<String>,
}

/// Arguments of `schism up`.
#[derive(Debug, Args)]
pub struct UpArgs {
    /// The name of a built-in system, or the directory of a system definition.
    #[arg(add = ArgValueCandidates::new(completion::systems))]
    pub system: String,
    /// The number of servers; 3 by default.
    #[arg(long, value_name = "N")]
    pub nodes: Option<u32>,
    /// Set a system parameter; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub system_param: Vec<String>,
    #[command(flatten)]
    pub backend: BackendArgs,
    /// The directory for logs and the control socket; each running cluster needs its own.
    #[arg(long, default_value = STATE_DIR)]
    pub dir: PathBuf,
    /// Keep the nodes' data directories as well as their logs.
    #[arg(long)]
    pub keep_data: bool,
    /// Forward the servers' ports to 127.0.0.1: to free ports, or to consecutive ones from PORT.
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "0", require_equals = true)]
    pub publish: Option<u16>,
    /// How long the cluster may take to recover from faults; by default the system's `recovery-time`, or 1m.
    #[arg(long, value_name = "DURATION")]
    pub settle: Option<String>,
    /// Prepare the nodes for a fault that needs it, such as `power-loss`; may be repeated.
    #[arg(long, value_name = "FAULT", add = ArgValueCandidates::new(completion::faults))]
    pub allow: Vec<String>,
}

/// The arguments that `schism fault`, `heal` and `status` share.
#[derive(Debug, Args)]
pub struct ControlArgs {
    /// The --dir of `schism up`.
    #[arg(long, default_value = STATE_DIR)]
    pub dir: PathBuf,
    /// Print JSON instead of a table.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `schism exec`.
#[derive(Debug, Args)]
pub struct ExecArgs {
    /// The --dir of `schism up`.
    #[arg(long, default_value = STATE_DIR)]
    pub dir: PathBuf,
    /// The node, such as n1.
    pub node: String,
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    pub command: Vec<String>,
}
