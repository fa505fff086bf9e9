//! The guarded operations of a history, and what responses and reads prove about each.
//!
//! Only real-time order is used here. The resource's own order is in [`super::sequence`].

use history::{EventRef, History, Kind, Meaning, NONE, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;

use crate::ident::{Ident, integer_at, token};
use analysis::error_codes::error_code;

/// A guarded operation, whatever its outcome.
pub(super) struct Write<'h> {
    pub(super) op: Op<'h>,
    pub(super) key: u32,
    pub(super) token: Option<i128>,
    /// The first event that proves that the write was accepted: its response, or a read of its
    /// value.
    pub(super) proof: Option<EventRef<'h>>,
    /// The write's position in the resource's order, from its response or from a read.
    pub(super) seq: Option<i128>,
    /// The smallest `seq` that the resource can assign to a write of this key.
    pub(super) seq_min: i128,
    /// The invocation of the last read that returned the write's value.
    pub(super) last_read: Option<EventRef<'h>>,
}

impl<'h> Write<'h> {
    pub(super) fn may_be_accepted(&self) -> bool {
        self.proof.is_some() || self.op.outcome() == Outcome::Info
    }

    /// Whether the resource rejected the write's token.
    pub(super) fn is_refused(&self) -> bool {
        self.op.outcome() == Outcome::Fail && error_code(&self.op) == Some("stale-token")
    }

    /// Whether the write replaces the value that reads return. A `fence` or an `act` need not.
    pub(super) fn overwrites_value(&self) -> bool {
        self.op.input().get("v").is_some() || matches!(self.op.f(), "put" | "delete")
    }

    pub(super) fn acceptance(&self) -> Option<Acceptance<'h>> {
        Some(Acceptance {
            token: self.token?,
            invoke: self.op.invoke,
            event: self.proof?,
            seq: self.seq,
        })
    }
}

/// A token that a resource accepted.
#[derive(Clone, Copy)]
pub(super) struct Acceptance<'h> {
    pub(super) token: i128,
    /// The invocation of the write, or of the read if the write is not known.
    invoke: EventRef<'h>,
    /// The event that proves the acceptance.
    pub(super) event: EventRef<'h>,
    seq: Option<i128>,
}

/// The accepted writes of one key that each raised its highest fencing token.
#[derive(Default)]
pub(super) struct TokenMaxima<'h>(Vec<Acceptance<'h>>);

impl<'h> TokenMaxima<'h> {
    pub(super) fn record_if_highest(&mut self, accepted: Acceptance<'h>) {
        if self.0.last().is_none_or(|last| accepted.token > last.token) {
            self.0.push(accepted);
        }
    }

    pub(super) fn acceptances_above(&self, token: i128) -> &[Acceptance<'h>] {
        &self.0[self.0.partition_point(|other| other.token <= token)..]
    }

    /// The acceptances with a larger token that were proven before `event`. They must have been
    /// added in event order.
    fn acceptances_above_proven_before(
        &self,
        token: i128,
        event: EventRef<'_>,
    ) -> &[Acceptance<'h>] {
        let above = self.acceptances_above(token);
        &above[..above.partition_point(|other| other.event.index() < event.index())]
    }
}

/// A write that was accepted after one with a newer token.
pub(super) struct StaleWrite<'h> {
    pub(super) op: Op<'h>,
    pub(super) token: i128,
    /// The event that proves the write's acceptance.
    pub(super) event: EventRef<'h>,
    /// The `seq` that the write took, if the proof is a gap just before `event`.
    pub(super) gap: Option<i128>,
    pub(super) newer: Acceptance<'h>,
    /// When any newer token was first accepted.
    pub(super) since: u64,
}

impl<'h> StaleWrite<'h> {
    /// The stale write, or `None` if `newer`, the earlier writes with larger tokens, is empty.
    pub(super) fn from_newer_writes(
        newer: &[Acceptance<'h>],
        write: &Write<'h>,
        event: EventRef<'h>,
    ) -> Option<StaleWrite<'h>> {
        Some(StaleWrite {
            op: write.op,
            token: write.token?,
            event,
            gap: None,
            newer: *newer.last()?,
            since: newer.first()?.event.time(),
        })
    }
}

/// An operation that may be, or may have read, a stale write.
pub(super) struct SuspectWrite<'h> {
    pub(super) op: Op<'h>,
    pub(super) token: i128,
    pub(super) newer: i128,
}

#[derive(Default)]
pub(super) struct Writes<'h> {
    /// All guarded operations, in order of invocation.
    pub(super) all: Vec<Write<'h>>,
    pub(super) stale: Vec<StaleWrite<'h>>,
    /// Reads of an outdated token, which may show a stale write, a stale read or a lost write.
    pub(super) old_reads: Vec<SuspectWrite<'h>>,
    resources: FxHashMap<u32, Resource<'h>>,
}

#[derive(Default)]
struct Resource<'h> {
    accepted: TokenMaxima<'h>,
    /// Like `accepted`, but only for operations that replace the value that reads return.
    visible: TokenMaxima<'h>,
    /// The source of each value and token that some read returns. A read may omit either part.
    sources: FxHashMap<(Option<Ident>, Option<i128>), Source>,
    /// Whether a read returned no value and a `seq` of 0.
    counts_from_one: bool,
}

/// The writes so far that a read may have returned.
#[derive(Clone, Copy, PartialEq)]
enum Source {
    None,
    One(usize),
    Several,
}

impl<'h> Writes<'h> {
    pub(super) fn of(history: &'h History) -> Writes<'h> {
        let meanings = history.meanings();
        let mut writes = Writes::default();
        let reads = history
            .ops()
            .filter(|op| meanings[op.invoke.f_id() as usize] == Meaning::Read);
        for (op, response) in reads.filter_map(|op| Some((op, op.output()?))) {
            let resource = writes.resources.entry(op.key_id().unwrap_or(NONE));
            let shapes = [value_and_token(response), (None, token(response))];
            let resource = resource.or_default();
            resource
                .sources
                .extend(shapes.map(|shape| (shape, Source::None)));
            resource.counts_from_one |= integer_at(response, "seq") == Some(0)
                && response.get("v").is_none_or(ValueRef::is_null);
        }
        let mut open: FxHashMap<usize, usize> = FxHashMap::default();
        for event in history.events() {
            let meaning = meanings[event.f_id() as usize];
            match (meaning, event.kind(), event.partner()) {
                (Meaning::Guarded, Kind::Invoke, _) => {
                    open.insert(event.index(), writes.all.len());
                    writes.record_invocation(event.op());
                }
                (Meaning::Guarded, kind, Some(invoke)) => {
                    if let (Some(at), Kind::Ok) = (open.remove(&invoke.index()), kind) {
                        writes.record_acceptance(at, event);
                    }
                }
                (Meaning::Read, Kind::Ok, Some(invoke)) => writes.record_read(invoke.op(), event),
                _ => {}
            }
        }
        writes.all.shrink_to_fit();
        writes
    }

    fn record_invocation(&mut self, op: Op<'h>) {
        let key = op.key_id().unwrap_or(NONE);
        let token = token(op.input()).or_else(|| op.output().and_then(token));
        if token.is_some() {
            let sources = &mut self.resources.entry(key).or_default().sources;
            let values = op.input().get("v").into_iter();
            let by_value = values.flat_map(|v| [token, None].map(|t| (Some(Ident::of(v)), t)));
            for shape in by_value.chain([(None, token)]) {
                match sources.get_mut(&shape) {
                    Some(source @ Source::None) => *source = Source::One(self.all.len()),
                    Some(source) => *source = Source::Several,
                    None => {}
                }
            }
        }
        let counts_from_one = self
            .resources
            .get(&key)
            .is_some_and(|it| it.counts_from_one);
        self.all.push(Write {
            op,
            key,
            token,
            proof: None,
            seq: None,
            seq_min: if counts_from_one { 1 } else { i128::MIN },
            last_read: None,
        });
    }

    /// Records that `event`, a response to the write or to a read of it, proves its acceptance.
    fn record_acceptance(&mut self, at: usize, event: EventRef<'h>) {
        let write = &mut self.all[at];
        write.seq = write.seq.or_else(|| integer_at(event.value(), "seq"));
        if write.proof.is_some() {
            return;
        }
        write.proof = Some(event);
        let Some(accepted) = write.acceptance() else {
            return;
        };
        let resource = self.resources.entry(write.key).or_default();
        let newer = resource
            .accepted
            .acceptances_above_proven_before(accepted.token, write.op.invoke);
        self.stale
            .extend(StaleWrite::from_newer_writes(newer, write, event));
        resource.accepted.record_if_highest(accepted);
        if write.overwrites_value() {
            resource.visible.record_if_highest(accepted);
        }
    }

    fn record_read(&mut self, op: Op<'h>, event: EventRef<'h>) {
        let (key, response) = (op.key_id().unwrap_or(NONE), event.value());
        let resource = self.resources.entry(key).or_default();
        let source = match resource.sources.get(&value_and_token(response)) {
            Some(&Source::One(at)) => Some(at),
            _ => None,
        };
        if let Some(at) = source {
            self.record_acceptance(at, event);
            let last = &mut self.all[at].last_read;
            *last = last
                .filter(|last| last.index() > op.invoke.index())
                .or(Some(op.invoke));
        }
        let write = source.map(|at| &self.all[at]);
        let Some(token) = token(response).or_else(|| write?.token) else {
            return;
        };
        let read = Acceptance {
            token,
            invoke: op.invoke,
            event,
            seq: integer_at(response, "seq"),
        };
        let resource = self.resources.entry(key).or_default();
        resource.accepted.record_if_highest(read);
        resource.visible.record_if_highest(read);
        let newer = resource
            .visible
            .acceptances_above_proven_before(token, op.invoke);
        let Some(newest) = newer.last() else { return };
        let landed_later = |write: &&Write<'h>| match (read.seq, newest.seq) {
            (Some(read), Some(newest)) => read > newest,
            _ => write
                .proof
                .is_some_and(|proof| proof.index() > newest.invoke.index()),
        };
        let by_token = resource.sources.get(&(None, Some(token)));
        let was_written = write.is_some() || by_token.is_some_and(|&source| source != Source::None);
        let lags = read.seq.is_some() && read.seq < newest.seq;
        if let Some(write) = write.filter(landed_later) {
            self.stale
                .extend(StaleWrite::from_newer_writes(newer, write, event));
        } else if !lags && was_written {
            let newer = newest.token;
            self.old_reads.push(SuspectWrite { op, token, newer });
        }
    }
}

/// The value and the token that a read returned. A response with neither field is the bare value.
fn value_and_token(response: ValueRef<'_>) -> (Option<Ident>, Option<i128>) {
    let token = token(response);
    let bare = (token.is_none() && !response.is_null()).then_some(response);
    (response.get("v").or(bare).map(Ident::of), token)
}
