//! Identifies the writes to the system under test, and counts their outcomes.

use std::collections::BTreeMap;

use analysis::error_codes::is_answered;
use history::{Access, EventRef, History, Meaning, Op, Operation, Operations, Outcome};
use serde_json::Value;
use verdict::{CheckResult, Count};

/// Functions that count as writes regardless of their [`Meaning`], in a history that does not
/// declare its operations.
const WRITES: &[&str] = &["append", "dequeue", "transfer", "txn", "generate", "run"];

/// Whether the history's workload name is that of a lock workload.
pub fn is_lock_workload(history: &History) -> bool {
    matches!(
        history.header.workload.as_str(),
        "lock" | "leader" | "job" | "tablets" | "herd"
    )
}

pub struct WriteClassifier {
    /// The workload's declaration of each function, by function id.
    declared: Vec<Option<Operation>>,
    inferred: Vec<bool>,
}

impl WriteClassifier {
    pub fn of(history: &History) -> WriteClassifier {
        let is_overridden = history.header.params.contains_key("writes");
        let operations = Operations::of(&history.header).filter(|_| !is_overridden);
        let functions = operations.unwrap_or_default().functions;
        WriteClassifier {
            declared: history
                .functions()
                .map(|f| functions.get(f).copied())
                .collect(),
            inferred: infer_writes(history),
        }
    }

    pub fn is_write(&self, op: &Op<'_>) -> bool {
        let function = op.invoke.f_id() as usize;
        match self.declared[function] {
            Some(operation) => operation.writes(op.invoke.value()),
            None => self.inferred[function],
        }
    }

    /// Whether the workload declares that a healthy system always serves this read.
    pub fn is_steady_read(&self, op: &Op<'_>) -> bool {
        self.declared[op.invoke.f_id() as usize].is_some_and(|operation| {
            operation.steady && operation.access != Access::Resource && !self.is_write(op)
        })
    }
}

/// Whether each function is a write, by function id. In a lock history the writes are the lock
/// operations; its puts go to the protected resource, which is a separate system.
fn infer_writes(history: &History) -> Vec<bool> {
    let header = &history.header;
    let configured = header.params.get("writes").and_then(Value::as_array);
    let is_lock_workload = is_lock_workload(history);
    let by_meaning = |f: &str| match header.meaning(f) {
        Meaning::Acquire | Meaning::Renew | Meaning::Release => is_lock_workload,
        Meaning::Write | Meaning::CompareAndSet | Meaning::Add | Meaning::Guarded => {
            !is_lock_workload
        }
        Meaning::Read | Meaning::Lost => false,
        Meaning::Other => !is_lock_workload && WRITES.contains(&f),
    };
    let is_write = |f: &str| match configured {
        Some(names) => names.iter().any(|name| name.as_str() == Some(f)),
        None => by_meaning(f),
    };
    history.functions().map(is_write).collect()
}

/// Adds how many writes were invoked and served, in all and for each node.
pub(crate) fn add_write_counts(result: CheckResult, history: &History) -> CheckResult {
    let functions = WriteClassifier::of(history);
    let mut by_node: BTreeMap<Option<&str>, (u64, u64)> = BTreeMap::new();
    for op in history.ops().filter(|op| functions.is_write(op)) {
        let (served, tried) = by_node.entry(op.node()).or_default();
        *served += u64::from(is_answered(&op));
        *tried += 1;
    }
    let (served, tried) = by_node
        .values()
        .fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    let rate = |served, tried| Count::percent("write_success", served, tried);
    let rates = by_node
        .into_iter()
        .filter_map(|(node, it)| Some(rate(it.0, it.1).of(node?)));
    let result = result
        .count("writes_ok", served)
        .count("writes_tried", tried);
    rates.fold(result.with(rate(served, tried)), CheckResult::with)
}

/// Adds the outcomes of the requests that were invoked in a gap.
pub fn add_gap_counts(result: CheckResult, history: &History, from: u64, to: u64) -> CheckResult {
    let (mut refused, mut queued, mut reads, mut unanswered) = (0, 0, 0, 0);
    let functions = WriteClassifier::of(history);
    for op in history.ops().filter(|op| (from..to).contains(&op.start())) {
        match (op.outcome(), op.completion.map(EventRef::time)) {
            (Outcome::Info, _) | (_, None) => unanswered += 1,
            (Outcome::Ok, Some(at)) if at >= to => queued += 1,
            (Outcome::Ok, Some(_)) => reads += u64::from(!functions.is_write(&op)),
            (Outcome::Fail, Some(_)) => refused += 1,
        }
    }
    result
        .count("gap_refused", refused)
        .count("gap_queued", queued)
        .count("gap_reads", reads)
        .count("gap_unanswered", unanswered)
}
