//! Runs a cell's `command` on its client node: once without faults, repeatedly under them, and
//! once after recovery (`docs/guides/own-tests.md`). All but the first execution are operations.

mod files;
mod junit;
mod probe;
mod script;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use checkers::Execution;
use cluster::{Backend, Cluster, Network, Node, ShellCommand};
use history::{Event, Kind, Process};
use serde_json::json;
use systems::secrets::Secrets;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::files::ExecutionFiles;
use self::junit::TestResults;
pub(super) use self::probe::RecoveryProbe;
use self::script::{OUTPUT, script};
use super::clients::HELLO_WITHIN;
use super::context::RunContext;
use super::deploy;
use super::exits::describe_exit;
use super::journal::{Abort, Journal, abort_in_stage};
use super::observations::cluster_event;
use super::observe::{self, OBSERVER, Observer};
use super::system::RunningSystem;
use crate::definitions::suite::UserCommand;

/// The default time limit of the execution without faults.
const BASELINE_WITHIN_NS: u64 = 600_000_000_000;
/// The shortest time from one start to the next.
const INTERVAL: Duration = Duration::from_millis(100);
/// The files of this many unsuccessful executions are kept, besides the first and the last.
const FAILURES_KEPT: u64 = 3;
/// The most missing tests that are recorded for one execution.
const MISSING_MAX: usize = 200;
const FINAL: &str = "final";

/// Executes the command, and keeps its files.
pub(super) struct CommandRunner {
    node: Node,
    shell: ShellCommand,
    /// The run's directory.
    dir: PathBuf,
    secrets: Secrets,
    network: Network,
    /// The indices of the system's nodes.
    servers: Vec<usize>,
    /// Each artifact pattern, until it has matched.
    unmatched: Vec<Option<String>>,
    baseline: TestResults,
    probe: Option<RecoveryProbe>,
    executions: u64,
    failures: u64,
    was_disk_full: bool,
}

/// The result of one execution.
struct ExecutionResult {
    kind: Kind,
    /// Why it failed or has no result: one line that identifies the failure, and details.
    error: Option<String>,
    tests: TestResults,
}

/// The executions under faults.
pub(super) struct Repetition {
    pub probe: Option<RecoveryProbe>,
    stop: watch::Sender<bool>,
    task: JoinSet<CommandRunner>,
    sink: mpsc::UnboundedSender<Event>,
}

impl CommandRunner {
    /// Runs the command without faults, and fits the derived fault times to its duration. `None`
    /// for a cell without a command.
    pub async fn run_baseline(
        run: &mut RunContext,
        cluster: &Cluster,
        system: &RunningSystem,
        journal: &mut Journal,
    ) -> Result<Option<CommandRunner>, Abort> {
        let Some(command) = run.cell.command.clone() else {
            return Ok(None);
        };
        journal.announce_stage(records::result::BASELINE);

        let mut runner = CommandRunner::new(run, &command, cluster)
            .map_err(abort_in_stage(records::result::BASELINE))?;
        let started = Instant::now();
        let execution = tokio::select! {
            execution = runner.execute(Some("baseline")) => execution,
            () = run.until_cancelled() => return Err(Abort::Interrupted),
        };
        let took_ns = started.elapsed().as_nanos() as u64;
        match execution.error.map(|error| error.replace('\n', "; ")) {
            Some(error) if runner.was_disk_full => return Err(Abort::Failed("record", error)),
            Some(error) => return Err(Abort::Failed(records::result::BASELINE, error)),
            None => runner.baseline = execution.tests,
        }
        runner.probe = tokio::select! {
            probe = find_probe(run, cluster, system) => probe.map_err(abort_in_stage("clients"))?,
            () = run.until_cancelled() => return Err(Abort::Interrupted),
        };
        run.suite_cell = run.suite_cell.with_command_duration(took_ns);
        if let Ok(fitted) = run.suite_cell.with_drawn_plan(run.seed) {
            run.adopt_fault_times(fitted);
        }
        // A test may wait for the end of a fault, and then for the recovery.
        let derived_ns = 5 * took_ns + run.cell.times.time_limit + run.cell.times.settle;
        runner.shell.timeout = Duration::from_nanos(command.timeout_ns().unwrap_or(derived_ns));
        journal.record_success(records::result::BASELINE);
        Ok(Some(runner))
    }

    fn new(run: &RunContext, command: &UserCommand, cluster: &Cluster) -> anyhow::Result<Self> {
        let node = deploy::find_node(cluster, &run.layout.clients[0])?;
        let servers = run.layout.client_hello(&run.cell, cluster).nodes;
        let endpoints = Vec::from_iter(servers.iter().map(|server| server.addr.as_str()));
        let mut env = run.cell.system.secrets().env().to_vec();
        env.push(("SCHISM_ENDPOINTS".to_owned(), endpoints.join(",")));
        for server in &servers {
            env.push((
                format!("SCHISM_{}", server.id.to_uppercase()),
                server.addr.clone(),
            ));
        }
        let timeout_ns = command.timeout_ns().unwrap_or(BASELINE_WITHIN_NS);
        Ok(CommandRunner {
            node: node.clone(),
            shell: ShellCommand {
                script: script(command, &working_dir(run, command, cluster)?)?,
                env,
                timeout: Duration::from_nanos(timeout_ns),
            },
            dir: run.dir.clone(),
            secrets: run.cell.system.secrets().clone(),
            network: cluster.network().clone(),
            servers: run
                .layout
                .system_nodes()
                .filter_map(|it| Some(cluster.node(it)?.index()))
                .collect(),
            unmatched: command.artifacts.iter().cloned().map(Some).collect(),
            baseline: TestResults::default(),
            probe: None,
            was_disk_full: false,
            executions: 0,
            failures: 0,
        })
    }

    /// Repeats the command in the background.
    pub fn repeat(mut self, sink: mpsc::UnboundedSender<Event>) -> Repetition {
        let (stop, stopped) = watch::channel(false);
        let mut task = JoinSet::new();
        let probe = self.probe.take();
        let own_sink = sink.clone();
        if probe.is_none() {
            let what = "only the command shows whether the system recovered: its client has no write to probe with";
            let _ = sink.send(cluster_event(checkers::BLIND_SPOT, what.into()));
        }
        task.spawn(async move {
            while !*stopped.borrow() && !self.was_disk_full {
                let next = Instant::now() + INTERVAL;
                self.execute_as_operation(&own_sink, false).await;
                tokio::time::sleep_until(next).await;
            }
            self
        });
        Repetition {
            probe,
            stop,
            task,
            sink,
        }
    }

    /// Executes the command and records that. Returns whether it succeeded without some of its tests.
    async fn execute_as_operation(
        &mut self,
        sink: &mpsc::UnboundedSender<Event>,
        is_final: bool,
    ) -> bool {
        self.executions += 1;
        let number = json!(self.executions);
        // A process ends with an operation whose outcome is unknown.
        let process = Process::Number(self.failures);
        let event = |kind, value| Event::new(0, process.clone(), kind, checkers::EXECUTE, value);
        // Ignore failure: the recorder is gone only during teardown.
        let _ = sink.send(event(Kind::Invoke, number.clone()));
        let before = self.packets_sent().await;
        let ExecutionResult { kind, error, tests } = self.execute(is_final.then_some(FINAL)).await;
        let mut record = Execution {
            number: self.executions,
            is_final,
            packets: self
                .packets_sent()
                .await
                .zip(before)
                .map(|(now, before)| now - before),
            ..Execution::default()
        };
        let failed = tests
            .failures
            .iter()
            .map(|(id, message)| [&id.class, &id.name, message].map(|it| self.shorten(it)));
        record.failed = failed.collect();
        record.missing = tests.missing_since(&self.baseline);
        record.missing.truncate(MISSING_MAX);
        record.unmatched = self.unmatched.iter().flatten().cloned().collect();
        let counts = tests
            .has_report
            .then(|| json!({"tests": tests.tests, "skipped": tests.skipped}));
        let mut completion = event(
            kind,
            if kind == Kind::Ok {
                json!(counts)
            } else {
                number
            },
        );
        self.failures += u64::from(error.is_some());
        completion.error = error;
        let _ = sink.send(record.to_event());
        let _ = sink.send(completion);
        kind == Kind::Ok && !record.missing.is_empty()
    }

    async fn packets_sent(&self) -> Option<u64> {
        let traffic = self.network.traffic().await.ok()??;
        Some(
            self.servers
                .iter()
                .map(|&to| traffic.at(self.node.index(), to).packets())
                .sum(),
        )
    }

    /// The beginning of a text. It is masked first, because a part of a secret cannot be recognized.
    fn shorten(&self, text: &str) -> String {
        let text = self.secrets.hide(text.to_owned());
        format!("{:.300}", text.lines().next().unwrap_or_default())
    }

    /// Executes the command. With `keep_as`, its files are kept in any case.
    async fn execute(&mut self, keep_as: Option<&str>) -> ExecutionResult {
        let started = Instant::now();
        let output = self.node.run(self.shell.clone()).await;
        let has_timed_out = started.elapsed() >= self.shell.timeout;
        self.was_disk_full |= super::host::is_disk_full(&self.dir);
        for index in output
            .iter()
            .flat_map(|it| it.stdout.lines())
            .flat_map(str::parse::<usize>)
        {
            self.unmatched.get_mut(index).map(Option::take);
        }
        let files = ExecutionFiles::list(&self.node).await;
        let tests = files.tests().await;
        let undecided = |why: &str| (Kind::Info, Some(why.to_owned()));
        let (kind, mut error) = match (output, tests.failures.values().next(), &tests.unreadable) {
            _ if self.was_disk_full => undecided("the results disk is full"),
            (_, Some(message), _) => {
                let [names, message] =
                    [&tests.describe_failures(), message].map(|it| self.shorten(it));
                (Kind::Fail, Some(format!("{names}\n{message}")))
            }
            (Err(_), ..) if has_timed_out => {
                let limit = params::format_ns(self.shell.timeout.as_nanos() as u64);
                undecided(&format!("it did not finish within {limit}"))
            }
            (Err(error), ..) => undecided(&error.to_string()),
            (Ok(output), ..) if !output.succeeded() => {
                let text = self
                    .secrets
                    .hide(files.output().await.unwrap_or(output.stderr));
                let last = text.lines().rfind(|line| !line.trim().is_empty());
                let exit = describe_exit(&output.exit);
                let last = self.shorten(last.unwrap_or("no output"));
                (Kind::Fail, Some(format!("{exit}\n{last}")))
            }
            (.., Some(path)) => undecided(&format!("its report {path} is empty or malformed")),
            // Otherwise the tests of the first execution count as missing.
            _ if tests.has_report && tests.ran.is_empty() && self.baseline.ran.is_empty() => {
                undecided("it ran none of its tests")
            }
            _ => (Kind::Ok, None),
        };
        let is_kept_failure = error.is_some() && self.failures < FAILURES_KEPT;
        let name = keep_as.map(str::to_owned);
        if self.was_disk_full {
            // The history and the result need the space. The full disk is already reported.
            let script = format!("rm -rf {}", script::OUTPUT_DIR);
            let command = deploy::shell_command(&script, &self.secrets, self.shell.timeout);
            let _ = self.node.run(command).await;
        } else if let Some(name) = name.or(is_kept_failure.then(|| self.executions.to_string())) {
            let relative = Path::new(records::result::ARTIFACTS).join(name);
            let stored = files.store(&self.dir.join(&relative)).await;
            if let Some(error) = &mut error {
                *error += &match stored {
                    Ok(()) => format!(" (see {})", relative.join(OUTPUT).display()),
                    Err(why) => format!(" (its files were lost: {why})"),
                };
            }
        }
        ExecutionResult { kind, error, tests }
    }
}

impl Repetition {
    /// Waits for the current execution. On a cluster that `is_ready`, executes the command once more,
    /// and again for up to `settle` while it skips tests.
    pub async fn finish(mut self, run: &RunContext, is_ready: bool, journal: &mut Journal) {
        self.stop.send_replace(true);
        let Some(Ok(mut runner)) = self.task.join_next().await else {
            return journal.record_failure("drive", "the command's task panicked".to_owned());
        };
        let deadline = Instant::now() + Duration::from_nanos(run.cell.times.settle);
        while is_ready
            && !runner.was_disk_full
            && runner.execute_as_operation(&self.sink, true).await
            && Instant::now() < deadline
        {
            tokio::time::sleep(5 * INTERVAL).await;
        }
        if runner.was_disk_full {
            let why = format!(
                "the disk of {} filled up while the command ran",
                run.dir.display()
            );
            journal.record_failure("record", why);
        }
    }
}

/// Starts the system's client beside the first server, where its packets are not the command's.
async fn find_probe(
    run: &RunContext,
    cluster: &Cluster,
    system: &RunningSystem,
) -> anyhow::Result<Option<RecoveryProbe>> {
    let node = deploy::find_node(cluster, &run.layout.servers[0])?;
    let mut spec =
        deploy::shell_service(OBSERVER, &system.client_script, run.cell.system.secrets());
    spec.name = observe::service_name(1);
    let port = deploy::server_template_vars(node).port(0);
    let started = Observer::start(node, spec, vec![system.hello.clone()], port, HELLO_WITHIN).await;
    let client = deploy::explain_client_start(node, OBSERVER, started).await?;
    Ok(RecoveryProbe::find(client, run.layout.servers.clone()).await)
}

/// The command's directory as the client node sees it.
fn working_dir(run: &RunContext, it: &UserCommand, cluster: &Cluster) -> anyhow::Result<PathBuf> {
    if run.cell.cluster.backend == Backend::Local {
        return Ok(it.dir.clone());
    }
    let system = run.cell.system.directory();
    let relative = system.and_then(|system| Some(it.dir.strip_prefix(system).ok()?.to_owned()));
    let relative = relative.context(
        "on this backend, nodes have only the system's directory: put the command's files there \
         (`schism init --from` copies a built-in system), and set its `dir` to that",
    )?;
    let copy = run.dir.join(run.cell.system_dir()).canonicalize();
    Ok(cluster.seen(&copy.unwrap_or_default()).join(relative))
}
