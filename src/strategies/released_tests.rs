//! The records of every release open, and lose nothing. Those releases wrote `tests/released/records.tar.zst`,
//! which has a directory for each commit. Add the records of a new release to it, and never regenerate the others.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use records::night::Night;
use records::result::RunResult;
use serde::Serialize;
use serde_json::Value;

use super::assess::record::Assessment;
use super::explore::record::Search;
use super::servers::record::ServerSweep;
use super::sweep::record::Sweep;
use crate::runner::store::{self, Record};

/// The words that a migration replaces with the name of a field, a unit or another word.
const REPLACED_WORDS: [&str; 11] = [
    "blind",
    "spot",
    "account",
    "warning",
    "context",
    "available",
    "but",
    "off",
    "held",
    "ms",
    "percent",
];

/// The unpacked files with this name, and the directory that has them.
fn stored(name: &str) -> (Vec<PathBuf>, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/records.tar.zst");
    let archive = zstd::Decoder::new(fs::File::open(archive).unwrap()).unwrap();
    tar::Archive::new(archive).unpack(dir.path()).unwrap();
    let mut files = records::inventory::files_below(dir.path()).unwrap();
    files.retain(|file| file.ends_with(name));
    assert!(!files.is_empty(), "{name}");
    (
        files.iter().map(|file| dir.path().join(file)).collect(),
        dir,
    )
}

/// Counts the words and numbers in all values. Unlike a comparison of fields, this follows a value that a migration moves.
fn count_words(value: &Value, counts: &mut BTreeMap<String, usize>) {
    let text = match value {
        Value::Array(items) => return items.iter().for_each(|item| count_words(item, counts)),
        Value::Object(fields) => {
            return fields.values().for_each(|field| count_words(field, counts));
        }
        // A field with its default value need not be written.
        Value::Null | Value::Bool(false) => return,
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    for word in text.split(|c: char| !c.is_alphanumeric()) {
        if !word.is_empty() && !REPLACED_WORDS.contains(&word) {
            *counts.entry(word.to_owned()).or_default() += 1;
        }
    }
}

fn assert_nothing_is_lost(file: &Path, loaded: &impl Serialize) {
    let mut old: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let new = serde_json::to_value(loaded).unwrap();
    // These only said which release wrote the file.
    for marker in ["schema", "counts_warnings"] {
        old.as_object_mut().unwrap().remove(marker);
    }
    let [mut before, mut after] = [BTreeMap::new(), BTreeMap::new()];
    count_words(&old, &mut before);
    count_words(&new, &mut after);
    before.retain(|word, count| after.get(word).is_none_or(|kept| kept < count));
    assert!(before.is_empty(), "{} loses {before:?}", file.display());
}

fn assert_records_open<R: Record>() {
    let (files, _dir) = stored(R::FILES[0]);
    for file in files {
        let record: R = store::read(file.parent().unwrap()).unwrap();
        assert_nothing_is_lost(&file, &record);
    }
}

#[test]
fn results_lose_nothing() {
    let (files, _dir) = stored("result.json");
    for file in files {
        let result = RunResult::from_json(&fs::read(&file).unwrap()).unwrap();
        assert_nothing_is_lost(&file, &result);
    }
}

#[test]
fn the_records_of_strategies_lose_nothing() {
    assert_records_open::<Search>();
    assert_records_open::<Sweep>();
    assert_records_open::<ServerSweep>();
    assert_records_open::<Assessment>();
}

#[test]
fn suite_runs_have_all_their_runs() {
    let (files, _dir) = stored("night.json");
    for file in files {
        let dir = file.parent().unwrap();
        let night = Night::read(dir).unwrap();
        let mut results = records::inventory::files_below(dir).unwrap();
        results.retain(|file| file.ends_with("result.json"));
        assert_eq!(
            night.runs.len() + night.attempts.len(),
            results.len(),
            "{}",
            file.display()
        );
    }
}

#[test]
fn plans_load() {
    let (files, _dir) = stored("plan.toml");
    for file in files {
        crate::definitions::suite::load(&file).unwrap();
    }
}

#[test]
fn a_stale_write_is_found_in_the_history_of_every_release() {
    let (files, _dir) = stored("history.jsonl");
    let checker = checkers::find("stale-writes").unwrap();
    for file in files
        .iter()
        .filter(|file| file.iter().any(|part| part == "frozen-holder"))
    {
        let history = history::read_path(file).unwrap().history;
        let found = checkers::run(checker, &history, &checkers::Budget::unlimited());
        let is_unfenced = !file.ends_with("fenced/history.jsonl");
        let expected = if is_unfenced {
            checkers::Verdict::Invalid
        } else {
            checkers::Verdict::Valid
        };
        assert_eq!(found.verdict, expected, "{}", file.display());
    }
}
