//! `rollback`: restarts the services on an earlier copy of their data.

use cluster::actions::Action;
use cluster::actions::damage::Damage;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::disk;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "rollback",
    about: "kills the services and restarts them on an earlier copy of their data",
    evidence: "Before the restart, the directory equals the earlier copy and differs from the data that \
        it replaced. The services are paused while the copy is taken. If a service has exited \
        when the fault ends, the undamaged data is put back and the service is restarted; \
        otherwise the damage stays. Symbolic links are not followed.",
    params: &[Param {
        name: "age",
        kind: ParamKind::Duration {
            default: "2s",
            least: "1ms",
            most: "1h",
        },
        about: "the time from the copy, which is taken when the fault is due, to the rollback",
    }],
    default_target: "one",
    random_targets: &["one", "leader"],
    random_params: &[r#"{"age":"1s"}"#, r#"{"age":"4s"}"#],
    requirements: disk::REQUIREMENTS,
    mechanism: Mechanism::Action {
        services: ServiceState::OnDamagedData,
        lead: Some("age"),
        action: |_| Ok(Action::Damage(Damage::Rollback)),
    },
};
