//! Rewrites a history in place by the rules of a mapping. Every event keeps its index.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;
use serde_json::{Value, json};

use super::{FieldRule, IGNORE, LEADER, Mapping, MappingError, PUT_IF_ABSENT, claims, locks};
use crate::columns::IdColumn;
use crate::{EventRef, History, Kind, Meaning, NONE, Op, Outcome, Process, classify};

/// The new key and node columns, built while field rules are applied.
#[derive(Default)]
struct MappedColumns {
    keys: Vec<Option<u32>>,
    key_ids: FxHashMap<String, u32>,
    nodes: Vec<Option<u32>>,
    /// The lock owner that each process most recently specified.
    owners: FxHashMap<u32, Value>,
}

impl Mapping {
    /// Rewrites a history, and returns a warning for each mapped function that it never calls.
    ///
    /// # Errors
    /// If a field is missing or has the wrong type. The history is then partly rewritten.
    pub fn apply(&self, history: &mut History) -> Result<Vec<String>, MappingError> {
        if self.functions.is_empty() && self.fields.is_empty() {
            return Ok(Vec::new());
        }
        let warnings = self.check_rules_match_history(history)?;
        let invocations: Vec<usize> = history.ops().map(|op| op.invoke.index()).collect();
        locks::mark_refusals_as_failed(history, self);
        if !self.fields.is_empty() {
            self.apply_field_rules(history, &invocations)?;
        }
        let mut claims = Vec::new();
        for invoke in invocations {
            match self.mapped_function(history.event(invoke).f()) {
                None => {}
                Some(IGNORE) => ignore_operation(history, invoke),
                Some(LEADER) => convert_to_leader_observation(history, invoke)?,
                Some(PUT_IF_ABSENT) => claims.push(invoke),
                Some(name) => history.rename_function(invoke, name),
            }
        }
        let unsolicited = history.events().filter(|event| event.is_unasked());
        let renamed =
            unsolicited.filter_map(|event| Some((event.index(), self.mapped_function(event.f())?)));
        for (event, name) in renamed.collect::<Vec<_>>() {
            history.rename_function(event, name);
        }
        claims::rewrite_as_cas(history, &claims);
        let paths = self.fields.iter().map(|rule| rule.path.clone());
        history.fields.mapped.extend(paths);
        // The reader of etcd's reports names its workload itself.
        if history.is_imported && history.header.workload != "etcd" {
            history.header.workload = classify::infer_workload(history).to_owned();
        }
        classify::rename_final_reads(history);
        Ok(warnings)
    }

    /// The meaning of an operation's function after renaming.
    pub(super) fn mapped_meaning(&self, op: Op<'_>) -> Meaning {
        let name = self.mapped_function(op.f()).unwrap_or(op.f());
        op.invoke.history().header.meaning(name)
    }

    fn rule_applies_to(&self, rule: &FieldRule, op: Op<'_>) -> bool {
        let target = self.mapped_function(op.f());
        let names = [Some(""), Some(op.f()), target];
        target != Some(IGNORE) && names.contains(&Some(&rule.function))
    }

    fn check_rules_match_history(&self, history: &History) -> Result<Vec<String>, MappingError> {
        let of_clients = history
            .events()
            .filter(|event| !event.is_nemesis() && !event.is_observer());
        let called = Vec::from_iter(of_clients.map(EventRef::f).collect::<BTreeSet<_>>());
        let absent = |name: &str| {
            format!(
                "the history has no function `{name}`; it has {}",
                called.join(", ")
            )
        };
        for rule in &self.fields {
            let mut ops = history
                .ops()
                .filter(|op| self.rule_applies_to(rule, *op))
                .peekable();
            if ops.peek().is_none() && !rule.function.is_empty() {
                return Err(rule.to_error(format!(
                    "{}; a rule for all functions starts with a dot",
                    absent(&rule.function)
                )));
            }
            if !ops.any(|op| field_values(op, rule).iter().any(Option::is_some)) {
                return Err(rule.to_error(format!(
                    "no operation has the field `{}`; `.NAME` is a field of the operation, \
                     `.value.NAME` or `.value.INDEX` a part of its value",
                    rule.path
                )));
            }
        }
        let unused = self
            .functions
            .iter()
            .filter(|(from, _)| !called.contains(&from.as_str()));
        Ok(unused
            .map(|(from, to)| format!("--map {from}={to}: {}", absent(from)))
            .collect())
    }

    fn apply_field_rules(
        &self,
        history: &mut History,
        invocations: &[usize],
    ) -> Result<(), MappingError> {
        let ids = 0..history.key_count() as u32;
        let mut columns = MappedColumns {
            keys: history.events().map(EventRef::key_id).collect(),
            key_ids: ids
                .map(|id| (history.key_value(id).to_json().to_string(), id))
                .collect(),
            nodes: (0..history.len()).map(|at| history.nodes.get(at)).collect(),
            ..MappedColumns::default()
        };
        for &invoke in invocations {
            let op = history.event(invoke).op();
            let meaning = self.mapped_meaning(op);
            let rules = self
                .fields
                .iter()
                .filter(|rule| self.rule_applies_to(rule, op));
            // All paths refer to the operation as it was recorded.
            let mut moves: Vec<_> = rules.map(|rule| (rule, field_values(op, rule))).collect();
            moves.sort_by_key(|(rule, _)| rule.role != "value");
            for (rule, found) in &moves {
                remove_field(history, invoke, rule, found);
            }
            for (rule, found) in &moves {
                columns.assign_field(history, invoke, meaning, rule, found)?;
            }
            let op = history.event(invoke).op();
            if let Some(rule) = self.fields.iter().find(|rule| rule.role == "key")
                && columns.keys[invoke].is_none()
                && op.outcome() != Outcome::Fail
                && self.mapped_function(op.f()) != Some(IGNORE)
            {
                return Err(rule.to_error(format!(
                    "`{0}` of event {invoke} has no key; name its field with `{0}.PATH=key`",
                    op.f()
                )));
            }
        }
        history.keys = IdColumn::collect(columns.keys);
        history.nodes = IdColumn::collect(columns.nodes);
        Ok(())
    }
}

/// The values of a field in the invocation and in the completion.
type FieldValues = [Option<Value>; 2];

fn field_values(op: Op<'_>, rule: &FieldRule) -> FieldValues {
    [Some(op.invoke), op.completion].map(|event| event?.field(&rule.path))
}

/// Removes a mapped field from the operation's values, so that it is not interpreted twice.
fn remove_field(history: &mut History, invoke: usize, rule: &FieldRule, found: &FieldValues) {
    for (event, own) in history.events_of_operation(invoke).zip(found) {
        // A result may replace the key or owner that the invocation had at the same path.
        let is_result =
            matches!(rule.role, "key" | "owner") && found[0].is_some() && *own != found[0];
        if own.is_none() || is_result {
            continue;
        }
        let rest = match (
            rule.path.strip_prefix(".value."),
            history.event(event).value().to_json(),
        ) {
            _ if rule.path == ".value" => Value::Null,
            (Some(name), Value::Object(mut map)) => {
                map.remove(name);
                Value::Object(map)
            }
            (Some(at @ ("0" | "1")), Value::Array(mut pair))
                if rule.role == "key" && pair.len() == 2 =>
            {
                pair.swap_remove(usize::from(at == "0"))
            }
            _ => continue,
        };
        history.set_value(event, &rest);
    }
}

impl MappedColumns {
    fn assign_field(
        &mut self,
        history: &mut History,
        invoke: usize,
        meaning: Meaning,
        rule: &FieldRule,
        found: &FieldValues,
    ) -> Result<(), MappingError> {
        let events = history.events_of_operation(invoke);
        let first = found.iter().flatten().next();
        match (rule.role, first) {
            ("value", _) => {
                let argument = if meaning == Meaning::Read {
                    found[0].as_ref()
                } else {
                    first
                };
                for (event, value) in events.zip([argument, found[1].as_ref()]) {
                    history.set_value(event, value.unwrap_or(&Value::Null));
                }
            }
            ("owner", _) => {
                let event = history.event(invoke);
                let owner = self.owners.entry(event.process_id());
                let owner = owner.or_insert_with(|| format!("process {}", event.process()).into());
                if let Some(named) = first {
                    owner.clone_from(named);
                }
                history.set_value_entry(invoke, "owner", owner.clone());
            }
            (IGNORE, _) | (_, None) => {}
            ("key", Some(key)) => {
                let id = *self.key_ids.entry(key.to_string()).or_insert_with(|| {
                    history.key_values.push(history.values.pack(key));
                    history.key_values.len() as u32 - 1
                });
                events.for_each(|event| self.keys[event] = Some(id));
            }
            ("node", Some(node)) => {
                let name = node
                    .as_str()
                    .map_or_else(|| node.to_string(), str::to_owned);
                let id = history.node_names.intern(&name);
                events.for_each(|event| self.nodes[event] = Some(id));
            }
            ("final", Some(flag)) => {
                let invalid =
                    || rule.to_error(format!("event {invoke} has {flag}; expected true or false"));
                if flag.as_bool().ok_or_else(invalid)? {
                    history.fields.finals.push(invoke);
                }
            }
            (role, _) => {
                // The token of a grant is a result; any other token is an argument.
                let is_result = role == "token" && meaning == Meaning::Acquire;
                let argument = first.filter(|_| !is_result);
                let is_ok = history.event(invoke).op().is_ok();
                for (event, value) in events.zip([argument, found[1].as_ref().filter(|_| is_ok)]) {
                    let Some(value) = value else { continue };
                    let (name, value) = stored_name_and_value(role, value).ok_or_else(|| {
                        rule.to_error(format!(
                            "the operation of event {invoke} has {value}; expected an integer"
                        ))
                    })?;
                    history.set_value_entry(event, name, value);
                }
            }
        }
        Ok(())
    }
}

/// The name and value under which a mapped field is stored; `None` if the value has the wrong type.
fn stored_name_and_value(role: &'static str, value: &Value) -> Option<(&'static str, Value)> {
    if role == "leader" {
        return Some((role, value.clone()));
    }
    let number = value
        .as_number()
        .cloned()
        .or_else(|| value.as_str()?.parse().ok())?;
    match role {
        "ttl_s" => {
            let seconds = number.as_f64().filter(|seconds| *seconds >= 0.0)?;
            Some(("ttl_ms", json!((seconds * 1000.0) as u64)))
        }
        _ => (!number.is_f64()).then_some((role, Value::Number(number))),
    }
}

/// Turns an operation into standalone events that no checker reads.
fn ignore_operation(history: &mut History, invoke: usize) {
    history.rename_function(invoke, "ignored");
    for event in history.events_of_operation(invoke) {
        history.kinds[event] = Kind::Info;
        history.partners[event] = NONE;
    }
}

/// Turns the result of an operation into a `leader` event of the observer.
fn convert_to_leader_observation(history: &mut History, invoke: usize) -> Result<(), MappingError> {
    let op = history.event(invoke).op();
    let Some(result) = op.completion.filter(|_| op.is_ok()) else {
        ignore_operation(history, invoke);
        return Ok(());
    };
    let (event, value) = (result.index(), result.value());
    let is_empty = value.is_null()
        || value
            .as_list()
            .is_some_and(|mut items| items.all(|item| item.is_null()));
    if !is_empty && value.as_map().is_none() {
        return Err(MappingError {
            rule: format!("{}={LEADER}", op.f()),
            message: format!(
                "event {event} returned {value}; name its fields, as in `.value.0=leader,.value.1=term`"
            ),
        });
    }
    let view = json!({
        "leader": result.field(".value.leader").filter(|name| name != ""),
        "term": result.field(".value.term"),
        "asked_ns": op.start(),
    });
    let observer = Process::observer();
    let known = history
        .process_names
        .iter()
        .rposition(|name| *name == observer);
    let process = known.unwrap_or_else(|| {
        history.process_names.push(observer);
        history.process_names.len() - 1
    });
    ignore_operation(history, invoke);
    history.rename_function(event, LEADER);
    history.processes.set(event, process as u64);
    history.harness.take();
    history.set_value(event, &view);
    Ok(())
}

impl History {
    /// An event, followed by its matching invocation or completion, if any.
    pub(super) fn events_of_operation(&self, event: usize) -> impl Iterator<Item = usize> + use<> {
        let partner = self.event(event).partner().map(EventRef::index);
        std::iter::once(event).chain(partner)
    }

    /// Sets the function of an event and of its matching invocation or completion.
    pub(crate) fn rename_function(&mut self, event: usize, function: &str) {
        let id = self.function_names.intern(function);
        for event in self.events_of_operation(event) {
            self.fs.set(event, id.into());
        }
    }

    pub(super) fn set_value(&mut self, event: usize, value: &Value) {
        let is_txn = self.event(event).f() == crate::builder::TXN;
        let txn = is_txn.then(|| self.values.pack_txn(value)).flatten();
        let packed = txn.unwrap_or_else(|| self.values.pack(value));
        self.packed.set(event, packed.bits());
    }

    /// Adds an entry to the value of an event. A value that is not a map becomes the entry `v`.
    pub(super) fn set_value_entry(&mut self, event: usize, name: &str, entry: Value) {
        let mut value = match self.event(event).value().to_json() {
            value @ (Value::Null | Value::Object(_)) => value,
            other => json!({ "v": other }),
        };
        value[name] = entry;
        self.set_value(event, &value);
    }
}
