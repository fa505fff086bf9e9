//! The corpus in `tests/corpus`: one stored run of each cell, reduced to what `schism check` reads.
//! It tests a change to the verdict rules on real histories, without a cluster.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use client_protocol::masking::Mask;
use regex::Regex;
use serde_json::{Value, json};

use crate::cell::{Cell, ROOT};
use crate::details::Run;
use crate::support::schism;

const HISTORY: &str = "history.jsonl.zst";
const RESULT: &str = "result.json";

fn corpus_dir() -> PathBuf {
    Path::new(ROOT).join("tests/corpus")
}

fn dir_of(cell: &Cell) -> PathBuf {
    corpus_dir().join(&cell.suite).join(&cell.id)
}

/// Asserts that a stored run has its cell's outcome and its recorded violations.
pub fn judge(cell: &Cell) {
    let stored = dir_of(cell);
    assert!(
        stored.is_dir(),
        "record this cell: SCHISM_BLESS=1 cargo test --test cells -- --include-ignored run::{}::{}",
        cell.suite,
        cell.id
    );
    let recorded = violations(&fs::read_to_string(stored.join(RESULT)).unwrap());
    let out = schism(&stored, &["check", "--json", "."]);
    assert_eq!(
        (out.code, &violations(&out.stdout)),
        (cell.exit_code(), &recorded),
        "{}{}",
        schism(&stored, &["check", "."]).stdout,
        out.stderr
    );
    assert_migration_agrees(&stored, &out.stdout);
}

/// Where a stored violation has the same text as today's, its migration must give the same fields.
fn assert_migration_agrees(stored: &Path, checked: &str) {
    let stored = records::results::read_result(stored).unwrap().unwrap();
    let mut checked: Value = serde_json::from_str(checked).unwrap();
    let properties: Vec<policy::Property> =
        serde_json::from_value(checked["properties"].take()).unwrap();
    for old in stored
        .properties
        .into_iter()
        .filter_map(|it| it.checked.counterexample)
    {
        let mut all = properties.iter().flat_map(|it| &it.checked.counterexample);
        if let Some(new) = all.find(|new| new.summary == old.summary) {
            assert_eq!((&new.gist, &new.anomaly), (&old.gist, &old.anomaly));
        }
    }
}

/// Masks every word of a stored history, because a hidden file may have any word as a value.
pub fn assert_masking_keeps_the_outcome(cell: &Cell) {
    let copy = unpacked_copy(&dir_of(cell));
    // The fingerprint of a known violation quotes a log, so it does not match the masked line.
    let result = copy.path().join(RESULT);
    let mut stored: Value = serde_json::from_slice(&fs::read(&result).unwrap()).unwrap();
    stored["known"] = json!([]);
    fs::write(result, stored.to_string()).unwrap();
    let path = copy.path().join("history.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    let word = Regex::new(r"[A-Za-z][\w-]{3,}").unwrap();
    let words = BTreeSet::from_iter(word.find_iter(&text).map(|word| word.as_str()));
    let mask = Mask::of_words(words.into_iter().take(2000)).unwrap();
    let verdicts = || {
        let out = schism(copy.path(), &["check", "--json", "."]);
        let result: Value = serde_json::from_str(&out.stdout).expect(&out.stderr);
        let properties = result["properties"].as_array().unwrap().iter();
        let verdicts = properties.map(|it| format!("{} {}", it["name"], it["verdict"]));
        (out.code, Vec::from_iter(verdicts))
    };
    let before = verdicts();
    systems::withheld::hide_in_file(&mask, &path).unwrap();
    assert_eq!(
        verdicts(),
        before,
        "{}",
        schism(copy.path(), &["check", "."]).stdout
    );
}

/// Edits outages into every stored history that has writes.
pub fn assert_outages_are_reported() {
    let (mut histories, mut edits, mut missed) = (0, 0, Vec::new());
    for cell in Cell::all() {
        let edit = || {
            let history = history::read_path(&dir_of(&cell).join(HISTORY))
                .unwrap()
                .history;
            history::each_workload(&history, |_, own| {
                vec![crate::outages::assert_reported(own)]
            })
        };
        match std::panic::catch_unwind(edit).map(|all| all.iter().sum::<usize>()) {
            Ok(0) => println!("{} has no write with an intact quorum", cell.id),
            Ok(count) => (histories, edits) = (histories + 1, edits + count),
            Err(_) => missed.push(cell.id),
        }
    }
    println!("{edits} outages in {histories} histories were reported");
    assert!(missed.is_empty() && histories > 100, "{missed:?}");
}

/// The fingerprints of the asserted properties in a result, or in the output of `check --json`.
fn violations(json: &str) -> BTreeSet<String> {
    let result: Value = serde_json::from_str(json).unwrap();
    let properties = result["properties"].as_array().unwrap().iter();
    let asserted = properties.filter(|it| it["asserted"] == true);
    asserted
        .filter_map(|it| Some(it["fingerprint"].as_str()?.to_owned()))
        .collect()
}

/// A copy of a stored run whose history is not compressed.
fn unpacked_copy(stored: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    let text = history::read_unpacked(&stored.join(HISTORY)).unwrap();
    fs::write(copy.path().join("history.jsonl"), text).unwrap();
    fs::copy(stored.join(RESULT), copy.path().join(RESULT)).unwrap();
    copy
}

/// Stores a run. An existing one is kept, because old histories also test compatibility.
pub fn record_if_missing(cell: &Cell, run: &Run) {
    let dir = dir_of(cell);
    if dir.exists() {
        return;
    }
    let mut result = json!(run.result);
    let blank = json!({
        "faults": [], "nodes": [], "environment": {}, "argv": [], "replay": "", "plan": "",
        "digests": {}, "notes": [],
    });
    for (field, value) in blank.as_object().unwrap() {
        result[field] = value.clone();
    }
    let properties = result["properties"].as_array_mut().unwrap();
    properties.retain(|it| it["fingerprint"].is_string());
    let history = without_host_paths(&run.read("history.jsonl"));
    fs::create_dir_all(&dir).unwrap();
    fs::write(
        dir.join(HISTORY),
        zstd::bulk::compress(history.as_bytes(), 15).unwrap(),
    )
    .unwrap();
    fs::write(dir.join(RESULT), without_host_paths(&format!("{result}\n"))).unwrap();
}

fn without_host_paths(text: &str) -> String {
    let temporary = regex::escape(std::env::temp_dir().to_str().unwrap());
    let paths = Regex::new(&format!(r"{}|{temporary}/[\w.-]+", regex::escape(ROOT)));
    paths.unwrap().replace_all(text, ".").into_owned()
}

/// Asserts that every stored run belongs to a cell, so that none goes unjudged.
pub fn assert_no_strays(cells: &[Cell]) {
    let known: BTreeSet<PathBuf> = cells.iter().map(dir_of).collect();
    let below = |dir: PathBuf| {
        fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    for dir in below(corpus_dir()).flat_map(below).flat_map(below) {
        assert!(known.contains(&dir), "{} has no cell", dir.display());
    }
}
