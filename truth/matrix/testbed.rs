//! The correct systems that the matrix runs on, and the choice among them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use nemeses::Requirement;
use systems::System;
use systems::look::{self, SystemInfo};

use crate::Result;
use crate::pairs::Pair;

/// A built-in system that survives the faults of the matrix.
#[derive(Debug)]
pub struct Testbed {
    pub name: &'static str,
    pub nodes: usize,
    /// Whether several servers serve clients at once, so that losing one is not a total outage.
    pub has_active_replicas: bool,
    /// The parameters that its generated definition sets.
    pub params: &'static [(&'static str, &'static str)],
}

/// In order of preference.
const TESTBEDS: &[Testbed] = &[
    Testbed {
        name: "conclave",
        nodes: 3,
        has_active_replicas: false,
        params: &[],
    },
    Testbed {
        name: "etcd",
        nodes: 3,
        has_active_replicas: true,
        params: &[],
    },
    Testbed {
        name: "redis",
        nodes: 1,
        has_active_replicas: false,
        // The default bound of `availability` is derived from the election timeout.
        params: &[("appendonly", "yes"), ("election-timeout", "500ms")],
    },
    Testbed {
        name: "nats",
        nodes: 3,
        has_active_replicas: true,
        params: &[],
    },
];

const LOOK_WITHIN: Duration = Duration::from_secs(30);

impl Testbed {
    pub fn system(&self) -> Arc<System> {
        systems::find(self.name).expect("testbeds are built in")
    }

    fn suits(&self, pair: &Pair) -> bool {
        let system = self.system();
        let is_met = |requirement: &Requirement| match requirement {
            Requirement::DataDir => system.data_dir().is_some(),
            Requirement::Membership => system.membership().is_some(),
            _ => true,
        };
        pair.fault.requirements().iter().all(is_met)
            && (self.has_active_replicas || !pair.defect.hits_one_server())
    }
}

/// Chooses testbeds, and asks each one's client only once what it supports.
pub struct Testbeds {
    schism: String,
    seen: BTreeMap<&'static str, SystemInfo>,
}

impl Testbeds {
    pub fn new(schism: &Path) -> Testbeds {
        Testbeds {
            schism: schism.display().to_string(),
            seen: BTreeMap::new(),
        }
    }

    /// The first testbed that has what a pair needs.
    pub async fn choose(&mut self, pair: &Pair) -> Result<&'static Testbed> {
        for testbed in TESTBEDS.iter().filter(|testbed| testbed.suits(pair)) {
            if !self.seen.contains_key(testbed.name) {
                let system = testbed.system();
                let info = system.look(system.defaults(), &self.schism, LOOK_WITHIN, &look::here);
                let unusable = |error| format!("cannot use {}: {error}", testbed.name);
                self.seen
                    .insert(testbed.name, info.await.map_err(unusable)?);
            }
            let info = &self.seen[testbed.name];
            if pair.profile.functions().all(|(f, _)| info.can(f)) {
                return Ok(testbed);
            }
        }
        Err("no system supports it; add one to `TESTBEDS` in truth/matrix/testbed.rs".into())
    }
}
