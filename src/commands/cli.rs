//! Command-line arguments and their help text.

mod assess;
mod cluster;
mod exact;
mod explore;
mod help;
mod program;
mod sweep;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::builder::TypedValueParser;
use clap::{Args, Parser, Subcommand};
use clap_complete::engine::{ArgValueCandidates, ArgValueCompleter};

pub use self::assess::AssessArgs;
pub use self::cluster::{BackendArgs, CellArgs, ControlArgs, ExecArgs, UpArgs};
pub use self::exact::{CaptureArgs, ReplayArgs};
pub use self::explore::ExploreArgs;
pub use self::program::ProgramArgs;
pub use self::sweep::SweepArgs;
use crate::commands::completion;
use crate::runner::shards::ShardArgs;
use support::check::custom::Permission;

/// The hidden command that serves as the client in harness benchmarks.
pub const ECHO_CLIENT: &str = "echo-client";

/// A Jepsen-style fault-injection harness for coordination services. It partitions, pauses and
/// kills nodes, then checks the recorded history for split brain, stale writes and linearizability
/// violations.
#[derive(Debug, Parser)]
#[command(name = "schism", version, max_term_width = help::WIDTH_MAX)]
#[command(help_template = help::template(&Command::augment_subcommands(clap::Command::new("schism"))))]
#[command(
    after_help = "`schism doctor` checks this host, and `schism run first` shows a first test. `schism help COMMAND` describes a \
        command, and `schism docs glossary` defines the terms."
)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
    /// Log the progress and faults of each run, and show details for passing cells too.
    #[arg(long, short, global = true)]
    pub verbose: bool,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a suite: start clusters, run workloads, inject faults, check the histories.
    Run(Box<RunArgs>),
    /// Learn what ordinary failures cost your configuration, and what to change.
    Assess(Box<AssessArgs>),
    /// Search a system for bugs, with random workloads, settings and faults; needs no suite.
    Explore(Box<ExploreArgs>),
    /// Try a fault at every step of a lock library, or of a server; needs no suite.
    Sweep(Box<SweepArgs>),
    /// Start a system's cluster and keep it running until Ctrl-C.
    Up(UpArgs),
    /// Run a command on a node of the cluster that `schism up` started.
    Exec(ExecArgs),
    /// Inject a fault into the cluster that `schism up` started, and wait until it is verified.
    Fault {
        /// The fault, such as `freeze:leader`; without `for=DURATION` it lasts until it is healed.
        #[arg(value_name = "NAME:TARGET[:KEY=VALUE]", add = ArgValueCandidates::new(completion::faults))]
        fault: String,
        #[command(flatten)]
        control: ControlArgs,
    },
    /// Heal the faults of `schism fault`, and wait until that is verified.
    Heal {
        /// The faults to heal; by default all.
        #[arg(value_name = "ID")]
        ids: Vec<u64>,
        #[command(flatten)]
        control: ControlArgs,
    },
    /// Show the nodes, the leader and the faults of the cluster that `schism up` started.
    Status(ControlArgs),
    /// Connect the standard streams to an address; `schism up --publish` uses it.
    #[command(name = crate::run::up::publish::RELAY, hide = true)]
    Relay {
        /// The IP address and port.
        to: std::net::SocketAddr,
    },
    /// Validate a suite and list its cells (tests).
    Plan(PlanArgs),
    /// Merge results from shards and retries.
    Merge(MergeArgs),
    /// Generate a sharded nightly suite run, search or sweep for Slurm or GitHub Actions.
    Render(RenderArgs),
    /// Show results over time, with their violations and regressions.
    Trends(TrendsArgs),
    /// Compare two suite runs, searches, sweeps or single runs.
    Compare(CompareArgs),
    /// Browse results in a web browser, including runs in progress.
    Serve(ServeArgs),
    /// Delete old suite runs; those with a violation and published runs are kept.
    Prune(PruneArgs),
    /// Write a report that others can verify and cite.
    Publish(PublishArgs),
    /// Verify a published report against its histories, offline.
    Verify(VerifyArgs),
    /// Mutation-test a suite: count the seeded bugs that it detects in conclave, the built-in
    /// coordination service.
    Power(PowerArgs),
    /// Minimize the plan of a failing run and report how often it reproduces the violation.
    Shrink(ShrinkArgs),
    /// Replay a run of `--exact` with the same history, look inside it, or export it.
    Replay(ReplayArgs),
    /// Reproduce the violation of a native run in a run that replays exactly.
    Capture(CaptureArgs),
    /// Check a history recorded by schism, Jepsen or another tool.
    Check(CheckArgs),
    /// Check this host's prerequisites and suggest fixes.
    Doctor(DoctorArgs),
    /// List workloads, faults, checkers, systems, suites, exit codes or Go functions, or show details for one.
    List(ListArgs),
    /// Print the documentation.
    Docs(DocsArgs),
    /// Print the JSON Schema of suites or of system.toml, for an editor.
    Schema {
        /// The kind of file.
        file: SchemaOf,
    },
    /// Benchmark the harness.
    #[command(hide = true)]
    Bench(BenchArgs),
    /// Create a system definition and suite: a scaffold, a copy of a built-in system, or a
    /// conversion of a Compose file or of configuration files.
    Init(InitArgs),
    /// Test a system's client, or a client command, against the client protocol.
    ClientTest(ClientTestArgs),
    /// Install a version of a system, or of a client's libraries, without root.
    Install(InstallArgs),
    /// Build container or VM images for nodes.
    Image(ImageArgs),
    /// Remove containers left behind by a killed run.
    Clean(CleanArgs),
    /// Run a built-in client, with JSON lines on standard input and output.
    #[command(hide = true)]
    Client(ClientArgs),
    /// Print a variable of a Compose environment file; converted systems use it.
    #[command(hide = true)]
    EnvFile {
        /// The variable.
        name: String,
        /// The environment file, preceded by any files whose variables it refers to.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Print the values that the copy of these configuration files withholds; that copy uses it.
    #[command(hide = true)]
    Withheld(WithheldArgs),
    /// Execute a server without access to the host; systems made from configuration files use it.
    #[command(hide = true)]
    Isolate {
        /// The name of the server's user, which need not exist on the host.
        #[arg(long, value_name = "NAME", default_value = "schism")]
        user: String,
        /// A further file or directory that the server may read.
        #[arg(long, value_name = "PATH")]
        read: Vec<PathBuf>,
        /// Run in DIR, whose place a scratch directory with copies of its small entries takes.
        #[arg(long, num_args = 2, value_names = ["DIR", "SCRATCH"])]
        shared: Vec<PathBuf>,
        /// A host name that resolves to this address.
        #[arg(long, value_name = "NAME=ADDRESS")]
        host: Vec<String>,
        /// The program and its arguments.
        #[arg(last = true, required = true)]
        command: Vec<std::ffi::OsString>,
    },
    /// Stand in for an HTTP API; the system of `--mock` uses it.
    #[command(hide = true)]
    Mock {
        /// The port to listen on.
        port: u16,
        /// Pass each request to the other program that listens on this node.
        #[arg(long)]
        forward: bool,
    },
    /// Print what a replica changes in its directory; a run of `--app` uses it.
    #[command(hide = true)]
    FileAccount {
        /// The address of this node.
        address: std::net::IpAddr,
        /// Also print the lines that it appends.
        #[arg(long)]
        appends: bool,
    },
    /// Pass connections to the primary of a cluster; the system of `--app` uses it.
    #[command(hide = true)]
    Proxy {
        /// The port to listen on.
        port: u16,
        /// A shell command that prints the primary's address and port.
        command: String,
    },
    /// Run a lock holder between the harness and a system's client.
    #[command(hide = true)]
    Holder(HolderArgs),
    /// Run a component of conclave, the built-in coordination service.
    #[command(subcommand, hide = true)]
    Conclave(ConclaveCommand),
    /// Run a client that responds immediately, for `bench drive`.
    #[command(name = ECHO_CLIENT, hide = true)]
    EchoClient,
    /// Print completions for a shell: `source <(schism completions bash)`.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

impl Command {
    /// Whether another command starts this one, mostly on a node.
    pub fn is_helper(&self) -> bool {
        matches!(
            self,
            Command::Relay { .. }
                | Command::Client(_)
                | Command::EnvFile { .. }
                | Command::Withheld(_)
                | Command::Isolate { .. }
                | Command::FileAccount { .. }
                | Command::Mock { .. }
                | Command::Proxy { .. }
                | Command::Holder(_)
                | Command::Conclave(_)
                | Command::EchoClient
        )
    }
}

/// Parses a path, which may lead into the archive of a published report.
fn evidence_path_parser() -> impl TypedValueParser<Value = PathBuf> {
    clap::builder::PathBufValueParser::new().try_map(crate::publish::evidence::resolve)
}

/// Parses the directory of one result. That of a suite or a strategy means its `latest`.
fn result_path_parser() -> impl TypedValueParser<Value = PathBuf> {
    evidence_path_parser().try_map(super::result_dirs::one_result)
}

/// Parses a repeat count of at least 1.
fn repeat_count_parser() -> impl TypedValueParser<Value = usize> {
    clap::value_parser!(u16).range(1..).map(usize::from)
}

/// Arguments of `schism run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// A suite file, the name of a built-in suite, or the plan.toml of an earlier run.
    #[arg(add = ArgValueCompleter::new(completion::suites))]
    #[arg(required_unless_present = "CellArgs", conflicts_with = "CellArgs")]
    #[arg(value_parser = evidence_path_parser())]
    pub spec: Option<PathBuf>,
    /// Only the cells (tests) whose id contains this text; may be repeated.
    #[arg(long, value_name = "TEXT", add = ArgValueCandidates::new(completion::cells))]
    pub cell: Vec<String>,
    /// Set a system parameter, in every cell whose system has it; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub system_param: Vec<String>,
    #[command(flatten)]
    pub shards: ShardArgs,
    /// Skip and list the cells whose system is not installed.
    #[arg(long)]
    pub if_installed: bool,
    #[command(flatten)]
    pub backend: BackendArgs,
    /// Test the running services that this file describes, instead of starting the system.
    #[arg(long, value_name = "FILE", conflicts_with = "follow_up")]
    pub attach: Option<PathBuf>,
    /// Check the attached cluster and print the plan, without operations or faults.
    #[arg(long, requires = "attach")]
    pub dry_run: bool,
    /// Run each cell in an emulated guest, so that `schism replay` repeats it exactly; much slower.
    #[arg(long, conflicts_with_all = ["attach", "machines", "image"])]
    pub exact: bool,
    /// How many cells run at once.
    #[arg(long, short)]
    pub jobs: Option<usize>,
    /// The random seed for cells that do not set one.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Run each cell this many times and report how often each violation reproduces.
    #[arg(long, default_value = "1", value_name = "TIMES", value_parser = repeat_count_parser())]
    pub repeat: usize,
    /// The time limit for the whole suite, after which running cells are healed and stopped;
    /// overrides the suite.
    #[arg(long, value_name = "DURATION")]
    pub deadline: Option<String>,
    /// Extra time for rerunning and minimizing new violations.
    #[arg(long, value_name = "DURATION")]
    pub follow_up: Option<String>,
    /// The directory for results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
    /// Keep the nodes' data directories as well as their logs.
    #[arg(long)]
    pub keep_data: bool,
    /// Store the histories compressed, as `compress-history` does in a cell.
    #[arg(long)]
    pub compress_history: bool,
    #[command(flatten)]
    pub adhoc: CellArgs,
}

/// The flag of the commands that read custom checkers from stored results.
#[derive(Debug, Clone, Copy, Args)]
pub struct CustomCheckerArgs {
    /// Execute the custom checkers stored in the results. They are arbitrary commands: use this
    /// only on results that you trust.
    #[arg(long)]
    pub run_custom_checkers: bool,
}

impl CustomCheckerArgs {
    /// Whether stored checkers may run.
    pub fn permission(self) -> Permission {
        if self.run_custom_checkers {
            Permission::Run
        } else {
            Permission::Skip
        }
    }
}

/// Arguments of `schism plan`.
#[derive(Debug, Args)]
pub struct PlanArgs {
    /// A suite file, the name of a built-in suite, or the plan.toml of an earlier run.
    #[arg(add = ArgValueCompleter::new(completion::suites))]
    #[arg(value_parser = evidence_path_parser())]
    pub spec: PathBuf,
    /// Print JSON instead of a table.
    #[arg(long)]
    pub json: bool,
    /// Do not start the client programs of custom systems to ask for their functions.
    #[arg(long)]
    pub no_client: bool,
    /// The random seed for cells that do not set one.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Set a system parameter, in every cell whose system has it; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub system_param: Vec<String>,
}

/// Arguments of `schism merge`.
#[derive(Debug, Args)]
pub struct MergeArgs {
    /// The result directories of the shards, or their parent directories.
    #[arg(required = true, value_name = "DIR")]
    pub dirs: Vec<PathBuf>,
    /// Merge only the shards that ran with this `--run-id`.
    #[arg(long, value_name = "ID")]
    pub run_id: Option<String>,
    /// The directory for the merged results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
}

/// Arguments of `schism render`.
#[derive(Debug, Args)]
pub struct RenderArgs {
    /// The scheduler to generate a job for.
    pub scheduler: Scheduler,
    /// The path of the suite file on the scheduler's hosts.
    #[arg(required_unless_present = "search", conflicts_with = "search")]
    pub spec: Option<PathBuf>,
    /// The number of shards.
    #[arg(long, value_name = "N")]
    pub shards: usize,
    /// A search or sweep to schedule instead of a suite: `-- explore etcd --within 4h`.
    #[arg(last = true, value_name = "COMMAND")]
    pub search: Vec<String>,
}

/// A scheduler that `schism render` supports.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Scheduler {
    /// A shell script that submits the jobs and waits for the verdict.
    Slurm,
    /// A GitHub Actions workflow.
    Github,
}

/// Arguments of `schism trends`.
#[derive(Debug, Args)]
pub struct TrendsArgs {
    /// The results of a suite, or the searches or sweeps of a system: results/first, results/sweep-etcd.
    #[arg(value_name = "DIR")]
    pub suite: PathBuf,
    /// Show only the last N suite runs.
    #[arg(long, default_value_t = report::trends::NIGHTS_SHOWN, value_name = "N")]
    pub last: usize,
    /// Accept the regressions of the latest suite run as the baseline of later ones.
    #[arg(long)]
    pub accept: bool,
}

/// Arguments of `schism compare`.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// The directory of a suite run, a search, a sweep or a single run.
    #[arg(value_parser = result_path_parser())]
    pub a: PathBuf,
    /// The directory to compare it with.
    #[arg(value_parser = result_path_parser())]
    pub b: PathBuf,
}

/// Arguments of `schism serve`.
#[derive(Debug, Args)]
pub struct ServeArgs {
    /// The results directory.
    #[arg(default_value = "results")]
    pub results: PathBuf,
    /// The port on 127.0.0.1; 0 picks a free one.
    #[arg(long, default_value_t = 8410)]
    pub port: u16,
}

/// Arguments of `schism prune`.
#[derive(Debug, Args)]
pub struct PruneArgs {
    /// The results directory.
    pub results: PathBuf,
    /// How many passing runs of each suite to keep.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub keep: u64,
    /// Also delete old searches and sweeps that have no findings.
    #[arg(long)]
    pub all_kinds: bool,
    /// List what would be deleted, and delete nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// Arguments of `schism publish`.
#[derive(Debug, Args)]
pub struct PublishArgs {
    /// The directories of suite runs, single runs or published reports; of one search; or of
    /// sweeps, several of which become a census. `results/NAME` means `results/NAME/latest`.
    #[arg(required = true, value_name = "DIR")]
    #[arg(value_parser = result_path_parser())]
    pub dirs: Vec<PathBuf>,
    /// The report's directory; by default results/published/SUITE.
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Publish every violation, including those that the system's `claims.toml` (its documented
    /// guarantees and public bugs) does not list.
    #[arg(long)]
    pub disclose: bool,
    /// Include the whole logs of your own programs, which may have secrets that schism cannot know.
    #[arg(long)]
    pub logs: bool,
    /// Publish only the digest of a history whose compressed size exceeds this. An assessment leaves out
    /// the whole run, unless it is the evidence of a risk.
    #[arg(long, value_name = "KIB", default_value_t = u64::MAX, hide_default_value = true)]
    pub history_max: u64,
    #[command(flatten)]
    pub custom: CustomCheckerArgs,
}

/// Arguments of `schism verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The directory of a published report, a search, a sweep or a census.
    #[arg(value_parser = result_path_parser())]
    pub report: PathBuf,
    #[command(flatten)]
    pub custom: CustomCheckerArgs,
}

/// Arguments of `schism power`.
#[derive(Debug, Args)]
pub struct PowerArgs {
    /// A suite file, the name of a built-in suite, or the plan.toml of an earlier run.
    #[arg(add = ArgValueCompleter::new(completion::suites))]
    #[arg(value_parser = evidence_path_parser())]
    pub spec: PathBuf,
    /// Only the cells (tests) whose id contains this text; may be repeated.
    #[arg(long, value_name = "TEXT", add = ArgValueCandidates::new(completion::cells))]
    pub cell: Vec<String>,
    /// How many cells run at once.
    #[arg(long, short)]
    pub jobs: Option<usize>,
    /// The random seed for cells that do not set one.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Repeat the suite until each seeded bug is detected once; exit with 3 if that takes longer.
    #[arg(long, value_name = "DURATION", conflicts_with = "repeat")]
    pub within: Option<String>,
    /// The number of runs per seeded bug.
    #[arg(long, default_value = "1", value_name = "TIMES", value_parser = repeat_count_parser())]
    pub repeat: usize,
    /// The directory for results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
}

/// Arguments of `schism shrink`.
#[derive(Debug, Args)]
pub struct ShrinkArgs {
    /// The directory of a run with a violation.
    #[arg(value_parser = result_path_parser())]
    pub run: PathBuf,
    /// The time limit for the search.
    #[arg(long, default_value = "10m", value_name = "DURATION")]
    pub within: String,
    #[command(flatten)]
    pub custom: CustomCheckerArgs,
    /// How many times to run the minimized plan.
    #[arg(long, default_value = "10", value_name = "TIMES", value_parser = repeat_count_parser())]
    pub repeat: usize,
    /// How many runs execute at once.
    #[arg(long, short)]
    pub jobs: Option<usize>,
    /// A file that lists the hosts, if the run used the ssh backend.
    #[arg(long, value_name = "FILE")]
    pub machines: Option<PathBuf>,
    /// The directory for results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub results: PathBuf,
}

/// Arguments of `schism check`.
#[derive(Debug, Clone, Args)]
pub struct CheckArgs {
    /// A history file, or the directory of a run, a suite run or a Jepsen test.
    #[arg(value_parser = evidence_path_parser())]
    pub path: PathBuf,
    /// The history format; detected by default.
    #[arg(long, value_name = "NAME")]
    pub format: Option<String>,
    /// Whether values are key-value pairs, as with jepsen.independent; detected by default.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    pub independent: Option<bool>,
    /// Rename a function (`lock=acquire`, `stats=ignore`) or say what a field holds (`.value=key`,
    /// `.epoch=token`); repeat it or separate rules with commas. See `schism docs histories`.
    #[arg(long, value_name = "FROM=TO")]
    pub map: Vec<String>,
    /// A checker to run; may be repeated. By default those in the history header, or else those
    /// that fit the operations.
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(completion::checkers))]
    pub checker: Vec<String>,
    /// Check with this shell command, which reads the history and prints a verdict. See `schism
    /// docs custom-checkers`.
    #[arg(long, value_name = "COMMAND")]
    pub command: Option<String>,
    /// Check linearizability against this model program. See `schism docs own-workloads`.
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["command", "model"])]
    pub model_command: Option<String>,
    #[command(flatten)]
    pub custom: CustomCheckerArgs,
    /// The data model for `linearizable`; short for `--param model=NAME`.
    #[arg(long, value_name = "NAME")]
    pub model: Option<String>,
    /// The isolation level to check; short for `--param level=NAME`.
    #[arg(long, value_name = "NAME")]
    pub level: Option<String>,
    /// Set a checker parameter, such as `nil_reads=unknown`; overrides the history header and may
    /// be repeated. The value is JSON or a plain string.
    #[arg(long, value_name = "NAME=VALUE")]
    pub param: Vec<String>,
    /// Print JSON instead of a table.
    #[arg(long)]
    pub json: bool,
    /// The time limit for each checker; by default 60s, a run's `check-time-limit` or a custom checker's `timeout`.
    #[arg(long, value_name = "DURATION")]
    pub time_limit: Option<String>,
    /// The memory limit in MiB for reading the history, and for each built-in checker; by default
    /// 1024, and for the checkers of a run its `check-memory`.
    #[arg(long, value_name = "MIB")]
    pub memory: Option<u64>,
}

/// Arguments of `schism doctor`.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Check the SSH hosts that this file lists instead of this host.
    #[arg(long, value_name = "FILE")]
    pub machines: Option<PathBuf>,
    /// Check the permissions, the pods and the agents' image of this attach file for Kubernetes.
    #[arg(long, value_name = "FILE", conflicts_with = "machines")]
    pub attach: Option<PathBuf>,
    /// Test whether this host's QEMU is deterministic, as `run --exact` needs.
    #[arg(long, conflicts_with_all = ["machines", "attach"])]
    pub exact: bool,
    /// Print JSON instead of tables.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `schism list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// The kind of item to list.
    #[arg(value_enum)]
    pub what: ListWhat,
    /// Show details for this item.
    #[arg(add = ArgValueCandidates::new(completion::list_item_names))]
    pub name: Option<String>,
    /// Print Markdown instead of terminal text.
    #[arg(long)]
    pub markdown: bool,
}

/// Arguments of `schism docs`.
#[derive(Debug, Args)]
pub struct DocsArgs {
    /// The page to print; without one, the pages are listed.
    #[arg(add = ArgValueCandidates::new(completion::topics))]
    pub topic: Option<String>,
    /// Write the generated reference pages to this directory.
    #[arg(long, value_name = "DIR", conflicts_with = "topic")]
    pub write: Option<PathBuf>,
}

/// The files that have a schema.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum SchemaOf {
    /// A suite, or the plan of a run.
    Suite,
    /// The system.toml of a system.
    System,
}

/// The kinds of items that `schism list` prints.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum ListWhat {
    /// Client workloads.
    Workloads,
    /// Faults that the nemesis can inject.
    Faults,
    /// History checkers.
    Checkers,
    /// Built-in system definitions.
    Systems,
    /// Built-in suites.
    Suites,
    /// Exit codes and their meanings.
    ExitCodes,
    /// The functions of a Go program, or of an installed system, that a trigger can name.
    Functions,
}

/// Arguments of `schism bench`.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// The benchmark to run.
    #[command(subcommand)]
    pub what: BenchWhat,
}

/// The benchmarks.
#[derive(Debug, Subcommand)]
pub enum BenchWhat {
    /// Cluster startup and teardown time, added latency, throughput, and time to partition.
    Cluster,
    /// Time from starting `schism run` to the first successful operation on conclave.
    Startup(crate::commands::bench::startup::StartupArgs),
    /// Operations per second, from generator to recorded completion.
    Drive {
        /// Seconds that each measurement takes.
        #[arg(long, default_value_t = 5)]
        seconds: u64,
    },
}

/// Arguments of `schism init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// The directory to create; it gives the system its name. With --from, by default my-SYSTEM.
    #[arg(required_unless_present = "from")]
    pub dir: Option<PathBuf>,
    /// A built-in system to copy, a Compose file to convert, the configuration files of a
    /// deployment or their directory, or the addresses of a running cluster.
    #[arg(long, value_name = "SYSTEM|FILE", num_args = 1.., add = ArgValueCompleter::new(completion::init_sources))]
    pub from: Vec<String>,
    /// The number of servers, if the configuration files do not say.
    #[arg(long, value_name = "N", requires = "from", value_parser = clap::value_parser!(u8).range(1..=25))]
    pub servers: Option<u8>,
    /// The Compose services that become the nodes n1, n2, ..., or with --app the application; detected by default.
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "from")]
    pub service: Vec<String>,
    /// The language of the client scaffold: python (the default), go, java, node or rust. Other
    /// languages can implement the protocol directly.
    #[arg(long, value_name = "LANGUAGE")]
    pub client: Option<String>,
    #[command(flatten)]
    pub program: ProgramArgs,
}

/// Arguments of `schism withheld`.
#[derive(Debug, Args)]
pub struct WithheldArgs {
    /// The number of servers, as it was given to `schism init`.
    #[arg(long, value_name = "N")]
    pub servers: Option<usize>,
    /// The file is a Compose file that was converted.
    #[arg(long)]
    pub compose: bool,
    /// The Compose services, as they were given to `schism init`.
    #[arg(long, value_name = "NAME", requires = "compose")]
    pub service: Vec<String>,
    /// Decrypt the values on standard input, and read no file.
    #[arg(long)]
    pub encrypted: bool,
    /// The files and directories.
    #[arg(required_unless_present = "encrypted")]
    pub files: Vec<PathBuf>,
}

/// Arguments of `schism image`.
#[derive(Debug, Args)]
pub struct ImageArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub what: ImageWhat,
}

/// The subcommands of `schism image`.
#[derive(Debug, Subcommand)]
pub enum ImageWhat {
    /// Build a system's image from Debian packages, without a registry.
    Build {
        /// The directory of a system definition or the name of a built-in system, optionally with
        /// `@VERSION`. The image also gets the other versions that are installed.
        #[arg(add = ArgValueCandidates::new(completion::systems))]
        system: String,
        /// The backend to build for: docker, podman or vm, or kubernetes for the image of the agents.
        #[arg(long, default_value = "docker", value_name = "NAME")]
        backend: String,
        /// The Debian release, such as trixie; it becomes the image's tag. By default this host's,
        /// or stable.
        #[arg(long, value_name = "CODENAME")]
        release: Option<String>,
        /// Consent to including this key or hidden file, which the system's commands name; may be repeated.
        #[arg(long, value_name = "PATH")]
        include: Vec<PathBuf>,
        /// List what the image would contain, and neither install nor build anything.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Arguments of `schism install`.
#[derive(Debug, Args)]
#[command(after_help = "`schism docs install` describes the sources and the cache.")]
pub struct InstallArgs {
    /// A built-in system or the directory of a system definition, optionally with `@VERSION`; or a
    /// suite's `.toml` file, for all versions that it needs.
    #[arg(required = true, value_name = "SYSTEM[@VERSION]", add = ArgValueCandidates::new(completion::systems))]
    pub systems: Vec<String>,
    /// Set a parameter of the named systems, such as `patch=NAME`; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    pub system_param: Vec<String>,
    /// Only for the suite's cells whose id contains this text; may be repeated.
    #[arg(long, value_name = "TEXT")]
    pub cell: Vec<String>,
}

/// Arguments of `schism clean`.
#[derive(Debug, Args)]
pub struct CleanArgs {
    /// The container engine.
    #[arg(long, default_value = "docker")]
    pub engine: String,
}

/// Arguments of `schism client-test`.
#[derive(Debug, Args)]
pub struct ClientTestArgs {
    /// The directory of a system definition, the name of a built-in system, or a client command
    /// (after `--`).
    #[arg(add = ArgValueCandidates::new(completion::systems))]
    pub system: String,
    /// The arguments of a client command.
    #[arg(trailing_var_arg = true)]
    pub arguments: Vec<String>,
    /// The system that a client command talks to; conclave by default. Any other implies
    /// `--protocol-only`.
    #[arg(long = "system", value_name = "NAME")]
    pub command_system: Option<String>,
    /// Test a client command against mock servers only, without starting a node.
    #[arg(long)]
    pub protocol_only: bool,
    /// The backend to run on: local, docker, podman or vm.
    #[arg(long, value_name = "NAME", add = ArgValueCandidates::new(completion::backends))]
    pub backend: Option<String>,
    /// The container or VM image for the nodes.
    #[arg(long, value_name = "NAME")]
    pub image: Option<String>,
    /// How many servers to start; by default the `nodes` of system.toml, or one.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    pub nodes: Option<u8>,
    /// Only these workloads; by default all that the client supports, or lock and register for a
    /// command.
    #[arg(long, value_delimiter = ',', add = ArgValueCandidates::new(completion::workloads))]
    pub workload: Vec<String>,
    /// Set a system parameter; may be repeated. The value is JSON or a plain string.
    #[arg(long = "system-param", value_name = "NAME=VALUE")]
    pub param: Vec<String>,
}

/// Arguments of `schism client`.
#[derive(Debug, Args)]
pub struct ClientArgs {
    /// The system to connect to.
    pub name: String,
}

/// Arguments of `schism holder`.
#[derive(Debug, Args)]
pub struct HolderArgs {
    /// The shell command that starts the system's client.
    #[arg(long)]
    pub client: String,
    /// The shell command that starts the protected resource's client.
    #[arg(long)]
    pub resource: String,
}

/// The parts of the coordination service.
#[derive(Debug, Subcommand)]
pub enum ConclaveCommand {
    /// Run one replica.
    Serve(conclave::ServeArgs),
    /// Run the resource that locks protect.
    Vault(conclave::VaultArgs),
}
