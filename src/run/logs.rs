//! Scans the server logs at the end of a run, while the nodes still exist.
//!
//! The `log-pattern` checker reads no files, so that a history can be rechecked anywhere. This
//! module records its input: for each log, the patterns searched for and the first matching line of
//! each kind.

pub mod expected;
pub mod follow;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use checkers::log_pattern::{MUST, MUST_NOT, RESOURCE_MUST_NOT, normalize};
use cluster::{Cluster, Error, Node};
use history::{Event, Header};
use regex::bytes::RegexSet;
use serde_json::{Value, json};
use systems::System;
use tokio::sync::mpsc;

use super::deploy::{self, Layout};
use super::error::StageError;
use super::exits::observed;
use crate::suite::{Cell, VAULT};
use expected::{Excuse, ExpectedErrors};

/// How long reading one log may take.
const READ_WITHIN: Duration = Duration::from_secs(20);
/// How many different lines are recorded for one pattern in one log.
const KINDS_MAX: usize = 50;
/// Of a line that was found so many characters are recorded.
const TEXT_CHARS: usize = 400;
/// A longer line is looked through in pieces, so that a server may write one without end.
const PIECE_BYTES: usize = 1 << 20;
/// How much of a piece belongs to the next one, too: what is looked for may lie between them.
const OVERLAP_BYTES: usize = 4 << 10;

/// What to look for.
pub struct Patterns {
    texts: Vec<String>,
    set: RegexSet,
}

impl Patterns {
    /// Those that the header of a history names for the checker.
    ///
    /// # Errors
    /// One is no regular expression.
    fn of(header: &Header, params: &[&str]) -> Result<Patterns, StageError> {
        let named = |param| header.params.get(param).and_then(Value::as_array);
        let named = params.iter().copied().filter_map(named).flatten();
        Patterns::new(named.filter_map(Value::as_str).map(str::to_owned).collect())
    }

    fn new(texts: Vec<String>) -> Result<Patterns, StageError> {
        let set = RegexSet::new(&texts)?;
        Ok(Patterns { texts, set })
    }
}

/// Looks through the logs of all servers and the resource, those of their services and all others below their
/// folders, and reports each as an event of the history.
///
/// # Errors
/// Which log could not be read, and why. The others were looked through.
pub async fn look(
    cluster: &Cluster,
    cell: &Cell,
    layout: &Layout,
    header: &Header,
    expected_errors: &ExpectedErrors,
    sink: &mpsc::UnboundedSender<Event>,
) -> Result<(), StageError> {
    let mut trouble = Ok(());
    // What our own programs say on a server is not said by the system.
    let ours = deploy::HELPERS.map(deploy::log_of);
    let of_servers = Patterns::of(header, &[MUST_NOT, MUST])?;
    let of_resource = Patterns::of(header, &[RESOURCE_MUST_NOT])?;
    let servers = layout.system_nodes().filter_map(|name| cluster.node(name));
    let resource = cluster.node(VAULT).map(|node| (node, &of_resource));
    for (node, patterns) in servers.map(|node| (node, &of_servers)).chain(resource) {
        let files = node.find(".log").await.map_err(StageError::node(node))?;
        for file in files.into_iter().filter(|file| !ours.contains(file)) {
            let expected = expected_errors.ranges(node.name(), &file);
            let definition = cell.definition(node.name());
            let read = tokio::time::timeout(
                READ_WITHIN,
                read(node, &file, patterns, definition, &expected),
            )
            .await;
            match read {
                Ok(Ok(log)) => {
                    // The recorder outlives this.
                    let _ = sink.send(observed("log", node.name(), log.value(&file)));
                }
                Ok(Err(error)) => trouble = Err(StageError::service(node, &file)(error)),
                Err(_) => {
                    trouble = Err(StageError::LogTimeout {
                        node: node.name().to_owned(),
                        file: file.clone(),
                        within: READ_WITHIN,
                    });
                }
            }
        }
    }
    trouble
}

/// Scans one log. Within the `expected` byte ranges, the excused matches of the system's
/// patterns are recorded separately.
async fn read<'p>(
    node: &Node,
    file: &str,
    patterns: &'p Patterns,
    system: &'p System,
    expected: &[(Range<u64>, Excuse)],
) -> Result<Log<'p>, Error> {
    let mut log = Log::new(patterns);
    let mut offset = 0;
    loop {
        let mut piece = node.fetch_from(file, offset).await?;
        if piece.is_empty() {
            log.end();
            return Ok(log);
        }
        let bounds = expected
            .iter()
            .flat_map(|(range, _)| [range.start, range.end]);
        if let Some(next) = bounds.filter(|&bound| bound > offset).min() {
            piece.truncate((next - offset) as usize);
        }
        let current = expected.iter().filter(|(range, _)| range.contains(&offset));
        log.excused = match current.map(|(_, excuse)| excuse).max() {
            Some(Excuse::Panics) => system.bad_log(),
            Some(Excuse::FatalErrors) => system.own_bad_log(),
            None => &[],
        };
        offset += piece.len() as u64;
        log.take(&piece);
    }
}

/// What was found in a log so far.
struct Log<'p> {
    patterns: &'p Patterns,
    /// The patterns whose matches a fault explains at this place in the log.
    excused: &'p [String],
    excused_matches: u64,
    first_excused: Option<String>,
    lines: u64,
    found: Vec<Option<PatternMatches>>,
    /// The beginning of a line of which the rest has not been read.
    begun: Vec<u8>,
    /// Whether that was preceded by other pieces of the same line.
    continued: bool,
}

/// The matches of one pattern in one log.
#[derive(Default)]
struct PatternMatches {
    count: u64,
    /// The last line in which it was found.
    last: u64,
    /// The number and text of the first of each kind of matching line, and of the newest match.
    lines: Vec<(u64, String)>,
    /// The normalized text of all of them but the newest, which may continue on the next line.
    kinds: BTreeSet<String>,
}

impl PatternMatches {
    /// The lines without the newest if that repeats an earlier kind.
    fn distinct(&self) -> &[(u64, String)] {
        match self.lines.split_last() {
            Some(((_, newest), earlier)) if self.kinds.contains(&normalize(newest)) => earlier,
            _ => &self.lines,
        }
    }

    fn add(&mut self, number: u64, line: &[u8]) {
        self.count += 1;
        self.last = number;
        if self.kinds.len() < KINDS_MAX {
            self.lines
                .pop_if(|(_, newest)| !self.kinds.insert(normalize(newest)));
            self.lines.push((number, clipped(line)));
        }
    }
}

impl<'p> Log<'p> {
    fn new(patterns: &'p Patterns) -> Log<'p> {
        Log {
            patterns,
            excused: &[],
            excused_matches: 0,
            first_excused: None,
            lines: 0,
            found: patterns.texts.iter().map(|_| None).collect(),
            begun: Vec::new(),
            continued: false,
        }
    }

    /// Takes what comes next in the file.
    fn take(&mut self, mut piece: &[u8]) {
        while let Some(end) = piece.iter().position(|&byte| byte == b'\n') {
            let (rest, next) = (&piece[..end], &piece[end + 1..]);
            if self.begun.is_empty() && rest.len() <= PIECE_BYTES {
                self.line(rest);
            } else {
                self.begin(rest);
                self.end();
            }
            piece = next;
        }
        self.begin(piece);
    }

    /// Takes more of a line that has not ended.
    fn begin(&mut self, mut more: &[u8]) {
        while self.begun.len() + more.len() > PIECE_BYTES {
            let (now, later) = more.split_at(PIECE_BYTES - self.begun.len());
            self.begun.extend_from_slice(now);
            let piece = std::mem::take(&mut self.begun);
            self.line(&piece);
            self.begun = piece[piece.len() - OVERLAP_BYTES..].to_vec();
            self.continued = true;
            more = later;
        }
        self.begun.extend_from_slice(more);
    }

    /// Ends a line that has begun.
    fn end(&mut self) {
        let line = std::mem::take(&mut self.begun);
        if !line.is_empty() {
            self.line(&line);
        }
        self.continued = false;
    }

    /// Looks through a line, or the next piece of one.
    fn line(&mut self, line: &[u8]) {
        if self.continued {
            // From the second byte on, for a piece does not begin where its line does.
            return self.search(line, 1);
        }
        // A panic of Rust says where it was, a colon, and on the next line why.
        for found in self.found.iter_mut().flatten() {
            if let Some((number, text)) = found.lines.last_mut()
                && *number == self.lines
                && text.ends_with(':')
            {
                *text = format!("{text} {}", clipped(line));
            }
        }
        self.lines += 1;
        self.search(line, 0);
    }

    fn search(&mut self, line: &[u8], from: usize) {
        for pattern in &self.patterns.set.matches_at(line, from) {
            if self.excused.contains(&self.patterns.texts[pattern]) {
                self.excused_matches += 1;
                self.first_excused.get_or_insert_with(|| clipped(line));
                continue;
            }
            let found = self.found[pattern].get_or_insert_default();
            if found.last != self.lines {
                found.add(self.lines, line);
            }
        }
    }

    /// The value of the observer's event `log`.
    fn value(&self, file: &str) -> Value {
        let found = self.patterns.texts.iter().zip(&self.found);
        let found = found.filter_map(|(pattern, found)| {
            let found = found.as_ref()?;
            let ((line, text), others) = found.distinct().split_first()?;
            let mut value =
                json!({ "pattern": pattern, "count": found.count, "line": line, "text": text });
            if !others.is_empty() {
                value["others"] = others
                    .iter()
                    .map(|(line, text)| json!({ "line": line, "text": text }))
                    .collect();
            }
            Some(value)
        });
        let mut value = json!({
            "file": file,
            "lines": self.lines,
            "looked_for": self.patterns.texts,
            "found": found.collect::<Vec<_>>(),
        });
        if let Some(line) = &self.first_excused {
            value["first_explained"] = line.as_str().into();
            value["explained_by_faults"] = self.excused_matches.into();
        }
        value
    }
}

fn clipped(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    text.chars().take(TEXT_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn looked(patterns: &[&str], text: &str, piece: usize) -> Value {
        let patterns = patterns.iter().map(|&pattern| pattern.to_owned());
        let patterns = Patterns::new(patterns.collect()).unwrap();
        let mut log = Log::new(&patterns);
        for piece in text.as_bytes().chunks(piece) {
            log.take(piece);
        }
        log.end();
        log.value("db.log")
    }

    #[test]
    fn lines_are_the_same_however_they_arrive() {
        let text = "ready\n\nthread 'a' panicked at x:\nfor a reason: \nthread 'b' panicked at y:\nhalf a li";
        let expected = json!({
            "file": "db.log",
            "lines": 6,
            "looked_for": ["panicked at", "^ready$", "gone", "li$"],
            "found": [
                {"pattern": "panicked at", "count": 2, "line": 3,
                    "text": "thread 'a' panicked at x: for a reason: ",
                 "others": [{"line": 5, "text": "thread 'b' panicked at y: half a li"}]},
                {"pattern": "^ready$", "count": 1, "line": 1, "text": "ready"},
                {"pattern": "li$", "count": 1, "line": 6, "text": "half a li"},
            ],
        });
        for piece in 1..=text.len() {
            let looked = looked(&["panicked at", "^ready$", "gone", "li$"], text, piece);
            assert_eq!(looked, expected, "in pieces of {piece}");
        }
        assert_eq!(looked(&["a"], "", 1)["lines"], 0);
    }

    #[test]
    fn a_line_without_end_is_looked_through_and_not_kept() {
        let filler = "x".repeat(PIECE_BYTES - 4);
        let text = format!("{filler}panic: here{filler}{filler}\npanic: there\n");
        let patterns = ["panic: here", "^panic", "^x"].map(str::to_owned);
        let patterns = Patterns::new(patterns.to_vec()).unwrap();
        let mut log = Log::new(&patterns);
        for piece in text.as_bytes().chunks(300_000) {
            log.take(piece);
            assert!(log.begun.len() <= PIECE_BYTES);
        }
        let value = log.value("db.log");
        let found = value["found"].as_array().unwrap().iter();
        let found: Vec<_> = found
            .map(|one| (one["count"].clone(), one["line"].clone()))
            .collect();
        assert_eq!(value["lines"], 2);
        assert_eq!(
            found,
            [(1, 1), (1, 2), (1, 1)].map(|(a, b)| (json!(a), json!(b)))
        );
    }

    /// Lines as the systems wrote them: what is reported, and what stands in the log of a server
    /// that does well, or is only under a fault.
    #[test]
    fn the_patterns_of_the_systems_tell_last_words_from_others() {
        let cases: &[(&str, &[&str], &[&str])] = &[
            (
                "conclave",
                &[
                    "thread 'raft' (23) panicked at conclave/node.rs:157:31:",
                    "error: /nodes/n1/conclave/log is damaged at byte 48: a wrong checksum",
                ],
                &["2026-12-17T05:59:46.057Z INFO n1 did not run for a while ms=4003"],
            ),
            (
                "etcd",
                &[
                    "panic: runtime error: index out of range [3] with length 3",
                    "fatal error: concurrent map writes",
                    "SIGSEGV: segmentation violation",
                    "2026-12-17 05:59:46.057939 C | etcdmain: walpb: crc mismatch",
                    r#"{"level":"fatal","ts":"2026-12-17T05:59:46.057Z","msg":"discovery failed"}"#,
                    "2026-12-17 05:59:46.057939 W | etcdserver: alarm CORRUPT raised by peer 8e9e05c5",
                ],
                &[
                    "2026-12-17 05:59:46.024612 I | embed: advertise client URLs = http://localhost:2379",
                    "2026-12-17 05:59:46.024612 E | etcdserver: publish error: etcdserver: request timed out",
                    r#"{"level":"warn","ts":"2026-12-17T05:59:46.057Z","msg":"apply request took too long"}"#,
                ],
            ),
        ];
        for (name, last_words, others) in cases {
            let system = systems::find(name).unwrap();
            let patterns: Vec<&str> = system.bad_log().iter().map(String::as_str).collect();
            let is_found = |line: &str| looked(&patterns, line, line.len())["found"] != json!([]);
            for line in *last_words {
                assert!(is_found(line), "{name}: {line}");
            }
            for line in *others {
                assert!(!is_found(line), "{name}: {line}");
            }
        }
    }
}
