//! The servers, zones and services for which events are repeated.

/// What events are repeated for, besides a system's roles.
#[derive(Default)]
pub struct Topology {
    /// What the user calls `n1`, `n2` and so on.
    pub members: Vec<String>,
    /// For each member, the index of the first one with the same settings; empty if that is not known.
    pub kinds: Vec<usize>,
    /// For each member, the index of the first one on the same host; empty if each has its own.
    pub hosts: Vec<usize>,
    /// The nodes of each zone.
    pub zones: Vec<(String, Vec<String>)>,
    /// Whether one event stands for all servers, or zones, with the same settings.
    pub shares_events: bool,
    /// `SYSTEM@VERSION`.
    pub upgrade: Option<String>,
    /// A supporting service that runs on the servers' hosts.
    pub colocated: Option<SupportingService>,
    /// How long a server may take to receive all data.
    pub transfer_ns: u64,
    /// What an application's user calls the cluster.
    pub cluster: String,
}

pub use deployments::configuration::SupportingService;

pub fn server_names(count: usize) -> Vec<String> {
    (1..=count).map(|number| format!("n{number}")).collect()
}
