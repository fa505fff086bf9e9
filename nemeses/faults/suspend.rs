//! VM suspension: a whole guest stops, including its kernel. Models a live migration, a snapshot or
//! an overloaded hypervisor.

use cluster::actions::Action;

use crate::actions::ServiceState;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "suspend",
    about: "pauses a node's whole virtual machine, and resumes it later",
    evidence: "The guest's QEMU process is stopped. Unlike with `freeze`, the guest's kernel stops \
        too, so it accepts no connections and acknowledges no packets. After injection and before \
        healing, every QEMU thread must be stopped and a request to the guest's agent must still \
        be unanswered. On resuming, all guest clocks jump forward by the length of the pause, \
        including monotonic ones. It is healed when the agent responds and reports a gap of that \
        length. The pause is not recorded as a host stall.\n\n\
        Requires `--backend vm`. It cannot overlap another fault on the same node, or a link \
        fault, membership change or rolling restart on any node, because those need the guest's \
        agent: the later fault waits until the earlier one is healed.",
    params: &[],
    default_target: "leader",
    random_targets: &["leader", "follower", "minority", "holder"],
    random_params: &[],
    requirements: &[],
    mechanism: Mechanism::Action {
        services: ServiceState::Suspended,
        lead: None,
        action: |_| Ok(Action::Suspend),
    },
};
