//! VM suspension: a whole guest stops, including its kernel. Models a live migration, a snapshot or
//! an overloaded hypervisor.

use cluster::actions::Action;

use crate::actions::ServiceState;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
`suspend` stops the QEMU process of the node's VM, and so needs `--backend vm`. Unlike with
`freeze`, the guest's kernel stops too, so the node accepts no connections and acknowledges no
packets. When the VM resumes, all its clocks jump forward by the length of the pause, including
monotonic ones. schism does not record this deliberate pause as a stall of the host.

To verify the pause, schism checks that every QEMU thread is stopped, and that a request to its
agent inside the guest remains unanswered. It does so after injection and before healing. The fault
is healed when the agent responds, and reports that its clock skipped the length of the pause.

`suspend` cannot overlap a fault that needs schism's agent inside the paused guest. That excludes
any other fault on the same node, and network faults, membership changes and rolling restarts on any
node. Whichever fault comes later waits until the earlier one is healed.";

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "suspend",
    about: "pauses a node's whole virtual machine, and resumes it later",
    evidence: EVIDENCE,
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
