//! `add-member`: adds a spare node to the cluster, and removes it later.

use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::membership::{self, MembershipChange};

pub(super) static FAULT: Fault = Fault {
    name: "add-member",
    about: "adds spare nodes to the cluster, as many as its target selects, and removes them \
        later",
    evidence: membership::EVIDENCE,
    params: &[],
    default_target: "one",
    random_targets: &["one"],
    random_params: &[],
    requirements: &[
        Requirement::Servers,
        Requirement::Membership,
        Requirement::Spare,
    ],
    mechanism: Mechanism::Gradual {
        effect: Effect::Degraded { exits: &[] },
        overhead: |_| membership::CHANGE_OVERHEAD,
        arm: |strike| membership::membership_injection(strike, &[MembershipChange::Add]),
    },
};
