//! The correct systems that the matrix runs on, and the choice among them.

use std::sync::Arc;

use nemeses::Requirement;
use systems::System;

use crate::error::Result;
use crate::pairs::DefectFaultPair;

/// A built-in system that survives the faults of the matrix.
#[derive(Debug)]
pub struct Testbed {
    pub name: &'static str,
    pub nodes: usize,
    /// Whether several servers serve clients at once, so that losing one is not a total outage.
    pub has_active_replicas: bool,
    /// The system parameters to set in the generated definition.
    pub params: &'static [(&'static str, &'static str)],
    /// The `known` violations for cells that change the membership, as TOML.
    pub membership_bugs: &'static str,
}

/// The testbeds, in order of preference.
const TESTBEDS: &[Testbed] = &[
    Testbed {
        name: "conclave",
        nodes: 3,
        has_active_replicas: false,
        params: &[],
        membership_bugs: "",
    },
    Testbed {
        name: "etcd",
        nodes: 3,
        has_active_replicas: true,
        params: &[],
        membership_bugs: ETCD_REMOVAL_PANIC,
    },
    Testbed {
        name: "redis",
        nodes: 1,
        has_active_replicas: false,
        // The default bound of `availability` is derived from the election timeout.
        params: &[("appendonly", "yes"), ("election-timeout", "500ms")],
        membership_bugs: "",
    },
    Testbed {
        name: "nats",
        nodes: 3,
        has_active_replicas: true,
        params: &[],
        membership_bugs: "",
    },
];

/// The `known` entries for etcd's panic when a member is removed.
const ETCD_REMOVAL_PANIC: &str = r#"
[[cell.known]]
fingerprint = "log-pattern:forbidden-pattern-panic-fatal-error:panic-failed-to-find-local-id"
issue = "https://github.com/etcd-io/etcd/issues/21966"
owner = "etcd"
expires = 2036-12-31

[[cell.known]]
fingerprint = "log-pattern:forbidden-pattern-panic-fatal-error:panic-failed-to-find-local-id-in-cluster"
issue = "https://github.com/etcd-io/etcd/issues/21966"
owner = "etcd"
expires = 2036-12-31
"#;

impl Testbed {
    /// The first testbed that meets a pair's requirements.
    pub fn for_pair(pair: &DefectFaultPair) -> Result<&'static Testbed> {
        let found = TESTBEDS.iter().find(|testbed| testbed.supports_pair(pair));
        let hint = "add one to `TESTBEDS` in tests/truth/matrix/testbed.rs";
        Ok(found.ok_or_else(|| format!("no system supports {}; {hint}", pair.id))?)
    }

    pub fn system(&self) -> Arc<System> {
        systems::find(self.name).expect("testbeds are built in")
    }

    fn supports_pair(&self, pair: &DefectFaultPair) -> bool {
        let system = self.system();
        let is_met = |requirement: &Requirement| match requirement {
            Requirement::DataDir => system.data_dir().is_some(),
            Requirement::Membership => system.membership().is_some(),
            _ => true,
        };
        system.supports(pair.profile.functions().map(|(f, _)| f), false)
            && pair.fault.requirements().iter().all(is_met)
            && (self.has_active_replicas || !pair.defect.affects_one_server())
    }
}
