//! Pod eviction, as by `kubectl drain`.

use crate::deployment::{PodRemoval, Requirement};
use crate::effect::Effect;
use crate::pods;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
`evict` works like `delete-pod`, but removes the pod through the Eviction API, as `kubectl drain`
does. If a PodDisruptionBudget forbids the eviction, the fault is recorded as unverified, and its
evidence quotes the refusal.";

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "evict",
    about: "evicts a server's Kubernetes pod, and continues the test with the pod that \
        replaces it",
    evidence: EVIDENCE,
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
