//! Fault primitives that are sent to an agent as data. `agent/actions/` implements them.

pub mod clock_drift;
pub mod code_point;
pub mod damage;
pub mod disk;
pub mod file_trigger;
pub mod names;
pub mod reset;
pub mod script;
pub mod step;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A fault primitive with its arguments.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Shell commands from a system definition.
    Script(script::Script),
    /// Drift of the wall clock of services.
    ClockDrift(clock_drift::ClockDrift),
    /// A pause of a whole virtual machine, which `Guest` performs on the host.
    Suspend,
    /// Resets of TCP connections.
    Reset(reset::Reset),
    /// Resets of outgoing TCP connections, each just as a reply arrives.
    LoseReply(reset::Reset),
    /// A fault of the disk under the data directory.
    Disk(disk::Disk),
    /// Damage to the files in the data directory.
    Damage(damage::Damage),
    /// A trigger that holds a call on the data directory. It is not a fault itself.
    FileTrigger(file_trigger::FileTrigger),
    /// A trigger that holds a client's message in the switch. It is not a fault itself.
    StepTrigger(step::StepTrigger),
    /// A fault on the message that a step trigger holds, which the switch performs.
    Message(step::MessageFault),
    /// A trigger that holds a goroutine. It is not a fault itself.
    FunctionTrigger(code_point::FunctionTrigger),
    /// A delay of the goroutine that a function trigger holds.
    Park,
    /// A count of the calls of all Go functions, from `Arm` to `Verify`. It is not a fault.
    Profile,
    Names(names::Names),
    ConnectionLimit(names::ConnectionLimit),
}

impl Action {
    /// The action to prepare when a node's server first becomes ready, if this action needs one.
    pub fn at_readiness(&self) -> Option<Action> {
        // On a real server, the installed files are durable long before a power loss.
        matches!(self, Action::Disk(disk::Disk::PowerLoss { .. }))
            .then_some(Action::Disk(disk::Disk::Sync))
    }
}

/// A stage in the lifecycle of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// Before services start: sets up what the action needs, or refuses with a remedy. Idempotent.
    Prepare,
    /// Runs some time before `Install`, for actions that must record an earlier state.
    Arm,
    /// Injects the fault.
    Install,
    /// Verifies that the fault took effect, after the installation.
    Verify,
    /// Verifies that the fault is still in effect, just before it is healed.
    Recheck,
    /// Undoes the fault. Safe to run after a partial injection or none.
    Heal,
    /// Verifies that the fault is gone.
    VerifyHealed,
}

/// One stage of one action on one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ActionCall {
    /// The fault's number in the plan.
    pub fault: u64,
    /// The stage to run.
    pub stage: Stage,
    /// The action.
    pub action: Action,
    /// The services that the fault targets.
    pub services: Vec<String>,
    /// The system's data directory, relative to the node's directory, if it declares one.
    pub data_dir: Option<String>,
}

/// The evidence of a stage that succeeded. A stage that fails returns a [`Refusal`](crate::error::Refusal).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ActionReport {
    /// A description of the change or observation.
    pub summary: String,
    /// The supporting data; `null` if there is none.
    pub facts: Value,
}

impl From<String> for ActionReport {
    fn from(summary: String) -> ActionReport {
        ActionReport {
            summary,
            facts: Value::Null,
        }
    }
}
