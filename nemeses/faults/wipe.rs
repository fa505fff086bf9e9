//! `wipe`: restarts the services on an empty data directory.

use cluster::actions::Action;
use cluster::actions::damage::Damage;

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "wipe",
    about: "kills the services and restarts them on an empty data directory",
    evidence: "The directory held data, and is empty before the restart. If a service has exited when \
        the fault ends, the undamaged data is put back and the service is restarted; otherwise \
        the damage stays. Symbolic links are not followed.",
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
