//! `late-overwrites`: no replica replaces a value that another wrote while its own write was under way.

use history::{History, Op, ValueRef};
use rustc_hash::FxHashMap;

use crate::effects::{CHANGE, REPLACES, ROW, changes, label, story_of};
use crate::registry::property::{Property, metrics};
use crate::words;
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Subject, ViolationKind,
};
use analysis::unknown::not_applicable;

const STALE_WRITE: ViolationKind = ViolationKind::new("stale-write", "Stale write");

pub(crate) static LATE_OVERWRITES: Property = Property {
    name: "late-overwrites",
    aliases: &[],
    promise: "A former holder does not replace its successor's value.",
    method: "\
A `change` that [replaces a value](../events.md#effects) begins when its sender last heard from any store.
It is a violation if another process changed the same row after that, and before the store accepted it. That
holds even if a later write repairs the value.

### Example

Then the write of n1 is accepted only after that of n2.",
    declaration: Declaration::reading(Functions::Named(&[CHANGE])),
    params: &[],
    counts: metrics! {
        number "changes": "changes of rows",
        number "stale": "those that replaced a newer value",
    },
    evidence: &[Evidence::of(&["changes"], 1)],
    example: Example {
        history: r#"0-1 n1 change prices {"row":1,"replaces":true} -> null
            2-3 n2 change prices {"row":1} -> null"#,
        change: ("0-1", "0-4"),
    },
    laws: &[Law::Lasting],
    check,
    violations: None,
};

fn row(change: Op<'_>) -> Option<u64> {
    change.input().get(ROW).and_then(ValueRef::as_u64)
}

fn replaces(change: Op<'_>) -> bool {
    change.input().get(REPLACES).and_then(ValueRef::as_bool) == Some(true)
}

/// The changes of each row, in the order in which the store accepted them.
fn by_row(history: &History) -> FxHashMap<u64, Vec<Op<'_>>> {
    let mut rows: FxHashMap<u64, Vec<Op<'_>>> = FxHashMap::default();
    for change in changes(history) {
        if let Some(row) = row(change) {
            rows.entry(row).or_default().push(change);
        }
    }
    rows.values_mut()
        .for_each(|all| all.sort_by_key(|op| op.end()));
    rows
}

/// A stale write, after the change whose value it replaced.
pub(crate) struct Overwrite<'h> {
    pub pair: [Op<'h>; 2],
    /// The next change of its row.
    pub repair: Option<Op<'h>>,
}

/// In the order of their stale writes.
pub(crate) fn overwrites(history: &History) -> Vec<Overwrite<'_>> {
    let mut found = Vec::new();
    for all in by_row(history).values() {
        for (at, &late) in all.iter().enumerate().filter(|(_, op)| replaces(**op)) {
            let unseen = all[..at]
                .iter()
                .rev()
                .take_while(|op| op.end() > Some(late.start()));
            // A replica whose writes overlap has several processes.
            let sender = words::who(late.invoke);
            let mut unseen =
                unseen.filter(|op| op.end() < late.end() && words::who(op.invoke) != sender);
            found.extend(unseen.next().map(|&newer| Overwrite {
                pair: [newer, late],
                repair: all.get(at + 1).copied(),
            }));
        }
    }
    found.sort_by_key(|it| (it.pair[1].end(), it.pair[1].invoke.index()));
    found
}

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let count = changes(history).filter_map(row).count();
    if count == 0 {
        return not_applicable("no row was changed");
    }
    let found = overwrites(history);
    let result = found
        .first()
        .map_or_else(CheckResult::valid, |&Overwrite { pair, .. }| {
            let [newer, late] = pair.map(|op| words::who(op.invoke));
            let summary = format!(
                "{STALE_WRITE}: {} from {late} replaced a newer value from {newer}",
                label(pair[1].invoke)
            );
            let subject = Subject::key(history, pair[1].key_id());
            CheckResult::invalid(story_of(history, pair).violation(STALE_WRITE, subject, summary))
        });
    (result.count("changes", count as u64)).count("stale", found.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&LATE_OVERWRITES, |history| {
            let is_stale = |late: Op<'_>, newer: Op<'_>| {
                row(late).is_some()
                    && row(late) == row(newer)
                    && late.process_id() != newer.process_id()
                    && Some(late.start()) < newer.end()
                    && newer.end() < late.end()
            };
            let mut candidates = changes(history).filter(|&op| replaces(op));
            candidates.any(|late| changes(history).any(|newer| is_stale(late, newer)))
        });
    }
}
