//! The live state of a run. The recorder feeds it every event, and targets and triggers read it.

use std::sync::Arc;

use history::{Access, Event, Header, Kind, Operations, Process};
use nemeses::{Occurrences, OpType, TriggerEvent};

use super::holders::HolderTracker;
use super::leaders::LeaderTracker;
use super::successes::Successes;

/// The observer event for a matching line.
pub const LOG_MATCH: &str = "log-match";

/// The pattern of the log trigger that stands for every satisfied `Sometimes` or `Reachable`.
pub const ANY_MILESTONE_PATTERN: &str = "^assertion: ";

/// The pattern of the log trigger that stands for one satisfied `Sometimes` or `Reachable`.
pub fn milestone_pattern(message: &str) -> String {
    format!("^assertion: {}$", regex::escape(message))
}

/// The cluster's state according to the history so far. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct RunState {
    pub leaders: LeaderTracker,
    /// The events that can trigger a fault.
    pub occurrences: Occurrences,
    pub holders: HolderTracker,
    /// Notified when an invocation by a named process, such as a member reader, has been recorded.
    pub named_invocation: Arc<tokio::sync::Notify>,
    /// The workload's functions, to recognize writes.
    pub operations: Arc<Operations>,
    /// What the workloads have achieved; `None` unless the cluster is attached or the plan is dense.
    pub successes: Option<Successes>,
    /// The context for tracking lock holders; `None` in workloads without locks.
    locks: Option<Arc<LockWorkload>>,
}

/// The context for interpreting the operations of a lock workload.
#[derive(Debug)]
struct LockWorkload {
    header: Header,
    /// The client node of each thread.
    clients: Vec<String>,
}

impl LockWorkload {
    fn is_for_tracked_lock(&self, event: &Event) -> bool {
        let only = self.header.params.get(workloads::HOLDER_KEY);
        only.is_none() || only == event.key.as_ref()
    }
}

impl RunState {
    /// Follows the lock operations of the history with this header.
    pub fn track_locks(&mut self, header: &Header) {
        let client = |thread: usize| header.params.get("clients")?[thread.to_string()].as_str();
        self.locks = Some(Arc::new(LockWorkload {
            header: header.clone(),
            clients: (0..).map_while(client).map(str::to_owned).collect(),
        }));
    }

    /// Whether an operation's event belongs to one that changes the system's stored state.
    fn is_write(&self, event: &Event) -> bool {
        match self.operations.functions.get(&event.f).map(|f| f.access) {
            Some(Access::Write) => true,
            Some(Access::Transaction) => {
                let steps = event.value.as_array();
                steps.is_none_or(|steps| steps.iter().any(|step| step[0] != "r"))
            }
            _ => false,
        }
    }

    fn observe_client(&self, process: u64, event: &Event) {
        let kind = match event.kind {
            Kind::Invoke => OpType::Invoke,
            Kind::Ok => OpType::Ok,
            Kind::Fail => OpType::Fail,
            Kind::Info => OpType::Info,
        };
        self.occurrences
            .record_operation(&event.f, kind, event.time, event.node.as_deref());
        if self.is_write(event) {
            self.leaders.set_serving(kind == OpType::Ok);
            if kind == OpType::Ok {
                self.occurrences.record_write(event.time);
            }
        }
        if let Some(successes) = &self.successes
            && kind == OpType::Ok
        {
            successes.record(&event.f, self.is_write(event));
        }
        if let Some(locks) = &self.locks
            && locks.is_for_tracked_lock(event)
            && let Some(thread) = (process as usize).checked_rem(locks.clients.len())
        {
            let (client, meaning) = (&locks.clients[thread], locks.header.meaning(&event.f));
            if self.holders.observe(client, thread, meaning, event) {
                self.occurrences
                    .record(TriggerEvent::Grant, event.time, vec![client.clone()]);
            }
        }
    }

    /// Updates the state from an event that was just recorded.
    pub fn observe(&self, event: &Event) {
        if let Process::Number(process) = event.process {
            return self.observe_client(process, event);
        }
        if event.kind == Kind::Invoke {
            self.named_invocation.notify_waiters();
        }
        if event.process == Process::nemesis() {
            self.leaders.set_serving(false);
        }
        if event.kind != Kind::Info || event.process != Process::observer() {
            return;
        }
        let Some(node) = &event.node else { return };
        match event.f.as_str() {
            "leader" => {
                let group = event.key.as_ref().and_then(serde_json::Value::as_str);
                if let Some(leader) = self.leaders.update_view(node, group, &event.value) {
                    self.occurrences
                        .record(TriggerEvent::LeaderChange, event.time, vec![leader]);
                }
            }
            checkers::assertions::ASSERTION if event.value["condition"] == true => {
                let pattern =
                    milestone_pattern(event.value["message"].as_str().unwrap_or_default());
                let is_goal = event.value["kind"]
                    .as_str()
                    .is_some_and(checkers::assertions::is_goal);
                let any = is_goal.then(|| ANY_MILESTONE_PATTERN.to_owned());
                for pattern in [pattern].into_iter().chain(any) {
                    self.occurrences.record(
                        TriggerEvent::Log(pattern),
                        event.time,
                        vec![node.clone()],
                    );
                }
            }
            LOG_MATCH => {
                let pattern = event.value["pattern"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned();
                self.occurrences
                    .record(TriggerEvent::Log(pattern), event.time, vec![node.clone()]);
            }
            "exit" => self.holders.forget_client(node),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use history::Operation;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_served_write_stands_in_for_a_leader_until_the_next_write_or_fault() {
        let mut operations = Operations::default();
        let write = ("write".to_owned(), Operation::steady(Access::Write));
        operations.functions.extend([write]);
        let state = RunState {
            operations: Arc::new(operations),
            ..RunState::default()
        };
        for leader in [json!("n1"), Value::Null] {
            (state.leaders).update_view("n1", None, &json!({ "leader": leader }));
        }
        for (process, kind, f, lacks_leader) in [
            (Process::Number(0), Kind::Ok, "read", true),
            (Process::Number(0), Kind::Ok, "write", false),
            (Process::Number(0), Kind::Fail, "write", true),
            (Process::Number(0), Kind::Ok, "write", false),
            (Process::nemesis(), Kind::Info, "kill", true),
        ] {
            state.observe(&Event::new(0, process, kind, f, Value::Null));
            assert_eq!(state.leaders.lacks_leader(&[]), lacks_leader, "{f}");
        }
    }
}
