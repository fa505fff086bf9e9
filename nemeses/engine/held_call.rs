//! File, step and function triggers: has each node count its calls or messages, and keeps the first held one
//! waiting until the fault has been installed.

use std::sync::Arc;

use cluster::actions::file_trigger::{HOLD_MAX, Hold, HoldEnd};
use cluster::actions::{Action, ActionCall, Stage};
use futures_util::stream::{FuturesUnordered, StreamExt};
use serde_json::json;

use super::Nemesis;
use super::error::TriggerError;
use crate::access::ClusterAccess;
use crate::effect::Effect;
use crate::evidence::{Evidence, Proof};
use crate::ledger::Step;
use crate::trigger::{Occurrence, TriggerEvent};

/// A trigger on one node. Dropping it stops the count there, and releases any held call.
struct NodeTrigger {
    access: Arc<dyn ClusterAccess>,
    node: String,
    release: ActionCall,
}

impl Drop for NodeTrigger {
    fn drop(&mut self) {
        let (access, node) = (Arc::clone(&self.access), self.node.clone());
        let release = self.release.clone();
        // A suspended server must not delay the fault. If the request is lost, the agent ends the
        // hold by itself.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { drop(access.act(&node, &release).await) });
        }
    }
}

/// A call that a server is waiting for. Dropping it releases the call.
pub(super) struct HeldCall {
    trigger: NodeTrigger,
    /// The file, relative to the data directory.
    pub(super) path: Option<String>,
    /// What is held, if it is a message or a goroutine.
    message: String,
    pub(super) occurrence: Occurrence,
}

impl HeldCall {
    pub(super) fn node(&self) -> &str {
        &self.trigger.node
    }

    /// Releases the call once a fault with this effect is installed. Fails if the call had gone
    /// ahead before.
    pub(super) async fn release(self, effect: Effect) -> Proof {
        let NodeTrigger {
            access,
            node,
            release,
        } = &self.trigger;
        let call = match &self.path {
            Some(path) => format!("the call on {path} of {node}"),
            None => format!("{node}'s {}", self.message),
        };
        let report = access.act(node, release).await;
        let facts = report.map_err(|error| format!("{call}: {error}"))?.facts;
        let hold: Hold = serde_json::from_value(facts.clone())
            .map_err(|_| format!("{call} was no longer held"))?;
        let stops_threads = matches!(effect, Effect::Frozen | Effect::ClockMoved { .. });
        let held = params::format_ns(hold.held_ns.next_multiple_of(1_000_000));
        let says = |what: &str| Evidence::new(format!("{call} {what}"), facts.clone());
        let was_performed = matches!(&release.action, Action::FileTrigger(it) if it.after);
        match hold.end {
            HoldEnd::Released | HoldEnd::Dropped if was_performed => Ok(says(&format!(
                "was performed, and its return was held for {held}"
            ))),
            HoldEnd::Released => Ok(says(&format!("was held for {held}"))),
            HoldEnd::Dropped => Ok(says(&format!("was held for {held} and never performed"))),
            HoldEnd::Stopped if stops_threads => Ok(says(&format!(
                "was held for {held} and completed as its process stopped"
            ))),
            HoldEnd::Stopped => Err(says(
                "went ahead before the fault, because another fault stopped its process",
            )),
            _ => Err(says(&format!(
                "went ahead before the fault, which took more than {HOLD_MAX:?} to install"
            ))),
        }
    }
}

impl Nemesis {
    /// Waits until one node holds the trigger's call, and releases those of the others.
    pub(super) async fn wait_for_held_call(
        &self,
        id: u64,
        event: &TriggerEvent,
        trigger: Action,
        nodes: Vec<String>,
    ) -> Result<(Occurrence, Option<HeldCall>), TriggerError> {
        let call = |node: &str, stage| ActionCall {
            fault: id,
            stage,
            action: trigger.clone(),
            services: self.targets.processes(node),
            data_dir: None,
        };
        let waits = nodes.into_iter().map(async |node| {
            let server = NodeTrigger {
                access: Arc::clone(&self.run.installed.access),
                release: call(&node, Stage::Heal),
                node,
            };
            let fired = server
                .access
                .act(&server.node, &call(&server.node, Stage::Arm))
                .await;
            (server, fired)
        });
        let mut waits: FuturesUnordered<_> = waits.collect();
        let mut errors = Vec::new();
        while let Some((server, fired)) = waits.next().await {
            match fired {
                Err(error) => errors.push(error),
                Ok(report) => {
                    let occurrence = Occurrence {
                        event: event.clone(),
                        at_ns: self.run.now(),
                        nodes: vec![server.node.clone()],
                    };
                    let held = HeldCall {
                        path: report.facts["path"].as_str().map(str::to_owned),
                        message: report.summary,
                        occurrence: occurrence.clone(),
                        trigger: server,
                    };
                    return Ok((occurrence, Some(held)));
                }
            }
        }
        Err(TriggerError::NotArmed(errors))
    }

    /// Writes to the ledger which calls each server has made while a file trigger waited in vain.
    pub(super) async fn record_other_calls(&self, id: u64, event: &TriggerEvent, armed_ns: u64) {
        let TriggerEvent::File(trigger) = event else {
            return;
        };
        let request = ActionCall {
            fault: id,
            stage: Stage::Verify,
            action: Action::FileTrigger(trigger.clone()),
            services: Vec::new(),
            data_dir: None,
        };
        let mut facts = json!({ "waited_ns": self.run.now() - armed_ns, "calls": {} });
        let servers = self.run.active_faults().servers.clone();
        for node in servers {
            // A suspended server does not answer.
            let asked =
                tokio::time::timeout(HOLD_MAX, self.run.installed.access.act(&node, &request));
            if let Ok(Ok(report)) = asked.await {
                facts["calls"][&node] = report.facts;
            }
        }
        let evidence = Evidence::new(
            format!("the calls that the servers made in place of {event}"),
            facts,
        );
        self.run
            .write_ledger(Some(id), Step::NotLanded, &Err(evidence));
    }

    /// Releases the call that triggered a fault, and records in its events what became of it.
    pub(super) async fn release_call(&self, id: u64, held: HeldCall, effect: Effect) -> Proof {
        let proof = held.release(effect).await;
        let (Ok(evidence) | Err(evidence)) = &proof;
        self.targets
            .annotate(id, "held_call", json!(evidence.facts));
        proof
    }
}
