//! `park`: delays the goroutine that a function trigger holds.

use cluster::actions::Action;

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "park",
    about: "delays one goroutine of a Go program at the function that `on = { function = ... }` names",
    evidence: "The goroutine must still be at the start of the function, and keep yielding to the others, when the \
               fault begins and ends. It may hold a lock, so its node may be unavailable meanwhile. Other faults \
               may hit the same process. Random plans do not draw it. See [code points](code-points.md).",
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
