//! A cell: one test of a suite.

use std::sync::Arc;

use cluster::Backend;
use history::Lease;
use nemeses::{PlannedFault, Roster, Timing};
use params::Params;
use records::result::Known;
use serde_json::{Map, Value};
use systems::System;
use workloads::Workload;

use super::command::UserCommand;
use super::phases::Step;
use super::schedule::Schedule;
use super::workloads::CellWorkload;
use super::zones::Zones;
use super::{Expect, Warning};
use support::attached::target::AttachedCluster;

/// One test, with every setting resolved.
#[derive(Clone)]
pub struct Cell {
    pub suite: String,
    /// An id that is stable across runs.
    pub id: String,
    /// The first workload, which the cell's defaults follow.
    pub workload: &'static dyn Workload,
    pub workload_params: Params,
    /// The workloads that run beside the first.
    pub further_workloads: Vec<CellWorkload>,
    /// The command of the workload `command`.
    pub command: Option<UserCommand>,
    pub phases: Vec<Step>,
    /// Whether requests come in bursts when a leader is elected or a fault ends.
    pub sends_bursts: bool,
    /// Whether every server is sent probe writes at a steady rate.
    pub sends_probes: bool,
    pub compresses_history: bool,
    /// Whether the cell is skipped if its system is not installed.
    pub if_installed: bool,
    pub system: Arc<System>,
    pub system_params: Params,
    /// The resource that the workload's locks protect; unused without locks.
    pub resource: Arc<System>,
    pub resource_params: Params,
    /// The seed; if the suite gives none, a random one is chosen when the run starts.
    pub seed: Option<u64>,
    /// Which of the cell's times are derived.
    pub schedule: Schedule,
    pub cluster: ClusterSetup,
    pub times: Times,
    pub nemesis: NemesisPlan,
    pub checks: Checks,
}

/// The nodes of a cell, and where they run.
#[derive(Clone)]
pub struct ClusterSetup {
    /// The number of servers.
    pub nodes: usize,
    /// The number of further nodes that membership faults may add.
    pub spares: usize,
    pub zones: Zones,
    pub volume: super::Volume,
    pub backend: Backend,
    /// The `image` that the suite names.
    pub image: Option<String>,
    /// The running services to test, if schism does not start the system.
    pub attach: Option<Arc<AttachedCluster>>,
}

/// The time limits of a cell, in nanoseconds.
#[derive(Clone, Copy)]
pub struct Times {
    /// How long the system may take to start.
    pub start_within: u64,
    /// How long operations are generated.
    pub time_limit: u64,
    /// How long one operation may take.
    pub op_timeout: u64,
    /// How long the cluster may take to recover after the faults.
    pub settle: u64,
}

/// The faults of a cell.
#[derive(Clone)]
pub struct NemesisPlan {
    /// The faults, sorted by start time once the random ones have been drawn.
    pub faults: Vec<PlannedFault>,
    /// The names of the faults to draw a random plan from.
    pub random_faults: Vec<String>,
    /// The maximum number of servers that faults affect at once.
    pub max_harmed: Option<usize>,
}

/// What a cell asserts, and how it is checked.
#[derive(Clone)]
pub struct Checks {
    /// The properties that the cell asserts. Violations of others are only reported.
    pub asserts: Vec<String>,
    /// Whether `asserts` is the default: all properties that the workload can check.
    pub asserts_all: bool,
    /// The expected verdict, if it is not that every asserted property holds.
    pub expect: Option<Expect>,
    /// The first version of the system to which `expect` does not apply.
    pub fixed_in: Option<String>,
    /// Known violations, which do not fail the run until they expire.
    pub known: Vec<Known>,
    /// The minimum number of successful operations for a conclusive verdict.
    pub min_ok: u64,
    /// Functions and faults that must occur, in addition to every planned fault.
    pub required: Option<Vec<String>>,
    pub checker_params: Map<String, Value>,
    pub custom_checkers: support::check::custom::CustomCheckers,
    /// The budgets of each checker.
    pub limits: support::check::Limits,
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
    /// A warning about this cell.
    pub fn warning(&self, message: String) -> Warning {
        let cell = Some(self.id.clone());
        Warning { cell, message }
    }

    /// The nodes of the cell, by role.
    pub fn roster(&self) -> Roster {
        let clients = self.placement().client_nodes;
        Roster {
            servers: (1..=self.cluster.nodes)
                .map(|number| format!("n{number}"))
                .collect(),
            clients: (1..=clients).map(|number| format!("c{number}")).collect(),
            others: self
                .system
                .role_nodes()
                .cloned()
                .chain(self.has_resource().then(|| VAULT.to_owned()))
                .collect(),
        }
    }

    /// Validates a fault as written against the cell's nodes, zones and timeouts.
    pub fn plan_fault(
        &self,
        fault: &'static nemeses::Fault,
        raw: nemeses::RawFault,
    ) -> Result<PlannedFault, nemeses::Error> {
        PlannedFault::in_zones(
            fault,
            raw,
            &self.roster(),
            &self.cluster.zones.nodes,
            &self.timing(),
        )
    }

    /// The roster with the spare nodes as further servers.
    pub fn roster_with_spares(&self) -> Roster {
        let servers = (1..=self.cluster.nodes + self.cluster.spares)
            .map(|number| format!("n{number}"))
            .collect();
        Roster {
            servers,
            ..self.roster()
        }
    }

    /// The system or resource that runs on a node.
    pub fn system_on_node(&self, node: &str) -> &System {
        if node == VAULT {
            &self.resource
        } else {
            &self.system
        }
    }

    /// The directory of a run's copy of the system, relative to the run directory.
    pub fn system_dir(&self) -> String {
        match self.system.name() {
            "nodes" => "nodes.system/nodes".to_owned(),
            name => name.to_owned(),
        }
    }

    /// The directory of a run's copy of the resource, which may have the same name as the system.
    pub fn resource_dir(&self) -> String {
        let name = self.resource.name();
        if name == "nodes" || name.eq_ignore_ascii_case(self.system.name()) {
            format!("{name}.resource/{name}")
        } else {
            name.to_owned()
        }
    }

    /// The functions and faults that must occur.
    pub fn required_coverage(&self) -> Vec<String> {
        self.checks.required.clone().unwrap_or_default()
    }

    /// Whether the workload has a protected resource.
    pub fn has_resource(&self) -> bool {
        self.workload.vault(&self.workload_params).is_some()
    }

    /// Whether the operations come from the system's `[events]` instead of from clients.
    pub fn is_observed(&self) -> bool {
        self.workload.name() == workloads::OBSERVED
    }

    /// Whether the run ends with its workload's script.
    pub fn is_scripted(&self) -> bool {
        self.workload
            .declaration(&self.workload_params)
            .is_some_and(|it| it.is_scripted)
    }

    /// Whether faults can target a lock holder.
    pub fn has_holders(&self) -> bool {
        self.has_resource() || self.is_observed()
    }

    /// The servers and role nodes that an `on` key of the system selects.
    pub fn nodes_for_placement(&self, on: &systems::roles::Placement) -> Vec<String> {
        let nodes = self
            .roster()
            .servers
            .into_iter()
            .chain(self.system.role_nodes().cloned());
        nodes.filter(|node| self.system.is_on(on, node)).collect()
    }

    /// A copy of the cell with fresh instances of the system and resource definitions, for use with
    /// one cluster.
    pub fn with_fresh_definitions(&self) -> Cell {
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

    /// The longest and the shortest election timeout that the system has during a run.
    pub fn system_timing(&self) -> systems::Timing {
        let mut all = self.system.timing(&self.system_params);
        // Each rolling restart changes the parameters that the previous one left.
        let mut changed = None;
        for fault in &self.nemesis.faults {
            if fault.system_params.iter().next().is_some() {
                let before = changed.as_ref().unwrap_or(&self.system_params);
                let params = before.merged(&fault.system_params);
                let timing = self.system.timing(&params);
                let minimums = [all.election_timeout_min, timing.election_timeout_min];
                all.election_timeout_min = minimums.into_iter().flatten().min();
                all.election_timeout = all.election_timeout.max(timing.election_timeout);
                changed = Some(params);
            }
        }
        all
    }

    /// The lease that clients request, and the system's timeouts.
    pub fn timing(&self) -> Timing {
        let header = self.workload.header_params(&self.workload_params);
        let system = self.system_timing();
        Timing {
            ttl_ns: header
                .get(Lease::TTL_MS)
                .and_then(Value::as_u64)
                .map(|ms| ms * 1_000_000)
                .or_else(|| {
                    self.is_observed()
                        .then(|| self.system.lease_ns(&self.system_params))?
                }),
            election_timeout_ns: system.election_timeout,
            election_timeout_ns_min: system.election_timeout_min,
            op_timeout_ns: Some(self.times.op_timeout),
        }
    }
}

/// The name of the protected resource's node.
pub const VAULT: &str = "vault";
