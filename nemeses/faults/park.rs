//! `park`: delays the goroutine that a function trigger holds.

use cluster::actions::Action;

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
The parked goroutine waits at the start of the function, and keeps yielding to the Go scheduler so
that other goroutines run. schism verifies that it is still waiting there when the fault begins and
when it ends. The goroutine may hold a mutex, so its node is allowed to be unavailable during the
fault.

Other faults can be injected into the same process while a goroutine is parked. Random plans do not
draw `park`. See [code points](code-points.md) for how to choose a function.";

pub(super) static FAULT: FaultSpec = FaultSpec {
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
