//! The requests that `client-test` sends for each workload, and the responses that it expects.

use std::time::Duration;

use serde_json::{Value, json};
use systems::LeaseSlack;
use systems::protocol::Renews;

use super::{BACK_WITHIN, RESOURCE, SHORT, SLACK, TIMEOUT};
use crate::run::client_session::{CallError, ClientSession, Request, Response};

/// The lease of a lock that is left alone, and how long the lock may stay taken after it.
const LEASE_MS: u64 = 2_000;
const FREE_WITHIN: Duration = Duration::from_secs(20);

/// One line of the table.
pub(super) struct Check {
    pub workload: &'static str,
    pub what: String,
    pub wrong: Option<String>,
}

/// A conversation with one client program.
pub(super) struct Session<'a> {
    pub workload: &'static str,
    pub talk: ClientSession,
    pub checks: &'a mut Vec<Check>,
}

impl Session<'_> {
    pub(super) async fn ask(
        &mut self,
        thread: u64,
        f: &str,
        key: &str,
        value: Value,
    ) -> Result<Response, CallError> {
        let question = Request {
            thread,
            node: None,
            f,
            // Workloads may share a system, and what one left is nothing to the next.
            key: format!("{}-{key}", self.workload).into(),
            value,
            timeout: TIMEOUT,
        };
        self.talk.ask(&question, TIMEOUT + SLACK).await
    }

    /// Whether a mistake was found in this workload.
    pub(super) fn wrong(&self) -> bool {
        let mut own = self.checks.iter().rev();
        own.by_ref()
            .take_while(|check| check.workload == self.workload)
            .any(|check| check.wrong.is_some())
    }

    pub(super) fn note(&mut self, what: impl Into<String>, wrong: Option<String>) {
        self.checks.push(Check {
            workload: self.workload,
            what: what.into(),
            wrong,
        });
    }

    /// Notes what came out, if it is not as it must be.
    pub(super) fn expect(
        &mut self,
        what: &str,
        said: &Result<Response, CallError>,
        expected: &str,
        is_right: impl Fn(&Response) -> bool,
    ) {
        let is_right = said.as_ref().is_ok_and(is_right);
        let wrong = (!is_right).then(|| format!("{}; expected {expected}", told(said)));
        self.note(what, wrong);
    }

    pub(super) async fn steps(&mut self, slack: LeaseSlack) {
        let said = self.ask(1, "no-such-function", "x", Value::Null).await;
        let is_fail = |said: &Response| matches!(said, Response::Fail(_));
        self.expect("an unknown function", &said, "`fail`", is_fail);
        match self.workload {
            "lock" | "leader" => self.lock(slack).await,
            "register" => self.register().await,
            "set" => self.set().await,
            "ids" => self.ids().await,
            "append" | "wr" => self.transactions().await,
            "watch" => self.watch().await,
            "bank" => self.bank().await,
            "queue" => self.queue().await,
            "message-log" => self.message_log().await,
            RESOURCE => self.guarded().await,
            _ => self.counter().await,
        }
    }

    async fn register(&mut self) {
        let is = |expected: Value| move |said: &Response| *said == Response::Ok(expected.clone());
        let said = self.ask(1, "read", "x", Value::Null).await;
        self.expect(
            "read of an unwritten key",
            &said,
            "`ok` with null",
            is(Value::Null),
        );
        let said = self.ask(1, "write", "x", json!(1)).await;
        self.expect("write", &said, "`ok`", |said| {
            matches!(said, Response::Ok(_))
        });
        let said = self.ask(2, "read", "x", Value::Null).await;
        self.expect("read by another thread", &said, "`ok` with 1", is(json!(1)));
        if self.talk.can("cas") {
            let said = self.ask(2, "cas", "x", json!([1, 2])).await;
            self.expect("cas", &said, "`ok`", |said| matches!(said, Response::Ok(_)));
            let said = self.ask(2, "cas", "x", json!([1, 3])).await;
            let is_fail = |said: &Response| matches!(said, Response::Fail(_));
            self.expect(
                "cas that does not match",
                &said,
                "`fail`, `mismatch`",
                is_fail,
            );
            let said = self.ask(1, "read", "x", Value::Null).await;
            self.expect("read after cas", &said, "`ok` with 2", is(json!(2)));
        }
        let said = self.ask(1, "read", "y", Value::Null).await;
        self.expect(
            "read of another key",
            &said,
            "`ok` with null",
            is(Value::Null),
        );
    }

    async fn set(&mut self) {
        for v in [1, 2] {
            let said = self.ask(v, "add", "s", json!(v)).await;
            self.expect("add", &said, "`ok`", |said| matches!(said, Response::Ok(_)));
        }
        let said = self.ask(1, "final-read", "s", Value::Null).await;
        let both = |said: &Response| {
            let Response::Ok(Value::Array(values)) = said else {
                return false;
            };
            values.len() == 2 && values.contains(&json!(1)) && values.contains(&json!(2))
        };
        self.expect("final-read", &said, "`ok` with a list of 1 and 2", both);
    }

    async fn ids(&mut self) {
        let is_some = |said: &Response| matches!(said, Response::Ok(id) if !id.is_null());
        let first = self.ask(1, "generate", "i", Value::Null).await;
        self.expect("generate", &first, "`ok` with an id", is_some);
        let second = self.ask(1, "generate", "i", Value::Null).await;
        let is_new =
            |said: &Response| is_some(said) && first.as_ref().is_ok_and(|first| first != said);
        self.expect("generate again", &second, "`ok` with another id", is_new);
    }

    async fn counter(&mut self) {
        for by in [2, 3] {
            let said = self.ask(by, "add", "n", json!(by)).await;
            self.expect("add", &said, "`ok`", |said| matches!(said, Response::Ok(_)));
        }
        let said = self.ask(1, "read", "n", Value::Null).await;
        let is_sum = |said: &Response| *said == Response::Ok(json!(5));
        self.expect("read of the sum", &said, "`ok` with 5", is_sum);
    }

    /// What holders ask of a resource.
    async fn guarded(&mut self) {
        let with =
            |v: u64| move |said: &Response| matches!(said, Response::Ok(value) if value["v"] == v);
        let is_nothing = |said: &Response| *said == Response::Ok(Value::Null);
        if self.talk.can("get") {
            let said = self.ask(1, "get", "r", Value::Null).await;
            self.expect(
                "get of an unwritten key",
                &said,
                "`ok` with null",
                is_nothing,
            );
        }
        for (v, token) in [(1, 5), (2, 7)] {
            let value = json!({ "v": v, "token": token });
            let said = self.ask(1, "put", "r", value).await;
            let what = format!("put with token {token}");
            self.expect(&what, &said, "`ok`", |said| matches!(said, Response::Ok(_)));
        }
        let late = self.ask(2, "put", "r", json!({ "v": 3, "token": 6 })).await;
        let last = match &late {
            Ok(Response::Fail(_)) => {
                self.note(
                    "put with token 6 after 7: rejected, as fencing requires",
                    None,
                );
                2
            }
            _ => {
                let ok = |said: &Response| matches!(said, Response::Ok(_));
                self.expect("put with token 6 after 7", &late, "`ok`, or `fail`", ok);
                self.note("tokens are not checked: unsafe for fenced holders", None);
                3
            }
        };
        if self.talk.can("get") {
            let said = self.ask(1, "get", "r", Value::Null).await;
            let expected = format!("`ok` with {{\"v\": {last}}}");
            self.expect("get of the last write", &said, &expected, with(last));
        }
    }

    async fn lock(&mut self, slack: LeaseSlack) {
        let ttl = |ms: u64| json!({ "ttl_ms": ms });
        let is_ok = |said: &Response| matches!(said, Response::Ok(value) if *value != json!(false));
        let is_fail = |said: &Response| matches!(said, Response::Fail(_));
        let first = self.ask(1, "acquire", "L", ttl(20_000)).await;
        self.expect("acquire", &first, "`ok`", is_ok);
        let said = self.ask(2, "acquire", "L", ttl(20_000)).await;
        self.expect("acquire a held lock", &said, "`fail`, `held`", is_fail);
        let said = self.ask(1, "renew", "L", ttl(20_000)).await;
        self.expect("renew", &said, "`ok`", is_ok);
        let said = self.ask(1, "release", "L", Value::Null).await;
        self.expect("release", &said, "`ok`", is_ok);
        let second = self.ask(2, "acquire", "L", ttl(20_000)).await;
        self.expect("acquire a released lock", &second, "`ok`", is_ok);
        let token = |said: &Result<Response, CallError>| match said {
            Ok(Response::Ok(value)) => value.get("token").and_then(Value::as_i64),
            _ => None,
        };
        match (token(&first), token(&second)) {
            (Some(first), Some(second)) => {
                let wrong = (second <= first)
                    .then(|| format!("{second} after {first}; expected a larger token"));
                self.note("fencing tokens increase", wrong);
            }
            _ => self.note("no fencing tokens: grants will be numbered", None),
        }
        if self.talk.hello().renews == Some(Renews::Background) {
            return self.note("leases are renewed in the background", None);
        }
        let said = self.ask(3, "acquire", "M", ttl(LEASE_MS)).await;
        self.expect("acquire with a short lease", &said, "`ok`", is_ok);
        let within = lease_lifetime(&said, slack).saturating_add(FREE_WITHIN);
        let free = async {
            while !matches!(
                self.ask(4, "acquire", "M", ttl(20_000)).await,
                Ok(Response::Ok(_))
            ) {
                tokio::time::sleep(SHORT / 5).await;
            }
        };
        let is_free = tokio::time::timeout(within, free).await.is_ok();
        let wrong = (!is_free).then(|| {
            "the lock is still held; if the client library renews leases itself, set \
             `renews = \"background\"`"
                .to_owned()
        });
        self.note("an unrenewed lease expires", wrong);
    }

    /// Asks for a change that can be found again.
    pub(super) async fn change(
        &mut self,
        value: u64,
        timeout: Duration,
        within: Duration,
    ) -> Result<Response, CallError> {
        let (f, key, value) = match self.workload {
            "lock" | "leader" => ("acquire", format!("S{value}"), json!({"ttl_ms": LEASE_MS})),
            "register" => ("write", "s".to_owned(), json!(value)),
            "ids" => ("generate", "i".to_owned(), Value::Null),
            workload => {
                let (f, value) =
                    super::scripts::update(workload, value).unwrap_or(("add", json!(value)));
                (f, "s".to_owned(), value)
            }
        };
        let question = Request {
            thread: 1,
            node: None,
            f,
            key: format!("{}-{key}", self.workload).into(),
            value,
            timeout,
        };
        self.talk.ask(&question, within).await
    }

    pub(super) fn no_answer(&mut self, when: &str, said: &Result<Response, CallError>) {
        let expected = "`info`, or `fail` if nothing was sent, within the timeout";
        let is_right = |said: &Response| !matches!(said, Response::Ok(_));
        self.expect(&format!("an update {when}"), said, expected, is_right);
    }

    /// The client finds the server again; and what it said would never happen did not.
    pub(super) async fn comes_back(
        &mut self,
        when: &str,
        value: u64,
        said: &Result<Response, CallError>,
    ) {
        // The value must be looked for before another takes its place.
        let happened = match (self.workload, said) {
            ("register", Ok(Response::Fail(_))) => {
                tokio::time::sleep(2 * SHORT).await;
                let found = self.ask(5, "read", "s", Value::Null).await;
                found == Ok(Response::Ok(json!(value)))
            }
            _ => false,
        };
        if happened {
            let wrong = "`fail`, but the value was written later; expected `info`";
            self.note(format!("the update {when}"), Some(wrong.to_owned()));
        }
        let back = async {
            while !matches!(
                self.change(1, TIMEOUT, TIMEOUT + SLACK).await,
                Ok(Response::Ok(_))
            ) {
                tokio::time::sleep(SHORT / 5).await;
            }
        };
        let is_back = tokio::time::timeout(BACK_WITHIN, back).await.is_ok();
        let wrong = (!is_back).then(|| format!("no update succeeded within {BACK_WITHIN:?}"));
        self.note(format!("recovers {when}"), wrong);
    }
}

/// How long an abandoned lock may stay taken. The granted TTL may exceed the requested one.
fn lease_lifetime(grant: &Result<Response, CallError>, slack: LeaseSlack) -> Duration {
    let granted_ms = match grant {
        Ok(Response::Ok(value)) => value["ttl_ms"].as_u64(),
        _ => None,
    };
    let ttl = Duration::from_millis(granted_ms.unwrap_or(LEASE_MS));
    ttl.mul_f64(slack.expiry_factor) + Duration::from_nanos(slack.lock_delay_ns)
}

fn told(said: &Result<Response, CallError>) -> String {
    match said {
        Ok(Response::Ok(value)) => format!("`ok` with {value}"),
        Ok(Response::Fail(error)) => format!("`fail`: {error}"),
        Ok(Response::Info(error)) => format!("`info`: {error}"),
        Err(error) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_lasts_as_granted_plus_the_declared_slack() {
        let seconds = |grant, slack| lease_lifetime(&Ok(Response::Ok(grant)), slack).as_secs();
        let consul = LeaseSlack {
            expiry_factor: 2.0,
            lock_delay_ns: 15_000_000_000,
        };
        assert_eq!(seconds(Value::Null, LeaseSlack::default()), 2);
        assert_eq!(seconds(json!({"ttl_ms": 10_000}), consul), 35);
    }
}
