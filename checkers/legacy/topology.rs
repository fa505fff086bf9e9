//! Which nodes and links the active faults affect at each point of a history.

use rustc_hash::FxHashMap;

use crate::faults::{Effect, Fault, effects};
use analysis::membership::Membership;

/// The combined effect of the faults that are active at one time.
#[derive(Clone, Default)]
pub(crate) struct Topology<'h> {
    /// The number of active faults that cause each effect.
    effects: FxHashMap<Effect<'h>, usize>,
    /// The voting members of the cluster.
    pub(crate) members: Vec<&'h str>,
}

impl<'h> Topology<'h> {
    /// Every topology with its start time, in order. The first one starts at time zero.
    pub(crate) fn timeline(
        faults: &[Fault<'h>],
        membership: &Membership<'h>,
    ) -> Vec<(u64, Topology<'h>)> {
        let mut changes = Vec::new();
        for fault in faults.iter().filter(|fault| fault.was_attempted()) {
            changes.push((fault.begin_time(), false, Some(fault)));
            if fault.begin.value().get("members").is_some() {
                changes.push((fault.begin.time(), false, None));
            }
            changes.extend(fault.end.map(|_| (fault.end_time(), true, Some(fault))));
        }
        changes.sort_by_key(|&(time, heals, _)| (time, heals));
        let mut current = Topology {
            members: membership.members_at(0).to_vec(),
            ..Topology::default()
        };
        let mut timeline = vec![(0, current.clone())];
        for (time, heals, fault) in changes {
            current.members = membership.members_at(time).to_vec();
            for effect in fault.into_iter().flat_map(effects) {
                if heals && matches!(effect, Effect::Damaged(_)) {
                    continue;
                }
                let count = current.effects.entry(effect).or_default();
                *count = count.saturating_add_signed(if heals { -1 } else { 1 });
            }
            current.effects.retain(|_, count| *count > 0);
            timeline.push((time, current.clone()));
        }
        timeline
    }

    /// A copy with the same fault effects, in which `members` form the cluster.
    pub(crate) fn with_members(&self, members: Vec<&'h str>) -> Topology<'h> {
        Topology {
            effects: self.effects.clone(),
            members,
        }
    }

    pub(crate) fn add_effect(&mut self, effect: Effect<'h>) {
        *self.effects.entry(effect).or_default() += 1;
    }

    /// Whether no node or link is affected.
    pub(crate) fn is_intact(&self) -> bool {
        self.effects.is_empty()
    }

    /// The nodes that are not expected to respond, in any order.
    pub(crate) fn unresponsive_nodes(&self) -> impl Iterator<Item = &'h str> {
        self.effects.keys().filter_map(|effect| match *effect {
            Effect::Paused(node)
            | Effect::Killed(node)
            | Effect::Degraded(node)
            | Effect::Damaged(node) => Some(node),
            Effect::Cut(..) | Effect::Impaired(..) => None,
        })
    }

    pub(crate) fn is_killed(&self, node: &str) -> bool {
        self.effects.contains_key(&Effect::Killed(node))
    }

    /// Whether the node is neither paused nor killed.
    pub(crate) fn is_up(&self, node: &str) -> bool {
        !self.is_killed(node) && !self.effects.contains_key(&Effect::Paused(node))
    }

    pub(crate) fn is_degraded(&self, node: &str) -> bool {
        self.effects.contains_key(&Effect::Degraded(node))
    }

    fn has_damaged_data(&self, node: &str) -> bool {
        self.effects.contains_key(&Effect::Damaged(node))
    }

    /// Whether the node may stop responding without a further fault event.
    pub(crate) fn is_unreliable(&self, node: &str) -> bool {
        self.is_degraded(node) || self.has_damaged_data(node)
    }

    /// Whether the node is expected to respond promptly.
    pub(crate) fn is_responsive(&self, node: &str) -> bool {
        self.is_up(node) && !self.is_unreliable(node)
    }

    /// Whether every quorum includes a member that lost data, and may never recover.
    pub(crate) fn quorum_needs_damaged_members(&self) -> bool {
        let damaged = self
            .members
            .iter()
            .filter(|node| self.has_damaged_data(node))
            .count();
        damaged > 0 && damaged * 2 >= self.members.len()
    }

    /// Whether the node reaches a majority only if unreliable members are included.
    pub(crate) fn quorum_needs_unreliable_members(&self, node: &str) -> bool {
        self.has_majority(|peer| self.is_link_healthy(node, peer))
            && !self
                .has_majority(|peer| self.is_link_healthy(node, peer) && !self.is_unreliable(peer))
    }

    fn is_link_partitioned(&self, a: &str, b: &str) -> bool {
        self.effects.contains_key(&Effect::Cut(a.min(b), a.max(b)))
    }

    fn is_link_impaired(&self, a: &str, b: &str) -> bool {
        self.effects
            .contains_key(&Effect::Impaired(a.min(b), a.max(b)))
    }

    /// Whether no fault affects the link in either direction.
    pub(crate) fn is_link_healthy(&self, a: &str, b: &str) -> bool {
        !self.is_link_partitioned(a, b) && !self.is_link_impaired(a, b)
    }

    /// Whether the node can exchange messages with a majority, however slowly.
    pub(crate) fn reaches_quorum(&self, node: &str) -> bool {
        self.has_majority(|peer| !self.is_link_partitioned(node, peer))
    }

    /// Whether the node reaches a majority only if slow or lossy links are included.
    pub(crate) fn quorum_needs_impaired_links(&self, node: &str) -> bool {
        self.reaches_quorum(node) && !self.has_majority(|peer| self.is_link_healthy(node, peer))
    }

    fn has_majority(&self, includes: impl Fn(&str) -> bool) -> bool {
        let included = self
            .members
            .iter()
            .filter(|peer| self.is_up(peer) && includes(peer));
        included.count() * 2 > self.members.len()
    }

    /// Whether a majority is up with clear links between all its members. The search is greedy; a
    /// missed majority can only excuse an outage.
    pub(crate) fn has_fully_connected_majority(&self) -> bool {
        let mut members = self.members.clone();
        members.retain(|node| self.is_up(node));
        loop {
            let broken = |node: &&str| {
                let peers = members.iter();
                peers
                    .filter(|peer| !self.is_link_healthy(node, peer))
                    .count()
            };
            match members.iter().map(broken).zip(0..).max() {
                Some((1.., worst)) => members.swap_remove(worst),
                _ => return members.len() * 2 > self.members.len(),
            };
        }
    }
}
