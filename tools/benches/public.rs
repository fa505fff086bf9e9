//! Benchmarks linearizability checking on histories from other projects' tests. Violation
//! construction is excluded.

use std::path::{Path, PathBuf};

use benches::{Benchmark, Cost, Table, measure};
use checkers::Budget;
use checkers::linearizable::models::{Kv, Register};
use checkers::linearizable::{Model, is_linearizable};
use history::{History, Op, Options};

use crate::baseline;
use crate::support::verdict_name;
use crate::whole_map::{WholeMap, move_keys_into_values};

const ETCD: &str = "Porcupine's 102 etcd logs";
const KNOSSOS: &str = "Knossos' files";

/// Porcupine's key-value logs: benchmark name and file.
const KV: &[(&str, &str)] = &[
    ("Porcupine's kv log, 50 clients", "c50-ok.txt"),
    ("Porcupine's kv log, 50 clients, invalid", "c50-bad.txt"),
];

/// The logs that are checked without partitioning by key.
const KV_WHOLE: &[(&str, &str)] = &[
    ("Porcupine's kv log, not partitioned", "c10-ok.txt"),
    (
        "Porcupine's kv log, not partitioned, invalid",
        "c10-bad.txt",
    ),
];

/// Runs the benchmarks on public histories.
pub fn run_benchmarks(table: &mut Table) {
    let root = public_histories_dir();
    if table.is_selected(ETCD) {
        let logs = read_histories(&root.join("porcupine/jepsen"), "log");
        measure_linearizability_check::<Register>(table, ETCD, &logs);
        measure_todc_baseline(table, &logs);
    }
    for &(name, file) in table.selected(KV, |row| row.0) {
        let log = read_histories(&root.join("porcupine/kv").join(file), "edn");
        measure_linearizability_check::<Kv>(table, name, &log);
    }
    for &(name, file) in table.selected(KV_WHOLE, |row| row.0) {
        let log = read_histories(&root.join("porcupine/kv").join(file), "edn");
        let log: Vec<History> = log.iter().map(move_keys_into_values).collect();
        measure_linearizability_check::<WholeMap>(table, name, &log);
    }
    if table.is_selected(KNOSSOS) {
        let mut histories = read_histories(&root.join("knossos"), "edn");
        for history in &mut histories {
            let params = &mut history.header.params;
            params.insert("nil_reads".to_owned(), "unknown".into());
        }
        measure_linearizability_check::<Register>(table, KNOSSOS, &histories);
    }
}

/// `$SCHISM_HISTORIES`, or the public histories in the repository.
fn public_histories_dir() -> PathBuf {
    let bundled = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../checkers/tests/public");
    std::env::var_os("SCHISM_HISTORIES").map_or(bundled, PathBuf::from)
}

/// Reads a file, or a directory recursively. Skips missing paths and histories without a successful
/// operation.
fn read_histories(path: &Path, format: &str) -> Vec<History> {
    if let Ok(directory) = std::fs::read_dir(path) {
        let mut paths: Vec<PathBuf> = directory.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        return paths
            .iter()
            .flat_map(|path| read_histories(path, format))
            .collect();
    }
    if !path.exists() {
        return Vec::new();
    }
    let options = Options {
        format: Some(format.to_owned()),
        ..Options::default()
    };
    let read = history::read_path_with(path, &options);
    let read = read.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let has_success = read.history.ops().any(Op::is_ok);
    has_success.then_some(read.history).into_iter().collect()
}

/// Benchmarks `todc-utils` on register histories.
fn measure_todc_baseline(table: &mut Table, histories: &[History]) {
    let actions: Vec<_> = histories.iter().map(baseline::register_actions).collect();
    let (cost, valid) = measure(1, || {
        actions
            .iter()
            .filter(|actions| baseline::is_linearizable(actions))
            .count()
    });
    let ops = histories.iter().map(|history| history.ops().count()).sum();
    let benchmark = Benchmark::of_text("the 102 etcd logs by todc-utils", ops);
    let verdict = format!("{valid} valid, {} invalid", histories.len() - valid);
    table.row(benchmark, cost, &verdict);
}

/// Checks each history separately, and prints the total cost.
fn measure_linearizability_check<M: Model>(table: &mut Table, name: &str, histories: &[History]) {
    if histories.is_empty() {
        println!("{name}: skipped, histories not found");
        return;
    }
    let budget = Budget::unlimited().on_threads(1);
    let mut all = Benchmark::of_text(name, 0);
    let mut cost = Cost::default();
    let mut verdicts = Vec::new();
    for history in histories {
        let benchmark = Benchmark::of_history(name, history);
        let (of_one, verdict) = measure(1, || is_linearizable::<M>(history, &budget));
        all.ops += benchmark.ops;
        all.held_bytes += benchmark.held_bytes;
        cost.ms += of_one.ms;
        cost.peak_bytes = cost.peak_bytes.max(of_one.peak_bytes);
        verdicts.push(verdict_name(verdict));
    }
    let count = |word: &str| verdicts.iter().filter(|&&verdict| verdict == word).count();
    let words = ["valid", "invalid", "unknown"].map(|word| (count(word), word));
    let words = words.iter().filter(|(count, _)| *count > 0);
    let verdict: Vec<String> = words
        .map(|(count, word)| format!("{count} {word}"))
        .collect();
    table.row(all, cost, &verdict.join(", "));
}
