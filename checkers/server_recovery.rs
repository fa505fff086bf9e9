//! `server-recovery`: after healing, every server becomes ready and stays up.

use history::History;

use crate::recovery::suspicions::unready_servers;
use crate::registry::property::{Property, metrics};
use crate::{Budget, Declaration, Evidence, Example, Findings, Functions, Scope, Violation};
use analysis::unknown::not_applicable;
use liveness::readiness::rounds;

pub(crate) static SERVER_RECOVERY: Property = Property {
    name: "server-recovery",
    aliases: &[],
    promise: "After the faults are healed, every server becomes ready and stays up, and a leader is \
     elected.",
    method: "\
For example, it is a violation if a killed server cannot start again from its own data directory.

After healing, a run repeatedly checks whether the servers are ready, and records each round in
the history. The checker reports a violation if one of these symptoms lasts for the whole time
limit:

- A server fails every readiness check.
- A service is in a [crash loop](../verdicts.md#recovery): it keeps exiting and being restarted.
- The cluster has no leader.
- An [observed application](../applications.md), which worked before the faults, does no work any
  more.

The time limit for recovery is one minute, or three times as long as the system's first start took
if that is longer. A system that declares a `recovery-time` gets that time instead. Time in which
an overloaded host did not let the nodes run does not count. The limit starts again whenever
`replica-state` shows that an unready server is catching up.

Recovery is not checked where it cannot be expected:

- The test's own faults leave no majority of the servers, for example after kills with
  `restart = false`.
- A service has crashed. [`crash`](crash.md) reports that, and the crash may keep the other
  servers from recovering.
- A fault has damaged a server's data. That server need not recover.

The check takes O(n) time.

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
