//! Generator programs: commands on the controller that choose each thread's next operation
//! (`docs/guides/own-workloads.md`).
//!
//! A thread's next operation is asked for as soon as its previous one completes, and answers come
//! in the order of the requests. So the driver never waits for the program, and a missing answer
//! shows that it hangs.

mod keys;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use workloads::Setup;
use workloads::generator::{Context, Generator, Invocation, Next, Outcome, RECONFIGURE, Update};
use workloads::random::Seed;

use self::keys::UsedKeys;
use crate::definitions::suite::CellWorkload;
use crate::run::clients::HELLO_WITHIN;
use support::check::process::{LINE_BYTES_MAX, Program, quote};
use support::error::error_text;

/// How long a running program may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// The functions of a register. A `write` would erase the evidence that a fault lost the key's value.
const READ: &str = "read";
const WRITE: &str = "write";

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `f` or `wait_ms`, or null"
)]
struct Answer {
    f: Option<String>,
    #[serde(default)]
    key: Value,
    #[serde(default)]
    value: Value,
    node: Option<String>,
    wait_ms: Option<u64>,
}

#[derive(Debug)]
enum Thread {
    /// Waiting for the program or for a client.
    Busy,
    Ready(Invocation),
    /// This write waits for a read of its key, which the program does not see.
    ReadingBefore(Invocation),
    ReadyAfterRead(Invocation),
    /// Asked to wait for this many nanoseconds.
    Waiting(u64),
    WaitingUntil(u64),
    Done,
}

#[derive(Debug)]
struct State {
    threads: Vec<Thread>,
    /// The thread and the text of each unanswered request.
    asked: VecDeque<(usize, String)>,
    keys: UsedKeys,
}

/// The generator that a program drives. Clones share the program.
#[derive(Debug, Clone)]
struct ProgramOps {
    state: Arc<Mutex<State>>,
    requests: mpsc::UnboundedSender<String>,
    /// The thread of the last proposal, and whether that is a read before its write.
    proposed: (usize, bool),
    /// The argument of the final `read`, if the workload has one and checks it.
    read_back: Option<Value>,
}

/// A running generator program. Dropping it kills the program.
pub struct GeneratorProgram {
    ops: ProgramOps,
    rate: (u64, Seed),
    failure: watch::Receiver<Option<String>>,
    _tasks: JoinSet<()>,
}

/// Reads and validates a program's answers.
struct AnswerReader {
    ops: ProgramOps,
    output: BufReader<ChildStdout>,
    functions: Vec<&'static str>,
    servers: Vec<String>,
    has_fixed_route: bool,
}

impl GeneratorProgram {
    /// Starts a program in `dir`, and waits for its first answer for every thread. `wake` is
    /// notified of each later answer.
    pub async fn start(
        command: &str,
        dir: &Path,
        workload: &CellWorkload,
        setup: &Setup,
        wake: Arc<Notify>,
    ) -> anyhow::Result<GeneratorProgram> {
        let name = workload.name();
        let params = &workload.params;
        let failed = move |why: String| format!("the generator of `{name}` {why}");
        let started = Program::start(command, dir);
        let (program, input, output) =
            started.map_err(|it| anyhow!(failed(format!("cannot start: {it}"))))?;
        let (requests, queued) = mpsc::unbounded_channel();
        let state = State {
            threads: (0..setup.threads).map(|_| Thread::Busy).collect(),
            asked: VecDeque::new(),
            keys: UsedKeys::default(),
        };
        let ops = ProgramOps {
            state: Arc::new(Mutex::new(state)),
            requests,
            proposed: (0, false),
            read_back: final_read_argument(workload, setup),
        };
        let seed = Seed::new(setup.seed).named(name);
        ops.send(&json!({
            "x": "hello", "protocol": 1, "workload": name, "threads": setup.threads,
            // Every language has an integer of 32 bits.
            "nodes": setup.servers, "seed": seed.number() as u32, "params": params,
        }));
        (0..setup.threads).for_each(|thread| ops.ask(&mut ops.state(), thread, 0, &Value::Null));
        let functions = workload.workload.functions(params).into_iter();
        let mut reader = AnswerReader {
            ops: ops.clone(),
            output: BufReader::new(output),
            functions: functions.map(|(f, _)| f).collect(),
            servers: setup.servers.clone(),
            has_fixed_route: params.text("route") == "fixed",
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(write_requests(input, queued));
        for _ in 0..setup.threads {
            if let Err(why) = reader.read_answer(HELLO_WITHIN).await {
                return Err(anyhow!(failed(explain(why, program).await)));
            }
        }
        let (report, failure) = watch::channel(None);
        tasks.spawn(async move {
            let why = loop {
                match reader.read_answer(ANSWER_WITHIN).await {
                    Ok(()) => wake.notify_one(),
                    Err(why) => break why,
                }
            };
            report.send_replace(Some(failed(explain(why, program).await)));
        });
        Ok(GeneratorProgram {
            ops,
            rate: (params.int("rate"), seed),
            failure,
            _tasks: tasks,
        })
    }

    pub fn generator(&self) -> Box<dyn Generator> {
        self.ops.clone().rate(self.rate.0, self.rate.1).boxed()
    }

    /// Waits until the program has crashed, hung or printed nonsense, and describes that.
    pub async fn wait_for_failure(&self) -> String {
        let mut failure = self.failure.clone();
        let why = failure
            .wait_for(Option::is_some)
            .await
            .map(|why| why.clone());
        why.ok().flatten().unwrap_or_default()
    }

    /// Whether the program owes no answer and has not failed.
    pub fn is_idle(&self) -> bool {
        self.ops.state().asked.is_empty() && self.failure.borrow().is_none()
    }

    /// Makes the generator read a key before it first overwrites it after a nemesis event.
    pub fn follow_faults(&self, fault_events: Arc<AtomicU64>) {
        self.ops.state().keys.fault_events = fault_events;
    }

    /// Every key that the program has used.
    pub fn used_keys(&self) -> Vec<Value> {
        self.ops.state().keys.in_order()
    }
}

fn final_read_argument(one: &CellWorkload, setup: &Setup) -> Option<Value> {
    let mut reads = one.workload.final_reads_of(&[Value::Null], setup)?;
    let context = Context::new(1);
    while let Next::Op { op, .. } = reads.next(&context) {
        if op.f == READ {
            return one.declaration().operations.reads_back.then_some(op.value);
        }
        reads.accept();
    }
    None
}

/// Why a program gave no usable answer. Requests and lines are quoted.
#[derive(Debug, thiserror::Error)]
enum AnswerError {
    /// The program has closed its output.
    #[error("exited")]
    Exited,
    #[error("did not answer {request} in {within:?}")]
    TimedOut { request: String, within: Duration },
    #[error("printed {line} unasked")]
    Unasked { line: String },
    #[error("printed {line}")]
    Malformed { line: String, source: anyhow::Error },
}

/// The reason for a failure, with the exit status of a program that has exited.
async fn explain(error: AnswerError, program: Program) -> String {
    match error {
        AnswerError::Exited => format!("{error}: {}", program.describe_exit().await),
        _ => error_text(error),
    }
}

async fn write_requests(mut input: ChildStdin, mut queued: mpsc::UnboundedReceiver<String>) {
    let mut lines = Vec::new();
    while queued.recv_many(&mut lines, 1024).await > 0 {
        // The reader reports a program that has exited.
        if input.write_all(lines.concat().as_bytes()).await.is_err() {
            return;
        }
        lines.clear();
    }
}

impl AnswerReader {
    /// Reads one answer.
    async fn read_answer(&mut self, within: Duration) -> Result<(), AnswerError> {
        let mut line = Vec::new();
        loop {
            let oldest = self.ops.state().asked.front().map(|(_, text)| text.clone());
            let mut output = (&mut self.output).take((LINE_BYTES_MAX - line.len()) as u64);
            let read = tokio::time::timeout(within, output.read_until(b'\n', &mut line));
            match (read.await, oldest) {
                (Ok(_), _) if line.is_empty() => return Err(AnswerError::Exited),
                (Ok(_), _) => break,
                (Err(_), Some(request)) => {
                    let request = quote(&request);
                    return Err(AnswerError::TimedOut { request, within });
                }
                (Err(_), None) => {}
            }
        }
        let printed = || quote(&String::from_utf8_lossy(&line));
        let mut state = self.ops.state();
        let asked = state.asked.pop_front();
        let (thread, _) = asked.ok_or_else(|| AnswerError::Unasked { line: printed() })?;
        let parsed = self.parse_answer(&line, thread);
        state.threads[thread] = parsed.map_err(|source| AnswerError::Malformed {
            line: printed(),
            source,
        })?;
        Ok(())
    }

    fn parse_answer(&self, line: &[u8], thread: usize) -> anyhow::Result<Thread> {
        // Serde alone would also accept the fields as an array.
        if line.trim_ascii_start().starts_with(b"[") {
            bail!("expected an object with `f` or `wait_ms`, or null");
        }
        let answer = serde_json::from_slice::<Option<Answer>>(line);
        let Some(answer) = answer? else {
            return Ok(Thread::Done);
        };
        let f = match (answer.f, answer.wait_ms) {
            (Some(f), None) => f,
            (None, Some(ms)) => return Ok(Thread::Waiting(ms.max(1).saturating_mul(1_000_000))),
            _ => bail!("expected either `f` or `wait_ms`"),
        };
        let declared = self.functions.iter().copied().find(|name| *name == f);
        let unknown = || params::Error::unknown("function", &f, self.functions.clone());
        let f = declared.ok_or_else(unknown)?;
        if !(answer.key.is_null() || answer.key.is_string() || answer.key.is_i64()) {
            bail!("`key` must be a string or an integer");
        }
        let unknown_node = || format!("`node` must be one of {}", self.servers.join(", "));
        let server = match &answer.node {
            Some(node) => {
                let position = self.servers.iter().position(|it| it == node);
                Some(position.with_context(unknown_node)?)
            }
            None => (self.has_fixed_route).then(|| thread % self.servers.len()),
        };
        Ok(Thread::Ready(Invocation {
            thread,
            f,
            key: answer.key,
            value: answer.value,
            server,
        }))
    }
}

impl ProgramOps {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(&self, message: &Value) -> String {
        let line = format!("{message}\n");
        // Ignore failure: the reader reports a program that has exited.
        let _ = self.requests.send(line.clone());
        line
    }

    fn ask(&self, state: &mut State, thread: usize, time: u64, last: &Value) {
        let ms = time / 1_000_000;
        let request = json!({"x": "next", "thread": thread, "time_ms": ms, "last": last});
        state.threads[thread] = Thread::Busy;
        state.asked.push_back((thread, self.send(&request)));
    }
}

impl Generator for ProgramOps {
    fn next(&mut self, context: &Context) -> Next {
        let shared = self.state.clone();
        let mut state = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let count = state.threads.len();
        let mut until = u64::MAX;
        for thread in (1..=count).map(|offset| (context.last + offset) % count) {
            if let Thread::Waiting(ns) = state.threads[thread] {
                state.threads[thread] = Thread::WaitingUntil(context.time.saturating_add(ns));
            }
            match &state.threads[thread] {
                Thread::WaitingUntil(end) if *end > context.time => until = until.min(*end),
                Thread::WaitingUntil(_) => self.ask(&mut state, thread, context.time, &Value::Null),
                Thread::Ready(op) | Thread::ReadyAfterRead(op) if context.free.contains(thread) => {
                    let is_unread = matches!(state.threads[thread], Thread::Ready(_))
                        && op.f == WRITE
                        && state.keys.is_at_risk(&op.key);
                    let at = context.time;
                    let mut op = op.clone();
                    let read = self.read_back.as_ref().filter(|_| is_unread);
                    self.proposed = (thread, read.is_some());
                    if let Some(argument) = read {
                        op.f = READ;
                        op.value = argument.clone();
                    }
                    return Next::Op { at, op };
                }
                _ => {}
            }
        }
        if state.threads.iter().all(|it| matches!(it, Thread::Done)) {
            Next::Done
        } else {
            Next::Pending { until }
        }
    }

    fn accept(&mut self) {
        let mut state = self.state();
        let (thread, is_read) = self.proposed;
        if let Thread::Ready(op) = std::mem::replace(&mut state.threads[thread], Thread::Busy) {
            state.keys.record_use(&op.key, false);
            if is_read {
                state.threads[thread] = Thread::ReadingBefore(op);
            }
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        let kind = match update.outcome {
            Outcome::Ok => "ok",
            Outcome::Fail => "fail",
            Outcome::Info => "info",
            Outcome::Unasked if update.f == RECONFIGURE && update.thread == 0 => {
                self.send(&json!({"x": "params", "params": update.value}));
                return;
            }
            Outcome::Invoked | Outcome::Unasked => return,
        };
        let mut state = self.state();
        state
            .keys
            .record_use(update.key, update.outcome == Outcome::Ok);
        if let Thread::ReadingBefore(write) = &state.threads[update.thread] {
            state.threads[update.thread] = Thread::ReadyAfterRead(write.clone());
            return;
        }
        let last = json!({
            "type": kind, "f": update.f, "key": update.key, "value": update.value,
            "error": update.error,
        });
        self.ask(&mut state, update.thread, update.time, &last);
    }
}
