//! Arguments of `schism assess`.

use std::path::PathBuf;

use clap::Args;

use super::cluster::BackendArgs;
use super::program::ProgramArgs;
use crate::runner::shards::ShardArgs;

/// Arguments of `schism assess`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "`schism docs assess` is the guide. `schism docs assessments` and `schism docs services` list the events."
)]
pub struct AssessArgs {
    /// The configuration files of etcd, ZooKeeper, Patroni, Redis with Sentinel or NATS, or their directory;
    /// a Compose file or Kubernetes manifests; a running cluster to copy, as ssh://HOST..., docker://PROJECT or
    /// k8s://NAMESPACE/statefulset/NAME; or a system. With --app, several stores, such as `redis postgres mysql`.
    #[arg(required = true, value_name = "FILE")]
    pub system: Vec<String>,
    #[command(flatten)]
    pub program: ProgramArgs,
    /// The service of the Compose file that does the work, if several could.
    #[arg(long, value_name = "NAME", requires = "works")]
    pub service: Option<String>,
    /// Only print the commands that would read a running cluster.
    #[arg(long)]
    pub dry_run: bool,
    /// The number of servers, if the files do not say.
    #[arg(long = "servers", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=25))]
    pub nodes: Option<u32>,
    /// The number of servers in each zone, in the order of the members, such as `2,1`.
    #[arg(long, value_name = "N,N", value_delimiter = ',', value_parser = clap::value_parser!(u8).range(1..=25))]
    pub zones: Vec<u8>,
    /// The round-trip time between zones, or between servers if there are no zones.
    #[arg(long, value_name = "DURATION")]
    pub rtt: Option<String>,
    /// Store this much data before each event, such as `50MB`. A server that returns empty must receive it all.
    #[arg(long, value_name = "SIZE")]
    pub data: Option<String>,
    /// The bits per second between any two servers, such as `100Mbit`.
    #[arg(long, value_name = "SPEED")]
    pub bandwidth: Option<String>,
    /// It is a risk if writes, or the work of your service, stop for longer than this.
    #[arg(long, value_name = "DURATION")]
    pub max_outage: Option<String>,
    /// How long your clients wait for a reply before they try again; by default as long as the product's usual driver.
    #[arg(long, value_name = "DURATION")]
    pub client_timeout: Option<String>,
    /// It is a risk if an event loses the acknowledged writes of a longer time, such as `2s`, or more
    /// writes than this number.
    #[arg(long, value_name = "DURATION|WRITES")]
    pub max_loss: Option<String>,
    /// Also find the longest pause, round trip and disk sync that cause no election. With --app, find the
    /// longest pause and outage of the cluster that your leader survives.
    #[arg(long)]
    pub margins: bool,
    /// Do not look for changes that remove the risks.
    #[arg(long)]
    pub no_remedies: bool,
    /// Write the advised set of changes to this file, for `git apply` or `patch`. It may show secrets.
    #[arg(long, value_name = "FILE", conflicts_with = "no_remedies")]
    pub patch: Option<PathBuf>,
    /// Only these events, such as `leader-crash,power-loss`.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    pub event: Vec<String>,
    /// Run each event at least this many times, so that its figures have a range.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    pub repeat: Option<u8>,
    /// The version of the servers; by default the one that the files name, or else the installed one.
    #[arg(long, value_name = "VERSION")]
    pub server_version: Option<String>,
    /// Also try a rolling upgrade to this version.
    #[arg(long, value_name = "VERSION")]
    pub upgrade: Option<String>,
    /// Set a parameter of a system; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub system_param: Vec<String>,
    /// A file of `[[known]]` risks and waived conditions, which are reported but do not fail the assessment.
    #[arg(long, value_name = "FILE")]
    pub known: Option<PathBuf>,
    /// Exit with 1 if an event costs clearly more than in the earlier assessments in the results directory.
    #[arg(long)]
    pub fail_on_regression: bool,
    /// The time after which no further run starts; `--resume` continues the assessment.
    #[arg(long, value_name = "DURATION")]
    pub within: Option<String>,
    #[command(flatten)]
    pub shards: ShardArgs,
    #[command(flatten)]
    pub backend: BackendArgs,
    /// Assess the running services that this file describes, with the faults that it allows.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["backend", "image", "rtt", "data", "bandwidth", "upgrade"])]
    pub attach: Option<PathBuf>,
    /// How many runs execute at once; by default as many as the host runs without starving them.
    #[arg(long, short, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub jobs: Option<u16>,
    /// The directory for results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
}
