//! The context of one injection: its id, parameters, resolved targets, cluster operations and
//! clock. All other run state is private to the engine.

use std::collections::BTreeSet;
use std::sync::Arc;

use params::Params;

use crate::access::Targets;
use crate::active_faults::Impact;
use crate::deployment::Deployment;
use crate::evidence::Proof;
use crate::installed::Installed;
use crate::ledger::Step;
use crate::run::Run;

/// The context of one fault injection.
#[derive(Clone)]
pub struct Strike {
    pub(crate) id: u64,
    pub(crate) params: Params,
    pub(crate) impact: Impact,
    pub(crate) flapping: bool,
    pub(crate) run: Arc<Run>,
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

    /// Whether the target links flap.
    pub(crate) fn flapping(&self) -> bool {
        self.flapping
    }

    pub(crate) fn installed(&self) -> &Installed {
        &self.run.installed
    }

    pub(crate) fn deployment(&self) -> Result<&dyn Deployment, String> {
        self.deployment
            .as_deref()
            .ok_or_else(|| "the nemesis was given no system definition".to_owned())
    }

    /// Sets a field of the fault's next history events.
    pub(crate) fn annotate(&self, field: &str, value: impl Into<serde_json::Value>) {
        self.targets.annotate(self.id, field, value.into());
    }

    /// Whether another fault may keep a server from catching up.
    pub(crate) fn is_disturbed(&self) -> bool {
        let has_majority = self.run.active().has_majority();
        !has_majority || self.run.records().has_other_than(self.id)
    }

    /// Records that the system under test, not the harness, is at fault if healing fails.
    pub(crate) fn blame_system(&self) {
        self.run.records().get_mut(self.id).blames_system = true;
    }

    /// Records that the target nodes lose synced data.
    pub(crate) fn mark_damaged(&self) {
        self.annotate("data", "damaged");
        self.run
            .active()
            .damaged
            .extend(self.nodes().into_iter().map(str::to_owned));
    }

    /// For a gradual fault: waits until no other fault affects a node, and returns the injection
    /// context for that node alone. The claim lasts until [`Strike::release`].
    pub(crate) async fn claim(&self, node: &str) -> Strike {
        let mut narrowed = self.clone();
        let services = self.targets.processes(node).into_iter();
        narrowed.impact.processes = services.map(|service| (node.to_owned(), service)).collect();
        loop {
            let changed = self.run.ended.notified();
            if self
                .run
                .active()
                .begin(self.id, narrowed.impact.clone())
                .is_ok()
            {
                return narrowed;
            }
            changed.await;
        }
    }

    /// Lets other faults pause or kill its processes.
    pub(crate) fn share(&self) {
        self.run.active().shared.insert(self.id);
    }

    /// Reverses [`Strike::share`], and gives up the processes that other faults have claimed
    /// meanwhile.
    pub(crate) fn unshare(&mut self) {
        let mut active = self.run.active();
        active.shared.remove(&self.id);
        self.impact
            .processes
            .retain(|process| !active.is_taken(process, self.id));
    }

    pub(crate) fn release(&self) {
        self.run.active().release(self.id);
        self.run.ended.notify_waiters();
    }

    pub(crate) fn now(&self) -> u64 {
        self.run.now()
    }

    /// Waits until `at_ns`, or for `None` until the run is stopped. Returns whether it was stopped.
    pub(crate) async fn wait_until(&self, at_ns: Option<u64>) -> bool {
        self.run.wait_until(at_ns).await
    }

    /// Writes a step of this injection to the ledger.
    pub(crate) fn record(&self, step: Step, proof: &Proof) {
        self.run.write(Some(self.id), step, proof);
    }
}
