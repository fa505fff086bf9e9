//! The systems that generated suites run on, each configured to uphold its guarantees.

use std::sync::Arc;

use nemeses::{Fault, Requirement};
use params::Params;
use serde_json::Value;
use systems::System;
use workloads::Workload;

/// A built-in system, with the known limits of the versions that Debian ships.
#[derive(Debug, PartialEq)]
pub struct Testbed {
    pub name: &'static str,
    /// The number of servers, if it is fixed.
    pub nodes: Option<u64>,
    /// The parameters that the system needs to uphold its guarantees.
    pub params: &'static [(&'static str, &'static str)],
    /// Whether the system syncs a write before acknowledging it. Otherwise it gets no disk faults.
    pub syncs: bool,
    /// The faults under which the system revokes live leases, which lock workloads therefore skip.
    pub breaks_leases_under: &'static [&'static str],
    /// Crashes that no configuration avoids: part of the fatal log line, and the upstream issue.
    pub crashes: &'static [(&'static str, &'static str)],
    /// Whether the system needs so much CPU that no other cluster may run beside it.
    pub runs_alone: bool,
}

/// The preferred testbed: it needs no installation, and has seeded bugs.
pub const CONCLAVE: &Testbed = &Testbed::named("conclave");

/// The testbeds for workloads and faults that conclave does not support.
pub const REAL: &[Testbed] = &[
    Testbed {
        nodes: Some(3),
        // A stalled leader revokes leases: https://github.com/etcd-io/etcd/issues/15247
        breaks_leases_under: &["freeze", "disk-slow"],
        crashes: &[(
            "failed to find local ID",
            "https://github.com/etcd-io/etcd/issues/21966",
        )],
        ..Testbed::named("etcd")
    },
    Testbed {
        nodes: Some(1),
        ..Testbed::named("postgres")
    },
    Testbed {
        nodes: Some(1),
        params: &[("appendonly", "yes")],
        ..Testbed::named("redis")
    },
    Testbed {
        nodes: Some(1),
        syncs: false,
        ..Testbed::named("nats")
    },
];

/// The testbeds that only short suites use.
const SHORT_ONLY: &[Testbed] = &[
    Testbed {
        nodes: Some(3),
        params: &[("quorum-reads", "true"), ("election-timeout", "1500ms")],
        ..Testbed::named("zookeeper")
    },
    Testbed {
        nodes: Some(3),
        syncs: false,
        runs_alone: true,
        ..Testbed::named("kafka")
    },
];

pub fn all() -> impl Iterator<Item = &'static Testbed> {
    [CONCLAVE].into_iter().chain(REAL).chain(SHORT_ONLY)
}

impl Testbed {
    const fn named(name: &'static str) -> Testbed {
        Testbed {
            name,
            nodes: None,
            params: &[],
            syncs: true,
            breaks_leases_under: &[],
            crashes: &[],
            runs_alone: false,
        }
    }

    /// Sets the system of a cell, and the parameters that it needs.
    pub fn configure(&self, cell: &mut Value) {
        cell["system"] = self.name.into();
        for &(name, value) in self.params {
            cell["system-params"][name] = value.parse().map_or(value.into(), Value::Bool);
        }
    }

    pub fn is_third_party(&self) -> bool {
        self != CONCLAVE
    }

    pub fn system(&self) -> Arc<System> {
        systems::find(self.name).expect("testbeds are built in")
    }

    /// Whether the system's client has all functions of a workload.
    pub fn supports_workload(&self, workload: &dyn Workload, params: &Params) -> bool {
        let needed = workload.functions(params).into_iter().map(|(f, _)| f);
        let has_resource = workload.vault(params).is_some();
        self.system().supports(needed, has_resource)
    }

    /// Whether a fault can be injected without voiding the guarantees that are checked.
    pub fn tolerates_fault(&self, fault: &Fault, has_leases: bool) -> bool {
        let system = self.system();
        let is_met = |requirement: &Requirement| match requirement {
            Requirement::Step
            | Requirement::Function
            | Requirement::Names
            | Requirement::Switch => false,
            Requirement::DataDir => self.syncs && system.data_dir().is_some(),
            Requirement::Membership => system.membership().is_some() && self.nodes != Some(1),
            _ => true,
        };
        fault.requirements().iter().all(is_met)
            && !(has_leases && self.breaks_leases_under.contains(&fault.name()))
    }
}
