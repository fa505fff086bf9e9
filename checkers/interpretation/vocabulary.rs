//! The client functions that each checker understands.
//!
//! An operation that a checker skips may hide a violation or explain one, so a history with such
//! operations gets no verdict until the user maps them.

use history::{FUNCTIONS, History, Meaning, Outcome};
use rustc_hash::FxHashSet;

use verdict::params::{FAILS, READS};

use crate::interpretation::hints;
use crate::registry::list::CHECKERS;
use crate::{CheckResult, Checker, Functions, Reason, Verdict};
use analysis::fields::param_names;

/// The lock functions that checkers understand without a declaration in the header.
const LOCKS: &[&str] = &[
    "acquire",
    "renew",
    "release",
    "lead",
    "resign",
    "lost",
    "put",
    "delete",
    "act",
    "fence",
    "get",
    "read",
    "final-read",
    "list",
];

/// The function names in a declaration, if it lists any.
fn listed_functions(functions: Functions) -> Option<&'static [&'static str]> {
    match functions {
        Functions::Locks => Some(LOCKS),
        Functions::Named(names) => Some(names),
        _ => None,
    }
}

/// Every function that some checker understands, sorted.
pub fn functions() -> Vec<&'static str> {
    let lists = CHECKERS
        .iter()
        .filter_map(|checker| listed_functions(checker.declaration()?.functions));
    let mut all: Vec<&str> = lists.flatten().copied().collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// The functions that a checker understands; `None` if it skips none.
fn understood_functions(checker: &dyn Checker, history: &History) -> Option<Vec<&'static str>> {
    match checker.functions_of(&history.header) {
        Functions::Any => None,
        declared => Some(listed_functions(declared).map_or_else(functions, <[_]>::to_vec)),
    }
}

/// The functions of the operations that may have taken effect, in order of first use.
pub(crate) fn functions_with_possible_effect(
    history: &History,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<&str> {
    let mut wanted: Vec<bool> = history.functions().map(is_wanted).collect();
    if !wanted.contains(&true) {
        return Vec::new();
    }
    let failures_count = FAILS.word(&history.header) == "uncertain";
    let ops = history
        .ops()
        .filter(|op| failures_count || op.outcome() != Outcome::Fail);
    let first_uses = ops.filter(|op| std::mem::take(&mut wanted[op.invoke.f_id() as usize]));
    first_uses.map(|op| op.f()).collect()
}

/// Whether the header tells this checker what a function does.
fn is_function_declared(checker: &dyn Checker, history: &History, function: &str) -> bool {
    let header = &history.header;
    let is_read = param_names(header, READS.name).contains(&function);
    let has_meaning = header
        .params
        .get(FUNCTIONS)
        .is_some_and(|all| all.get(function).is_some());
    let reads_meanings = matches!(
        checker.functions_of(header),
        Functions::Locks | Functions::ByMeaning
    );
    let is_passive = matches!(header.meaning(function), Meaning::Read | Meaning::Other);
    is_read || has_meaning && (reads_meanings || is_passive)
}

/// Whether operations of `function` cannot explain a violation among the `known` functions: they
/// use other keys, or their checker uses none of the known functions.
fn is_independent_of_known_functions(
    history: &History,
    function: &str,
    its_checker_functions: &[&str],
    known: &[&str],
) -> bool {
    let keys: FxHashSet<_> = history.ops_of(&[function]).map(|op| op.key_id()).collect();
    let shared = history.ops().filter(|op| keys.contains(&op.key_id()));
    !shared
        .map(|op| op.f())
        .any(|f| known.contains(&f) && its_checker_functions.contains(&f))
}

/// Makes the verdict `unknown` if the checker skipped operations that no `requested` one reads.
pub(crate) fn downgrade_if_ops_skipped(
    checker: &dyn Checker,
    requested: &[&dyn Checker],
    history: &History,
    found: CheckResult,
) -> CheckResult {
    // The workload of a run declares its functions and chooses what is checked.
    if history.header.is_of_run() {
        return found;
    }
    let is_undecided = matches!(
        found.verdict,
        Verdict::Unknown(Reason::NotApplicable(_) | Reason::Coverage(_))
    );
    let known = match found.verdict {
        Verdict::Valid | Verdict::Invalid => understood_functions(checker, history),
        _ if is_undecided && history.is_imported() => understood_functions(checker, history),
        _ => None,
    };
    let Some(known) = known else { return found };
    let is_covered = |f: &str| {
        let mut lists = requested
            .iter()
            .filter_map(|other| listed_functions(other.functions_of(&history.header)));
        lists.any(|theirs| {
            theirs.contains(&f)
                && (found.verdict != Verdict::Invalid
                    || is_independent_of_known_functions(history, f, theirs, &known))
        })
    };
    let skipped = functions_with_possible_effect(history, |f| {
        !known.contains(&f) && !is_function_declared(checker, history, f) && !is_covered(f)
    });
    if skipped.is_empty() {
        return found;
    }
    let found = CheckResult {
        counterexample: None,
        ..found
    };
    found.open(format!(
        "cannot interpret `{}`; try --map {}",
        skipped.join("`, `"),
        hints::mapping_rules(history, &skipped)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Budget, script};

    #[test]
    fn no_checker_decides_after_skipping_an_operation() {
        for &checker in CHECKERS
            .iter()
            .filter(|checker| checker.declaration().unwrap().functions != Functions::Any)
        {
            let example = checker.example();
            let (from, to) = example.change;
            let broken = example.history.replacen(from, to, 1);
            for text in [example.history, &broken] {
                let with =
                    |result| script::history("", &format!("{text}\n0-1 Z mystery - 1 -> {result}"));
                let has_definite_result = |history: &History| {
                    let found = crate::run(checker, history, &Budget::unlimited());
                    !matches!(found.verdict, Verdict::Unknown(_))
                };
                let name = checker.name();
                assert!(!has_definite_result(&with("1")), "{name}");
                assert!(!has_definite_result(&with("info timeout")), "{name}");
                assert!(
                    has_definite_result(&with("fail refused")),
                    "{name}: list its functions in its declaration"
                );
                let mut of_run = with("1");
                of_run.header = of_run.header.with_end();
                assert!(has_definite_result(&of_run), "{name}");
            }
        }
    }

    #[test]
    fn a_function_of_another_requested_checker_is_not_skipped() {
        let [linearizable, ids] =
            ["linearizable", "unique-ids"].map(|name| crate::find(name).unwrap());
        for (read, verdict) in [(1, Verdict::Valid), (2, Verdict::Invalid)] {
            let text = format!(
                "0-1 A write x 1 -> 1\n2-3 A generate - null -> 7\n4-5 A read x null -> {read}"
            );
            let history = script::history("register", &text);
            let check = |requested: &[&dyn Checker]| {
                crate::run_beside(linearizable, requested, &history, &Budget::unlimited()).verdict
            };
            assert!(matches!(check(&[linearizable]), Verdict::Unknown(_)));
            assert_eq!(check(&[linearizable, ids]), verdict);
        }
    }
}
