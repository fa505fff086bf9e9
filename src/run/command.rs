//! Runs a cell's `command` on its client node: once without faults, repeatedly under them, and
//! once after recovery (`docs/own-tests.md`). All but the first execution are operations.

mod junit;

use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::{Backend, Cluster, Node, ShellCommand};
use history::{Event, Kind, Process};
use serde_json::json;
use systems::quote;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::junit::TestCounts;
use super::context::RunContext;
use super::deploy;
use super::exits::describe_exit;
use super::journal::{Abort, Journal, abort_in_stage};
use crate::suite::UserCommand;

/// The directory on the node in which an execution leaves its files.
const OUTPUT_DIR: &str = "command";
const OUTPUT: &str = "output.txt";
/// The default time limit of the execution without faults.
const BASELINE_WITHIN_NS: u64 = 600_000_000_000;
/// The shortest time from one start to the next.
const INTERVAL: Duration = Duration::from_millis(100);
/// The files of this many unsuccessful executions are kept, besides the first and the last.
const FAILURES_KEPT: u64 = 3;
/// Longer files are cut.
const FILE_BYTES_MAX: usize = 64 << 20;

/// Executes the command, and keeps its files.
pub(super) struct CommandRunner {
    node: Node,
    shell: ShellCommand,
    /// The run's directory.
    dir: PathBuf,
    executions: u64,
    failures: u64,
}

/// The result of one execution.
struct Execution {
    kind: Kind,
    /// Why it failed or has no result: one line that identifies the failure, and details.
    error: Option<String>,
    tests: Option<TestCounts>,
}

/// The executions under faults.
pub(super) struct Repetition {
    stop: watch::Sender<bool>,
    task: JoinSet<CommandRunner>,
}

impl CommandRunner {
    /// Runs the command without faults, and fits the derived fault times to its duration. `None`
    /// for a cell without a command.
    pub async fn run_baseline(
        run: &mut RunContext,
        cluster: &Cluster,
        journal: &mut Journal,
    ) -> Result<Option<CommandRunner>, Abort> {
        let Some(command) = run.cell.command.clone() else {
            return Ok(None);
        };
        journal.announce_stage(report::result::BASELINE);
        let failed = abort_in_stage::<String>(report::result::BASELINE);
        let mut runner = CommandRunner::new(run, &command, cluster).map_err(&failed)?;
        let started = Instant::now();
        let execution = tokio::select! {
            execution = runner.execute(Some("baseline")) => execution,
            () = run.until_cancelled() => return Err(Abort::Interrupted),
        };
        if let Some(error) = execution.error {
            return Err(failed(error.replace('\n', "; ")));
        }
        let took_ns = started.elapsed().as_nanos() as u64;
        run.suite_cell = run.suite_cell.with_command_duration(took_ns);
        if let Ok(fitted) = run.suite_cell.with_drawn_plan(run.seed) {
            run.adopt_fault_times(fitted);
        }
        // A test may wait for the end of a fault, and then for the recovery.
        let derived_ns = 5 * took_ns + run.cell.time_limit + run.cell.settle;
        runner.shell.timeout = Duration::from_nanos(command.timeout_ns().unwrap_or(derived_ns));
        journal.record_success(report::result::BASELINE);
        Ok(Some(runner))
    }

    fn new(run: &RunContext, command: &UserCommand, cluster: &Cluster) -> Result<Self, String> {
        let node = deploy::find_node(cluster, &run.layout.clients[0]);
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
            node: node.map_err(|error| error.to_string())?.clone(),
            shell: ShellCommand {
                script: script(command, &working_dir(run, command, cluster)?),
                env,
                timeout: Duration::from_nanos(timeout_ns),
            },
            dir: run.dir.clone(),
            executions: 0,
            failures: 0,
        })
    }

    /// Repeats the command in the background.
    pub fn repeat(mut self, sink: mpsc::UnboundedSender<Event>) -> Repetition {
        let ((stop, stopped), mut task) = (watch::channel(false), JoinSet::new());
        task.spawn(async move {
            while !*stopped.borrow() {
                let next = Instant::now() + INTERVAL;
                self.execute_as_operation(&sink, None).await;
                tokio::time::sleep_until(next).await;
            }
            self
        });
        Repetition { stop, task }
    }

    /// Executes the command and records that. With `keep_as`, its files are kept in any case.
    pub async fn execute_as_operation(
        &mut self,
        sink: &mpsc::UnboundedSender<Event>,
        keep_as: Option<&str>,
    ) {
        self.executions += 1;
        let number = json!(self.executions);
        // A process ends with an operation whose outcome is unknown.
        let process = Process::Number(self.failures);
        let event = |kind, value| Event::new(0, process.clone(), kind, checkers::EXECUTE, value);
        // Ignore failure: the recorder is gone only during teardown.
        let _ = sink.send(event(Kind::Invoke, number.clone()));
        let execution = self.execute(keep_as).await;
        let mut completion = match execution.kind {
            Kind::Ok => event(Kind::Ok, json!(execution.tests)),
            kind => event(kind, number),
        };
        self.failures += u64::from(execution.error.is_some());
        completion.error = execution.error;
        let _ = sink.send(completion);
    }

    async fn execute(&mut self, keep_as: Option<&str>) -> Execution {
        let started = Instant::now();
        let output = self.node.run(self.shell.clone()).await;
        let has_timed_out = started.elapsed() >= self.shell.timeout;
        let mut files = self.fetch_files().await;
        let reports = files.iter().filter(|(path, _)| path.ends_with(".xml"));
        let tests = TestCounts::of(reports.map(|(_, content)| content.as_slice()));
        let failed_test = tests.as_ref().and_then(TestCounts::describe_failures);
        let (kind, mut error) = match (output, failed_test) {
            (_, Some(failures)) => (Kind::Fail, Some(failures)),
            (Err(_), _) if has_timed_out => {
                let limit = params::format_ns(self.shell.timeout.as_nanos() as u64);
                (
                    Kind::Info,
                    Some(format!("it did not finish within {limit}")),
                )
            }
            (Err(error), _) => (Kind::Info, Some(error.to_string())),
            (Ok(output), _) if !output.succeeded() => {
                let text = files.iter().find(|(path, _)| path == OUTPUT);
                let text = text.map_or(output.stderr.into(), |it| String::from_utf8_lossy(&it.1));
                let last = text.lines().rfind(|line| !line.trim().is_empty());
                let (exit, last) = (describe_exit(&output.exit), last.unwrap_or("no output"));
                (Kind::Fail, Some(format!("{exit}\n{last:.300}")))
            }
            _ if tests.as_ref().is_some_and(|it| it.skipped == it.tests) => {
                (Kind::Info, Some("it ran none of its tests".to_owned()))
            }
            _ => (Kind::Ok, None),
        };
        let is_kept_failure = error.is_some() && self.failures < FAILURES_KEPT;
        let name = keep_as.map(str::to_owned);
        if let Some(name) = name.or(is_kept_failure.then(|| self.executions.to_string())) {
            let relative = Path::new(report::result::ARTIFACTS).join(name);
            let stored = store_files(&self.dir.join(&relative), &mut files);
            if let Some(error) = &mut error {
                *error += &match stored {
                    Ok(()) => format!(" (see {})", relative.join(OUTPUT).display()),
                    Err(why) => format!(" (its files were lost: {why})"),
                };
            }
        }
        Execution { kind, error, tests }
    }

    /// The files that the last execution left, by their paths relative to its directory.
    async fn fetch_files(&self) -> Vec<(String, Vec<u8>)> {
        let mut files = Vec::new();
        for path in self.node.find("").await.unwrap_or_default() {
            let Some(name) = path.strip_prefix(&format!("{OUTPUT_DIR}/")) else {
                continue;
            };
            let mut content = Vec::new();
            while content.len() < FILE_BYTES_MAX
                && let Ok(chunk) = self.node.fetch_from(&path, content.len() as u64).await
                && !chunk.is_empty()
            {
                content.extend_from_slice(&chunk);
            }
            files.push((name.to_owned(), content));
        }
        files
    }
}

impl Repetition {
    /// Waits for the current execution, and starts no further one.
    pub async fn finish(mut self) -> Option<CommandRunner> {
        self.stop.send_replace(true);
        self.task.join_next().await?.ok()
    }
}

/// The command's directory as the client node sees it.
fn working_dir(run: &RunContext, it: &UserCommand, cluster: &Cluster) -> Result<PathBuf, String> {
    if run.cell.backend == Backend::Local {
        return Ok(it.dir.clone());
    }
    let system = run.cell.system.directory();
    let relative = system.and_then(|system| Some(it.dir.strip_prefix(system).ok()?.to_owned()));
    let relative = relative.ok_or(
        "on this backend, nodes have only the system's directory: put the command's files there \
         (`schism init --from` copies a built-in system), and set its `dir` to that",
    )?;
    let copy = run.dir.join(run.cell.system_dir()).canonicalize();
    Ok(cluster.seen(&copy.unwrap_or_default()).join(relative))
}

/// The script of one execution. It copies the artifacts that the execution wrote.
fn script(command: &UserCommand, dir: &Path) -> String {
    let (dir, run) = (quote(&dir.to_string_lossy()), quote(&command.run));
    let patterns = Vec::from_iter(command.artifacts.iter().map(|it| quote(it))).join(" ");
    format!(
        r#"out="$PWD/{OUTPUT_DIR}" started="$PWD/command.started"
rm -rf "$out"; mkdir "$out"; : >"$started"
export SCHISM_ARTIFACTS="$out" PYTEST_ADDOPTS='--junitxml=$SCHISM_ARTIFACTS/junit.xml'
cd {dir}
status=0
/bin/sh -c {run} </dev/null >"$out/{OUTPUT}" 2>&1 || status=$?
IFS=
for pattern in {patterns}; do
    for path in ./$pattern; do
        [ ! -e "$path" ] || find "$path" -type f -exec sh -c \
            '[ "$1" -ot "$3" ] || {{ mkdir -p "$2/${{1%/*}}" && cp "$1" "$2/$1"; }}' \
            sh {{}} "$out/files" "$started" \; || true
    done
done
exit $status"#
    )
}

fn store_files(dir: &Path, files: &mut Vec<(String, Vec<u8>)>) -> std::io::Result<()> {
    for (name, content) in files.drain(..) {
        let path = dir.join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(dir))?;
        std::fs::write(path, content)?;
    }
    Ok(())
}
