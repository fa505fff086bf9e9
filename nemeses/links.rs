//! Shared by network faults: link selection parameters and the state of an active fault. Link
//! probing is in `probe.rs`.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use async_trait::async_trait;
use cluster::{Applied, LinkPolicy, Ports};
use params::{Param, ParamKind, Params};
use serde_json::{Value, json};

use crate::effect::Effect;
use crate::error::Error;
use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::param_kinds::duration_param_kind;
use crate::probe::{self, ExpectedState};
use crate::strike::Strike;
use crate::target::{LinkTarget, NodeTarget, Roster, Target};

pub(crate) const NODE: Param = Param {
    name: "node",
    kind: ParamKind::Text(""),
    about: "the central server of the shapes `isolate`, `bridge`, `partial`, `one-way` and \
        `hub`. If empty, it is any server for `bridge`, a follower for `hub`, and \
        otherwise the leader",
};

pub(crate) const DIRECTION: Param = Param {
    name: "direction",
    kind: ParamKind::Choice(&["to", "from"]),
    about: "whether the shape `one-way` affects traffic to or from `node`",
};

pub(crate) const CLIENTS: Param = Param {
    name: "clients",
    kind: ParamKind::Choice(&["all", "with-minority", "with-majority"]),
    about: "which servers the clients reach: all, or only one side of the partition",
};

pub(crate) const PORT: Param = Param {
    name: "port",
    kind: ParamKind::Text(""),
    about: "affects only TCP and UDP traffic between nodes from or to these ports, such as \
        \"2379,2380\" (at most 8); empty for all traffic. schism verifies the fault on \
        each listed port, and checks that an unlisted port still works",
};

/// How long flapping links stay cut. The minimum leaves time to verify each change.
pub(crate) const DOWN: Param = Param {
    name: "down",
    kind: duration_param_kind("2s", "100ms"..="1h"),
    about: "with a flapping target: how long the links are cut each time",
};

pub(crate) const UP: Param = Param {
    name: "up",
    kind: duration_param_kind("1s", "100ms"..="1h"),
    about: "with a flapping target: how long the links work between cuts",
};

pub(crate) fn parse_port_param(params: &Params) -> Result<Ports, String> {
    params
        .text(PORT.name)
        .parse()
        .map_err(|why| format!("`port`: {why}"))
}

/// Checks that the parameter `probability` is in the range that probes can verify.
pub(crate) fn check_probability(value: f64, verifiable: RangeInclusive<f64>) -> Result<(), String> {
    if verifiable.contains(&value) {
        return Ok(());
    }
    let (least, most) = verifiable.into_inner();
    Err(format!(
        "`probability` must be from {least} to {most} to be verifiable"
    ))
}

/// The effect of a link policy, restricted to the ports in `params`. A cut of only some ports
/// counts as an impaired link, not as a partition.
pub(crate) fn effect_of_link_policy(params: &Params, policy: LinkPolicy) -> Effect {
    // `check_params_fit_target` rejects invalid ports.
    let ports = parse_port_param(params).unwrap_or_default();
    if policy.drop && ports == Ports::ALL {
        return Effect::Cut;
    }
    Effect::Impaired(LinkPolicy { ports, ..policy })
}

/// The side of a partition that the clients can reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Both,
    Minority,
    Majority,
}

pub(crate) fn side_reachable_by_clients(params: &Params) -> Side {
    match params.text(CLIENTS.name) {
        "with-minority" => Side::Minority,
        "with-majority" => Side::Majority,
        _ => Side::Both,
    }
}

pub(crate) fn is_direction_outbound(params: &Params) -> bool {
    params.text(DIRECTION.name) == "from"
}

/// The server on which a partition shape is centered, if the parameter `node` is set.
pub(crate) fn central_node_param(params: &Params, roster: &Roster) -> Option<NodeTarget> {
    match params.text(NODE.name) {
        "" => None,
        text => NodeTarget::parse(text, roster).ok(),
    }
}

/// Checks that the parameters of a link fault apply to its target.
pub(crate) fn check_params_fit_target(
    fault: &'static str,
    target: &Target,
    params: &Params,
    roster: &Roster,
) -> Result<(), Error> {
    let Target::Links { links, .. } = target else {
        return Ok(());
    };
    let contradiction = |why: String| Err(Error::Contradiction { fault, why });
    parse_port_param(params).map_err(|why| Error::Contradiction { fault, why })?;
    let (has_center, one_way, sides) = match links {
        LinkTarget::Shape(shape) => (
            shape.has_central_node(),
            shape.is_one_way(),
            shape.splits_into_two_sides(),
        ),
        LinkTarget::Apart(nodes) => (false, false, nodes.selects_only_servers(roster)),
        LinkTarget::Between(_) => (false, false, false),
    };
    let given = params.text(NODE.name);
    if !given.is_empty() {
        let node = NodeTarget::parse(given, roster)?;
        if !has_center {
            return contradiction(format!("`node` does not apply to the target `{target}`"));
        }
        if !node.selects_one_node() || !node.selects_only_servers(roster) {
            return contradiction(format!("`node` must be a single server, found `{given}`"));
        }
    }
    if is_direction_outbound(params) && !one_way {
        return contradiction(format!(
            "`direction` does not apply to the target `{target}`"
        ));
    }
    if side_reachable_by_clients(params) != Side::Both && !sides {
        let side = params.text(CLIENTS.name);
        return contradiction(format!(
            "clients = \"{side}\" requires a two-sided partition, found `{target}`"
        ));
    }
    Ok(())
}

/// Describes the time between the first and the last link being updated.
fn describe_link_update_duration(applied: &Applied) -> String {
    match applied.at_ns.saturating_sub(applied.first_ns) {
        0 => "simultaneously".to_owned(),
        ns => format!("within {:.1} ms, separately on each host", ns as f64 / 1e6),
    }
}

fn applied_links_to_json(applied: &Applied) -> Value {
    let Applied {
        first_ns,
        at_ns,
        generation,
    } = applied;
    json!({ "generation": generation, "first_ns": first_ns, "at_ns": at_ns })
}

/// Installs, probes and heals one fault's policy on its links.
pub(crate) struct LinkFault {
    pub(crate) strike: Strike,
    policy: LinkPolicy,
}

impl LinkFault {
    pub(crate) fn new(strike: Strike) -> LinkFault {
        let policy = strike.impact.effect.link_policy();
        if policy.ports != Ports::ALL {
            strike.annotate("ports", policy.ports.listed().collect::<Vec<_>>());
        }
        LinkFault { strike, policy }
    }

    /// Applies the policy to all target links atomically, merged with those of other faults.
    pub(crate) async fn install(&self) -> Proof {
        let installed = self.strike.cluster_changes();
        let links = self.strike.links();
        let policies = links.iter().map(|link| (link.clone(), self.policy));
        let applied = installed.set_links(self.strike.id(), policies.collect());
        match applied.await {
            Ok(applied) => {
                let says = format!(
                    "{} directed links changed {}",
                    links.len(),
                    describe_link_update_duration(&applied)
                );
                Ok(Evidence::new(says, applied_links_to_json(&applied)))
            }
            Err(error) => Err(Evidence::says(format!(
                "cannot apply the link fault: {error}"
            ))),
        }
    }

    /// Removes the policy, leaving those of other faults in place.
    pub(crate) async fn heal(&self) -> Proof {
        match self
            .strike
            .cluster_changes()
            .clear_links(self.strike.id())
            .await
        {
            Ok(Some(applied)) => {
                let says = format!("links cleared {}", describe_link_update_duration(&applied));
                Ok(Evidence::new(says, applied_links_to_json(&applied)))
            }
            Ok(None) => Ok(Evidence::says("nothing was injected".to_owned())),
            Err(error) => Err(Evidence::says(format!("cannot restore the links: {error}"))),
        }
    }

    /// Probes all target links for the expected state.
    pub(crate) async fn verify_link_state(&self, expected: ExpectedState) -> Proof {
        probe::verify_link_state(
            self.strike.cluster_changes(),
            self.strike.links(),
            &self.policy,
            expected,
        )
        .await
    }
}

/// The injection of a link fault that stays the same until it is healed.
pub(crate) fn static_link_injection(strike: Strike, expected: ExpectedState) -> Box<dyn Injection> {
    let hold = LinkFault::new(strike);
    Box::new(StaticLinkInjection {
        hold,
        expected,
        was_verified: false,
    })
}

struct StaticLinkInjection {
    hold: LinkFault,
    expected: ExpectedState,
    /// Whether probes have verified the fault, which is impossible while other faults cut all its
    /// links.
    was_verified: bool,
}

impl StaticLinkInjection {
    /// The target links, except those on which another fault has a policy that satisfies `masks`.
    fn links_not_masked_by_others(
        &self,
        masks: fn(LinkPolicy) -> bool,
    ) -> BTreeSet<(String, String)> {
        let strike = &self.hold.strike;
        strike.links()
            - &strike
                .run
                .active_faults()
                .links_of_other_faults(strike.id(), masks)
    }

    /// Probes all target links. If other faults cut them all and the network counts packets, a
    /// failed probe is accepted: the packet count then decides whether the fault took effect.
    async fn probe_all_links(&mut self) -> Proof {
        let is_masked = |links: &Self| {
            links
                .links_not_masked_by_others(|other| other.drop)
                .is_empty()
        };
        let was_masked = is_masked(self);
        let proof = self.hold.verify_link_state(self.expected).await;
        self.was_verified = proof.is_ok();
        let access = &self.hold.strike.cluster_changes().access;
        match proof {
            Err(masked)
                if (was_masked || is_masked(self))
                    && matches!(access.traffic().await, Ok(Some(_))) =>
            {
                Ok(masked)
            }
            proof => proof,
        }
    }
}

#[async_trait]
impl Injection for StaticLinkInjection {
    fn strike(&self) -> &Strike {
        &self.hold.strike
    }

    async fn install(&mut self) -> Proof {
        self.hold.install().await
    }

    async fn verify(&mut self) -> Proof {
        self.probe_all_links().await
    }

    /// Probes only the links that no other fault affects: a verified fault has taken effect even if
    /// another one masks it later.
    async fn recheck(&mut self) -> Proof {
        if !self.was_verified {
            return self.probe_all_links().await;
        }
        let hold = &self.hold;
        let mut own = self.links_not_masked_by_others(|_| true);
        while !own.is_empty() {
            let installed = hold.strike.cluster_changes();
            let proof =
                probe::verify_link_state(installed, &own, &hold.policy, self.expected).await;
            let still_own = &own & &self.links_not_masked_by_others(|_| true);
            if proof.is_ok() || still_own == own {
                return proof;
            }
            own = still_own;
        }
        Ok(Evidence::says(
            "other faults now affect all its links".to_owned(),
        ))
    }

    async fn heal(&mut self) -> Proof {
        self.hold.heal().await
    }

    async fn verify_healed(&mut self) -> Proof {
        let healed = match self.expected {
            ExpectedState::Shows(_) => ExpectedState::Unaffected,
            _ => ExpectedState::Healed,
        };
        self.hold.verify_link_state(healed).await
    }
}
