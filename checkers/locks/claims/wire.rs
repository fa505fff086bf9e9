//! Tells a wrong grant from a late one, by the client's messages.

use std::collections::BTreeSet;

use analysis::holds::Hold;
use history::{History, ValueRef};
use serde::Deserialize;

use crate::actors;

/// The observer event for a message between a client and a server.
pub const MESSAGE: &str = "message";
/// Without a decoder, requests whose sizes differ by no more than this count as the same command.
const SIZE_TOLERANCE: usize = 8;
/// Words up to this length are mostly counts and lengths, which vary with the lock's name.
const FRAMING_CHARS_MAX: usize = 4;

#[derive(Deserialize)]
struct Message {
    at_ns: u64,
    connection: u64,
    direction: String,
    command: String,
    keep_alive: bool,
    bytes: usize,
    delivered_ns: Option<u64>,
    #[serde(default)]
    step: String,
    #[serde(default)]
    text: String,
}

impl Message {
    /// What a request asks for: its command, and the long words before the lock's name, such as the
    /// digest of a script. `None` for a reply, or without a decoder.
    fn purpose(&self, key: &str) -> Option<(String, String)> {
        let text = self.text.to_lowercase();
        let words = text.split(' ').take_while(|it| !it.contains(key));
        let words = String::from_iter(words.filter(|it| it.len() > FRAMING_CHARS_MAX));
        (self.direction == "request" && !self.command.is_empty())
            .then(|| (self.command.clone(), words))
    }
}

/// Drops keep-alives and renewals. A library's thread may send one before `acquire` has returned.
fn drop_background_requests(messages: &mut Vec<Message>, key: &str) {
    let renewals = messages.iter().filter(|it| it.step == "renew");
    let renewals = BTreeSet::from_iter(renewals.filter_map(|it| it.purpose(key)));
    messages
        .retain(|it| !it.keep_alive && it.purpose(key).is_none_or(|it| !renewals.contains(&it)));
}

/// Names the request that decides a grant, if a server received it after `since` and its reply
/// preceded this grant. It is the last request of the client's first acquire. Others, such as a
/// clean-up, may follow a decision that was right when the server made it.
pub(super) fn deciding_request_since(
    history: &History,
    hold: &Hold<'_>,
    since: u64,
) -> Option<String> {
    let node_of = |process| actors::node(history, process).map(|(node, _)| node);
    let node = node_of(hold.granted.process());
    let events = history
        .harness_events()
        .filter(|it| it.is_observer() && it.f() == MESSAGE && it.node() == node);
    let mut all: Vec<Message> = events
        .filter_map(|it| serde_json::from_value(it.value().to_json()).ok())
        .collect();
    let key = hold.acquire.invoke.key().and_then(ValueRef::as_str);
    drop_background_requests(&mut all, &key.unwrap_or_default().to_lowercase());
    let first = history
        .ops_of(&["acquire"])
        .find(|op| op.is_ok() && node_of(op.invoke.process()) == node)?;
    let (requests, replies): (Vec<_>, Vec<_>) =
        all.iter().partition(|it| it.direction == "request");
    let is_answered = |request: &Message, by: u64| {
        replies.iter().any(|it| {
            (it.connection, &it.command) == (request.connection, &request.command)
                && Some(it.at_ns) >= request.delivered_ns
                && it.delivered_ns.is_some_and(|at| at <= by)
        })
    };
    let deciding = requests.iter().rfind(|it| {
        first
            .end()
            .is_some_and(|end| it.at_ns <= end && is_answered(it, end))
    })?;
    let is_alike = |it: &Message| {
        it.command == deciding.command
            && (!it.command.is_empty() || it.bytes.abs_diff(deciding.bytes) <= SIZE_TOLERANCE)
    };
    let mut own = requests
        .iter()
        .filter(|it| it.at_ns >= hold.acquire.start() && is_alike(it));
    let last = own.rfind(|it| it.delivered_ns.is_some() && is_answered(it, hold.granted.time()))?;
    (last.delivered_ns > Some(since)).then(|| match last.command.as_str() {
        "" => "its request".to_owned(),
        command => format!("its `{command}`"),
    })
}
