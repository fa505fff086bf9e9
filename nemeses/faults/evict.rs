//! Pod eviction, as by `kubectl drain`.

use crate::deployment::{PodRemoval, Requirement};
use crate::effect::Effect;
use crate::pods;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "evict",
    about: "evicts a server's Kubernetes pod, and follows its replacement",
    evidence: "Like `delete-pod`, but through the Eviction API. If a PodDisruptionBudget refuses it, \
        the fault is unverified and its evidence quotes the refusal.",
    params: &[],
    default_target: "leader",
    random_targets: &["leader", "one"],
    random_params: &[],
    requirements: &[Requirement::Pods, Requirement::Servers],
    mechanism: Mechanism::Nodes {
        check: |_| Ok(()),
        effect: |_| Effect::Ended {
            exits: pods::EXITS,
            restarted: true,
        },
        arm: |strike| pods::terminate(strike, Some(PodRemoval::Evict)),
    },
};
