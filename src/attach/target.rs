//! The cluster that `--attach` tests.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use report::results::short_id;

use super::health::HealthCheck;
use super::service::Service;

/// The running cluster that all cells of a suite test.
pub struct Attach {
    pub services: BTreeMap<String, Vec<Service>>,
    /// The common start of all runs' key prefixes.
    pub key_prefix: String,
    /// A script that prints the running version.
    pub version: Option<String>,
    pub health: HealthCheck,
    /// The reason why no further cell may run.
    pub halted: OnceLock<String>,
}

impl Attach {
    /// A key prefix that no other run has.
    pub fn fresh_prefix(&self) -> String {
        format!("{}{}{}/", self.key_prefix, short_id(), short_id())
    }
}
