//! Builds a history from operations recorded by other tools.
//!
//! Other tools leave some information implicit. These rules fill it in:
//!
//! - Events are in the order in which they occurred. A timestamp that is missing, or not later than
//!   the previous one, is set to one nanosecond after it.
//! - A completion without a value takes that of its invocation. So does every `info`, because the
//!   result of an indeterminate operation is meaningless.
//! - A process that continues after an `info` becomes a new process.
//! - An operation without a process gets its own session. A completion is paired with the only
//!   invocation that it can match; several matches are an error.
//! - The nemesis emits only `info` events.
//! - If there are no invocations, as in Elle's examples, transactions are known only by their
//!   completions. Their start times are unknown, so they are ordered only within a session.

use rustc_hash::FxHashMap;

use crate::builder::{EventRow, HistoryBuilder, TXN};
use crate::error::EventError;
use crate::event::{Kind, Process};
use crate::fields::ExtraFields;
use crate::header::Header;
use crate::history::History;
use crate::symbols::Symbols;
use crate::syntax::{Parsed, SyntaxError};
use crate::txn::{Mop, MopKind, MopValue};
use crate::values::{Packed, Values};

/// An event as parsed, before missing fields are filled in.
#[derive(Debug, Default)]
pub(crate) struct RawEvent {
    pub(crate) time: Option<i64>,
    pub(crate) process: Option<ProcessLabel>,
    pub(crate) kind: Option<Kind>,
    pub(crate) function: Option<u32>,
    pub(crate) node: Option<u32>,
    pub(crate) key: Option<Packed>,
    pub(crate) error: Option<u32>,
    pub(crate) value: Option<Packed>,
    /// Whether the event is marked `:final?`, that is, recorded after the system had settled.
    pub(crate) is_final: bool,
    /// The index ([`Importer::field_index`]) and value of each extra field.
    pub(crate) fields: Vec<(usize, serde_json::Value)>,
}

/// The process of an event, as the input names it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ProcessLabel {
    Number(u64),
    /// The id of a name that the importer has interned.
    Name(u32),
}

/// The state of a process named in the input, which gets a new id after each indeterminate
/// operation.
#[derive(Debug, Clone, Copy)]
struct ProcessSlot {
    process: u32,
    /// The number of times that the process continued after an `info`.
    restarts: u32,
    is_retired: bool,
    is_nemesis: bool,
}

#[derive(Debug)]
pub(crate) struct Importer {
    builder: HistoryBuilder,
    names: Symbols,
    numbered: Vec<Option<ProcessSlot>>,
    hashed: FxHashMap<u64, ProcessSlot>,
    named: FxHashMap<u32, ProcessSlot>,
    /// The process ids assigned to pending invocations without a process, grouped by what they
    /// call.
    anonymous: FxHashMap<InvocationKey, Vec<u32>>,
    last_time: Option<u64>,
    /// Whether the input records invocations or only completions; `None` before the first
    /// operation.
    has_invocations: Option<bool>,
    fields: ExtraFields,
    shape: PairEvidence,
}

/// The part of an operation that matches a completion to its invocation.
#[derive(Debug, PartialEq, Eq, Hash)]
enum InvocationKey {
    Of(Option<u32>),
    Txn(Vec<Mop>),
}

/// The observations from which the importer infers whether values are `[key, value]` pairs.
#[derive(Debug)]
struct PairEvidence {
    /// Whether every client value so far is a pair.
    pairs: bool,
    /// Whether some operation was invoked with a key and no value.
    keyed_read: bool,
}

/// The options say that the history has keys, but a value has none.
#[derive(Debug, thiserror::Error)]
#[error("values are not all pairs of a key and a value")]
pub(crate) struct NotKeyValuePairs;

/// Process numbers below this limit are stored in an array, others in a hash map.
const TABLE_MAX: u64 = 1 << 16;

impl Importer {
    /// An importer that keeps the fields with these names.
    pub(crate) fn new(field_names: &[String]) -> Importer {
        let mut fields = ExtraFields::default();
        fields.names = field_names.to_vec();
        Importer {
            builder: HistoryBuilder::new(Header::new("", &[])),
            names: Symbols::default(),
            numbered: Vec::new(),
            hashed: FxHashMap::default(),
            named: FxHashMap::default(),
            anonymous: FxHashMap::default(),
            last_time: None,
            has_invocations: None,
            fields,
            shape: PairEvidence {
                pairs: true,
                keyed_read: false,
            },
        }
    }

    /// The number of events so far.
    pub(crate) fn len(&self) -> usize {
        self.builder.history().len()
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        let slots = self.numbered.capacity() + self.hashed.capacity() + self.named.capacity();
        self.builder.heap_bytes()
            + self.fields.heap_bytes() as u64
            + (slots * (size_of::<ProcessSlot>() + size_of::<u64>() + 1)) as u64
    }

    pub(crate) fn builder(&mut self) -> &mut HistoryBuilder {
        &mut self.builder
    }

    pub(crate) fn values(&mut self) -> &mut Values {
        self.builder.values()
    }

    pub(crate) fn field_index(&self, name: &str) -> Option<usize> {
        self.fields.field_index(name)
    }

    pub(crate) fn intern_process_label(&mut self, name: &str) -> ProcessLabel {
        ProcessLabel::Name(self.names.intern(name))
    }

    /// Appends an event. Fails if the event is invalid.
    pub(crate) fn push(&mut self, raw: &RawEvent) -> Result<(), Box<EventError>> {
        let kind = raw.kind.ok_or(EventError::MissingType)?;
        if self.has_invocations != Some(true)
            && let Some(txn) = self.completion_only_txn(raw, kind)?
        {
            return self.push_completion_only_txn(raw, kind, txn);
        }
        let (process, kind) = match raw.process {
            Some(label) => self.resolve_process(label, kind),
            None if kind == Kind::Invoke => (self.new_anonymous_process(raw), kind),
            None => match self.match_anonymous_invocation(raw, kind)? {
                Some(process) => (process, kind),
                None => return Ok(()),
            },
        };
        let open = match kind {
            Kind::Invoke => None,
            _ => self.builder.open_invocation(process),
        };
        let function = self.resolve_function(raw, open)?;
        let value = self.coerce_empty_txn(raw.value, function);
        let key = raw.key.map(|key| self.builder.intern_key(key));
        let invoked = open.and_then(|open| self.builder.history().keys.get(open));
        let key = key.or(invoked);
        let value = match (open, kind) {
            (Some(_), Kind::Info) => None,
            _ => value,
        };
        if raw.is_final {
            self.fields.finals.push(self.len());
        }
        for (name, value) in &raw.fields {
            self.fields.push(self.len(), *name, value.clone());
        }
        if kind == Kind::Info
            && let Some((name, value)) = self.field_index("value").zip(raw.value)
        {
            let value = self.values().view(value).to_json();
            self.fields.push(self.len(), name, value);
        }
        let time = self.next_timestamp(raw.time);
        if open.is_some() || kind == Kind::Invoke {
            self.detect_key_value_pairs(kind, function, value);
        }
        let row = EventRow {
            time,
            process,
            kind,
            function,
            node: raw.node,
            key,
            error: raw.error,
            value: value.or((open.is_none()).then_some(Packed::NULL)),
        };
        self.builder.append_row(row)
    }

    /// Like [`Importer::push`], but reports a failure as a syntax error at byte `offset`.
    pub(crate) fn push_or_syntax_error(&mut self, raw: &RawEvent, offset: usize) -> Parsed<()> {
        let index = self.len();
        self.push(raw).map_err(|error| {
            SyntaxError::Invalid(Box::new((offset, format!("operation {index}: {error}"))))
        })
    }

    /// The event's transaction, if the input records transactions only by their completions.
    fn completion_only_txn(
        &mut self,
        raw: &RawEvent,
        kind: Kind,
    ) -> Result<Option<Packed>, Box<EventError>> {
        if self.is_nemesis(raw.process) {
            return Ok(None);
        }
        let txn = raw.value.filter(|value| value.is_txn());
        let txn = txn.filter(|_| kind != Kind::Invoke);
        match *self.has_invocations.get_or_insert(txn.is_none()) {
            false if txn.is_none() && kind != Kind::Info => {
                Err(Box::new(EventError::ExpectedTxnCompletion))
            }
            false => Ok(txn),
            true => Ok(None),
        }
    }

    /// Appends a transaction that was recorded only by its completion.
    fn push_completion_only_txn(
        &mut self,
        raw: &RawEvent,
        kind: Kind,
        txn: Packed,
    ) -> Result<(), Box<EventError>> {
        let process = match raw.process {
            Some(label) => self.resolve_process(label, Kind::Invoke).0,
            None => {
                let name = Process::Name(format!("op{}", self.len()));
                self.builder.intern_process(&name)
            }
        };
        self.shape.pairs = false;
        let appended = self.builder.append_completion_only_txn(process, kind, txn);
        if let (Some(label), Kind::Info) = (raw.process, kind) {
            self.retire_process(label);
        }
        appended
    }

    fn is_nemesis(&self, label: Option<ProcessLabel>) -> bool {
        matches!(label, Some(ProcessLabel::Name(name)) if self.names.name(name) == Process::NEMESIS)
    }

    fn process_slot(&self, label: ProcessLabel) -> Option<ProcessSlot> {
        match label {
            ProcessLabel::Number(number) if number < TABLE_MAX => {
                self.numbered.get(number as usize).copied().flatten()
            }
            ProcessLabel::Number(number) => self.hashed.get(&number).copied(),
            ProcessLabel::Name(name) => self.named.get(&name).copied(),
        }
    }

    /// Retires a process, so that its next invocation gets a new process id.
    fn retire_process(&mut self, label: ProcessLabel) {
        if let Some(slot) = self.process_slot(label) {
            let is_retired = true;
            self.store_process_slot(label, ProcessSlot { is_retired, ..slot });
        }
    }

    /// Returns the process id and event kind to record. A process gets a new id after an `info`,
    /// and nemesis events become `info`.
    fn resolve_process(&mut self, label: ProcessLabel, kind: Kind) -> (u32, Kind) {
        let slot = match self.process_slot(label) {
            Some(slot) if !(slot.is_retired && kind == Kind::Invoke) => slot,
            other => {
                let restarts = other.map_or(0, |slot| slot.restarts + 1);
                let slot = self.new_process_slot(label, restarts);
                self.store_process_slot(label, slot);
                slot
            }
        };
        if slot.is_nemesis {
            return (slot.process, Kind::Info);
        }
        if kind == Kind::Info && self.builder.open_invocation(slot.process).is_some() {
            self.retire_process(label);
        }
        (slot.process, kind)
    }

    fn store_process_slot(&mut self, label: ProcessLabel, slot: ProcessSlot) {
        match label {
            ProcessLabel::Number(number) if number < TABLE_MAX => {
                let number = number as usize;
                if self.numbered.len() <= number {
                    self.numbered.resize(number + 1, None);
                }
                self.numbered[number] = Some(slot);
            }
            ProcessLabel::Number(number) => {
                self.hashed.insert(number, slot);
            }
            ProcessLabel::Name(name) => {
                self.named.insert(name, slot);
            }
        }
    }

    fn new_process_slot(&mut self, label: ProcessLabel, restarts: u32) -> ProcessSlot {
        let process = match label {
            ProcessLabel::Number(number) => Process::Number(number),
            ProcessLabel::Name(name) => Process::Name(self.names.name(name).to_owned()),
        };
        let is_nemesis = process == Process::nemesis();
        let process = match restarts {
            0 => process,
            _ => Process::Name(format!("{process}/{}", restarts + 1)),
        };
        ProcessSlot {
            process: self.builder.intern_process(&process),
            restarts,
            is_retired: false,
            is_nemesis,
        }
    }

    fn new_anonymous_process(&mut self, raw: &RawEvent) -> u32 {
        let name = Process::Name(format!("op{}", self.len()));
        let process = self.builder.intern_process(&name);
        let match_key = self.invocation_match_key(raw);
        self.anonymous.entry(match_key).or_default().push(process);
        process
    }

    /// Finds the process of the only pending invocation without a process that matches a
    /// completion; `None` for an unmatched `info`.
    fn match_anonymous_invocation(
        &mut self,
        raw: &RawEvent,
        kind: Kind,
    ) -> Result<Option<u32>, Box<EventError>> {
        let match_key = self.invocation_match_key(raw);
        let open = self.anonymous.entry(match_key).or_default();
        match (open.pop(), open.is_empty()) {
            (Some(process), true) => Ok(Some(process)),
            (Some(process), false) => {
                open.push(process);
                Err(Box::new(EventError::AmbiguousCompletion))
            }
            (None, _) if kind == Kind::Info => Ok(None),
            (None, _) => Err(Box::new(EventError::UnmatchedCompletion)),
        }
    }

    /// The key that matches a completion to its invocation: a transaction without its read results,
    /// or otherwise the function.
    fn invocation_match_key(&mut self, raw: &RawEvent) -> InvocationKey {
        let Some(txn) = raw.value.filter(|value| value.is_txn()) else {
            return InvocationKey::Of(raw.function);
        };
        let blank = |&mop: &Mop| match mop.kind() {
            MopKind::Read => Mop::new(MopKind::Read, mop.key(), MopValue::Nil),
            _ => mop,
        };
        InvocationKey::Txn(self.values().mops_of(txn).iter().map(blank).collect())
    }

    fn resolve_function(
        &mut self,
        raw: &RawEvent,
        open: Option<usize>,
    ) -> Result<u32, Box<EventError>> {
        if let Some(function) = raw.function {
            return Ok(function);
        }
        if let Some(open) = open {
            return Ok(self.builder.history().fs.get(open) as u32);
        }
        if raw.value.is_some_and(Packed::is_txn) {
            return Ok(self.builder.intern_function(TXN));
        }
        Err(Box::new(EventError::MissingFunction))
    }

    /// Converts an empty list to an empty transaction if the function is `txn`.
    fn coerce_empty_txn(&mut self, value: Option<Packed>, function: u32) -> Option<Packed> {
        let value = value?;
        let values = &self.builder.history().values;
        let is_empty = value.is_list() && values.items(value).is_empty();
        if is_empty && self.builder.history().function_names.name(function) == TXN {
            let values = self.builder.values();
            return Some(values.end_txn(values.mops_len()));
        }
        Some(value)
    }

    fn next_timestamp(&mut self, recorded: Option<i64>) -> u64 {
        if self.has_invocations == Some(false) {
            return self.builder.history().end();
        }
        let least = self.last_time.map_or(0, |last| last.saturating_add(1));
        let recorded = recorded.and_then(|time| u64::try_from(time).ok());
        let time = recorded.unwrap_or(0).max(least);
        self.last_time = Some(time);
        time
    }

    fn detect_key_value_pairs(&mut self, kind: Kind, function: u32, value: Option<Packed>) {
        let Some(value) = value.filter(|_| self.shape.pairs) else {
            return;
        };
        let values = &self.builder.history().values;
        let pair = value.is_list().then(|| values.items(value));
        match pair {
            // A key is never null; a first item that may be null is a version.
            Some([first, second]) if !first.is_null() => {
                // `[nil, nil]`, an unknown version and value, counts as no value.
                let is_unknown = |value: Packed| {
                    let invoked = value.is_list().then(|| values.items(value));
                    let all_null = |invoked: &[Packed]| invoked.iter().all(|part| part.is_null());
                    value.is_null()
                        || invoked.is_some_and(|invoked| invoked.len() == 2 && all_null(invoked))
                };
                self.shape.keyed_read |= kind == Kind::Invoke && is_unknown(*second);
            }
            // `[key, old, new]`.
            Some([key, _, _])
                if !key.is_null()
                    && self.builder.history().function_names.name(function) == "cas" => {}
            _ => self.shape.pairs = false,
        }
    }

    /// Finishes the history. `keyed` says whether values are `[key, value]` pairs. If `None`, this
    /// is assumed if every value is a pair and some read was invoked as `[key, nil]`.
    ///
    /// # Errors
    /// If `keyed` is true but some value is not a pair.
    pub(crate) fn finish(self, keyed: Option<bool>) -> Result<History, NotKeyValuePairs> {
        let certain = self.shape.pairs && self.shape.keyed_read;
        if keyed == Some(true) && !self.shape.pairs {
            return Err(NotKeyValuePairs);
        }
        let mut history = if keyed.unwrap_or(certain) {
            self.builder.finish_splitting_keys()
        } else {
            self.builder.finish()
        };
        if self.has_invocations == Some(false) {
            history.disable_realtime_order();
        }
        history.fields = self.fields;
        history.header.workload = crate::classify::infer_workload(&history).to_owned();
        history.is_imported = true;
        Ok(history)
    }
}
