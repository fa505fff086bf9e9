//! Pod deletion, as by `kubectl delete pod` or a rolling update.

use crate::deployment::{PodRemoval, Requirement};
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::pods;

const EVIDENCE: &str = "\
The pod gets its own grace period, and its processes must exit. Data outside persistent volumes is
lost. The fault lasts until [Kubernetes](kubernetes.md) runs the replacement, whatever `for` says.";

pub(super) static FAULT: Fault = Fault {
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
