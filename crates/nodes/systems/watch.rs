//! The function `poll` of the workload `watch`, for servers that send one message per line.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::client::{Failure, Op, Setup};
use crate::http::stream::ResponseLines;

const POLL: Duration = Duration::from_millis(100);
/// A poll returns early after this much input, to stay within the protocol's line limit.
const POLL_BYTES: usize = 4 << 20;

/// A worker's watch stream, or the error that ended it.
pub(crate) struct Subscription(Result<ResponseLines, Failure>);

impl Default for Subscription {
    fn default() -> Subscription {
        Subscription(Err(Failure::definite("no-watch")))
    }
}

impl Subscription {
    /// Replaces the watch stream, and returns the result of the `watch` operation.
    pub(crate) fn replace_stream(
        &mut self,
        opened: Result<ResponseLines, Failure>,
    ) -> Result<Value, Failure> {
        self.0 = opened.map_err(Failure::harmless);
        self.0.as_ref().map(|_| Value::Null).map_err(Failure::clone)
    }

    /// Collects the messages that `parse` keeps. Any error ends the watch, because skipping a line
    /// would look like a gap; the messages before it are returned first.
    pub(crate) async fn poll(
        &mut self,
        op: &Op,
        parse: impl Fn(&[u8]) -> Result<Option<Value>, Failure>,
    ) -> Result<Value, Failure> {
        let deadline = Instant::now() + POLL.min(op.timeout);
        let mut messages: Vec<Value> = Vec::new();
        let mut bytes = 0;
        while bytes < POLL_BYTES && Instant::now() < deadline {
            let Ok(lines) = &mut self.0 else { break };
            let Ok(line) = timeout_at(deadline, lines.next_line()).await else {
                break;
            };
            bytes += line.as_ref().map_or(0, bytes::Bytes::len);
            match line.and_then(|line| parse(&line)) {
                Ok(message) => messages.extend(message),
                Err(failure) => self.0 = Err(failure.harmless()),
            }
        }
        match &self.0 {
            _ if !messages.is_empty() => Ok(Value::Array(messages)),
            Ok(_) => Err(Failure::definite("empty")),
            Err(failure) => Err(failure.clone()),
        }
    }
}

pub(crate) fn start_revision(op: &Op) -> Result<u64, Failure> {
    op.int("from")
        .ok_or_else(|| Failure::bad_argument(op, r#"{"from": revision}"#))
}

/// The number of bytes to which the client must pad the values that it stores.
pub(crate) fn value_size(setup: &Setup) -> usize {
    let size = setup.params.get("value_size").and_then(Value::as_u64);
    size.map_or(0, |size| size as usize)
}
