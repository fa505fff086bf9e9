//! Benchmarks linearizability checking of locks, queues, sets and other non-register objects, on
//! 300,000 operations by twenty clients. Violation construction is excluded.

use std::collections::VecDeque;

use checkers::Budget;
use checkers::linearizable::is_linearizable;
use checkers::linearizable::models::{
    AppendLog, Counter, Etcd, FencedMutex, FifoQueue, Mutex, OwnerAwareMutex, ReentrantMutex,
    Semaphore, Set, UnorderedQueue, VersionedRegister,
};
use history::{Event, Header, History, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

use benches::{Benchmark, Table};

use crate::support::{Random, verdict_name};

const OPS: usize = 300_000;
const CLIENTS: usize = 20;
/// The clients, and one thread for the final reads.
const THREADS: usize = CLIENTS + 1;

/// Decides whether a history is linearizable.
pub type Verdict = fn(&History, &Budget) -> Option<bool>;

pub type Row = (&'static str, fn() -> History, Verdict);

pub const ROWS: &[Row] = &[
    (
        "mutex",
        || lock_history("mutex", 1),
        is_linearizable::<Mutex>,
    ),
    (
        "owner-aware-mutex",
        || lock_history("owner-aware-mutex", 1),
        is_linearizable::<OwnerAwareMutex>,
    ),
    (
        "reentrant-mutex",
        || lock_history("reentrant-mutex", 1),
        is_linearizable::<ReentrantMutex>,
    ),
    (
        "fenced-mutex",
        || lock_history("fenced-mutex", 1),
        is_linearizable::<FencedMutex>,
    ),
    (
        "semaphore, 5 permits",
        || lock_history("semaphore", 5),
        is_linearizable::<Semaphore>,
    ),
    (
        "fifo-queue",
        || queue_history(true),
        is_linearizable::<FifoQueue>,
    ),
    (
        "unordered-queue",
        || queue_history(false),
        is_linearizable::<UnorderedQueue>,
    ),
    (
        "set, 3 final reads",
        set_with_final_reads,
        is_linearizable::<Set>,
    ),
    (
        "set, lookups of 1,000 values",
        set_with_lookups,
        is_linearizable::<Set>,
    ),
    ("counter, ones", counter_history, is_linearizable::<Counter>),
    (
        "append-log, 3 final reads",
        append_log_history,
        is_linearizable::<AppendLog>,
    ),
    (
        "versioned-register",
        versioned_register_history,
        is_linearizable::<VersionedRegister>,
    ),
    ("etcd, 100 keys", etcd_history, is_linearizable::<Etcd>),
];

/// Histories with indeterminate operations.
const LOSSY_ROWS: &[Row] = &[
    (
        "fenced-mutex, 1 response in 20 lost",
        || lossy_lock_history(20, "fenced-mutex", 1),
        is_linearizable::<FencedMutex>,
    ),
    (
        "fifo-queue, 1 response in 20 lost",
        || lossy_queue_history(20, true),
        is_linearizable::<FifoQueue>,
    ),
];

/// Runs the benchmarks of non-register models.
pub fn run_benchmarks(table: &mut Table) {
    for &(name, make, check) in table.selected(&[ROWS, LOSSY_ROWS].concat(), |row| row.0) {
        let history = make();
        let benchmark = Benchmark::of_history(name, &history);
        let budget = Budget::unlimited().on_threads(1);
        table.measure(benchmark, || verdict_name(check(&history, &budget)));
    }
}

/// A simulated object. `next_op` chooses a client's next operation; `apply_op` returns its
/// result, or `None` if it must wait.
trait SimulatedObject {
    fn next_op(&mut self, client: usize, random: &mut Random) -> Option<(&'static str, Value)>;
    fn apply_op(&mut self, client: usize, f: &str, input: &Value) -> Option<Value>;
}

/// A pending operation: function, argument, and result once it has taken effect.
type Pending = (&'static str, Value, Option<Value>);

/// Simulates concurrent clients. An operation takes effect at its invocation or completion, at
/// random, or blocks until it can. The functions in `final_ops` are called at the end.
fn simulate_history(
    header: Header,
    object: impl SimulatedObject,
    final_ops: &[&'static str],
) -> History {
    simulate_lossy_history(0, header, object, final_ops)
}

/// Like [`simulate_history`], but loses one response in `loss_period`, whether or not the
/// operation took effect.
fn simulate_lossy_history(
    loss_period: usize,
    mut header: Header,
    mut object: impl SimulatedObject,
    final_ops: &[&'static str],
) -> History {
    if loss_period > 0 {
        header.params.insert("threads".to_owned(), json!(THREADS));
    }
    let mut builder = HistoryBuilder::new(header);
    let mut random = Random(7);
    let mut process: Vec<usize> = (0..THREADS).collect();
    let mut open: Vec<Option<Pending>> = vec![None; CLIENTS];
    let mut time = 0;
    let mut push = |client: usize, kind, f: &str, value: Value| {
        time += 1_000;
        let id = Process::Number(process[client] as u64);
        let event = Event::new(time, id, kind, f, value);
        if kind == Kind::Info {
            process[client] += THREADS;
        }
        builder
            .push(&event.with_key("x"))
            .expect("a consistent history");
    };
    let mut invoked = 0;
    while invoked < OPS - final_ops.len() {
        let client = random.index(CLIENTS);
        match &mut open[client] {
            None => {
                let Some((f, input)) = object.next_op(client, &mut random) else {
                    continue;
                };
                invoked += 1;
                push(client, Kind::Invoke, f, input.clone());
                let early = random.index(2) == 0;
                let output = early.then(|| object.apply_op(client, f, &input)).flatten();
                open[client] = Some((f, input, output));
            }
            Some((f, ..)) if loss_period > 0 && random.index(loss_period) == 0 => {
                push(client, Kind::Info, f, Value::Null);
                open[client] = None;
            }
            Some((f, input, output)) => {
                if let Some(output) = output.take().or_else(|| object.apply_op(client, f, input)) {
                    push(client, Kind::Ok, f, output);
                    open[client] = None;
                }
            }
        }
    }
    for f in final_ops {
        push(CLIENTS, Kind::Invoke, f, Value::Null);
        let output = object.apply_op(CLIENTS, f, &Value::Null).expect("a read");
        push(CLIENTS, Kind::Ok, f, output);
    }
    builder.finish()
}

fn model_header(model: &str) -> Header {
    Header::new(model, &[])
}

/// A lock or semaphore. A client is in `holders` once for each acquisition.
struct Lock {
    model: &'static str,
    permits: usize,
    holders: Vec<usize>,
    token: u64,
}

fn lock_history(model: &'static str, permits: usize) -> History {
    lossy_lock_history(0, model, permits)
}

fn lossy_lock_history(loss_period: usize, model: &'static str, permits: usize) -> History {
    let lock = Lock {
        model,
        permits,
        holders: Vec::new(),
        token: 0,
    };
    let mut header = model_header(model);
    header.params.insert("permits".to_owned(), json!(permits));
    simulate_lossy_history(loss_period, header, lock, &[])
}

impl Lock {
    fn can_acquire(&self, client: usize) -> bool {
        let held = self.holders.len();
        match self.model {
            "reentrant-mutex" => held < 3 && self.holders.iter().all(|&holder| holder == client),
            _ => held < self.permits,
        }
    }
}

impl SimulatedObject for Lock {
    fn next_op(&mut self, client: usize, random: &mut Random) -> Option<(&'static str, Value)> {
        let holds = self.holders.contains(&client);
        let again = self.model == "reentrant-mutex" && self.can_acquire(client);
        let f = if holds && !(again && random.index(2) == 0) {
            "release"
        } else {
            "acquire"
        };
        Some((f, Value::Null))
    }

    fn apply_op(&mut self, client: usize, f: &str, _: &Value) -> Option<Value> {
        if f == "release" {
            let at = self.holders.iter().position(|&holder| holder == client)?;
            self.holders.remove(at);
            return Some(Value::Null);
        }
        self.can_acquire(client).then(|| {
            self.holders.push(client);
            self.token += 1;
            match self.model {
                "fenced-mutex" => json!({"token": self.token}),
                _ => Value::Null,
            }
        })
    }
}

struct Queue {
    ordered: bool,
    elements: VecDeque<u64>,
    next: u64,
}

fn queue_history(ordered: bool) -> History {
    lossy_queue_history(0, ordered)
}

fn lossy_queue_history(loss_period: usize, ordered: bool) -> History {
    let model = if ordered {
        "fifo-queue"
    } else {
        "unordered-queue"
    };
    let queue = Queue {
        ordered,
        elements: VecDeque::new(),
        next: 0,
    };
    simulate_lossy_history(loss_period, model_header(model), queue, &[])
}

impl SimulatedObject for Queue {
    fn next_op(&mut self, _: usize, random: &mut Random) -> Option<(&'static str, Value)> {
        if random.index(2) == 0 {
            self.next += 1;
            return Some(("enqueue", json!(self.next)));
        }
        Some(("dequeue", Value::Null))
    }

    fn apply_op(&mut self, client: usize, f: &str, input: &Value) -> Option<Value> {
        if f == "enqueue" {
            self.elements.push_back(input.as_u64()?);
            return Some(Value::Null);
        }
        let taken = if self.ordered || client.is_multiple_of(2) {
            self.elements.pop_front()
        } else {
            self.elements.pop_back()
        };
        Some(json!(taken))
    }
}

/// A set or log of integers.
struct IntegerCollection {
    elements: Vec<u64>,
    next: u64,
    functions: &'static [&'static str],
    values: Option<usize>,
}

fn collection_history(
    model: &str,
    functions: &'static [&'static str],
    values: Option<usize>,
    final_ops: &[&'static str],
) -> History {
    let numbers = IntegerCollection {
        elements: vec![0; values.unwrap_or(0)],
        next: 0,
        functions,
        values,
    };
    simulate_history(model_header(model), numbers, final_ops)
}

fn set_with_final_reads() -> History {
    collection_history("set", &["add"], None, &["read"; 3])
}

fn set_with_lookups() -> History {
    collection_history("set", &["add", "contains", "contains"], Some(1_000), &[])
}

fn append_log_history() -> History {
    collection_history("append-log", &["append"], None, &["read"; 3])
}

impl SimulatedObject for IntegerCollection {
    fn next_op(&mut self, _: usize, random: &mut Random) -> Option<(&'static str, Value)> {
        self.next += 1;
        let f = self.functions[random.index(self.functions.len())];
        let value = self.values.map(|values| random.index(values) as u64);
        Some((f, json!(value.unwrap_or(self.next))))
    }

    fn apply_op(&mut self, _: usize, f: &str, input: &Value) -> Option<Value> {
        let value = input.as_u64();
        match (f, self.values) {
            ("read", _) => return Some(json!(self.elements)),
            ("contains", _) => return Some(json!(self.elements[value? as usize] > 0)),
            (_, Some(_)) => self.elements[value? as usize] = 1,
            (_, None) => self.elements.push(value?),
        }
        Some(Value::Null)
    }
}

struct SimulatedCounter(u64);

fn counter_history() -> History {
    simulate_history(model_header("counter"), SimulatedCounter(0), &[])
}

impl SimulatedObject for SimulatedCounter {
    fn next_op(&mut self, _: usize, random: &mut Random) -> Option<(&'static str, Value)> {
        Some(match random.index(3) {
            0 => ("read", Value::Null),
            _ => ("add", json!(1)),
        })
    }

    fn apply_op(&mut self, _: usize, f: &str, _: &Value) -> Option<Value> {
        if f == "read" {
            return Some(json!(self.0));
        }
        self.0 += 1;
        Some(Value::Null)
    }
}

/// A value and its revision.
struct SimulatedRegister(Value, u64);

fn versioned_register_history() -> History {
    simulate_history(
        model_header("versioned-register"),
        SimulatedRegister(Value::Null, 0),
        &[],
    )
}

impl SimulatedObject for SimulatedRegister {
    fn next_op(&mut self, _: usize, random: &mut Random) -> Option<(&'static str, Value)> {
        Some(match random.index(3) {
            0 => ("read", Value::Null),
            1 => ("cas", json!([self.0, random.index(5)])),
            _ => ("write", json!(random.index(5))),
        })
    }

    fn apply_op(&mut self, _: usize, f: &str, input: &Value) -> Option<Value> {
        match f {
            "read" => return Some(json!({"value": self.0, "revision": self.1})),
            "cas" if input[0] != self.0 => return None,
            "cas" => self.0 = input[1].clone(),
            _ => self.0 = input.clone(),
        }
        self.1 += 1;
        Some(json!({"revision": self.1}))
    }
}

/// A simulated etcd: the `get` result of each key, and the store's revision.
struct SimulatedEtcd(Vec<Option<Value>>, u64);

fn etcd_history() -> History {
    simulate_history(model_header("etcd"), SimulatedEtcd(vec![None; 100], 1), &[])
}

impl SimulatedObject for SimulatedEtcd {
    fn next_op(&mut self, _: usize, random: &mut Random) -> Option<(&'static str, Value)> {
        let key = random.index(self.0.len());
        Some(match random.index(3) {
            0 => ("put", json!({"key": key.to_string(), "value": self.1})),
            _ => ("get", json!({"key": key.to_string()})),
        })
    }

    fn apply_op(&mut self, _: usize, f: &str, input: &Value) -> Option<Value> {
        let key = input["key"].as_str()?;
        let held = &mut self.0[key.parse::<usize>().ok()?];
        if f == "get" {
            let kvs: Vec<&Value> = held.iter().collect();
            return Some(json!({"revision": self.1, "count": kvs.len(), "kvs": kvs}));
        }
        self.1 += 1;
        let version = held
            .as_ref()
            .map_or(0, |held| held["version"].as_u64().unwrap_or(0))
            + 1;
        let value = &input["value"];
        *held = Some(json!({"key": key, "value": value, "revision": self.1, "version": version}));
        Some(json!({"revision": self.1}))
    }
}
