//! Buffers a client's output until the harness reads it.

use std::cell::{Cell, RefCell};

use serde_json::Value;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

use crate::client::Failure;
use crate::error::Error;
use crate::protocol::{ClientEvent, ClientHello, HelloExtensions, Reply, ServedBy};

/// The maximum number of pending operations in a client process; at the limit it stops reading.
pub const IN_FLIGHT_MAX: u32 = 4_096;

/// The output lines that have not been written yet, and the count of pending operations.
#[derive(Debug, Default)]
pub struct Outbox {
    lines: RefCell<Vec<u8>>,
    filled: Notify,
    in_flight: Cell<u32>,
    completed: Notify,
    closed: Cell<bool>,
    extensions: RefCell<HelloExtensions>,
    aborted: RefCell<Option<String>>,
}

impl Outbox {
    /// Sets the further keys of the handshake response.
    pub(crate) fn declare(&self, extensions: HelloExtensions) {
        self.extensions.replace(extensions);
    }

    pub(crate) fn enqueue_hello(&self, hello: ClientHello) {
        self.enqueue_reply(&Reply::Hello(hello));
        let extensions = self.extensions.borrow();
        extensions.add_to_last_hello(&mut self.lines.borrow_mut());
    }

    fn enqueue_reply(&self, reply: &Reply<'_>) {
        reply.write(&mut self.lines.borrow_mut());
        self.filled.notify_one();
    }

    pub(crate) fn respond(&self, id: u64, result: Result<Value, Failure>, served_by: &ServedBy) {
        self.enqueue_reply(&match result {
            Ok(value) => Reply::Ok { id, value },
            Err(Failure::Definite(error)) => Reply::Fail { id, error },
            Err(Failure::Indefinite(error)) => Reply::Info { id, error },
        });
        served_by.add_to_last_response(&mut self.lines.borrow_mut());
        self.in_flight.set(self.in_flight.get() - 1);
        self.completed.notify_one();
    }

    /// Queues an unsolicited event.
    pub fn event(&self, event: ClientEvent<'_>) {
        self.enqueue_reply(&Reply::Event(event));
    }

    /// Writes queued lines until the outbox is closed and empty.
    pub(crate) async fn write_until_closed(
        &self,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result<(), Error> {
        let failed = |error| Error::Client(format!("cannot write a response: {error}"));
        let mut batch = Vec::new();
        while !(self.closed.get() && self.lines.borrow().is_empty()) {
            self.filled.notified().await;
            std::mem::swap(&mut batch, &mut self.lines.borrow_mut());
            output.write_all(&batch).await.map_err(failed)?;
            output.flush().await.map_err(failed)?;
            batch.clear();
        }
        self.aborted.take().map(Error::Client).map_or(Ok(()), Err)
    }

    /// Makes the program exit with this error, after writing the queued lines.
    pub(crate) fn abort(&self, error: String) {
        self.aborted.borrow_mut().get_or_insert(error);
        self.close();
    }

    /// Makes [`Outbox::write_until_closed`] return once the queued lines are written.
    pub(crate) fn close(&self) {
        self.closed.set(true);
        self.filled.notify_one();
    }

    /// Waits until there is capacity, then counts a new pending operation.
    pub(crate) async fn reserve_in_flight_slot(&self) {
        while self.in_flight.get() >= IN_FLIGHT_MAX {
            self.completed.notified().await;
        }
        self.in_flight.set(self.in_flight.get() + 1);
    }

    pub(crate) async fn wait_until_idle(&self) {
        while self.in_flight.get() > 0 {
            self.completed.notified().await;
        }
    }
}
