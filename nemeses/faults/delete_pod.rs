//! Pod deletion, as by `kubectl delete pod` or a rolling update.

use crate::deployment::{PodRemoval, Requirement};
use crate::effect::Effect;
use crate::pods;
use crate::spec::{FaultSpec, Mechanism};

const EVIDENCE: &str = "\
The pod is deleted with the grace period from its own specification, and schism verifies that its
processes exit. The exit statuses 0, 1, 2, 137 and 143 are expected, and are not reported as
crashes. Data outside persistent volumes is lost. This fault needs a cluster on
[Kubernetes](kubernetes.md).

Kubernetes decides when the replacement pod starts. The fault therefore lasts until the replacement
runs, whatever `for` says, and its evidence states the actual downtime.";

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "delete-pod",
    about: "deletes a server's Kubernetes pod, and continues the test with the pod that \
        replaces it",
    evidence: EVIDENCE,
    params: &[],
    default_target: "leader",
    random_targets: &["leader", "one", "minority"],
    random_params: &[],
    requirements: &[Requirement::Pods, Requirement::Servers],
    mechanism: Mechanism::Nodes {
        check: |_| Ok(()),
        effect: |_| Effect::Ended {
            exits: pods::EXITS,
            restarted: true,
        },
        arm: |strike| pods::terminate(strike, Some(PodRemoval::Delete)),
    },
};
