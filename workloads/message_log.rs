//! `message-log`: producers and independent consumers of append-only logs.
//!
//! The generator keeps the positions of assigned consumers, so a restarted client or a lost reply cannot look
//! like a skipped or repeated message.

mod group;
mod operations;
mod replay;
mod traffic;

use history::{Access, Keys, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, Request, Results, call, expect_one_of};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::generator::{Generator, any, each_ok, phases};
use crate::random::Seed;
use crate::spec::{WorkloadSpec, int_param_kind};
use crate::workload::Setup;
use group::Drain;
use operations::{
    ASSIGN, ATTEMPTS, END_MARKER, PAUSE_NS, POLL, SEND, SUBSCRIBE, TXN, TXN_RATIO, is_subscribed,
    send_op,
};
use replay::LogReplay;
use traffic::Traffic;

/// Above this share of transactions, single sends and polls are too rare to show progress.
const TXN_RATIO_STEADY_MAX: f64 = 0.8;

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    clients::rate_param(50),
    Param {
        name: "logs",
        kind: int_param_kind(2, 1..=64),
        about: "the number of logs",
    },
    Param {
        name: "resend",
        kind: ParamKind::Choice(&["never", "plain", "idempotent"]),
        about: "whether a producer sends a message again after half of `op-timeout` without a reply; \
                `idempotent` adds an id by which the broker discards the copy",
    },
    Param {
        name: "consumers",
        kind: ParamKind::Choice(&["assigned", "subscribed"]),
        about: "`assigned`: each consumer reads every log; `subscribed`: they share the logs as one \
                group, commit their offsets, and now and then rejoin it",
    },
    Param {
        name: TXN_RATIO,
        kind: ParamKind::Ratio(0.0),
        about: "share of the operations that are transactions of one poll and up to three sends",
    },
];

const DETAILS: &str = r#"| function | value of the invocation | value when ok |
|---|---|---|
| `send` | `[["send", log, v]]` | `[["send", log, [offset, v]]]` |
| `poll` | `[["poll", log, offset]]` | `[["poll", {log: [[offset, v], ...]}]]` |
| `assign` | null | null. It announces that the thread will poll from the start again |
| `subscribe` | `[log, ...]` | null. The thread joins the consumer group, and then polls with `[["poll"]]` |
| `log-txn` | a list of sends and a poll | their results |

After healing, each log gets the end marker 0, and is read in full through any server and then
through each. See [messaging](messaging.md).
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "message-log",
    about: "Sends unique messages to logs that every client consumes; detects lost, duplicated and \
        reordered messages.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: client_functions,
    declaration: |params| {
        let txns: &[&str] = if params.ratio(TXN_RATIO) > 0.0 {
            &[TXN]
        } else {
            &[]
        };
        let joins: &[&str] = if is_subscribed(params) {
            &[SUBSCRIBE]
        } else {
            &[]
        };
        let singles = if params.ratio(TXN_RATIO) > TXN_RATIO_STEADY_MAX {
            Declaration::occasional
        } else {
            Declaration::steady
        };
        let declaration = singles(Declaration::default(), Access::Write, &[SEND]);
        singles(declaration, Access::Read, &[POLL])
            .steady(Access::Write, txns)
            .occasional(Access::Read, joins)
            .occasional(Access::Read, &[ASSIGN])
            .keys(Keys::FirstStep)
            .reading_members(LogReplay::on_departing_member)
            .tunable(&[
                "clients",
                "processes",
                "route",
                "rate",
                "logs",
                "consumers",
                TXN_RATIO,
            ])
            .promise(&["resend"])
    },
    client_checks: Some(client_checks),
    checkers: |_| vec!["message-log", "availability", "split-brain", "coverage"],
    header_params,
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(final_generator),
    recovery_probe: None,
};

fn header_params(params: &Params) -> Map<String, Value> {
    let txn = (params.ratio(TXN_RATIO) > 0.0).then_some(TXN);
    let required = Value::from_iter([SEND, POLL].into_iter().chain(txn));
    let always = [
        ("required", required),
        ("resend", json!(params.text("resend"))),
    ];
    let offsets = is_subscribed(params).then(|| ("offsets", json!("committed")));
    let all = always.into_iter().chain(offsets);
    all.map(|(name, value)| (name.to_owned(), value)).collect()
}

fn client_functions(params: &Params) -> Vec<(&'static str, Meaning)> {
    let mut functions = vec![
        (SEND, Meaning::Add),
        (POLL, Meaning::Read),
        (ASSIGN, Meaning::Other),
    ];
    functions.extend(is_subscribed(params).then_some((SUBSCRIBE, Meaning::Other)));
    if params.ratio(TXN_RATIO) > 0.0 {
        functions.push((TXN, Meaning::Other));
    }
    functions
}

fn client_checks() -> ClientChecks {
    fn send_request(message: u64) -> Request {
        call(SEND, json!([[SEND, "log0", message]]))
    }
    fn sent_messages(results: &Results) -> [Value; 2] {
        [("send", 7), ("send again", 8)].map(|(step, v)| json!([results.of(step)[0][2][0], v]))
    }
    // A poll may return only the first of the remaining messages.
    let polled_from = |first: usize| {
        move |polled: &Value, results: &Results| {
            let sent = sent_messages(results);
            let batches = [&sent[first..], &sent[first..=first]];
            expect_one_of(
                polled,
                &batches.map(|batch| json!([[POLL, {"log0": batch}]])),
            )
        }
    };
    let poll = || call(POLL, json!([[POLL, "log0", 0]]));
    let steps = vec![
        send_request(7).by(2).succeeds("send"),
        send_request(8).by(2).succeeds("send again"),
        call(ASSIGN, Value::Null).succeeds("assign"),
        poll().check("poll from the start", polled_from(0)),
        poll()
            .check("poll from an offset", polled_from(1))
            .with_argument(|results| json!([[POLL, "log0", sent_messages(results)[1][0]]])),
        call(TXN, json!([[SEND, "log1", 9], [POLL, "log0", 0]])).check(
            "a transaction",
            move |result, results| {
                if result[0][2][1] == 9 {
                    polled_from(0)(&json!([result[1]]), results)
                } else {
                    Err(r#"[["send", "log1", [OFFSET, 9]], ["poll", ...]]"#.to_owned())
                }
            },
        ),
        call(SUBSCRIBE, json!(["log0"])).succeeds("subscribe"),
    ];
    ClientChecks::new(steps, send_request).preparing_updates()
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named("message-log");
    Traffic::new(params, setup.threads, seed.stream())
        .rate(params.int("rate"), seed)
        .map(Route::new(params, setup).invocation_router())
        .boxed()
}

fn final_generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let markers = (0..params.int("logs")).map(|log| send_op(log, END_MARKER));
    let mut start = vec![each_ok(markers, ATTEMPTS, PAUSE_NS).boxed()];
    start.extend(
        is_subscribed(params).then(|| Drain::new(params.int("logs"), setup.threads).boxed()),
    );
    start.push(LogReplay::on_any_server(params).boxed());
    let servers: Vec<usize> = (0..setup.servers.len()).collect();
    let replicas = servers.chunks(setup.threads.max(1)).map(|servers| {
        let threads = servers.iter().enumerate();
        any(threads.map(|(thread, &server)| LogReplay::on_server(server, thread, params).boxed()))
            .boxed()
    });
    phases(start.into_iter().chain(replicas)).boxed()
}
