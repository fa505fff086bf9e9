//! `queue`: producers and competing consumers of one queue, which is drained at the end.

use history::{Access, Meaning};
use params::{Param, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::generator::{Generator, each_ok, from_fn, op};
use crate::random::Seed;
use crate::spec::{WorkloadSpec, duration_param_kind};
use crate::workload::Setup;

const ENQUEUE: &str = "enqueue";
const DEQUEUE: &str = "dequeue";
const DRAIN: &str = "drain";

/// The fraction of dequeues. It is below half, so that the queue has a backlog that a fault could
/// lose.
const DEQUEUES: f64 = 0.4;

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    clients::rate_param(50),
    Param {
        name: "redeliver-after",
        kind: duration_param_kind("2s", "1ms"..="10m"),
        about: "how long the broker waits for a consumer's acknowledgement; keep it below `op-timeout`",
    },
];

const DETAILS: &str = r#"| function | value of the invocation | value when ok |
|---|---|---|
| `enqueue` | a unique v | v |
| `dequeue` | null | v |
| `drain`, after healing | null | [v, ...], all remaining messages |

Duplicates are violations only with `delivery = "exactly-once"` in `checker-params`. See
[messaging](messaging.md).
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "queue",
    about: "Enqueues and dequeues unique messages, then drains the queue; detects lost \
        messages and, optionally, duplicate deliveries.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: client_functions,
    declaration: |params| {
        Declaration::default()
            .steady(Access::Write, &[ENQUEUE, DEQUEUE])
            .occasional(Access::Read, &[DRAIN])
            .consuming_at_the_end()
            // `drain` waits for unacknowledged messages.
            .waiting_up_to(2 * params.duration_ns("redeliver-after"))
            .tunable(&["clients", "processes", "route", "rate", "redeliver-after"])
    },
    client_checks: Some(client_checks),
    checkers: |_| {
        vec![
            "total-queue",
            "queue",
            "availability",
            "split-brain",
            "coverage",
        ]
    },
    header_params,
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(|_, _| {
        each_ok([op(DRAIN)], 20, 500_000_000)
            .resuming_on_same_thread()
            .boxed()
    }),
    recovery_probe: None,
};

fn client_functions(_: &Params) -> Vec<(&'static str, Meaning)> {
    vec![
        (ENQUEUE, Meaning::Add),
        (DEQUEUE, Meaning::Other),
        (DRAIN, Meaning::Read),
    ]
}

fn client_checks() -> ClientChecks {
    let steps = vec![
        call(ENQUEUE, 1).by(2).succeeds("enqueue"),
        call(DEQUEUE, Value::Null).returns("dequeue", [json!(1)]),
        call(ENQUEUE, 2).by(2).succeeds("enqueue again"),
        call(ENQUEUE, 3).succeeds("enqueue by another thread"),
        call(DRAIN, Value::Null).returns("drain", [json!([2, 3]), json!([3, 2])]),
    ];
    ClientChecks::new(steps, |number| call(ENQUEUE, number)).preparing_updates()
}

fn header_params(params: &Params) -> Map<String, Value> {
    Map::from_iter([
        ("required".to_owned(), json!([ENQUEUE, DEQUEUE, DRAIN])),
        ("delivery".to_owned(), json!("at-least-once")),
        (
            "redeliver_after_ms".to_owned(),
            json!(params.duration_ms("redeliver-after")),
        ),
    ])
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named("queue");
    let mut random = seed.stream();
    let mut last = 0_u64;
    let ops = from_fn(move |_| {
        if random.chance(DEQUEUES) {
            return Some(op(DEQUEUE));
        }
        last += 1;
        Some(op(ENQUEUE).value(last))
    });
    ops.rate(params.int("rate"), seed)
        .map(Route::new(params, setup).invocation_router())
        .boxed()
}
