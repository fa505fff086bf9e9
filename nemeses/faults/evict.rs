//! Pod eviction, as by `kubectl drain`.

use crate::deployment::{PodRemoval, Requirement};
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::pods;

const EVIDENCE: &str = "\
It works like `delete-pod`, but through the Eviction API. If a PodDisruptionBudget forbids the
eviction, the fault is unverified.";

pub(super) static FAULT: Fault = Fault {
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
