//! `message-log`: producers and independent consumers of append-only logs.
//!
//! The generator keeps the consumers' positions, so a restarted client or a lost reply cannot look
//! like a skipped or repeated message.

mod replay;

use std::collections::BTreeMap;

use history::{Access, Keys, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, Request, Results, call, expect_one_of};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::generator::{Context, Generator, Next, Op, Outcome, Update, any, each_ok, op, phases};
use crate::random::{Random, Seed};
use crate::spec::{WorkloadSpec, int_param_kind};
use crate::workload::Setup;
use replay::LogReplay;

const SEND: &str = "send";
const POLL: &str = "poll";
const ASSIGN: &str = "assign";

/// The message that is sent last to each log: the loss of a message can be proved only by a later
/// one.
const END_MARKER: u64 = 0;
const ATTEMPTS: u64 = 20;
const PAUSE_NS: u64 = 500_000_000;

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    Param {
        name: "rate",
        kind: int_param_kind(50, 0..=100_000),
        about: "operations per second across all clients, at random intervals; 0 is unlimited",
    },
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
];

const DETAILS: &str = r#"| f | value of the invocation | value when ok |
|---|---|---|
| `send` | `[["send", log, v]]` | `[["send", log, [offset, v]]]` |
| `poll` | `[["poll", log, offset]]` | `[["poll", {log: [[offset, v], ...]}]]` |
| `assign` | null | null |

After healing, the message 0 is sent to each log, and all logs are read from the start: once through any server, then through every server. See [messaging](messaging.md).
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "message-log",
    about: "Sends unique messages to logs that every client consumes; detects lost, duplicated and \
        reordered messages.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: client_functions,
    declaration: |_| {
        Declaration::default()
            .steady(Access::Write, &[SEND])
            .steady(Access::Read, &[POLL])
            .occasional(Access::Read, &[ASSIGN])
            .keys(Keys::FirstStep)
            .reading_members(LogReplay::on_departing_member)
            .tunable(&["clients", "processes", "route", "rate", "logs"])
            .promise(&["resend"])
    },
    client_checks: Some(client_checks),
    checkers: |_| vec!["message-log", "availability", "split-brain", "coverage"],
    header_params: |params| {
        Map::from_iter([
            ("required".to_owned(), json!([SEND, POLL])),
            ("resend".to_owned(), json!(params.text("resend"))),
        ])
    },
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(final_generator),
    recovery_probe: None,
};

fn client_functions(_: &Params) -> Vec<(&'static str, Meaning)> {
    vec![
        (SEND, Meaning::Add),
        (POLL, Meaning::Read),
        (ASSIGN, Meaning::Other),
    ]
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
    ];
    ClientChecks::new(steps, send_request).preparing_updates()
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named("message-log");
    let traffic = SendsAndPolls {
        random: seed.stream(),
        logs: params.int("logs"),
        positions: vec![ConsumerOffsets::default(); setup.threads],
        log: 0,
        message: 1,
        is_send: true,
    };
    traffic
        .rate(params.int("rate"), seed)
        .map(Route::new(params, setup).invocation_router())
        .boxed()
}

fn final_generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let markers = (0..params.int("logs")).map(|log| send_op(log, END_MARKER));
    let start = [
        each_ok(markers, ATTEMPTS, PAUSE_NS).boxed(),
        LogReplay::on_any_server(params).boxed(),
    ];
    let servers: Vec<usize> = (0..setup.servers.len()).collect();
    let replicas = servers.chunks(setup.threads.max(1)).map(|servers| {
        let threads = servers.iter().enumerate();
        any(threads.map(|(thread, &server)| LogReplay::on_server(server, thread, params).boxed()))
            .boxed()
    });
    phases(start.into_iter().chain(replicas)).boxed()
}

fn log_name(log: u64) -> String {
    format!("log{log}")
}

fn send_op(log: u64, message: u64) -> Op {
    op(SEND).value(json!([[SEND, log_name(log), message]]))
}

/// One consumer's next offset in each log.
#[derive(Debug, Clone, Default)]
struct ConsumerOffsets(BTreeMap<String, u64>);

impl ConsumerOffsets {
    fn poll_op(&self, log: u64) -> Op {
        let name = log_name(log);
        let offset = self.0.get(&name).copied().unwrap_or(0);
        op(POLL).value(json!([[POLL, name, offset]]))
    }

    /// Advances past the messages of a successful poll, and returns them if the position increased.
    fn advance_past_polled_messages<'a>(&mut self, update: &Update<'a>) -> Option<&'a [Value]> {
        let (name, messages) = update.value[0][1].as_object()?.iter().next()?;
        let messages = messages.as_array()?;
        let next = messages.last()?[0].as_u64()?.saturating_add(1);
        (self.0.insert(name.clone(), next) < Some(next)).then_some(messages.as_slice())
    }
}

/// Generates sends and polls in equal proportions.
#[derive(Debug, Clone)]
struct SendsAndPolls {
    random: Random,
    logs: u64,
    /// The consumer positions of each thread.
    positions: Vec<ConsumerOffsets>,
    /// The log of the next operation, which `message` and `is_send` also describe.
    log: u64,
    message: u64,
    is_send: bool,
}

impl Generator for SendsAndPolls {
    fn next(&mut self, context: &Context) -> Next {
        let Some(thread) = context.some_free() else {
            return Next::PENDING;
        };
        let op = match self.is_send {
            true => send_op(self.log, self.message),
            false => self.positions[thread].poll_op(self.log),
        };
        op.on_thread(thread).next(context)
    }

    fn accept(&mut self) {
        self.message += u64::from(self.is_send);
        self.log = self.random.below(self.logs);
        self.is_send = self.random.chance(0.5);
    }

    fn update(&mut self, update: &Update<'_>) {
        if update.outcome == Outcome::Ok && update.f == POLL {
            self.positions[update.thread].advance_past_polled_messages(update);
        }
    }
}
