//! The cluster that `--attach` tests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster::{Cluster, ClusterSpec};
use records::results::short_id;
use systems::System;

use super::health::HealthCheck;
use super::kubernetes::{AttachedPods, LivePods};
use super::service::Service;

/// The running cluster that all cells of a suite test.
pub struct AttachedCluster {
    /// The services on each SSH host, by node.
    pub services: BTreeMap<String, Vec<Service>>,
    /// The pods that run the services, unless they are on SSH hosts.
    pub pods: Option<Arc<AttachedPods>>,
    /// The prefix under which every run stores its keys.
    pub key_prefix: String,
    /// A script that prints the running version.
    pub version: Option<String>,
    pub health: HealthCheck,
    pub halted: Mutex<Option<String>>,
}

impl AttachedCluster {
    /// Creates the nodes of a run with this many servers, which can attach to their services.
    pub async fn create_cluster(
        &self,
        spec: &ClusterSpec,
        isolated: &[String],
        system: &System,
        servers: usize,
    ) -> anyhow::Result<(Cluster, Option<Arc<LivePods>>)> {
        let Some(pods) = &self.pods else {
            let attached = Vec::from_iter(self.services.keys().cloned());
            let cluster = cluster::create_attached(spec, isolated, &attached).await;
            return Ok((cluster?, None));
        };
        let (cluster, pods) = pods.create_cluster(spec, servers, system).await?;
        Ok((cluster, Some(pods)))
    }

    /// The attached services of a node; none if it is not a server.
    pub fn services_of(&self, node: &str, pods: Option<&LivePods>) -> Vec<Service> {
        match pods {
            Some(pods) => pods.services(node),
            None => self.services.get(node).cloned().unwrap_or_default(),
        }
    }

    /// Whether each run deploys a cluster of its own, which holds no one else's data.
    pub fn is_deployed(&self) -> bool {
        self.pods.as_ref().is_some_and(|pods| pods.are_deployed())
    }

    /// The reason why no further cell may run.
    pub fn halted(&self) -> MutexGuard<'_, Option<String>> {
        self.halted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A key prefix that no other run has.
    pub fn fresh_key_prefix(&self) -> String {
        format!("{}{}{}/", self.key_prefix, short_id(), short_id())
    }
}
