//! `effect-once`: no unit of work has two effects.

use history::{History, Op, ValueRef};
use rustc_hash::FxHashMap;

use crate::effects::{CHANGE, UNITS, changes, label, story_of};
use crate::registry::property::{Property, metrics};
use crate::words;
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Subject, ViolationKind,
};
use analysis::unknown::not_applicable;

const DONE_TWICE: ViolationKind = ViolationKind::new("done-twice", "Done twice");

pub(crate) static EFFECT_ONCE: Property = Property {
    name: "effect-once",
    aliases: &[],
    promise: "No unit of an application's work has two effects in a store.",
    method: "\
Each `change` lists the numbers of its [units](../events.md#effects). Two changes that share one are a violation.

### Example

Then n2 adds the second unit again.",
    declaration: Declaration::reading(Functions::Named(&[CHANGE])),
    params: &[],
    counts: metrics! {
        number "named": "changes that name a unit",
        number "repeated": "changes that repeat one",
    },
    evidence: &[Evidence::of(&["named"], 1)],
    example: Example {
        history: r#"0-1 n1 change invoices {"units":[2]} -> null
            2-3 n2 change invoices {"units":[3]} -> null"#,
        change: ("[3]", "[2]"),
    },
    laws: &[Law::Longer, Law::Timeless, Law::Lasting],
    check,
    violations: None,
};

fn units(change: Op<'_>) -> impl Iterator<Item = u64> {
    let all = change.input().get(UNITS).and_then(ValueRef::as_list);
    all.into_iter().flatten().filter_map(ValueRef::as_u64)
}

/// Each change that repeats a unit, after the first change of that unit.
pub(crate) fn repeats(history: &History) -> Vec<[Op<'_>; 2]> {
    let mut first_changes: FxHashMap<u64, Op<'_>> = FxHashMap::default();
    let mut repeats = Vec::new();
    for change in changes(history) {
        let earlier = units(change).find_map(|unit| first_changes.get(&unit).copied());
        repeats.extend(earlier.map(|first| [first, change]));
        for unit in units(change) {
            first_changes.entry(unit).or_insert(change);
        }
    }
    repeats
}

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let named = changes(history)
        .filter(|&op| units(op).next().is_some())
        .count();
    if named == 0 {
        return not_applicable("no change names a unit");
    }
    let repeats = repeats(history);
    let result = repeats.first().map_or_else(CheckResult::valid, |&pair| {
        let [first, second] = pair.map(|op| words::who(op.invoke));
        let summary = format!(
            "{DONE_TWICE}: {} was accepted twice for one unit, from {first} and from {second}",
            label(pair[1].invoke)
        );
        let subject = Subject::key(history, pair[1].key_id());
        CheckResult::invalid(story_of(history, pair).violation(DONE_TWICE, subject, summary))
    });
    (result.count("named", named as u64)).count("repeated", repeats.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&EFFECT_ONCE, |history| {
            let all = Vec::from_iter(changes(history).map(|op| Vec::from_iter(units(op))));
            let share = |a: &Vec<u64>, b: &Vec<u64>| a.iter().any(|unit| b.contains(unit));
            (0..all.len()).any(|at| all[..at].iter().any(|earlier| share(earlier, &all[at])))
        });
    }
}
