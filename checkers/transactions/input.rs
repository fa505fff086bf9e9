//! Indexes the transactions of a history, with dense ids for transactions, sessions and keys.
//! Micro-operations stay in the history's storage.

use std::ops::Range;

use history::{EventRef, History, Kind, Mop, MopKind, MopValue, Outcome, Word};
use rustc_hash::FxHashMap;
use verdict::Reason;

use crate::id::to_id;
pub(crate) use verdict::ties::{CLOCK_ERROR, TIES, Ties};

/// Marks a missing completion, transaction, session or key.
pub(crate) const NEVER: u32 = u32::MAX;

/// Why an operation is not a valid transaction, with the index of its invocation.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MalformedTxn {
    #[error("the operation of event {0} does not invoke a transaction")]
    Argument(usize),
    #[error("the operation of event {0} has a result that is not a transaction")]
    Result(usize),
    #[error("the operation of event {0} completes with different micro-operations than it invoked")]
    Mismatch(usize),
}

/// The transactions of a history in the order of their invocations.
pub(crate) struct Transactions<'h> {
    pub(crate) history: &'h History,
    /// The index of each invocation event.
    pub(crate) invoke: Vec<u32>,
    /// The index of each completion event; [`NEVER`] for an indeterminate transaction.
    pub(crate) complete: Vec<u32>,
    pub(crate) outcome: Vec<Outcome>,
    /// The session of each transaction, numbered from 0. A session is a logical process; a new one
    /// starts after an indeterminate transaction.
    pub(crate) session: Vec<u32>,
    pub(crate) session_count: u32,
    /// The offset and length of each transaction's micro-operations in the history: those of the
    /// completion if it committed, otherwise those of the invocation.
    mops: Vec<(u32, u32)>,
    pub(crate) keys: Keys,
}

impl<'h> Transactions<'h> {
    /// Indexes the transactions of a history.
    ///
    /// # Errors
    /// If a value is not a transaction, or a completion does not match its invocation.
    pub(crate) fn of(history: &'h History) -> Result<Transactions<'h>, MalformedTxn> {
        let likely = history.len().div_ceil(2);
        let mut all = Transactions {
            history,
            invoke: Vec::with_capacity(likely),
            complete: Vec::with_capacity(likely),
            outcome: Vec::with_capacity(likely),
            session: Vec::with_capacity(likely),
            session_count: 0,
            mops: Vec::with_capacity(likely),
            keys: Keys::default(),
        };
        let mut session_of: Vec<u32> = vec![NEVER; history.process_count()];
        for event in history.events() {
            if event.kind() == Kind::Invoke && event.f() == "txn" {
                all.add_event(event, &mut session_of)?;
            }
        }
        all.assign_key_ids();
        Ok(all)
    }

    /// Like [`Transactions::of`], but also rejects a history without transactions. The error is the
    /// reason for an `unknown` verdict.
    pub(crate) fn of_non_empty(history: &'h History) -> Result<Transactions<'h>, Reason> {
        let txns =
            Transactions::of(history).map_err(|error| Reason::Coverage(error.to_string()))?;
        let empty = || Reason::NotApplicable("there are no transactions".to_owned());
        (txns.len() > 0).then_some(txns).ok_or_else(empty)
    }

    fn add_event(
        &mut self,
        event: EventRef<'h>,
        session_of: &mut [u32],
    ) -> Result<(), MalformedTxn> {
        let op = event.op();
        let (outcome, index) = (op.outcome(), event.index());
        let invoked = op.input().txn_range();
        let invoked = invoked.ok_or(MalformedTxn::Argument(index))?;
        let range_used = match op.output() {
            Some(output) => {
                let range = output.txn_range().ok_or(MalformedTxn::Result(index))?;
                if !matches_invocation(self.history.mops(), &invoked, &range) {
                    return Err(MalformedTxn::Mismatch(index));
                }
                range
            }
            None => invoked,
        };
        let session = &mut session_of[op.process_id() as usize];
        if *session == NEVER {
            *session = self.session_count;
            self.session_count += 1;
        }
        self.session.push(*session);
        if outcome == Outcome::Info {
            *session = NEVER;
        }
        self.invoke.push(to_id(index));
        self.complete.push(match outcome {
            Outcome::Info => NEVER,
            _ => op.completion.map_or(NEVER, |end| to_id(end.index())),
        });
        self.outcome.push(outcome);
        self.mops
            .push((to_id(range_used.start), to_id(range_used.len())));
        Ok(())
    }

    /// The number of transactions.
    pub(crate) fn len(&self) -> usize {
        self.invoke.len()
    }

    pub(crate) fn mops(&self, txn: u32) -> &'h [Mop] {
        let (start, len) = self.mops[txn as usize];
        &self.history.mops()[start as usize..(start + len) as usize]
    }

    /// The number of committed reads that returned a value or a non-empty list.
    pub(crate) fn count_nonempty_reads(&self) -> u64 {
        let committed =
            (0..to_id(self.len())).filter(|&txn| self.outcome[txn as usize] == Outcome::Ok);
        let has_value = |mop: &&Mop| match mop.value() {
            MopValue::List { len, .. } => len > 0,
            MopValue::One(_) => true,
            MopValue::Nil => false,
        };
        let reads = committed
            .flat_map(|txn| self.mops(txn))
            .filter(|mop| mop.kind() == MopKind::Read);
        reads.filter(has_value).count() as u64
    }

    /// The list that a micro-operation read; empty if its value is not a list.
    pub(crate) fn list_read(&self, mop: Mop) -> &'h [Word] {
        match mop.value() {
            MopValue::List { start, len } => self.list_elements(start, len),
            _ => &[],
        }
    }

    pub(crate) fn list_elements(&self, start: u32, len: u32) -> &'h [Word] {
        &self.history.elements()[start as usize..(start + len) as usize]
    }

    /// For each `ok` transaction, the index of the first transaction invoked after its completion.
    /// The entry is the number of transactions if there is none, or if the outcome is not `ok`.
    pub(crate) fn realtime_successors(&self, ties: Ties) -> Vec<u32> {
        let event = |index: u32| self.history.event(index as usize);
        let mut found = Vec::with_capacity(self.len());
        for (txn, &end) in self.complete.iter().enumerate() {
            let after = |&begin: &u32| ties.begin(event(begin)) > ties.end(event(end));
            found.push(if self.outcome[txn] != Outcome::Ok {
                to_id(self.len())
            } else {
                to_id(exponential_search(&self.invoke, txn + 1, after))
            });
        }
        found
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        let each = 4 + 4 + 1 + 4 + 8;
        (self.invoke.capacity() * each + self.keys.heap_bytes()) as u64
    }

    fn assign_key_ids(&mut self) {
        let dense_limit = self.history.mops().len();
        for txn in 0..to_id(self.len()) {
            for mop in self.mops(txn) {
                self.keys.intern(mop.key(), dense_limit);
            }
        }
    }
}

/// The keys of transactions, numbered from 0 in order of first use.
#[derive(Default)]
pub(crate) struct Keys {
    words: Vec<Word>,
    /// The id of each small integer key; [`NEVER`] if it is unused.
    small: Vec<u32>,
    others: FxHashMap<Word, u32>,
}

impl Keys {
    pub(crate) fn len(&self) -> usize {
        self.words.len()
    }

    pub(crate) fn word(&self, key: u32) -> Word {
        self.words[key as usize]
    }

    /// The id of a key, which must occur in the history.
    pub(crate) fn id(&self, word: Word) -> u32 {
        match word.as_small() {
            Some(int) if (int as usize) < self.small.len() && self.small[int as usize] != NEVER => {
                self.small[int as usize]
            }
            _ => self.others[&word],
        }
    }

    /// Assigns an id to a new key. Integer keys below `dense_limit` are stored in an array, others
    /// in a hash map.
    fn intern(&mut self, word: Word, dense_limit: usize) {
        let next = to_id(self.words.len());
        let slot = match word.as_small() {
            Some(int) if (int as usize) < dense_limit => {
                let int = int as usize;
                if self.small.len() <= int {
                    self.small.resize(int + 1, NEVER);
                }
                &mut self.small[int]
            }
            _ => self.others.entry(word).or_insert(NEVER),
        };
        if *slot == NEVER {
            *slot = next;
            self.words.push(word);
        }
    }

    fn heap_bytes(&self) -> usize {
        (self.words.capacity() + self.small.capacity() + 4 * self.others.capacity()) * 4
    }
}

/// Whether a completion has the functions, keys and written values of its invocation, in order.
fn matches_invocation(mops: &[Mop], invoked: &Range<usize>, completed: &Range<usize>) -> bool {
    let (invoked, completed) = (&mops[invoked.clone()], &mops[completed.clone()]);
    let same = |(a, b): (&Mop, &Mop)| {
        let writes = a.kind() != MopKind::Read;
        a.kind() == b.kind() && a.key() == b.key() && (!writes || a.value() == b.value())
    };
    invoked.len() == completed.len() && invoked.iter().zip(completed).all(same)
}

/// The first index from `start` at which the monotonic predicate `found` holds, by exponential
/// search.
fn exponential_search<T>(items: &[T], start: usize, found: impl Fn(&T) -> bool) -> usize {
    let mut step = 1;
    let mut low = start;
    while low + step <= items.len() && !found(&items[low + step - 1]) {
        low += step;
        step *= 2;
    }
    let high = (low + step - 1).min(items.len());
    low + items[low..high].partition_point(|item| !found(item))
}

#[cfg(test)]
mod tests {
    use super::*;
    use testing::script;

    #[test]
    fn transactions_sessions_and_keys_are_numbered() {
        let history = script::history(
            "append",
            r#"
            0-10 A txn - [["append","x",1],["r",7,null]] -> [["append","x",1],["r",7,[3,4]]]
            1-2 B txn - [["r",7,null]] -> info timeout
            3-4 B txn - [["w",7,1]] -> fail refused
            11-12 A txn - [["r","x",null]] -> [["r","x",[]]]"#,
        );
        let all = Transactions::of(&history).unwrap();
        assert_eq!(all.len(), 4);
        assert_eq!(all.session, [0, 1, 2, 0]);
        assert_eq!(all.session_count, 3);
        assert_eq!(all.keys.len(), 2);
        let read = all.mops(0)[1];
        assert_eq!(all.keys.id(read.key()), 1);
        assert_eq!(all.keys.word(1), read.key());
        let MopValue::List { start, len } = read.value() else {
            panic!("a list")
        };
        assert_eq!(all.list_elements(start, len).len(), 2);
        assert_eq!(all.complete[1], NEVER);
        assert_eq!(all.realtime_successors(Ties::Ordered), [3, 4, 4, 4]);
        let close = Ties::Concurrent {
            error_ns: 1_000_000,
        };
        assert_eq!(all.realtime_successors(close), [4, 4, 4, 4]);
    }

    #[test]
    fn completion_must_match_its_invocation() {
        let read_write = r#"[["r",1,null],["w",2,1]]"#;
        for (invoked, completed, expected) in [
            (read_write, r#"[["r",1,null]]"#, "different micro"),
            (r#"[["w",2,1]]"#, r#"[["w",2,3]]"#, "different micro"),
            (r#"[["r",1,null]]"#, "7", "is not a transaction"),
            ("7", r#"[["r",1,null]]"#, "does not invoke"),
        ] {
            let text = format!("0-1 A txn - {invoked} -> {completed}");
            let history = script::history("append", &text);
            let error = Transactions::of(&history)
                .err()
                .expect("an error")
                .to_string();
            assert!(error.contains(expected), "{error}");
            assert!(error.contains("event 0"), "{error}");
        }
    }

    #[test]
    fn exponential_search_finds_the_first_match() {
        let items: Vec<u32> = (0..100).collect();
        for start in 0..100 {
            for limit in 0..110 {
                let found = exponential_search(&items, start, |&item| item >= limit);
                assert_eq!(found, (limit as usize).clamp(start, 100));
            }
        }
    }
}
