//! Identifies the writes to the system under test, and which of them completed.

use history::{EventRef, History, Kind, Op, Outcome, Rule};
use liveness::writes::WriteClassifier;
use rustc_hash::{FxHashMap, FxHashSet};

use analysis::error_codes::{error_code, has_definite_result, is_client_side_error};
use verdict::actors::Actors;
use verdict::{Count, Findings};

pub(super) const OP_TIMEOUT: &str = "op_timeout_ms";

pub(super) struct Writes<'h> {
    /// The completions of the writes that succeeded or failed their precondition, in order.
    pub(super) served: Vec<EventRef<'h>>,
    /// The invocations of all writes, in order.
    pub(super) invoked: Vec<EventRef<'h>>,
    /// Those, and the reads that kept a writer from writing until they timed out, in order.
    pub(super) attempts: Vec<EventRef<'h>>,
    pub(super) last: u64,
    /// The numbers of completed and invoked writes per node, in order of first use.
    by_node: Vec<(&'h str, u64, u64)>,
    ok: u64,
}

impl<'h> Writes<'h> {
    pub(super) fn of(history: &'h History) -> Writes<'h> {
        let test = WriteClassifier::of(history);
        let mut writes = Writes {
            served: Vec::new(),
            invoked: Vec::new(),
            attempts: Vec::new(),
            last: 0,
            by_node: Vec::new(),
            ok: 0,
        };
        let mut index_by_node: FxHashMap<&str, usize> = FxHashMap::default();
        for event in history.events() {
            let Some(op) = client_op(event).filter(|op| test.is_write(op)) else {
                continue;
            };
            writes.last = writes.last.max(event.time());
            if event.kind() != Kind::Invoke {
                if has_definite_result(&op) {
                    writes.served.push(event);
                }
                continue;
            }
            writes.invoked.push(event);

            let decided = u64::from(has_definite_result(&op));
            writes.ok += decided;
            if op.completion.is_none() {
                writes.last = history.end();
            }
            if let Some(node) = op.node() {
                let next = writes.by_node.len();
                let at = *index_by_node.entry(node).or_insert(next);
                if at == next {
                    writes.by_node.push((node, 0, 0));
                }
                writes.by_node[at].1 += decided;
                writes.by_node[at].2 += 1;
            }
        }
        writes.attempts.clone_from(&writes.invoked);
        if history.header.follows(Rule::BLOCKED_CLIENTS) {
            writes
                .attempts
                .extend(blocking_reads(history, &test, &writes.invoked));
            writes.attempts.sort_by_key(|event| event.index());
        }
        writes
    }

    /// The median latency of completed writes in nanoseconds; 0 if there is none.
    pub(super) fn median_latency(&self) -> u64 {
        let latency =
            |event: &EventRef<'_>| Some(event.time().saturating_sub(event.partner()?.time()));
        let mut latencies: Vec<u64> = self.served.iter().filter_map(latency).collect();
        match latencies.len() {
            0 => 0,
            count => *latencies.select_nth_unstable((count - 1) / 2).1,
        }
    }

    pub(super) fn add_success_rates(&self, result: Findings) -> Findings {
        let tried = self.invoked.len() as u64;
        let result = result.with(Count::percent("write_success", self.ok, tried));
        let mut nodes = self.by_node.clone();
        nodes.sort_unstable();
        nodes.iter().fold(result, |result, &(node, ok, tried)| {
            result.with(Count::percent("write_success", ok, tried).of(node))
        })
    }
}

/// Whether the client or the harness stopped waiting for an operation's result.
pub(super) fn has_timed_out(op: &Op<'_>, timeout: Option<u64>) -> bool {
    let answered = op
        .completion
        .map_or(op.invoke.history().end(), EventRef::time);
    let is_late = timeout.is_some_and(|it| answered.saturating_sub(op.start()) >= it);
    is_late || op.outcome() == Outcome::Info && error_code(op) == Some("timeout")
}

/// The invocations of the reads that timed out on a thread that sent one of these writes.
fn blocking_reads<'h>(
    history: &'h History,
    functions: &WriteClassifier,
    writes: &[EventRef<'h>],
) -> Vec<EventRef<'h>> {
    let (actors, timeout) = (Actors::of(history), history.header.param_ms(OP_TIMEOUT));
    let thread = |event: &EventRef<'_>| actors.of_process(event.process_id());
    let sent = writes.iter().filter(|it| !is_client_side_error(&it.op()));
    let writers = FxHashSet::from_iter(sent.map(thread));
    (history.ops())
        .filter(|op| functions.is_steady_read(op) && !is_client_side_error(op))
        .filter(|op| !has_definite_result(op) && has_timed_out(op, timeout))
        .map(|op| op.invoke)
        .filter(|event| writers.contains(&thread(event)))
        .collect()
}

/// The client operation that this event invokes or completes.
fn client_op(event: EventRef<'_>) -> Option<Op<'_>> {
    match event.kind() {
        Kind::Invoke if !event.is_nemesis() && !event.is_observer() => Some(event.op()),
        Kind::Invoke => None,
        _ => event.partner().map(EventRef::op),
    }
}
