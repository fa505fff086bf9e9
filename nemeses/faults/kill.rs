//! Crash: sends SIGKILL to a process tree and restarts the service later. Memory is lost; data
//! written to files is not.

use std::time::Duration;

use params::{Param, ParamKind};

use crate::effect::{ANY_EXIT, Effect};
use crate::fault::{Fault, Mechanism};
use crate::installed::SIGKILL;
use crate::pods;
use crate::processes::{COMMAND, PROCESS, ServiceTermination};
use crate::silence::{SILENT, SilentHost};

const RESTART: Param = Param {
    name: "restart",
    kind: ParamKind::Bool(true),
    about: "whether the service is restarted when the fault ends, after any of its processes \
        that survived are killed too; if false, it stays down until the run ends",
};

const EVIDENCE: &str = "\
schism verifies that the processes are gone, and that nothing else respawns them. On
[Kubernetes](kubernetes.md#faults), the fault lasts until the kubelet restarts the container,
whatever `for` says.

A crashed process resets its connections, so its peers notice at once. A host that fails sends nothing,
and they need their timeouts: `silent` cuts all links of the nodes before the kill, verifies them like a
[partition](#cut), and restores them before the restart. It is unavailable with `--attach`.";

pub(super) static FAULT: Fault = Fault {
    name: "kill",
    about: "kills all processes of a service or client with SIGKILL, and restarts it later",
    evidence: EVIDENCE,
    params: &[PROCESS, COMMAND, RESTART, SILENT],
    default_target: "leader",
    random_targets: &["leader", "one", "minority", "all"],
    random_params: &[],
    requirements: &[],
    mechanism: Mechanism::Nodes {
        check: |params| {
            let is_partial = [PROCESS, COMMAND]
                .iter()
                .any(|param| !params.text(param.name).is_empty());
            if params.bool(SILENT.name) && is_partial {
                return Err(
                    "`silent` stops a whole node, so it excludes `process` and `command`"
                        .to_owned(),
                );
            }
            Ok(())
        },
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
            let is_silent = strike.params().bool(SILENT.name);
            let kill =
                ServiceTermination::new(strike, restarted).into_injection(SIGKILL, Duration::ZERO);
            if is_silent {
                Box::new(SilentHost::around(kill))
            } else {
                kill
            }
        },
    },
};
