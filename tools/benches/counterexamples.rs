//! Benchmarks the whole linearizability checker, including counterexample construction, on the
//! histories of [`registers`] and [`objects`] with one violation added.

use checkers::{Budget, find};
use history::{Event, History, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

use benches::{Benchmark, Table};

use crate::objects;
use crate::registers::{self, DataType, RegisterLoad};

/// Benchmark name, model and load.
const REGISTERS: &[(&str, &str, RegisterLoad)] = &[
    (
        "counterexample: register, one key, 5 values",
        "register",
        registers::register_load(100_000, 10, 1, Some(5)),
    ),
    (
        "counterexample: register, one key, unique values",
        "register",
        registers::register_load(1_000_000, 20, 1, None),
    ),
    (
        "counterexample: kv, 1,000 keys, unique appends",
        "kv",
        registers::many_keys_load(DataType::Log, None),
    ),
];

/// The benchmarks of [`objects`] that are repeated with a violation.
const OBJECTS: &[&str] = &["fenced-mutex", "fifo-queue", "semaphore, 5 permits"];

/// Runs the counterexample benchmarks.
pub fn run_benchmarks(table: &mut Table) {
    for &(name, model, load) in table.selected(REGISTERS, |row| row.0) {
        let load = load.with_a_stale_read();
        measure_counterexample(table, name, model, registers::generate_history(load));
    }
    for &(name, make, _) in objects::ROWS {
        let title = format!("counterexample: {name}");
        if OBJECTS.contains(&name) && table.is_selected(&title) {
            let generated = make();
            let model = generated.header.workload.clone();
            measure_counterexample(table, &title, &model, copy_with_violation(&generated, name));
        }
    }
}

fn measure_counterexample(table: &mut Table, name: &str, model: &str, mut history: History) {
    let params = &mut history.header.params;
    params.insert("model".to_owned(), json!(model));
    let checker = find("linearizable").expect("the checker");
    let budget = Budget::unlimited().on_threads(1);
    table.measure(Benchmark::of_history(name, &history), || {
        let checked = checkers::run(checker, &history, &budget);
        let rows = checked
            .counterexample
            .map_or(0, |counterexample| counterexample.rows.len());
        format!("{} in {rows} lines", checked.verdict.describe())
    });
}

/// Copies a history, and inserts a violation near its end.
fn copy_with_violation(history: &History, name: &str) -> History {
    let mut builder = HistoryBuilder::new(history.header.clone());
    let mut push = |event: &Event| builder.push(event).expect("a consistent history");
    for event in history.events() {
        push(&event.to_event());
        if event.index() != history.len() / 10 * 9 {
            continue;
        }
        for (client, (f, input, output)) in (1_000..).zip(violating_ops(name)) {
            for (kind, value) in [(Kind::Invoke, input), (Kind::Ok, output)] {
                let event = Event::new(event.time(), Process::Number(client), kind, f, value);
                push(&event.with_key("x"));
            }
        }
    }
    builder.finish()
}

fn violating_ops(name: &str) -> Vec<(&'static str, Value, Value)> {
    let grant = |token: u64| ("acquire", Value::Null, json!({"token": token}));
    let read = |f, output| (f, Value::Null, output);
    match name {
        "semaphore, 5 permits" => (0..6).map(grant).collect(),
        _ if name.contains("mutex") => vec![grant(10_000_000), grant(10_000_001)],
        _ => vec![read("dequeue", json!(1))],
    }
}
