//! Checks the optional client function `replica-state`.

use anyhow::bail;
use systems::protocol::REPLICA_STATE;
use tokio::time::Instant;
use workloads::client_checks::ClientChecks;

use super::session::{CheckSession, describe_response};
use super::timeouts::{SHORT_TIMEOUT, SLACK, TIMEOUT};
use crate::run::client_session::{Request, Response};
use crate::run::replicas::ReplicaState;
use support::error::error_text;

impl CheckSession<'_> {
    /// Checks the form of a server's state and, if the workload stores its updates, that the state
    /// shows one.
    pub(super) async fn check_replica_state(&mut self, checks: &ClientChecks, first_server: &str) {
        if !self.client.supports(REPLICA_STATE) {
            return;
        }
        let node = self.server.as_deref().unwrap_or(first_server).to_owned();
        let (before, failure) = match self.await_replica_state(&node, |_| true).await {
            Ok(state) => (state, None),
            Err(error) => (None, Some(error_text(error))),
        };
        self.record_check(REPLICA_STATE, failure);
        if let (Some(before), Some(_)) = (before, checks.read_back) {
            let failure = match self.send_update(checks, 96, TIMEOUT).await {
                Ok(Response::Ok(_)) => {
                    let has_changed = |after: &ReplicaState| after.state != before.state;
                    self.await_replica_state(&node, has_changed)
                        .await
                        .err()
                        .map(error_text)
                }
                other => Some(format!("the update: {}", describe_response(&other))),
            };
            self.record_check("replica-state shows an update", failure);
        }
    }

    /// Reads until the state is as wanted, because a server may be busy or behind.
    async fn await_replica_state(
        &mut self,
        node: &str,
        is_wanted: impl Fn(&ReplicaState) -> bool,
    ) -> anyhow::Result<Option<ReplicaState>> {
        let request = Request::to(node, REPLICA_STATE, TIMEOUT);
        let started = Instant::now();
        loop {
            let failure = match self.client.call(&request, TIMEOUT + SLACK).await {
                Ok(Response::Ok(result)) => match ReplicaState::parse(result)? {
                    Some(state) if !is_wanted(&state) => "`state` did not change".to_owned(),
                    state => return Ok(state),
                },
                other => format!("{}; expected `ok`", describe_response(&other)),
            };
            if started.elapsed() >= TIMEOUT {
                bail!(failure);
            }
            tokio::time::sleep(SHORT_TIMEOUT / 10).await;
        }
    }
}
