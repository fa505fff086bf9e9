//! The injection shared by membership faults: removes the target nodes or adds spares, and reverses
//! the changes on healing. The majority calculation and target resolution use the updated
//! membership.

use std::time::Duration;

use async_trait::async_trait;
use quorum::Kind;
use serde_json::json;

use crate::deployment::DeploymentError;
use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::strike::Strike;

pub(crate) const EVIDENCE: &str = "\
    See [Membership changes](#membership-changes).";

/// The usual duration of one membership change and its reversal.
pub(crate) const CHANGE_OVERHEAD: Duration = Duration::from_secs(8);

/// Creates an injection that makes these membership changes for each target node.
pub(crate) fn membership_injection(
    strike: Strike,
    changes: &'static [MembershipChange],
) -> Box<dyn Injection> {
    Box::new(MembershipInjection {
        strike,
        changes,
        attempted: Vec::new(),
        has_failed: false,
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MembershipChange {
    /// Adds a spare node.
    Add,
    /// Removes the target node.
    Remove,
}

struct MembershipInjection {
    strike: Strike,
    changes: &'static [MembershipChange],
    /// The changes that may have taken effect, in order.
    attempted: Vec<(MembershipChange, String)>,
    /// Whether a change failed, so that an added node may never have started.
    has_failed: bool,
}

impl MembershipInjection {
    fn current_members(&self) -> Vec<String> {
        self.strike.run.active_faults().servers.clone()
    }

    /// Checks that the system lists the members that it should have.
    async fn compare_members(&self) -> Proof {
        let _no_change = self.strike.run.membership.lock().await;
        let (mut reported, mut expected) = (
            self.strike.deployment()?.reported_members().await?,
            self.current_members(),
        );
        reported.sort();
        expected.sort();
        let says = format!("the system lists the members {}", reported.join(", "));
        if reported == expected {
            Ok(Evidence::new(says, json!({ "members": reported })))
        } else {
            Err(format!("{says}, not {}", expected.join(", ")).into())
        }
    }

    async fn apply_change(
        &self,
        change: MembershipChange,
        node: &str,
    ) -> Result<(), DeploymentError> {
        let (strike, system) = (&self.strike, self.strike.deployment()?);
        if change == MembershipChange::Remove && !self.has_failed {
            system
                .read_member(node, &|| strike.other_fault_may_delay_catch_up())
                .await;
        }
        // A joining node enlarges the quorum before it can vote.
        if change == MembershipChange::Add && !strike.is_member(node) {
            strike.run.active_faults().servers.push(node.to_owned());
        }
        strike.claim_node(node).await;
        let done = match change {
            MembershipChange::Add => system.add_member(node).await,
            MembershipChange::Remove => system.remove_member(node).await,
        };
        if change == MembershipChange::Remove && done.is_ok() {
            strike
                .run
                .active_faults()
                .servers
                .retain(|member| member != node);
        }
        strike.release_claim();
        strike.annotate("members", self.current_members());
        done.map_err(DeploymentError::Failed)
    }
}

#[async_trait]
impl Injection for MembershipInjection {
    fn strike(&self) -> &Strike {
        &self.strike
    }

    // Each hook has a timeout of its own, and may have to wait for another fault.
    fn step_timeout(&self) -> Duration {
        Duration::MAX
    }

    async fn install(&mut self) -> Proof {
        let strike = self.strike.clone();
        let mut in_use = strike.run.membership.lock().await;
        let mut changes = Vec::new();
        for node in strike.nodes() {
            if self.changes.contains(&MembershipChange::Remove) {
                if in_use.contains(node) {
                    return Err(format!("another membership fault is using {node}").into());
                }
                changes.push((MembershipChange::Remove, node.to_owned()));
            }
            if self.changes.contains(&MembershipChange::Add) {
                let is_free = |spare: &String| {
                    !in_use.contains(spare) && changes.iter().all(|(_, node)| node != spare)
                };
                let spare = strike.deployment()?.spares().into_iter().find(is_free);
                changes.push((
                    MembershipChange::Add,
                    spare.ok_or_else(|| "no spare node is free: raise `spares`".to_owned())?,
                ));
            }
        }
        let nodes: Vec<&str> = changes.iter().map(|(_, node)| node.as_str()).collect();
        strike
            .run
            .update_outcome(strike.id(), |outcome| outcome.resolved = nodes.join(","));
        // The history learns the new members only from the fault's next event.
        strike.begin_effect(Kind::Degraded, nodes);
        for (change, node) in changes {
            in_use.insert(node.clone());
            self.attempted.push((change, node.clone()));
            let done = self.apply_change(change, &node).await;
            self.has_failed = done.is_err();
            done?;
        }
        Ok("the membership was changed".to_owned().into())
    }

    // The new members are ready, so the cluster is an ordinary one until the change is reversed.
    async fn verify(&mut self) -> Proof {
        let evidence = self.compare_members().await?;
        self.strike.end_effects(Kind::Degraded);
        Ok(evidence)
    }

    async fn recheck(&mut self) -> Proof {
        self.compare_members().await
    }

    async fn heal(&mut self) -> Proof {
        self.strike.attribute_heal_failure_to_system();
        let mut in_use = self.strike.run.membership.lock().await;
        let nodes = self.attempted.iter().map(|(_, node)| node.as_str());
        self.strike.begin_effect(Kind::Degraded, nodes);
        for (change, node) in self.attempted.iter().rev() {
            let reverse = match change {
                MembershipChange::Add => MembershipChange::Remove,
                MembershipChange::Remove => MembershipChange::Add,
            };
            self.apply_change(reverse, node).await?;
            in_use.remove(node);
        }
        Ok("the membership was restored".to_owned().into())
    }

    async fn verify_healed(&mut self) -> Proof {
        self.compare_members().await
    }
}
