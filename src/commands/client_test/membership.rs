//! Tries a system's membership hooks, through the code that runs them in a test.

use history::clock::Clock;
use nemeses::Deployment;

use super::TestCluster;
use super::session::CheckResult;
use crate::run::live_system::LiveSystem;

/// The size of a cluster that keeps its quorum when a member is removed.
pub(super) const NODES_MIN: u8 = 3;

impl TestCluster<'_> {
    /// Lists the members, removes a follower, and adds it again. Stops at the first failure.
    pub(super) async fn check_membership(&self) -> anyhow::Result<Vec<CheckResult>> {
        let leader = self.pick_leader_or_first_server().await;
        let mut servers = self.layout.servers.iter();
        let member = servers
            .rfind(|name| Some(*name) != leader.as_ref())
            .expect("there are several servers");
        let (sink, _events) = tokio::sync::mpsc::unbounded_channel();
        let clients = Default::default();
        let system = LiveSystem::new(
            self.cell,
            &self.cluster,
            &self.observers,
            &self.exits,
            clients,
            Clock::start(),
            sink,
        )
        .await?;
        let mut checks = Vec::new();
        let mut passes = |what: String, failure: Option<String>| {
            let has_passed = failure.is_none();
            checks.push(CheckResult::new("membership", what, failure));
            has_passed
        };
        let list = async || system.reported_members().await.err();
        if passes("`list` names every server".to_owned(), list().await)
            && passes(
                format!("`remove` removes {member}"),
                system.remove_member(member).await.err(),
            )
            && passes(
                format!("{member} joins again"),
                system.add_member(member).await.err(),
            )
        {
            passes(format!("`list` names {member} again"), list().await);
        }
        system.stop_observers();
        Ok(checks)
    }
}
