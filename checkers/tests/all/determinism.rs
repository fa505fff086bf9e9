//! Results are byte-identical when a check is repeated, runs on another thread, or runs
//! concurrently with all other checkers. Results record the settings that they depend on, and a
//! checker that panics does not affect the others.

use checkers::{
    Budget, CHECKERS, CheckResult, Checker, Evidence, Example, Law, Metric, Reason, Setting,
    Verdict, find,
};
use history::{Event, Header, History, Kind, Process};
use proptest::prelude::*;
use serde_json::json;

use crate::made::{build, cases, events, header, lock_steps, register_steps};
use crate::{run_checker, script};

fn result_json(checker: &dyn Checker, history: &History) -> String {
    let found = checkers::run(checker, history, &Budget::unlimited());
    serde_json::to_string(&found).expect("a result is JSON")
}

/// Runs all checkers concurrently, and returns their results as JSON.
fn results_in_parallel(history: &History) -> Vec<String> {
    std::thread::scope(|scope| {
        let running: Vec<_> = CHECKERS
            .iter()
            .map(|checker| scope.spawn(|| result_json(*checker, history)))
            .collect();
        let join =
            |thread: std::thread::ScopedJoinHandle<'_, String>| thread.join().expect("no panic");
        running.into_iter().map(join).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases().cases / 20, ..cases() })]

    #[test]
    fn a_verdict_is_the_same_on_every_thread(
        steps in prop_oneof![lock_steps().boxed(), register_steps(16).boxed()],
    ) {
        let events = events(&steps);
        // Build the history twice, because each history's hash tables have their own seed.
        let one = build(header("lock", json!({"drift_ms": 0})), events.clone());
        let other = build(header("lock", json!({"drift_ms": 0})), events);
        let alone: Vec<String> = CHECKERS.iter().map(|checker| result_json(*checker, &one)).collect();
        prop_assert_eq!(&alone, &results_in_parallel(&one));
        prop_assert_eq!(&alone, &results_in_parallel(&other));
    }
}

/// Large histories are parsed in parallel groups of keys, which must not affect the result.
#[test]
fn a_large_history_has_the_same_result_on_any_number_of_threads() {
    // Each write is followed by a read of its value, except for one bad read near the end on each
    // key in `wrong`.
    let made = |model: &str, [write, read]: [&str; 2], wrong: &[u64]| {
        let mut events = Vec::new();
        for round in 0..15_000 {
            let key = round % 13;
            let written = json!(round % 7);
            let is_wrong = round > 14_000 && round < 14_013 && wrong.contains(&key);
            let seen = if is_wrong {
                json!("?")
            } else {
                written.clone()
            };
            for (f, input, output) in [
                (write, written.clone(), written),
                (read, serde_json::Value::Null, seen),
            ] {
                for (kind, value) in [(Kind::Invoke, input), (Kind::Ok, output)] {
                    let time = events.len() as u64;
                    let event = Event::new(time, Process::Number(1), kind, f, value);
                    events.push(event.with_key(key));
                }
            }
        }
        build(header("", json!({"model": model})), events)
    };
    for (model, functions) in [("register", ["write", "read"]), ("kv", ["put", "get"])] {
        for wrong in [&[][..], &[3], &[12, 5, 8]] {
            let history = made(model, functions, wrong);
            let linearizable = find("linearizable").expect("the checker");
            let result_on = |threads| {
                let budget = Budget::unlimited().on_threads(threads);
                let found = checkers::run(linearizable, &history, &budget);
                let expected = if wrong.is_empty() {
                    Verdict::Valid
                } else {
                    Verdict::Invalid
                };
                assert_eq!(found.verdict, expected, "{model} {functions:?} {found:?}");
                serde_json::to_string(&found).expect("a result is JSON")
            };
            let one = result_on(1);
            for threads in [2, 3, 8] {
                assert_eq!(result_on(threads), one);
            }
        }
    }
}

#[test]
fn no_checker_uses_a_randomly_seeded_hash_map() {
    let mut dirs = vec![std::path::PathBuf::from(env!("CARGO_MANIFEST_DIR"))];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() && !path.ends_with("tests") {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).expect("a file");
                for seeded in [
                    "collections::HashMap",
                    "collections::HashSet",
                    "RandomState",
                ] {
                    assert!(!text.contains(seeded), "{} in {}", seeded, path.display());
                }
            }
        }
    }
}

struct PanickingChecker;

impl Checker for PanickingChecker {
    fn name(&self) -> &'static str {
        "panics"
    }

    fn promise(&self) -> &'static str {
        "None."
    }

    fn method(&self) -> &'static str {
        "It panics."
    }

    fn counts(&self) -> &'static [Metric] {
        &[]
    }

    fn evidence(&self) -> &'static [Evidence] {
        &[]
    }

    fn example(&self) -> Example {
        Example {
            history: "",
            change: ("", ""),
        }
    }

    fn laws(&self) -> &'static [Law] {
        &[]
    }

    fn check(&self, history: &History, _budget: &Budget) -> CheckResult {
        panic!("{} events are too many", history.len())
    }
}

#[test]
fn a_panic_in_a_checker_gives_unknown() {
    let history = script::history("register", "0-1 A read x null -> 1");
    let found = checkers::run(&PanickingChecker, &history, &Budget::unlimited());
    let bug = Reason::Bug("2 events are too many".to_owned());
    assert_eq!(found.verdict, Verdict::Unknown(bug));
}

#[test]
fn results_record_their_effective_parameters() {
    let text = "0-1 A read x null -> 1";
    let settings = |checker: &dyn Checker, text: &str| {
        let history = script::history("register", text);
        checkers::run(checker, &history, &Budget::unlimited()).checked_with
    };
    for checker in CHECKERS {
        let repeated = settings(*checker, text);
        let params = checker.params_of(&Header::new("register", &[]));
        assert_eq!(repeated.len(), params.len());
        for (param, setting) in params.iter().zip(&repeated) {
            let (name, value) = (param.name.to_owned(), param.default.to_owned());
            let given = false;
            assert_eq!(setting, &Setting { name, value, given });
        }
    }
    let linearizable = find("linearizable").expect("the checker");
    let given = settings(
        linearizable,
        &format!("param nil_reads \"unknown\"\n{text}"),
    );
    let given: Vec<&Setting> = given.iter().filter(|setting| setting.given).collect();
    assert_eq!(given.len(), 1);
    assert_eq!(
        (&*given[0].name, &*given[0].value),
        ("nil_reads", "unknown")
    );
}

#[test]
fn an_invalid_parameter_never_falls_back_to_its_default() {
    for checker in CHECKERS {
        for param in checker.params() {
            let mut history = script::history("register", "0-1 A read x null -> 1");
            let invalid = json!({"odd": [1.5, null]});
            history.header.params.insert(param.name.to_owned(), invalid);
            let found = checkers::run(*checker, &history, &Budget::unlimited());
            let refused = matches!(&found.verdict, Verdict::Unknown(Reason::Parameter(why)) if why.contains(param.name));
            assert!(
                refused || param.takes == checkers::params::Takes::Any,
                "{}: {found:?}",
                param.name
            );
        }
    }
    let text = "param nil_reads \"foo\"\n0-1 A read x null -> 1";
    let found = run_checker("linearizable", &script::history("register", text));
    assert_eq!(
        found.verdict.describe(),
        "unknown(parameter `nil_reads`: expected one of value, unknown, found foo)"
    );
}

#[test]
fn a_failed_write_may_take_effect_if_failures_are_uncertain() {
    let text = "0-1 A write x 1 -> fail refused\n2-3 A read x null -> 1";
    let verdict =
        |text: &str| run_checker("linearizable", &script::history("register", text)).verdict;
    assert_eq!(verdict(text), Verdict::Invalid);
    assert_eq!(
        verdict(&format!("param fails \"uncertain\"\n{text}")),
        Verdict::Valid
    );
    // A failed read is uninformative either way, so no informative operation remains.
    let read = format!(
        "param fails \"uncertain\"\n{}",
        text.replace("read x null -> 1", "read x null -> fail x")
    );
    assert!(matches!(
        verdict(&read),
        Verdict::Unknown(Reason::Coverage(_))
    ));
}
