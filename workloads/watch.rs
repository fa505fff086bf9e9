//! `watch`: writes and deletes keys while watchers follow the changes.

mod departure;
mod end_marker;
mod protocol;
mod revisions;
mod watchers;

use history::{Access, Keys, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, Repeat, Results, call, expect_one_of, require};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::error::Error;
use crate::generator::{Generator, any, from_fn, op};
use crate::random::Seed;
use crate::spec::{WorkloadSpec, duration_param_kind, int_param_kind};
use crate::workload::Setup;
use end_marker::EndMarker;
use protocol::{
    COMPACT, MULTI_WATCH, PADDED_VALUES, POLL, READ_AT, REQUEST_PROGRESS, WATCH, WRITE,
    WRITE_READ_AT,
};
use revisions::{COMPACT_DELETE_RATIO, OLD_READ_RATIO, OLD_READ_TXN_RATIO, RevisionOps};
use watchers::Watchers;

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    Param {
        name: "rate",
        kind: int_param_kind(50, 0..=100_000),
        about: "writes per second across all clients, at random intervals; 0 is unlimited",
    },
    Param {
        name: "keys",
        kind: int_param_kind(5, 1..=100_000),
        about: "number of keys; every watch covers all of them",
    },
    Param {
        name: "delete-ratio",
        kind: ParamKind::Ratio(0.3),
        about: "share of the writes that delete their key",
    },
    Param {
        name: "reconnect-every",
        kind: duration_param_kind("1s", "0s"..="1h"),
        about: "mean time after which a watcher catches up and moves to the next server; with 0s it stays until its watch ends",
    },
    Param {
        name: "rewind",
        kind: int_param_kind(0, 0..=1_000_000),
        about: "a watch resumes up to this many revisions early",
    },
    Param {
        name: "skip",
        kind: int_param_kind(0, 0..=1_000_000),
        about: "a watch resumes up to this many revisions late, possibly in the future",
    },
    Param {
        name: "compact-every",
        kind: duration_param_kind("0s", "0s"..="1h"),
        about: "interval between compactions; 0s disables them. Each compacts at the revision \
            of the latest delete, or of the latest write if there is no new delete",
    },
    Param {
        name: "request-progress",
        kind: ParamKind::Bool(false),
        about: "request a progress notification before every poll",
    },
    Param {
        name: "extra-watches",
        kind: int_param_kind(0, 0..=10_000),
        about: "identical, unrecorded watches that compete with each watch for its connection",
    },
    Param {
        name: COMPACT_DELETE_RATIO,
        kind: ParamKind::Ratio(0.0),
        about: "share of the deletes after which the writer at once compacts at the delete's revision",
    },
    Param {
        name: OLD_READ_RATIO,
        kind: ParamKind::Ratio(0.0),
        about: "share of the writes that are replaced by a read of their key at an earlier revision, which may be compacted",
    },
    Param {
        name: OLD_READ_TXN_RATIO,
        kind: ParamKind::Ratio(0.0),
        about: "share of the puts that also read their key at an earlier revision, in the same \
            transaction",
    },
    Param {
        name: "value-size",
        // A batch of a thousand events, with their previous values, must fit in a client's buffer.
        kind: int_param_kind(0, 0..=16_384),
        about: "bytes to which the client pads each stored value; the history omits the padding",
    },
];

const DETAILS: &str = r#"| function | value of the invocation | value when ok |
|---|---|---|
| `write`, with its key | a unique v, or null to delete | {"revision"}, or null if nothing changed |
| `watch`, with its node | {"from"}: the first revision to deliver | null; replaces the thread's previous watch |
| `multi-watch`, with its node | {"from", "extra"}; replaces `watch` if `extra-watches` is set | as `watch` |
| `poll` | null | the watch's new messages in order; fails with the error `empty` if there are none |
| `request-progress` | null | null; a later `poll` may return the notification |
| `compact` | the oldest revision to keep | null |
| `read-at`, with its key | {"revision"} | {"value"} at that revision, null if the key was absent; fails with `compacted` if the revision is gone |
| `write-read-at`, with its key | {"value", "revision"}: a put and a `read-at` in one transaction | {"revision", "value"}: of the put, and of the read; fails with `compacted`, and writes nothing, if the revision is gone |
| `padded-values` | never invoked; a client lists it if it pads stored values to the handshake's `params.value_size` | |

A successful `poll` returns a list of these messages:

| message | meaning |
|---|---|
| {"events": [{"revision", "key", "type", "value", "prev", "create"}]} | changes that arrived together; `type` is `put` or `delete`, and the last two fields are optional |
| {"progress": r} | every change up to revision r has been delivered |
| {"oldest": r} | the watch ended because the revisions before r were compacted |

There is one watcher per server and at least three, up to half of the threads. The other threads
write, and only they follow `route`. If a poll fails with any error except `empty`, the watcher
resumes on the next server.

After healing, the workload writes the end marker 0, and polls every open watch and a new one on
each server until they deliver it. A watch without progress for 10 s is abandoned, and left to the
[checker](checkers/watch.md).

conclave supports only `write`, `watch`, `poll` and `padded-values`. On an [attached](attach.md)
etcd cluster, the client refuses `compact`, which would affect all keys.
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "watch",
    about: "Writes and deletes keys while watchers follow the changes and reconnect; detects missing, \
        repeated and reordered events and wrong progress notifications.",
    details: DETAILS,
    params: PARAMS,
    validate: validate_params,
    functions: client_functions,
    declaration: workload_declaration,
    client_checks: Some(client_checks),
    checkers: |_| vec!["watch", "availability", "split-brain", "coverage"],
    header_params: |params| {
        let required: Vec<&str> = client_functions(params)
            .into_iter()
            .map(|(f, _)| f)
            .filter(|&f| f != PADDED_VALUES)
            .collect();
        let mut header = Map::from_iter([("required".to_owned(), json!(required))]);
        if params.int("value-size") > 0 {
            header.insert("value_size".to_owned(), params.int("value-size").into());
        }
        header
    },
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(|params, setup| {
        EndMarker::new(params, setup, watcher_count(setup)).boxed()
    }),
    recovery_probe: None,
};

fn validate_params(params: &Params) -> Result<(), Error> {
    if clients::placement(params).threads() < 2 {
        return Err(Error::Param {
            name: PROCESSES.name,
            reason: "a watcher and a writer need two threads; raise `processes` or `clients`"
                .to_owned(),
        });
    }
    let (deletes, reads) = (params.ratio("delete-ratio"), params.ratio(OLD_READ_RATIO));
    let refuse = |name, reason: &str| {
        let reason = reason.to_owned();
        Err(Error::Param { name, reason })
    };
    if reads >= 1.0 {
        return refuse(OLD_READ_RATIO, "must be below 1, or nothing is written");
    }
    if params.ratio(COMPACT_DELETE_RATIO) > 0.0 && deletes <= 0.0 {
        return refuse(COMPACT_DELETE_RATIO, "needs a `delete-ratio` above 0");
    }
    if params.ratio(OLD_READ_TXN_RATIO) > 0.0 && deletes >= 1.0 {
        return refuse(OLD_READ_TXN_RATIO, "needs a `delete-ratio` below 1");
    }
    if params.ratio(OLD_READ_TXN_RATIO) >= 1.0 && deletes <= 0.0 {
        return refuse(
            OLD_READ_TXN_RATIO,
            "must be below 1 without deletes, so that `write` is still called",
        );
    }
    clients::validate_params(params)
}

fn client_functions(params: &Params) -> Vec<(&'static str, Meaning)> {
    // Multiplexing is a function of its own, so that a client without it is refused before the run.
    let watch = match params.int("extra-watches") {
        0 => WATCH,
        _ => MULTI_WATCH,
    };
    let mut functions = vec![
        (WRITE, Meaning::Write),
        (watch, Meaning::Other),
        (POLL, Meaning::Other),
    ];
    if params.bool(REQUEST_PROGRESS) {
        functions.push((REQUEST_PROGRESS, Meaning::Other));
    }
    if params.duration_ns("compact-every") > 0 || params.ratio(COMPACT_DELETE_RATIO) > 0.0 {
        functions.push((COMPACT, Meaning::Other));
    }
    if params.ratio(OLD_READ_RATIO) > 0.0 {
        functions.push((READ_AT, Meaning::Other));
    }
    if params.ratio(OLD_READ_TXN_RATIO) > 0.0 {
        functions.push((WRITE_READ_AT, Meaning::Write));
    }
    if params.int("value-size") > 0 {
        functions.push((PADDED_VALUES, Meaning::Other));
    }
    functions
}

fn workload_declaration(_: &Params) -> Declaration {
    let declaration = Declaration {
        observes_whole_store: true,
        ..Declaration::default()
    };
    declaration
        .steady(Access::Write, &[WRITE])
        .steady(Access::Read, &[POLL])
        .occasional(
            Access::Read,
            &[WATCH, MULTI_WATCH, REQUEST_PROGRESS, READ_AT],
        )
        .occasional(Access::Write, &[COMPACT, WRITE_READ_AT, PADDED_VALUES])
        .keys(Keys::Key)
        .reading_members(departure::departing_member_reads)
        .tunable(&[
            "clients",
            "processes",
            "route",
            "rate",
            "keys",
            "delete-ratio",
            "reconnect-every",
            "rewind",
            "skip",
            "compact-every",
            REQUEST_PROGRESS,
            "extra-watches",
            COMPACT_DELETE_RATIO,
            OLD_READ_RATIO,
            OLD_READ_TXN_RATIO,
            "value-size",
        ])
}

fn client_checks() -> ClientChecks {
    fn check_write_and_delete_events(messages: &Value, results: &Results) -> Result<(), String> {
        let messages = messages.as_array().into_iter().flatten();
        let events = messages.filter_map(|message| message["events"].as_array());
        let fields =
            |event: &Value| json!(["revision", "key", "type", "value"].map(|field| &event[field]));
        let (key, revision) = (results.key("x"), |step| &results.of(step)["revision"]);
        let expected = json!([
            [revision("write"), key, "put", 7],
            [revision("delete"), key, "delete", null]
        ]);
        expect_one_of(&events.flatten().map(fields).collect(), &[expected]).map_err(|expected| {
            format!("events whose revision, key, type and value are {expected}")
        })
    }
    let steps = vec![
        call(WRITE, 7).check("write", |put, _| {
            require(put["revision"].is_u64(), "a `revision`")
        }),
        call(WRITE, Value::Null).check("delete", |delete, results| {
            let grows = delete["revision"].as_u64() > results.of("write")["revision"].as_u64();
            require(grows, "a larger `revision`")
        }),
        call(WATCH, Value::Null)
            .succeeds("watch")
            .with_argument(|results| json!({"from": results.of("write")["revision"]})),
        call(POLL, Value::Null)
            .check("poll", check_write_and_delete_events)
            .repeated(Repeat::Collecting),
        call(READ_AT, Value::Null)
            .returns("read-at", [json!({"value": 7})])
            .with_argument(|results| json!({"revision": results.of("write")["revision"]})),
        call(READ_AT, Value::Null)
            .returns("read-at of a deleted key", [json!({"value": null})])
            .with_argument(|results| json!({"revision": results.of("delete")["revision"]})),
        call(WRITE_READ_AT, Value::Null)
            .check("write-read-at", |txn, results| {
                let grows = txn["revision"].as_u64() > results.of("delete")["revision"].as_u64();
                require(
                    grows && txn["value"] == 7,
                    "a larger `revision`, and the `value` 7",
                )
            })
            .with_argument(
                |results| json!({"value": 8, "revision": results.of("write")["revision"]}),
            ),
    ];
    ClientChecks::new(steps, |number| call(WRITE, number))
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named("watch");
    let watchers = watcher_count(setup);
    let (keys, delete_ratio) = (params.int("keys"), params.ratio("delete-ratio"));
    let mut random = seed.named("writes").stream();
    let mut value = 0_u64;
    let writes = from_fn(move |_| {
        value += 1;
        let write = op(WRITE).key(format!("k{}", random.below(keys)));
        Some(write.value((!random.chance(delete_ratio)).then_some(value)))
    })
    .rate(params.int("rate"), seed.named("rate"))
    .map(Route::new(params, setup).invocation_router())
    .on_threads((watchers..setup.threads).collect());
    let writes = RevisionOps::new(writes.boxed(), params, setup, seed.named("revisions"));
    let watchers = Watchers::new(params, setup, watchers, seed.named("watchers"));
    any([writes.boxed(), watchers.boxed()]).boxed()
}

fn watcher_count(setup: &Setup) -> usize {
    setup.servers.len().max(3).min(setup.threads / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{Invocation, Outcome};
    use crate::simulate::{Completion, simulate};
    use crate::workload::Workload;

    /// The first two watches of thread 0, as (first revision, server), if every poll completes like
    /// `poll`.
    fn simulate_watches(reconnect_every: &str, poll: &Completion) -> Vec<(u64, usize)> {
        let given = [("reconnect-every".to_owned(), json!(reconnect_every))];
        let params = Params::resolve(PARAMS, given).unwrap();
        let setup = Setup::with_servers(3, 6, 7);
        let model = |_: u64, op: &Invocation| match op.f {
            POLL => poll.clone(),
            WRITE => ok_completion(json!({"revision": 10})),
            _ => ok_completion(Value::Null),
        };
        simulate(WORKLOAD.generator(&params, &setup), 6, 5_000_000_000, model)
            .invocations()
            .filter(|event| event.f == WATCH && event.thread == 0)
            .map(|event| (event.value["from"].as_u64().unwrap(), event.server.unwrap()))
            .take(2)
            .collect()
    }

    fn ok_completion(value: Value) -> Completion {
        Completion::after(1_000_000, Outcome::Ok).value(value)
    }

    #[test]
    fn a_watcher_resumes_on_the_next_server_after_its_last_revision() {
        for (reconnect_every, message, from) in [
            (
                "1s",
                json!({"events": [{"revision": 11}, {"revision": 12}]}),
                13,
            ),
            ("1s", json!({"progress": 20}), 21),
            ("0s", json!({"oldest": 30}), 30),
        ] {
            assert_eq!(
                simulate_watches(reconnect_every, &ok_completion(json!([message]))),
                [(10, 0), (from, 1)]
            );
        }
    }

    #[test]
    fn a_watch_is_not_replaced_before_it_has_caught_up() {
        let empty = Completion::after(1_000_000, Outcome::Fail).error("empty");
        assert_eq!(simulate_watches("1s", &empty), [(10, 0)]);
        assert_eq!(
            simulate_watches("1s", &ok_completion(json!([{"progress": 9}]))),
            [(10, 0)]
        );
    }

    #[test]
    fn only_an_empty_poll_fails_without_ending_the_watch() {
        let fail = |error| Completion::after(1_000_000, Outcome::Fail).error(error);
        assert_eq!(simulate_watches("0s", &fail("empty")), [(10, 0)]);
        assert_eq!(
            simulate_watches("0s", &fail("no-watch")),
            [(10, 0), (10, 1)]
        );
    }
}
