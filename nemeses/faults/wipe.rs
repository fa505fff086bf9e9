//! `wipe`: restarts the services on an empty data directory.

use cluster::actions::Action;
use cluster::actions::damage::Damage;

use crate::actions::ServiceState;
use crate::disk;
use crate::fault::{Fault, Mechanism};

const EVIDENCE: &str = "\
The directory must have contained data. See [Damaged data](#damaged-data).";

pub(super) static FAULT: Fault = Fault {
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
