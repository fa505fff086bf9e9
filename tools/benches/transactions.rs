//! Benchmarks the transaction checkers: on lists from correct and deliberately faulty databases,
//! and on registers at strict and weak isolation levels.

use std::fmt::Write as _;

use benches::{Benchmark, Table};
use checkers::{Budget, CheckResult, find};
use history::History;
use serde_json::Value;

use crate::register_transactions;
use crate::support::temp_file;
use testing::simulator::{self, Database, Load};

/// The number of list-append transactions.
const TXNS: u64 = 300_000;

/// The list-append benchmarks and their simulated databases.
const LISTS: &[(&str, Database)] = &[
    ("list-append", Database::StrictSerializable),
    (
        "list-append, snapshot isolation",
        Database::SnapshotIsolation,
    ),
    ("list-append, stale reads", Database::StaleReads),
    ("list-append, read uncommitted", Database::ReadUncommitted),
];

/// Generates 100,000 register transactions.
type MakeHistory = fn() -> History;

/// The register benchmarks: name, history, and the isolation levels to check.
const REGISTERS: &[(&str, MakeHistory, &[&str])] = &[
    (
        "rw-register, sequential keys",
        || register_transactions::strict_serializable_history(100_000),
        &["strict-serializable"],
    ),
    (
        "rw-register",
        || register_history(Database::StrictSerializable),
        &["strict-serializable"],
    ),
    (
        "rw-register, snapshot isolation",
        || register_history(Database::SnapshotIsolation),
        &["snapshot-isolation", "serializable"],
    ),
];

fn register_history(database: Database) -> History {
    simulator::registers(Load::of(database, 100_000))
}

const FROM_TEXT: &str = "list-append, from EDN text";

/// Benchmarks of weak isolation levels that include parsing: name and level.
const WEAK: &[(&str, &str)] = &[
    ("read committed, from text", "read-committed"),
    ("causal, from text", "causal-cerone"),
];

/// Levels between read committed and serializable. The simulated database satisfies all but the
/// last, and its history has many cycles.
const INTERMEDIATE_LEVELS: &[&str] = &[
    "causal-cerone",
    "parallel-snapshot-isolation",
    "update-serializable",
];

/// Runs the transaction benchmarks.
pub fn run_benchmarks(table: &mut Table) {
    for &(name, database) in table.selected(LISTS, |row| row.0) {
        let history = simulator::history(Load::of(database, TXNS));
        let benchmark = Benchmark::of_history(name, &history);
        table.measure(benchmark, || {
            describe_verdict(&run_checker("append", &history))
        });
    }
    let make = || simulator::history(Load::of(Database::SnapshotIsolation, TXNS));
    measure_isolation_levels(table, "append", "list-append, ", make, INTERMEDIATE_LEVELS);
    if table.is_selected(FROM_TEXT) {
        measure_edn_parse_and_check(table);
    }
    for &(name, history, levels) in REGISTERS {
        measure_isolation_levels(table, "wr", &format!("{name}: "), history, levels);
    }
    let selected = table.selected(WEAK, |row| row.0);
    if !selected.is_empty() {
        measure_weak_isolation_levels(table, &selected);
    }
}

/// Benchmarks a checker on one history at each level. A row's name is `prefix` and the level.
fn measure_isolation_levels(
    table: &mut Table,
    checker: &str,
    prefix: &str,
    make: MakeHistory,
    levels: &[&str],
) {
    let rows: Vec<(&str, String)> = levels
        .iter()
        .map(|&level| (level, format!("{prefix}{level}")))
        .collect();
    let selected = table.selected(&rows, |(_, name)| name);
    if selected.is_empty() {
        return;
    }
    let mut history = make();
    for (level, name) in selected {
        let params = &mut history.header.params;
        params.insert("level".to_owned(), (*level).into());
        let benchmark = Benchmark::of_history(name, &history);
        table.measure(benchmark, || {
            describe_verdict(&run_checker(checker, &history))
        });
    }
}

fn run_checker(checker: &str, history: &History) -> CheckResult {
    let checker = find(checker).expect("a checker of this name");
    let budget = Budget::unlimited().on_threads(1);
    checkers::run(checker, history, &budget)
}

fn describe_verdict(checked: &CheckResult) -> String {
    let anomalies = checked.counts.iter().filter_map(|count| {
        let name = count.of.as_ref().filter(|_| count.name == "anomalies")?;
        Some(format!(" {name}={}", count.number))
    });
    checked.verdict.describe() + &anomalies.collect::<String>()
}

/// Benchmarks parsing and checking a list-append history in EDN.
fn measure_edn_parse_and_check(table: &mut Table) {
    let history = simulator::history(Load::of(Database::StrictSerializable, TXNS));
    let text = format_edn(&history);
    let benchmark = Benchmark::of_text(FROM_TEXT, TXNS as usize);
    let file = temp_file(text.as_bytes());
    drop((history, text));
    table.measure(benchmark, || {
        let read = history::read_path(file.path()).expect("a history");
        describe_verdict(&run_checker("append", &read.history))
    });
}

/// Formats a history as Jepsen's EDN.
fn format_edn(history: &History) -> String {
    let mut text = String::new();
    for (index, event) in history.events().enumerate() {
        write!(
            text,
            "{{:index {index}, :time {}, :type :{}, :process {}, :f :txn, :value ",
            event.time(),
            event.kind().name(),
            event.process(),
        )
        .expect("writing to a string");
        write_edn(&mut text, &event.value().to_json());
        text.push_str("}\n");
    }
    text
}

fn write_edn(text: &mut String, value: &Value) {
    match value {
        Value::Null => text.push_str("nil"),
        Value::String(name) => {
            text.push(':');
            text.push_str(name);
        }
        Value::Array(items) => {
            text.push('[');
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    text.push(' ');
                }
                write_edn(text, item);
            }
            text.push(']');
        }
        other => write!(text, "{other}").expect("writing to a string"),
    }
}

/// Benchmarks parsing Plume's format and checking weak isolation levels.
fn measure_weak_isolation_levels(table: &mut Table, selected: &[&(&str, &str)]) {
    let text = register_transactions::generate_plume(TXNS);
    let file = temp_file(text.as_bytes());
    drop(text);
    for &&(name, level) in selected {
        let benchmark = Benchmark::of_text(name, TXNS as usize);
        table.measure(benchmark, || {
            let mut history = history::read_path(file.path()).expect("a history").history;
            let params = &mut history.header.params;
            params.insert("level".to_owned(), level.into());
            params.insert("session_order".to_owned(), "always".into());
            describe_verdict(&run_checker("wr", &history))
        });
    }
}
