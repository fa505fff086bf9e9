//! `own-check`: the team's own check of an application's stores finds nothing.

use history::{History, Outcome};

use crate::effects::{CHECK, with_outcome};
use crate::registry::property::{Property, metrics};
use crate::words::Story;
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject,
    ViolationKind,
};
use analysis::unknown::not_applicable;

const KIND: ViolationKind = ViolationKind::new("the-check-failed", "The check failed");

pub(crate) static OWN_CHECK: Property = Property {
    name: "own-check",
    aliases: &[],
    promise: "The team's own check of an application's stores finds nothing.",
    method: "\
The history has a `check` operation for each run of that [command](../applications.md#your-own-load-and-check).
If the command could not ask the stores, the verdict is `unknown`.

### Example

Then the second check fails.",
    declaration: Declaration::reading(Functions::Named(&[CHECK])),
    params: &[],
    counts: metrics! {
        number "passed": "checks that found nothing",
        number "failed": "checks that failed",
    },
    evidence: &[Evidence::of(&["passed"], 1)],
    example: Example {
        history: "0-1 A check - 1 -> 1
            2-3 A check - 2 -> 2",
        change: ("-> 2", "-> fail found"),
    },
    laws: &[Law::Lasting],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let [ok, failed, open] =
        [Outcome::Ok, Outcome::Fail, Outcome::Info].map(|it| with_outcome(history, CHECK, it));
    let result = if let Some(first) = failed.first() {
        let mut story = Story::default();
        story.add(first.invoke, "the check fails".to_owned());
        story.add_faults(history, 0..first.invoke.index());
        let summary = format!("{KIND}: it found something after the run");
        CheckResult::invalid(story.violation(KIND, Subject::client(first.invoke), summary))
    } else if !open.is_empty() {
        CheckResult::unknown(Reason::Coverage(
            "the command of --check printed an error, or exited with a status above 1: make it exit with 0 or 1".to_owned(),
        ))
    } else if ok.is_empty() {
        return not_applicable("no check was run");
    } else {
        CheckResult::valid()
    };
    (result.count("passed", ok.len() as u64)).count("failed", failed.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&OWN_CHECK, |history| {
            history
                .ops_of(&[CHECK])
                .any(|op| op.outcome() == Outcome::Fail)
        });
    }
}
