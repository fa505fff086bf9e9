//! `wipe`: restarts the services on an empty data directory.

use cluster::actions::Action;
use cluster::actions::damage::Damage;

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
To verify the fault, schism checks that the data directory contained data before, and that it is
empty when the services are restarted.

[Damaged data](#damaged-data) describes how this fault is healed.";

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "wipe",
    about: "kills the services and restarts them on an empty data directory",
    evidence: EVIDENCE,
    params: &[],
    default_target: "one",
    random_targets: &["one", "leader"],
    random_params: &[],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::OnDamagedData,
        lead: None,
        action: |_| Ok(Action::Damage(Damage::Wipe)),
    },
};
