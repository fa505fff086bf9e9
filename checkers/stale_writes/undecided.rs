//! Writes that may have been accepted after a newer token, as far as the history shows.
//!
//! A history passes only if real time, reads or `seq` rule that out for every write.

use std::cmp::Reverse;

use history::{EventRef, History, Kind, Meaning, NONE, NUMBERED};

use super::sequence::{Sequence, Sequences};
use super::writes::{SuspectWrite, Write};
use crate::words;
use analysis::faults::active_periods;
use analysis::holds::Holds;
use analysis::host_problems::workload_end_time;
use analysis::spans::{Spans, join};

/// The writes that are not proven to precede all writes of their key with a newer token.
pub(super) fn possibly_stale_writes<'h>(
    history: &History,
    writes: &[Write<'h>],
    sequences: &Sequences<'_, 'h>,
) -> Vec<SuspectWrite<'h>> {
    let horizon = ObservationWindow::of(history, writes);
    let possible = writes.iter().filter(|write| write.may_be_accepted());
    let mut sorted: Vec<&Write<'h>> = possible.collect();
    sorted.sort_by_key(|write| (write.key, Reverse(write.token)));
    let keys = sorted.chunk_by(|a, b| a.key == b.key);
    keys.flat_map(|writes| {
        possibly_stale_writes_of_key(writes, sequences.of_key(writes[0].key), &horizon)
    })
    .collect()
}

/// Lower bounds that hold for all writes with a newer token.
#[derive(Clone, Copy)]
struct NewerWriteBounds {
    token: i128,
    seq: i128,
    /// The event index of the earliest invocation.
    invoked: usize,
    /// The event index of the last read of a newer write's value, or else of its invocation. An
    /// older write proven before this event cannot have overwritten the newer one.
    current: usize,
    /// The time of the last read of the newer write's value. `None` if there are several newer
    /// writes, since one could have overwritten a stale write unobserved.
    read_at: Option<u64>,
}

impl NewerWriteBounds {
    fn min(self, other: NewerWriteBounds) -> NewerWriteBounds {
        NewerWriteBounds {
            token: self.token.min(other.token),
            seq: self.seq.min(other.seq),
            invoked: self.invoked.min(other.invoked),
            current: self.current.min(other.current),
            read_at: None,
        }
    }

    /// Whether real time and reads show that `write` did not take effect after any of the newer
    /// writes.
    fn prove_write_not_stale(&self, write: &Write<'_>, horizon: &ObservationWindow) -> bool {
        match write.proof {
            Some(proof) if write.overwrites_value() => proof.index() < self.current,
            Some(proof) => proof.index() < self.invoked,
            None => write.overwrites_value() && self.read_at > Some(horizon.workload_end),
        }
    }
}

/// The possibly stale writes of one key. `writes` must be sorted by descending token.
fn possibly_stale_writes_of_key<'h>(
    writes: &[&Write<'h>],
    sequence: Option<&Sequence<'_, 'h>>,
    horizon: &ObservationWindow,
) -> Vec<SuspectWrite<'h>> {
    let placed = || writes.iter().filter(|write| write.seq.is_some());
    let last_seq = placed().filter_map(|write| write.seq).max();
    let observed_at = placed()
        .map(|write| last_read_or_invocation(write).time())
        .max();
    let positions = |write: &Write<'h>| match (sequence, write.seq) {
        (None, _) => (i128::MIN, i128::MAX),
        (Some(_), Some(seq)) => (seq, seq),
        (Some(_), None) if write.op.is_ok() => (i128::MIN, i128::MAX),
        (Some(sequence), None) => {
            let is_over =
                write.proof.is_none() && observed_at > Some(horizon.observation_deadline(write));
            let limit = last_seq.filter(|_| is_over);
            (
                sequence.earliest_seq(write).max(write.seq_min),
                sequence.latest_seq(write, limit),
            )
        }
    };
    let mut possibly_stale_writes = Vec::new();
    let mut so_far: Option<NewerWriteBounds> = None;
    for same_token in writes.chunk_by(|a, b| a.token == b.token) {
        let newer = so_far;
        for write in same_token {
            let (earliest, latest) = positions(write);
            // A write for which no `seq` is free was not accepted.
            let Some(token) = write.token.filter(|_| earliest <= latest) else {
                continue;
            };
            if let Some(newer) = newer
                && newer.seq < latest
                && !newer.prove_write_not_stale(write, horizon)
            {
                possibly_stale_writes.push(SuspectWrite {
                    op: write.op,
                    token,
                    newer: newer.token,
                });
            }
            let own = NewerWriteBounds {
                token,
                seq: earliest,
                invoked: write.op.invoke.index(),
                current: last_read_or_invocation(write).index(),
                read_at: write.last_read.map(EventRef::time),
            };
            so_far = Some(so_far.map_or(own, |others| others.min(own)));
        }
    }
    possibly_stale_writes
}

/// The last read that returned the write's value, or else the write's invocation.
fn last_read_or_invocation<'h>(write: &Write<'h>) -> EventRef<'h> {
    let invoke = write.op.invoke;
    write
        .last_read
        .filter(|read| read.index() > invoke.index())
        .unwrap_or(invoke)
}

/// Determines how long reads must continue to prove that an indeterminate write was not applied.
struct ObservationWindow {
    faults: Spans,
    /// Reads after this time are final reads.
    workload_end: u64,
}

impl ObservationWindow {
    fn of(history: &History, writes: &[Write<'_>]) -> ObservationWindow {
        let spans = active_periods(history)
            .into_iter()
            .filter(|fault| !fault.is_non_disruptive())
            .map(|fault| (fault.begin_time(), fault.end_time()));
        let last_write = writes.last().map(|write| write.op.start());
        ObservationWindow {
            faults: join(spans.collect()),
            workload_end: workload_end_time(history).max(last_write).unwrap_or(0),
        }
    }

    /// The time by which the client had timed out and all faults delaying the request had ended.
    fn observation_deadline(&self, write: &Write<'_>) -> u64 {
        let given_up = write.op.completion.map_or(u64::MAX, EventRef::time);
        let begun = &self.faults[..self.faults.partition_point(|span| span.0 <= given_up)];
        let healed = begun.last().map_or(0, |span| span.1);
        given_up.max(healed).min(self.workload_end)
    }
}

/// Explains why a possibly stale write makes the verdict `unknown`, and how to resolve it.
pub(super) fn describe_possibly_stale_write(
    history: &History,
    suspect: &SuspectWrite<'_>,
    has_seq: bool,
) -> String {
    let SuspectWrite { op, token, newer } = *suspect;
    let on = words::on_key(history, op.key_id().unwrap_or(NONE));
    let (who, at) = (words::who(op.invoke), words::at(op.start()));
    let doubt = if op.invoke.meaning() == Meaning::Read {
        format!(
            "returned token {token} after token {newer} was accepted, which is a stale write, a \
             stale read or a lost write"
        )
    } else if op.is_ok() {
        format!("was accepted with token {token}, possibly after token {newer}")
    } else {
        format!("got no response and may have been accepted with token {token} after token {newer}")
    };
    let remedy = if has_seq {
        "`seq` does not settle it: set `op-timeout` longer than the faults, and keep the resource \
         readable for the final reads"
    } else {
        "to decide it, have the resource return `seq`, its count of accepted writes, from `put` and \
         `get`"
    };
    format!("the {}{on} by {who} at {at} {doubt}; {remedy}", op.f())
}

/// Explains why the grant numbers of a lock without tokens may hide a stale write, if they may.
///
/// The harness numbers grants as their responses arrive. A client that was paused before it could
/// report a grant thus gets a larger number than its successor.
pub(super) fn describe_misnumbered_grant(history: &History, holds: &Holds<'_>) -> Option<String> {
    let groups = holds.by_key();
    let mut pairs = groups.iter().flat_map(|group| group.windows(2));
    pairs.find_map(|pair| {
        let (other, hold) = (&holds.holds[pair[0]], &holds.holds[pair[1]]);
        hold.granted.value().get(NUMBERED)?;
        let (from, to) = (hold.acquire.start(), other.granted.time());
        let may_have_expired = from.saturating_add(hold.ttl?) < to;
        let is_released = hold
            .given_up
            .is_some_and(|event| event.kind() == Kind::Invoke && event.op().is_ok());
        let is_doubtful = may_have_expired
            && hold.last_act.is_some()
            && hold.renewals.is_empty()
            && !is_released
            && holds
                .client_faults
                .running_time(hold.owner, (from, to), &Spans::new())
                < to - from;
        is_doubtful.then(|| {
            format!(
                "{} was paused while it acquired the lock{}, so its grant may be older than that \
                 of {}; to decide whether its writes were stale, return a `token` from `acquire`",
                words::who(hold.granted),
                words::on_key(history, hold.key),
                words::who(other.granted)
            )
        })
    })
}
