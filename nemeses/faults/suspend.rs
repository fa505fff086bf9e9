//! VM suspension: a whole guest stops, including its kernel. Models a live migration, a snapshot or
//! an overloaded hypervisor.

use cluster::actions::Action;

use crate::actions::ServiceState;
use crate::fault::{Fault, Mechanism};

const EVIDENCE: &str = "\
It needs `--backend vm`. The guest's kernel stops too, so the node acknowledges no packets, and even
its monotonic clocks jump forward when it resumes. schism verifies that QEMU is stopped and the
guest does not respond. The pause does not count as a host stall.

It cannot overlap another fault on its node, or any network fault, membership change or rolling
restart, because those need the guest. The later fault waits.";

pub(super) static FAULT: Fault = Fault {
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
