//! The client functions of the `watch` workload, and the interpretation of their results.

use serde_json::{Value, json};

use crate::generator::{Outcome, Update};

pub(super) const WRITE: &str = "write";
pub(super) const WATCH: &str = "watch";
pub(super) const POLL: &str = "poll";
pub(super) const MULTI_WATCH: &str = "multi-watch";
pub(super) const REQUEST_PROGRESS: &str = "request-progress";
pub(super) const COMPACT: &str = "compact";
pub(super) const READ_AT: &str = "read-at";
pub(super) const WRITE_READ_AT: &str = "write-read-at";
/// Never invoked: a client lists it to declare that it honors the parameter `value_size`.
pub(super) const PADDED_VALUES: &str = "padded-values";

/// The time between two polls, in case a client does not wait for messages.
pub(super) const POLL_AFTER_NS: u64 = 10_000_000;

/// The function and argument that open a watch.
pub(super) fn watch_request(from: u64, extra: Option<u64>) -> (&'static str, Value) {
    match extra {
        None => (WATCH, json!({ "from": from })),
        Some(extra) => (MULTI_WATCH, json!({ "from": from, "extra": extra })),
    }
}

/// The state of a watch after a poll.
pub(super) struct PollResult {
    /// The highest revision of an event or progress notification; 0 if there is none.
    pub(super) revision: u64,
    /// The oldest remaining revision, if a compaction ended the watch.
    pub(super) oldest: Option<u64>,
    pub(super) is_open: bool,
}

impl PollResult {
    pub(super) fn from_update(update: &Update<'_>) -> PollResult {
        let messages = || update.value.as_array().into_iter().flatten();
        let revisions = messages().filter_map(|message| match message["events"].as_array() {
            Some(events) => events.last()?["revision"].as_u64(),
            None => message["progress"].as_u64(),
        });
        let oldest = messages().find_map(|message| message["oldest"].as_u64());
        let is_empty = update.error.and_then(|error| error.split(':').next()) == Some("empty");
        PollResult {
            revision: revisions.max().unwrap_or(0),
            oldest,
            is_open: match update.outcome {
                Outcome::Ok => oldest.is_none(),
                Outcome::Fail => is_empty,
                _ => false,
            },
        }
    }
}
