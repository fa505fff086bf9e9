//! A history in memory: compact columns, and views of single events and of operations.
//!
//! ```text
//! event      0        1        2        3     ...
//! times    [ 0      | 100ms  | 1s     | 1.1s  ]   as wide as the last one needs
//! kinds    [ invoke | ok     | invoke | ok    ]   one byte
//! partner  [ 1      | 0      | 3      | 2     ]   u32, the matching event or NONE
//! f, process, node, key, value, error: indices into side tables, in columns of
//! minimal width, which are empty if unused
//! ```

use std::sync::Arc;

use crate::columns::{IdColumn, IntColumn};
use crate::damage::Damage;
use crate::event::{Kind, Process};
use crate::fields::ExtraFields;
use crate::header::Header;
use crate::symbols::{Strings, Symbols};
use crate::txn::{Mop, Word};
use crate::values::{Packed, ValueRef, Values};

/// Marks "no such event" in a column.
pub const NONE: u32 = u32::MAX;

/// All events of a run, in order, read-only. Made by [`crate::HistoryBuilder`].
#[derive(Debug, Clone)]
pub struct History {
    /// The first line of the file.
    pub header: Header,
    pub(crate) times: IntColumn,
    pub(crate) kinds: Vec<Kind>,
    pub(crate) fs: IntColumn,
    pub(crate) processes: IntColumn,
    pub(crate) nodes: IdColumn,
    pub(crate) keys: IdColumn,
    pub(crate) packed: IntColumn,
    pub(crate) errors: IdColumn,
    pub(crate) partners: Vec<u32>,
    /// The original index of each event; empty unless events were reordered.
    pub(crate) recorded: Vec<u32>,
    pub(crate) function_names: Symbols,
    pub(crate) process_names: Vec<Process>,
    pub(crate) node_names: Symbols,
    pub(crate) key_values: Vec<Packed>,
    pub(crate) error_names: Symbols,
    pub(crate) values: Values,
    pub(crate) damage: Option<Damage>,
    pub(crate) is_imported: bool,
    pub(crate) fields: ExtraFields,
    /// The indices of the nemesis and observer events, once they have been asked for.
    pub(crate) harness: std::sync::OnceLock<Vec<u32>>,
}

impl History {
    /// The number of events.
    pub fn len(&self) -> usize {
        self.kinds.len()
    }

    /// Whether nothing was recorded.
    pub fn is_empty(&self) -> bool {
        self.kinds.is_empty()
    }

    /// The truncation or corruption of the history's file, if any was detected.
    pub fn damage(&self) -> Option<&Damage> {
        self.damage.as_ref()
    }

    /// Whether another tool wrote the history. Omitted header parameters are then unknown instead
    /// of taking their defaults.
    pub fn is_imported(&self) -> bool {
        self.is_imported
    }

    /// The event with this index.
    #[inline]
    pub fn event(&self, index: usize) -> EventRef<'_> {
        assert!(index < self.len(), "event {index} of {}", self.len());
        EventRef {
            history: self,
            index,
        }
    }

    /// All events in order.
    #[inline]
    pub fn events(&self) -> impl DoubleEndedIterator<Item = EventRef<'_>> {
        (0..self.len()).map(|index| EventRef {
            history: self,
            index,
        })
    }

    /// The nemesis and observer events in order. Many analyses read only these few.
    pub fn harness_events(&self) -> impl DoubleEndedIterator<Item = EventRef<'_>> {
        let indices = self.harness.get_or_init(|| {
            let own = (0..)
                .zip(self.events())
                .filter(|(_, it)| it.is_observer() || it.is_nemesis());
            own.map(|(index, _)| index).collect()
        });
        indices.iter().map(|&index| self.event(index as usize))
    }

    /// The client operations in invocation order, without faults, observations and unsolicited
    /// events.
    #[inline]
    pub fn ops(&self) -> impl DoubleEndedIterator<Item = Op<'_>> {
        self.events()
            .filter(|event| event.kind() == Kind::Invoke)
            .map(|event| event.op())
    }

    /// The operations that call one of these functions.
    pub fn ops_of<'h>(&'h self, functions: &[&str]) -> impl DoubleEndedIterator<Item = Op<'h>> {
        let functions = self.functions().map(|name| functions.contains(&name));
        let are_wanted: Vec<bool> = functions.collect();
        self.ops()
            .filter(move |op| are_wanted[op.invoke.f_id() as usize])
    }

    /// The time of the last event, 0 if there is none.
    pub fn end(&self) -> u64 {
        self.times.last().unwrap_or(0)
    }

    /// The number of distinct keys. Their ids count from 0 in order of first use.
    pub fn key_count(&self) -> usize {
        self.key_values.len()
    }

    /// The key with this id.
    pub fn key_value(&self, id: u32) -> ValueRef<'_> {
        self.values.view(self.key_values[id as usize])
    }

    /// The number of distinct processes. Their ids count from 0 in order of first use.
    pub fn process_count(&self) -> usize {
        self.process_names.len()
    }

    /// The process with this id.
    pub fn process_name(&self, id: u32) -> &Process {
        &self.process_names[id as usize]
    }

    /// The functions that were called or observed, in order of first use.
    pub fn functions(&self) -> impl Iterator<Item = &str> {
        self.function_names.iter()
    }

    /// All strings that occur in values, indexed by id.
    pub fn strings(&self) -> Arc<Strings> {
        self.values.strings.shared()
    }

    /// The id of a string, if it occurs in a value.
    pub fn find_string(&self, text: &str) -> Option<u32> {
        self.values.strings.find(text)
    }

    /// The view of a packed value of this history.
    #[inline]
    pub fn view(&self, packed: Packed) -> ValueRef<'_> {
        self.values.view(packed)
    }

    /// The micro-operations of all transactions; each transaction is a range of them.
    pub fn mops(&self) -> &[Mop] {
        &self.values.txns.mops
    }

    /// The elements of all lists that transactions read.
    pub fn elements(&self) -> &[Word] {
        &self.values.txns.elements
    }

    /// Decodes a key or value of a transaction.
    pub fn word(&self, word: Word) -> ValueRef<'_> {
        self.values.view_word(word)
    }

    /// Declares that the order of events implies no real-time order.
    pub(crate) fn disable_realtime_order(&mut self) {
        let ties = "concurrent".into();
        self.header.params.insert("ties".to_owned(), ties);
    }

    /// The heap memory of this history in bytes, for a checker's budget.
    pub fn heap_bytes(&self) -> usize {
        let narrow = [&self.times, &self.fs, &self.processes, &self.packed];
        let sparse = [&self.nodes, &self.keys, &self.errors];
        narrow.into_iter().map(IntColumn::heap_bytes).sum::<usize>()
            + sparse.into_iter().map(IdColumn::heap_bytes).sum::<usize>()
            + self.kinds.capacity()
            + (self.partners.capacity() + self.recorded.capacity()) * size_of::<u32>()
            + self.process_names.capacity() * size_of::<Process>()
            + self.key_values.capacity() * size_of::<Packed>()
            + self.values.heap_bytes()
            + self.fields.heap_bytes()
    }
}

/// One event of a history.
#[derive(Clone, Copy)]
pub struct EventRef<'h> {
    history: &'h History,
    index: usize,
}

impl<'h> EventRef<'h> {
    /// The history that contains this event.
    #[inline]
    pub fn history(self) -> &'h History {
        self.history
    }

    /// The event's index in the history.
    #[inline]
    pub fn index(self) -> usize {
        self.index
    }

    /// The event's original index. It differs only after [`History::answered_late`] has delayed
    /// completions.
    #[inline]
    pub fn recorded(self) -> usize {
        let recorded = self.history.recorded.get(self.index);
        recorded.map_or(self.index, |&at| at as usize)
    }

    /// Nanoseconds since the run began.
    #[inline]
    pub fn time(self) -> u64 {
        self.history.times.get(self.index)
    }

    /// Whether the event is an invocation, a completion, or unsolicited.
    #[inline]
    pub fn kind(self) -> Kind {
        self.history.kinds[self.index]
    }

    /// The name of the event's function.
    #[inline]
    pub fn f(self) -> &'h str {
        self.history.function_names.name(self.f_id())
    }

    /// The id of the function: its index in [`History::functions`].
    #[inline]
    pub fn f_id(self) -> u32 {
        self.history.fs.get(self.index) as u32
    }

    /// The id of the process; see [`History::process_name`].
    #[inline]
    pub fn process_id(self) -> u32 {
        self.history.processes.get(self.index) as u32
    }

    /// The process that the event belongs to.
    #[inline]
    pub fn process(self) -> &'h Process {
        self.history.process_name(self.process_id())
    }

    /// The node, if the event has one.
    #[inline]
    pub fn node(self) -> Option<&'h str> {
        let node = self.history.nodes.get(self.index)?;
        Some(self.history.node_names.name(node))
    }

    /// The id of the key, if the event has one; see [`History::key_value`].
    #[inline]
    pub fn key_id(self) -> Option<u32> {
        self.history.keys.get(self.index)
    }

    /// The key, if the event has one.
    #[inline]
    pub fn key(self) -> Option<ValueRef<'h>> {
        self.key_id().map(|id| self.history.key_value(id))
    }

    /// The argument of an invocation, or the result of a completion.
    #[inline]
    pub fn value(self) -> ValueRef<'h> {
        self.history
            .values
            .view(Packed::from_bits(self.history.packed.get(self.index)))
    }

    /// The error message of a failed or indeterminate operation.
    #[inline]
    pub fn error(self) -> Option<&'h str> {
        let error = self.history.errors.get(self.index)?;
        Some(self.history.error_names.name(error))
    }

    /// Whether this is a nemesis event.
    #[inline]
    pub fn is_nemesis(self) -> bool {
        matches!(self.process(), Process::Name(name) if name == Process::NEMESIS)
    }

    /// Whether this is an observer event.
    #[inline]
    pub fn is_observer(self) -> bool {
        matches!(self.process(), Process::Name(name) if name == Process::OBSERVER)
    }

    /// Whether this is an unsolicited client event, such as a lost lock or a watch event.
    #[inline]
    pub fn is_unasked(self) -> bool {
        self.kind() == Kind::Info
            && self.history.partners[self.index] == NONE
            && !self.is_nemesis()
            && !self.is_observer()
    }

    /// The completion of an invocation, or the invocation of a completion.
    #[inline]
    pub fn partner(self) -> Option<EventRef<'h>> {
        let partner = self.history.partners[self.index];
        (partner != NONE).then_some(EventRef {
            history: self.history,
            index: partner as usize,
        })
    }

    /// The operation that this invocation begins.
    ///
    /// # Panics
    /// If the event is not an invocation.
    #[inline]
    pub fn op(self) -> Op<'h> {
        assert_eq!(
            self.kind(),
            Kind::Invoke,
            "event {} is not an invocation",
            self.index
        );
        Op {
            invoke: self,
            completion: self.partner(),
        }
    }

    /// An owned copy of the event.
    pub fn to_event(self) -> crate::Event {
        crate::Event {
            time: self.time(),
            process: self.process().clone(),
            node: self.node().map(str::to_owned),
            kind: self.kind(),
            f: self.f().to_owned(),
            key: self.key().map(ValueRef::to_json),
            value: self.value().to_json(),
            error: self.error().map(str::to_owned),
        }
    }
}

/// The outcome of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The operation succeeded.
    Ok,
    /// The operation did not take effect and never will.
    Fail,
    /// The operation may have taken effect, or may later. Includes operations without a completion.
    Info,
}

/// An invocation with its completion, if it has one.
#[derive(Clone, Copy)]
pub struct Op<'h> {
    /// The invocation event.
    pub invoke: EventRef<'h>,
    /// The completion event; `None` if the operation never completed.
    pub completion: Option<EventRef<'h>>,
}

impl<'h> Op<'h> {
    /// The name of the operation's function.
    #[inline]
    pub fn f(self) -> &'h str {
        self.invoke.f()
    }

    /// The outcome; [`Outcome::Info`] if there is no completion.
    #[inline]
    pub fn outcome(self) -> Outcome {
        match self.completion.map(EventRef::kind) {
            Some(Kind::Ok) => Outcome::Ok,
            Some(Kind::Fail) => Outcome::Fail,
            _ => Outcome::Info,
        }
    }

    /// Whether the operation succeeded.
    #[inline]
    pub fn is_ok(self) -> bool {
        self.outcome() == Outcome::Ok
    }

    /// The invocation time.
    #[inline]
    pub fn start(self) -> u64 {
        self.invoke.time()
    }

    /// The completion time; `None` for an indeterminate operation, which may take effect at any
    /// later time.
    #[inline]
    pub fn end(self) -> Option<u64> {
        self.completion
            .filter(|event| event.kind() != Kind::Info)
            .map(EventRef::time)
    }

    /// The argument of the invocation.
    #[inline]
    pub fn input(self) -> ValueRef<'h> {
        self.invoke.value()
    }

    /// The result, if the operation succeeded.
    #[inline]
    pub fn output(self) -> Option<ValueRef<'h>> {
        self.completion
            .filter(|event| event.kind() == Kind::Ok)
            .map(EventRef::value)
    }

    /// The error message, if the operation failed or is indeterminate.
    #[inline]
    pub fn error(self) -> Option<&'h str> {
        self.completion.and_then(EventRef::error)
    }

    /// The id of the operation's key.
    #[inline]
    pub fn key_id(self) -> Option<u32> {
        self.invoke.key_id()
    }

    /// The id of the operation's process.
    #[inline]
    pub fn process_id(self) -> u32 {
        self.invoke.process_id()
    }

    /// The node that responded, or else the node that the request was sent to.
    #[inline]
    pub fn node(self) -> Option<&'h str> {
        self.completion
            .and_then(EventRef::node)
            .or_else(|| self.invoke.node())
    }
}
