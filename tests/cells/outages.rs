//! Edits an outage into a stored history, at moments when the nemesis saw an intact quorum.

use std::collections::BTreeMap;

use checkers::{Budget, Verdict};
use history::{Event, EventRef, History, HistoryBuilder, Kind, Op, Operations, Process};

/// How many moments of a history are tried at most.
const MOMENTS: usize = 4;
/// The bound for a system that has no default.
const BOUND_MS: u64 = 1000;

/// Asserts that an outage of ten times the bound violates `availability`, whether requests are refused or
/// time out. Returns the number of edits.
pub fn assert_reported(history: &History) -> usize {
    let declared = Operations::of(&history.header)
        .unwrap_or_default()
        .functions;
    let is_write = |op: &Op<'_>| declared.get(op.f()).is_some_and(|it| it.writes(op.input()));
    let writes = Vec::from_iter(
        history
            .ops()
            .filter(|op| is_write(op) && op.is_ok() && !op.is_member_read()),
    );
    let limit = history
        .events()
        .find(|it| ["recovery-bounds", "asked"].contains(&it.f()))
        .map_or(u64::MAX, EventRef::time);
    let moments = writes
        .iter()
        .filter(|op| op.end() < Some(limit) && has_intact_quorum(history, op));
    let moments = Vec::from_iter(moments.filter_map(|op| op.completion));
    let mut edits = 0;
    for &moment in moments
        .iter()
        .rev()
        .step_by(moments.len().div_ceil(MOMENTS).max(1))
    {
        for failure in [
            (Kind::Fail, "unavailable", 1),
            (Kind::Info, "timeout", 1),
            (Kind::Info, "timeout", u64::MAX),
        ] {
            let edited = with_outage(moment, &writes, failure);
            let checked = checkers::find("availability")
                .unwrap()
                .check(&edited, &Budget::unlimited());
            assert_eq!(
                checked.verdict,
                Verdict::Invalid,
                "{failure:?} from {} ns: {:?}",
                moment.time(),
                checked.notes
            );
            edits += 1;
        }
    }
    edits
}

/// Relies on the recorded flags, which the checker does not read. A slow or degraded quorum is not
/// intact, nor is a client with a fault.
fn has_intact_quorum(history: &History, write: &Op<'_>) -> bool {
    let client = checkers::node_of_process(history, write.invoke.process()).map_or("?", |it| it.0);
    let mut faults = history.faults();
    faults.retain(|it| Some(it.begin_time()) <= write.end() && write.start() <= it.end_time());
    faults.iter().all(|it| {
        it.begin.time() < write.start()
            && it.begin.value().get("majority").and_then(|it| it.as_bool()) == Some(true)
            && it.text("programs") != Some("degraded")
            && it.text("links") != Some("impaired")
            && !it
                .text("target")
                .is_some_and(|target| target.contains(client))
    })
}

/// The history up to a served write. Every thread then repeats one of its writes at each server, and fails.
fn with_outage(
    moment: EventRef<'_>,
    writes: &[Op<'_>],
    (kind, error, latency): (Kind, &str, u64),
) -> History {
    let history = moment.history();
    let mut header = history.header.clone();
    header.params.entry("bound_ms").or_insert(BOUND_MS.into());
    let bound = header
        .param_ms("availability_bound_ms")
        .or(header.param_ms("bound_ms"))
        .unwrap();
    let (threads, step) = (header.param_u64("threads").unwrap(), bound / 4);
    let latency = latency.min(step);
    let by_thread = BTreeMap::from_iter(writes.iter().filter_map(|op| match op.invoke.process() {
        Process::Number(number) => Some((number % threads, op.invoke.to_event())),
        Process::Name(_) => None,
    }));
    let mut events = Vec::from_iter(
        history
            .events()
            .take(moment.index() + 1)
            .map(|it| it.to_event()),
    );
    let servers = checkers::servers(history);
    for (round, server) in (0..40).zip(servers.iter().cycle()) {
        for (thread, write) in &by_thread {
            let invoke = Event {
                time: moment.time() + round * step,
                process: Process::Number((1_000_000 + round) * threads + thread),
                node: write.node.as_ref().map(|_| (*server).to_owned()),
                ..write.clone()
            };
            let failure = Event {
                time: invoke.time + latency,
                kind,
                error: Some(error.into()),
                ..invoke.clone()
            };
            events.extend([invoke, failure]);
        }
    }
    events[moment.index()..].sort_by_key(|it| it.time);
    let mut builder = HistoryBuilder::new(header);
    for event in &events {
        builder.push(event).unwrap();
    }
    builder.finish()
}
