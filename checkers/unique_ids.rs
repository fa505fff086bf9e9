//! `unique-ids`: no id is returned twice.

use history::{History, Op, Outcome};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::ident::Ident;
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Subject, ViolationKind,
};
use analysis::unknown::not_applicable;

const DUPLICATE_ID: ViolationKind = ViolationKind::new("duplicate-id", "Duplicate ID");

pub(crate) static UNIQUE_IDS: Property = Property {
    name: "unique-ids",
    aliases: &[],
    promise: "Every `generate` returns a unique id.",
    method: "\
In a run, each key is a separate generator, so two keys may return the same id.

Source: Cilium issue 42920.

### Example

Then A and B both get the id `\"a\"`.",
    declaration: Declaration::reading(Functions::Named(&["generate"])),
    params: &[],
    counts: metrics! {
        number "generated": "ids returned",
        number "duplicates": "ids returned that had been returned before",
        number "without_id": "responses without an id",
        number "unanswered": "requests whose outcome is unknown",
    },
    evidence: &[Evidence::of(&["generated"], 2)],
    example: Example {
        history: r#"0-1 A generate - null -> "a"
            2-3 B generate - null -> "b""#,
        change: (r#""b""#, r#""a""#),
    },
    laws: &[Law::Longer, Law::Timeless, Law::Lasting],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let mut first_by_id: FxHashMap<(Option<u32>, Ident), Op<'_>> = FxHashMap::default();
    let mut duplicate: Option<(Op<'_>, Op<'_>)> = None;
    let (mut tried, mut generated, mut duplicates, mut without, mut unanswered) = (0, 0, 0, 0, 0);
    let has_keys = history.header.is_of_run();
    let mut keys = FxHashSet::default();
    for op in history.ops_of(&["generate"]) {
        tried += 1;
        unanswered += u64::from(op.outcome() == Outcome::Info);
        let Some(id) = op.output() else { continue };
        if id.is_null() {
            without += 1;
            continue;
        }
        generated += 1;
        let key = op.key_id().filter(|_| has_keys);
        keys.extend(key);
        let first = *first_by_id.entry((key, Ident::of(id))).or_insert(op);
        if first.invoke.index() != op.invoke.index() {
            duplicates += 1;
            duplicate.get_or_insert((first, op));
        }
    }
    if tried == 0 {
        return not_applicable("no id was requested");
    }
    let result = match duplicate {
        None if generated > 1 && keys.len() as u64 == generated => {
            CheckResult::valid().open("no key returned two ids: use fewer keys, or none".to_owned())
        }
        None => CheckResult::valid(),
        Some((first, second)) => explain_duplicate_id(history, first, second),
    };
    result
        .count("generated", generated)
        .count("duplicates", duplicates)
        .count("without_id", without)
        .count("unanswered", unanswered)
}

fn explain_duplicate_id(history: &History, first: Op<'_>, second: Op<'_>) -> CheckResult {
    let mut story = Story::default();
    let id = second.output().map_or_else(String::new, words::value);
    let mut end = 0;
    for op in [first, second] {
        let event = op.completion.unwrap_or(op.invoke);
        story.add(event, format!("{} is given id {id}", words::who(event)));
        end = end.max(event.index());
    }
    story.add_faults(history, first.invoke.index()..end);
    let summary = format!(
        "{DUPLICATE_ID}: {id} was given to {} and to {}",
        words::who(first.invoke),
        words::who(second.invoke)
    );
    CheckResult::invalid(story.violation(DUPLICATE_ID, Subject::Value(id), summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::test_support::oracle;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        UNIQUE_IDS.check(&script::history("ids", text), &Budget::unlimited())
    }

    #[test]
    fn a_duplicate_id_is_reported() {
        let text = r#"
            0-1 A generate - null -> "a"
            2-3 B generate - null -> "b"
            4-5 A generate - null -> fail refused"#;
        assert_valid(&check_script(text));
        assert_eq!(
            violation_summary(&check_script(&text.replace("\"b\"", "\"a\""))),
            "Duplicate ID: a was given to A and to B"
        );
    }

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&UNIQUE_IDS, |history| {
            let ids = history.ops_of(&["generate"]).filter_map(Op::output);
            let ids: Vec<_> = ids.map(|id| id.to_json()).collect();
            (0..ids.len()).any(|a| ids[..a].contains(&ids[a]))
        });
    }
}
