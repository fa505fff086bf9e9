//! Crash: sends SIGKILL to a process tree and restarts the service later. Memory is lost; data
//! written to files is not.

use std::time::Duration;

use params::{Param, ParamKind};

use crate::effect::{ANY_EXIT, Effect};
use crate::installed::SIGKILL;
use crate::pods;
use crate::processes::{COMMAND, PROCESS, ServiceTermination};
use crate::spec::{FaultSpec, Mechanism};

const RESTART: Param = Param {
    name: "restart",
    kind: ParamKind::Bool(true),
    about: "whether the service is restarted when the fault ends, after any of its processes \
        that survived are killed too; if false, it stays down until the run ends",
};

const EVIDENCE: &str = "\
schism verifies that the processes are gone, and that nothing else respawns them. On
[Kubernetes](kubernetes.md#faults), the fault lasts until the kubelet restarts the container,
whatever `for` says.";

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "kill",
    about: "kills all processes of a service or client with SIGKILL, and restarts it later",
    evidence: EVIDENCE,
    params: &[PROCESS, COMMAND, RESTART],
    default_target: "leader",
    random_targets: &["leader", "one", "minority", "all"],
    random_params: &[],
    requirements: &[],
    mechanism: Mechanism::Nodes {
        check: |_| Ok(()),
        effect: |params| {
            Effect::Ended {
                // A service may exit in any orderly way when one of its programs is killed.
                exits: match params.text(COMMAND.name) {
                    "" => &["signal 9"],
                    _ => &[ANY_EXIT],
                },
                restarted: params.bool(RESTART.name),
            }
        },
        arm: |strike| {
            if pods::targets_a_pod(&strike) {
                return pods::terminate(strike, None);
            }
            let restarted = strike.params().bool(RESTART.name);
            ServiceTermination::new(strike, restarted).into_injection(SIGKILL, Duration::ZERO)
        },
    },
};
