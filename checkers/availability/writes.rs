//! Which operations are writes to the system under test, and which of them it served.

use history::{EventRef, History, Kind, Meaning, Op, Operation, Operations};
use rustc_hash::FxHashMap;
use serde_json::Value;

use crate::shared::error_codes::is_decided;
use crate::{Checked, Count};

/// Functions that change something besides those whose meaning says so, in a history that does not
/// declare its operations.
const WRITES: &[&str] = &["append", "dequeue", "transfer", "txn", "generate", "run"];

pub(super) struct Writes<'h> {
    /// When writes were decided, in order.
    pub(super) served: Vec<EventRef<'h>>,
    /// Where they were asked for, in order.
    pub(super) asked: Vec<EventRef<'h>>,
    pub(super) tried: u64,
    pub(super) last: u64,
    /// Writes that happened and writes that were tried, by node in order of first use.
    by_node: Vec<(&'h str, u64, u64)>,
    ok: u64,
}

impl<'h> Writes<'h> {
    pub(super) fn of(history: &'h History) -> Writes<'h> {
        let test = WriteTest::of(history);
        let mut writes = Writes {
            served: Vec::new(),
            asked: Vec::new(),
            tried: 0,
            last: 0,
            by_node: Vec::new(),
            ok: 0,
        };
        let mut place: FxHashMap<&str, usize> = FxHashMap::default();
        for event in history.events() {
            let Some(op) = op_of(event).filter(|op| test.is_write(op)) else {
                continue;
            };
            writes.last = writes.last.max(event.time());
            if event.kind() != Kind::Invoke {
                if is_decided(&op) {
                    writes.served.push(event);
                }
                continue;
            }
            writes.asked.push(event);
            writes.tried += 1;
            let decided = u64::from(is_decided(&op));
            writes.ok += decided;
            if op.completion.is_none() {
                writes.last = history.end();
            }
            if let Some(node) = op.node() {
                let next = writes.by_node.len();
                let at = *place.entry(node).or_insert(next);
                if at == next {
                    writes.by_node.push((node, 0, 0));
                }
                writes.by_node[at].1 += decided;
                writes.by_node[at].2 += 1;
            }
        }
        writes
    }

    /// The median latency of served writes in nanoseconds; 0 if there is none.
    pub(super) fn median_latency(&self) -> u64 {
        let latency =
            |event: &EventRef<'_>| Some(event.time().saturating_sub(event.partner()?.time()));
        let mut latencies: Vec<u64> = self.served.iter().filter_map(latency).collect();
        match latencies.len() {
            0 => 0,
            count => *latencies.select_nth_unstable((count - 1) / 2).1,
        }
    }

    pub(super) fn count_percent(&self, result: Checked) -> Checked {
        let result = result.with(Count::percent("write_success", self.ok, self.tried));
        let mut nodes = self.by_node.clone();
        nodes.sort_unstable();
        nodes.iter().fold(result, |result, &(node, ok, tried)| {
            result.with(Count::percent("write_success", ok, tried).of(node))
        })
    }
}

/// The operation of a client that this event begins or ends.
fn op_of(event: EventRef<'_>) -> Option<Op<'_>> {
    match event.kind() {
        Kind::Invoke if !event.is_nemesis() && !event.is_observer() => Some(event.op()),
        Kind::Invoke => None,
        _ => event.partner().map(EventRef::op),
    }
}

/// Whether a history that does not declare its operations is about locks.
pub(super) fn of_locks(history: &History) -> bool {
    matches!(
        history.header.workload.as_str(),
        "lock" | "leader" | "job" | "tablets" | "herd"
    )
}

/// Decides which operations are writes.
pub(super) struct WriteTest {
    /// What the workload declares about each function, by its number.
    declared: Vec<Option<Operation>>,
    inferred: Vec<bool>,
}

impl WriteTest {
    pub(super) fn of(history: &History) -> WriteTest {
        let is_overridden = history.header.params.contains_key("writes");
        let operations = Operations::of(&history.header).filter(|_| !is_overridden);
        let functions = operations.unwrap_or_default().functions;
        WriteTest {
            declared: history
                .functions()
                .map(|f| functions.get(f).copied())
                .collect(),
            inferred: infer_writes(history),
        }
    }

    pub(super) fn is_write(&self, op: &Op<'_>) -> bool {
        let function = op.invoke.f_id() as usize;
        match self.declared[function] {
            Some(operation) => operation.writes(op.invoke.value()),
            None => self.inferred[function],
        }
    }
}

/// Which functions are writes, by their numbers. In a lock history these change who holds what; its
/// puts go to the resource, which is another system.
fn infer_writes(history: &History) -> Vec<bool> {
    let header = &history.header;
    let given = header.params.get("writes").and_then(Value::as_array);
    let of_locks = of_locks(history);
    let by_meaning = |f: &str| match header.meaning(f) {
        Meaning::Acquire | Meaning::Renew | Meaning::Release => of_locks,
        Meaning::Write | Meaning::CompareAndSet | Meaning::Add | Meaning::Guarded => !of_locks,
        Meaning::Read | Meaning::Lost => false,
        Meaning::Other => !of_locks && WRITES.contains(&f),
    };
    let is_write = |f: &str| match given {
        Some(names) => names.iter().any(|name| name.as_str() == Some(f)),
        None => by_meaning(f),
    };
    history.functions().map(is_write).collect()
}
