//! A sequential request/response session with a client process, for use outside the driver.

use std::borrow::Cow;
use std::time::Duration;

use serde_json::Value;
use systems::client::Failure;
use systems::protocol::{ClientHello, Invoke, ProtocolError};
use systems::transport::{Message, TransportError};

use super::clients::ClientConnection;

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

pub struct ClientSession {
    connection: ClientConnection,
    last_id: u64,
}

impl ClientSession {
    /// Wraps a connection that has completed the handshake.
    pub fn new(connection: ClientConnection) -> ClientSession {
        ClientSession {
            connection,
            last_id: 0,
        }
    }

    pub fn into_connection(self) -> ClientConnection {
        self.connection
    }

    pub fn hello(&self) -> &ClientHello {
        &self.connection.hello
    }

    /// Whether the client's `acquire` waits for a lock that is taken.
    pub fn acquire_waits(&self) -> bool {
        self.connection.transport.lock_use().waits
    }

    pub fn supports(&self, function: &str) -> bool {
        self.connection.hello.can.iter().any(|can| can == function)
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
        self.connection.transport.invoke(&invoke, id);
        let line = self.connection.transport.take_output();
        self.connection
            .stdin
            .write(line)
            .await
            .map_err(|_| CallError::Ended)?;
        let response = tokio::time::timeout(within, self.read_response(id)).await;
        response.unwrap_or(Err(CallError::Timeout(within)))
    }

    async fn read_response(&mut self, id: u64) -> Result<Response, CallError> {
        let mut found = None;
        let ClientConnection {
            transport, stdout, ..
        } = &mut self.connection;
        loop {
            while let Some(message) = transport.next_message() {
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
            transport.receive(&stdout.read().await.ok_or(CallError::Ended)?);
        }
    }
}
