//! The cluster that `--attach` tests.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use cluster::{Cluster, ClusterSpec};
use report::results::short_id;

use super::health::HealthCheck;
use super::kubernetes::AttachedPods;
use super::service::Service;

/// The running cluster that all cells of a suite test.
pub struct AttachedCluster {
    pub services: BTreeMap<String, Vec<Service>>,
    /// The pods that run the services, unless they are on SSH hosts.
    pub pods: Option<AttachedPods>,
    /// The prefix under which every run stores its keys.
    pub key_prefix: String,
    /// A script that prints the running version.
    pub version: Option<String>,
    pub health: HealthCheck,
    /// The reason why no further cell may run.
    pub halted: OnceLock<String>,
}

impl AttachedCluster {
    /// Creates the nodes of a run; those of the servers can attach to their services.
    pub async fn create_cluster(
        &self,
        spec: &ClusterSpec,
        isolated: &[String],
    ) -> Result<Cluster, cluster::Error> {
        let attached = Vec::from_iter(self.services.keys().cloned());
        match &self.pods {
            Some(pods) => cluster::create_in_pods(spec, &pods.agent_pods()).await,
            None => cluster::create_attached(spec, isolated, &attached).await,
        }
    }

    /// A key prefix that no other run has.
    pub fn fresh_key_prefix(&self) -> String {
        format!("{}{}{}/", self.key_prefix, short_id(), short_id())
    }
}
