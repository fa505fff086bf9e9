//! Tells a wrong grant from a late one, by the client's messages.
//!
//! The request that decides a grant is the last one of the client's first acquire, which no fault has
//! touched. Others, such as a clean-up, may follow a decision that was right when the server made it.
//! Renewals are left out, because a library's thread may send one before `acquire` has returned.

use std::collections::BTreeSet;

use analysis::holds::{Hold, RENEWS};
use history::History;
use serde::Deserialize;

use crate::actors;

/// The observer event for a message between a client and a server.
pub const MESSAGE: &str = "message";
/// Without a decoder, requests whose sizes differ by no more than this count as the same command.
const SIZE_TOLERANCE: usize = 8;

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
    /// The numbers that requests of the same kind share: a coarse one, and a fine one.
    #[serde(default)]
    form: Vec<usize>,
}

/// The messages of a holder's node, without keep-alives.
struct Exchange<'a> {
    requests: Vec<Message>,
    replies: Vec<Message>,
    hold: &'a Hold<'a>,
    first_acquire_end: u64,
    renews_itself: bool,
}

impl<'a> Exchange<'a> {
    /// `None` if the node was not tapped.
    fn of(history: &History, hold: &'a Hold<'a>) -> Option<Exchange<'a>> {
        let node_of = |process| actors::node(history, process).map(|(node, _)| node);
        let node = node_of(hold.granted.process());
        let (requests, replies): (Vec<_>, Vec<_>) = history
            .harness_events()
            .filter(|it| it.is_observer() && it.f() == MESSAGE && it.node() == node)
            .filter_map(|it| serde_json::from_value::<Message>(it.value().to_json()).ok())
            .filter(|it| !it.keep_alive)
            .partition(|it| it.direction == "request");
        let first = history
            .ops_of(&["acquire"])
            .find(|op| op.is_ok() && node_of(op.invoke.process()) == node)?;
        (!requests.is_empty()).then_some(Exchange {
            requests,
            replies,
            hold,
            first_acquire_end: first.end()?,
            renews_itself: RENEWS.word(&history.header) == "background",
        })
    }

    fn is_answered(&self, request: &Message, by: u64) -> bool {
        self.replies.iter().any(|it| {
            (it.connection, &it.command) == (request.connection, &request.command)
                && Some(it.at_ns) >= request.delivered_ns
                && it.delivered_ns.is_some_and(|at| at <= by)
        })
    }

    /// The deciding request of the hold under each way to tell it from a renewal.
    fn deciding_requests(&self) -> Vec<&Message> {
        let renewals = self
            .requests
            .iter()
            .filter(|it| it.step == "renew" && !it.command.is_empty());
        let renewals = Vec::from_iter(renewals);
        let mut found =
            Vec::from_iter((0..2).filter_map(|level| self.deciding_request(&renewals, level)));
        // A library that renews only when it is asked may use one request for both.
        if found.is_empty() && !self.renews_itself {
            found.extend(self.deciding_request(&[], 0));
        }
        found
    }

    /// The hold's last answered request that is like the deciding one of the first acquire. Forms are
    /// compared by their number at `level`.
    fn deciding_request(&self, renewals: &[&Message], level: usize) -> Option<&Message> {
        let form = |it: &Message| it.form.get(level).copied();
        let of_renewals = BTreeSet::from_iter(renewals.iter().map(|it| (&it.command, form(it))));
        let mut requests = self
            .requests
            .iter()
            .filter(|it| !of_renewals.contains(&(&it.command, form(it))));
        let end = self.first_acquire_end;
        let first = requests
            .clone()
            .rfind(|it| it.at_ns <= end && self.is_answered(it, end))?;
        // A random word can make a renewal unlike all others, so to differ from them is not enough.
        let needs_form = renewals.iter().any(|it| it.command == first.command);
        let is_alike = |it: &Message| {
            it.command == first.command
                && (!needs_form || form(it) == form(first))
                && (!it.command.is_empty() || it.bytes.abs_diff(first.bytes) <= SIZE_TOLERANCE)
        };
        requests.rfind(|it| {
            it.at_ns >= self.hold.acquire.start()
                && is_alike(it)
                && it.delivered_ns.is_some()
                && self.is_answered(it, self.hold.granted.time())
        })
    }
}

/// Names the request that decides a grant, if a server received it after `since` and its reply
/// preceded this grant.
pub(super) fn deciding_request_since(
    history: &History,
    hold: &Hold<'_>,
    since: u64,
) -> Option<String> {
    let exchange = Exchange::of(history, hold)?;
    let mut requests = exchange.deciding_requests().into_iter();
    Some(
        match requests
            .find(|it| it.delivered_ns > Some(since))?
            .command
            .as_str()
        {
            "" => "its request".to_owned(),
            command => format!("its `{command}`"),
        },
    )
}

/// Whether the holder's messages were recorded, and yet do not show which request decided its grant.
pub(super) fn hides_decision(history: &History, hold: &Hold<'_>) -> bool {
    Exchange::of(history, hold).is_some_and(|it| it.deciding_requests().is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Budget, CheckResult, script};

    /// A is frozen in its acquire while B gets the lock, and then sends a late request. It takes the
    /// forms of an acquire, a renewal and that request.
    fn judge(renews: &str, acquire: [u8; 2], renew: [u8; 2], late: [u8; 2]) -> CheckResult {
        let mut text = format!(
            r#"nodes n1
            param evidence "claims"
            param ttl_ms 2000
            param renews "{renews}"
            param holder_key "L"
            param clients {{"A":"c1","B":"c2"}}
            0-10 A acquire W null -> null
            990-5100 A acquire L null -> null
            4500-4510 B acquire L null -> null
            1000 nemesis f - {{"id":1,"phase":"begin","target":"c1","programs":"frozen"}}
            5000 nemesis f - {{"id":1,"phase":"end","target":"c1"}}"#
        );
        for (ms, step, content) in [
            (5_u64, "", acquire),
            (995, "acquire", acquire),
            (5050, "acquire", late),
            (5300, "renew", renew),
        ] {
            for direction in ["request", "reply"] {
                let value = json!({"at_ns": ms * 1_000_000, "delivered_ns": ms * 1_000_000, "connection": 1,
                    "direction": direction, "command": "POST", "keep_alive": false, "bytes": 9, "step": step,
                    "text": format!("random{ms}"), "form": content});
                text += &format!("\n9000 observer message - {value} @c1");
            }
        }
        let history = script::history("conversation", &text);
        crate::find("mutual-exclusion")
            .unwrap()
            .check(&history, &Budget::unlimited())
    }

    #[test]
    fn an_acquire_is_told_from_a_renewal_by_its_form_alone() {
        for (renews, renew, late, is_wrong) in [
            ("background", [3, 4], [1, 2], true),
            ("background", [3, 4], [1, 5], true),
            ("background", [3, 4], [3, 4], false),
            ("background", [3, 4], [5, 6], false),
            ("background", [1, 3], [1, 2], true),
            ("background", [1, 3], [1, 3], false),
            ("background", [1, 3], [1, 4], false),
            ("asked", [1, 2], [1, 2], true),
        ] {
            let found = judge(renews, [1, 2], renew, late);
            assert_eq!(
                found.counterexample.is_some(),
                is_wrong,
                "{renews} {renew:?} {late:?}"
            );
        }
    }

    #[test]
    fn requests_that_cannot_be_told_apart_are_a_blind_spot() {
        let says_so = |renew| {
            format!("{:?}", judge("background", [1, 2], renew, renew)).contains("a wrong grant")
        };
        assert!(says_so([1, 2]) && !says_so([3, 4]));
    }
}
