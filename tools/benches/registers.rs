//! Benchmarks linearizability checking of registers and maps under concurrent clients.
//! Violation construction is excluded.

use checkers::Budget;
use checkers::linearizable::is_linearizable;
use checkers::linearizable::models::{Kv, Register};
use history::{Event, Header, History, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

use benches::{Benchmark, Table, measure};

use crate::support::{Random, verdict_name};

/// The data type under test.
#[derive(Clone, Copy)]
pub enum DataType {
    /// Reads and writes of numbers, and cas if the values repeat.
    Register,
    /// Gets, puts and appends of strings.
    Log,
}

/// The parameters of a generated history.
#[derive(Clone, Copy)]
pub struct RegisterLoad {
    data_type: DataType,
    ops: u64,
    clients: u64,
    keys: u64,
    /// The number of distinct values; `None` if every write is unique.
    values: Option<u64>,
    /// The number of writes without a response.
    crashes: u64,
    /// Whether one late read returns the first value, or null if values repeat.
    stale: bool,
}

impl RegisterLoad {
    /// Adds a stale read near the end.
    pub const fn with_a_stale_read(self) -> RegisterLoad {
        RegisterLoad {
            stale: true,
            ..self
        }
    }
}

/// Registers with reads and writes, and cas if the values repeat.
pub const fn register_load(ops: u64, clients: u64, keys: u64, values: Option<u64>) -> RegisterLoad {
    RegisterLoad {
        data_type: DataType::Register,
        ops,
        clients,
        keys,
        values,
        crashes: 0,
        stale: false,
    }
}

pub const fn many_keys_load(data_type: DataType, values: Option<u64>) -> RegisterLoad {
    RegisterLoad {
        data_type,
        ..register_load(300_000, 20, 1_000, values)
    }
}

const ROWS: &[(&str, RegisterLoad)] = &[
    // A quarter of the operations are failed cas operations, which the checker drops.
    (
        "register, one key, 5 values, 10 clients",
        register_load(112_000, 10, 1, Some(5)),
    ),
    (
        "register, one key, 5 values, 30 clients",
        register_load(11_270, 30, 1, Some(5)),
    ),
    (
        "register, one key, unique values",
        register_load(1_000_000, 20, 1, None),
    ),
    (
        "register, one key, 5 values, 1,000 crashed writes",
        RegisterLoad {
            crashes: 1_000,
            ..register_load(10_000, 10, 1, Some(5))
        },
    ),
    (ON_TWO_CORES, many_keys_load(DataType::Register, Some(5))),
    (
        "kv, 1,000 keys, unique appends",
        many_keys_load(DataType::Log, None),
    ),
];

/// The name of the benchmark that is also measured on two cores.
const ON_TWO_CORES: &str = "register, 1,000 keys, 5 values";

/// Runs the register benchmarks.
pub fn run_benchmarks(table: &mut Table) {
    for &(name, load) in table.selected(ROWS, |row| row.0) {
        let history = generate_history(load);
        let check = match load.data_type {
            DataType::Register => is_linearizable::<Register>,
            DataType::Log => is_linearizable::<Kv>,
        };
        let mut on = |threads: usize, name: &str| {
            let budget = Budget::unlimited().on_threads(threads);
            let (cost, verdict) = measure(threads, || check(&history, &budget));
            let benchmark = Benchmark::of_history(name, &history);
            table.row(benchmark, cost, &verdict_name(verdict));
        };
        on(1, name);
        if name == ON_TWO_CORES {
            on(2, &format!("{name}, two cores"));
        }
    }
}

/// A pending operation: function, key, argument, and result once it has taken effect.
type Open = (&'static str, u64, Value, Option<Value>);

/// Simulates a linearizable register with closed-loop clients. Each operation takes effect at its
/// invocation or completion, at random.
pub fn generate_history(load: RegisterLoad) -> History {
    let mut builder = HistoryBuilder::new(Header::new("register", &[]));
    let mut random = Random(7);
    let mut below = move |limit: u64| random.below(limit);
    let mut state = vec![Value::Null; load.keys as usize];
    let mut open: Vec<Option<Open>> = vec![None; load.clients as usize];
    let mut process: Vec<u64> = (0..load.clients).collect();
    let (mut time, mut invoked, mut written, mut crashed) = (0, 0, 0u64, 0);
    let mut stale = load.stale;
    let mut push = |process: u64, kind, f: &str, key: u64, value: Value| {
        time += 1_000;
        let event = Event::new(time, Process::Number(process), kind, f, value).with_key(key);
        builder.push(&event).expect("a consistent history");
    };
    while invoked < load.ops {
        let client = below(load.clients) as usize;
        if let Some((f, key, input, early)) = open[client].take() {
            let process_id = process[client];
            if f == "write" && crashed * load.ops < load.crashes * invoked {
                crashed += 1;
                if early.is_none() && invoked % 2 == 0 {
                    apply_register_op(f, &mut state[key as usize], &input);
                }
                push(process_id, Kind::Info, f, key, Value::Null);
                process[client] += load.clients;
            } else {
                let is_stale = stale && matches!(f, "read" | "get") && invoked > load.ops / 10 * 9;
                stale &= !is_stale;
                let first = load.values.map_or(json!(1), |_| Value::Null);
                match early.or_else(|| apply_register_op(f, &mut state[key as usize], &input)) {
                    Some(_) if is_stale => push(process_id, Kind::Ok, f, key, first),
                    Some(output) => push(process_id, Kind::Ok, f, key, output),
                    None => push(process_id, Kind::Fail, f, key, input),
                }
            }
        }
        invoked += 1;
        let key = below(load.keys);
        let mut value = || {
            written += 1;
            let value = load.values.map_or(written, &mut below);
            match load.data_type {
                DataType::Register => json!(value),
                DataType::Log => json!(format!("x {value} y")),
            }
        };
        let (f, input) = match (load.data_type, invoked % 6, load.values) {
            (DataType::Register, 0 | 3, _) => ("read", Value::Null),
            (DataType::Register, 1 | 4, Some(_)) => ("cas", json!([value(), value()])),
            (DataType::Register, ..) => ("write", value()),
            (_, 0 | 2 | 4, _) => ("get", Value::Null),
            (DataType::Log, 1 | 3, _) => ("append", value()),
            _ => ("put", value()),
        };
        push(process[client], Kind::Invoke, f, key, input.clone());
        let early = (below(2) == 0).then(|| apply_register_op(f, &mut state[key as usize], &input));
        open[client] = Some((f, key, input, early.flatten()));
    }
    builder.finish()
}

fn apply_register_op(f: &str, state: &mut Value, input: &Value) -> Option<Value> {
    match f {
        "read" | "get" => return Some(state.clone()),
        "write" | "put" => *state = input.clone(),
        "append" => {
            let before = state.as_str().unwrap_or_default();
            *state = json!(before.to_owned() + input.as_str().unwrap_or_default());
        }
        _ if input[0] == *state => *state = input[1].clone(),
        _ => return None,
    }
    Some(input.clone())
}
