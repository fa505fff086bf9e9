//! One test of a suite.

use std::sync::Arc;

use cluster::Backend;
use nemeses::{PlannedFault, Roster, Timing};
use params::Params;
use report::result::Known;
use serde_json::{Map, Value};
use systems::System;
use workloads::Workload;

use super::Expect;
use super::schedule::Schedule;
use crate::attach::target::Attach;

/// One test, with everything explicit.
#[derive(Clone)]
pub struct Cell {
    /// The suite that it belongs to.
    pub suite: String,
    /// Stable id.
    pub id: String,
    /// The workload.
    pub workload: &'static dyn Workload,
    /// Its parameters.
    pub workload_params: Params,
    /// The system under test.
    pub system: Arc<System>,
    /// Its parameters.
    pub system_params: Params,
    /// What the locks of the workload protect, if it has any.
    pub resource: Arc<System>,
    /// Its parameters.
    pub resource_params: Params,
    /// How many server nodes.
    pub nodes: usize,
    /// How many further nodes membership faults may add.
    pub spares: usize,
    /// What nodes are made of.
    pub backend: Backend,
    /// The `image` that the suite names.
    pub image: Option<String>,
    /// The running services to test, if schism does not start the system.
    pub attach: Option<Arc<Attach>>,
    /// How long the system may take to start, in nanoseconds.
    pub start_within: u64,
    /// How long operations are generated, in nanoseconds.
    pub time_limit: u64,
    /// How long one operation may take, in nanoseconds.
    pub op_timeout: u64,
    /// How long the cluster may take to be whole again after the faults, in nanoseconds.
    pub settle: u64,
    /// The seed; drawn when the run starts if the spec gives none.
    pub seed: Option<u64>,
    /// The faults, in the order of their time.
    pub faults: Vec<PlannedFault>,
    /// Families of faults to draw a plan from; empty for none.
    pub random_faults: Vec<String>,
    /// At most so many servers are harmed at once.
    pub max_harmed: Option<usize>,
    /// The result that must come out, if that is not "every asserted property passed".
    pub expect: Option<Expect>,
    /// The first version of the system to which `expect` does not apply.
    pub fixed_in: Option<String>,
    /// Violations that are known, and not red until their day has passed.
    pub known: Vec<Known>,
    /// The properties that the cell asserts. Violations of others are reported, and no more.
    pub asserts: Vec<String>,
    /// Whether nobody chose them: they are all that the workload shows, as far as it can be seen.
    pub asserts_all: bool,
    /// Operations that must be done at least for a verdict to mean something.
    pub min_ok: u64,
    /// Functions and faults that must be seen, in addition to every planned fault.
    pub required: Option<Vec<String>>,
    /// Parameters for the checkers.
    pub checker_params: Map<String, Value>,
    /// Its custom checkers.
    pub custom_checkers: crate::check::custom::CustomCheckers,
    /// Which of its times are derived.
    pub schedule: Schedule,
}

impl std::fmt::Debug for Cell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cell")
            .field("suite", &self.suite)
            .field("id", &self.id)
            .finish()
    }
}

impl Cell {
    /// The nodes of the cell by what they are for.
    pub fn roster(&self) -> Roster {
        let clients = self.workload.placement(&self.workload_params).client_nodes;
        Roster {
            servers: (1..=self.nodes)
                .map(|number| format!("n{number}"))
                .collect(),
            clients: (1..=clients).map(|number| format!("c{number}")).collect(),
            others: self
                .system
                .role_nodes()
                .cloned()
                .chain(self.has_vault().then(|| VAULT.to_owned()))
                .collect(),
        }
    }

    /// The roster with the spare nodes as further servers.
    pub fn roster_with_spares(&self) -> Roster {
        let servers = (1..=self.nodes + self.spares)
            .map(|number| format!("n{number}"))
            .collect();
        Roster {
            servers,
            ..self.roster()
        }
    }

    /// The system or resource that runs on a node.
    pub fn definition(&self, node: &str) -> &System {
        if node == VAULT {
            &self.resource
        } else {
            &self.system
        }
    }

    /// Where a run keeps its copy of the system, relative to its directory.
    pub fn system_dir(&self) -> String {
        match self.system.name() {
            "nodes" => "nodes.system/nodes".to_owned(),
            name => name.to_owned(),
        }
    }

    /// The same for the resource, which may have the same name as the system.
    pub fn resource_dir(&self) -> String {
        let name = self.resource.name();
        match name == "nodes" || name.eq_ignore_ascii_case(self.system.name()) {
            true => format!("{name}.resource/{name}"),
            false => name.to_owned(),
        }
    }

    /// Functions and faults that must be seen.
    pub fn required(&self) -> Vec<String> {
        self.required.clone().unwrap_or_default()
    }

    /// Whether its locks protect something.
    pub fn has_vault(&self) -> bool {
        self.workload.vault(&self.workload_params).is_some()
    }

    /// Whether its operations come from the system's `[events]` instead of clients.
    pub fn is_observed(&self) -> bool {
        self.workload.name() == workloads::OBSERVED
    }

    /// Whether faults can target a lock holder.
    pub fn has_holders(&self) -> bool {
        self.has_vault() || self.is_observed()
    }

    /// The servers and role nodes that an `on` key of the system selects.
    pub fn nodes_on(&self, on: &systems::roles::Placement) -> Vec<String> {
        let nodes = self
            .roster()
            .servers
            .into_iter()
            .chain(self.system.role_nodes().cloned());
        nodes.filter(|node| self.system.is_on(on, node)).collect()
    }

    /// The same cell with instances of its definitions, for one cluster.
    pub fn instance(&self) -> Cell {
        let is_default = Arc::ptr_eq(&self.resource, &systems::VAULT);
        Cell {
            system: self.system.instance(),
            resource: if is_default {
                self.resource.clone()
            } else {
                self.resource.instance()
            },
            ..self.clone()
        }
    }

    /// The system's parameters at the start, and after each rolling restart that changes them.
    pub fn all_system_params(&self) -> Vec<Params> {
        let mut all = vec![self.system_params.clone()];
        for fault in &self.faults {
            all.push(all[all.len() - 1].merged(&fault.system_params));
            all.dedup();
        }
        all
    }

    /// The longest and the shortest election timeout that the system has during a run.
    pub fn system_timing(&self) -> systems::Timing {
        let all = self.all_system_params();
        let timings = || all.iter().map(|params| self.system.timing(params));
        systems::Timing {
            election_timeout: timings().filter_map(|timing| timing.election_timeout).max(),
            election_timeout_min: timings()
                .filter_map(|timing| timing.election_timeout_min)
                .min(),
        }
    }

    /// The lease that clients ask for, and the system's timeouts.
    pub fn timing(&self) -> Timing {
        let header = self.workload.header_params(&self.workload_params);
        let system = self.system_timing();
        Timing {
            ttl_ns: header
                .get("ttl_ms")
                .and_then(Value::as_u64)
                .map(|ms| ms * 1_000_000)
                .or(self
                    .system
                    .lease_ns(&self.system_params)
                    .filter(|_| self.is_observed())),
            election_timeout_ns: system.election_timeout,
            election_timeout_ns_min: system.election_timeout_min,
            op_timeout_ns: Some(self.op_timeout),
        }
    }
}

/// The name of the vault's node.
pub const VAULT: &str = "vault";
