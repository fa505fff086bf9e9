//! Benchmarks each checker on a million generated events, including counterexample construction.

use benches::{Benchmark, Table};
use checkers::{Budget, CHECKERS, find};
use history::{Event, Header, History, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

use crate::registers::{generate_history, register_load};
use crate::support::Random;

const EVENTS: u64 = 1_000_000;

/// Runs the checker benchmarks.
pub fn run_benchmarks(table: &mut Table) {
    for checker in CHECKERS {
        let name = checker.name();
        let is_measured = HISTORIES.iter().any(|(_, _, names)| names.contains(&name));
        let is_elsewhere = MEASURED_ELSEWHERE.contains(&name) || WITH_FEW_EVENTS.contains(&name);
        assert!(is_measured || is_elsewhere, "{name} is not measured");
    }
    for &(title, make, names) in HISTORIES {
        let rows: Vec<(&str, String)> = names
            .iter()
            .map(|&name| (name, format!("{name}: {title}")))
            .collect();
        let rows = table.selected(&rows, |row| &row.1);
        if rows.is_empty() {
            continue;
        }
        let history = make();
        for (name, title) in rows {
            let checker = find(name).expect("a checker of this name");
            let budget = Budget::unlimited().on_threads(1);
            table.measure(Benchmark::of_history(title, &history), || {
                checkers::run(checker, &history, &budget).verdict.describe()
            });
        }
    }
}

/// Measured by `transactions.rs`.
const MEASURED_ELSEWHERE: &[&str] = &["append", "wr"];

/// These read one event for each execution of a command, or for each assertion of a process.
const WITH_FEW_EVENTS: &[&str] = &["assertions", "command", "own-check"];

type Case = (&'static str, fn() -> History, &'static [&'static str]);

const LOCKS: &[&str] = &[
    "stale-writes",
    "mutual-exclusion",
    "lease-early",
    "lease-stuck",
    "loss-notice",
    "availability",
    "coverage",
    "stats",
];

const REGISTERS: &[&str] = &[
    "linearizable",
    "read-your-writes",
    "monotonic-reads",
    "monotonic-writes",
    "writes-follow-reads",
    "causal",
    "sequential",
];

/// The checkers that allow stale reads.
const WEAK: &[&str] = &[
    "read-your-writes",
    "monotonic-reads",
    "monotonic-writes",
    "writes-follow-reads",
    "causal",
    "sequential",
];

const HISTORIES: &[Case] = &[
    ("lock, one key", lock_history, LOCKS),
    (
        "unique writes, 1000 keys",
        || generate_history(register_load(EVENTS / 2, 20, 1_000, None)),
        REGISTERS,
    ),
    ("stale reads, one key", || stale_read_history(1), WEAK),
    (
        "set, 3 final reads",
        set_history,
        &["lost-writes", "set-full", "convergence"],
    ),
    (
        "queue, 1000 keys",
        || queue_history(1_000),
        &["queue", "total-queue"],
    ),
    (
        "counter, 1000 keys",
        || counter_history(1_000),
        &["counter"],
    ),
    (
        "8 increasing counters",
        increasing_counter_history,
        &["monotonic-counters"],
    ),
    (
        "messages, 1000 logs",
        || message_log_history(1_000),
        &["message-log"],
    ),
    ("bank, 8 accounts", bank_history, &["bank"]),
    ("long fork, groups of 3", long_fork_history, &["long-fork"]),
    (
        "exits and logs",
        exit_and_log_history,
        &["crash", "log-pattern"],
    ),
    (
        "inserts, full reads",
        set_insert_history,
        &["causal-reverse"],
    ),
    (
        "registers, 3 final reads",
        register_with_final_reads,
        &["lost-writes", "convergence"],
    ),
    ("ids", || unique_id_history("generate"), &["unique-ids"]),
    ("jobs", || unique_id_history("run"), &["job-once"]),
    (
        "effects, 1000 rows",
        effect_history,
        &["effect-once", "late-overwrites"],
    ),
    ("units", || unique_id_history("load"), &["lost-work"]),
    ("firings", scheduled_job_history, &["job-skipped"]),
    ("failovers", failover_history, &["wake-ups"]),
    ("watch", watch_history, &["watch"]),
    (
        "observations",
        leader_poll_history,
        &[
            "split-brain",
            "election-churn",
            "availability",
            "replicas",
            "server-recovery",
        ],
    ),
];

/// Builds a history whose events are one microsecond apart.
struct TimedHistoryBuilder {
    builder: HistoryBuilder,
    time: u64,
    random: Random,
}

impl TimedHistoryBuilder {
    fn new(workload: &str, params: Value) -> TimedHistoryBuilder {
        let mut header = Header::new(workload, &[]);
        header.params = params.as_object().cloned().unwrap_or_default();
        TimedHistoryBuilder {
            builder: HistoryBuilder::new(header),
            time: 0,
            random: Random(7),
        }
    }

    fn random_below(&mut self, limit: u64) -> u64 {
        self.random.below(limit)
    }

    fn push(&mut self, process: Process, kind: Kind, f: &str, key: Option<u64>, value: Value) {
        self.push_on_node(None, process, kind, f, key, value);
    }

    fn push_on_node(
        &mut self,
        node: Option<&str>,
        process: Process,
        kind: Kind,
        f: &str,
        key: Option<u64>,
        value: Value,
    ) {
        self.time += 1_000;
        let mut event = Event::new(self.time, process, kind, f, value);
        event.key = key.map(Value::from);
        event.node = node.map(str::to_owned);
        self.builder.push(&event).expect("a consistent history");
    }

    fn push_ok_op(&mut self, process: u64, f: &str, key: Option<u64>, input: Value, output: Value) {
        self.push(Process::Number(process), Kind::Invoke, f, key, input);
        self.push(Process::Number(process), Kind::Ok, f, key, output);
    }

    fn push_final_read(&mut self, node: &str, key: Option<u64>, output: Value) {
        for (kind, value) in [(Kind::Invoke, Value::Null), (Kind::Ok, output)] {
            let reader = Process::Number(99);
            self.push_on_node(Some(node), reader, kind, "final-read", key, value);
        }
    }

    fn push_observation(&mut self, node: &str, f: &str, value: Value) {
        self.push_on_node(Some(node), Process::observer(), Kind::Info, f, None, value);
    }

    fn finish(self) -> History {
        self.builder.finish()
    }
}

fn lock_history() -> History {
    let mut builder = TimedHistoryBuilder::new("lock", json!({"ttl_ms": 1000, "bound_ms": 5000}));
    for round in 0..EVENTS / 12 {
        let (key, process, token) = (Some(0), round % 97, round + 1);
        let ttl = || json!({"ttl_ms": 1000});
        let put = json!({"v": round, "token": token});
        let accepted = json!({"v": round, "token": token, "seq": round});
        builder.push_ok_op(process, "acquire", key, ttl(), json!({"token": token}));
        builder.push_ok_op(process + 100, "acquire", key, Value::Null, json!(false));
        builder.push_ok_op(process, "renew", key, ttl(), Value::Null);
        builder.push_ok_op(process, "put", key, put, accepted);
        builder.push_ok_op(process, "act", key, Value::Null, Value::Null);
        builder.push_ok_op(process, "release", key, Value::Null, Value::Null);
    }
    builder.finish()
}

/// Twenty clients of a service that orders all writes and serves reads from lagging replicas, with
/// monotonic reads and read-your-writes.
fn stale_read_history(keys: u64) -> History {
    let mut builder = TimedHistoryBuilder::new("register", Value::Null);
    let mut written: Vec<Vec<(u64, u64)>> = vec![Vec::new(); keys as usize];
    let mut seen = [0u64; 20];
    let mut log = 0;
    for _ in 0..EVENTS / 2 {
        let client = builder.random_below(20);
        let key = builder.random_below(keys);
        let of_key = &mut written[key as usize];
        if builder.random_below(3) == 0 {
            log += 1;
            of_key.push((log, log));
            seen[client as usize] = log;
            builder.push_ok_op(client, "write", Some(key), json!(log), json!(log));
            continue;
        }
        let at = &mut seen[client as usize];
        *at = (*at + 8).clamp(log.saturating_sub(100), log);
        let until = of_key.partition_point(|&(when, _)| when <= *at);
        let value = until
            .checked_sub(1)
            .map_or(Value::Null, |last| json!(of_key[last].1));
        builder.push_ok_op(client, "read", Some(key), Value::Null, value);
    }
    builder.finish()
}

/// 500 inserts for each key, with a full read of the key after every 50.
fn set_insert_history() -> History {
    let mut builder = TimedHistoryBuilder::new("set", Value::Null);
    for value in 0..EVENTS / 2 {
        let key = Some(value / 500);
        builder.push_ok_op(value % 50, "insert", key, json!(value), json!(value));
        if value % 50 == 49 {
            let all: Value = (value / 500 * 500..=value).collect();
            builder.push_ok_op(99, "read", key, Value::Null, all);
        }
    }
    builder.finish()
}

fn set_history() -> History {
    let mut builder = TimedHistoryBuilder::new("set", Value::Null);
    for value in 0..EVENTS / 2 {
        builder.push_ok_op(value % 50, "add", None, json!(value), json!(value));
    }
    let all: Value = (0..EVENTS / 2).collect();
    for node in ["n1", "n2", "n3"] {
        builder.push_final_read(node, None, all.clone());
    }
    builder.finish()
}

fn queue_history(keys: u64) -> History {
    let mut builder = TimedHistoryBuilder::new("queue", Value::Null);
    for value in 0..EVENTS / 4 {
        let key = Some(value % keys);
        builder.push_ok_op(1, "enqueue", key, json!(value), json!(value));
        builder.push_ok_op(2, "dequeue", key, Value::Null, json!(value));
    }
    builder.finish()
}

fn counter_history(keys: u64) -> History {
    let mut builder = TimedHistoryBuilder::new("counter", Value::Null);
    for round in 0..EVENTS / 4 {
        let key = Some(round % keys);
        builder.push_ok_op(1, "add", key, json!(1), json!(1));
        builder.push_ok_op(2, "read", key, Value::Null, json!(round / keys + 1));
    }
    builder.finish()
}

/// Increments of eight counters, each followed by a read of two of them.
fn increasing_counter_history() -> History {
    let mut builder = TimedHistoryBuilder::new("counters", Value::Null);
    let mut counters = [0u64; 8];
    for round in 0..EVENTS / 4 {
        let (one, other) = (round as usize % 8, round as usize * 3 % 8);
        counters[one] += 1;
        let name = |at: usize| at.to_string();
        let is = json!({name(one): counters[one]});
        builder.push_ok_op(1, "inc", None, json!(name(one)), is);
        let read = json!({name(one): counters[one], name(other): counters[other]});
        builder.push_ok_op(2 + round % 9, "read", None, Value::Null, read);
    }
    builder.finish()
}

/// Messages sent to `logs` logs. Three consumers poll each log after every ten messages.
fn message_log_history(logs: u64) -> History {
    let mut builder = TimedHistoryBuilder::new("log", Value::Null);
    let rounds = EVENTS / (2 * 13 * logs);
    for round in 0..rounds {
        for log in 0..logs {
            let message = |at: u64| json!([round * 11 + at, (round * 10 + at) * logs + log]);
            for at in 0..10 {
                let value = message(at)[1].clone();
                let sent = json!([["send", log, message(at)]]);
                builder.push_ok_op(at, "send", None, json!([["send", log, value]]), sent);
            }
            let all: Value = (0..10).map(message).collect();
            let polled = json!([["poll", {log.to_string(): all}]]);
            for consumer in 20..23 {
                builder.push_ok_op(consumer, "poll", None, json!([["poll"]]), polled.clone());
            }
        }
    }
    builder.finish()
}

fn bank_history() -> History {
    let mut builder = TimedHistoryBuilder::new("bank", Value::Null);
    let mut balances = [10u64; 8];
    for round in 0..EVENTS / 4 {
        let (from, to) = (round as usize % 8, round as usize * 3 % 8);
        let amount = u64::from(balances[from] > 0);
        balances[from] -= amount;
        balances[to] += amount;
        let moved = json!({"from": from, "to": to, "amount": amount});
        builder.push_ok_op(1, "transfer", None, moved.clone(), moved);
        let read: serde_json::Map<String, Value> = (0..8)
            .map(|account| (account.to_string(), json!(balances[account])))
            .collect();
        builder.push_ok_op(2, "read", None, Value::Null, read.into());
    }
    builder.finish()
}

/// Groups of three keys. Each key is written once, and the group is read after each write.
fn long_fork_history() -> History {
    let mut builder = TimedHistoryBuilder::new("txn", Value::Null);
    for round in 0..EVENTS / 4 {
        let (group, done) = (round / 3 * 3, round % 3);
        let write = json!([["w", round, 1]]);
        builder.push_ok_op(1, "txn", None, write.clone(), write);
        let seen = |key: u64| if key <= done { json!(1) } else { Value::Null };
        let request: Value = (0..3).map(|key| json!(["r", group + key, null])).collect();
        let read: Value = (0..3)
            .map(|key| json!(["r", group + key, seen(key)]))
            .collect();
        builder.push_ok_op(2, "txn", None, request, read);
    }
    builder.finish()
}

/// A million log scans of three nodes. One event in a hundred is a kill, and one its exit.
fn exit_and_log_history() -> History {
    let mut builder = TimedHistoryBuilder::new("register", json!({"log_must_not": ["panicked"]}));
    for round in 0..EVENTS {
        let node = ["n1", "n2", "n3"][round as usize % 3];
        match round % 100 {
            0 => builder.push_observation(node, "start", json!({"service": "db"})),
            1 => {
                let kill = json!({"target": node, "phase": "begin"});
                builder.push(Process::nemesis(), Kind::Info, "kill", None, kill);
            }
            2 => {
                let exit = json!({"service": "db", "how": "signal 9"});
                builder.push_observation(["n3", "n1", "n2"][round as usize % 3], "exit", exit);
            }
            _ => {
                let log = json!({"file": "db.log", "lines": round, "looked_for": ["panicked"], "found": []});
                builder.push_observation(node, "log", log);
            }
        }
    }
    builder.finish()
}

fn register_with_final_reads() -> History {
    let mut builder = TimedHistoryBuilder::new("register", Value::Null);
    let keys = 1_000;
    let rounds = EVENTS / 2 / keys;
    for value in 0..rounds * keys {
        let key = Some(value % keys);
        builder.push_ok_op(value % 50, "write", key, json!(value), json!(value));
    }
    for node in ["n1", "n2", "n3"] {
        for key in 0..keys {
            let last = json!((rounds - 1) * keys + key);
            builder.push_final_read(node, Some(key), last);
        }
    }
    builder.finish()
}

fn unique_id_history(f: &str) -> History {
    let mut builder = TimedHistoryBuilder::new("ids", Value::Null);
    for id in 0..EVENTS / 2 {
        builder.push_ok_op(id % 50, f, Some(id % 7), json!(id), json!(id));
    }
    builder.finish()
}

fn effect_history() -> History {
    let mut builder = TimedHistoryBuilder::new("job", Value::Null);
    for unit in 0..EVENTS / 2 {
        let change = json!({ "row": unit % 1000, "units": [unit], "replaces": true });
        builder.push_ok_op(unit % 3, "change", Some(0), change, Value::Null);
    }
    builder.finish()
}

fn scheduled_job_history() -> History {
    let mut builder = TimedHistoryBuilder::new("job", Value::Null);
    for id in 0..EVENTS / 2 {
        builder.push_ok_op(id % 50, "run", Some(id % 7), json!(id / 7), json!(id / 7));
    }
    builder.finish()
}

fn failover_history() -> History {
    let mut builder = TimedHistoryBuilder::new("herd", Value::Null);
    for token in 0..EVENTS / 4 {
        for (process, f) in [(token, "acquire"), (token + 1, "wait")] {
            let grant = json!({ "token": token });
            builder.push_ok_op(process % 100, f, Some(0), Value::Null, grant);
        }
    }
    builder.finish()
}

fn watch_history() -> History {
    let committed: Value = (0..EVENTS / 10).collect();
    let mut builder = TimedHistoryBuilder::new("watch", json!({"committed_revisions": committed}));
    for revision in 0..EVENTS / 10 {
        for watcher in 0..10 {
            let event = json!({"revision": revision});
            builder.push(Process::Number(watcher), Kind::Info, "event", None, event);
        }
    }
    builder.finish()
}

fn leader_poll_history() -> History {
    let mut builder =
        TimedHistoryBuilder::new("register", json!({"max_terms": 10, "bound_ms": 100_000}));
    builder.push_ok_op(1, "write", Some(0), json!(1), json!(1));
    for poll in 0..EVENTS {
        let (node, term) = (["n1", "n2", "n3"][poll as usize % 3], poll / 300_000);
        let leader = ["n1", "n2", "n3"][term as usize % 3];
        builder.push_observation(node, "leader", json!({"leader": leader, "term": term}));
    }
    builder.push_ok_op(1, "write", Some(0), json!(2), json!(2));
    for node in ["n1", "n2", "n3"] {
        builder.push_observation(node, "replica-state", json!({"position": 2, "state": {}}));
    }
    builder.push_observation("n1", "readiness", json!([]));
    builder.finish()
}
