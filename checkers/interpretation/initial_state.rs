//! Infers the state that existed before a history began: elements of sets, queues and lists, values
//! of keys, and held locks.
//!
//! An imported history may not start from an empty state. This module prepends operations that
//! create whatever was observed before any operation wrote it. A violation that persists in the
//! extended history is not caused by initial state.

use history::{Event, History, HistoryBuilder, Kind, Process};
use rustc_hash::FxHashSet;
use serde_json::{Value, json};

use crate::interpretation::initial_values::Unwritten;

/// An operation that creates part of the initial state.
struct SetupOp {
    process: Option<Process>,
    f: &'static str,
    key: Option<Value>,
    value: Value,
}

/// The history with operations prepended that create its inferred initial state, and the number of
/// prepended events; `None` if it started empty.
pub(crate) fn prepend_initial_state(history: &History) -> Option<(History, usize)> {
    prepend_setup_ops(history, &InitialState::of(history).found)
}

fn prepend_setup_ops(history: &History, found: &[SetupOp]) -> Option<(History, usize)> {
    if found.is_empty() {
        return None;
    }
    let mut builder = HistoryBuilder::new(history.header.clone());
    let mut time = 0;
    for setup in found {
        let process = setup.process.clone();
        let process = process.unwrap_or_else(|| Process::Name("before".to_owned()));
        for kind in [Kind::Invoke, Kind::Ok] {
            let mut event = Event::new(time, process.clone(), kind, setup.f, setup.value.clone());
            event.key.clone_from(&setup.key);
            builder.push(&event).ok()?;
            time += 1;
        }
    }
    for event in history.events() {
        let mut event = event.to_event();
        event.time += time;
        builder.push(&event).ok()?;
    }
    Some((builder.finish(), 2 * found.len()))
}

/// Like [`prepend_initial_state`] for registers: writes the first value that each was seen to hold
/// before any operation could have written it.
pub(crate) fn prepend_initial_writes(history: &History) -> Option<(History, usize)> {
    let mut registers = FxHashSet::default();
    let mut unwritten = crate::interpretation::initial_values::unwritten_values(history);
    unwritten.retain(|seen| registers.insert(format!("{:?} {}", seen.key, seen.part)));
    let write = |seen: Unwritten| SetupOp {
        process: None,
        f: if seen.part.is_null() { "write" } else { "txn" },
        value: match seen.part {
            Value::Null => seen.value,
            part => json!([["w", part, seen.value]]),
        },
        key: seen.key,
    };
    prepend_setup_ops(
        history,
        &unwritten.into_iter().map(write).collect::<Vec<_>>(),
    )
}

#[derive(Default)]
struct InitialState {
    found: Vec<SetupOp>,
    /// The elements already written or inferred, by operation key and micro-operation key.
    known: FxHashSet<String>,
}

impl InitialState {
    fn of(history: &History) -> InitialState {
        let mut all = InitialState::default();
        for event in history.events() {
            match event.kind() {
                Kind::Invoke => all.record_invocation(&event.to_event()),
                Kind::Ok => {
                    let invoke = event.partner().unwrap_or(event).to_event();
                    all.record_response(&event.to_event().value, &invoke);
                }
                _ => {}
            }
        }
        all
    }

    fn record_invocation(&mut self, invoke: &Event) {
        match invoke.f.as_str() {
            "add" | "enqueue" | "put" | "append" => {
                self.insert_element(invoke, &Value::Null, &invoke.value);
            }
            "cas" => _ = self.insert_element(invoke, &Value::Null, &invoke.value[1]),
            "acquire" => {
                _ = self.insert_element(invoke, &Value::Null, &lock_holder_element(invoke))
            }
            "txn" => {
                for part in micro_ops(&invoke.value, "append") {
                    self.insert_element(invoke, &part[1], &part[2]);
                }
            }
            _ => {}
        }
    }

    /// Infers initial state from a successful operation.
    fn record_response(&mut self, output: &Value, invoke: &Event) {
        match invoke.f.as_str() {
            "read" | "final-read" => {
                array_items(output).for_each(|item| self.infer_element(invoke, "add", item))
            }
            "dequeue" if !output.is_null() => self.infer_element(invoke, "enqueue", output),
            "drain" => {
                array_items(output).for_each(|item| self.infer_element(invoke, "enqueue", item))
            }
            "txn" => {
                for part in micro_ops(output, "r") {
                    for element in array_items(&part[2]) {
                        if self.insert_element(invoke, &part[1], element) {
                            self.add_setup_op(invoke, "txn", json!([["append", part[1], element]]));
                        }
                    }
                }
            }
            "get" => self.infer_initial_string(invoke, output),
            "cas" => self.infer_initial_string(invoke, &invoke.value[0]),
            "release"
                if self.insert_element(invoke, &Value::Null, &lock_holder_element(invoke)) =>
            {
                self.add_setup_op(invoke, "acquire", invoke.value.clone());
            }
            _ => {}
        }
    }

    /// Records an element as known, and returns whether it was unknown before.
    fn insert_element(&mut self, invoke: &Event, part: &Value, element: &Value) -> bool {
        self.known.insert(element_id(invoke, part, element))
    }

    fn infer_element(&mut self, invoke: &Event, f: &'static str, element: &Value) {
        if self.insert_element(invoke, &Value::Null, element) {
            self.add_setup_op(invoke, f, element.clone());
        }
    }

    /// Infers a key's initial value by removing the suffixes that are known to have been written.
    fn infer_initial_string(&mut self, invoke: &Event, value: &Value) {
        let is_known = |text: &str| {
            let text = Value::from(text);
            self.known
                .contains(&element_id(invoke, &Value::Null, &text))
        };
        let left = match value.as_str() {
            Some(mut text) => {
                let begins = |text: &str| {
                    let mut begins = (0..text.len()).filter(|&at| text.is_char_boundary(at));
                    begins.find(|&at| is_known(&text[at..]))
                };
                while let Some(at) = begins(text) {
                    text = &text[..at];
                }
                Value::from(text)
            }
            None => value.clone(),
        };
        if !left.is_null() && left != "" {
            self.infer_element(invoke, "put", &left);
        }
    }

    fn add_setup_op(&mut self, invoke: &Event, f: &'static str, value: Value) {
        self.found.push(SetupOp {
            // A process that releases a lock must have held it.
            process: (f == "acquire").then(|| invoke.process.clone()),
            f,
            key: invoke.key.clone(),
            value,
        });
    }
}

fn array_items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// The micro-operations of a transaction with function `f`.
fn micro_ops<'v>(txn: &'v Value, f: &'static str) -> impl Iterator<Item = &'v Value> {
    array_items(txn).filter(move |part| part[0] == f)
}

/// A pseudo-element that represents this process holding the lock.
fn lock_holder_element(invoke: &Event) -> Value {
    format!("held by {:?}", invoke.process).into()
}

fn element_id(invoke: &Event, part: &Value, element: &Value) -> String {
    format!("{:?} {part} {element}", invoke.key)
}
