//! Runs a client's shell command as a child process and communicates with it over pipes. Requests
//! may be concurrent; responses are matched to them by id.

use std::collections::VecDeque;
use std::path::Path;
use std::pin::pin;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;
use tokio::sync::{mpsc, oneshot};

use crate::client::{Failure, OpTimeout};
use crate::error::Error;
use crate::lines::Lines;
use crate::protocol::{ClientEvent, ClientHello, Hello, HelloExtensions, Invoke, ServedBy};
use crate::transport::{Message, Transport, TransportError};

const READ_BYTES: usize = 64 << 10;
/// The number of standard error lines to keep, and their maximum length.
const ERROR_LINES: usize = 20;
const ERROR_CHARS: usize = 400;
/// The time to wait for the process to exit after its output closes, and vice versa.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// The destination of a client program's standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Errors {
    /// Inherited from this process.
    Passed,
    /// Captured; the last lines are included in error messages.
    Kept,
}

/// A running client program. Dropping it closes the program's input, which should make it exit.
#[derive(Debug)]
pub struct Child {
    stdin: mpsc::UnboundedSender<Vec<u8>>,
    shared: Arc<SharedState>,
}

/// A program's unsolicited events. The channel closes when the program exits or violates the
/// protocol.
pub type Events = mpsc::UnboundedReceiver<ClientEvent<'static>>;

/// The result of an operation, with the server and group that served it.
type Response = (Result<Value, Failure>, ServedBy);

#[derive(Debug, Default)]
struct SharedState {
    state: Mutex<ConnectionState>,
    errors: Mutex<VecDeque<String>>,
}

#[derive(Debug, Default)]
struct ConnectionState {
    next_id: u64,
    hello_sender: Option<oneshot::Sender<ClientHello>>,
    events: Option<mpsc::UnboundedSender<ClientEvent<'static>>>,
    transport: Transport<oneshot::Sender<Response>>,
    /// The protocol violation or exit that made the program unusable.
    error: Option<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Child {
    /// Runs the shell command `line` in `dir`, as `shell -c line`.
    ///
    /// # Errors
    /// [`Error::Client`] if the shell cannot be started.
    pub fn start(
        shell: &[String],
        line: &str,
        dir: &Path,
        env: &[(String, String)],
        errors: Errors,
    ) -> Result<(Child, Events), Error> {
        #[expect(
            clippy::disallowed_methods,
            reason = "the child exits with this process, which exits with its node"
        )]
        let mut child = Command::new(&shell[0])
            .args(&shell[1..])
            .args(["-c", line])
            .current_dir(dir)
            .envs(env.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(match errors {
                Errors::Passed => Stdio::inherit(),
                Errors::Kept => Stdio::piped(),
            })
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Error::Client(format!("cannot run `{line}`: {error}")))?;
        let shared = Arc::new(SharedState::default());
        let (stdin, mut to_write) = mpsc::unbounded_channel::<Vec<u8>>();
        let (events, event_receiver) = mpsc::unbounded_channel();
        lock(&shared.state).events = Some(events);
        let mut input = child.stdin.take().expect("the stream is piped");
        tokio::spawn(async move {
            while let Some(bytes) = to_write.recv().await {
                if input.write_all(&bytes).await.is_err() {
                    break;
                }
            }
        });
        let stderr_task = child.stderr.take().map(|stderr| {
            let shared = Arc::clone(&shared);
            tokio::spawn(async move {
                for_each_line(stderr, |line| {
                    shared.record_stderr_line(&String::from_utf8_lossy(line))
                })
                .await;
            })
        });
        let output = child.stdout.take().expect("the stream is piped");
        let own = Arc::clone(&shared);
        tokio::spawn(async move {
            let mut reading = pin!(own.read_output(output));
            tokio::select! {
                () = &mut reading => {}
                // A descendant process may keep the pipe open.
                _ = child.wait() => {
                    let _ = OpTimeout::new(EXIT_TIMEOUT).wait(reading).await;
                }
            }
            if let Some(stderr_task) = stderr_task {
                let _ = tokio::time::timeout(EXIT_TIMEOUT, stderr_task).await;
            }
            let ended = tokio::time::timeout(EXIT_TIMEOUT, child.wait()).await;
            own.mark_failed(match ended {
                Ok(Ok(status)) => format!("the client program exited ({status})"),
                _ => "the client program closed its output".to_owned(),
            });
        });
        Ok((Child { stdin, shared }, event_receiver))
    }

    /// Performs the handshake and returns the client's response.
    ///
    /// # Errors
    /// [`Error::Client`] if the program exits, violates the protocol or times out.
    pub async fn greet(&self, hello: &Hello, timeout: Duration) -> Result<ClientHello, Error> {
        let (hello_sender, response) = oneshot::channel();
        let line = {
            let mut state = lock(&self.shared.state);
            state.hello_sender = Some(hello_sender);
            state.transport.hello(hello);
            state.transport.take_output()
        };
        // If the program has exited, the wait below reports it.
        let _ = self.stdin.send(line);
        match tokio::time::timeout(timeout, response).await {
            Ok(Ok(hello)) => Ok(hello),
            Ok(Err(_)) => Err(Error::Client(self.shared.failure_message())),
            Err(_) => Err(Error::Client(format!(
                "{}{}",
                TransportError::HandshakeTimeout(timeout),
                self.shared.stderr_tail()
            ))),
        }
    }

    /// The further keys of the client's handshake.
    pub(crate) fn hello_extensions(&self) -> HelloExtensions {
        lock(&self.shared.state).transport.extensions.clone()
    }

    /// Sends an operation with a fresh id and waits for its result.
    ///
    /// # Errors
    /// The failure that the program reports; indefinite if it exits while the operation is pending.
    pub async fn invoke(&self, invoke: Invoke<'_>) -> Result<Value, Failure> {
        self.request(invoke).await.0
    }

    /// Like [`invoke`](Self::invoke), but also returns the server and consensus group that served
    /// the operation.
    pub(crate) async fn request(&self, invoke: Invoke<'_>) -> Response {
        let (response, response_receiver) = oneshot::channel();
        let line = {
            let mut state = lock(&self.shared.state);
            if let Some(error) = &state.error {
                let failure = Failure::definite(format!("unavailable: {error}"));
                return (Err(failure), ServedBy::default());
            }
            let id = state.next_id;
            state.next_id += 1;
            state.transport.invoke(&Invoke { id, ..invoke }, response);
            state.transport.take_output()
        };
        let _ = self.stdin.send(line);
        let connection_lost = || {
            Failure::indefinite(format!(
                "connection-lost: {}",
                self.shared.failure_message()
            ))
        };
        response_receiver
            .await
            .unwrap_or_else(|_| (Err(connection_lost()), ServedBy::default()))
    }

    /// The exit or protocol violation that made the program unusable, if any.
    pub fn trouble(&self) -> Option<String> {
        lock(&self.shared.state).error.clone()
    }
}

impl SharedState {
    async fn read_output(&self, mut output: impl AsyncRead + Unpin) {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(read @ 1..) = output.read(&mut buffer).await {
            lock(&self.state).transport.receive(&buffer[..read]);
            self.dispatch_messages();
        }
        lock(&self.state).transport.receive_eof();
        self.dispatch_messages();
    }

    /// Passes each decoded message to its receiver, if one is still waiting.
    fn dispatch_messages(&self) {
        let mut state = lock(&self.state);
        while let Some(message) = state.transport.next_served() {
            match message {
                Ok((Message::Response(caller, result), served_by)) => {
                    drop(caller.send((result, served_by)))
                }
                Ok((Message::Hello(hello), _)) => {
                    if let Some(hello_sender) = state.hello_sender.take() {
                        let _ = hello_sender.send(hello);
                    }
                }
                Ok((Message::Event(event), _)) => {
                    if let Some(events) = &state.events {
                        let _ = events.send(event);
                    }
                }
                Err(error) => {
                    drop(state);
                    return self
                        .mark_failed(format!("the client program violated the protocol: {error}"));
                }
            }
        }
    }

    fn record_stderr_line(&self, line: &str) {
        let mut errors = lock(&self.errors);
        if errors.len() == ERROR_LINES {
            errors.pop_front();
        }
        errors.push_back(crate::secrets::excerpt(line, ERROR_CHARS));
    }

    /// Marks the program as unusable and drops all pending requests.
    fn mark_failed(&self, reason: String) {
        let mut state = lock(&self.state);
        state.error.get_or_insert(reason);
        state.hello_sender = None;
        state.transport = Transport::default();
        state.events = None;
    }

    fn failure_message(&self) -> String {
        let error = lock(&self.state).error.clone();
        error.unwrap_or_default() + &self.stderr_tail()
    }

    fn stderr_tail(&self) -> String {
        let errors = lock(&self.errors);
        if errors.is_empty() {
            return String::new();
        }
        let lines: Vec<&str> = errors.iter().map(String::as_str).collect();
        format!("; last lines of its standard error:\n{}", lines.join("\n"))
    }
}

async fn for_each_line(mut stream: impl AsyncRead + Unpin, mut take: impl FnMut(&[u8])) {
    let (mut lines, mut buffer) = (Lines::default(), vec![0; READ_BYTES]);
    while let Ok(read @ 1..) = stream.read(&mut buffer).await {
        lines.take(&buffer[..read], |line| match line {
            Ok(line) => take(line),
            Err(long) => take(long.line.as_bytes()),
        });
    }
    let rest = lines.end();
    if !rest.is_empty() {
        take(&rest);
    }
}
