//! `server-recovery`: after healing, every server becomes ready and stays up.

use history::History;

use crate::recovery::suspicions::unready_servers;
use crate::registry::property::{Property, metrics};
use crate::{Budget, CheckResult, Declaration, Evidence, Example, Functions, Scope, Violation};
use analysis::unknown::not_applicable;
use liveness::readiness::rounds;

pub(crate) static SERVER_RECOVERY: Property = Property {
    name: "server-recovery",
    aliases: &[],
    promise: "After the faults are healed, every server becomes ready and stays up, and a leader is \
     elected.",
    method: "\
It is a violation if, for the whole [bound on recovery](../verdicts.md#recovery), a server is
unready, a service is in a crash loop, there is no leader, or an [observed
application](../applications.md) no longer works. A system's `recovery-time` replaces the default
bound. Host stalls do not count, and the time starts again whenever `replica-state` shows an
unready server catching up.

Recovery is not checked if the faults leave no majority, or if a service [crashed](crash.md). A
server with damaged data need not recover.

### Example

Then n1 fails every readiness check for 8 ms, and the time limit (`start_ns`) is 5 ms.",
    declaration: Declaration::reading(Functions::Any)
        .in_scope(Scope::Always)
        .optional(),
    params: &[],
    counts: metrics! {
        number "checks": "rounds of readiness checks",
    },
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

fn check(history: &History, budget: &Budget) -> CheckResult {
    let rounds = rounds(history);
    let violation = violations(history, budget).into_iter().next();
    let checked = match (violation, rounds.last().map(|last| last.1.first())) {
        (Some(violation), _) => CheckResult::invalid(violation),
        (None, None) => not_applicable("the run did not wait for a recovery"),
        (None, Some(None)) => CheckResult::valid(),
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
