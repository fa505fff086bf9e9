//! Checks reads at old revisions: each must return the value that its key had at that revision.

use std::collections::{BTreeMap, BTreeSet};

use history::{History, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;

use super::writes::{WRITE_READ_AT, WRITES, written_value};
use crate::ident::{Ident, integer_at};
use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};

const WRONG_OLD_VALUE: ViolationKind = ViolationKind::new(
    "wrong-value-at-an-old-revision",
    "Wrong value at an old revision",
);

/// The successful reads at a revision, alone or in a transaction.
pub(super) fn old_reads(history: &History) -> impl Iterator<Item = Op<'_>> {
    let reads = history.ops_of(&["read-at", WRITE_READ_AT]);
    reads.filter(|read| read.is_ok())
}

/// The writes that may have changed one key.
#[derive(Default)]
struct KeyWrites<'h> {
    acknowledged: BTreeMap<i128, Op<'h>>,
    /// For each value, or `None` for a delete, the first write whose outcome is unknown.
    indeterminate: FxHashMap<Option<Ident>, Op<'h>>,
}

/// The first read that returned a value which its key cannot have had at the requested revision.
pub(super) fn find_wrong_old_read(history: &History) -> Option<Violation> {
    old_reads(history).next()?;
    let mut by_key: FxHashMap<Option<u32>, KeyWrites<'_>> = FxHashMap::default();
    let mut taken = BTreeSet::new();
    for write in history.ops_of(WRITES) {
        let of_key = by_key.entry(write.key_id()).or_default();
        if write.outcome() == Outcome::Info {
            let value = written_value(write).map(Ident::of);
            of_key.indeterminate.entry(value).or_insert(write);
        } else if let Some(revision) = write.output().and_then(|ok| integer_at(ok, "revision")) {
            of_key.acknowledged.insert(revision, write);
            taken.insert(revision);
        }
    }
    let taken: Vec<i128> = taken.into_iter().collect();
    let taken_up_to = |revision| taken.partition_point(|&other| other <= revision) as i128;
    old_reads(history).find_map(|read| {
        let revision = integer_at(read.input(), "revision")?;
        let result = read.output()?.get("value").filter(|value| !value.is_null());
        let value = result.map(Ident::of);
        let writes = by_key.entry(read.key_id()).or_default();
        let latest = writes.acknowledged.range(..=revision).next_back();
        let latest = latest.map(|(&revision, &write)| (revision, write));
        let expected = latest.and_then(|(_, write)| written_value(write));
        // A write without a response needs a revision that no acknowledged write has.
        let has_room = latest
            .is_none_or(|(since, _)| taken_up_to(revision) - taken_up_to(since) < revision - since);
        let unknown = writes.indeterminate.get(&value);
        let is_explained = value == expected.map(Ident::of)
            || has_room && unknown.is_some_and(|write| Some(write.start()) <= read.end());
        (!is_explained).then(|| explain(history, read, revision, result, latest))
    })
}

fn explain(
    history: &History,
    read: Op<'_>,
    revision: i128,
    result: Option<ValueRef<'_>>,
    latest: Option<(i128, Op<'_>)>,
) -> Violation {
    let describe = |value: Option<ValueRef<'_>>| value.map_or("nothing".to_owned(), words::value);
    let (key, who) = (describe(read.invoke.key()), words::who(read.invoke));
    let result = describe(result);
    let mut story = Story::default();
    story.add(
        read.completion.unwrap_or(read.invoke),
        format!("{who} reads {result} at revision {revision}"),
    );
    let expected = match latest {
        Some((since, write)) => {
            let change = match written_value(write) {
                Some(value) => format!("set it to {}", words::value(value)),
                None => "deleted it".to_owned(),
            };
            story.add(
                write.completion.unwrap_or(write.invoke),
                format!("the last write of {key} up to that revision gets revision {since}"),
            );
            format!("revision {since} had {change}")
        }
        None => "it had not been written".to_owned(),
    };
    story.add_faults_within(history);
    let summary = format!(
        "{WRONG_OLD_VALUE}: {who} read {result} for key {key} at revision {revision}, \
         but {expected}"
    );
    story.violation(
        WRONG_OLD_VALUE,
        Subject::key(history, read.key_id()),
        summary,
    )
}
