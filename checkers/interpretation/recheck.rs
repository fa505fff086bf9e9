//! Rechecks a violation under alternative interpretations of the history.
//!
//! An imported history does not record a register's initial value or whether a set started empty,
//! so the defaults are assumptions. If another interpretation explains a violation, the verdict is
//! `unknown` and names the parameter that decides it.

use history::{History, HistoryBuilder};
use serde_json::Value;
use verdict::params::{INITIAL, STARTS_EMPTY};
use verdict::{Budget, CheckResult, Checker, Verdict};

use crate::collections::deliveries::DELIVERY;
use crate::counter::LAGGING_READS;
use crate::interpretation::{
    assumed_reads, autodetect, initial_state, initial_values, locks, vocabulary,
};

/// Runs one checker. A violation is rechecked under other interpretations of the history, and a
/// pass requires minimum coverage: see [`verdict::weigh`].
pub fn run(checker: &dyn Checker, history: &History, budget: &Budget) -> CheckResult {
    run_beside(checker, &[], history, budget)
}

/// Like [`run`], but the checker may skip the functions that the other `requested` checkers
/// interpret.
pub fn run_beside(
    checker: &dyn Checker,
    requested: &[&dyn Checker],
    history: &History,
    budget: &Budget,
) -> CheckResult {
    let found = locks::check_all_interpretations(checker, history, budget, &|history| {
        let found = vocabulary::downgrade_if_ops_skipped(
            checker,
            requested,
            history,
            check_with_initial_state(checker, history, budget),
        );
        match found.verdict {
            Verdict::Invalid => recheck_violation(checker, history, budget, found),
            _ => found,
        }
    });
    let found = crate::bounds::downgrade_if_unchecked(checker.name(), history, found);
    verdict::weigh(checker, history, found)
}

/// Runs a checker on a history, with the inferred initial state prepended if `starts_empty` is
/// false.
fn check_with_initial_state(
    checker: &dyn Checker,
    history: &History,
    budget: &Budget,
) -> CheckResult {
    let starts_empty = history.header.params.get(STARTS_EMPTY.name);
    let extended = match starts_empty == Some(&false.into())
        && uses_param(checker, history, STARTS_EMPTY.name)
    {
        true if reads_registers(checker, history) => initial_state::prepend_initial_writes(history),
        true => initial_state::prepend_initial_state(history),
        false => None,
    };
    match extended {
        Some((extended, before)) => {
            let mut found = verdict::find(checker, &extended, budget).without_first(before);
            // In a history without times, a note names the invocation by its index.
            for row in found.counterexample.iter_mut().flat_map(|it| &mut it.rows) {
                if let Some(invoke) = history.event(row.event).partner() {
                    let shifted = format!("at event {}", invoke.index() + before);
                    row.note = row
                        .note
                        .replace(&shifted, &format!("at event {}", invoke.recorded()));
                }
            }
            found
        }
        None => verdict::find(checker, history, budget),
    }
}

fn uses_param(checker: &dyn Checker, history: &History, name: &str) -> bool {
    let params = checker.params_of(&history.header);
    params.iter().any(|param| param.name == name)
}

/// Whether the checker uses `initial`, and the history has no `add` operations.
fn reads_registers(checker: &dyn Checker, history: &History) -> bool {
    uses_param(checker, history, INITIAL.name) && history.ops_of(&["add"]).next().is_none()
}

/// Turns a violation into `unknown` if another interpretation of the history explains it.
fn recheck_violation(
    checker: &dyn Checker,
    history: &History,
    budget: &Budget,
    found: CheckResult,
) -> CheckResult {
    let is_valid = |other: &History| {
        check_with_initial_state(checker, other, budget).verdict == Verdict::Valid
    };
    // Each interpretation needs a copy of the history.
    if budget.hold(4 * history.heap_bytes() as u64).is_err() {
        return found;
    }
    if let Some(numbers) = with_parsed_numbers(history)
        && is_valid(&numbers)
    {
        return found.open(
            "numbers were returned as strings, or strings as numbers, and there is no violation \
             if they are treated as equal; make the client return the type that was written"
                .to_owned(),
        );
    }
    if !history.is_imported() {
        let check = |other: &History| check_with_initial_state(checker, other, budget);
        return assumed_reads::recheck(history, found, check);
    }
    if uses_param(checker, history, INITIAL.name)
        && let Some(why) = non_register_reason(checker, history)
    {
        return found.open(why.to_owned());
    }
    let mut remaining = None;
    for (name, value, default) in alternative_params(history) {
        if !uses_param(checker, history, name) || history.header.params.contains_key(name) {
            continue;
        }
        // An explicit initial value says how the registers started.
        let has_initial = history.header.params.contains_key(INITIAL.name);
        if name == STARTS_EMPTY.name && has_initial && reads_registers(checker, history) {
            continue;
        }
        let mut other = history.clone();
        other.header.params.insert(name.to_owned(), value.clone());
        let rechecked = check_with_initial_state(checker, &other, budget);
        // Several registers may have started with different values, if the checker can infer them.
        let is_one_register = history.key_count() <= 1 && history.ops_of(&["txn"]).next().is_none();
        let is_initial_state = name == STARTS_EMPTY.name
            || name == INITIAL.name
                && (is_one_register || !uses_param(checker, history, STARTS_EMPTY.name));
        let value = value.as_str().map_or(value.to_string(), str::to_owned);
        let name = name.replace('_', "-");
        if rechecked.verdict == Verdict::Valid {
            return found.open(format!(
                "the verdict depends on a parameter that this history does not set: there is no \
                 violation with --param {name}={value}; pass that, or --param {name}={default}"
            ));
        }
        if is_initial_state && remaining.is_none() && gets_further(history, &found, &rechecked) {
            remaining = Some(rechecked.note(format!(
                "the history seems not to start empty, so the counterexample assumes \
                 --param {name}={value}; there is a violation with --param {name}={default} too"
            )));
        }
    }
    remaining.unwrap_or(found)
}

/// Whether a recheck accepts the event that the first check blamed, and fails at a later one or on
/// another key. Only then is its counterexample the better one: an initial state that was inferred
/// from a corrupt read would move the blame to the correct reads before it.
fn gets_further(history: &History, first: &CheckResult, recheck: &CheckResult) -> bool {
    let blamed = |found: &CheckResult| {
        let rows = found.counterexample.as_ref()?.rows.iter();
        rows.map(|row| history.event(row.event))
            .rfind(|event| !event.is_nemesis())
    };
    blamed(first)
        .zip(blamed(recheck))
        .is_some_and(|(old, new)| {
            new.index() > old.index() || new.to_event().key != old.to_event().key
        })
}

/// The alternative interpretations of an imported history: a parameter, its alternative value, and
/// its default.
fn alternative_params(history: &History) -> Vec<(&'static str, Value, &'static str)> {
    // One initial value for all registers assumes less than one for each.
    let initial = initial_values::unwritten_values(history).into_iter().next();
    let mut all = Vec::from_iter(initial.map(|seen| (INITIAL.name, seen.value, INITIAL.default)));
    all.extend([
        (STARTS_EMPTY.name, false.into(), "true"),
        (DELIVERY.name, "at-least-once".into(), "exactly-once"),
    ]);
    // If some reads are marked as final, the others may be allowed to lag.
    if history.ops_of(&["final-read"]).next().is_some() {
        all.push((LAGGING_READS.name, "allowed".into(), "wrong"));
    }
    if history.header.workload == "mutex" {
        all.push(("model", "reentrant-mutex".into(), "mutex"));
    }
    all
}

/// The history with numeric strings converted to numbers; `None` if it has none.
fn with_parsed_numbers(history: &History) -> Option<History> {
    let is_number = |text: &str| text.parse::<i64>().is_ok();
    if !history.strings().iter().any(is_number) {
        return None;
    }
    let mut builder = HistoryBuilder::new(history.header.clone());
    for event in history.events() {
        let mut event = event.to_event();
        event.value = parse_numeric_strings(&event.value);
        builder.push(&event).ok()?;
    }
    Some(builder.finish())
}

fn parse_numeric_strings(value: &Value) -> Value {
    match value {
        Value::String(text) => text.parse::<i64>().map_or(value.clone(), Value::from),
        Value::Array(items) => items.iter().map(parse_numeric_strings).collect(),
        Value::Object(entries) => {
            let entries = entries.iter();
            let entries = entries.map(|(name, value)| (name.clone(), parse_numeric_strings(value)));
            Value::Object(entries.collect())
        }
        _ => value.clone(),
    }
}

/// Why the history is not one of plain registers, although this checker assumes so.
fn non_register_reason(checker: &dyn Checker, history: &History) -> Option<&'static str> {
    if history.header.workload == "versioned-register" && checker.name() != "linearizable" {
        return Some("this checker does not support [version, value] pairs; use `linearizable`");
    }
    autodetect::reads_return_all_written_values(history).then_some(
        "reads return lists of written values, so this is not a register history; use \
         `causal-reverse`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use verdict::Reason;

    fn check_edn(edn: &str, params: &[(&str, Value)]) -> Verdict {
        let read = history::read_bytes(edn.as_bytes()).expect("a history");
        let mut history = read.history;
        let header = &mut history.header;
        for (name, value) in params {
            header.params.insert((*name).to_owned(), value.clone());
        }
        let suited = autodetect::suited(&history);
        let checker = suited
            .first()
            .unwrap_or_else(|| panic!("nothing checks {edn}"));
        run(*checker, &history, &Budget::unlimited()).verdict
    }

    fn assert_unknown_with(verdict: &Verdict, text: &str) {
        match verdict {
            Verdict::Unknown(Reason::Coverage(why)) => assert!(why.contains(text), "{why}"),
            other => panic!("{text}: {other:?}"),
        }
    }

    const FROM_ZERO: &str = "
        {:type :invoke, :f :read, :value nil, :process 3}
        {:type :ok, :f :read, :value 0, :process 3}
        {:type :invoke, :f :write, :value 51, :process 4}
        {:type :ok, :f :write, :value 51, :process 4}
        {:type :invoke, :f :read, :value nil, :process 9}
        {:type :ok, :f :read, :value 51, :process 9}";

    #[test]
    fn an_undeclared_initial_value_makes_the_verdict_unknown() {
        assert_unknown_with(&check_edn(FROM_ZERO, &[]), "--param initial=0");
        assert_eq!(
            check_edn(FROM_ZERO, &[("initial", 0.into())]),
            Verdict::Valid
        );
        assert_eq!(
            check_edn(FROM_ZERO, &[("initial", Value::Null)]),
            Verdict::Invalid
        );
        // No initial value explains a stale read.
        let stale = FROM_ZERO.replace(":value 51, :process 9", ":value 0, :process 9");
        assert_eq!(check_edn(&stale, &[]), Verdict::Invalid);
    }

    /// Each history is valid with some initial state, and invalid if it starts empty.
    #[test]
    fn undeclared_initial_state_makes_the_verdict_unknown() {
        for ops in [
            ":add 1 1, :read nil [0 1]",
            ":enqueue 1 1, :dequeue nil 7, :dequeue nil 1",
            ":enqueue 1 1, :drain nil [7 1]",
            ":txn [[:append 5 1]] [[:append 5 1]], :txn [[:r 5 nil]] [[:r 5 [7 1]]]",
            r#":get ["a" nil] ["a" "old"], :put ["a" "new"] ["a" "new"]"#,
            r#":append ["a" "x"] ["a" "x"], :append ["a" "y"] ["a" "y"], :get ["a" nil] ["a" "oldxy"]"#,
            ":release nil nil, :acquire nil nil",
        ] {
            let history_edn = sequential_edn(ops);
            let undeclared = check_edn(&history_edn, &[]);
            assert!(matches!(undeclared, Verdict::Unknown(_)), "{history_edn}");
            let starts_empty =
                |flag: bool| check_edn(&history_edn, &[("starts_empty", flag.into())]);
            assert_eq!(starts_empty(true), Verdict::Invalid);
            assert_eq!(starts_empty(false), Verdict::Valid);
        }
        // No initial state explains these histories.
        for ops in [
            r#":put ["a" "1"] ["a" "1"], :get ["a" nil] ["a" "old"]"#,
            ":acquire nil nil, :acquire nil nil",
            ":release nil nil, :release nil nil, :acquire nil nil",
        ] {
            assert_eq!(
                check_edn(&sequential_edn(ops), &[]),
                Verdict::Invalid,
                "{ops}"
            );
        }
    }

    #[test]
    fn a_violation_that_another_interpretation_explains_is_unknown() {
        for (ops, hint) in [
            (
                ":enqueue 1 1, :dequeue nil 1, :dequeue nil 1",
                "--param delivery=at-least-once",
            ),
            (":write 1 1, :write 2 2, :read nil \"2\"", "as strings"),
            (":add 1 1, :read nil [\"1\"]", "as strings"),
            (":write \"1\" \"1\", :read nil 1", "as strings"),
        ] {
            assert_unknown_with(&check_edn(&sequential_edn(ops), &[]), hint);
        }
        let twice = "
            {:type :invoke, :f :acquire, :value nil, :process 3}
            {:type :ok, :f :acquire, :value nil, :process 3}";
        let twice = twice.repeat(2);
        assert_unknown_with(&check_edn(&twice, &[]), "--param model=reentrant-mutex");
        assert_eq!(
            check_edn(&twice, &[("model", "mutex".into())]),
            Verdict::Invalid
        );
        // A stale read is a violation whether or not its value is a string.
        let stale = sequential_edn(":write 1 1, :write 2 2, :read nil \"1\"");
        assert_eq!(check_edn(&stale, &[]), Verdict::Invalid);
    }

    /// A counter whose replicas merge later, as in Maelstrom's counter test.
    #[test]
    fn reads_before_the_final_ones_may_lag() {
        let history_edn = sequential_edn(":add 2 2, :read nil 0, :add 1 1, :read nil 3");
        let marked = |history: &str| history.replace(":process 3", ":process 3, :final? true");
        assert_eq!(check_edn(&history_edn, &[]), Verdict::Invalid);
        assert_unknown_with(
            &check_edn(&marked(&history_edn), &[]),
            "--param lagging-reads=allowed",
        );
        let allowed = &[("lagging_reads", "allowed".into())][..];
        assert_eq!(check_edn(&marked(&history_edn), allowed), Verdict::Valid);
        assert_unknown_with(&check_edn(&history_edn, allowed), "there is no final read");
        let lost = marked(&history_edn).replace("  3,", "  2,");
        assert_eq!(check_edn(&lost, &[]), Verdict::Invalid);
        let invented = marked(&history_edn).replace("  0,", "  3,");
        assert_eq!(check_edn(&invented, allowed), Verdict::Invalid);
    }

    /// Builds an EDN history of sequential operations, each given as function, argument and result.
    fn sequential_edn(ops: &str) -> String {
        let op = |(process, op): (usize, &str)| {
            let (f, values) = op.split_once(' ').expect("a function");
            let (argument, output) = split_input_and_output(values);
            format!(
                "{{:type :invoke, :f {f}, :value {argument}, :process {process}}}\n\
                 {{:type :ok, :f {f}, :value {output}, :process {process}}}\n"
            )
        };
        ops.split(", ").enumerate().map(op).collect()
    }

    /// Splits two values at the space outside of brackets.
    fn split_input_and_output(values: &str) -> (&str, &str) {
        let mut depth = 0;
        let between = values.find(|character: char| {
            depth += match character {
                '[' => 1,
                ']' => -1,
                _ => 0,
            };
            depth == 0 && character == ' '
        });
        values.split_at(between.expect("two values"))
    }

    /// Jepsen's etcd register test, with one key: a read returns a version and a value.
    #[test]
    fn values_may_have_versions() {
        let versioned = "
            {:type :invoke, :f :write, :value [7 [nil 3]], :process 0}
            {:type :ok, :f :write, :value [7 [1 3]], :process 0}
            {:type :invoke, :f :read, :value [7 [nil nil]], :process 1}
            {:type :ok, :f :read, :value [7 [1 3]], :process 1}";
        assert_eq!(check_edn(versioned, &[]), Verdict::Valid);
        let wrong = versioned.replace("[7 [1 3]], :process 1", "[7 [1 4]], :process 1");
        assert_eq!(check_edn(&wrong, &[]), Verdict::Invalid);
    }

    #[test]
    fn each_key_may_have_its_own_initial_value() {
        let leftover = r#"
            {:process 0 :type :invoke :f :read :value ["a" nil]} {:process 0 :type :ok :f :read :value ["a" 70]}
            {:process 0 :type :invoke :f :read :value ["b" nil]} {:process 0 :type :ok :f :read :value ["b" 80]}
            {:process 0 :type :invoke :f :cas :value ["b" 80 2]} {:process 0 :type :ok :f :cas :value ["b" 80 2]}
            {:process 0 :type :invoke :f :read :value ["b" nil]} {:process 0 :type :ok :f :read :value ["b" 2]}"#;
        let not_empty = [("starts_empty", false.into())];
        assert_unknown_with(&check_edn(leftover, &[]), "--param starts-empty=false");
        assert_eq!(check_edn(leftover, &not_empty), Verdict::Valid);
        assert_eq!(
            check_edn(leftover, &[("initial", Value::Null)]),
            Verdict::Invalid
        );
        for wrong in [r#"["b" 80]}"#, r#"["b" 90]}"#] {
            let stale = leftover.replace(r#"["b" 2]}"#, wrong);
            assert_eq!(check_edn(&stale, &[]), Verdict::Invalid);
            assert_eq!(check_edn(&stale, &not_empty), Verdict::Invalid);
        }
    }

    #[test]
    fn a_read_of_the_initial_state_is_not_blamed_for_a_later_violation() {
        for (ops, blamed) in [
            (":read nil 0, :write 1 1, :write 2 2, :read nil 1", 3),
            (":cas [0 1] [0 1], :write 2 2, :read nil 1", 2),
            (
                r#":read ["a" nil] ["a" 7], :read ["b" nil] ["b" 8], :write ["b" 1] ["b" 1], :read ["b" nil] ["b" 8]"#,
                3,
            ),
            (":read nil nil, :write 1 1, :read nil 9", 2),
            (
                ":txn [[:r 1 nil]] [[:r 1 0]], :txn [[:w 1 1]] [[:w 1 1]], :txn [[:w 1 2] [:r 1 nil]] [[:w 1 2] [:r 1 1]]",
                2,
            ),
        ] {
            let history = history::read_bytes(sequential_edn(ops).as_bytes())
                .unwrap()
                .history;
            let found = run(
                autodetect::suited(&history)[0],
                &history,
                &Budget::unlimited(),
            );
            let rows = found.counterexample.unwrap().rows;
            assert_eq!(rows.last().unwrap().event / 2, blamed, "{ops}");
        }
    }
}
