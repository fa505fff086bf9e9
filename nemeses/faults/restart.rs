//! Graceful restart: stops a service with SIGTERM, like `systemctl restart`, and starts it later.
//! It may finish its work, transfer leadership and close its files.

use std::time::Duration;

use params::{Param, ParamKind};

use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::installed::SIGTERM;
use crate::param_kinds::duration_param_kind;
use crate::processes::{PROCESS, ServiceTermination};

const GRACE: Param = Param {
    name: "grace",
    kind: duration_param_kind("5s", "0s"..="10s"),
    about: "shutdown timeout; after it the service is killed and without `force` the fault is unverified",
};

const FORCE: Param = Param {
    name: "force",
    kind: ParamKind::Bool(false),
    about: "whether the kill after `grace` is a part of the fault, as in a deployment",
};

/// The expected exits after SIGTERM: the unhandled signal, a clean shutdown, or the statuses with
/// which shells and the JVM report an interruption. SIGKILL after the grace period is not a crash
/// either.
pub(super) const EXITS: &[&str] = &[
    "signal 15",
    "exit status 0",
    "exit status 1",
    "exit status 143",
    "signal 9",
];

const EVIDENCE: &str = r#"All its processes get the signal, unless the system sets `stops-children`. It is verified like `kill`.
For an immediate restart, set `for = "1ms"`."#;

pub(super) static FAULT: Fault = Fault {
    name: "restart",
    about: "stops a service gracefully with SIGTERM, and restarts it later",
    evidence: EVIDENCE,
    params: &[PROCESS, GRACE, FORCE],
    default_target: "leader",
    random_targets: &["leader", "one", "minority", "all"],
    random_params: &[],
    requirements: &[],
    mechanism: Mechanism::Nodes {
        check: |_| Ok(()),
        effect: |_| Effect::Ended {
            exits: EXITS,
            restarted: true,
        },
        arm: |strike| {
            let grace = Duration::from_nanos(strike.params().duration_ns(GRACE.name));
            let may_kill = strike.params().bool(FORCE.name);
            let mut termination = ServiceTermination::new(strike, true);
            termination.may_kill = may_kill;
            termination.into_injection(SIGTERM, grace)
        },
    },
};
