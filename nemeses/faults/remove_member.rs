//! `remove-member`: removes servers from the cluster, and adds them back later.

use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::membership::{self, MembershipChange};

pub(super) static FAULT: Fault = Fault {
    name: "remove-member",
    about: "removes servers from the cluster and stops them, and adds them back later",
    evidence: membership::EVIDENCE,
    params: &[],
    default_target: "follower",
    random_targets: &["follower", "leader"],
    random_params: &[],
    requirements: &[Requirement::Servers, Requirement::Membership],
    mechanism: Mechanism::Gradual {
        effect: Effect::Degraded { exits: &[] },
        overhead: |_| membership::CHANGE_OVERHEAD,
        arm: |strike| membership::membership_injection(strike, &[MembershipChange::Remove]),
    },
};
