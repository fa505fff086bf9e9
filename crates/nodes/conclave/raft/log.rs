//! The in-memory log: all entries since the last compaction, and the last compacted position.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The log index, from 1.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// The command; empty for the entry with which a leader begins its term.
    pub data: Bytes,
}

impl Entry {
    /// The entry's term and index.
    pub fn position(&self) -> Position {
        Position {
            term: self.term,
            index: self.index,
        }
    }
}

/// The term and index of a log entry. Ordered by term first, so a greater position is more up to
/// date.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Position {
    /// The entry's term.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
}

/// The log entries since the last compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    start: Position,
    entries: VecDeque<Entry>,
}

impl Log {
    /// An empty log whose next entry follows this position.
    pub fn after(start: Position) -> Log {
        Log {
            start,
            entries: VecDeque::new(),
        }
    }

    /// The position just before the first retained entry.
    pub fn start(&self) -> Position {
        self.start
    }

    /// The position of the last entry, or the start if the log is empty.
    pub fn last(&self) -> Position {
        self.entries.back().map_or(self.start, Entry::position)
    }

    /// The retained entries.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.entries.iter()
    }

    /// The term of the entry at an index; `None` if it is compacted or beyond the end.
    pub fn term(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.start.index)? {
            0 => Some(self.start.term),
            nth => Some(self.entries.get(nth as usize - 1)?.term),
        }
    }

    /// Whether the log has an entry with this term and index, and therefore matches up to it.
    pub fn contains(&self, position: Position) -> bool {
        self.term(position.index) == Some(position.term)
    }

    /// The retained entries in `from..=to`.
    pub fn range(&self, from: u64, to: u64) -> impl Iterator<Item = &Entry> {
        let offset = |index: u64| index.saturating_sub(self.start.index + 1) as usize;
        let end = offset(to + 1).min(self.entries.len());
        self.entries.range(offset(from).min(end)..end)
    }

    /// The entries from `from` on that fit into `bytes_max`, but at least one.
    pub fn batch(&self, from: u64, bytes_max: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fitting = self.range(from, self.last().index).take_while(|entry| {
            let is_first = bytes == 0;
            // 16 bytes for the index and term.
            bytes += entry.data.len() + 16;
            is_first || bytes <= bytes_max
        });
        fitting.cloned().collect()
    }

    /// The last position at which this log may match a log that contains `limit`. Terms never
    /// decrease along a log, so entries with a higher term cannot match.
    pub fn last_shared(&self, limit: Position) -> Position {
        let mut index = limit.index.min(self.last().index);
        while index > self.start.index && self.term(index).is_some_and(|term| term > limit.term) {
            index -= 1;
        }
        Position {
            term: self.term(index).unwrap_or(0),
            index,
        }
    }

    /// Appends an entry, first truncating the log at the entry's index.
    pub fn put(&mut self, entry: Entry) {
        debug_assert!(entry.index > self.start.index && entry.index <= self.last().index + 1);
        let before = (entry.index - self.start.index - 1) as usize;
        self.entries.truncate(before);
        self.entries.push_back(entry);
    }

    /// Drops the entries up to and including `index`, if that index is in the log.
    pub fn compact(&mut self, index: u64) {
        let Some(term) = self.term(index) else { return };
        self.entries.drain(..(index - self.start.index) as usize);
        self.start = Position { term, index };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log of entries with these terms, the first one at index 1.
    fn log_with_terms(terms: &[u64]) -> Log {
        let mut log = Log::default();
        for (index, &term) in (1..).zip(terms) {
            let data = Bytes::from_static(b"x");
            log.put(Entry { index, term, data });
        }
        log
    }

    #[test]
    fn indexes_outside_the_log_have_no_term() {
        let mut log = log_with_terms(&[1, 1, 2, 4]);
        assert_eq!(log.last(), Position { term: 4, index: 4 });
        log.compact(2);
        assert_eq!(
            (log.term(1), log.term(2), log.term(3), log.term(5)),
            (None, Some(1), Some(2), None)
        );
        assert_eq!(log.range(1, 3).count(), 1);
        assert_eq!(log.range(3, 9).count(), 2);
        assert_eq!(log.range(7, 6).count(), 0);
        assert_eq!(log.batch(3, 0).len(), 1);
        log.put(Entry {
            index: 3,
            term: 5,
            data: Bytes::new(),
        });
        assert_eq!(log.last(), Position { term: 5, index: 3 });
    }

    #[test]
    fn last_shared_skips_entries_with_higher_terms() {
        let log = log_with_terms(&[1, 1, 2, 2, 5, 5]);
        let shared = |term, index| log.last_shared(Position { term, index }).index;
        assert_eq!(shared(5, 9), 6);
        assert_eq!(shared(4, 6), 4);
        assert_eq!(shared(1, 4), 2);
        assert_eq!(shared(0, 4), 0);
    }
}
