//! Infers the state that existed before a history began: elements of sets, queues and lists, values
//! of keys, and held locks.
//!
//! An imported history may not start from an empty state. This module prepends operations that
//! create whatever was observed before any operation wrote it. A violation that persists in the
//! extended history is not caused by initial state.

use history::{Event, History, HistoryBuilder, Kind, Process};
use rustc_hash::FxHashSet;
use serde_json::{Value, json};

use crate::shared::initial_values::Unwritten;

/// An operation that leaves something.
struct Put {
    process: Option<Process>,
    f: &'static str,
    key: Option<Value>,
    value: Value,
}

/// The history with what was there, and how many events say so; nothing if nothing was there.
pub(crate) fn put_first(history: &History) -> Option<(History, usize)> {
    prepend(history, &Leftovers::of(history).found)
}

fn prepend(history: &History, found: &[Put]) -> Option<(History, usize)> {
    if found.is_empty() {
        return None;
    }
    let mut builder = HistoryBuilder::new(history.header.clone());
    let mut time = 0;
    for put in found {
        let process = put.process.clone();
        let process = process.unwrap_or_else(|| Process::Name("before".to_owned()));
        for kind in [Kind::Invoke, Kind::Ok] {
            let mut event = Event::new(time, process.clone(), kind, put.f, put.value.clone());
            event.key.clone_from(&put.key);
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

/// Like [`put_first`] for registers: writes the first value that each was seen to hold before any
/// operation could have written it.
pub(crate) fn write_first(history: &History) -> Option<(History, usize)> {
    let mut registers = FxHashSet::default();
    let mut unwritten = crate::shared::initial_values::unwritten(history);
    unwritten.retain(|seen| registers.insert(format!("{:?} {}", seen.key, seen.part)));
    let write = |seen: Unwritten| Put {
        process: None,
        f: if seen.part.is_null() { "write" } else { "txn" },
        value: match seen.part {
            Value::Null => seen.value,
            part => json!([["w", part, seen.value]]),
        },
        key: seen.key,
    };
    prepend(
        history,
        &unwritten.into_iter().map(write).collect::<Vec<_>>(),
    )
}

/// What is found by going through a history.
#[derive(Default)]
struct Leftovers {
    found: Vec<Put>,
    /// What somebody has asked for, or was found to be there, by key and part.
    known: FxHashSet<String>,
}

impl Leftovers {
    fn of(history: &History) -> Leftovers {
        let mut all = Leftovers::default();
        for event in history.events() {
            match event.kind() {
                Kind::Invoke => all.ask(&event.to_event()),
                Kind::Ok => {
                    let asked = event.partner().unwrap_or(event).to_event();
                    all.look(&event.to_event().value, &asked);
                }
                _ => {}
            }
        }
        all
    }

    fn ask(&mut self, asked: &Event) {
        match asked.f.as_str() {
            "add" | "enqueue" | "put" | "append" => {
                self.is_new(asked, &Value::Null, &asked.value);
            }
            "cas" => _ = self.is_new(asked, &Value::Null, &asked.value[1]),
            "acquire" => _ = self.is_new(asked, &Value::Null, &holder(asked)),
            "txn" => {
                for part in parts(&asked.value, "append") {
                    self.is_new(asked, &part[1], &part[2]);
                }
            }
            _ => {}
        }
    }

    /// Looks at an answer.
    fn look(&mut self, answer: &Value, asked: &Event) {
        match asked.f.as_str() {
            "read" | "final-read" => {
                items(answer).for_each(|item| self.element(asked, "add", item))
            }
            "dequeue" if !answer.is_null() => self.element(asked, "enqueue", answer),
            "drain" => items(answer).for_each(|item| self.element(asked, "enqueue", item)),
            "txn" => {
                for part in parts(answer, "r") {
                    for element in items(&part[2]) {
                        if self.is_new(asked, &part[1], element) {
                            self.put(asked, "txn", json!([["append", part[1], element]]));
                        }
                    }
                }
            }
            "get" => self.text(asked, answer),
            "cas" => self.text(asked, &asked.value[0]),
            "release" if self.is_new(asked, &Value::Null, &holder(asked)) => {
                self.put(asked, "acquire", asked.value.clone());
            }
            _ => {}
        }
    }

    /// Whether this is heard of for the first time in the object of an operation.
    fn is_new(&mut self, asked: &Event, part: &Value, element: &Value) -> bool {
        self.known.insert(name(asked, part, element))
    }

    fn element(&mut self, asked: &Event, f: &'static str, element: &Value) {
        if self.is_new(asked, &Value::Null, element) {
            self.put(asked, f, element.clone());
        }
    }

    /// The value of a key, without what was appended since.
    fn text(&mut self, asked: &Event, value: &Value) {
        let is_known = |text: &str| {
            let text = Value::from(text);
            self.known.contains(&name(asked, &Value::Null, &text))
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
            self.element(asked, "put", &left);
        }
    }

    fn put(&mut self, asked: &Event, f: &'static str, value: Value) {
        self.found.push(Put {
            // Who gives a lock back had it.
            process: (f == "acquire").then(|| asked.process.clone()),
            f,
            key: asked.key.clone(),
            value,
        });
    }
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// The parts of a transaction that do this.
fn parts<'v>(txn: &'v Value, f: &'static str) -> impl Iterator<Item = &'v Value> {
    items(txn).filter(move |part| part[0] == f)
}

/// Who has a lock.
fn holder(asked: &Event) -> Value {
    format!("held by {:?}", asked.process).into()
}

fn name(asked: &Event, part: &Value, element: &Value) -> String {
    format!("{:?} {part} {element}", asked.key)
}
