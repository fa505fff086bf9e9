//! The systems that generated suites run on, each in a configuration that keeps its promises.

use std::sync::Arc;

use nemeses::{Fault, Requirement};
use params::Params;
use systems::System;
use workloads::Workload;

/// A built-in system, and what is known about the versions that Debian ships.
#[derive(Debug, PartialEq)]
pub struct Testbed {
    pub name: &'static str,
    /// The number of servers, if it is fixed.
    pub nodes: Option<u64>,
    /// The parameters that it needs to keep its promises.
    pub params: &'static [(&'static str, &'static str)],
    /// Whether it syncs a write before acknowledging it. Otherwise it gets no disk faults.
    pub syncs: bool,
    /// The faults under which it ends live leases. Lock workloads do not get them.
    pub breaks_leases_under: &'static [&'static str],
    /// Crashes that no configuration avoids: a text of the fatal log line, and the upstream report.
    pub crashes: &'static [(&'static str, &'static str)],
}

/// The first choice: it needs no installation, and has seeded bugs.
pub const CONCLAVE: &Testbed = &Testbed::named("conclave");

/// For the workloads and faults that conclave lacks.
pub const REAL: &[Testbed] = &[
    Testbed {
        nodes: Some(3),
        // A stalled leader revokes them: https://github.com/etcd-io/etcd/issues/15247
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

impl Testbed {
    const fn named(name: &'static str) -> Testbed {
        Testbed {
            name,
            nodes: None,
            params: &[],
            syncs: true,
            breaks_leases_under: &[],
            crashes: &[],
        }
    }

    pub fn is_real(&self) -> bool {
        self != CONCLAVE
    }

    pub fn system(&self) -> Arc<System> {
        systems::find(self.name).expect("testbeds are built in")
    }

    /// Whether its client has the functions of a workload.
    pub fn supports_workload(&self, workload: &dyn Workload, params: &Params) -> bool {
        let needed = workload.functions(params).into_iter().map(|(f, _)| f);
        let has_resource = workload.vault(params).is_some();
        self.system().supports(needed, has_resource)
    }

    /// Whether a fault can be injected, and the system then still promises what is checked.
    pub fn tolerates_fault(&self, fault: &dyn Fault, has_leases: bool) -> bool {
        let system = self.system();
        let is_met = |requirement: &Requirement| match requirement {
            Requirement::DataDir => self.syncs && system.data_dir().is_some(),
            Requirement::Membership => system.membership().is_some() && self.nodes != Some(1),
            _ => true,
        };
        fault.requirements().iter().all(is_met)
            && !(has_leases && self.breaks_leases_under.contains(&fault.name()))
    }
}
