//! The context of one injection: its id, parameters, resolved targets, cluster operations and
//! clock. All other run state is private to the engine.

use std::collections::BTreeSet;
use std::sync::Arc;

use params::Params;
use quorum::Kind;

use crate::access::Targets;
use crate::active_faults::FaultImpact;
use crate::deployment::{Deployment, DeploymentError};
use crate::evidence::Proof;
use crate::installed::ClusterChanges;
use crate::ledger::Step;
use crate::run::RunState;
use crate::window::Obstacle;

/// The context of one fault injection.
#[derive(Clone)]
pub struct Strike {
    pub(crate) id: u64,
    pub(crate) params: Params,
    pub(crate) impact: FaultImpact,
    pub(crate) flapping: bool,
    /// Whether the plan gives the fault neither a duration nor a condition that ends it.
    pub(crate) is_endless: bool,
    pub(crate) run: Arc<RunState>,
    pub(crate) targets: Arc<dyn Targets>,
    pub(crate) deployment: Option<Arc<dyn Deployment>>,
}

impl Strike {
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn params(&self) -> &Params {
        &self.params
    }

    /// The target processes, as (node, name); empty for link faults.
    pub(crate) fn processes(&self) -> &[(String, String)] {
        &self.impact.processes
    }

    /// The distinct nodes of the target processes.
    pub(crate) fn nodes(&self) -> BTreeSet<&str> {
        let nodes = self.impact.processes.iter();
        nodes.map(|(node, _)| node.as_str()).collect()
    }

    /// The target links, as (from, to); empty for process faults.
    pub(crate) fn links(&self) -> &BTreeSet<(String, String)> {
        &self.impact.links
    }

    pub(crate) fn is_flapping(&self) -> bool {
        self.flapping
    }

    pub(crate) fn cluster_changes(&self) -> &ClusterChanges {
        &self.run.installed
    }

    pub(crate) fn deployment(&self) -> Result<&dyn Deployment, DeploymentError> {
        self.deployment.as_deref().ok_or(DeploymentError::Missing)
    }

    /// How Kubernetes ended the fault early, if it did. A recheck that passed rules that out for
    /// processes, but not for links.
    pub(crate) fn interruption(&self, since_ns: u64, passed_recheck: bool) -> Option<String> {
        let system = self.deployment.as_deref()?;
        let mut ends = self.links().iter().flat_map(|(from, to)| [from, to]);
        let mut stopped = self.nodes().into_iter().filter(|_| !passed_recheck);
        ends.find_map(|node| system.link_interruption(node, since_ns))
            .or_else(|| stopped.find_map(|node| system.process_interruption(node, since_ns)))
    }

    /// Adds a field to the history events that this fault records from now on.
    pub(crate) fn annotate(&self, field: &str, value: impl Into<serde_json::Value>) {
        self.targets.annotate(self.id, field, value.into());
    }

    /// Changes the `effects` of the history events that this fault records from now on.
    pub(crate) fn record_effects(&self, change: impl FnOnce(&mut Vec<quorum::Effect>)) {
        let recorded = {
            let mut records = self.run.records();
            let effects = &mut records.get_mut(self.id).effects;
            change(effects);
            serde_json::json!(effects)
        };
        self.annotate("effects", recorded);
    }

    /// Records an effect on these nodes that begins now, and lasts until [`Strike::end_effects`] or
    /// the end of the fault.
    pub(crate) fn begin_effect<'n>(&self, kind: Kind, nodes: impl IntoIterator<Item = &'n str>) {
        let mut effect = quorum::Effect::on(kind, nodes);
        effect.from_ns = Some(self.now());
        self.record_effects(|all| all.push(effect));
    }

    /// Records that the effects of this kind are over, so that they excuse nothing later.
    pub(crate) fn end_effects(&self, kind: Kind) {
        self.record_effects(|all| {
            for effect in all.iter_mut().filter(|it| it.kind == kind) {
                effect.until_ns.get_or_insert(self.now());
            }
        });
    }

    /// Records that the fault acts only once, at its start.
    pub(crate) fn mark_instant(&self) {
        self.run.records().get_mut(self.id).is_instant = true;
        self.annotate("instant", true);
    }

    /// Whether another fault may keep a server from catching up.
    pub(crate) fn other_fault_may_delay_catch_up(&self) -> bool {
        let has_majority = self.run.active_faults().has_majority();
        !has_majority || self.run.records().has_other_disruptive_fault(self.id)
    }

    /// Attributes any failure to heal this fault to the system under test rather than the harness.
    pub(crate) fn attribute_heal_failure_to_system(&self) {
        self.run.records().get_mut(self.id).blames_system = true;
    }

    /// Records that the target nodes lose synced data.
    pub(crate) fn mark_data_damaged(&self) {
        self.annotate("data", "damaged");
        self.record_effects(|all| all.push(quorum::Effect::on(Kind::Damaged, self.nodes())));
        self.run
            .active_faults()
            .damaged
            .extend(self.nodes().into_iter().map(str::to_owned));
    }

    /// Waits until no other fault affects `node`, claims it until [`Strike::release_claim`], and
    /// returns an injection context for that node alone.
    pub(crate) async fn claim_node(&self, node: &str) -> Strike {
        let mut narrowed = self.clone();
        let services = self.targets.processes(node).into_iter();
        narrowed.impact.processes = services.map(|service| (node.to_owned(), service)).collect();
        let mut obstacle = None;
        loop {
            let changed = self.run.ended.notified();
            let impact = narrowed.impact.clone();
            let Err(conflict) = self.run.active_faults().register(self.id, impact) else {
                if obstacle.is_some() {
                    self.record_lateness(obstacle.as_ref());
                }
                // A gradual fault begins with its first node.
                self.run.records().get_mut(self.id).window = None;
                self.begin_effect(Kind::Changing, [node]);
                return narrowed;
            };
            obstacle = Some(Obstacle::Fault(conflict.to_string()));
            changed.await;
        }
    }

    /// Records that the fault, which begins now, is late, if it is.
    pub(crate) fn record_lateness(&self, obstacle: Option<&Obstacle>) {
        let Some(window) = self.run.records().get_mut(self.id).window.clone() else {
            return;
        };
        let closed_ns = self.run.records().last_end_ns(&window.outer);
        if let Some(late) = window.lateness(self.now(), closed_ns, obstacle) {
            self.annotate("late", serde_json::json!(late));
        }
    }

    /// Allows other faults to pause or kill this fault's target processes.
    pub(crate) fn allow_overlapping_faults(&self) {
        self.run.active_faults().shared.insert(self.id);
    }

    /// Reverses [`Strike::allow_overlapping_faults`], and drops the target processes that other
    /// faults have claimed meanwhile.
    pub(crate) fn forbid_overlapping_faults(&mut self) {
        let mut active = self.run.active_faults();
        active.shared.remove(&self.id);
        let shared = active.hand_over_shared_processes(self.id);
        self.impact.processes.retain(|it| !shared.contains(it));
    }

    pub(crate) fn release_claim(&self) {
        self.end_effects(Kind::Changing);
        self.run.active_faults().release_process_claims(self.id);
        self.run.ended.notify_waiters();
    }

    pub(crate) fn is_member(&self, node: &str) -> bool {
        self.run.active_faults().servers.iter().any(|s| s == node)
    }

    pub(crate) fn now(&self) -> u64 {
        self.run.now()
    }

    /// Waits until `at_ns` (indefinitely for `None`) or until the run is stopped or the engine
    /// ends the fault's hold. Returns whether the wait was cut short.
    pub(crate) async fn wait_until(&self, at_ns: Option<u64>) -> bool {
        let mut is_over = self.run.records().get_mut(self.id).hold_is_over.subscribe();
        tokio::select! {
            biased;
            _ = is_over.wait_for(|&is_over| is_over) => true,
            stopped = self.run.wait_until(at_ns) => stopped,
        }
    }

    /// Writes a step of this injection to the ledger.
    pub(crate) fn record_step(&self, step: Step, proof: &Proof) {
        self.run.write_ledger(Some(self.id), step, proof);
    }
}
