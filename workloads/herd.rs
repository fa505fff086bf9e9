//! `herd`: candidates queue for leadership, and block until their watch fires.

use history::{Access, Lease, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Value, json};

use crate::client_checks::{ClientChecks, call, expect_one_of, leases};
use crate::clients::{self, ROUTE_ANY};
use crate::declaration;
use crate::generator::{Context, Generator, Next, Outcome, Update};
use crate::holder::settings::{self, BACKOFF, DRIFT, HANDOVERS, TTL};
use crate::holder::{self, Holders};
use crate::spec::{WorkloadSpec, int_param_kind};
use crate::workload::Setup;

const KEY_PREFIX: &str = "H";
const WAIT: &str = "wait";

const PARAMS: &[Param] = &[
    Param {
        name: "clients",
        kind: int_param_kind(4, 1..=100),
        about: "client nodes, each with one client process",
    },
    Param {
        name: "processes",
        kind: int_param_kind(25, 1..=64),
        about: "candidates in each client process",
    },
    ROUTE_ANY,
    Param {
        name: "watch",
        kind: ParamKind::Choice(&["predecessor", "leader"]),
        about: "the queue entry that a waiting candidate watches",
    },
    Param {
        name: "writes-per-hold",
        kind: int_param_kind(40, 1..=1_000_000_000),
        about: "mean number of writes, 50 ms apart, before a leader resigns",
    },
    TTL,
    HANDOVERS,
    BACKOFF,
    DRIFT,
];

fn holder_params(params: &Params) -> Params {
    settings::with_holder_defaults(params, &json!({"holder": "fenced", "get-ratio": 0.0}))
}

const DETAILS: &str = r#"The first candidate in the [queue](client-protocol.md#election-queues) `H0` writes like a `fenced`
holder, resigns and rejoins. The others call `wait` until their watch fires.

| function | value of the invocation | result |
|---|---|---|
| `acquire` | `{"ttl_ms","watch"}` | `{"token"}` for the first in the queue; fails with the error `held` for the others |
| `wait` | `{"wait_ms"}` | `{"token"}` of the candidate that left; null if the watch did not fire |

A failover may wake one candidate, unless you raise `max-wake-ups` in `checker-params`.

On etcd, keep `op-timeout` at two thirds of `ttl` or more. A shorter one makes every candidate renew its lease more
often, and 500 ms can overload two cores.
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "herd",
    about: "100 candidates queue for leadership, and each watches the leader or its \
        predecessor in the queue; detects a thundering herd by counting the candidates \
        that a failover wakes.",
    details: DETAILS,
    params: PARAMS,
    validate: |params| holder::validate_params(&holder_params(params)),
    functions: |_| [holder::FUNCTIONS, &[(WAIT, Meaning::Other)]].concat(),
    declaration: |_| {
        declaration::base_lease_declaration()
            .steady(Access::Resource, &["put"])
            .occasional(Access::Read, &[WAIT])
            .tunable(&["processes", "writes-per-hold"])
            .promise(&["watch"])
    },
    client_checks: Some(client_checks),
    checkers: |params| {
        let mut checkers = vec!["wake-ups"];
        checkers.extend(holder::checkers(&holder_params(params)));
        // A queue refuses a free lock to all but its first candidate.
        checkers.retain(|&name| name != "lease-stuck");
        checkers
    },
    header_params: |params| holder::header_params(&holder_params(params)),
    placement: clients::placement,
    vault: Some(|params| holder::protected_resource_config(&holder_params(params))),
    generator: |params, setup| LeaderCandidates::new(params, setup).boxed(),
    final_generator: Some(|params, _| {
        holder::final_reads(&holder_params(params), KEY_PREFIX).boxed()
    }),
    recovery_probe: Some(|params| {
        holder::recovery_probe(&holder_params(params), KEY_PREFIX).boxed()
    }),
};

fn client_checks() -> ClientChecks {
    use leases::{
        LONG_TTL_MS, check_grant, check_grant_has_higher_token, release_request, renew_request,
    };
    let enter = || {
        call(
            "acquire",
            json!({Lease::TTL_MS: LONG_TTL_MS, "watch": "predecessor"}),
        )
    };
    let wait = |ms: u64| call(WAIT, json!({ "wait_ms": ms }));
    leases::lease_client_checks(vec![
        enter().check("acquire", check_grant),
        enter().by(2).fails("enter the queue"),
        enter().by(3).fails("enter behind another candidate"),
        wait(100)
            .by(2)
            .returns("wait while the leader stays", [Value::Null]),
        renew_request().check("renew", check_grant),
        release_request().check("release", check_grant),
        wait(2000)
            .by(2)
            .check("the successor wakes up", |woken, results| {
                expect_one_of(woken, &[json!({"token": results.of("acquire")["token"]})])
            }),
        wait(100)
            .by(3)
            .returns("the other candidate does not", [Value::Null]),
        enter()
            .by(2)
            .check("the successor leads", check_grant_has_higher_token),
    ])
}

/// Leader candidates that wait for a watch to fire instead of retrying `acquire`.
#[derive(Debug, Clone)]
struct LeaderCandidates {
    holders: Holders,
    watch: Value,
    wait_ms: u64,
    /// Whether each thread has a watch that has not fired.
    watching: Vec<bool>,
}

impl LeaderCandidates {
    fn new(params: &Params, setup: &Setup) -> LeaderCandidates {
        LeaderCandidates {
            holders: Holders::new(&holder_params(params), setup, KEY_PREFIX),
            watch: params.text("watch").into(),
            wait_ms: params.duration_ms("ttl") / 3,
            watching: vec![false; setup.threads],
        }
    }
}

impl Generator for LeaderCandidates {
    fn next(&mut self, context: &Context) -> Next {
        let mut next = self.holders.next(context);
        if let Next::Op { op, .. } = &mut next
            && op.f == "acquire"
        {
            if self.watching[op.thread] {
                (op.f, op.value) = (WAIT, json!({ "wait_ms": self.wait_ms }));
            } else {
                op.value["watch"] = self.watch.clone();
            }
        }
        next
    }

    fn accept(&mut self) {
        self.holders.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        let waited = update.f == WAIT && update.outcome == Outcome::Ok;
        // To the holder, a wait is an `acquire` that was not granted.
        let outcome = if waited {
            Outcome::Fail
        } else {
            update.outcome
        };
        self.holders.update(&Update { outcome, ..*update });
        if outcome.is_completion() {
            let queued = update.f == "acquire" && holder::is_lock_busy_response(update);
            self.watching[update.thread] = queued || waited && update.value.is_null();
            if queued || waited {
                self.holders
                    .reschedule_write_or_acquire(update.thread, update.time);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate::{Completion, simulate};
    use crate::workload::Workload;

    #[test]
    fn a_candidate_acquires_again_only_after_a_wake_up_or_an_error() {
        let params = Params::resolve(PARAMS, []).unwrap();
        let setup = Setup::with_servers(0, 1, 1);
        let ok = |value| Completion::after(1_000, Outcome::Ok).value(value);
        let fail = |error| Completion::after(1_000, Outcome::Fail).error(error);
        let mut replies = [
            fail("held"),
            ok(Value::Null),
            fail("no-session"),
            fail("held"),
        ]
        .into_iter();
        let generator = WORKLOAD.generator(&params, &setup);
        let trace = simulate(generator, 1, 1_000_000_000, |_, _| {
            replies.next().unwrap_or_else(|| ok(json!({"token": 1})))
        });
        let calls: Vec<&str> = trace.invocations().map(|event| event.f).take(7).collect();
        assert_eq!(
            calls,
            ["acquire", WAIT, WAIT, "acquire", WAIT, "acquire", "put"]
        );
    }
}
