//! `rollback`: restarts the services on an earlier copy of their data.

use cluster::actions::Action;
use cluster::actions::damage::Damage;
use params::Param;

use crate::actions::ServiceState;
use crate::disk;
use crate::fault::{Fault, Mechanism};
use crate::param_kinds::duration_param_kind;

const EVIDENCE: &str = "\
The services are paused while schism takes the copy, which must differ from the data that it later
replaces. See [Damaged data](#damaged-data).";

pub(super) static FAULT: Fault = Fault {
    name: "rollback",
    about: "kills the services and restarts them on an earlier copy of their data",
    evidence: EVIDENCE,
    params: &[Param {
        name: "age",
        kind: duration_param_kind("2s", "1ms"..="1h"),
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
