//! Builds a [`History`] event by event, pairing every completion with its invocation.
//!
//! All readers write through `HistoryBuilder::append_row`, with names already interned. An
//! invoked transaction's micro-operations are buffered until it completes: if the completion is the
//! same transaction with its reads filled in, only that copy is stored.

use rustc_hash::FxHashMap;

use crate::columns::{IdColumn, IntColumn};
use crate::error::{Error, EventError};
use crate::event::{Event, Kind, Process};
use crate::header::Header;
use crate::history::{History, NONE};
use crate::symbols::Symbols;
use crate::txn::{Mop, MopKind, MopValue};
use crate::values::{Packed, Values};

/// The function whose values are transactions.
pub(crate) const TXN: &str = "txn";

/// Builds a [`History`] from events in order.
#[derive(Debug)]
pub struct HistoryBuilder {
    history: History,
    process_ids: FxHashMap<Process, u32>,
    key_ids: FxHashMap<KeyName, u32>,
    /// The event index of each process's pending invocation; [`NONE`] if it has none.
    open: Vec<u32>,
    /// The micro-operations of pending transactions, indexed by the slot number in their
    /// placeholder values.
    buffered: Vec<Vec<Mop>>,
    free_slots: Vec<usize>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum KeyName {
    Packed(u64),
    Text(String),
}

/// An event whose names are interned as ids.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EventRow {
    pub(crate) time: u64,
    pub(crate) process: u32,
    pub(crate) kind: Kind,
    pub(crate) function: u32,
    pub(crate) node: Option<u32>,
    pub(crate) key: Option<u32>,
    pub(crate) error: Option<u32>,
    /// The argument or result; `None` reuses the value of the invocation. A transaction must
    /// consist of the most recently pushed micro-operations.
    pub(crate) value: Option<Packed>,
}

impl HistoryBuilder {
    /// An empty history with this header.
    pub fn new(header: Header) -> HistoryBuilder {
        HistoryBuilder {
            history: History {
                harness: Default::default(),
                header,
                times: IntColumn::default(),
                kinds: Vec::new(),
                fs: IntColumn::default(),
                processes: IntColumn::default(),
                nodes: IdColumn::default(),
                keys: IdColumn::default(),
                packed: IntColumn::default(),
                errors: IdColumn::default(),
                partners: Vec::new(),
                recorded: Vec::new(),
                function_names: Symbols::default(),
                process_names: Vec::new(),
                node_names: Symbols::default(),
                key_values: Vec::new(),
                error_names: Symbols::default(),
                values: Values::default(),
                damage: None,
                is_imported: false,
                fields: Default::default(),
            },
            process_ids: FxHashMap::default(),
            key_ids: FxHashMap::default(),
            open: Vec::new(),
            buffered: Vec::new(),
            free_slots: Vec::new(),
        }
    }

    /// Appends an event.
    ///
    /// # Errors
    /// [`Error::Inconsistent`] if time goes backwards, a completion has no invocation, or a process
    /// invokes an operation while another is open.
    pub fn push(&mut self, event: &Event) -> Result<(), Error> {
        self.append_event(event)
            .map_err(|error| self.error_at_next_event(&error))
    }

    /// Adds the index of the event that was just rejected to its error.
    pub(crate) fn error_at_next_event(&self, error: &EventError) -> Error {
        Error::Inconsistent {
            index: self.history.len(),
            message: error.to_string(),
        }
    }

    pub(crate) fn append_event(&mut self, event: &Event) -> Result<(), Box<EventError>> {
        let txn = (event.f == TXN).then(|| self.history.values.pack_txn(&event.value));
        let row = EventRow {
            time: event.time,
            process: self.intern_process(&event.process),
            kind: event.kind,
            function: self.intern_function(&event.f),
            node: event.node.as_deref().map(|node| self.intern_node(node)),
            key: event.key.as_ref().map(|key| {
                let packed = self.history.values.pack(key);
                self.intern_key(packed)
            }),
            error: event.error.as_deref().map(|error| self.intern_error(error)),
            value: Some(
                txn.flatten()
                    .unwrap_or_else(|| self.history.values.pack(&event.value)),
            ),
        };
        self.append_row(row)
    }

    pub(crate) fn append_row(&mut self, row: EventRow) -> Result<(), Box<EventError>> {
        let index = self.history.len();
        if row.time < self.history.end() {
            return Err(Box::new(EventError::TimeGoesBack {
                from_ns: self.history.end(),
                to_ns: row.time,
            }));
        }
        let this = u32::try_from(index).map_err(|_| EventError::TooManyEvents)?;
        let partner = self.pair_with_invocation(this, &row)?;
        let value = self.value_to_store(&row, partner);
        let history = &mut self.history;
        history.times.push(row.time);
        history.kinds.push(row.kind);
        history.fs.push(u64::from(row.function));
        history.processes.push(u64::from(row.process));
        history.nodes.set_id(index, row.node);
        history.keys.set_id(index, row.key);
        history.packed.push(value.bits());
        history.errors.set_id(index, row.error);
        history.partners.push(partner);
        Ok(())
    }

    /// Appends an invocation and a completion for a transaction that was recorded only by its
    /// completion. Both get the time of the previous event.
    pub(crate) fn append_completion_only_txn(
        &mut self,
        process: u32,
        kind: Kind,
        txn: Packed,
    ) -> Result<(), Box<EventError>> {
        let invoke = EventRow {
            time: self.history.end(),
            process,
            kind: Kind::Invoke,
            function: self.intern_function(TXN),
            node: None,
            key: None,
            error: None,
            value: Some(txn.to_invocation()),
        };
        self.append_row(invoke)?;
        let value = if kind == Kind::Ok {
            Some(txn)
        } else {
            invoke.value
        };
        self.append_row(EventRow {
            kind,
            value,
            ..invoke
        })
    }

    /// The finished history. Operations that are still open stay without a completion.
    pub fn finish(mut self) -> History {
        let mut open: Vec<u32> = self.open.iter().copied().filter(|&at| at != NONE).collect();
        open.sort_unstable();
        for at in open {
            self.flush_invocation(at);
        }
        let mut history = self.history;
        for column in [
            &mut history.times,
            &mut history.fs,
            &mut history.processes,
            &mut history.packed,
        ] {
            column.shrink_to_fit();
        }
        for column in [&mut history.nodes, &mut history.keys, &mut history.errors] {
            column.shrink_to_fit();
        }
        history.kinds.shrink_to_fit();
        history.partners.shrink_to_fit();
        history.values.shrink_to_fit();
        history
    }

    /// Finishes the history, and splits the key off each client value: `[key, value]`, or `[key,
    /// old, new]` for `cas`.
    pub(crate) fn finish_splitting_keys(mut self) -> History {
        let mut keys = IdColumn::default();
        let mut packed = IntColumn::default();
        for index in 0..self.history.len() {
            let event = self.history.event(index);
            let is_operation = !(event.is_nemesis() || event.is_observer() || event.is_unasked());
            let value = event.value().packed();
            let items = (is_operation && value.is_list()).then(|| self.history.values.items(value));
            let (key, value) = match items {
                Some(&[key, value]) => (Some(self.intern_key(key)), value),
                Some(&[key, old, new]) => (
                    Some(self.intern_key(key)),
                    self.history.values.pack_list(&[old, new]),
                ),
                _ => (self.history.keys.get(index), value),
            };
            keys.set_id(index, key);
            packed.push(value.bits());
        }
        self.history.keys = keys;
        self.history.packed = packed;
        self.finish()
    }

    pub(crate) fn values(&mut self) -> &mut Values {
        &mut self.history.values
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        let names = self.process_ids.capacity() * (size_of::<(Process, u32)>() + 1)
            + self.key_ids.capacity() * (size_of::<(KeyName, u32)>() + 1);
        (self.history.heap_bytes() + names + self.open.capacity() * size_of::<u32>()) as u64
    }

    /// The history so far. Open transactions still have placeholder values.
    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn intern_function(&mut self, name: &str) -> u32 {
        self.history.function_names.intern(name)
    }

    pub(crate) fn intern_node(&mut self, name: &str) -> u32 {
        self.history.node_names.intern(name)
    }

    pub(crate) fn intern_error(&mut self, text: &str) -> u32 {
        self.history.error_names.intern(text)
    }

    pub(crate) fn open_invocation(&self, process: u32) -> Option<usize> {
        let open = self.open[process as usize];
        (open != NONE).then_some(open as usize)
    }

    /// Finds the invocation that an event completes, and links it to the event.
    fn pair_with_invocation(&mut self, this: u32, row: &EventRow) -> Result<u32, Box<EventError>> {
        let history = &self.history;
        let process = &history.process_names[row.process as usize];
        let is_client = !matches!(process, Process::Name(name)
            if name == Process::NEMESIS || name == Process::OBSERVER);
        if !is_client {
            return Ok(NONE);
        }
        let open = &mut self.open[row.process as usize];
        let at = *open;
        let function = history.function_names.name(row.function);
        match row.kind {
            Kind::Invoke if at == NONE => {
                *open = this;
                Ok(NONE)
            }
            Kind::Invoke => Err(Box::new(EventError::StillPending {
                process: process.clone(),
                function: function.to_owned(),
                pending: at,
            })),
            Kind::Ok | Kind::Fail | Kind::Info => {
                if at != NONE && history.fs.get(at as usize) == u64::from(row.function) {
                    *open = NONE;
                    self.history.partners[at as usize] = this;
                    return Ok(at);
                }
                if row.kind == Kind::Info {
                    return Ok(NONE);
                }
                Err(Box::new(EventError::NotInvoked {
                    process: process.clone(),
                    function: function.to_owned(),
                }))
            }
        }
    }

    /// Returns the value to store for an event. An invoked transaction is buffered, and gets a
    /// placeholder until it completes.
    fn value_to_store(&mut self, row: &EventRow, partner: u32) -> Packed {
        let Some(value) = row.value else {
            return match partner {
                NONE => Packed::NULL,
                _ => self.flush_invocation(partner),
            };
        };
        if row.kind == Kind::Invoke {
            return if value.is_txn()
                && !value.is_invocation()
                && self.has_open_invocation(row.process)
            {
                self.buffer_invocation(value)
            } else {
                value
            };
        }
        let placeholder = (partner != NONE).then(|| self.packed_value(partner).as_placeholder());
        let Some(slot) = placeholder.flatten() else {
            return value;
        };
        let invocation = value
            .is_txn()
            .then(|| self.reuse_completion_as_invocation(slot, value, row.kind));
        match invocation.flatten() {
            Some(invocation) => {
                self.free_slots.push(slot);
                self.history.packed.set(partner as usize, invocation.bits());
            }
            None => {
                self.flush_invocation(partner);
            }
        }
        value
    }

    fn has_open_invocation(&self, process: u32) -> bool {
        self.open[process as usize] != NONE
    }

    fn packed_value(&self, event: u32) -> Packed {
        Packed::from_bits(self.history.packed.get(event as usize))
    }

    /// The buffered invocation in `slot` as a reference to the completion's micro-operations;
    /// `None` unless the completion is identical, or is `ok` and only adds read results.
    fn reuse_completion_as_invocation(
        &self,
        slot: usize,
        completion: Packed,
        kind: Kind,
    ) -> Option<Packed> {
        let invocation = &self.buffered[slot][..];
        let completed = self.history.values.mops_of(completion);
        if invocation == completed {
            return Some(completion);
        }
        let is_blank = |mop: &Mop| mop.kind() != MopKind::Read || mop.value() == MopValue::Nil;
        let is_filled = kind == Kind::Ok
            && invocation.len() == completed.len()
            && invocation.iter().all(is_blank)
            && std::iter::zip(invocation, completed).all(|(a, b)| a.is_completed_by(*b));
        is_filled.then(|| completion.to_invocation())
    }

    /// Moves the micro-operations of the latest transaction to a buffer slot, and returns a
    /// placeholder value.
    fn buffer_invocation(&mut self, txn: Packed) -> Packed {
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.buffered.push(Vec::new());
            self.buffered.len() - 1
        });
        let mops = self.history.values.mops_of(txn);
        self.buffered[slot].clear();
        self.buffered[slot].extend_from_slice(mops);
        let rest = self.history.values.mops_len() - mops.len();
        self.history.values.truncate_mops(rest);
        Packed::placeholder(slot)
    }

    /// Replaces an invocation's placeholder with its buffered transaction, and returns the value.
    fn flush_invocation(&mut self, event: u32) -> Packed {
        let packed = self.packed_value(event);
        let Some(slot) = packed.as_placeholder() else {
            return packed;
        };
        let values = &mut self.history.values;
        let start = values.mops_len();
        for &mop in &self.buffered[slot] {
            values.push_mop(mop);
        }
        let txn = values.end_txn(start);
        self.free_slots.push(slot);
        self.history.packed.set(event as usize, txn.bits());
        txn
    }

    pub(crate) fn intern_process(&mut self, process: &Process) -> u32 {
        if let Some(&id) = self.process_ids.get(process) {
            return id;
        }
        let id = u32::try_from(self.open.len()).expect("fewer than 2^32 processes");
        self.process_ids.insert(process.clone(), id);
        self.history.process_names.push(process.clone());
        self.open.push(NONE);
        id
    }

    pub(crate) fn intern_key(&mut self, packed: Packed) -> u32 {
        let name = if packed.is_scalar() {
            KeyName::Packed(packed.bits())
        } else {
            KeyName::Text(self.history.values.view(packed).to_string())
        };
        let next = u32::try_from(self.history.key_values.len()).expect("fewer than 2^32 keys");
        let key_values = &mut self.history.key_values;
        *self.key_ids.entry(name).or_insert_with(|| {
            key_values.push(packed);
            next
        })
    }
}

/// Builds a history from events that are known to be consistent; for tests and examples.
///
/// # Panics
/// If the events are inconsistent.
impl FromIterator<Event> for History {
    fn from_iter<I: IntoIterator<Item = Event>>(events: I) -> History {
        let mut builder = HistoryBuilder::new(Header::new("", &[]));
        for event in events {
            builder
                .push(&event)
                .expect("events of a literal history are consistent");
        }
        builder.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Outcome;
    use serde_json::{Value, json};

    fn client_event(time: u64, process: u64, kind: Kind, f: &str, value: Value) -> Event {
        Event::new(time, Process::Number(process), kind, f, value)
    }

    #[test]
    fn completions_are_paired_with_their_invocations() {
        let history = History::from_iter([
            client_event(0, 1, Kind::Invoke, "write", json!(1)).with_key("x"),
            client_event(1, 2, Kind::Invoke, "read", Value::Null).with_key("x"),
            client_event(2, 2, Kind::Ok, "read", json!(1)).with_key("x"),
            client_event(3, 1, Kind::Info, "lost", Value::Null),
            client_event(4, 1, Kind::Info, "write", json!(1)).with_error("timeout"),
            client_event(5, 2, Kind::Invoke, "read", Value::Null).with_key(7),
        ]);
        let ops: Vec<_> = history.ops().collect();
        let outcomes: Vec<_> = ops.iter().map(|op| op.outcome()).collect();
        assert_eq!(outcomes, [Outcome::Info, Outcome::Ok, Outcome::Info]);
        assert_eq!(ops[1].output().and_then(|value| value.as_i64()), Some(1));
        assert_eq!(ops[0].error(), Some("timeout"));
        assert_eq!(ops[0].end(), None);
        assert!(ops[2].completion.is_none());
        assert!(history.event(3).is_unasked());
        assert!(!history.event(4).is_unasked());
        assert_eq!(history.key_count(), 2);
        assert_eq!(history.event(0).key().unwrap().as_str(), Some("x"));
    }

    #[test]
    fn inconsistent_events_are_rejected_with_their_index() {
        let read = |time, kind| client_event(time, 1, kind, "read", Value::Null);
        let invoke = |time| read(time, Kind::Invoke);
        for (events, at, expected) in [
            (vec![read(0, Kind::Ok)], 0, "has not invoked"),
            (vec![invoke(0), invoke(1)], 1, "is still pending"),
            (vec![invoke(5), read(4, Kind::Ok)], 1, "time goes back"),
        ] {
            let mut builder = HistoryBuilder::new(Header::new("register", &[]));
            let error = events.iter().find_map(|event| builder.push(event).err());
            match error {
                Some(Error::Inconsistent { index, message }) => {
                    assert_eq!(index, at);
                    assert!(message.contains(expected), "{message}");
                }
                other => panic!("expected a contradiction, got {other:?}"),
            }
        }
    }

    #[test]
    fn a_process_may_continue_after_an_indeterminate_operation() {
        let history = History::from_iter([
            client_event(0, 1, Kind::Invoke, "cas", json!([2, 0])),
            client_event(1, 1, Kind::Info, "cas", Value::Null),
            client_event(2, 1, Kind::Invoke, "read", Value::Null),
            client_event(3, 1, Kind::Ok, "read", json!(0)),
        ]);
        assert_eq!(history.ops().count(), 2);
    }
}
