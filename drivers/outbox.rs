//! Buffers a client's output until the harness reads it.

use std::cell::{Cell, RefCell};

use serde_json::Value;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

use crate::Error;
use crate::client::Failure;
use crate::protocol::{ClientEvent, Reply, ServedBy};

/// How many operations one client process has open at once; when there are more it stops reading.
pub const IN_FLIGHT_MAX: u32 = 4_096;

/// Lines that wait to be written.
#[derive(Debug, Default)]
pub struct Outbox {
    lines: RefCell<Vec<u8>>,
    filled: Notify,
    in_flight: Cell<u32>,
    answered: Notify,
    closed: Cell<bool>,
    aborted: RefCell<Option<String>>,
}

impl Outbox {
    pub(crate) fn push(&self, reply: &Reply<'_>) {
        reply.write(&mut self.lines.borrow_mut());
        self.filled.notify_one();
    }

    pub(crate) fn answer(&self, id: u64, result: Result<Value, Failure>, served_by: &ServedBy) {
        self.push(&match result {
            Ok(value) => Reply::Ok { id, value },
            Err(Failure::Definite(error)) => Reply::Fail { id, error },
            Err(Failure::Indefinite(error)) => Reply::Info { id, error },
        });
        served_by.extend_line(&mut self.lines.borrow_mut());
        self.in_flight.set(self.in_flight.get() - 1);
        self.answered.notify_one();
    }

    /// Tells something unasked.
    pub fn event(&self, event: ClientEvent<'_>) {
        self.push(&Reply::Event(event));
    }

    /// Writes lines as they come, until the box is closed and empty.
    pub(crate) async fn drain(&self, mut output: impl AsyncWrite + Unpin) -> Result<(), Error> {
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

    /// Ends the program with this error, once the waiting lines are written.
    pub(crate) fn abort(&self, error: String) {
        self.aborted.borrow_mut().get_or_insert(error);
        self.close();
    }

    /// Nothing will be put in any more.
    pub(crate) fn close(&self) {
        self.closed.set(true);
        self.filled.notify_one();
    }

    /// Counts a new operation, when there is room for it.
    pub(crate) async fn admit(&self) {
        while self.in_flight.get() >= IN_FLIGHT_MAX {
            self.answered.notified().await;
        }
        self.in_flight.set(self.in_flight.get() + 1);
    }

    /// Waits until every operation is answered.
    pub(crate) async fn settle(&self) {
        while self.in_flight.get() > 0 {
            self.answered.notified().await;
        }
    }
}
