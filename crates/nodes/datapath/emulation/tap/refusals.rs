//! Recognizes the refusals that a polling client gets while the holder's release is on its way. They
//! are not messages of the handover, whose first reply would otherwise be the grant only by luck.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::actions::step::{Direction, HANDOVER, Message};

/// A reply that a waiting client got this often is the refusal of a poll.
const REPETITIONS_MIN: u64 = 2;
/// Bounds the memory of a long wait in which all replies differ.
const REPLIES_MAX: usize = 1_000;

#[derive(Default, PartialEq)]
enum Phase {
    #[default]
    Other,
    Waiting,
    Releasing,
    Released,
}

#[derive(Default)]
pub(super) struct Refusals {
    phase: Phase,
    /// How often each reply came during the wait, by its hash.
    replies: BTreeMap<u64, u64>,
    /// The command of each connection's open request, if it was sent before the release had ended.
    early: BTreeMap<u64, String>,
    /// The servers that have sent any other reply in the handover.
    with_news: BTreeSet<String>,
}

impl Refusals {
    pub fn begin_step(&mut self, step: &str) {
        if step != HANDOVER {
            *self = Refusals::default();
        }
        self.with_news.clear();
        self.phase = match step {
            "acquire" => Phase::Waiting,
            HANDOVER => Phase::Releasing,
            _ => Phase::Other,
        };
    }

    pub fn end_release(&mut self) {
        if self.phase == Phase::Releasing {
            self.phase = Phase::Released;
        }
    }

    /// Takes note of a message, and returns whether it refuses a poll that overtook the release.
    pub fn is_overtaking(&mut self, message: &Message, payload: &[u8]) -> bool {
        if self.phase == Phase::Other || message.keep_alive {
            return false;
        }
        let open = self.early.remove(&message.connection);
        if message.direction == Direction::Request {
            if self.phase != Phase::Released {
                self.early
                    .insert(message.connection, message.command.clone());
            }
            return false;
        }
        let mut hasher = DefaultHasher::new();
        (&message.server, &message.command, payload).hash(&mut hasher);
        let hash = hasher.finish();
        if self.phase == Phase::Waiting {
            if self.replies.len() < REPLIES_MAX {
                *self.replies.entry(hash).or_default() += 1;
            }
            return false;
        }
        if open.as_ref() != Some(&message.command)
            || self.replies.get(&hash) < Some(&REPETITIONS_MIN)
        {
            self.with_news.insert(message.server.clone());
        }
        !self.with_news.contains(&message.server)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the last reply is skipped. `?` is a request, `[` and `]` enclose the release, and any
    /// other character is a reply.
    fn skips_last(script: &str) -> bool {
        let mut refusals = Refusals::default();
        refusals.begin_step("acquire");
        let mut is_skipped = false;
        for byte in script.bytes() {
            let direction = if byte == b'?' { "request" } else { "reply" };
            let message = serde_json::json!({"at_ns": 0, "server": "n1", "connection": 1, "direction": direction,
                "step": "", "command": "SET", "nth": 0, "keep_alive": false, "bytes": 1, "text": ""});
            match byte {
                b'[' => refusals.begin_step(HANDOVER),
                b']' => refusals.end_release(),
                _ => {
                    is_skipped =
                        refusals.is_overtaking(&serde_json::from_value(message).unwrap(), &[byte])
                }
            }
        }
        is_skipped
    }

    #[test]
    fn only_a_known_reply_to_a_poll_before_the_end_of_the_release_is_skipped() {
        for script in ["?n?n[?n", "?n?n?[n", "?n?n[?n?]n"] {
            assert!(skips_last(script), "{script}");
        }
        for script in [
            "?n?n?n",
            "?n?n[?n?y",
            "?n?n[]?n",
            "?n?n[n",
            "?n?n[p?n",
            "?y?[y",
        ] {
            assert!(!skips_last(script), "{script}");
        }
    }
}
