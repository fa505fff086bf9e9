//! The harness's end of a client connection: handshake, line framing and reply matching.
//!
//! It does no I/O. The caller moves bytes between a [`Transport`] and the client, which is a child
//! process ([`crate::child`]) or a process on a node.

use std::collections::VecDeque;
use std::time::Duration;

use rustc_hash::FxHashMap;
use serde_json::Value;

use crate::client::Failure;
use crate::lines::Lines;
use crate::protocol::{
    ClientEvent, ClientHello, Hello, HelloExtensions, Invoke, LockUse, ProtocolError, Release,
    Reply, ServedBy,
};

/// How a client violated the protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// A line is too long or cannot be parsed.
    #[error(transparent)]
    Malformed(#[from] ProtocolError),
    /// The client did not respond to the handshake in time.
    #[error("the client handshake timed out after {0:?}")]
    HandshakeTimeout(Duration),
    /// The client's first message is not a handshake response.
    #[error("expected a hello from the client, found {0}")]
    NoHello(String),
    /// The client repeated the handshake.
    #[error("a second hello")]
    SecondHello,
    /// The client responded twice, or to a request that was never sent.
    #[error("a response to id {0}, which is not pending")]
    NotPending(u64),
}

/// A valid message from a client.
#[derive(Debug, PartialEq)]
pub enum Message<T> {
    /// The handshake is complete. This is always the first message.
    Hello(ClientHello),
    /// The tag of a request, and its result.
    Response(T, Result<Value, Failure>),
    /// An unsolicited event.
    Event(ClientEvent<'static>),
}

/// The protocol state of one connection. Each request has a tag, which returns with its response.
#[derive(Debug)]
pub struct Transport<T> {
    output: Vec<u8>,
    lines: Lines,
    has_hello: bool,
    pub(crate) extensions: HelloExtensions,
    pending: FxHashMap<u64, T>,
    received: VecDeque<Result<(Message<T>, ServedBy), TransportError>>,
}

impl<T> Default for Transport<T> {
    fn default() -> Self {
        Transport {
            output: Vec::new(),
            lines: Lines::default(),
            has_hello: false,
            extensions: HelloExtensions::default(),
            pending: FxHashMap::default(),
            received: VecDeque::new(),
        }
    }
}

impl<T> Transport<T> {
    /// Queues the handshake.
    pub fn hello(&mut self, hello: &Hello) {
        hello.write(&mut self.output);
    }

    /// The `release` key of the client's handshake.
    pub fn release(&self) -> Option<Release> {
        self.extensions.release
    }

    /// The `acquire`, `loss` and `variants` keys of the client's handshake.
    pub fn lock_use(&self) -> &LockUse {
        &self.extensions.lock_use
    }

    /// Queues a request, whose id must be unique.
    pub fn invoke(&mut self, invoke: &Invoke<'_>, tag: T) {
        invoke.write(&mut self.output);
        self.pending.insert(invoke.id, tag);
    }

    /// Takes the bytes to send. Does not allocate if there are none.
    pub fn take_output(&mut self) -> Vec<u8> {
        self.output.drain(..).as_slice().to_vec()
    }

    /// Decodes the next bytes of the client's output.
    pub fn receive(&mut self, bytes: &[u8]) {
        let mut lines = std::mem::take(&mut self.lines);
        lines.take(bytes, |line| {
            let message = self.decode(line);
            self.received.push_back(message);
        });
        self.lines = lines;
    }

    /// Decodes a last line that has no line feed.
    pub(crate) fn receive_eof(&mut self) {
        let rest = std::mem::take(&mut self.lines).end();
        if !rest.is_empty() {
            let message = self.decode(Ok(&rest));
            self.received.push_back(message);
        }
    }

    /// Takes the oldest decoded message. The connection remains usable after an error.
    pub fn next_message(&mut self) -> Option<Result<Message<T>, TransportError>> {
        Some(self.next_served()?.map(|(message, _)| message))
    }

    /// Like [`next_message`](Self::next_message), but also returns the server and consensus group
    /// that served a request.
    pub fn next_served(&mut self) -> Option<Result<(Message<T>, ServedBy), TransportError>> {
        self.received.pop_front()
    }

    fn decode(
        &mut self,
        line: Result<&[u8], ProtocolError>,
    ) -> Result<(Message<T>, ServedBy), TransportError> {
        let (reply, served_by, extensions) = Reply::parse_with_extensions(line?)?;
        if !self.has_hello {
            self.extensions = extensions;
        }
        Ok((self.handle_reply(reply)?, served_by))
    }

    fn handle_reply(&mut self, reply: Reply<'_>) -> Result<Message<T>, TransportError> {
        let (id, result) = match reply {
            Reply::Hello(_) if self.has_hello => return Err(TransportError::SecondHello),
            Reply::Hello(hello) => {
                self.has_hello = true;
                return Ok(Message::Hello(hello));
            }
            other if !self.has_hello => return Err(TransportError::NoHello(format!("{other:?}"))),
            Reply::Event(event) => {
                let f = event.f.into_owned().into();
                return Ok(Message::Event(ClientEvent { f, ..event }));
            }
            Reply::Ok { id, value } => (id, Ok(value)),
            Reply::Fail { id, error } => (id, Err(Failure::definite(error.into_owned()))),
            Reply::Info { id, error } => (id, Err(Failure::indefinite(error.into_owned()))),
        };
        let tag = self
            .pending
            .remove(&id)
            .ok_or(TransportError::NotPending(id))?;
        Ok(Message::Response(tag, result))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Renews;

    #[test]
    fn the_use_of_a_lock_survives_forwarding_and_a_signal_implies_background_renewal() {
        let mut line = br#"{"x":"hello","client":"c","can":[],"max_in_flight":1,"acquire":"waits","loss":"signals","variants":["a","b"]}"#.to_vec();
        let expected = LockUse {
            waits: true,
            signals_loss: true,
            variants: vec!["a".to_owned(), "b".to_owned()],
        };
        for receiver in ["holder", "harness"] {
            let mut transport = Transport::<()>::default();
            transport.receive(&std::mem::take(&mut line));
            transport.receive_eof();
            let Some(Ok(Message::Hello(hello))) = transport.next_message() else {
                panic!("the {receiver} got no hello");
            };
            assert_eq!(hello.renews, Some(Renews::Background));
            assert_eq!(transport.lock_use(), &expected);
            Reply::Hello(hello).write(&mut line);
            transport.extensions.add_to_last_hello(&mut line);
        }
    }

    #[test]
    fn only_a_handshake_declares_what_a_release_proves() {
        let hello = r#""x":"hello","client":"c","can":[],"max_in_flight":1"#;
        for (keys, value, expected) in [
            (hello, "checks-owner", Some(Release::ChecksOwner)),
            (hello, "checks", None),
            (r#""x":"event","f":"lost""#, "checks-owner", None),
        ] {
            let mut transport = Transport::<()>::default();
            transport.receive(format!("{{{keys},\"release\":\"{value}\"}}\n").as_bytes());
            assert_eq!(
                transport.next_message().unwrap().is_ok(),
                expected.is_some()
            );
            assert_eq!(transport.release(), expected);
        }
    }

    #[test]
    fn the_handshake_comes_first_and_once() {
        let hello = r#"{"x":"hello","client":"c","can":[],"max_in_flight":1}"#;
        let event = r#"{"x":"event","f":"lost"}"#;
        let mut transport = Transport::<()>::default();
        transport.receive([event, hello, hello, event].join("\n").as_bytes());
        transport.receive_eof();
        let messages: Vec<_> = std::iter::from_fn(|| transport.next_message()).collect();
        assert!(matches!(
            messages[..],
            [
                Err(TransportError::NoHello(_)),
                Ok(Message::Hello(_)),
                Err(TransportError::SecondHello),
                Ok(Message::Event(_))
            ]
        ));
    }
}
