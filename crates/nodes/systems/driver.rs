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
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use crate::client::{Client, Op, OpTimeout, Program, Setup};
use crate::error::Error;
use crate::outbox::{IN_FLIGHT_MAX, Outbox};
use crate::protocol::{ClientHello, Hello, HelloExtensions, Release, Request, ServedBy};

const READ_BYTES: usize = 64 << 10;

/// The environment variable with a socket descriptor to use instead of standard input and output.
pub const CLIENT_FD: &str = "SCHISM_CLIENT_FD";

/// The result of a client's handshake.
pub struct Handshake {
    /// The client's handshake response.
    pub hello: ClientHello,
    /// The names of the server nodes.
    pub nodes: Vec<String>,
    /// Creates the client for a worker, given its thread number.
    pub client: Box<dyn Fn(u64) -> Box<dyn Client>>,
}

/// A client program that [`run`] can drive.
#[async_trait(?Send)]
pub trait Greet {
    /// Handles the harness's handshake message and prepares for the test.
    ///
    /// # Errors
    /// [`Error::Client`] or [`Error::Unsupported`] if the program cannot run this test.
    async fn greet(&self, hello: Hello, outbox: &Rc<Outbox>) -> Result<Handshake, Error>;
}

#[async_trait(?Send)]
impl Greet for Program {
    async fn greet(&self, hello: Hello, outbox: &Rc<Outbox>) -> Result<Handshake, Error> {
        // conclave compares the session and the token. etcd's client only revokes its lease.
        let checks_owner = self.name == crate::conclave::PROGRAM.name;
        outbox.declare(HelloExtensions {
            release: checks_owner.then_some(Release::ChecksOwner),
            ..HelloExtensions::default()
        });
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

/// Runs a client program until end of input.
///
/// # Errors
/// An error if the handshake fails, the harness violates the protocol, or I/O with it fails.
pub fn run(program: &dyn Greet) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Error::Client(format!("cannot start a runtime: {error}")))?;
    // Do not just drop the runtime: that would wait forever for a blocked read of standard input.
    let result = LocalSet::new().block_on(&runtime, async {
        let (input, output) = open_harness_streams()?;
        serve_client_protocol(program, input, output).await
    });
    runtime.shutdown_background();
    result
}

type Input = Box<dyn AsyncRead + Unpin>;
type Output = Box<dyn AsyncWrite + Unpin>;

/// Opens the streams to the harness: the socket in [`CLIENT_FD`], or standard input and output.
fn open_harness_streams() -> Result<(Input, Output), Error> {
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
        // SAFETY: the descriptor was just checked to be an open socket, the parent hands over its
        // ownership by setting the variable, and this function runs only once.
        let socket = unsafe { OwnedFd::from_raw_fd(number) };
        let socket = std::os::unix::net::UnixStream::from(socket);
        socket.set_nonblocking(true).map_err(unusable)?;
        let (input, output) = UnixStream::from_std(socket).map_err(unusable)?.into_split();
        return Ok((Box::new(input), Box::new(output)));
    }
    let input = duplicate_fd(io::stdin()).map_err(unusable)?;
    let output = duplicate_fd(io::stdout()).map_err(unusable)?;
    // Pipes, the usual case, are polled directly; a terminal or file is read on another thread.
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

fn duplicate_fd(stream: impl AsFd) -> io::Result<OwnedFd> {
    stream.as_fd().try_clone_to_owned()
}

/// Serves requests and writes responses until end of input.
async fn serve_client_protocol(
    program: &dyn Greet,
    input: impl AsyncRead + Unpin,
    output: impl AsyncWrite + Unpin,
) -> Result<(), Error> {
    let outbox = Rc::new(Outbox::default());
    let dispatching = async {
        dispatch_requests(program, input, &outbox).await?;
        outbox.close();
        Ok(())
    };
    tokio::try_join!(dispatching, outbox.write_until_closed(output)).map(|((), ())| ())
}

async fn dispatch_requests(
    program: &dyn Greet,
    input: impl AsyncRead + Unpin,
    outbox: &Rc<Outbox>,
) -> Result<(), Error> {
    let (mut input, mut buffer) = (BufReader::with_capacity(READ_BYTES, input), Vec::new());
    let Some(line) = read_line(&mut input, &mut buffer).await? else {
        return Ok(());
    };
    let Request::Hello(hello) = Request::parse(line).map_err(Error::Protocol)? else {
        let problem = "the first line must be a `hello`";
        return Err(Error::Client(problem.to_owned()));
    };
    let handshake = program.greet(*hello, outbox).await?;
    outbox.enqueue_hello(handshake.hello.clone());
    let mut workers: HashMap<u64, mpsc::UnboundedSender<Op>> = HashMap::new();
    while let Some(line) = read_line(&mut input, &mut buffer).await? {
        let invoke = match Request::parse(line).map_err(Error::Protocol)? {
            Request::Invoke(invoke) => invoke,
            Request::Hello(_) => return Err(Error::Client("unexpected second `hello`".to_owned())),
        };
        outbox.reserve_in_flight_slot().await;
        let (id, thread) = (invoke.id, invoke.thread);
        match Op::new(invoke, &handshake.nodes) {
            Err(failure) => outbox.respond(id, Err(failure), &ServedBy::default()),
            Ok(op) => {
                let worker = match workers.entry(thread) {
                    Entry::Occupied(worker) => worker.into_mut(),
                    Entry::Vacant(entry) => {
                        let client = (handshake.client)(thread);
                        let (ops, receiver) = mpsc::unbounded_channel();
                        tokio::task::spawn_local(run_worker(client, receiver, Rc::clone(outbox)));
                        entry.insert(ops)
                    }
                };
                let sent = worker.send(op);
                sent.expect("a worker lives for as long as its queue");
            }
        }
    }
    // End of input. Pending operations finish soon, because each has a timeout.
    outbox.wait_until_idle().await;
    Ok(())
}

async fn run_worker(
    mut client: Box<dyn Client>,
    mut ops: mpsc::UnboundedReceiver<Op>,
    outbox: Rc<Outbox>,
) {
    while let Some(op) = ops.recv().await {
        let mut op_timeout = OpTimeout::new(op.timeout);
        let result = client.invoke(&op, &mut op_timeout).await;
        outbox.respond(op.id, result, &client.take_served_by());
    }
}

/// Reads the next line without its line feed; `None` at end of input. An unterminated last line is
/// dropped.
async fn read_line<'a>(
    input: &mut (impl AsyncBufRead + Unpin),
    line: &'a mut Vec<u8>,
) -> Result<Option<&'a [u8]>, Error> {
    line.clear();
    let read = input.read_until(b'\n', line).await;
    read.map_err(|error| Error::Client(format!("cannot read a request: {error}")))?;
    Ok(line.strip_suffix(b"\n"))
}
