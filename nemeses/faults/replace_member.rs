//! Replaces a member with a spare node.

use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::fault::{Fault, Mechanism};
use crate::membership::{self, MembershipChange};

pub(super) static FAULT: Fault = Fault {
    name: "replace-member",
    about: "removes servers from the cluster, adds a spare node for each, and swaps them back later",
    evidence: membership::EVIDENCE,
    params: &[],
    default_target: "follower",
    random_targets: &["follower", "leader"],
    random_params: &[],
    requirements: &[
        Requirement::Servers,
        Requirement::Membership,
        Requirement::Spare,
    ],
    mechanism: Mechanism::Gradual {
        effect: Effect::Degraded { exits: &[] },
        overhead: |_| 2 * membership::CHANGE_OVERHEAD,
        arm: |strike| {
            membership::membership_injection(
                strike,
                &[MembershipChange::Remove, MembershipChange::Add],
            )
        },
    },
};
