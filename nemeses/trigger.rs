//! Triggers: events of a run that start a fault, and the log of their occurrences.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster::actions::code_point::FunctionTrigger;
use cluster::actions::file_trigger::FileTrigger;
use cluster::actions::step::StepTrigger;
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};

/// An event that can start a fault, as written in the `on` key of a suite.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TriggerEvent {
    /// Another server became the leader.
    LeaderChange,
    /// A client was granted a lock.
    Grant,
    /// A line in a server's log matches this regular expression.
    Log(String),
    /// The fault with this name was injected and verified.
    Start(String),
    /// The fault with this name was healed.
    End(String),
    /// A step of the run's phases starts the fault with this name.
    #[serde(skip_deserializing)]
    PhaseStart(String),
    /// A step of the run's phases heals the fault with this name.
    #[serde(skip_deserializing)]
    PhaseHeal(String),
    /// A step of the run's phases has stopped waiting for the trigger of the fault with this name.
    #[serde(skip_deserializing)]
    PhaseCancel(String),
    /// The fault with this name is over, whether or not it took effect.
    #[serde(skip_deserializing)]
    Over(String),
    /// A server makes a call on its data directory.
    #[serde(untagged)]
    File(FileTrigger),
    /// A client operation was invoked or completed.
    #[serde(untagged)]
    Op(OpTrigger),
    /// A message between a client and a server is on its way.
    #[serde(untagged)]
    Step(StepTrigger),
    /// A goroutine is about to run a function.
    #[serde(untagged)]
    Function(FunctionTrigger),
}

/// The `nth` history event of one function and type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpTrigger {
    /// The function, such as `write`.
    pub op: String,
    /// The type of the event.
    #[serde(default, rename = "type")]
    pub kind: OpType,
    /// Which matching event fires the trigger, from 1.
    #[serde(default = "first")]
    pub nth: u64,
}

fn first() -> u64 {
    1
}

impl OpTrigger {
    /// Creates a trigger.
    pub fn new(op: &str, kind: OpType, nth: u64) -> OpTrigger {
        let op = op.to_owned();
        OpTrigger { op, kind, nth }
    }
}

/// The type of an operation's history event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OpType {
    /// The operation was invoked.
    Invoke,
    /// It succeeded.
    #[default]
    Ok,
    /// It did not take effect.
    Fail,
    /// Its outcome is unknown.
    Info,
}

impl TriggerEvent {
    /// The name of the fault that the event refers to, if any.
    pub fn fault(&self) -> Option<&str> {
        match self {
            TriggerEvent::Start(name) | TriggerEvent::End(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for TriggerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TriggerEvent::LeaderChange => f.write_str("a leader change"),
            TriggerEvent::Grant => f.write_str("a grant"),
            TriggerEvent::Step(step) => write!(f, "{step}"),
            TriggerEvent::Function(it) => write!(f, "call {} of `{}`", it.nth, it.function),
            TriggerEvent::Log(pattern) => write!(f, "a log line that matches `{pattern}`"),
            TriggerEvent::Start(name) => write!(f, "the start of `{name}`"),
            TriggerEvent::End(name) | TriggerEvent::Over(name) => write!(f, "the end of `{name}`"),
            TriggerEvent::PhaseStart(name) => write!(f, "the step that starts `{name}`"),
            TriggerEvent::PhaseHeal(name) => write!(f, "the step that heals `{name}`"),
            TriggerEvent::PhaseCancel(name) => write!(f, "the step that cancels `{name}`"),
            TriggerEvent::File(it) => {
                let side = if it.after { "the end of " } else { "" };
                write!(f, "{side}{} {} of `{}`", it.call, it.nth, it.file)
            }
            TriggerEvent::Op(OpTrigger { op, kind, nth }) => {
                let what = match kind {
                    OpType::Invoke => "invocation",
                    OpType::Ok => "success",
                    OpType::Fail => "failure",
                    OpType::Info => "unknown outcome",
                };
                write!(f, "{what} {nth} of `{op}`")
            }
        }
    }
}

/// The event that starts a planned fault, once the fault's earliest start time has passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trigger {
    /// The event to wait for.
    pub on: TriggerEvent,
    /// The time from the event to the injection.
    pub delay_ns: u64,
    /// An id shared by the repetitions of one fault. Each repetition waits for an event that occurs
    /// after the previous one began.
    pub series: usize,
}

/// One occurrence of an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Occurrence {
    /// The event that occurred.
    pub event: TriggerEvent,
    /// When the event was recorded, in nanoseconds since the run began.
    pub at_ns: u64,
    /// The nodes on which the event occurred.
    pub nodes: Vec<String>,
}

/// The log of a run's trigger events. Clones share the same log.
#[derive(Debug, Clone, Default)]
pub struct Occurrences {
    log: watch::Sender<Vec<Occurrence>>,
    /// Operations are too many to log, so they are counted while a fault waits for them.
    counters: Arc<Mutex<Vec<Counter>>>,
}

/// The events that a fault waits for.
#[derive(Debug)]
enum Counted {
    Writes,
    Operations {
        trigger: OpTrigger,
        needs_node: bool,
    },
}

#[derive(Debug)]
struct Counter {
    counted: Counted,
    left: u64,
    /// Receives the time and the node of the last event.
    done: oneshot::Sender<(u64, Option<String>)>,
}

impl Occurrences {
    /// Adds an occurrence, and wakes the faults that wait for it.
    pub fn record(&self, event: TriggerEvent, at_ns: u64, nodes: Vec<String>) {
        self.log.send_modify(|all| {
            all.push(Occurrence {
                event,
                at_ns,
                nodes,
            })
        });
    }

    /// When an event last occurred.
    pub fn last_time_of(&self, event: &TriggerEvent) -> Option<u64> {
        let log = self.log.borrow();
        Some(log.iter().rfind(|one| one.event == *event)?.at_ns)
    }

    /// Counts an event of a client operation. `node` is the server that it addressed, if known.
    // These three are inlined into the optimized dispatcher, which calls them for each event.
    #[inline]
    pub fn record_operation(&self, function: &str, kind: OpType, at_ns: u64, node: Option<&str>) {
        self.count(at_ns, node, |counted| {
            matches!(counted, Counted::Operations { trigger, needs_node }
                if trigger.op == function && trigger.kind == kind && (node.is_some() || !needs_node))
        });
    }

    /// Counts an acknowledged write.
    #[inline]
    pub fn record_write(&self, at_ns: u64) {
        self.count(at_ns, None, |counted| matches!(counted, Counted::Writes));
    }

    fn count(&self, at_ns: u64, node: Option<&str>, matches: impl Fn(&Counted) -> bool) {
        let mut counters = self.counters();
        let finished = counters.extract_if(.., |counter| {
            counter.left -= u64::from(matches(&counter.counted));
            counter.left == 0 || counter.done.is_closed()
        });
        for counter in finished {
            // The fault may have stopped waiting.
            let _ = counter.done.send((at_ns, node.map(str::to_owned)));
        }
    }

    #[inline]
    fn counters(&self) -> MutexGuard<'_, Vec<Counter>> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn wait_for_count(&self, counted: Counted, count: u64) -> (u64, Option<String>) {
        let (done, last) = oneshot::channel();
        let left = count.max(1);
        self.counters().push(Counter {
            counted,
            left,
            done,
        });
        last.await.expect("a counter is kept until it has finished")
    }

    /// Waits until this many more writes have been acknowledged.
    pub async fn wait_for_writes(&self, count: u64) {
        self.wait_for_count(Counted::Writes, count).await;
    }

    /// Waits for the trigger's `nth` event from now on. With `needs_node`, only events whose server
    /// is known count.
    pub async fn wait_for_operation(&self, op: &OpTrigger, needs_node: bool) -> Occurrence {
        let trigger = op.clone();
        let counted = Counted::Operations {
            trigger,
            needs_node,
        };
        let (at_ns, node) = self.wait_for_count(counted, op.nth).await;
        Occurrence {
            event: TriggerEvent::Op(op.clone()),
            at_ns,
            nodes: Vec::from_iter(node),
        }
    }

    /// Waits for the first occurrence of an event at or after a time.
    pub async fn wait_for_event(&self, event: &TriggerEvent, from_ns: u64) -> Occurrence {
        let (mut log, mut read) = (self.log.subscribe(), 0);
        loop {
            {
                let all = log.borrow_and_update();
                if let Some(found) = all[read..]
                    .iter()
                    .find(|one| one.at_ns >= from_ns && one.event == *event)
                {
                    return found.clone();
                }
                read = all.len();
            }
            // `self` keeps the channel open.
            let _ = log.changed().await;
        }
    }
}
