//! Executes the client checks that a workload declares, and those of a protected resource.

use std::time::Duration;

use history::Lease;
use serde_json::{Value, json};
use systems::LeaseSlack;
use systems::protocol::Renews;
use tokio::time::Instant;
use workloads::client_checks::{ClientChecks, Repeat, Results, Step};
use workloads::generator::Invocation;

use super::timeouts::{RECONNECT_WITHIN, SHORT_TIMEOUT, SLACK, TIMEOUT};
use crate::run::client_session::{CallError, ClientSession, Request, Response};

const BACKGROUND_HINT: &str =
    "If the client library renews leases itself, set `renews = \"background\"`";
/// How long a lock may stay taken after its lease has expired.
const FREE_WITHIN: Duration = Duration::from_secs(20);

/// One row of the results table.
pub(super) struct CheckResult {
    pub workload: &'static str,
    pub what: String,
    pub failure: Option<String>,
}

impl CheckResult {
    pub fn new(workload: &'static str, what: impl Into<String>, failure: Option<String>) -> Self {
        CheckResult {
            workload,
            what: what.into(),
            // It may quote what the client printed.
            failure: failure.map(|why| systems::secrets::excerpt(&why, usize::MAX)),
        }
    }
}

/// Runs checks against one client process.
pub(super) struct CheckSession<'a> {
    pub workload: &'static str,
    pub client: ClientSession,
    /// The server to address, where there are several.
    pub server: Option<String>,
    pub results: Results,
    /// The calls that a user's workload makes after its update, by `then`.
    pub follow_ups: Vec<Invocation>,
    pub checks: &'a mut Vec<CheckResult>,
}

impl<'a> CheckSession<'a> {
    pub fn new(
        name: &'static str,
        client: ClientSession,
        checks: &'a mut Vec<CheckResult>,
    ) -> Self {
        CheckSession {
            workload: name,
            client,
            server: None,
            results: Results::new(name),
            follow_ups: Vec::new(),
            checks,
        }
    }

    pub(super) async fn call(
        &mut self,
        thread: u64,
        f: &str,
        key: &str,
        value: Value,
    ) -> Result<Response, CallError> {
        let request = Request {
            thread,
            node: self.server.as_deref(),
            f,
            key: self.results.key(key).into(),
            value,
            timeout: TIMEOUT,
        };
        self.client.call(&request, TIMEOUT + SLACK).await
    }

    /// Whether a check of this workload has failed.
    pub(super) fn has_failed(&self) -> bool {
        let mut own = self.checks.iter().rev();
        own.by_ref()
            .take_while(|check| check.workload == self.workload)
            .any(|check| check.failure.is_some())
    }

    pub(super) fn record_check(&mut self, what: impl Into<String>, failure: Option<String>) {
        self.checks
            .push(CheckResult::new(self.workload, what, failure));
    }

    /// Records a check, which fails unless the response satisfies `is_right`.
    pub(super) fn check_response(
        &mut self,
        what: &str,
        response: &Result<Response, CallError>,
        expected: &str,
        is_right: impl Fn(&Response) -> bool,
    ) {
        let is_right = response.as_ref().is_ok_and(is_right);
        let failure =
            (!is_right).then(|| format!("{}; expected {expected}", describe_response(response)));
        self.record_check(what, failure);
    }

    pub(super) async fn check_unknown_function(&mut self) {
        let reply = self.call(1, "no-such-function", "x", Value::Null).await;
        let is_fail = |reply: &Response| matches!(reply, Response::Fail(_));
        self.check_response("an unknown function", &reply, "`fail`", is_fail);
    }

    pub(super) async fn run_steps(&mut self, steps: &[Step], slack: LeaseSlack) {
        let renews = self.client.hello.renews == Some(Renews::Background);
        for step in steps {
            if !self.client.supports(step.requires) {
                continue;
            }
            let failure = match step.repeat {
                Repeat::UntilExpiry { .. } if renews => {
                    self.record_check("leases are renewed in the background", None);
                    continue;
                }
                Repeat::UntilExpiry { grant, ttl_ms } => {
                    let lifetime = lease_lifetime(self.results.of(grant), ttl_ms, slack);
                    let failure = self
                        .run_step(step, lifetime.saturating_add(FREE_WITHIN))
                        .await;
                    failure.map(|failure| format!("{failure}. {BACKGROUND_HINT}"))
                }
                Repeat::Collecting => self.run_step(step, TIMEOUT).await,
                _ => self.run_step(step, Duration::ZERO).await,
            };
            self.record_check(step.what, failure);
        }
    }

    /// Repeats a request until its reply is as expected. After `within`, describes the last reply.
    async fn run_step(&mut self, step: &Step, within: Duration) -> Option<String> {
        let request = &step.request;
        let started = Instant::now();
        let may_block = request.f == "acquire" && self.client.acquire_waits();
        let mut collected = Vec::new();
        loop {
            let derived = step.argument.map(|derive| derive(&self.results));
            let value = derived.unwrap_or_else(|| request.value.clone());
            let mut reply = self
                .call(request.thread, request.f, &request.key, value)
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
                // A library that can only block cannot refuse a lock.
                (None, Ok(Response::Info(error))) if may_block && error.starts_with("timeout") => {
                    return None;
                }
                (None, _) => "`fail`".to_owned(),
            };
            if started.elapsed() >= within {
                return Some(format!(
                    "{}; expected {expected}",
                    describe_response(&reply)
                ));
            }
            tokio::time::sleep(SHORT_TIMEOUT / 10).await;
        }
    }

    /// Checks the operations that holders send to a protected resource.
    pub(super) async fn check_resource_writes(&mut self) {
        let with = |v: u64| move |response: &Response| matches!(response, Response::Ok(value) if value["v"] == v);
        let is_nothing = |response: &Response| *response == Response::Ok(Value::Null);
        if self.client.supports("get") {
            let response = self.call(1, "get", "r", Value::Null).await;
            self.check_response(
                "get of an unwritten key",
                &response,
                "`ok` with null",
                is_nothing,
            );
        }
        for (v, token) in [(1, 5), (2, 7)] {
            let value = json!({ "v": v, "token": token });
            let response = self.call(1, "put", "r", value).await;
            let what = format!("put with token {token}");
            self.check_response(&what, &response, "`ok`", |response| {
                matches!(response, Response::Ok(_))
            });
        }
        let late = self
            .call(2, "put", "r", json!({ "v": 3, "token": 6 }))
            .await;
        let last = match &late {
            Ok(Response::Fail(_)) => {
                self.record_check(
                    "put with token 6 after 7: rejected, as fencing requires",
                    None,
                );
                2
            }
            _ => {
                let ok = |response: &Response| matches!(response, Response::Ok(_));
                self.check_response("put with token 6 after 7", &late, "`ok`, or `fail`", ok);
                self.record_check("tokens are not checked: unsafe for fenced holders", None);
                3
            }
        };
        if self.client.supports("get") {
            let response = self.call(1, "get", "r", Value::Null).await;
            let expected = format!("`ok` with {{\"v\": {last}}}");
            self.check_response("get of the last write", &response, &expected, with(last));
        }
    }

    /// Sends the workload's update operation, with `number` as its value.
    pub(super) async fn send_update(
        &mut self,
        checks: &ClientChecks,
        number: u64,
        timeout: Duration,
    ) -> Result<Response, CallError> {
        let update = (checks.fixed_update.clone()).unwrap_or_else(|| (checks.update)(number));
        let request = Request {
            thread: update.thread,
            node: self.server.as_deref(),
            f: update.f,
            key: (update.exact_key).unwrap_or_else(|| self.results.key(&update.key).into()),
            value: update.value,
            timeout,
        };
        self.client.call(&request, timeout + SLACK).await
    }

    pub(super) fn check_update_did_not_succeed(
        &mut self,
        when: &str,
        response: &Result<Response, CallError>,
    ) {
        let expected = "`info`, or `fail` if nothing was sent, within the timeout";
        let is_right = |response: &Response| !matches!(response, Response::Ok(_));
        self.check_response(&format!("an update {when}"), response, expected, is_right);
    }

    /// Checks that an update reported as `fail` did not take effect, and that the client
    /// reconnects.
    pub(super) async fn check_read_back_and_reconnect(
        &mut self,
        checks: &ClientChecks,
        when: &str,
        value: u64,
        response: &Result<Response, CallError>,
    ) {
        // Read the value before another update overwrites it.
        let took_effect = match (checks.read_back.or(checks.list_updates), response) {
            (Some(read), Ok(Response::Fail(_))) => {
                tokio::time::sleep(2 * SHORT_TIMEOUT).await;
                let update = (checks.update)(value);
                match self.call(5, read, &update.key, Value::Null).await {
                    Ok(Response::Ok(Value::Array(all))) => all.contains(&update.value),
                    found => found == Ok(Response::Ok(update.value)),
                }
            }
            _ => false,
        };
        if took_effect {
            let failure = "`fail`, but the value was written later; expected `info`";
            self.record_check(format!("the update {when}"), Some(failure.to_owned()));
        }
        let mut latest = "no response".to_owned();
        let back = async {
            loop {
                let response = self.send_update(checks, 1, TIMEOUT).await;
                // An earlier update with an unknown outcome may need them too.
                self.send_follow_ups().await;
                if matches!(response, Ok(Response::Ok(_))) {
                    break;
                }
                latest = describe_response(&response);
                tokio::time::sleep(SHORT_TIMEOUT / 5).await;
            }
        };
        let has_recovered = tokio::time::timeout(RECONNECT_WITHIN, back).await.is_ok();
        let failure = (!has_recovered).then(|| {
            format!("no update succeeded within {RECONNECT_WITHIN:?}; the last one got {latest}")
        });
        self.record_check(format!("recovers {when}"), failure);
    }
}

/// How long an abandoned lock may stay taken. The granted TTL may exceed the requested one.
fn lease_lifetime(grant: &Value, requested_ms: u64, slack: LeaseSlack) -> Duration {
    let ttl =
        Duration::from_millis(Lease::of_json(grant).map_or(requested_ms, |lease| lease.ttl_ms));
    ttl.mul_f64(slack.expiry_factor) + Duration::from_nanos(slack.lock_delay_ns)
}

pub(super) fn describe_response(response: &Result<Response, CallError>) -> String {
    match response {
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
    fn lease_lifetime_is_the_granted_ttl_plus_declared_slack() {
        let seconds = |grant, slack| lease_lifetime(&grant, 2000, slack).as_secs();
        let consul = LeaseSlack {
            expiry_factor: 2.0,
            lock_delay_ns: 15_000_000_000,
        };
        assert_eq!(seconds(Value::Null, LeaseSlack::default()), 2);
        assert_eq!(seconds(json!({"ttl_ms": 10_000}), consul), 35);
    }
}
