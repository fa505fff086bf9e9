//! Public histories with known verdicts, generated or taken from other tools' tests.
//!
//! `tests/public` holds the files whose licence lets us redistribute them. `$SCHISM_HISTORIES`
//! may name a directory with more, indexed the same way.

use std::path::{Path, PathBuf};

use checkers::Verdict;
use history::{History, Kind, Outcome};
use serde_json::Value;

use crate::run_checker;

/// A public history and its entry in the index.
pub struct PublicHistory {
    /// The path of the history file.
    pub path: PathBuf,
    /// The file's relative path, as listed in the index.
    pub name: String,
    /// The file format, as listed in the index.
    pub format: String,
    /// The model or property that the expected verdict refers to.
    pub model: String,
    /// The expected verdict, as written in the index.
    pub expected: String,
    /// The source of the verdict, or the anomalies found.
    pub note: String,
}

impl PublicHistory {
    /// Reads the history from its file.
    pub fn read(&self) -> History {
        let read = if self.name.ends_with("etcd_095.log") {
            // The cluster did not start and the log is empty, so its format cannot be detected.
            read_as(&self.path, "log")
        } else {
            history::read_path(&self.path)
        };
        let read = read.unwrap_or_else(|error| panic!("{}: {error}", self.name));
        let warnings = read.warnings;
        assert!(warnings.is_empty(), "{}: {warnings:?}", self.name);
        read.history
    }

    /// Whether the index lists the history as linearizable; `None` if its verdict is about another
    /// property.
    pub fn is_linearizable(&self) -> Option<bool> {
        match self.expected.as_str() {
            "NOT-linearizable" => Some(false),
            text if text.starts_with("linearizable") => Some(true),
            _ => None,
        }
    }

    /// The violated isolation levels, from the index's `INVALID for: a,b`.
    pub fn violated_levels(&self) -> Vec<&str> {
        let levels = self.expected.strip_prefix("INVALID for: ");
        levels.map_or(Vec::new(), |levels| levels.split(',').collect())
    }
}

fn read_as(path: &Path, format: &str) -> Result<history::Read, history::Error> {
    let options = history::Options {
        format: Some(format.to_owned()),
        ..history::Options::default()
    };
    history::read_path_with(path, &options)
}

/// `$SCHISM_HISTORIES`, or the public histories in the repository.
fn histories_dir() -> PathBuf {
    let bundled = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/public");
    std::env::var_os("SCHISM_HISTORIES").map_or(bundled, PathBuf::from)
}

/// All histories with known verdicts, in the order of the index.
pub fn histories() -> Vec<PublicHistory> {
    histories_in(&histories_dir())
}

fn histories_in(dir: &Path) -> Vec<PublicHistory> {
    let index = std::fs::read_to_string(dir.join("INDEX.tsv")).expect("an index");
    let entry = |line: &str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let field = |at: usize| fields.get(at).copied().unwrap_or_default().to_owned();
        PublicHistory {
            path: dir.join(fields[0]),
            name: field(0),
            format: field(1),
            model: field(2),
            expected: field(3),
            note: field(7),
        }
    };
    index.lines().skip(1).map(entry).collect()
}

/// Counts the operations in a file by text matching, without the parser.
fn count_ops_in_text(format: &str, text: &str) -> usize {
    let words = |word: &str| text.matches(word).count();
    match format {
        "jepsen-log-text" => words(":invoke"),
        "json" => words("\"type\":\"invoke\""),
        "awdit-test-text" => {
            let parts = text
                .split("=====")
                .flat_map(|session| session.split("-----"));
            parts.filter(|txn| !txn.trim().is_empty()).count()
        }
        format if format.starts_with("plume") => {
            let lines = text.lines().filter(|line| !line.trim().is_empty());
            let mut txns: Vec<&str> = lines.filter_map(|line| line.rsplit(',').next()).collect();
            txns.sort_unstable();
            txns.dedup();
            txns.len()
        }
        _ => text
            .split(":type")
            .skip(1)
            .filter(|rest| rest.trim_start().starts_with(":invoke"))
            .count(),
    }
}

/// Sets the header parameters that the index's model column implies: the initial value, and the
/// meaning of nil reads.
fn set_model_params(history: &mut History, model: &str) {
    let params = &mut history.header.params;
    if model.contains("init=0") {
        params.insert("initial".to_owned(), 0.into());
    }
    if model.contains("init=nil") {
        params.insert("initial".to_owned(), Value::Null);
    }
    if model.contains("strict nil reads") {
        params.insert("nil_reads".to_owned(), "value".into());
    }
    if model.contains("nil read = wildcard") {
        params.insert("nil_reads".to_owned(), "unknown".into());
    }
}

/// Covers register, map and lock histories from Knossos and Porcupine, and generated ones.
#[test]
fn linearizability_histories_have_the_expected_verdicts() {
    let mut checked = 0;
    for public in histories() {
        let expected = match (public.model.as_str(), public.expected.as_str()) {
            ("mutex", "INVALID") => Verdict::Invalid,
            ("cas-register", "valid") => Verdict::Valid,
            _ => match public.is_linearizable() {
                Some(true) => Verdict::Valid,
                Some(false) => Verdict::Invalid,
                None => continue,
            },
        };
        let mut history = public.read();
        let happened = history.ops().any(|op| op.outcome() != Outcome::Fail);
        if expected == Verdict::Valid && !happened {
            // All operations failed, so there is nothing to check.
            continue;
        }
        set_model_params(&mut history, &public.model);
        let found = run_checker("linearizable", &history);
        assert_eq!(found.verdict, expected, "{} {found:?}", public.name);
        checked += 1;
    }
    assert!(checked > 300, "{checked}");
}

/// Every model in the index is tested in this file, in `levels` or in `transactions`.
#[test]
fn every_public_history_has_a_tested_model() {
    let families = [
        "cas-register",
        "kv",
        "mutex",
        "set",
        "set-full",
        "counter",
        "bank",
        "long-fork",
        "list-append",
        "rw-register",
    ];
    for public in histories() {
        let family = public.model.split(' ').next().unwrap_or_default();
        assert!(
            families.contains(&family),
            "{} {}",
            public.name,
            public.model
        );
    }
}

/// Checks set, counter, bank and long-fork histories if they are available; their licence does not
/// allow bundling them.
#[test]
fn collection_histories_have_the_expected_verdicts() {
    let mut checked = 0;
    for public in histories() {
        let mut words = public.model.split(' ');
        let name = words.next().unwrap_or_default();
        if !["set", "set-full", "counter", "bank", "long-fork"].contains(&name) {
            continue;
        }
        let mut history = public.read();
        if let (Some("--group-size"), Some(size)) = (words.next(), words.next()) {
            let size: u64 = size.parse().expect("a number");
            let params = &mut history.header.params;
            params.insert("group_size".to_owned(), size.into());
        }
        let found = run_checker(name, &history);
        let verdict = match public.expected.as_str() {
            // elle-cli passes a counter that was never read; schism finds no evidence in it.
            "valid"
                if found.counted("additions").is_some() && found.counted("reads") == Some(0) =>
            {
                let Verdict::Unknown(_) = found.verdict else {
                    panic!("{}: {found:?}", public.name);
                };
                checked += 1;
                continue;
            }
            "valid" => Verdict::Valid,
            "INVALID" => Verdict::Invalid,
            other => panic!("{}: {other}", public.name),
        };
        assert_eq!(found.verdict, verdict, "{}: {found:?}", public.name);
        checked += 1;
    }
    assert!(matches!(checked, 0 | 9), "{checked}");
}

#[test]
fn violated_levels_are_parsed_from_the_index() {
    let all = histories();
    let violated = |at: &PublicHistory| at.violated_levels().contains(&"serializable");
    assert!(all.iter().any(violated));
}

#[test]
fn every_public_history_is_parsed_completely() {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/public");
    for public in histories().into_iter().chain(histories_in(&own)) {
        let text = std::fs::read_to_string(&public.path).expect("a text");
        let history = public.read();
        let expected = count_ops_in_text(&public.format, &text);
        assert_eq!(history.ops().count(), expected, "{}", public.name);
        let completions = history.events().filter(|event| {
            matches!(event.kind(), Kind::Ok | Kind::Fail) && event.partner().is_none()
        });
        assert_eq!(completions.count(), 0, "{}", public.name);
    }
}
