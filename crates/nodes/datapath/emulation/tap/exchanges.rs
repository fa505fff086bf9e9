//! Follows the requests of an observed application, and finds the one that a fault is aimed at.
//!
//! Unlike a step trigger, an aim names a request by its form, which is the same in every run and every copy.

use std::collections::BTreeMap;

use super::form::{digest, digest_of_words};
use super::segment::FlowKey;
use crate::actions::step::{Direction, Exchange, Message};

/// A form is short, so that it does not let a reader of the results test a guessed word.
const FORM_BITS: u32 = 24;
/// The commands that say nothing of what they make visible.
const COMMITS: [&str; 3] = ["COMMIT", "END", "EXEC"];

/// What a decoder knows of a message beyond its description.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Identity {
    /// The digest of the command, with the script, statement or route that it calls.
    pub target: u64,
    /// See [`Exchange::position`].
    pub position: Option<u64>,
    /// Whether an earlier segment has begun the request, and with it the server's deadline.
    pub is_continued: bool,
}

struct Aim {
    /// The id of the request that waits for the hold.
    asked: u64,
    form: u32,
    message: Direction,
    /// The connection whose next reply is to be held.
    flow: Option<FlowKey>,
}

#[derive(Default)]
pub(super) struct Exchanges {
    pub unread: Vec<Exchange>,
    known_ns: u64,
    /// The digest of each connection's latest request.
    previous: BTreeMap<FlowKey, u64>,
    aims: BTreeMap<u64, Aim>,
}

impl Exchanges {
    pub fn aim(&mut self, fault: u64, asked: u64, form: u32, message: Direction) {
        let aim = Aim {
            asked,
            form,
            message,
            flow: None,
        };
        self.aims.insert(fault, aim);
    }

    /// Returns the id of the request that still waited.
    pub fn cancel(&mut self, fault: u64) -> Option<u64> {
        self.aims.remove(&fault).map(|aim| aim.asked)
    }

    /// Notes a message. If it is to be held, returns the fault, and the id of the request that waits for it.
    pub fn record(
        &mut self,
        flow: FlowKey,
        message: &Message,
        identity: Option<Identity>,
    ) -> Option<(u64, u64)> {
        let is_request = message.direction == Direction::Request;
        let position = identity.and_then(|identity| identity.position);
        let mut form = 0;
        if message.keep_alive {
            return None;
        } else if is_request {
            form = self.form_of(flow, message, identity);
        } else {
            self.known_ns = message.at_ns;
        }
        if is_request || position.is_some() {
            self.unread.push(Exchange {
                at_ns: message.at_ns,
                port: flow.0.port(),
                server: message.server.clone(),
                command: message.command.clone(),
                form,
                known_ns: self.known_ns,
                position,
            });
        }
        let mut hit = None;
        for (&fault, aim) in &mut self.aims {
            if is_request && aim.form == form && aim.flow.is_none() {
                aim.flow = Some(flow);
            }
            if aim.flow == Some(flow) && aim.message == message.direction {
                hit = Some(fault);
            }
        }
        Some((hit?, self.cancel(hit?)?))
    }

    fn form_of(&mut self, flow: FlowKey, message: &Message, identity: Option<Identity>) -> u32 {
        let own = match identity {
            // Only its length, and that of the request before it, tell an encrypted request from others.
            None => digest(message.bytes),
            // The target of an HTTP request includes its query, which varies.
            Some(_) if message.command.contains(" /") => digest(&message.command),
            Some(identity) => digest((identity.target, digest_of_keys(&message.text))),
        };
        let previous = self.previous.insert(flow, own);
        if identity.is_some_and(|identity| identity.is_continued) {
            return 0;
        }
        let needs_previous = identity.is_none() || COMMITS.contains(&&*message.command);
        let whole = digest((own, previous.filter(|_| needs_previous)));
        ((whole >> (u64::BITS - FORM_BITS)) as u32).max(1)
    }
}

/// The digest of a description without the lengths that stand for values, such as `<1 byte>`.
fn digest_of_keys(text: &str) -> u64 {
    let keys = Vec::from_iter(text.split(['<', '>']).step_by(2)).join(" ");
    digest_of_words(keys.as_bytes(), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flow(port: u16) -> FlowKey {
        let address = |port| std::net::SocketAddrV4::new([10, 9, 0, 1].into(), port);
        (address(port), address(5432))
    }

    fn message(direction: Direction, command: &str, text: &str) -> Message {
        let message = serde_json::json!({
            "at_ns": 1, "server": "n1", "connection": 1, "direction": direction, "step": "", "command": command,
            "nth": 0, "keep_alive": false, "bytes": 9, "text": text, "delivered_ns": null,
        });
        serde_json::from_value(message).unwrap()
    }

    fn forms(requests: &[(&str, &str)]) -> Vec<u32> {
        let mut exchanges = Exchanges::default();
        for (command, text) in requests {
            let identity = Identity {
                target: digest(command),
                ..Identity::default()
            };
            let request = message(Direction::Request, command, text);
            exchanges.record(flow(1), &request, Some(identity));
        }
        Vec::from_iter(exchanges.unread.iter().map(|exchange| exchange.form))
    }

    #[test]
    fn a_form_ignores_ids_and_values_but_not_keys_or_what_is_committed() {
        let sets = ["SET job:7 <1 byte>", "SET job:12 <30 bytes>", "SET lock 1"];
        let found = forms(&sets.map(|text| ("SET", text)));
        assert!(found[0] == found[1] && found[1] != found[2]);
        let statements = ["INSERT", "COMMIT", "UPDATE", "COMMIT", "INSERT", "COMMIT"];
        let found = forms(&statements.map(|command| (command, "")));
        assert!(found[1] == found[5] && found[1] != found[3]);
    }

    #[test]
    fn only_the_reply_on_the_connection_of_the_request_is_held() {
        let mut exchanges = Exchanges::default();
        let [request, reply] = [Direction::Request, Direction::Reply].map(|it| message(it, "", ""));
        exchanges.record(flow(3), &request, None);
        exchanges.aim(1, 77, exchanges.unread[0].form, Direction::Reply);
        assert_eq!(exchanges.record(flow(1), &request, None), None);
        assert_eq!(exchanges.record(flow(2), &reply, None), None);
        assert_eq!(exchanges.record(flow(1), &reply, None), Some((1, 77)));
        assert_eq!(exchanges.record(flow(1), &reply, None), None);
    }
}
