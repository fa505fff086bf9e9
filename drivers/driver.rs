//! The main loop of a client process: reads requests, runs operations concurrently and writes
//! responses.
//!
//! Each thread named in an invocation gets a worker: a task with its own [`Client`]. All workers
//! share one OS thread, so the process pauses as a unit and needs no locks. Responses collect in
//! one buffer that is written as the harness reads.
//!
//! The loop succeeds at end of input and fails on a malformed line: that indicates a harness bug,
//! and guessing would corrupt the history.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::os::fd::{AsFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::FileTypeExt;
use std::rc::Rc;

use async_trait::async_trait;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use crate::Error;
use crate::client::{Client, Op, OpTimeout, Program, Setup};
use crate::outbox::{IN_FLIGHT_MAX, Outbox};
use crate::protocol::{ClientHello, Hello, Reply, Request, ServedBy};

/// How much is read at a time, in bytes.
const READ_BYTES: usize = 64 << 10;

/// The variable that names the descriptor to talk on instead of standard input and output.
pub const CLIENT_FD: &str = "SCHISM_CLIENT_FD";

/// The result of a client's handshake.
pub struct Handshake {
    /// Its answer.
    pub hello: ClientHello,
    /// The server nodes, as operations name them.
    pub nodes: Vec<String>,
    /// Makes the client of a worker.
    pub client: Box<dyn Fn(u64) -> Box<dyn Client>>,
}

/// The former name of [`Handshake`].
#[deprecated(note = "use `Handshake`")]
pub type Greeted = Handshake;

/// A program that does the operations of a test.
#[async_trait(?Send)]
pub trait Greet {
    /// Readies itself for a test.
    ///
    /// # Errors
    /// [`Error::Client`] or [`Error::Unsupported`] if it cannot take part.
    async fn greet(&self, hello: Hello, outbox: &Rc<Outbox>) -> Result<Handshake, Error>;
}

#[async_trait(?Send)]
impl Greet for Program {
    async fn greet(&self, hello: Hello, _: &Rc<Outbox>) -> Result<Handshake, Error> {
        let setup = Rc::new(Setup::new(hello)?);
        let make = self.client;
        Ok(Handshake {
            hello: ClientHello {
                client: format!("schism-{} {}", self.name, env!("CARGO_PKG_VERSION")),
                can: self.can.iter().map(|&f| f.to_owned()).collect(),
                max_in_flight: IN_FLIGHT_MAX,
                renews: None,
            },
            nodes: setup.names(),
            client: Box::new(move |thread| make(&setup, thread)),
        })
    }
}

/// Is a client program until its input ends.
///
/// # Errors
/// [`Error::Client`] if the harness says what the protocol does not allow, or cannot be read or
/// written.
pub fn run(program: &dyn Greet) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Error::Client(format!("cannot start a runtime: {error}")))?;
    // Not `block_on` and then drop: a blocked read of standard input would never end.
    let ended = LocalSet::new().block_on(&runtime, async {
        let (input, output) = channels()?;
        serve(program, input, output).await
    });
    runtime.shutdown_background();
    ended
}

type Input = Box<dyn AsyncRead + Unpin>;
type Output = Box<dyn AsyncWrite + Unpin>;

/// Where lines come from and go to.
fn channels() -> Result<(Input, Output), Error> {
    let unusable =
        |error: io::Error| Error::Client(format!("cannot communicate with the harness: {error}"));
    if let Some(fd) = std::env::var_os(CLIENT_FD) {
        let number = fd.to_str().and_then(|fd| fd.parse::<RawFd>().ok());
        let number = number
            .filter(|&fd| fd > 2 && is_socket(fd))
            .ok_or_else(|| {
                let problem =
                    format!("{CLIENT_FD}: expected a socket descriptor above 2, found {fd:?}");
                Error::Client(problem)
            })?;
        // SAFETY: the descriptor is open, as was just seen, and by the variable whoever started
        // this program promised it to us; this function runs once.
        let socket = unsafe { OwnedFd::from_raw_fd(number) };
        let socket = std::os::unix::net::UnixStream::from(socket);
        socket.set_nonblocking(true).map_err(unusable)?;
        let (input, output) = UnixStream::from_std(socket).map_err(unusable)?.into_split();
        return Ok((Box::new(input), Box::new(output)));
    }
    let input = owned(io::stdin()).map_err(unusable)?;
    let output = owned(io::stdout()).map_err(unusable)?;
    // Pipes, the usual case, are waited for directly; a terminal or a file is read by a thread.
    let input: Input = match pipe::Receiver::from_owned_fd(input) {
        Ok(pipe) => Box::new(pipe),
        Err(_) => Box::new(tokio::io::stdin()),
    };
    let output: Output = match pipe::Sender::from_owned_fd(output) {
        Ok(pipe) => Box::new(pipe),
        Err(_) => Box::new(tokio::io::stdout()),
    };
    Ok((input, output))
}

fn is_socket(fd: RawFd) -> bool {
    let metadata = std::fs::metadata(format!("/proc/self/fd/{fd}"));
    metadata.is_ok_and(|metadata| metadata.file_type().is_socket())
}

fn owned(stream: impl AsFd) -> io::Result<OwnedFd> {
    stream.as_fd().try_clone_to_owned()
}

/// Talks until the input ends.
async fn serve(
    program: &dyn Greet,
    input: impl AsyncRead + Unpin,
    output: impl AsyncWrite + Unpin,
) -> Result<(), Error> {
    let outbox = Rc::new(Outbox::default());
    let listening = async {
        listen(program, Lines::new(input), &outbox).await?;
        outbox.close();
        Ok(())
    };
    tokio::try_join!(listening, outbox.drain(output)).map(|((), ())| ())
}

async fn listen<R: AsyncRead + Unpin>(
    program: &dyn Greet,
    mut lines: Lines<R>,
    outbox: &Rc<Outbox>,
) -> Result<(), Error> {
    let Some(line) = lines.next().await? else {
        return Ok(());
    };
    let Request::Hello(hello) = Request::parse(line).map_err(Error::Protocol)? else {
        let problem = "the first line must be a `hello`";
        return Err(Error::Client(problem.to_owned()));
    };
    let greeted = program.greet(*hello, outbox).await?;
    outbox.push(&Reply::Hello(greeted.hello.clone()));
    let mut workers: HashMap<u64, mpsc::UnboundedSender<Op>> = HashMap::new();
    while let Some(line) = lines.next().await? {
        let invoke = match Request::parse(line).map_err(Error::Protocol)? {
            Request::Invoke(invoke) => invoke,
            Request::Hello(_) => return Err(Error::Client("unexpected second `hello`".to_owned())),
        };
        outbox.admit().await;
        let (id, thread) = (invoke.id, invoke.thread);
        match Op::new(invoke, &greeted.nodes) {
            Err(failure) => outbox.answer(id, Err(failure), &ServedBy::default()),
            Ok(op) => {
                let worker = match workers.entry(thread) {
                    Entry::Occupied(worker) => worker.into_mut(),
                    Entry::Vacant(place) => {
                        let client = (greeted.client)(thread);
                        let (ops, taken) = mpsc::unbounded_channel();
                        tokio::task::spawn_local(work(client, taken, Rc::clone(outbox)));
                        place.insert(ops)
                    }
                };
                let sent = worker.send(op);
                sent.expect("a worker lives for as long as its queue");
            }
        }
    }
    // Nobody will ask any more. What is open ends soon: every operation has a timeout.
    outbox.settle().await;
    Ok(())
}

/// Does the operations of one worker, one after another.
async fn work(
    mut client: Box<dyn Client>,
    mut ops: mpsc::UnboundedReceiver<Op>,
    outbox: Rc<Outbox>,
) {
    while let Some(op) = ops.recv().await {
        let mut op_timeout = OpTimeout::new(op.timeout);
        let result = client.invoke(&op, &mut op_timeout).await;
        outbox.answer(op.id, result, &client.take_served_by());
    }
}

/// Cuts a stream into lines without copying them.
struct Lines<R> {
    input: R,
    buffer: Vec<u8>,
    /// Where the next line begins.
    start: usize,
    /// Up to where no end of line is, at least `start`.
    searched: usize,
    /// How much of the buffer is filled.
    end: usize,
}

impl<R: AsyncRead + Unpin> Lines<R> {
    fn new(input: R) -> Lines<R> {
        Lines {
            input,
            buffer: vec![0; READ_BYTES],
            start: 0,
            searched: 0,
            end: 0,
        }
    }

    /// The next line without its end; `None` at the end of input. What follows the last end of line
    /// is a torn line and dropped.
    async fn next(&mut self) -> Result<Option<&[u8]>, Error> {
        loop {
            let unsearched = &self.buffer[self.searched..self.end];
            if let Some(length) = memchr::memchr(b'\n', unsearched) {
                let line = self.start..self.searched + length;
                self.start = line.end + 1;
                self.searched = self.start;
                return Ok(Some(&self.buffer[line]));
            }
            self.searched = self.end;
            self.buffer.copy_within(self.start..self.end, 0);
            (self.end, self.searched) = (self.end - self.start, self.searched - self.start);
            self.start = 0;
            if self.end == self.buffer.len() {
                self.buffer.resize(2 * self.end, 0);
            }
            let read = self.input.read(&mut self.buffer[self.end..]).await;
            match read.map_err(|error| Error::Client(format!("cannot read a request: {error}")))? {
                0 => return Ok(None),
                n => self.end += n,
            }
        }
    }
}
