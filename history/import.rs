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

use crate::builder::{HistoryBuilder, Row, TXN};
use crate::error::Error;
use crate::event::{Kind, Process};
use crate::fields::Fields;
use crate::header::Header;
use crate::history::History;
use crate::symbols::Symbols;
use crate::txn::{Mop, MopKind, MopValue};
use crate::values::{Packed, Values};

/// An event as far as it was given.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    pub(crate) time: Option<i64>,
    pub(crate) process: Option<ProcessLabel>,
    pub(crate) kind: Option<Kind>,
    pub(crate) function: Option<u32>,
    pub(crate) node: Option<u32>,
    pub(crate) key: Option<Packed>,
    pub(crate) error: Option<u32>,
    pub(crate) value: Option<Packed>,
    /// Whether it is marked as one of the last: everything was settled before.
    pub(crate) is_final: bool,
    /// Further fields, by [`Importer::wanted`].
    pub(crate) fields: Vec<(usize, serde_json::Value)>,
}

/// The process of an event, as the input names it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ProcessLabel {
    Number(u64),
    /// A name: its number among the names of the importer.
    Name(u32),
}

/// The state and current number of a process named in the input.
#[derive(Debug, Clone, Copy)]
struct ProcessSlot {
    process: u32,
    /// How often it went on after an `info`.
    lives: u32,
    is_gone: bool,
    is_nemesis: bool,
}

/// Builds a history from the events of another tool.
#[derive(Debug)]
pub(crate) struct Importer {
    builder: HistoryBuilder,
    names: Symbols,
    numbered: Vec<Option<ProcessSlot>>,
    far: FxHashMap<u64, ProcessSlot>,
    named: FxHashMap<u32, ProcessSlot>,
    /// The processes given to open invocations that have none, by what they call.
    nameless: FxHashMap<Call, Vec<u32>>,
    last_time: Option<u64>,
    /// Whether operations are invoked, or known by their completions alone; not known before the
    /// first.
    has_invocations: Option<bool>,
    fields: Fields,
    shape: Shape,
}

/// What an invocation and its completion have in common.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Call {
    Of(Option<u32>),
    Txn(Vec<Mop>),
}

/// What the operations seen so far have in common.
#[derive(Debug)]
struct Shape {
    /// Whether the values of all operations of clients are pairs, as far as they are known.
    pairs: bool,
    /// Whether a read asked for a key without a value.
    keyed_read: bool,
}

/// The number below which the seats of processes stand in a table.
const NEAR: u64 = 1 << 16;

impl Importer {
    /// An importer that keeps the fields with these names.
    pub(crate) fn new(field_names: &[String]) -> Importer {
        let mut fields = Fields::default();
        fields.names = field_names.to_vec();
        Importer {
            builder: HistoryBuilder::new(Header::new("", &[])),
            names: Symbols::default(),
            numbered: Vec::new(),
            far: FxHashMap::default(),
            named: FxHashMap::default(),
            nameless: FxHashMap::default(),
            last_time: None,
            has_invocations: None,
            fields,
            shape: Shape {
                pairs: true,
                keyed_read: false,
            },
        }
    }

    /// The number of the next event.
    pub(crate) fn len(&self) -> usize {
        self.builder.history().len()
    }

    /// About how many bytes are held for what was read so far.
    pub(crate) fn heap_bytes(&self) -> u64 {
        let seats = self.numbered.capacity() + self.far.capacity() + self.named.capacity();
        self.builder.heap_bytes()
            + self.fields.heap_bytes() as u64
            + (seats * (size_of::<ProcessSlot>() + size_of::<u64>() + 1)) as u64
    }

    pub(crate) fn builder(&mut self) -> &mut HistoryBuilder {
        &mut self.builder
    }

    pub(crate) fn values(&mut self) -> &mut Values {
        self.builder.values()
    }

    /// The index of a field that is to be kept.
    pub(crate) fn wanted(&self, name: &str) -> Option<usize> {
        self.fields.wanted(name)
    }

    /// Who has this name.
    pub(crate) fn who(&mut self, name: &str) -> ProcessLabel {
        ProcessLabel::Name(self.names.intern(name))
    }

    /// Appends an event.
    ///
    /// # Errors
    /// Why it cannot be one, in words.
    pub(crate) fn push(&mut self, draft: &Draft) -> Result<(), String> {
        let kind = draft.kind.ok_or("missing type")?;
        if self.has_invocations != Some(true)
            && let Some(txn) = self.uninvoked(draft, kind)?
        {
            return self.completed(draft, kind, txn);
        }
        let (process, kind) = match draft.process {
            Some(who) => self.seat(who, kind),
            None if kind == Kind::Invoke => (self.nameless_process(draft), kind),
            None => match self.nameless_completed(draft, kind)? {
                Some(process) => (process, kind),
                None => return Ok(()),
            },
        };
        let open = match kind {
            Kind::Invoke => None,
            _ => self.builder.open_of(process),
        };
        let function = self.function(draft, open)?;
        let value = self.as_txn(draft.value, function);
        let key = draft.key.map(|key| self.builder.key(key));
        let asked = open.and_then(|open| self.builder.history().keys.get(open));
        let key = key.or(asked);
        let value = match (open, kind) {
            (Some(_), Kind::Info) => None,
            _ => value,
        };
        if draft.is_final {
            self.fields.finals.push(self.len());
        }
        for (name, value) in &draft.fields {
            self.fields.push(self.len(), *name, value.clone());
        }
        if kind == Kind::Info
            && let Some((name, value)) = self.wanted("value").zip(draft.value)
        {
            let value = self.values().view(value).to_json();
            self.fields.push(self.len(), name, value);
        }
        let time = self.time(draft.time);
        if open.is_some() || kind == Kind::Invoke {
            self.observe(kind, function, value);
        }
        let row = Row {
            time,
            process,
            kind,
            function,
            node: draft.node,
            key,
            error: draft.error,
            value: value.or((open.is_none()).then_some(Packed::NULL)),
        };
        self.builder.append(row).map_err(Error::into_message)
    }

    /// The transaction, if it is one that is known by its completion alone.
    fn uninvoked(&mut self, draft: &Draft, kind: Kind) -> Result<Option<Packed>, String> {
        if self.is_nemesis(draft.process) {
            return Ok(None);
        }
        let txn = draft.value.filter(|value| value.is_txn());
        let txn = txn.filter(|_| kind != Kind::Invoke);
        match *self.has_invocations.get_or_insert(txn.is_none()) {
            false if txn.is_none() && kind != Kind::Info => Err(
                "expected a transaction completion, because earlier transactions have no \
                 invocations"
                    .to_owned(),
            ),
            false => Ok(txn),
            true => Ok(None),
        }
    }

    /// Appends a transaction of which only the completion is known.
    fn completed(&mut self, draft: &Draft, kind: Kind, txn: Packed) -> Result<(), String> {
        let process = match draft.process {
            Some(who) => self.seat(who, Kind::Invoke).0,
            None => {
                let name = Process::Name(format!("op{}", self.len()));
                self.builder.process_id(&name)
            }
        };
        self.shape.pairs = false;
        let appended = self.builder.append_completed(process, kind, txn);
        if let (Some(who), Kind::Info) = (draft.process, kind) {
            self.leave(who);
        }
        appended.map_err(Error::into_message)
    }

    fn is_nemesis(&self, who: Option<ProcessLabel>) -> bool {
        matches!(who, Some(ProcessLabel::Name(name)) if self.names.name(name) == Process::NEMESIS)
    }

    fn known(&self, who: ProcessLabel) -> Option<ProcessSlot> {
        match who {
            ProcessLabel::Number(number) if number < NEAR => {
                self.numbered.get(number as usize).copied().flatten()
            }
            ProcessLabel::Number(number) => self.far.get(&number).copied(),
            ProcessLabel::Name(name) => self.named.get(&name).copied(),
        }
    }

    /// Whoever sits here goes on as somebody else.
    fn leave(&mut self, who: ProcessLabel) {
        if let Some(seat) = self.known(who) {
            let is_gone = true;
            self.keep(who, ProcessSlot { is_gone, ..seat });
        }
    }

    /// The process that sits where this one is named. One that is gone has a successor.
    fn seat(&mut self, who: ProcessLabel, kind: Kind) -> (u32, Kind) {
        let seat = match self.known(who) {
            Some(seat) if !(seat.is_gone && kind == Kind::Invoke) => seat,
            other => {
                let lives = other.map_or(0, |seat| seat.lives + 1);
                let seat = self.sit(who, lives);
                self.keep(who, seat);
                seat
            }
        };
        if seat.is_nemesis {
            return (seat.process, Kind::Info);
        }
        if kind == Kind::Info && self.builder.open_of(seat.process).is_some() {
            self.leave(who);
        }
        (seat.process, kind)
    }

    fn keep(&mut self, who: ProcessLabel, seat: ProcessSlot) {
        match who {
            ProcessLabel::Number(number) if number < NEAR => {
                let number = number as usize;
                if self.numbered.len() <= number {
                    self.numbered.resize(number + 1, None);
                }
                self.numbered[number] = Some(seat);
            }
            ProcessLabel::Number(number) => {
                self.far.insert(number, seat);
            }
            ProcessLabel::Name(name) => {
                self.named.insert(name, seat);
            }
        }
    }

    fn sit(&mut self, who: ProcessLabel, lives: u32) -> ProcessSlot {
        let process = match who {
            ProcessLabel::Number(number) => Process::Number(number),
            ProcessLabel::Name(name) => Process::Name(self.names.name(name).to_owned()),
        };
        let is_nemesis = process == Process::nemesis();
        let process = match lives {
            0 => process,
            _ => Process::Name(format!("{process}/{}", lives + 1)),
        };
        ProcessSlot {
            process: self.builder.process_id(&process),
            lives,
            is_gone: false,
            is_nemesis,
        }
    }

    /// A process of its own for an invocation that names none.
    fn nameless_process(&mut self, draft: &Draft) -> u32 {
        let name = Process::Name(format!("op{}", self.len()));
        let process = self.builder.process_id(&name);
        let call = self.call(draft);
        self.nameless.entry(call).or_default().push(process);
        process
    }

    /// The process of the one open invocation without a process that a completion can belong to;
    /// `None` if none can and the completion says nothing.
    fn nameless_completed(&mut self, draft: &Draft, kind: Kind) -> Result<Option<u32>, String> {
        let call = self.call(draft);
        let open = self.nameless.entry(call).or_default();
        match (open.pop(), open.is_empty()) {
            (Some(process), true) => Ok(Some(process)),
            (Some(process), false) => {
                open.push(process);
                Err("a completion without a process matches several invocations".to_owned())
            }
            (None, _) if kind == Kind::Info => Ok(None),
            (None, _) => Err("a completion without a process matches no invocation".to_owned()),
        }
    }

    /// What an invocation and its completion have in common: of transactions what they do but not
    /// what they read, of other operations the function.
    fn call(&mut self, draft: &Draft) -> Call {
        let Some(txn) = draft.value.filter(|value| value.is_txn()) else {
            return Call::Of(draft.function);
        };
        let blank = |&mop: &Mop| match mop.kind() {
            MopKind::Read => Mop::new(MopKind::Read, mop.key(), MopValue::Nil),
            _ => mop,
        };
        Call::Txn(self.values().mops_of(txn).iter().map(blank).collect())
    }

    fn function(&mut self, draft: &Draft, open: Option<usize>) -> Result<u32, String> {
        if let Some(function) = draft.function {
            return Ok(function);
        }
        if let Some(open) = open {
            return Ok(self.builder.history().fs.get(open) as u32);
        }
        if draft.value.is_some_and(Packed::is_txn) {
            return Ok(self.builder.function(TXN));
        }
        Err("missing function, and the value is not a transaction".to_owned())
    }

    /// The empty list as a transaction, where it is one.
    fn as_txn(&mut self, value: Option<Packed>, function: u32) -> Option<Packed> {
        let value = value?;
        let values = &self.builder.history().values;
        let is_empty = value.is_list() && values.items(value).is_empty();
        if is_empty && self.builder.history().function_names.name(function) == TXN {
            let values = self.builder.values();
            let start = values.mops_len();
            return Some(values.end_txn(start));
        }
        Some(value)
    }

    fn time(&mut self, given: Option<i64>) -> u64 {
        if self.has_invocations == Some(false) {
            return self.builder.history().end();
        }
        let least = self.last_time.map_or(0, |last| last.saturating_add(1));
        let given = given.and_then(|time| u64::try_from(time).ok());
        let time = given.unwrap_or(0).max(least);
        self.last_time = Some(time);
        time
    }

    /// Looks whether values may still be pairs of a key and a value.
    fn observe(&mut self, kind: Kind, function: u32, value: Option<Packed>) {
        let Some(value) = value else {
            return;
        };
        if !self.shape.pairs {
            return;
        }
        let values = &self.builder.history().values;
        let pair = value.is_list().then(|| values.items(value));
        match pair {
            // A key is something; what stands first and may be missing is a version.
            Some([first, second]) if !first.is_null() => {
                // A version and a value that are both asked for are as good as none.
                let is_unknown = |value: Packed| {
                    let asked = value.is_list().then(|| values.items(value));
                    let all_null = |asked: &[Packed]| asked.iter().all(|part| part.is_null());
                    value.is_null()
                        || asked.is_some_and(|asked| asked.len() == 2 && all_null(asked))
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

    /// The finished history. `keyed` says whether values are pairs of a key and a value; where
    /// nothing is said, they are if all of them are pairs and a read asked for a key alone.
    ///
    /// # Errors
    /// If they shall be pairs and are not.
    pub(crate) fn finish(self, keyed: Option<bool>) -> Result<History, String> {
        let certain = self.shape.pairs && self.shape.keyed_read;
        if keyed == Some(true) && !self.shape.pairs {
            return Err("values are not all pairs of a key and a value".to_owned());
        }
        let mut history = if keyed.unwrap_or(certain) {
            self.builder.finish_keyed()
        } else {
            self.builder.finish()
        };
        if self.has_invocations == Some(false) {
            history.declare_no_times();
        }
        history.fields = self.fields;
        history.header.workload = crate::classify::workload(&history).to_owned();
        history.is_imported = true;
        Ok(history)
    }
}
