//! Converts observed operations to history events, and merges them into the recorded history.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::ops::Range;

use checkers::account::WORK_INTERVAL;
use history::{
    Event, EventRef, FaultEvent, Header, History, HistoryWriter, Kind, Lease, Process, Programs,
};
use policy::{HeldWrite, SharedWork};
use serde_json::{Map, Value, json};

use super::ObservedLog;
use super::departures::{self, HolderNode};
use super::effects::{self, Judgement};
use super::grants::{inherit_tokens_and_ttls, mark_writes_without_grant};
use super::late_lines::{self, Pause};
use super::line::{Function, GrantEvidence, Operation};
use super::log::LogState;
use super::terms::{self, Calm, Terms};
use crate::definitions::events::{UNUSED_HARMLESS, WORK, WRITES};
use crate::definitions::suite::{Cell, Expect};
use crate::run::context::RunContext;
use crate::run::error::error_in;
use crate::run::observations::observer_event;
use support::sharing::logs::LAST_LINE;

/// How long a successor's grant may be reported before the release that allowed it.
const RELEASE_DELAY_NS: i64 = 250_000_000;

/// Replaces the history with one that includes the observed operations.
pub fn merge_observed(
    run: &mut RunContext,
    log: &ObservedLog,
    is_truncated: bool,
    notes: &mut Vec<String>,
) -> anyhow::Result<()> {
    let path = run.history_path();
    let cell = &mut run.cell;
    let failed = error_in(path.display());
    let recorded = history::read_path(&path)
        .map_err(|error| failed(io::Error::other(error)))?
        .history;
    let mut state = log.state();
    notes.append(&mut state.notes);
    let mut operations = std::mem::take(&mut state.operations);
    let mut header = recorded.header.clone();
    let mut shows_two_leaders = true;
    let mut effects = Judgement::default();
    if cell.system.reads_accounts() {
        effects = judge_effects(cell, &recorded, &mut state, &mut header);
    }
    if cell.system.matched_log().is_some() {
        let terms = infer_terms(cell, &recorded, &effects, &mut state, &mut header);
        (operations, shows_two_leaders) = (terms.operations, terms.shows_two_leaders);
    }
    let source = cell.system.events();
    let sources = source.map(|source| cell.nodes_for_placement(&source.on));
    mark_writes_without_grant(
        &mut operations,
        source.is_some_and(|source| source.follow.is_some()) && cell.cluster.attach.is_none(),
    );
    let inherited = inherit_tokens_and_ttls(&mut operations);
    operations.append(&mut effects.operations);
    let mut actors = state.nodes.clone();
    actors.retain(|node| operations.iter().any(|op| op.by == *node));
    let clients: Map<String, Value> = (0..)
        .zip(&actors)
        .map(|(thread, node): (u32, _)| (thread.to_string(), json!(node)))
        .collect();
    let params = &mut header.params;
    params.insert("threads".to_owned(), actors.len().into());
    params.insert("clients".to_owned(), clients.into());
    params.insert(policy::EVENT_SOURCES.to_owned(), json!(sources));
    if log.sources > 1 && cell.system.matched_log().is_none() {
        // Logs commonly have millisecond timestamps.
        let error_ms = 1 + state.clock_error_ns.div_ceil(1_000_000);
        params.entry("clock_error_ms").or_insert(error_ms.into());
    }
    drop_inapplicable_checkers(cell, &operations, shows_two_leaders, &mut header);
    let is_end = |event: &EventRef<'_>| event.is_observer() && event.f() == "end";
    let mut events: Vec<Event> = recorded
        .events()
        .filter(|event| !is_end(event))
        .map(EventRef::to_event)
        .collect();
    let observed = to_events(&operations, &actors, state.zero_ns);
    let actors: Vec<HolderNode<'_>> = actors
        .iter()
        .map(|node| describe_holder_node(cell, node))
        .collect();
    let losses = departures::implied_lock_losses(&mut events, &observed, &actors);
    events.extend(observed.into_iter().chain(losses));
    events.sort_by_key(|event| event.time);
    for (node, text) in &state.last_lines {
        let mut event = observer_event(LAST_LINE, node, text.as_str().into());
        event.time = events.last().map_or(0, |last| last.time);
        events.push(event);
    }
    // Without its end marker, a history that may lack events cannot pass.
    if state.error.is_none() && inherited.is_ok() && !is_truncated {
        events.push(Event::end(events.last().map_or(0, |event| event.time)));
    }
    let write = || {
        let partial = path.with_extension("partial");
        let mut writer = HistoryWriter::new(File::create(&partial)?, &header)?;
        events
            .iter()
            .try_for_each(|event| writer.append(event).map(drop))?;
        writer.sync()?;
        std::fs::rename(partial, &path)
    };
    write().map_err(failed)?;
    inherited
}

/// Turns the effects into operations, and notes in the header what they show about the application.
fn judge_effects(
    cell: &Cell,
    recorded: &History,
    state: &mut LogState,
    header: &mut Header,
) -> Judgement {
    let on_log_clock = |ns: u64| state.zero_ns + ns.min(recorded.end()).cast_signed();
    let faults = recorded.faults();
    let times = faults
        .iter()
        .map(|it| on_log_clock(it.begin_time())..on_log_clock(it.end_time()));
    let times: Vec<Range<i64>> = times.collect();
    let judgement = effects::judge(cell, state, &times);
    for (name, value) in [
        (WORK, json!(judgement.work)),
        (WRITES, json!(judgement.writes)),
        (HeldWrite::PARAM, json!(judgement.held_write)),
    ] {
        if !value.is_null() {
            header.params.insert(name.to_owned(), value);
        }
    }
    if !judgement.unused_harmless.is_empty() {
        let names = json!(judgement.unused_harmless);
        header.params.insert(UNUSED_HARMLESS.to_owned(), names);
    }
    judgement
}

/// Turns the matched lines into terms, and notes in the header what they cannot show.
fn infer_terms(
    cell: &Cell,
    recorded: &History,
    effects: &Judgement,
    state: &mut LogState,
    header: &mut Header,
) -> Terms {
    let closed_ns = state.closed_ns.unwrap_or(i64::MAX);
    state.lines.retain(|line| line.latest_ns <= closed_ns);
    if let Some((file, first)) = state.shared_file.clone().zip(state.lines.first()) {
        // One replica's log has every line once, so that nothing is accused of a repeat.
        let node = first.node.clone();
        state.lines.retain(|line| line.node == node);
        header.params.insert(
            policy::SHARED_LOG.to_owned(),
            cell.system.secrets().hide(file).into(),
        );
    }
    let on_log_clock = |ns: u64| state.zero_ns + ns.min(recorded.end()).cast_signed();
    let faults = recorded.faults();
    let first_fault_ns = faults.iter().map(|fault| fault.begin.time()).min();
    let known_ns = cell.system.work_interval_ns(&cell.system_params);
    let calm = Calm {
        until_ns: first_fault_ns.map_or(closed_ns, on_log_clock),
        interval_ns: known_ns.unwrap_or(0).cast_signed(),
        shares_work: cell.system.shares_work(&cell.system_params),
    };
    let mut pauses = Vec::new();
    for fault in &faults {
        if FaultEvent::begin(fault).programs() == Some(Programs::Frozen) {
            pauses.extend(fault.targets().into_iter().map(|node| Pause {
                node: node.to_owned(),
                begin_ns: on_log_clock(fault.begin_time()),
                end_ns: on_log_clock(fault.end_time()),
            }));
        }
    }
    let (terms, may_be_late) = if cell.system.events().is_some_and(|it| it.works.is_none()) {
        (terms::infer(&state.lines, calm, &[]), false)
    } else {
        late_lines::infer(&state.lines, calm, &pauses)
    };
    let params = &mut header.params;
    let interval_ms = terms.interval_ns.unsigned_abs().div_ceil(1_000_000);
    params.insert(WORK_INTERVAL.to_owned(), interval_ms.into());
    if may_be_late && !effects.replaces_log {
        params.insert(policy::LATE_LINES.to_owned(), true.into());
    }
    if !terms.shows_two_leaders {
        let claims = state.unmatched_claims.values();
        let shared = if claims.filter(|&&ns| ns < calm.until_ns).count() > 1 {
            SharedWork::Claimed
        } else if effects.shows_harm || terms.operations.iter().any(|op| op.f == Function::Run) {
            SharedWork::Named
        } else {
            SharedWork::Unnamed
        };
        params.insert(SharedWork::PARAM.to_owned(), json!(shared));
    }
    terms
}

/// Describes a node by the services that may hold the lock.
fn describe_holder_node<'a>(cell: &'a Cell, node: &'a str) -> HolderNode<'a> {
    let system = &cell.system;
    let mut services: BTreeSet<&str> = system.services_on(node).map(|(name, _)| name).collect();
    let named = system.events().and_then(|events| {
        let has_source = cell
            .nodes_for_placement(&events.on)
            .iter()
            .any(|name| name == node);
        let followed = events.follow.as_deref().filter(|_| has_source);
        events
            .service
            .as_deref()
            .or(followed.and_then(|file| file.strip_suffix(".log")))
    });
    if let Some(holder) = named.filter(|name| services.contains(name)) {
        services = BTreeSet::from([holder]);
    }
    HolderNode { node, services }
}

/// Drops the default checkers for operations that the application does not report.
fn drop_inapplicable_checkers(
    cell: &mut Cell,
    operations: &[Operation],
    shows_two_leaders: bool,
    header: &mut Header,
) {
    let has = |f| operations.iter().any(|op| op.f == f);
    let has_change_with = |field| {
        let mut changes = operations.iter().filter(|op| op.f == Function::Change);
        changes.any(|op| op.value.get(field).is_some())
    };
    let has_leases = operations.iter().any(|op| op.ttl_ms.is_some());
    let has_grants = (operations.iter()).any(|op| op.f == Function::Acquire && op.kind == Kind::Ok);
    // An expected stale write implies a holder that outstayed its lease.
    let expects_violation = (cell.checks.expect.iter()).any(|it| !it.violations().is_empty());
    // The grants of a matched log are inferred from its work, so they add nothing to it.
    let has_grants = has_grants && cell.system.matched_log().is_none();
    let has_unknown_leases =
        has_grants && !has_leases && cell.checks.asserts_all && !expects_violation;
    if has_unknown_leases {
        // An expired lease would otherwise count as still held.
        header.params.insert("leases".to_owned(), "unknown".into());
    }
    let applicable = [
        (
            "stale-writes",
            shows_two_leaders && (has(Function::Put) || has(Function::Act)),
        ),
        ("mutual-exclusion", has_leases || has_unknown_leases),
        ("job-once", has(Function::Run)),
        ("effect-once", has_change_with(checkers::effects::UNITS)),
        ("late-overwrites", has_change_with(checkers::effects::ROW)),
        ("lost-work", has(Function::Load)),
        ("own-check", has(Function::Check)),
    ];

    for (checker, _) in applicable.into_iter().filter(|(_, applies)| !applies) {
        let is_expected = cell
            .checks
            .expect
            .iter()
            .flat_map(Expect::violations)
            .any(|name| name == checker);
        if !is_expected && (cell.checks.asserts_all || !cell.is_asserted(checker)) {
            cell.checks.asserts.retain(|name| name != checker);
            header.checkers.retain(|name| name != checker);
        } else if checker == "stale-writes"
            && let Some(Value::Array(required)) = header.params.get_mut("required")
        {
            // Grants alone would satisfy the checker.
            required.push("put".into());
        }
    }
    header.asserts = Some(cell.checks.asserts.clone());
}

/// The events in time order. Those before `zero_ns` keep their order, at time 0.
fn to_events(operations: &[Operation], actors: &[String], zero_ns: i64) -> Vec<Event> {
    let mut order: Vec<&Operation> = operations.iter().collect();
    order.sort_by_key(|op| op.begin_ns);
    // For each actor, the time at which each of its processes becomes free. The first process only
    // reports exits.
    let mut busy = vec![vec![i64::MAX]; actors.len()];
    let mut events = Vec::new();
    for op in order {
        let thread = actors
            .iter()
            .position(|actor| *actor == op.by)
            .unwrap_or_default();
        let slots = &mut busy[thread];
        let slot = slots
            .iter()
            .position(|&free_ns| free_ns <= op.begin_ns)
            .unwrap_or(slots.len());
        slots.resize(slots.len().max(slot + 1), 0);
        slots[slot] = if op.kind == Kind::Info {
            i64::MAX
        } else {
            op.end_ns
        };
        let process = Process::Number((thread + slot * actors.len()) as u64);
        let event = |ns: i64, kind, value| {
            let time = (ns - zero_ns).max(0).unsigned_abs();
            let mut event = Event::new(time, process.clone(), kind, &op.f.name(), value)
                .with_key(op.key.clone());
            event.error = op.error.clone().filter(|_| kind != Kind::Invoke);
            (ns, event)
        };
        let (input, output) = invoke_and_completion_values(op, zero_ns);
        match op.f {
            Function::Lost => events.push(event(op.begin_ns, Kind::Info, input)),
            _ => events.extend([
                event(op.begin_ns, Kind::Invoke, input),
                event(op.end_ns, op.kind, output),
            ]),
        }
    }
    events.sort_by_key(|(ns, _)| *ns);
    events.into_iter().map(|(_, event)| event).collect()
}

/// The latest time at which the lock may still have been held, for a `release` or `lost`; `None`
/// unless that is after the operation's `begin`, which may be as early as the previous log line.
fn lock_held_until_ns(op: &Operation, zero_ns: i64) -> Option<i64> {
    let until_ns = match op.f {
        Function::Lost => op.end_ns,
        _ if op.kind == Kind::Ok => op.end_ns - RELEASE_DELAY_NS,
        _ => return None,
    };
    (until_ns > op.begin_ns.max(zero_ns)).then_some(until_ns - zero_ns)
}

/// The values of an operation's invocation and completion.
fn invoke_and_completion_values(op: &Operation, zero_ns: i64) -> (Value, Value) {
    // A lease that began before the history must still end when it really did.
    let elapsed_ms = (zero_ns - op.begin_ns)
        .max(0)
        .unsigned_abs()
        .div_ceil(1_000_000);
    let ttl_ms = op.ttl_ms.map(|ms| ms.saturating_sub(elapsed_ms));
    let (mut input, mut output) = match op.f {
        Function::Run if op.value.is_null() => return ("once".into(), "once".into()),
        Function::Run | Function::Change | Function::Load | Function::Check => {
            return (op.value.clone(), op.value.clone());
        }
        Function::Acquire => (
            json!({ Lease::TTL_MS: op.ttl_ms }),
            json!({ "token": op.token, Lease::TTL_MS: ttl_ms, history::NUMBERED: op.value[history::NUMBERED] }),
        ),
        Function::Renew => (
            json!({ "token": op.token, Lease::TTL_MS: ttl_ms }),
            json!({ Lease::TTL_MS: ttl_ms }),
        ),
        Function::Release | Function::Lost => (
            json!({ "token": op.token, "until_ns": lock_held_until_ns(op, zero_ns) }),
            Value::Null,
        ),
        Function::Put | Function::Act => (
            json!({ "v": op.value, "token": op.token, "ungranted": (op.grant == GrantEvidence::Never).then_some(true) }),
            json!({ "v": op.value, "token": op.token, "seq": op.seq }),
        ),
    };
    for fields in [&mut input, &mut output]
        .into_iter()
        .filter_map(Value::as_object_mut)
    {
        fields.retain(|_, value| !value.is_null());
    }
    (
        input,
        if op.kind == Kind::Ok {
            output
        } else {
            Value::Null
        },
    )
}

#[cfg(test)]
mod tests {
    use super::super::line::tests::parse_line;
    use super::*;

    fn parse_events(lines: &str, from_start: bool) -> anyhow::Result<Vec<Event>> {
        let mut operations: Vec<_> = lines
            .lines()
            .filter_map(|line| parse_line(line, false).unwrap())
            .collect();
        mark_writes_without_grant(&mut operations, from_start);
        inherit_tokens_and_ttls(&mut operations)?;
        Ok(to_events(
            &operations,
            &["n1".to_owned(), "n2".to_owned()],
            0,
        ))
    }

    fn ok_event_summaries(lines: &str) -> anyhow::Result<Vec<String>> {
        let events = parse_events(lines, true)?;
        let ok = events.iter().filter(|event| event.kind == Kind::Ok);
        let summary = |event: &Event| {
            let second = event.time / 1_000_000_000;
            format!("{second} {} {} {}", event.process, event.f, event.value)
        };
        Ok(ok.map(summary).collect())
    }

    #[test]
    fn slow_write_keeps_the_token_held_at_its_invocation() {
        let lines = r#"{"f":"acquire","token":7,"ttl_ms":3000,"time":99}
            {"f":"acquire","by":"n2","token":8,"time":103}
            {"f":"acquire","token":9,"time":105}
            {"f":"put","key":"table","begin":101,"end":106}"#;
        assert_eq!(
            ok_event_summaries(lines).unwrap(),
            [
                r#"0 2 acquire {"token":7,"ttl_ms":2000}"#,
                r#"3 3 acquire {"token":8}"#,
                r#"5 4 acquire {"token":9}"#,
                r#"6 2 put {"token":7}"#
            ]
        );
    }

    #[test]
    fn a_write_before_any_grant_to_its_node_is_marked() {
        let lines = r#"{"f":"put","time":101}
            {"f":"acquire","by":"n2","time":102}
            {"f":"put","by":"n2","time":103}
            {"f":"acquire","time":104}
            {"f":"put","time":105}"#;
        for (from_start, first) in [
            (true, json!({"ungranted": true})),
            (false, json!({"token": 0})),
        ] {
            let writes = parse_events(lines, from_start).unwrap().into_iter();
            let writes = writes.filter(|event| event.f == "put" && event.kind == Kind::Invoke);
            assert_eq!(
                writes.map(|event| event.value).collect::<Vec<_>>(),
                [first, json!({"token": 1}), json!({"token": 2})]
            );
        }
    }

    #[test]
    fn lock_may_be_held_until_its_release_or_loss_is_logged() {
        for (f, end, until_ns) in [
            ("lost", 104.0, json!(4_000_000_000_u64)),
            ("release", 104.0, json!(3_750_000_000_u64)),
            ("release", 101.1, Value::Null),
        ] {
            let line = format!(r#"{{"f":"{f}","begin":101,"end":{end}}}"#);
            assert_eq!(
                parse_events(&line, true).unwrap()[0].value["until_ns"],
                until_ns
            );
        }
    }

    #[test]
    fn a_write_needs_a_token_or_a_grant() {
        assert!(
            ok_event_summaries(r#"{"f":"put"}"#)
                .unwrap_err()
                .to_string()
                .contains("without a token")
        );
        assert_eq!(
            ok_event_summaries("{\"f\":\"acquire\"}\n{\"f\":\"put\"}").unwrap()[1],
            r#"50 2 put {"token":1}"#
        );
    }
}
