//! The cluster that `--attach` tests.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use report::results::short_id;

use super::health::HealthCheck;
use super::service::Service;

/// The running cluster that all cells of a suite test.
pub struct AttachedCluster {
    pub services: BTreeMap<String, Vec<Service>>,
    /// The prefix under which every run stores its keys.
    pub key_prefix: String,
    /// A script that prints the running version.
    pub version: Option<String>,
    pub health: HealthCheck,
    /// The reason why no further cell may run.
    pub halted: OnceLock<String>,
}

impl AttachedCluster {
    /// A key prefix that no other run has.
    pub fn fresh_key_prefix(&self) -> String {
        format!("{}{}{}/", self.key_prefix, short_id(), short_id())
    }
}
