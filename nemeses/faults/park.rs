//! `park`: delays the goroutine that a function trigger holds.

use cluster::actions::Action;

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};

const EVIDENCE: &str = "\
schism verifies that the goroutine stays at the function. Other goroutines run, but the parked one
may hold a mutex, so its node is allowed to be unavailable. Random plans do not draw `park`. See
[code points](code-points.md).";

pub(super) static FAULT: Fault = Fault {
    name: "park",
    about: "delays one goroutine of a Go program as it enters the function that the trigger \
        `on = { function = ... }` names",
    evidence: EVIDENCE,
    params: &[],
    default_target: "trigger",
    random_targets: &[],
    random_params: &[],
    requirements: &[Requirement::Function],
    mechanism: Mechanism::Action {
        services: ServiceState::Running(Effect::Degraded { exits: &[] }),
        lead: None,
        action: |_| Ok(Action::Park),
    },
};
