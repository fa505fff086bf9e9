//! Every violation of a built-in checker has a kind, which no name in the history changes.

use checkers::{Budget, CHECKERS, Checker, Violation, prose};
use history::{History, HistoryBuilder, Process};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use crate::{made, script};

fn violations(checker: &dyn Checker, history: &History) -> Vec<Violation> {
    let budget = Budget::unlimited();
    let found = checkers::run_beside(checker, &[], history, &budget);
    let mut all = Vec::from_iter(found.counterexample);
    if !all.is_empty() {
        all.extend(checker.violations(history, &budget));
    }
    all
}

fn identities(checker: &dyn Checker, history: &History) -> Vec<(String, Option<String>)> {
    let identity = |one: Violation| (one.kind.expect("a kind").id().to_owned(), one.detail);
    violations(checker, history)
        .into_iter()
        .map(identity)
        .collect()
}

/// The history with its first key and its first client renamed.
fn renamed(history: &History, name: &str) -> History {
    let key = history.events().find_map(|event| event.to_event().key);
    let client = history.ops().next().map(|op| op.invoke.process());
    let mut builder = HistoryBuilder::new(history.header.clone());
    for event in history.events() {
        let mut event = event.to_event();
        if key.is_some() && event.key == key {
            event.key = Some(name.into());
        }
        if Some(&event.process) == client {
            event.process = Process::Name(name.to_owned());
        }
        builder.push(&event).unwrap();
    }
    builder.finish()
}

#[test]
fn the_names_of_keys_and_clients_do_not_change_a_kind() {
    for &checker in CHECKERS {
        let history = script::history("", &checker.example().broken());
        let expected = identities(checker, &history);
        for violation in violations(checker, &history) {
            // Shorter words may be the names of other clients.
            let own_words = violation
                .summary
                .split([' ', ':'])
                .filter(|word| word.len() > 2);
            for name in own_words
                .take(3)
                .chain(["lost", "write", "cas", "a: b", "x `y`"])
            {
                let found = identities(checker, &renamed(&history, name));
                assert_eq!(found, expected, "{} with {name}", checker.name());
            }
        }
    }
}

/// A reader must be able to tell from a summary which fingerprint it has.
#[test]
fn every_violation_has_the_kind_that_its_summary_suggests() {
    for &checker in CHECKERS {
        let (name, example) = (checker.name(), checker.example());
        let compare = |history: &History| {
            for violation in violations(checker, history) {
                let mut text: checkers::Violation = violation.clone();
                text.summary = violation.gist.clone().unwrap_or(text.summary);
                text.summary
                    .truncate(text.summary.find(", which `").unwrap_or(usize::MAX));
                let suggested = prose::kind(&text, history).fingerprint(name);
                let found = violation.kind.map(|kind| kind.fingerprint(name));
                prop_assert_eq!(found, Some(suggested), "{}", text.summary);
            }
            Ok(())
        };
        let mut broken = script::history("", &example.broken());
        if broken.header.nodes.is_empty() {
            broken.header.nodes = ["n1", "n2", "n3"].map(str::to_owned).into();
        }
        compare(&broken).unwrap();
        let steps = made::like(&[example.history, &example.broken()]);
        let random = |steps: Vec<_>| compare(&made::history(broken.header.clone(), &steps));
        TestRunner::new(made::cases()).run(&steps, random).unwrap();
    }
}
