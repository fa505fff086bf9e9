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

use crate::Error;
use crate::client::{Failure, OpTimeout};
use crate::lines::Lines;
use crate::protocol::{ClientEvent, ClientHello, Hello, Invoke, ServedBy};
use crate::transport::{Message, Transport, TransportError};

const READ_BYTES: usize = 64 << 10;
/// How much of its standard error is kept, in lines, and of each in characters.
const ERROR_LINES: usize = 20;
const ERROR_CHARS: usize = 400;
/// How long the end of its output and its exit may be apart.
const END_WITHIN: Duration = Duration::from_millis(500);

/// Where its standard error goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Errors {
    /// Where ours goes.
    Passed,
    /// Its last lines are kept, to be told if it fails.
    Kept,
}

/// A running client program. Dropping it ends its input, and the program if it does not end by
/// that.
#[derive(Debug)]
pub struct Child {
    stdin: mpsc::UnboundedSender<Vec<u8>>,
    shared: Arc<Shared>,
}

/// What a program says unasked. The channel closes when the program ends or breaks the protocol.
pub type Events = mpsc::UnboundedReceiver<ClientEvent<'static>>;

/// The result of an operation, and who served it.
type Response = (Result<Value, Failure>, ServedBy);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    errors: Mutex<VecDeque<String>>,
}

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    greeted: Option<oneshot::Sender<ClientHello>>,
    events: Option<mpsc::UnboundedSender<ClientEvent<'static>>>,
    transport: Transport<oneshot::Sender<Response>>,
    /// What it said that the protocol does not allow, or that it is gone.
    trouble: Option<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Child {
    /// Runs a line of shell in a folder; `shell` takes it after `-c`.
    ///
    /// # Errors
    /// [`Error::Client`] if there is no shell.
    pub fn start(
        shell: &[String],
        line: &str,
        dir: &Path,
        env: &[(String, String)],
        errors: Errors,
    ) -> Result<(Child, Events), Error> {
        #[expect(
            clippy::disallowed_methods,
            reason = "it belongs to this process and ends with it, as this one does with its node"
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
        let shared = Arc::new(Shared::default());
        let (stdin, mut to_write) = mpsc::unbounded_channel::<Vec<u8>>();
        let (events, told) = mpsc::unbounded_channel();
        lock(&shared.state).events = Some(events);
        let mut input = child.stdin.take().expect("it is piped");
        tokio::spawn(async move {
            while let Some(bytes) = to_write.recv().await {
                if input.write_all(&bytes).await.is_err() {
                    break;
                }
            }
        });
        let kept = child.stderr.take().map(|stderr| {
            let shared = Arc::clone(&shared);
            tokio::spawn(async move {
                each_line(stderr, |line| shared.keep(&String::from_utf8_lossy(line))).await;
            })
        });
        let output = child.stdout.take().expect("it is piped");
        let own = Arc::clone(&shared);
        tokio::spawn(async move {
            let mut reading = pin!(own.read(output));
            tokio::select! {
                () = &mut reading => {}
                // A process that it started may keep the pipe open.
                _ = child.wait() => {
                    let _ = OpTimeout::new(END_WITHIN).wait(reading).await;
                }
            }
            if let Some(kept) = kept {
                let _ = tokio::time::timeout(END_WITHIN, kept).await;
            }
            let ended = tokio::time::timeout(END_WITHIN, child.wait()).await;
            own.end(match ended {
                Ok(Ok(status)) => format!("the client program exited ({status})"),
                _ => "the client program closed its output".to_owned(),
            });
        });
        Ok((Child { stdin, shared }, told))
    }

    /// Says hello and waits for the answer.
    ///
    /// # Errors
    /// [`Error::Client`] with what it said instead.
    pub async fn greet(&self, hello: &Hello, within: Duration) -> Result<ClientHello, Error> {
        let (greeted, answer) = oneshot::channel();
        let line = {
            let mut state = lock(&self.shared.state);
            state.greeted = Some(greeted);
            state.transport.hello(hello);
            state.transport.take_output()
        };
        // If it is gone, there will be no answer.
        let _ = self.stdin.send(line);
        match tokio::time::timeout(within, answer).await {
            Ok(Ok(hello)) => Ok(hello),
            Ok(Err(_)) => Err(Error::Client(self.shared.trouble())),
            Err(_) => Err(Error::Client(format!(
                "{}{}",
                TransportError::HandshakeTimeout(within),
                self.shared.last_words()
            ))),
        }
    }

    /// Asks for an operation and waits for its end. The id is chosen here.
    ///
    /// # Errors
    /// What the program says; indefinite if it is gone.
    pub async fn invoke(&self, invoke: Invoke<'_>) -> Result<Value, Failure> {
        self.request(invoke).await.0
    }

    /// Like [`invoke`](Self::invoke), with the server and group that the response names.
    pub(crate) async fn request(&self, invoke: Invoke<'_>) -> Response {
        let (answer, answered) = oneshot::channel();
        let line = {
            let mut state = lock(&self.shared.state);
            if let Some(trouble) = &state.trouble {
                let failure = Failure::definite(format!("unavailable: {trouble}"));
                return (Err(failure), ServedBy::default());
            }
            let id = state.next_id;
            state.next_id += 1;
            state.transport.invoke(&Invoke { id, ..invoke }, answer);
            state.transport.take_output()
        };
        let _ = self.stdin.send(line);
        let gone = || Failure::indefinite(format!("connection-lost: {}", self.shared.trouble()));
        answered
            .await
            .unwrap_or_else(|_| (Err(gone()), ServedBy::default()))
    }

    /// What is wrong with it, if anything is.
    pub fn trouble(&self) -> Option<String> {
        lock(&self.shared.state).trouble.clone()
    }
}

impl Shared {
    async fn read(&self, mut output: impl AsyncRead + Unpin) {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(read @ 1..) = output.read(&mut buffer).await {
            lock(&self.state).transport.receive(&buffer[..read]);
            self.deliver();
        }
        lock(&self.state).transport.receive_end();
        self.deliver();
    }

    /// Passes each decoded message to its receiver, if that still waits.
    fn deliver(&self) {
        let mut state = lock(&self.state);
        while let Some(message) = state.transport.next_served() {
            match message {
                Ok((Message::Response(caller, result), served_by)) => {
                    drop(caller.send((result, served_by)))
                }
                Ok((Message::Hello(hello), _)) => {
                    if let Some(greeted) = state.greeted.take() {
                        let _ = greeted.send(hello);
                    }
                }
                Ok((Message::Event(event), _)) => {
                    if let Some(events) = &state.events {
                        let _ = events.send(event);
                    }
                }
                Err(error) => {
                    drop(state);
                    return self.end(format!("the client program violated the protocol: {error}"));
                }
            }
        }
    }

    fn keep(&self, line: &str) {
        let mut errors = lock(&self.errors);
        if errors.len() == ERROR_LINES {
            errors.pop_front();
        }
        errors.push_back(line.chars().take(ERROR_CHARS).collect());
    }

    /// Nothing can be expected of it any more.
    fn end(&self, why: String) {
        let mut state = lock(&self.state);
        state.trouble.get_or_insert(why);
        state.greeted = None;
        state.transport = Transport::default();
        state.events = None;
    }

    fn trouble(&self) -> String {
        let trouble = lock(&self.state).trouble.clone();
        trouble.unwrap_or_default() + &self.last_words()
    }

    fn last_words(&self) -> String {
        let errors = lock(&self.errors);
        if errors.is_empty() {
            return String::new();
        }
        let lines: Vec<&str> = errors.iter().map(String::as_str).collect();
        format!("; last lines of its standard error:\n{}", lines.join("\n"))
    }
}

async fn each_line(mut stream: impl AsyncRead + Unpin, mut take: impl FnMut(&[u8])) {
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
