//! Builds the header of a run's history, with the parameters that checkers need besides the events.

use checkers::Situation;
use checkers::log_pattern::{MUST_NOT, RESOURCE_MUST_NOT};
use history::{FUNCTIONS, Header, Lease, Meaning, WorkloadPart, qualified_function};
use nemeses::PlannedFault;
use params::Params;
use policy::{ASSERTS_ALL, Obligations};
use serde_json::{Map, Value, json};
use workloads::{Placement, Workload};

use super::clients::ClientLink;
use super::context::RunContext;
use crate::definitions::suite::{Cell, CellWorkload, Expect};

/// The header parameter with the system's longest election timeout.
pub const ELECTION_TIMEOUT_MS: &str = "election_timeout_ms";
/// A higher `min-ok` applies only to the first workload, like its plain parameters.
pub(super) const FURTHER_MIN_OK: u64 = 20;

pub(super) fn history_header(
    run: &RunContext,
    placement: Placement,
    version: &str,
    client: Option<&ClientLink>,
) -> Header {
    let cell = &run.cell;
    let params = &cell.workload_params;
    let mut header = Header::new(cell.workload.name(), &cell.checkers());
    header.system = Some(format!("{} {version}", cell.system.name()));
    header.nodes.clone_from(&run.layout.servers);
    header.asserts = Some(cell.checks.asserts.clone());
    header.set_known_violations(&Vec::from_iter(
        cell.checks.known.iter().map(|it| it.property()),
    ));
    let mut map = cell.workload_header_params(&cell.workloads()[0]);
    let timing = cell.system_timing();
    let election_ms = timing.election_timeout.map(|ns| ns / 1_000_000);
    let lease_ms = map.get(Lease::TTL_MS).and_then(Value::as_u64);
    if let Some(election_ms) = election_ms {
        map.insert(ELECTION_TIMEOUT_MS.to_owned(), json!(election_ms));
        // Without a declared lease, a leader's lease is one election timeout.
        let bound_ms = lease_ms.unwrap_or(election_ms) + election_ms;
        map.entry("bound_ms").or_insert(json!(bound_ms));
    }
    let mut set = |name: &str, value: Value| map.insert(name.to_owned(), value);
    set("op_timeout_ms", json!(cell.times.op_timeout / 1_000_000));
    if let Some(ns) = cell.effective_timing().election_timeout_ns_min {
        set(
            checkers::account::ELECTION_TIMEOUT_MIN,
            json!(ns / 1_000_000),
        );
    }
    if let Some(interval) = super::observe::slow_poll_interval(cell) {
        set("status_interval_ms", json!(interval.as_millis() as u64));
    }
    if let Some(interval) = super::probes::slow_probe_interval(cell) {
        set("probe_interval_ms", json!(interval.as_millis() as u64));
    }
    if let Some(ns) = cell.declared_recovery_ns() {
        set("recovery_time_ms", json!(ns / 1_000_000));
    }
    if let Some(ns) = cell.system.leader_overlap_ns_max(&cell.system_params) {
        set("overlapping_leaders_bound_ms", json!(ns / 1_000_000));
    }
    if cell.has_resource() {
        let slack = cell.system.lease_slack(&cell.system_params);
        set("lease_expiry_factor", json!(slack.expiry_factor));
        set("lock_delay_ms", json!(slack.lock_delay_ns / 1_000_000));
        set(RESOURCE_MUST_NOT, json!(cell.resource.bad_log()));
    }
    if !run.layout.roles.is_empty() {
        set(checkers::ROLE_NODES, json!(run.layout.roles));
        set(checkers::account::ROLE_QUORUMS, json!(run.roles()));
    }
    if let Some(release) = client.and_then(|client| client.transport.release()) {
        set("release", json!(release));
    }
    if let Some(renews) = client.and_then(|client| client.hello.renews) {
        set("renews", json!(renews));
    }
    if client.is_some_and(|client| client.transport.lock_use().signals_loss) {
        set("evidence", json!("claims"));
        set("renews", json!("background"));
    }
    if cell.checks.asserts_all {
        set(ASSERTS_ALL, json!(true));
    }
    if !run.suite_cell.nemesis.random_faults.is_empty() {
        set(Obligations::RANDOM_FAULTS, json!(random_fault_ids(run)));
    }
    let mut functions = function_semantics_overrides(cell.workload, params);
    functions.extend(further_function_semantics(cell));
    if !functions.is_empty() {
        set(FUNCTIONS, Value::Object(functions));
    }
    map.extend([cell.workload_declaration().operations.to_param()]);
    if cell.is_asserted("stale-writes") {
        map.insert("fencing".to_owned(), json!(true));
    }
    map.insert("min_ok".to_owned(), json!(cell.checks.min_ok));
    map.insert("required".to_owned(), json!(merge_required_coverage(cell)));
    let threads = placement.client_nodes * placement.processes_per_node;
    map.insert("threads".to_owned(), json!(threads));
    let clients: Map<String, Value> = (0..threads)
        .map(|thread| {
            let client = &run.layout.clients[thread % run.layout.clients.len().max(1)];
            (thread.to_string(), json!(client))
        })
        .collect();
    map.insert("clients".to_owned(), Value::Object(clients));
    map.extend(cell.checks.checker_params.clone());
    let must_not = map.entry(MUST_NOT).or_insert_with(|| json!([]));
    if let Some(patterns) = must_not.as_array_mut() {
        patterns.extend(cell.system.bad_log().iter().map(|pattern| json!(pattern)));
    }
    header.params = map;
    checkers::bounds::record(&mut header, cell.checks.checker_params.keys());
    support::check::custom::add_to_header(&mut header, &cell.checks.custom_checkers);
    cell.checks.limits.add_to_header(&mut header);
    if !cell.further_workloads.is_empty() {
        WorkloadPart::record(&workload_parts(cell), &mut header);
    }
    header
}

/// Each workload's checkers, and the parameters that they would have if it ran alone.
fn workload_parts(cell: &Cell) -> Vec<WorkloadPart> {
    let of_first = cell.workload_header_params(&cell.workloads()[0]);
    let election_ms = cell
        .system_timing()
        .election_timeout
        .map(|ns| ns / 1_000_000);
    let part = |one: &CellWorkload| {
        let mut part = WorkloadPart::default();
        let name = one.name();
        let model = cell
            .checks
            .custom_checkers
            .contains_key(name)
            .then_some(name);
        let checkers = one.workload.checkers(&one.params).into_iter().chain(model);
        part.name = name.to_owned();
        part.checkers = checkers.map(str::to_owned).collect();
        if name != cell.workload.name() {
            part.params = of_first
                .keys()
                .map(|it| (it.clone(), Value::Null))
                .collect();
            part.params
                .insert("bound_ms".to_owned(), json!(election_ms.map(|ms| 2 * ms)));
            part.params.extend(cell.workload_header_params(one));
            let functions = function_semantics_overrides(one.workload, &one.params);
            part.params.insert(FUNCTIONS.to_owned(), functions.into());
            part.params
                .retain(|name, _| !cell.checks.checker_params.contains_key(name));
            part.params.insert(
                "min_ok".to_owned(),
                json!(cell.checks.min_ok.min(FURTHER_MIN_OK)),
            );
            part.params
                .insert("min_ok_during_faults".to_owned(), Value::Null);
        }
        part.params
            .extend([one.declaration().operations.to_param()]);
        if let Some(Value::Array(writes)) = cell.checks.checker_params.get("writes") {
            let all = writes
                .iter()
                .filter_map(Value::as_str)
                .map(history::split_function);
            let own = all.filter(|(workload, _)| workload.unwrap_or(cell.workload.name()) == name);
            part.params
                .insert("writes".to_owned(), own.map(|(_, f)| f).collect());
        }
        // These are required of the run as a whole.
        part.params
            .extend(["required", "min_values_read"].map(|it| (it.to_owned(), Value::Null)));
        part
    };
    cell.workloads().iter().map(part).collect()
}

/// The semantics of the qualified functions. Only the first workload has lock holders.
fn further_function_semantics(cell: &Cell) -> impl Iterator<Item = (String, Value)> {
    use Meaning::{Add, CompareAndSet, Read, Write};
    cell.further_workloads.iter().flat_map(|one| {
        let functions = one.workload.functions(&one.params).into_iter();
        functions
            .filter(|(_, meaning)| matches!(meaning, Read | Write | CompareAndSet | Add))
            .map(|(f, meaning)| (qualified_function(one.name(), f), json!(meaning)))
    })
}

/// Removes the checkers that need `replica-state`, for a client without it. One that the cell names
/// stays, and makes the run inconclusive.
pub(super) fn omit_replica_checkers(header: &mut Header, cell: &Cell) {
    let expected = cell
        .checks
        .expect
        .as_ref()
        .map_or(&[][..], Expect::violations);
    let stays = |name: &String| {
        !checkers::needs(name, Situation::ReplicaStates)
            || !cell.checks.asserts_all && cell.is_asserted(name)
            || expected.contains(name)
    };
    header.checkers.retain(stays);
    if let Some(asserts) = &mut header.asserts {
        asserts.retain(stays);
    }
}

/// The ids of the randomly drawn faults.
pub(super) fn random_fault_ids(run: &RunContext) -> Vec<u64> {
    let kind = |fault: &PlannedFault| (fault.fault.name(), fault.target(), fault.params.clone());
    let listed: Vec<_> = run.suite_cell.nemesis.faults.iter().map(kind).collect();
    let all = (1..).zip(&run.cell.nemesis.faults);
    let drawn = all.filter(|(_, fault)| !listed.contains(&kind(fault)));
    drawn.map(|(id, _)| id).collect()
}

/// The semantics of the workload's functions, where checkers cannot infer them from the names.
fn function_semantics_overrides(workload: &dyn Workload, params: &Params) -> Map<String, Value> {
    let functions = workload.functions(params).into_iter();
    functions
        .filter(|&(name, meaning)| Meaning::of_name(name) != meaning)
        .map(|(name, meaning)| (name.to_owned(), json!(meaning)))
        .collect()
}

/// The functions and faults that must occur: those that the workloads require, and those of the
/// cell.
fn merge_required_coverage(cell: &Cell) -> Vec<String> {
    let mut all = cell.required_coverage();
    for (index, one) in cell.workloads().iter().enumerate() {
        let params = one.workload.header_params(&one.params);
        let own = params.get("required").and_then(Value::as_array);
        let own = own.into_iter().flatten().filter_map(Value::as_str);
        all.extend(own.map(|f| match index {
            0 => f.to_owned(),
            _ => qualified_function(one.name(), f),
        }));
    }
    all.sort();
    all.dedup();
    all
}
