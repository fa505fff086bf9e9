//! Splits the operations on register keys at the writes that overlap no other operation.

use std::collections::HashMap;

use history::{Event, Kind, Process};
use serde_json::Value;

/// The indices of an operation's events in a batch.
#[derive(Clone, Copy)]
pub(super) struct Operation {
    pub invoked: usize,
    pub completed: usize,
}

/// The function and key of each process's open operation.
#[derive(Clone, Default)]
pub(super) struct OpenKeys(HashMap<Process, (String, Option<Value>)>);

impl OpenKeys {
    /// Follows an event. Returns the key of the operation that it completes, if any.
    pub fn advance(&mut self, event: &Event) -> Option<Option<Value>> {
        if event.kind == Kind::Invoke {
            let open = (event.f.to_string(), event.key.clone());
            self.0.insert(event.process.clone(), open);
            return None;
        }
        // An unsolicited event of a client does not complete its operation.
        self.0.get(&event.process).filter(|(f, _)| *f == event.f)?;
        self.0.remove(&event.process).map(|(_, key)| key)
    }
}

#[derive(Default)]
struct KeyState {
    open: usize,
    /// The operations of the current segment, if it began in this batch.
    segment: Option<Vec<usize>>,
    /// The invocation of the write that has had the key to itself so far.
    lone_write: Option<usize>,
}

/// The operations and segments that begin and end in a batch.
pub(super) struct Segmented {
    /// In the order of completion.
    pub ops: Vec<Operation>,
    /// Indices into `ops`, in order. The first of a segment is its write.
    pub segments: Vec<Vec<usize>>,
}

impl Segmented {
    pub fn of(events: &[Event], mut open: OpenKeys) -> Segmented {
        let mut keys: HashMap<Option<Value>, KeyState> = HashMap::new();
        for (_, key) in open.0.values() {
            keys.entry(key.clone()).or_default().open += 1;
        }
        let mut invocations: HashMap<&Process, usize> = HashMap::new();
        let (mut ops, mut segments) = (Vec::new(), Vec::new());
        for (at, event) in events.iter().enumerate() {
            if let Some(key) = open.advance(event) {
                let key = keys.entry(key).or_default();
                key.open -= 1;
                let Some(invoked) = invocations.remove(&event.process) else {
                    continue;
                };
                if event.kind == Kind::Ok && key.lone_write == Some(invoked) {
                    segments.extend(key.segment.replace(Vec::new()));
                }
                key.segment.iter_mut().for_each(|it| it.push(ops.len()));
                let completed = at;
                ops.push(Operation { invoked, completed });
            } else if event.kind == Kind::Invoke {
                invocations.insert(&event.process, at);
                let key = keys.entry(event.key.clone()).or_default();
                key.lone_write = (key.open == 0 && event.f == "write").then_some(at);
                key.open += 1;
            }
        }
        Segmented { ops, segments }
    }
}

/// Adds to some operations of a segment its first write, and the writes of the values that they
/// saw. With repeated values that is a guess, so the caller must check the result.
pub(super) fn with_sources(
    mut kept: Vec<usize>,
    segment: &[usize],
    ops: &[Operation],
    events: &[Event],
) -> Vec<usize> {
    // The value that a successful operation saw, and the one that it stored.
    let values = |op: usize| {
        let (begin, end) = (&events[ops[op].invoked], &events[ops[op].completed]);
        match &*end.f {
            _ if end.kind != Kind::Ok => (None, None),
            "write" => (None, Some(&begin.value)),
            "cas" => (begin.value.get(0), begin.value.get(1)),
            _ => (Some(&end.value), None),
        }
    };
    let mut next = 0;
    while let Some(&op) = kept.get(next) {
        let is_source = |other: &&usize| {
            let seen = values(op).0;
            seen.is_some() && values(**other).1 == seen && ops[**other].invoked < ops[op].completed
        };
        for &needed in segment
            .iter()
            .rfind(is_source)
            .into_iter()
            .chain(&segment[..1])
        {
            if !kept.contains(&needed) {
                kept.push(needed);
            }
        }
        next += 1;
    }
    kept
}
