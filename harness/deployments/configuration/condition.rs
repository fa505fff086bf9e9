//! What keeps a test of the copy from speaking for the original, and what is wrong with the original
//! whatever a test shows. An assessment decides on which events each of them bears.

use serde::{Deserialize, Serialize};

use super::Risk;

/// A way in which the test differs, or may differ, from the original.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    /// The copy may lack a setting.
    Settings,
    /// The copy runs another release series.
    Version,
    /// The number of servers is a guess.
    Members,
    /// Patroni's dynamic configuration is taken from `bootstrap.dcs`.
    DynamicConfiguration,
    /// The copy enables JetStream, and the files do not.
    Jetstream,
    /// The number of a stream's replicas is a guess.
    Replicas,
    /// Servers share a host, and each has its own node in the copy.
    SharedHost,
    /// A reboot empties a data directory.
    TemporaryData {
        /// Whether a restart of the server does too, as in a container without a volume.
        on_restart: bool,
        on_all_servers: bool,
    },
    /// The original has much more data.
    DataSize { megabytes: u64 },
    /// The copy lacks a watchdog or a script that stops a former leader.
    Fencing,
    /// This host cannot inject a fault.
    Faults,
    /// A lost host is only a killed process.
    HostLoss,
    /// The copies of an application work side by side, and nothing shows that they may.
    SharedWork,
}

impl Condition {
    /// The names by which a user waives them.
    pub const NAMES: [&str; 13] = [
        "settings",
        "version",
        "members",
        "dynamic-configuration",
        "jetstream",
        "replicas",
        "shared-host",
        "temporary-data",
        "data-size",
        "fencing",
        "faults",
        "host-loss",
        "shared-work",
    ];

    pub fn name(self) -> &'static str {
        let index = match self {
            Condition::Settings => 0,
            Condition::Version => 1,
            Condition::Members => 2,
            Condition::DynamicConfiguration => 3,
            Condition::Jetstream => 4,
            Condition::Replicas => 5,
            Condition::SharedHost => 6,
            Condition::TemporaryData { .. } => 7,
            Condition::DataSize { .. } => 8,
            Condition::Fencing => 9,
            Condition::Faults => 10,
            Condition::HostLoss => 11,
            Condition::SharedWork => 12,
        };
        Condition::NAMES[index]
    }
}

/// A mistake in the files that is a risk without any run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Defect {
    /// A server never syncs its writes.
    NoSync,
    /// A server syncs its writes shortly after it has acknowledged them.
    AsynchronousCommit,
    /// A member founds a cluster of its own whenever it starts.
    ForcedNewCluster,
    ExpiredCertificate,
}

impl Defect {
    /// The id of the event in which it does harm, and that harm.
    pub fn harm(self) -> (&'static str, Risk) {
        match self {
            Defect::NoSync | Defect::AsynchronousCommit => ("power-loss", Risk::LostWrites),
            Defect::ForcedNewCluster => ("rolling-restart", Risk::TwoLeaders),
            Defect::ExpiredCertificate => ("rolling-restart", Risk::NoRecovery),
        }
    }
}
