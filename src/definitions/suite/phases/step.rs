//! A resolved step of `phases`.

use nemeses::TriggerEvent;
use serde_json::{Map, Value};
use toml::Table;

/// One entry of `phases`.
#[derive(Debug, Clone)]
pub struct Step {
    pub action: Action,
    /// How long the step may take, in nanoseconds.
    pub within_ns: u64,
    pub(in crate::definitions::suite) written: Table,
}

#[derive(Debug, Clone)]
pub enum Action {
    /// Starts the faults with these names.
    Start(Vec<String>),
    Heal(Vec<String>),
    /// Waits for this many nanoseconds.
    Sleep(u64),
    WaitFor(TriggerEvent),
    WaitForWrites(u64),
    /// Repeats a shell command on a node until it succeeds.
    WaitForCommand {
        command: String,
        node: String,
    },
    /// Pauses all workloads but these.
    RunOnly(Vec<String>),
    /// Changes parameters, by the name of their workload.
    Reconfigure(Map<String, Value>),
}

impl Step {
    /// The step as it was written, on one line.
    pub fn describe(&self) -> String {
        toml::Value::Table(self.written.clone()).to_string()
    }

    pub fn changes_workloads(&self) -> bool {
        matches!(self.action, Action::RunOnly(_) | Action::Reconfigure(_))
    }

    /// The pattern of the log line that the step waits for.
    pub fn log_pattern(&self) -> Option<&String> {
        match &self.action {
            Action::WaitFor(TriggerEvent::Log(pattern)) => Some(pattern),
            _ => None,
        }
    }
}
