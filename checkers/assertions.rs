//! `assertions`: no assertion inside the tested program fails.

use std::collections::BTreeMap;

use analysis::damaged_nodes::DamagedNodes;
use analysis::faults::faults;
use analysis::host;
use history::{EventRef, History};

use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Reason, Subject, Violation,
    ViolationKind,
};

/// The observer event with a program's declaration or evaluation of an assertion.
pub const ASSERTION: &str = "assertion";

const FAILED: ViolationKind = ViolationKind::new("failed", "Failed");

pub(crate) static ASSERTIONS: Property = Property {
    name: "assertions",
    aliases: &[],
    promise: "No assertion inside the tested program fails.",
    method: "\
A run records `assertion` events from an Antithesis SDK if the system sets `assertions = true`. It
is a violation if an `Always` or `AlwaysOrUnreachable` [assertion](../assertions.md) is false, or
an `Unreachable` is reached. Each assertion has its own fingerprint. Assertions assume a working
disk, so a failure on a node with injected disk errors or damaged data is only a [blind
spot](../verdicts.md#blind-spots).

The verdict is `unknown` if assertion output is missing or unreadable, or if the programs declared
an `Always` assertion but evaluated no assertion.

### Example

Then the condition of the `Always` assertion \"terms rise\" is false on n1.",
    declaration: Declaration::reading(Functions::Any),
    params: &[],
    counts: metrics! {
        number "assertions": "distinct assertions",
        number "evaluated": "assertions that were evaluated",
    },
    evidence: &[Evidence::of(&["assertions"], 1)],
    example: Example {
        history: r#"1 observer assertion - {"message":"terms rise","kind":"always","condition":true} @n1"#,
        change: ("true", "false"),
    },
    laws: &[],
    check,
    violations: Some(|history, _| {
        failures(history)
            .0
            .into_values()
            .map(|it| explain(history, it))
            .collect()
    }),
};

fn records(history: &History) -> impl Iterator<Item = EventRef<'_>> {
    history
        .harness_events()
        .filter(|it| it.is_observer() && it.f() == ASSERTION)
}

fn text<'h>(event: EventRef<'h>, field: &str) -> &'h str {
    event
        .value()
        .get(field)
        .and_then(|it| it.as_str())
        .unwrap_or_default()
}

/// `None` for a declaration.
fn condition(event: EventRef<'_>) -> Option<bool> {
    event.value().get("condition")?.as_bool()
}

/// Whether an assertion of this kind is to be satisfied at some time, and so is a milestone.
pub fn is_goal(kind: &str) -> bool {
    matches!(kind, "sometimes" | "reachable")
}

/// Each assertion that some run should satisfy, and whether this one did.
pub fn goals(history: &History) -> BTreeMap<&str, bool> {
    let mut goals = BTreeMap::new();
    for event in records(history).filter(|&it| is_goal(text(it, "kind"))) {
        *goals.entry(text(event, "message")).or_default() |= condition(event) == Some(true);
    }
    goals
}

/// The first failure of each assertion.
type Failures<'h> = BTreeMap<&'h str, EventRef<'h>>;

/// The failures that count, and those that a faulty disk may explain.
fn failures(history: &History) -> (Failures<'_>, Failures<'_>) {
    let (damaged, mut disk_errors) = (DamagedNodes::of(history), faults(history));
    // Only a fault that makes a disk return errors may cause a crash.
    disk_errors.retain(|it| {
        it.event()
            .exits()
            .is_some_and(|mut exits| exits.any(|exit| exit == "crash"))
    });
    let (mut counted, mut excused) = (Failures::new(), Failures::new());
    for event in records(history) {
        if let ("always" | "always-or-unreachable", Some(false)) | ("unreachable", Some(_)) =
            (text(event, "kind"), condition(event))
        {
            let (node, at) = (event.node().unwrap_or_default(), event.time());
            let is_excused = damaged.damaged_since(node).is_some_and(|since| since <= at)
                || disk_errors
                    .iter()
                    .any(|it| it.involves(node) && (it.begin_time()..=it.end_time()).contains(&at));
            let list = if is_excused {
                &mut excused
            } else {
                &mut counted
            };
            list.entry(text(event, "message")).or_insert(event);
        }
    }
    (counted, excused)
}

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let mut evaluated = BTreeMap::new();
    for event in records(history).filter(|it| it.error().is_none()) {
        *evaluated
            .entry((text(event, "message"), text(event, "kind")))
            .or_default() |= condition(event).is_some();
    }
    let (counted, excused) = failures(history);
    let unknown = |why: &str| CheckResult::unknown(Reason::Coverage(why.to_owned()));
    let mut result = match (
        counted.into_values().min_by_key(|it| it.index()),
        records(history).find_map(|it| it.error()),
    ) {
        (Some(first), _) => CheckResult::invalid(explain(history, first)),
        (None, Some(why)) => unknown(why),
        _ if evaluated.is_empty() => unknown(
            "no program emitted an assertion: check that the build does not compile them away, and that `start` keeps the environment",
        ),
        _ if !evaluated.values().any(|&was| was) && evaluated.keys().any(|it| it.1 == "always") => {
            unknown(
                "the programs declared assertions and evaluated none: use a workload that reaches them",
            )
        }
        _ => CheckResult::valid(),
    };
    for message in excused.keys() {
        result = result.blind_spot(format!(
            "the assertion `{message}` failed on a node whose disk had a fault"
        ));
    }
    for ((message, _), _) in evaluated
        .iter()
        .filter(|((_, kind), was): &(_, &bool)| *kind == "always" && !**was)
    {
        result = result.blind_spot(format!("the assertion `{message}` was never evaluated"));
    }
    host::downgrade_if_disk_full(history, result)
        .count("assertions", evaluated.len() as u64)
        .count(
            "evaluated",
            evaluated.values().filter(|&&was| was).count() as u64,
        )
}

/// A fingerprint has no punctuation, and must still tell `a <= b` from `a == b`.
fn with_operators_spelled_out(message: &str) -> String {
    let words = [("<", " lt "), (">", " gt "), ("!", " not "), ("=", " eq ")];
    (words.into_iter()).fold(message.to_owned(), |text, (sign, word)| {
        text.replace(sign, word)
    })
}

fn explain(history: &History, event: EventRef<'_>) -> Violation {
    let (node, message, mut story) = (
        event.node().unwrap_or("a node"),
        text(event, "message"),
        Story::default(),
    );
    let details = event.value().get("details").filter(|it| !it.is_null());
    let details = details.map_or(String::new(), |it| format!(", with {}", words::value(it)));
    story.add(
        event,
        format!(
            "the assertion at {} fails{details}",
            text(event, "location")
        ),
    );
    story.add_faults(history, 0..event.index());
    story.violation(
        FAILED.of(&with_operators_spelled_out(message)),
        Subject::node(node),
        format!("{FAILED} `{message}`, an assertion of the program on {node}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;
    use crate::{Checker, Verdict, script};

    fn judge(text: &str) -> CheckResult {
        ASSERTIONS.check(&script::history("set", text), &Budget::unlimited())
    }

    fn record(ms: u64, kind: &str, condition: &str) -> String {
        format!(
            r#"{ms} observer assertion - {{"message":"Log 2 is whole","kind":"{kind}","condition":{condition}}} @n1"#
        )
    }

    #[test]
    fn every_kind_and_condition_has_the_verdict_of_the_sdks() {
        for (kind, failing) in [
            ("always", "false"),
            ("always-or-unreachable", "false"),
            ("unreachable", "true false"),
            ("sometimes", ""),
            ("reachable", ""),
        ] {
            for condition in ["true", "false", "null"] {
                let found = judge(&record(1, kind, condition))
                    .counterexample
                    .map(|it| it.kind.unwrap().id().to_owned());
                assert_eq!(
                    found.as_deref(),
                    failing
                        .contains(condition)
                        .then_some("failed-log-2-is-whole"),
                    "{kind} {condition}"
                );
            }
        }
        assert!(matches!(
            judge("0-1 A add - 1 -> 1").verdict,
            Verdict::Unknown(Reason::Coverage(_))
        ));
    }

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        let kinds = "always always-or-unreachable unreachable sometimes reachable".split(' ');
        let all = kinds.flat_map(|kind| ["true", "false", "null"].map(|it| record(1, kind, it)));
        oracle::assert_agrees_on(&ASSERTIONS, &[&Vec::from_iter(all).join("\n")], |history| {
            history.events().any(|event| {
                let record = event.value().to_json();
                let kind = record["kind"].as_str().unwrap_or_default();
                kind.starts_with("always") && record["condition"] == false
                    || kind == "unreachable" && !record["condition"].is_null()
            })
        });
    }

    #[test]
    fn declarations_alone_are_no_pass() {
        let declared = |kind| judge(&record(1, kind, "null")).verdict;
        assert!(matches!(declared("always"), Verdict::Unknown(_)));
        assert_eq!(declared("unreachable"), Verdict::Valid);
    }

    #[test]
    fn messages_that_differ_in_an_operator_have_different_fingerprints() {
        let kinds = ["<", "<=", "==", "!=", ">=", ">"].map(|operator| {
            let failed = record(1, "always", "false").replace(" is ", operator);
            judge(&failed)
                .counterexample
                .unwrap()
                .kind
                .unwrap()
                .id()
                .to_owned()
        });
        assert_eq!(std::collections::BTreeSet::from(kinds).len(), 6);
    }

    #[test]
    fn only_disk_errors_on_the_same_node_and_at_that_time_explain_a_failure() {
        for (exit, node, ms, verdict) in [
            ("crash", "n1", 5, Verdict::Valid),
            ("any", "n1", 5, Verdict::Invalid),
            ("crash", "n2", 5, Verdict::Invalid),
            ("crash", "n1", 20, Verdict::Invalid),
        ] {
            let fault = format!(
                r#"1 nemesis f - {{"id":1,"phase":"begin","target":"{node}","programs":"degraded","exits":["{exit}"]}}
                9 nemesis f - {{"id":1,"phase":"end","target":"{node}"}}"#
            );
            assert_eq!(
                judge(&format!("{fault}\n{}", record(ms, "always", "false"))).verdict,
                verdict
            );
        }
    }
}
