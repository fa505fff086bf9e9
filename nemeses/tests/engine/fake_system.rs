//! A deployed system on the in-memory cluster, whose every operation succeeds after a moment.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use cluster::actions::Action;
use cluster::actions::script::Script;
use nemeses::{ClusterAccess, Deployment, PodRemoval};

use crate::fake::FakeCluster;
use crate::fixture::roster;

const STEP: Duration = Duration::from_millis(300);

pub struct FakeSystem {
    cluster: Arc<FakeCluster>,
    members: Mutex<Vec<String>>,
    /// The `heal` command of user-defined faults.
    heal: Option<String>,
}

impl FakeSystem {
    pub fn new(cluster: &Arc<FakeCluster>, heal: Option<&str>) -> Arc<FakeSystem> {
        Arc::new(FakeSystem {
            cluster: Arc::clone(cluster),
            members: Mutex::new(roster(cluster).servers),
            heal: heal.map(str::to_owned),
        })
    }
}

#[async_trait]
impl Deployment for FakeSystem {
    fn data_dir(&self, _node: &str) -> Option<String> {
        Some("data".to_owned())
    }

    fn script(&self, _fault: u64, _node: &str) -> Result<Action, String> {
        Ok(Action::Script(Script {
            inject: "inject".to_owned(),
            verify: "verify".to_owned(),
            heal: self.heal.clone(),
            env: Vec::new(),
            timeout: STEP,
        }))
    }

    async fn expect_errors(&self, _fault: u64, _node: &str, _expected: bool) -> Result<(), String> {
        Ok(())
    }

    async fn remove_pod(&self, node: &str, _removal: PodRemoval) -> Result<String, String> {
        self.cluster.kill(node, "db", 9).await.unwrap();
        Ok(node.to_owned())
    }

    async fn move_address(&self, node: &str, _heir: Option<&str>) -> Result<String, String> {
        Ok(format!("{node} moved"))
    }

    fn spares(&self) -> Vec<String> {
        vec!["s1".to_owned()]
    }

    async fn add_member(&self, node: &str) -> Result<(), String> {
        tokio::time::sleep(STEP).await;
        self.members.lock().unwrap().push(node.to_owned());
        Ok(())
    }

    async fn remove_member(&self, node: &str) -> Result<(), String> {
        tokio::time::sleep(STEP).await;
        self.members.lock().unwrap().retain(|member| member != node);
        Ok(())
    }

    async fn reported_members(&self) -> Result<Vec<String>, String> {
        Ok(self.members.lock().unwrap().clone())
    }

    async fn reconfigure(&self, _fault: u64, _node: &str) -> Result<(), String> {
        Ok(())
    }

    async fn wait_ready(&self, _node: &str) -> Result<String, String> {
        tokio::time::sleep(STEP).await;
        Ok("1.0".to_owned())
    }
}
