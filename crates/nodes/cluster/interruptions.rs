//! The periods in which the controller could not reach an agent that it still has.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use crate::clock::monotonic_ns;
use crate::lock::lock;

/// A shorter silence is no interruption, in nanoseconds.
const SILENCE_MIN_NS: u64 = 1_000_000_000;

/// The interruptions of a cluster's channels. Only those of Kubernetes outlast one. Clones share
/// the record.
#[derive(Debug, Clone, Default)]
pub struct Interruptions(Arc<Mutex<Record>>);

#[derive(Debug, Default)]
struct Record {
    /// When each channel was last heard; `None` once it has ended.
    heard_ns: Vec<Option<u64>>,
    ended: Vec<Range<u64>>,
}

impl Interruptions {
    /// The whole periods that end after `since_ns` or still last, by `CLOCK_MONOTONIC`. They are
    /// sorted and disjoint.
    #[must_use]
    pub fn since(&self, since_ns: u64) -> Vec<Range<u64>> {
        let (record, now_ns) = (lock(&self.0), monotonic_ns());
        let silent = record.heard_ns.iter().flatten().map(|&from| from..now_ns);
        let lasting = silent.filter(|it| it.end.saturating_sub(it.start) >= SILENCE_MIN_NS);
        let mut all = Vec::from_iter(record.ended.iter().cloned().chain(lasting));
        all.sort_by_key(|it| it.start);
        all.dedup_by(|later, earlier| {
            let overlaps = later.start <= earlier.end;
            if overlaps {
                earlier.end = earlier.end.max(later.end);
            }
            overlaps
        });
        all.retain(|it| it.end > since_ns);
        all
    }

    pub(crate) fn add_channel(&self) -> Contact {
        let mut record = lock(&self.0);
        record.heard_ns.push(Some(monotonic_ns()));
        Contact {
            all: self.clone(),
            index: record.heard_ns.len() - 1,
        }
    }
}

/// The record of one channel, until it is dropped.
pub(crate) struct Contact {
    all: Interruptions,
    index: usize,
}

impl Contact {
    pub(crate) fn record_input(&self) {
        let (mut record, now_ns) = (lock(&self.all.0), monotonic_ns());
        if let Some(from) = record.heard_ns[self.index].replace(now_ns)
            && now_ns - from >= SILENCE_MIN_NS
        {
            record.ended.push(from..now_ns);
        }
    }
}

impl Drop for Contact {
    fn drop(&mut self) {
        lock(&self.all.0).heard_ns[self.index] = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_are_joined_and_include_a_lasting_silence() {
        let all = Interruptions::default();
        let contact = all.add_channel();
        lock(&all.0).ended = vec![5..9, 1..2, 3..6, 20..30];
        assert_eq!(all.since(4), [3..9, 20..30]);
        lock(&all.0).heard_ns[0] = Some(40);
        assert_eq!(all.since(30)[0].start, 40);
        drop(contact);
        assert_eq!(all.since(30), []);
    }
}
