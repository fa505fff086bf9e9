//! A sequential request/response session with a client process, for use outside the driver.

use std::borrow::Cow;
use std::time::Duration;

use cluster::{Node, PipeReader, PipeWriter, ServiceSpec};
use history::{Event, Kind};
use serde_json::Value;
use systems::client::Failure;
use systems::protocol::{ClientHello, Hello, Invoke, ProtocolError};
use systems::transport::{Message, Transport, TransportError};
use workloads::Driver;
use workloads::generator::{Invocation, Outcome, Update};

use super::clients::ClientError;

/// How long to wait for a reply beyond the request's own time limit.
pub const RESPONSE_SLACK: Duration = Duration::from_millis(500);

/// The outcome of an operation, as the client reports it.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    /// The operation took effect.
    Ok(Value),
    /// The operation did not take effect, and never will.
    Fail(String),
    /// The outcome is unknown.
    Info(String),
}

/// The error codes of the client protocol that the controller acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorCode {
    Held,
    NotLeader,
    Unauthorized,
    Other,
}

impl ErrorCode {
    /// The code of an error, which details may follow.
    pub fn of(error: &str) -> ErrorCode {
        match error.split([':', ' ']).next() {
            Some("held") => ErrorCode::Held,
            Some("not-leader") => ErrorCode::NotLeader,
            Some("unauthorized") => ErrorCode::Unauthorized,
            _ => ErrorCode::Other,
        }
    }
}

/// Why a request got no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    #[error("no response in {0:?}")]
    Timeout(Duration),
    /// The client closed its output, or its node is gone.
    #[error("the client process exited")]
    Ended,
    /// The client violated the protocol.
    #[error(transparent)]
    Malformed(#[from] ProtocolError),
}

/// An operation for a client to perform.
#[derive(Debug, Clone, PartialEq)]
pub struct Request<'a> {
    /// The client thread that performs it.
    pub thread: u64,
    /// The server to address; `None` lets the client choose.
    pub node: Option<&'a str>,
    pub f: &'a str,
    /// The key, or null.
    pub key: Value,
    pub value: Value,
    /// How long the client may wait for the system.
    pub timeout: Duration,
}

impl<'a> Request<'a> {
    /// A request of thread 0 to one server, without a key or a value.
    pub fn to(node: &'a str, f: &'a str, timeout: Duration) -> Request<'a> {
        Request {
            thread: 0,
            node: Some(node),
            f,
            key: Value::Null,
            value: Value::Null,
            timeout,
        }
    }
}

/// A connection to a client process that has completed the handshake.
pub struct ClientSession {
    pub hello: ClientHello,
    pub stdin: PipeWriter,
    pub stdout: PipeReader,
    /// The protocol state. Requests are tagged with their ids.
    pub transport: Transport<u64>,
    last_id: u64,
}

impl ClientSession {
    /// Starts a client process on a node and performs the handshake.
    pub async fn start(
        node: &Node,
        spec: &ServiceSpec,
        hello: &Hello,
        within: Duration,
    ) -> Result<ClientSession, ClientError> {
        let mut pipe = node.spawn(spec).await?;
        let mut transport = Transport::default();
        transport.hello(hello);
        pipe.stdin.write(transport.take_output()).await?;
        let handshake = async {
            loop {
                transport.receive(&pipe.stdout.read().await.ok_or(ClientError::Ended)?);
                if let Some(Message::Hello(hello)) = transport.next_message().transpose()? {
                    return Ok(ClientSession {
                        hello,
                        stdin: pipe.stdin,
                        stdout: pipe.stdout,
                        transport,
                        last_id: 0,
                    });
                }
            }
        };
        let connected = tokio::time::timeout(within, handshake).await;
        connected.map_err(|_| TransportError::HandshakeTimeout(within))?
    }

    /// Whether the client's `acquire` waits for a lock that is taken.
    pub fn acquire_waits(&self) -> bool {
        self.transport.lock_use().waits
    }

    pub fn supports(&self, function: &str) -> bool {
        self.hello.can.iter().any(|can| can == function)
    }

    /// Sends a request and waits up to `within` for its response.
    ///
    /// # Errors
    /// [`CallError`]. The session is still usable after a timeout; the late response is dropped.
    pub async fn call(
        &mut self,
        request: &Request<'_>,
        within: Duration,
    ) -> Result<Response, CallError> {
        self.last_id += 1;
        let id = self.last_id;
        let invoke = Invoke {
            id,
            process: request.thread,
            thread: request.thread,
            node: request.node.map(Cow::Borrowed),
            f: Cow::Borrowed(request.f),
            key: Cow::Borrowed(&request.key),
            value: Cow::Borrowed(&request.value),
            timeout_ms: u64::try_from(request.timeout.as_millis()).unwrap_or(u64::MAX),
        };
        self.transport.invoke(&invoke, id);
        let line = self.transport.take_output();
        self.stdin.write(line).await.map_err(|_| CallError::Ended)?;
        let response = tokio::time::timeout(within, self.read_response(id)).await;
        response.unwrap_or(Err(CallError::Timeout(within)))
    }

    async fn read_response(&mut self, id: u64) -> Result<Response, CallError> {
        let mut found = None;
        loop {
            while let Some(message) = self.transport.next_message() {
                match message {
                    Ok(Message::Response(of, result)) if of == id => {
                        found = Some(Ok(match result {
                            Ok(value) => Response::Ok(value),
                            Err(Failure::Definite(error)) => Response::Fail(error.into_owned()),
                            Err(Failure::Indefinite(error)) => Response::Info(error.into_owned()),
                        }));
                    }
                    Err(TransportError::Malformed(error)) => found = Some(Err(error.into())),
                    // Other messages cannot be the response to this request.
                    _ => {}
                }
            }
            if let Some(found) = found {
                return found;
            }
            let bytes = self.stdout.read().await.ok_or(CallError::Ended)?;
            self.transport.receive(&bytes);
        }
    }
}

/// Turns the event of an invocation into that of its completion, and tells the generator.
pub fn complete_operation(
    op: &Invocation,
    response: Result<Response, CallError>,
    event: &mut Event,
    driver: &mut Driver,
    time: u64,
) {
    let (outcome, kind, result) = match response {
        Ok(Response::Ok(value)) => (Outcome::Ok, Kind::Ok, Ok(value)),
        Ok(Response::Fail(error)) => (Outcome::Fail, Kind::Fail, Err(error)),
        Ok(Response::Info(error)) => (Outcome::Info, Kind::Info, Err(error)),
        Err(error) => (Outcome::Info, Kind::Info, Err(error.to_string())),
    };
    event.kind = kind;
    match result {
        Ok(value) => event.value = value,
        Err(error) => event.error = Some(error),
    }
    driver.report(&Update {
        time,
        thread: op.thread,
        f: op.f,
        key: &op.key,
        value: &event.value,
        error: event.error.as_deref(),
        outcome,
    });
}
