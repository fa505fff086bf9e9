//! `command`: a user's command succeeds every time that it runs.

use history::{History, Op, Outcome};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::registry::property::{Property, metrics};
use crate::run_records::executions::Execution;
use crate::words::{self, Story};
use crate::{
    BlindSpot, BlindSpotKind, Budget, CheckResult, Declaration, Evidence, Example, Functions, Law,
    Reason, Subject, Violation, ViolationKind,
};
use analysis::faults::faults;
use analysis::unknown::not_applicable;

const COMMAND_FAILED: ViolationKind =
    ViolationKind::new("the-command-failed", "The command failed");

/// The function of an execution of the command.
pub const EXECUTE: &str = "execute";

pub(crate) static COMMAND: Property = Property {
    name: "command",
    aliases: &[],
    promise: "The cell's command, which succeeded without faults, succeeds every time.",
    method: "\
The history records each execution as an `execute` operation. Each failed execution of [your
command](../own-tests.md#run-a-command-under-faults) is a violation, or each failed test if the
command writes a JUnit file. An unfinished execution makes the verdict `unknown`. A fault that
spans no whole execution is a [blind spot](../verdicts.md#blind-spots), because some tests never
met it.

### Example

Then the second execution fails in the test `test_read`.",
    declaration: Declaration::reading(Functions::Named(&[EXECUTE])),
    params: &[],
    counts: metrics! {
        number "executions": "executions of the command",
        number "failed": "executions that failed",
    },
    evidence: &[Evidence::of(&["executions"], 1)],
    example: Example {
        history: "0-1 A execute - 1 -> 1
            2-3 A execute - 2 -> 2",
        change: ("-> 2", "-> fail test_read"),
    },
    laws: &[Law::Lasting],
    check,
    violations: Some(|history, _| violations(history).collect()),
};

fn violations(history: &History) -> impl Iterator<Item = Violation> {
    let all = Execution::all(history).into_iter();
    let mut tests = FxHashMap::from_iter(all.map(|it| (Some(it.number), it.failed)));
    let mut seen = FxHashSet::default();
    failures(history).flat_map(move |op| match tests.remove(&op.input().as_u64()) {
        Some(mut tests) if !tests.is_empty() => {
            tests.retain(|[class, name, _]| seen.insert((class.clone(), name.clone())));
            tests.iter().map(|test| explain(op, Some(test))).collect()
        }
        _ => vec![explain(op, None)],
    })
}

fn failures(history: &History) -> impl Iterator<Item = Op<'_>> {
    let all = history.ops_of(&[EXECUTE]);
    all.filter(|op| op.outcome() == Outcome::Fail)
}

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let executions = Vec::from_iter(history.ops_of(&[EXECUTE]));
    if executions.is_empty() {
        return not_applicable("no command was executed");
    }
    let undecided = executions.iter().find(|op| op.outcome() == Outcome::Info);
    let mut result = match (violations(history).next(), undecided) {
        (Some(failed), _) => CheckResult::invalid(failed),
        (None, Some(op)) => CheckResult::unknown(Reason::Coverage(format!(
            "execution {} has no result: {}",
            words::value(op.input()),
            op.error().unwrap_or("it did not finish")
        ))),
        (None, None) => CheckResult::valid(),
    };
    let uncovered = faults(history).into_iter().find(|fault| {
        let is_within = |op: &Op<'_>| {
            fault.begin_time() <= op.start() && op.end().is_some_and(|end| end <= fault.end_time())
        };
        fault.verified && !executions.iter().any(is_within)
    });
    if let Some(fault) = uncovered {
        result = result.blind_spot(BlindSpot::new(
            BlindSpotKind::UntestedFault,
            Subject::System,
            format!(
                "{} at {}, so some of its tests did not meet it",
                fault.begin.f(),
                words::at(fault.begin_time())
            ),
        ));
    }
    result
        .count("executions", executions.len() as u64)
        .count("failed", failures(history).count() as u64)
}

fn explain(failed: Op<'_>, test: Option<&[String; 3]>) -> Violation {
    let (mut story, end) = (Story::default(), failed.completion.unwrap_or(failed.invoke));
    let error = failed.error().unwrap_or("no reason was recorded");
    // The first line identifies the failure, and the others vary between runs.
    let (what, details) = error.split_once('\n').unwrap_or((error, "it fails"));
    story.add(failed.invoke, "the command starts");
    story.add(
        end,
        test.map(|it| it[2].as_str())
            .filter(|it| !details.starts_with(it))
            .unwrap_or(details),
    );
    story.add_faults(end.history(), failed.invoke.index()..end.index());
    let summary = format!("{COMMAND_FAILED}: `{what}`");
    let Some([class, name, _]) = test else {
        return story.violation(COMMAND_FAILED.of(what), Subject::System, summary);
    };
    let which = if name == what {
        String::new()
    } else {
        format!(", among them {name}")
    };
    let of = if class.is_empty() { "" } else { " of " };
    let summary = format!("{summary}{which}{of}{class}");
    story
        .violation(COMMAND_FAILED.of(name), Subject::System, summary)
        .with_detail(words::slug(class))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;
    use crate::{Checker, Verdict, script};

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&COMMAND, |history| {
            let mut events = history.events();
            events.any(|event| event.kind() == history::Kind::Fail)
        });
    }

    #[test]
    fn an_unfinished_execution_is_no_pass_and_a_short_fault_is_a_blind_spot() {
        let check = |text: &str| COMMAND.check(&script::history("", text), &Budget::unlimited());
        let unfinished = check("0-1 A execute - 1 -> 1\n2-3 A execute - 2 -> info timeout");
        assert!(matches!(unfinished.verdict, Verdict::Unknown(_)));
        let blind_spots = |execution: &str| {
            let fault = r#"10 nemesis cut - {"id":1,"phase":"begin","target":"n1"}
                20 nemesis cut - {"id":1,"phase":"end","target":"n1"}"#;
            let found = check(&format!("{fault}\n{execution} A execute - 1 -> 1"));
            found.blind_spot_texts().count()
        };
        assert_eq!([blind_spots("11-19"), blind_spots("9-19")], [0, 1]);
    }
}
