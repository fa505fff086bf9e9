//! Pod deletion, as by `kubectl delete pod` or a rolling update.

use crate::deployment::{PodRemoval, Requirement};
use crate::effect::Effect;
use crate::pods;
use crate::spec::{FaultSpec, Mechanism};

pub(super) static FAULT: FaultSpec = FaultSpec {
    name: "delete-pod",
    about: "deletes a server's Kubernetes pod, and follows its replacement",
    evidence: "The pod is deleted with its own grace period, and its processes are verified to exit. \
        The statuses 0, 1, 2, 137 and 143 are no crash. \
        The fault lasts until the replacement runs, whatever `for` says, and its evidence states that \
        downtime. Data outside persistent volumes is lost. Requires [Kubernetes](kubernetes.md).",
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
