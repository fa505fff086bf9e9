//! `lost-work`: an application does every unit that its load has asked for.

use history::{History, Outcome};

use crate::effects::{LOAD, with_outcome};
use crate::registry::property::{Property, metrics};
use crate::words::Story;
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject,
    ViolationKind,
};
use analysis::unknown::not_applicable;

const KIND: ViolationKind = ViolationKind::new("lost-work", "Lost work");

pub(crate) static LOST_WORK: Property = Property {
    name: "lost-work",
    aliases: &[],
    promise: "An application does every unit that its load has asked for.",
    method: "\
The history has a `load` operation for each unit. It fails if the unit was not done within two minutes of the
repair, although later ones were. If the application is only behind, the verdict is `unknown`.

### Example

Then the second unit is never done.",
    declaration: Declaration::reading(Functions::Named(&[LOAD])),
    params: &[],
    counts: metrics! {
        number "done": "units that were done",
        number "lost": "units that were lost",
    },
    evidence: &[Evidence::of(&["done"], 1)],
    example: Example {
        history: "0-1 A load - 1 -> 1
            2-3 A load - 2 -> 2",
        change: ("-> 2", "-> fail lost"),
    },
    laws: &[Law::Lasting],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let [ok, failed, open] =
        [Outcome::Ok, Outcome::Fail, Outcome::Info].map(|it| with_outcome(history, LOAD, it));
    let result = if let Some(first) = failed.first() {
        let mut story = Story::default();
        story.add(
            first.invoke,
            "the load asks for a unit that is not done".to_owned(),
        );
        story.add_faults(history, 0..first.invoke.index());
        let summary = format!(
            "{KIND}: {} of {} units were not done within two minutes of the repair",
            failed.len(),
            failed.len() + ok.len()
        );
        CheckResult::invalid(story.violation(KIND, Subject::client(first.invoke), summary))
    } else if !open.is_empty() {
        CheckResult::unknown(Reason::Coverage(format!(
            "{} units of the load were not done, nor any after them: make each of its lines exactly the name that the work has, and load the service less",
            open.len()
        )))
    } else if ok.is_empty() {
        return not_applicable("the load asked for nothing");
    } else {
        CheckResult::valid()
    };
    (result.count("done", ok.len() as u64)).count("lost", failed.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&LOST_WORK, |history| {
            history
                .ops_of(&[LOAD])
                .any(|op| op.outcome() == Outcome::Fail)
        });
    }
}
