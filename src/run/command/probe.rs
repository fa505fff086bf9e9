//! Shows through the system's own client whether it serves requests after recovery. A command's tests
//! tolerate errors, so they cannot show that.

use std::time::Duration;

use checkers::suspicions::{Symptom, Unready};
use serde_json::Value;
use workloads::client_checks::{self, call};

use crate::run::client_session::{ErrorCode, Request, Response};
use crate::run::observe::Observer;

const KEY: &str = "schism-probe";
const TIMEOUT: Duration = Duration::from_secs(3);

/// Requests that the system served before the faults.
pub(in crate::run) struct RecoveryProbe {
    client: Observer,
    servers: Vec<String>,
    /// Each request, and whether every server served it.
    requests: Vec<(client_checks::Request, bool)>,
}

impl RecoveryProbe {
    /// Finds the first built-in workload whose write succeeds, preferring one that is read back.
    pub async fn find(client: Observer, servers: Vec<String>) -> Option<RecoveryProbe> {
        let mut probe = RecoveryProbe {
            client,
            servers,
            requests: Vec::new(),
        };
        let mut all = Vec::from_iter(workloads::driven().filter_map(|workload| {
            let checks = workload.client_checks()?;
            Some((
                (checks.update)(1),
                checks.read_back.map(|f| call(f, Value::Null)),
            ))
        }));
        all.sort_by_key(|(_, read)| read.is_none());
        for (write, read) in all {
            for request in std::iter::once(write).chain(read) {
                if probe.client.supports(request.f) {
                    let failed = probe.failures(&request, &[]).await.len();
                    probe
                        .requests
                        .extend((failed < probe.servers.len()).then_some((request, failed == 0)));
                }
            }
            if !probe.requests.is_empty() {
                return Some(probe);
            }
        }
        None
    }

    /// The first request that the servers which are not `down` no longer serve as they did.
    pub async fn check(&mut self, down: &[String]) -> Option<Unready> {
        let up = self.servers.iter().filter(|it| !down.contains(it)).count();
        for (request, is_everywhere) in self.requests.clone() {
            let mut failures = self.failures(&request, down).await;
            let f = request.f;
            let is_total = failures.len() == up;
            failures.sort_by_key(|(_, why)| ErrorCode::of(why) != ErrorCode::NotLeader);
            if let Some((node, why)) = failures.pop().filter(|_| is_total || is_everywhere) {
                let why = format!("`{f}` worked before the faults, and fails at {node} ({why})");
                // Only a client that answers can show that a server does not.
                let symptom = if self.client.has_exited() {
                    Symptom::Unobserved
                } else {
                    Symptom::Failing
                };
                return Some(Unready::new(symptom, (!is_total).then_some(&node), why));
            }
        }
        None
    }

    /// Sends a request to each server, and returns those that did not serve it, with their errors.
    async fn failures(
        &mut self,
        request: &client_checks::Request,
        down: &[String],
    ) -> Vec<(String, String)> {
        let mut failures = Vec::new();
        for (thread, node) in (0..).zip(&self.servers).filter(|it| !down.contains(it.1)) {
            let request = Request {
                thread,
                node: Some(node),
                f: request.f,
                key: KEY.into(),
                value: request.value.clone(),
                timeout: TIMEOUT,
            };
            match self.client.call(0, &request, 2 * TIMEOUT).await {
                Ok(Response::Ok(_)) => {}
                Ok(Response::Fail(why)) if ErrorCode::of(&why) == ErrorCode::Held => {}
                Ok(Response::Fail(why) | Response::Info(why)) => failures.push((node.clone(), why)),
                Err(error) => failures.push((node.clone(), error.to_string())),
            }
        }
        failures
    }
}
