//! `server-recovery`: after healing, every server becomes ready and stays up.

use history::History;

use crate::recovery::suspicions::unready_servers;
use crate::registry::property::Property;
use crate::{
    Budget, Declaration, Evidence, Example, Findings, Functions, Metric, Scope, Violation,
};
use analysis::unknown::not_applicable;
use liveness::readiness::rounds;

pub(crate) static SERVER_RECOVERY: Property = Property {
    name: "server-recovery",
    aliases: &[],
    promise: "After the faults are healed, every server becomes ready and stays up, and a leader is \
     elected.",
    method: "Reads the readiness checks that a run repeats after healing. A server that fails every \
     check for a minute (or three times its first start), or for the system's `recovery-time`, is a violation. So are a crash \
     loop, a missing leader, and an observed application that worked until the faults and never \
     again. Only time in which the host let the nodes run counts. The property is not checked if \
     the plan leaves no majority, after a crash, or for a server whose data was damaged. O(n).",
    declaration: Declaration::reading(Functions::Any)
        .in_scope(Scope::Always)
        .optional(),
    params: &[],
    counts: &[Metric::number("checks", "rounds of readiness checks")],
    evidence: &[Evidence::of(&["checks"], 1)],
    example: Example {
        history: r#"nodes n1
            0 observer recovery-bounds - {"settle_ns":0,"stuck_ns":0,"start_ns":5000000}
            1 observer readiness - [{"symptom":"not-ready","node":"n1","why":"refused"}]
            9 observer readiness - []"#,
        change: (
            "[]",
            r#"[{"symptom":"not-ready","node":"n1","why":"refused"}]"#,
        ),
    },
    laws: &[],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> Findings {
    let rounds = rounds(history);
    let violation = violations(history, budget).into_iter().next();
    let checked = match (violation, rounds.last().map(|last| last.1.first())) {
        (Some(violation), _) => Findings::invalid(violation),
        (None, None) => not_applicable("the run did not wait for a recovery"),
        (None, Some(None)) => Findings::valid(),
        // Recovery is also an obligation, so the policy decides whether the run can pass.
        (None, Some(Some(reason))) => not_applicable(&reason.why),
    };
    checked.count("checks", rounds.len() as u64)
}

fn violations(history: &History, _budget: &Budget) -> Vec<Violation> {
    let suspicions = unready_servers(history).into_iter();
    suspicions.filter_map(|one| one.confirmed()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&SERVER_RECOVERY, |history| {
            let named = |f| history.events().filter(move |event| event.f() == f);
            let checks = Vec::from_iter(named("readiness"));
            let stays_down = |from: usize| {
                let rest = &checks[from..];
                rest.iter()
                    .all(|check| check.value().to_json()[0].is_object())
                    && rest
                        .iter()
                        .any(|check| check.time() >= rest[0].time() + 5_000_000)
            };
            named("recovery-bounds").next().is_some() && (0..checks.len()).any(stays_down)
        });
    }
}
