//! Runs the actions that `../actions.rs` defines, with one module for each.
//!
//! An action is stored before it is installed, so that it is healed if the controller goes away.

mod clock_drift;
mod code_points;
pub(super) mod context;
mod damage;
mod data_dir;
mod disk;
mod names;
mod reset;
mod script;
mod suspend;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use self::context::Context;
use self::reset::Moment;
use crate::actions::names::Names;
use crate::actions::{Action, ActionCall, ActionReport, Stage};
use crate::error::Refusal;
use crate::lock::lock;
use crate::stderr;

#[derive(Default)]
pub(super) struct Actions {
    /// The `Heal` call of each action that may be in effect, by fault number.
    undo: Mutex<BTreeMap<u64, ActionCall>>,
    resets: reset::Resets,
    disk: tokio::sync::OnceCell<disk::FuseLayer>,
    backups: damage::Backups,
    code_points: code_points::CodePoints,
    dns: tokio::sync::OnceCell<Arc<names::DnsServer>>,
}

impl Actions {
    pub(super) async fn run_stage(
        &self,
        node: &Context<'_>,
        call: &ActionCall,
    ) -> Result<ActionReport, Refusal> {
        // A trigger has the number of its fault, and leaves nothing to heal.
        let is_fault = !matches!(
            call.action,
            Action::FileTrigger(_)
                | Action::FunctionTrigger(_)
                | Action::Profile
                | Action::Names(Names::Move { .. })
        );
        if is_fault && matches!(call.stage, Stage::Arm | Stage::Install) {
            let undo = ActionCall {
                stage: Stage::Heal,
                ..call.clone()
            };
            lock(&self.undo).insert(call.fault, undo);
        }
        let report = match &call.action {
            Action::Script(script) => script::run_stage(script, node, call).await,
            Action::ClockDrift(drift) => clock_drift::run_stage(drift, node, call).await,
            Action::Suspend => suspend::run_stage(call),
            Action::FunctionTrigger(trigger) => {
                self.code_points.run_trigger(trigger, node, call).await
            }
            Action::Park => self.code_points.run_park(call).await,
            Action::Profile => self.code_points.run_profile(node, call).await,
            Action::Names(names) => names::run_stage(names, node, call, &self.dns).await,
            Action::StepTrigger(_) | Action::Message(_) | Action::ConnectionLimit(_) => {
                match call.stage {
                    Stage::Prepare => Ok(ActionReport::default()),
                    _ => Err(Refusal::unsupported(
                        "only the switch can do this".to_owned(),
                    )),
                }
            }
            Action::Reset(reset) => {
                reset::run_stage(*reset, node, call, &self.resets, Moment::AtOnce).await
            }
            Action::LoseReply(reset) => {
                reset::run_stage(*reset, node, call, &self.resets, Moment::AtReply).await
            }
            Action::Disk(disk) => disk::run_stage(disk, node, call, &self.disk).await,
            Action::Damage(damage) => damage::run_stage(damage, node, call, &self.backups).await,
            Action::FileTrigger(trigger) => {
                disk::run_trigger_stage(trigger, call, &self.disk).await
            }
        }?;
        if is_fault && call.stage == Stage::Heal {
            lock(&self.undo).remove(&call.fault);
        }
        Ok(report)
    }

    /// Heals every action that the controller has not healed, newest first.
    pub(super) async fn heal_all(&self, node: &Context<'_>) {
        let undo = std::mem::take(&mut *lock(&self.undo));
        for call in undo.values().rev() {
            if let Err(refusal) = self.run_stage(node, call).await {
                stderr::log(format_args!(
                    "agent {}: cannot heal fault {}: {refusal}",
                    node.name, call.fault
                ));
            }
        }
    }
}
