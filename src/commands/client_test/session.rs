//! Executes the client checks that a workload declares, and those of a protected resource.

use std::time::Duration;

use serde_json::{Value, json};
use systems::LeaseSlack;
use systems::protocol::Renews;
use tokio::time::Instant;
use workloads::client_checks::{ClientChecks, Repeat, Results, Step};

use super::{BACK_WITHIN, SHORT, SLACK, TIMEOUT};
use crate::run::client_session::{CallError, ClientSession, Request, Response};

const BACKGROUND_HINT: &str =
    "If the client library renews leases itself, set `renews = \"background\"`";
/// How long a lock may stay taken after its lease has expired.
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
    /// The server to address, where there are several.
    pub server: Option<String>,
    pub results: Results,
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
            node: self.server.as_deref(),
            f,
            key: self.results.key(key).into(),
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

    pub(super) async fn unknown_function(&mut self) {
        let reply = self.ask(1, "no-such-function", "x", Value::Null).await;
        let is_fail = |reply: &Response| matches!(reply, Response::Fail(_));
        self.expect("an unknown function", &reply, "`fail`", is_fail);
    }

    pub(super) async fn steps(&mut self, steps: &[Step], slack: LeaseSlack) {
        let renews = self.talk.hello().renews == Some(Renews::Background);
        for step in steps {
            if !self.talk.can(step.requires) {
                continue;
            }
            let wrong = match step.repeat {
                Repeat::UntilExpiry { .. } if renews => {
                    self.note("leases are renewed in the background", None);
                    continue;
                }
                Repeat::UntilExpiry { grant, ttl_ms } => {
                    let lifetime = lease_lifetime(self.results.of(grant), ttl_ms, slack);
                    let wrong = self.step(step, lifetime.saturating_add(FREE_WITHIN)).await;
                    wrong.map(|wrong| format!("{wrong}. {BACKGROUND_HINT}"))
                }
                Repeat::Collecting => self.step(step, TIMEOUT).await,
                _ => self.step(step, Duration::ZERO).await,
            };
            self.note(step.what, wrong);
        }
    }

    /// Repeats a request until its reply is as expected. After `within`, describes the last reply.
    async fn step(&mut self, step: &Step, within: Duration) -> Option<String> {
        let (request, started) = (&step.request, Instant::now());
        let mut collected = Vec::new();
        loop {
            let derived = step.argument.map(|derive| derive(&self.results));
            let value = derived.unwrap_or_else(|| request.value.clone());
            let mut reply = self
                .ask(request.thread, request.f, &request.key, value)
                .await;
            if step.repeat == Repeat::Collecting {
                if let Ok(Response::Ok(Value::Array(items))) = &mut reply {
                    collected.append(items);
                }
                if !collected.is_empty() {
                    reply = Ok(Response::Ok(collected.clone().into()));
                }
            }
            let expected = match (&step.judge, &reply) {
                (Some(judge), Ok(Response::Ok(result))) => {
                    let judged = judge(result, &self.results);
                    self.results.insert(step.what, result.clone());
                    format!("`ok` with {}", judged.err()?)
                }
                (Some(_), _) => "`ok`".to_owned(),
                (None, Ok(Response::Fail(_))) => return None,
                (None, _) => "`fail`".to_owned(),
            };
            if started.elapsed() >= within {
                return Some(format!("{}; expected {expected}", told(&reply)));
            }
            tokio::time::sleep(SHORT / 10).await;
        }
    }

    /// What holders ask of a resource.
    pub(super) async fn guarded(&mut self) {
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

    /// Sends the workload's update with this number.
    pub(super) async fn change(
        &mut self,
        checks: &ClientChecks,
        number: u64,
        timeout: Duration,
    ) -> Result<Response, CallError> {
        let update = (checks.update)(number);
        let request = Request {
            thread: update.thread,
            node: self.server.as_deref(),
            f: update.f,
            key: self.results.key(&update.key).into(),
            value: update.value,
            timeout,
        };
        self.talk.ask(&request, timeout + SLACK).await
    }

    pub(super) fn no_answer(&mut self, when: &str, said: &Result<Response, CallError>) {
        let expected = "`info`, or `fail` if nothing was sent, within the timeout";
        let is_right = |said: &Response| !matches!(said, Response::Ok(_));
        self.expect(&format!("an update {when}"), said, expected, is_right);
    }

    /// The client finds the server again; and what it said would never happen did not.
    pub(super) async fn comes_back(
        &mut self,
        checks: &ClientChecks,
        when: &str,
        value: u64,
        said: &Result<Response, CallError>,
    ) {
        // The value must be looked for before another takes its place.
        let happened = match (checks.read_back, said) {
            (Some(read), Ok(Response::Fail(_))) => {
                tokio::time::sleep(2 * SHORT).await;
                let found = self
                    .ask(5, read, &(checks.update)(value).key, Value::Null)
                    .await;
                found == Ok(Response::Ok(json!(value)))
            }
            _ => false,
        };
        if happened {
            let wrong = "`fail`, but the value was written later; expected `info`";
            self.note(format!("the update {when}"), Some(wrong.to_owned()));
        }
        let back = async {
            while !matches!(self.change(checks, 1, TIMEOUT).await, Ok(Response::Ok(_))) {
                tokio::time::sleep(SHORT / 5).await;
            }
        };
        let is_back = tokio::time::timeout(BACK_WITHIN, back).await.is_ok();
        let wrong = (!is_back).then(|| format!("no update succeeded within {BACK_WITHIN:?}"));
        self.note(format!("recovers {when}"), wrong);
    }
}

/// How long an abandoned lock may stay taken. The granted TTL may exceed the requested one.
fn lease_lifetime(grant: &Value, requested_ms: u64, slack: LeaseSlack) -> Duration {
    let ttl = Duration::from_millis(grant["ttl_ms"].as_u64().unwrap_or(requested_ms));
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
        let seconds = |grant, slack| lease_lifetime(&grant, 2000, slack).as_secs();
        let consul = LeaseSlack {
            expiry_factor: 2.0,
            lock_delay_ns: 15_000_000_000,
        };
        assert_eq!(seconds(Value::Null, LeaseSlack::default()), 2);
        assert_eq!(seconds(json!({"ttl_ms": 10_000}), consul), 35);
    }
}
