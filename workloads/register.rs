//! `register`: reads, writes and compare-and-set of a few keys.

use history::{Access, Keys, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, call};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route, usize_param};
use crate::declaration::Declaration;
use crate::error::Error;
use crate::generator::{Context, Generator, Invocation, Next, Outcome, Update, each_ok, op};
use crate::random::{Random, Seed};
use crate::readers::{final_reads, reserve_reader_threads};
use crate::spec::{WorkloadSpec, int_param_kind};
use crate::workload::Setup;

const READ: &str = "read";
const READ_SERIALIZABLE: &str = "read-serializable";

/// The number of distinct values with `values = "small"`.
const SMALL: u64 = 5;

/// For how long after a burst a key is only read, until a read succeeds. A write would hide that the
/// previous one was lost.
const READ_FIRST_NS: u64 = 3_000_000_000;

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    Param {
        name: "keys",
        kind: int_param_kind(5, 1..=10_000),
        about: "the number of registers, each of which is checked independently",
    },
    clients::rate_param(100),
    Param {
        name: "read-ratio",
        kind: ParamKind::Ratio(0.5),
        about: "the fraction of reads",
    },
    Param {
        name: "cas-ratio",
        kind: ParamKind::Ratio(0.2),
        about: "the fraction of compare-and-set; the rest are writes",
    },
    Param {
        name: "values",
        kind: ParamKind::Choice(&["unique", "small", "lasting"]),
        about: "`unique`: no value is written twice, so that every read identifies its write; \
            `small`: each write picks one of five values; `lasting`: values are unique, \
            and writes go to the keys in rotation, so that a wrong value is not soon \
            overwritten",
    },
    Param {
        name: "read-kind",
        kind: ParamKind::Choice(&["linearizable", "serializable", "both"]),
        about: "read consistency: `read` is linearizable, `read-serializable` may be served from \
                any server's local state",
    },
    Param {
        name: "check-reads",
        kind: ParamKind::Choice(&["linearizable", "all"]),
        about: "which reads must be linearizable; `all` includes serializable ones",
    },
];

const DETAILS: &str = r#"| function | value of the invocation | value when ok |
|---|---|---|
| `read` | null | v, or null if never written |
| `read-serializable` | null | v, possibly stale |
| `write` | v | v |
| `cas` | [old, new] | [old, new]; `fail` with the code `mismatch` if the value was not old |

Each `cas` expects the value last seen on its key, and becomes a `write` if there is none. A `write`
just after a failover would hide lost writes, so when a key's last server fails a request, the key
gets `cas` instead until a request succeeds. With `cas-ratio = 0`, set the cell's `bursts` instead.

Writes to an isolated leader block, so a server's last free thread sends only reads while its others
wait for writes. After healing, every key is read through any server (ten attempts), and then
through each (two attempts).

To check a weaker model, add `read-your-writes`, `monotonic-reads`, `monotonic-writes`,
`writes-follow-reads`, `causal` or `sequential` to `asserts`, as in
`schism list suites consistency`. These checkers need unique values. They include serializable reads
regardless of `check-reads`, which the history's header records as `reads`.
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "register",
    about: "Reads, writes and compare-and-set of a few keys at a steady rate; detects stale reads \
        and lost updates, and measures each server's availability under faults.",
    details: DETAILS,
    params: PARAMS,
    validate: validate_params,
    functions: client_functions,
    declaration: workload_declaration,
    client_checks: Some(client_checks),
    checkers: |_| {
        vec![
            "linearizable",
            "availability",
            "election-churn",
            "split-brain",
            "coverage",
        ]
    },
    header_params,
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(final_generator),
    recovery_probe: None,
};

fn validate_params(params: &Params) -> Result<(), Error> {
    clients::validate_params(params)?;
    let sum = params.ratio("read-ratio") + params.ratio("cas-ratio");
    // The ratios are decimal fractions, whose sum need not be exact.
    if sum > 1.0 + 1e-9 {
        return Err(Error::Param {
            name: "cas-ratio",
            reason: format!("`cas-ratio` plus `read-ratio` is {sum}, which is more than 1"),
        });
    }
    Ok(())
}

fn client_functions(params: &Params) -> Vec<(&'static str, Meaning)> {
    // The final reads are linearizable regardless of `read-kind`.
    let mut functions = vec![(READ, Meaning::Read), ("write", Meaning::Write)];
    if params.text("read-kind") != "linearizable" {
        functions.push((READ_SERIALIZABLE, Meaning::Read));
    }
    if params.ratio("cas-ratio") > 0.0 {
        functions.push(("cas", Meaning::CompareAndSet));
    }
    functions
}

fn workload_declaration(params: &Params) -> Declaration {
    // Without a share of its own, `write` only gives each key its first value.
    let has_writes = params.ratio("read-ratio") + params.ratio("cas-ratio") < 1.0 - 1e-9;
    let mut writes = if has_writes {
        Declaration::default().steady(Access::Write, &["write"])
    } else {
        Declaration::default().occasional(Access::Write, &["write"])
    };
    writes.has_numbered_keys = true;
    // Without a share of its own, `read` is sent only in bursts and at the end.
    let has_reads = params.ratio("read-ratio") > 0.0 && params.text("read-kind") != "serializable";
    let with_reads = if has_reads {
        Declaration::steady
    } else {
        Declaration::occasional
    };
    with_reads(writes, Access::Read, &[READ])
        .steady(Access::Write, &["cas"])
        .steady(Access::Read, &[READ_SERIALIZABLE])
        .keys(Keys::Key)
        .reading(params.ratio("read-ratio"))
        .reading_members(|params, _| {
            final_reads::read_on_departing_member(
                (0..params.int("keys")).map(|key| op(READ).key(key)),
            )
        })
        .tunable(&[
            "clients",
            "processes",
            "route",
            "rate",
            "keys",
            "read-ratio",
            "cas-ratio",
            "values",
            "read-kind",
        ])
        .promise(&["check-reads"])
        .not_checking(
            (params.text("read-kind") != "linearizable" && params.text("check-reads") != "all")
                .then_some("serializable reads may be stale: `check-reads = \"all\"` checks them for linearizability"),
        )
}

fn client_checks() -> ClientChecks {
    let read = || call(READ, Value::Null);
    let steps = vec![
        read().returns("read of an unwritten key", [Value::Null]),
        call("write", 1).succeeds("write"),
        read().by(2).returns("read by another thread", [json!(1)]),
        call("cas", [1, 2]).by(2).succeeds("cas"),
        call("cas", [1, 3]).by(2).fails("cas that does not match"),
        read()
            .returns("read after cas", [json!(2)])
            .requiring("cas"),
        read()
            .key("y")
            .returns("read of another key", [Value::Null]),
    ];
    ClientChecks::new(steps, |number| call("write", number)).reading_back(READ)
}

fn header_params(params: &Params) -> Map<String, Value> {
    let mut reads = vec![READ];
    if params.text("check-reads") == "all" {
        reads.push(READ_SERIALIZABLE);
    }
    let header = json!({ "reads": reads, "required": [READ, "write"] });
    let Value::Object(header) = header else {
        unreachable!("the literal is an object");
    };
    header
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named("register");
    let keys = usize_param(params, "keys");
    let ops = RegisterOps {
        random: seed.stream(),
        route: Route::new(params, setup),
        read_ratio: params.ratio("read-ratio"),
        write_ratio: 1.0 - params.ratio("read-ratio") - params.ratio("cas-ratio"),
        small: params.text("values") == "small",
        next_key: (params.text("values") == "lasting").then_some(0),
        read_kind: match params.text("read-kind") {
            "serializable" => ReadKind::Serializable,
            "both" => ReadKind::Both,
            _ => ReadKind::Linearizable,
        },
        next_value: 1,
        seen: vec![None; keys],
        read_first_until: vec![0; keys],
        guards_losses: params.ratio("read-ratio") > 0.0 && params.ratio("cas-ratio") > 0.0,
        served_by: vec![None; keys],
        may_be_lost: vec![false; keys],
        drawn: None,
    };
    let read = (ops.read_ratio > 0.0).then_some(match ops.read_kind {
        ReadKind::Linearizable => READ,
        ReadKind::Serializable | ReadKind::Both => READ_SERIALIZABLE,
    });
    reserve_reader_threads(ops, read, setup)
        .rate(params.int("rate"), seed)
        .boxed()
}

fn final_generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let keys = 0..params.int("keys");
    let anywhere = keys.clone().map(|key| op(READ).key(key));
    let everywhere = (0..setup.servers.len()).flat_map(|server| {
        let keys = keys.clone();
        keys.map(move |key| op(READ).key(key).on_server(server))
    });
    let anywhere = each_ok(anywhere, 10, 500_000_000);
    anywhere.then(each_ok(everywhere, 2, 200_000_000)).boxed()
}

/// Generates the register operations, without pacing.
#[derive(Debug, Clone)]
struct RegisterOps {
    random: Random,
    route: Route,
    read_ratio: f64,
    write_ratio: f64,
    small: bool,
    /// The key of the next write, if writes take the keys in turn.
    next_key: Option<usize>,
    read_kind: ReadKind,
    next_value: u64,
    /// The value last seen on each key.
    seen: Vec<Option<u64>>,
    /// The time until which each key is only read.
    read_first_until: Vec<u64>,
    /// Whether a value that may be lost is replaced only by `cas`. Unlike a pause of the writes, that
    /// keeps measuring the outage.
    guards_losses: bool,
    /// The server that last served each key; `None` if clients choose their servers.
    served_by: Vec<Option<usize>>,
    /// Whether that server has failed a request for the key since.
    may_be_lost: Vec<bool>,
    /// The next operation, if it has been drawn already; any free thread may run it.
    drawn: Option<PlannedOp>,
}

#[derive(Debug, Clone, Copy)]
enum ReadKind {
    Linearizable,
    Serializable,
    Both,
}

/// The randomly chosen next operation and its key.
#[derive(Debug, Clone, Copy)]
struct PlannedOp {
    key: usize,
    kind: OpKind,
}

/// A register operation and its argument.
#[derive(Debug, Clone, Copy)]
enum OpKind {
    Read(&'static str),
    Write(u64),
    Cas(u64),
}

impl RegisterOps {
    fn track_possible_loss(&mut self, key: usize, update: &Update<'_>) {
        let server = self.route.server_for_thread(update.thread);
        let is_mismatch = update.error.is_some_and(|it| it.starts_with("mismatch"));
        match update.outcome {
            Outcome::Ok => {
                self.served_by[key] = server;
                self.may_be_lost[key] = false;
            }
            Outcome::Fail | Outcome::Info if !is_mismatch && server == self.served_by[key] => {
                self.may_be_lost[key] = self.guards_losses;
            }
            _ => {}
        }
    }

    fn draw_op(&mut self) -> PlannedOp {
        let mut key = self.random.below(self.seen.len() as u64) as usize;
        let kind = if self.random.chance(self.read_ratio) {
            let serializable = match self.read_kind {
                ReadKind::Linearizable => false,
                ReadKind::Serializable => true,
                ReadKind::Both => self.random.chance(0.5),
            };
            OpKind::Read(if serializable {
                READ_SERIALIZABLE
            } else {
                READ
            })
        } else {
            let value = if self.small {
                self.random.below(SMALL)
            } else {
                self.next_value += 1;
                self.next_value - 1
            };
            if let Some(next) = &mut self.next_key {
                key = std::mem::replace(next, (*next + 1) % self.seen.len());
            }
            let updates = 1.0 - self.read_ratio;
            if self.random.chance(self.write_ratio / updates) {
                OpKind::Write(value)
            } else {
                OpKind::Cas(value)
            }
        };
        PlannedOp { key, kind }
    }
}

impl Generator for RegisterOps {
    fn next(&mut self, context: &Context) -> Next {
        let Some(thread) = context.some_free() else {
            return Next::PENDING;
        };
        let drawn = match self.drawn {
            Some(drawn) => drawn,
            None => self.draw_op(),
        };
        self.drawn = Some(drawn);
        let (f, value) = match drawn.kind {
            _ if context.time < self.read_first_until[drawn.key] => (READ, Value::Null),
            OpKind::Read(f) => (f, Value::Null),
            OpKind::Write(value) if !self.may_be_lost[drawn.key] => ("write", Value::from(value)),
            OpKind::Write(value) | OpKind::Cas(value) => match self.seen[drawn.key] {
                Some(old) => ("cas", json!([old, value])),
                None => ("write", Value::from(value)),
            },
        };
        Next::Op {
            at: context.time,
            op: Invocation {
                thread,
                f,
                key: Value::from(drawn.key),
                value,
                server: self.route.server_for_thread(thread),
            },
        }
    }

    fn accept(&mut self) {
        self.drawn = None;
    }

    fn update(&mut self, update: &Update<'_>) {
        if update.is_burst() && self.read_ratio > 0.0 {
            self.read_first_until.fill(update.time + READ_FIRST_NS);
        }
        let key = update
            .key
            .as_u64()
            .and_then(|key| usize::try_from(key).ok());
        if let Some(key) = key.filter(|&key| key < self.seen.len()) {
            self.track_possible_loss(key, update);
        }
        if update.outcome != Outcome::Ok {
            return;
        }
        let seen = match update.f {
            "cas" => update.value.get(1).and_then(Value::as_u64),
            _ => update.value.as_u64(),
        };
        if let Some(until) = key.and_then(|key| self.read_first_until.get_mut(key))
            && update.f == READ
        {
            *until = 0;
        }
        if let Some(seen) = seen
            && let Some(slot) = key.and_then(|key| self.seen.get_mut(key))
        {
            *slot = Some(seen);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate::{Completion, Trace, perfect, simulate};
    use crate::workload::Workload;
    use std::collections::{BTreeMap, BTreeSet};

    use params::SECOND;

    fn resolve_params(given: Value) -> Params {
        Params::resolve(PARAMS, given.as_object().unwrap().clone()).unwrap()
    }

    fn simulate_register(given: Value) -> Trace {
        let generator = WORKLOAD.generator(&resolve_params(given), &Setup::with_servers(3, 6, 7));
        simulate(generator, 6, 100 * SECOND, perfect(1_000_000))
    }

    fn count_calls(trace: &Trace, f: &str) -> usize {
        trace.invocations().filter(|event| event.f == f).count()
    }

    #[test]
    fn operations_follow_the_rate_ratios_and_route() {
        let trace = simulate_register(json!({}));
        let total = trace.invocations().count();
        assert!(total.abs_diff(10_000) < 300, "{total}");
        assert!(count_calls(&trace, "read").abs_diff(total / 2) < 200);
        assert!(count_calls(&trace, "cas").abs_diff(total / 5) < 200);
        assert!(
            trace
                .invocations()
                .all(|event| event.server == Some(event.thread % 3))
        );
        let keys: BTreeSet<u64> = trace
            .invocations()
            .map(|event| event.key.as_u64().unwrap())
            .collect();
        assert_eq!(keys, (0..5).collect());

        let any = simulate_register(json!({"route": "any"}));
        assert!(any.invocations().all(|event| event.server.is_none()));
    }

    #[test]
    fn lasting_values_are_not_overwritten_while_a_key_is_unused() {
        let trace = simulate_register(json!({"values": "lasting", "keys": 500}));
        let writes = trace.invocations().filter(|event| event.f != "read");
        let keys = BTreeSet::from_iter(writes.take(500).map(|event| event.key.as_u64()));
        assert_eq!(keys.len(), 500);
    }

    #[test]
    fn unique_values_are_written_once_and_cas_expects_the_last_seen_value() {
        let trace = simulate_register(json!({"read-ratio": 0.2, "cas-ratio": 0.4}));
        let mut written = BTreeSet::new();
        let mut seen: BTreeMap<u64, Value> = BTreeMap::new();
        for event in &trace.events {
            let key = event.key.as_u64().unwrap();
            let value = match event.f {
                "cas" => &event.value[1],
                _ => &event.value,
            };
            if event.outcome == Outcome::Invoked && event.f != "read" {
                assert!(written.insert(value.as_u64().unwrap()), "{value}");
                if event.f == "cas" {
                    assert_eq!(Some(&event.value[0]), seen.get(&key));
                }
            } else if event.outcome == Outcome::Ok && !value.is_null() {
                seen.insert(key, value.clone());
            }
        }
        assert!(written.len() > 7_000);
    }

    #[test]
    fn small_values_cover_a_fixed_range() {
        let trace = simulate_register(json!({"values": "small"}));
        let values: BTreeSet<u64> = trace
            .invocations()
            .filter_map(|event| event.value.as_u64())
            .collect();
        assert_eq!(values, (0..SMALL).collect());
    }

    #[test]
    fn reads_that_only_a_burst_sends_are_not_expected_to_go_on() {
        for (name, value, expected) in [
            ("read-kind", json!("both"), true),
            ("read-kind", json!("serializable"), false),
            ("read-ratio", json!(0.0), false),
        ] {
            let params = Params::resolve(PARAMS, [(name.to_owned(), value)]).unwrap();
            let operations = workload_declaration(&params).operations;
            assert_eq!(operations.functions[READ].steady, expected, "{name}");
        }
    }

    #[test]
    fn serializable_reads_use_their_own_function_and_may_be_checked() {
        for (kind, check, functions, reads) in [
            ("linearizable", "linearizable", vec!["read"], vec!["read"]),
            (
                "serializable",
                "all",
                vec!["read-serializable"],
                vec!["read", "read-serializable"],
            ),
            (
                "both",
                "linearizable",
                vec!["read", "read-serializable"],
                vec!["read"],
            ),
        ] {
            let given = json!({"read-kind": kind, "check-reads": check});
            let trace = simulate_register(given.clone());
            for f in ["read", "read-serializable"] {
                assert_eq!(
                    count_calls(&trace, f) > 0,
                    functions.contains(&f),
                    "{kind} {f}"
                );
            }
            assert_eq!(
                WORKLOAD.header_params(&resolve_params(given))["reads"],
                json!(reads)
            );
        }
    }

    #[test]
    fn final_reads_cover_every_key_on_every_server() {
        let mut attempted = BTreeSet::new();
        // Every first attempt is indeterminate.
        let model = move |_, op: &Invocation| {
            let first = attempted.insert((op.key.as_u64(), op.server));
            let outcome = if first { Outcome::Info } else { Outcome::Ok };
            Completion::after(1_000_000, outcome)
        };
        let generator = WORKLOAD
            .final_generator(&resolve_params(json!({})), &Setup::with_servers(3, 6, 7))
            .unwrap();
        let trace = simulate(generator, 6, 100 * SECOND, model);
        assert_eq!(trace.ended, crate::simulate::StopReason::Done);
        let succeeded: BTreeSet<(u64, Option<usize>)> = trace
            .events
            .iter()
            .filter(|event| event.outcome == Outcome::Ok)
            .map(|event| (event.key.as_u64().unwrap(), event.server))
            .collect();
        assert_eq!(succeeded.len(), 5 + 15);
        assert_eq!(count_calls(&trace, "read"), trace.invocations().count());
    }

    #[test]
    fn inconsistent_parameters_are_rejected() {
        for (given, name) in [
            (json!({"clients": 100, "processes": 101}), "processes"),
            (json!({"read-ratio": 0.7, "cas-ratio": 0.4}), "cas-ratio"),
        ] {
            let Error::Param { name: refused, .. } =
                WORKLOAD.validate(&resolve_params(given)).unwrap_err();
            assert_eq!(refused, name);
        }
        let exact = resolve_params(json!({"read-ratio": 0.7, "cas-ratio": 0.3}));
        WORKLOAD.validate(&exact).unwrap();
    }

    #[test]
    fn values_that_an_outage_lost_are_read_before_they_are_overwritten() {
        let outage = 10 * SECOND..20 * SECOND;
        for route in ["fixed", "any"] {
            let model = |now, op: &Invocation| match (outage.contains(&now), op.f) {
                (true, _) => Completion::after(1_000, Outcome::Info),
                (false, "cas") => Completion {
                    error: Some("mismatch"),
                    ..Completion::after(1_000, Outcome::Fail)
                },
                (false, _) => Completion::after(1_000, Outcome::Ok),
            };
            let params = resolve_params(json!({"route": route, "keys": 20}));
            let generator = WORKLOAD.generator(&params, &Setup::with_servers(3, 6, 7));
            let trace = simulate(generator, 6, 30 * SECOND, model);
            for key in 0..20 {
                let later = trace.invocations().filter(|it| it.time >= outage.end);
                let mut later = later.filter(|it| it.key == key && it.f != "cas");
                assert_eq!(later.next().unwrap().f, READ, "{route} {key}");
                assert!(later.any(|it| it.f == "write"), "{route} {key}");
            }
        }
    }
}
