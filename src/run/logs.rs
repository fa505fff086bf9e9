//! Scans the server logs at the end of a run, while the nodes still exist.
//!
//! The `log-pattern` checker reads no files, so that a history can be rechecked anywhere. This
//! module records its input: for each log, the patterns searched for and the first matching line of
//! each kind.

mod exit_reason;
pub mod expected;
pub mod files;
pub mod follow;
pub mod last_output;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use anyhow::anyhow;
use checkers::log_pattern::{MUST, MUST_NOT, RESOURCE_MUST_NOT, normalize};
use cluster::{Cluster, Error, Node};
use history::{Event, Header};
use regex::bytes::RegexSet;
use serde_json::{Value, json};
use systems::System;
use tokio::sync::mpsc;

use super::context::RunContext;
use super::deploy::{self, Layout};
use super::error::{error_in, service_error};
use super::observations::observer_event;
use crate::definitions::services::service_names;
use crate::definitions::suite::{Cell, VAULT};
use expected::{ExpectedErrors, ExpectedKind};
use last_output::LastOutput;
use support::sharing::logs::EXIT_REASON;

/// The time limit for reading one log.
const READ_WITHIN: Duration = Duration::from_secs(20);
/// The maximum number of distinct lines recorded for one pattern in one log.
const KINDS_MAX: usize = 50;
/// The maximum number of characters recorded of a matching line.
const TEXT_CHARS: usize = 400;
/// Longer lines are scanned in chunks of this size, so that an endless line needs bounded memory.
const CHUNK_BYTES: usize = 1 << 20;
/// The overlap between chunks, so that a match across their boundary is found.
const OVERLAP_BYTES: usize = 4 << 10;

/// The observer event with the length of each log of a node when the workload begins.
pub const LOG_LENGTHS: &str = "log-lengths";

/// The events that tell the lines of the startup from those that may mark a milestone or explain a failure.
pub async fn lengths_before_workload(
    cluster: &Cluster,
    cell: &Cell,
    layout: &Layout,
) -> Vec<Event> {
    if cell.system.milestones().is_empty() && cell.system.cause_log().is_empty() {
        return Vec::new();
    }
    let mut events = Vec::new();
    for node in layout.system_nodes().filter_map(|name| cluster.node(name)) {
        let sizes = files::sizes(node, cell.system_on_node(node.name()));
        // The scan at the end reports a node whose logs cannot be read.
        if let Ok(Ok(sizes)) = tokio::time::timeout(READ_WITHIN, sizes).await {
            events.push(observer_event(
                LOG_LENGTHS,
                node.name(),
                Value::from_iter(sizes),
            ));
        }
    }
    events
}

/// The events that say why services exited.
pub async fn exit_reasons(cluster: &Cluster, cell: &Cell, output: LastOutput) -> Vec<Event> {
    let mut events = Vec::new();
    for node in cluster.nodes() {
        let services = service_names(cell, node.name());
        let services = services.iter().map(String::as_str).chain(deploy::HELPERS);
        let outputs = Vec::from_iter(services.map(deploy::log_file));
        let system = cell.system_on_node(node.name());
        for value in output.reasons(node, system, &outputs).await {
            events.push(observer_event(EXIT_REASON, node.name(), value));
        }
    }
    events
}

pub struct LogPatterns {
    texts: Vec<String>,
    set: RegexSet,
}

impl LogPatterns {
    /// The patterns in these parameters of a history's header.
    fn from_header(header: &Header, params: &[&str]) -> anyhow::Result<LogPatterns> {
        let named = |param| header.params.get(param).and_then(Value::as_array);
        let named = params.iter().copied().filter_map(named).flatten();
        LogPatterns::new(named.filter_map(Value::as_str).map(str::to_owned).collect())
    }

    fn new(texts: Vec<String>) -> anyhow::Result<LogPatterns> {
        let set = RegexSet::new(&texts)?;
        Ok(LogPatterns { texts, set })
    }
}

/// Scans the logs of the servers and the resource, and records one event
/// for each.
///
/// # Errors
/// The last log that could not be read. The others are still scanned.
pub async fn scan(
    cluster: &Cluster,
    run: &RunContext,
    header: &Header,
    expected_errors: &ExpectedErrors,
    sink: &mpsc::UnboundedSender<Event>,
) -> anyhow::Result<()> {
    let RunContext { cell, layout, .. } = run;
    let mut result = Ok(());
    // The logs of the harness's helpers are not the system's.
    let ours = deploy::HELPERS.map(deploy::log_file);
    let of_servers = LogPatterns::from_header(header, &[MUST_NOT, MUST])?;
    let of_resource = LogPatterns::from_header(header, &[RESOURCE_MUST_NOT])?;
    let servers = layout.system_nodes().filter_map(|name| cluster.node(name));
    let resource = cluster.node(VAULT).map(|node| (node, &of_resource));
    for (node, patterns) in servers.map(|node| (node, &of_servers)).chain(resource) {
        let definition = cell.system_on_node(node.name());
        let files = files::find(node, definition)
            .await
            .map_err(error_in(node.name()))?;
        for file in files.into_iter().filter(|file| !ours.contains(file)) {
            let mut expected = expected_errors.byte_ranges_in_log(node.name(), &file);
            if may_panic_in(definition, node.name(), &file) {
                expected.push((0..u64::MAX, ExpectedKind::MemoryErrors));
            }
            let read = scan_log(node, &file, patterns, definition, &expected);
            match tokio::time::timeout(READ_WITHIN, read).await {
                Ok(Ok(log)) => {
                    // Ignore failure: the recorder outlives the scan.
                    let _ = sink.send(observer_event(
                        "log",
                        node.name(),
                        log.to_event_value(&file),
                    ));
                }
                Ok(Err(error)) => result = Err(service_error(node, &file)(error)),
                Err(_) => {
                    let node = node.name();
                    result = Err(anyhow!(
                        "{node}: reading {file} timed out after {READ_WITHIN:?}"
                    ));
                }
            }
        }
    }
    result
}

/// Whether a log is the output of an application that is restarted however it exits. Such a program may
/// panic on purpose when it has lost its lease.
fn may_panic_in(system: &System, node: &str, file: &str) -> bool {
    system.services_on(node).any(|(name, service)| {
        service.may_always_exit()
            && system.is_output_matched(node, name)
            && deploy::log_file(name) == file
    })
}

/// Scans one log. Within the `expected` byte ranges, matches of the error patterns that a fault
/// explains are counted separately.
async fn scan_log<'p>(
    node: &Node,
    file: &str,
    patterns: &'p LogPatterns,
    system: &'p System,
    expected: &[(Range<u64>, ExpectedKind)],
) -> Result<LogScan<'p>, Error> {
    let mut log = LogScan::new(patterns);
    let mut offset = 0;
    loop {
        let mut chunk = node.fetch_from(file, offset).await?;
        if chunk.is_empty() {
            log.end_line();
            return Ok(log);
        }
        let bounds = expected
            .iter()
            .flat_map(|(range, _)| [range.start, range.end]);
        if let Some(next) = bounds.filter(|&bound| bound > offset).min() {
            chunk.truncate(usize::try_from(next - offset).unwrap_or(usize::MAX));
        }
        let current = expected.iter().filter(|(range, _)| range.contains(&offset));
        let excuse = current.map(|(_, excuse)| *excuse).max();
        log.excuses_memory_errors = excuse == Some(ExpectedKind::MemoryErrors);
        log.excused = match excuse {
            Some(ExpectedKind::Panics | ExpectedKind::MemoryErrors) => system.bad_log(),
            Some(ExpectedKind::FatalErrors) => system.own_bad_log(),
            None => &[],
        };
        offset += chunk.len() as u64;
        log.feed(&chunk);
    }
}

/// The state of the scan of one log.
struct LogScan<'p> {
    patterns: &'p LogPatterns,
    /// The patterns that are expected to match at the current offset because of a fault.
    excused: &'p [String],
    excuses_memory_errors: bool,
    excused_matches: u64,
    first_excused: Option<String>,
    lines: u64,
    found: Vec<Option<PatternMatches>>,
    /// The start of a line whose end has not been read yet.
    partial_line: Vec<u8>,
    /// Whether earlier chunks of the current line have been scanned.
    continued: bool,
}

/// The matches of one pattern in one log.
#[derive(Default)]
struct PatternMatches {
    count: u64,
    /// The number of the last matching line.
    last: u64,
    /// The line number and text of the first match of each distinct form, and of the newest match.
    lines: Vec<(u64, String)>,
    /// The normalized text of all `lines` but the newest, which may continue on the next line.
    kinds: BTreeSet<String>,
}

impl PatternMatches {
    /// The recorded lines, without the newest if it duplicates an earlier one after normalization.
    fn distinct_lines(&self) -> &[(u64, String)] {
        match self.lines.split_last() {
            Some(((_, newest), earlier)) if self.kinds.contains(&normalize(newest)) => earlier,
            _ => &self.lines,
        }
    }

    fn record_match(&mut self, number: u64, line: &[u8]) {
        self.count += 1;
        self.last = number;
        if self.kinds.len() < KINDS_MAX {
            self.lines
                .pop_if(|(_, newest)| !self.kinds.insert(normalize(newest)));
            self.lines.push((number, truncate_line(line)));
        }
    }
}

impl<'p> LogScan<'p> {
    fn new(patterns: &'p LogPatterns) -> LogScan<'p> {
        LogScan {
            patterns,
            excused: &[],
            excuses_memory_errors: false,
            excused_matches: 0,
            first_excused: None,
            lines: 0,
            found: patterns.texts.iter().map(|_| None).collect(),
            partial_line: Vec::new(),
            continued: false,
        }
    }

    /// Scans the next bytes of the file.
    fn feed(&mut self, mut chunk: &[u8]) {
        while let Some(end) = chunk.iter().position(|&byte| byte == b'\n') {
            let rest = &chunk[..end];
            let next = &chunk[end + 1..];
            if self.partial_line.is_empty() && rest.len() <= CHUNK_BYTES {
                self.scan_line(rest);
            } else {
                self.buffer_partial_line(rest);
                self.end_line();
            }
            chunk = next;
        }
        self.buffer_partial_line(chunk);
    }

    /// Appends bytes to the unfinished line, and scans each full chunk.
    fn buffer_partial_line(&mut self, mut more: &[u8]) {
        while self.partial_line.len() + more.len() > CHUNK_BYTES {
            let (now, later) = more.split_at(CHUNK_BYTES - self.partial_line.len());
            self.partial_line.extend_from_slice(now);
            let chunk = std::mem::take(&mut self.partial_line);
            self.scan_line(&chunk);
            self.partial_line = chunk[chunk.len() - OVERLAP_BYTES..].to_vec();
            self.continued = true;
            more = later;
        }
        self.partial_line.extend_from_slice(more);
    }

    /// Scans the unfinished line, if there is one.
    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.partial_line);
        if !line.is_empty() {
            self.scan_line(&line);
        }
        self.continued = false;
    }

    /// Scans a line, or the next chunk of one.
    fn scan_line(&mut self, line: &[u8]) {
        if self.continued {
            // Start at the second byte, so that `^` does not match in the middle of a line.
            return self.match_patterns(line, 1);
        }
        // A Rust panic prints its location and a colon, and its message on the next line.
        for found in self.found.iter_mut().flatten() {
            if let Some((number, text)) = found.lines.last_mut()
                && *number == self.lines
                && text.ends_with(':')
            {
                *text = format!("{text} {}", truncate_line(line));
            }
        }
        self.lines += 1;
        self.match_patterns(line, 0);
    }

    fn match_patterns(&mut self, line: &[u8], from: usize) {
        for pattern in &self.patterns.set.matches_at(line, from) {
            if self.excused.contains(&self.patterns.texts[pattern])
                && (self.excuses_memory_errors || !exit_reason::is_memory_error(line))
            {
                self.excused_matches += 1;
                self.first_excused
                    .get_or_insert_with(|| truncate_line(line));
                continue;
            }
            let found = self.found[pattern].get_or_insert_default();
            if found.last != self.lines {
                found.record_match(self.lines, line);
            }
        }
    }

    /// The value of the observer event `log`.
    fn to_event_value(&self, file: &str) -> Value {
        let found = self.patterns.texts.iter().zip(&self.found);
        let found = found.filter_map(|(pattern, found)| {
            let found = found.as_ref()?;
            let ((line, text), others) = found.distinct_lines().split_first()?;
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

fn truncate_line(line: &[u8]) -> String {
    systems::secrets::excerpt(&String::from_utf8_lossy(line), TEXT_CHARS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan_text(patterns: &[&str], text: &str, chunk: usize) -> Value {
        let patterns = patterns.iter().map(|&pattern| pattern.to_owned());
        let patterns = LogPatterns::new(patterns.collect()).unwrap();
        let mut log = LogScan::new(&patterns);
        for chunk in text.as_bytes().chunks(chunk) {
            log.feed(chunk);
        }
        log.end_line();
        log.to_event_value("db.log")
    }

    #[test]
    fn matches_do_not_depend_on_chunk_boundaries() {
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
        for chunk in 1..=text.len() {
            let scanned = scan_text(&["panicked at", "^ready$", "gone", "li$"], text, chunk);
            assert_eq!(scanned, expected, "in pieces of {chunk}");
        }
        assert_eq!(scan_text(&["a"], "", 1)["lines"], 0);
    }

    #[test]
    fn overlong_line_is_scanned_in_bounded_memory() {
        let filler = "x".repeat(CHUNK_BYTES - 4);
        let text = format!("{filler}panic: here{filler}{filler}\npanic: there\n");
        let patterns = ["panic: here", "^panic", "^x"].map(str::to_owned);
        let patterns = LogPatterns::new(patterns.to_vec()).unwrap();
        let mut log = LogScan::new(&patterns);
        for chunk in text.as_bytes().chunks(300_000) {
            log.feed(chunk);
            assert!(log.partial_line.len() <= CHUNK_BYTES);
        }
        let value = log.to_event_value("db.log");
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

    /// Real log lines: those that must be reported, and those of a server that is healthy or only
    /// under a fault.
    #[test]
    fn built_in_patterns_match_only_fatal_lines() {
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
        for (name, fatal_lines, others) in cases {
            let system = systems::find(name).unwrap();
            let patterns: Vec<&str> = system.bad_log().iter().map(String::as_str).collect();
            let is_found =
                |line: &str| scan_text(&patterns, line, line.len())["found"] != json!([]);
            for line in *fatal_lines {
                assert!(is_found(line), "{name}: {line}");
            }
            for line in *others {
                assert!(!is_found(line), "{name}: {line}");
            }
        }
    }

    #[test]
    fn only_damaged_data_excuses_the_line_of_a_nil_dereference() {
        let patterns = LogPatterns::new(vec!["^panic: ".to_owned()]).unwrap();
        for (is_damaged, excused) in [(false, 1), (true, 2)] {
            let mut log = LogScan::new(&patterns);
            log.excused = &patterns.texts;
            log.excuses_memory_errors = is_damaged;
            log.feed(b"panic: no space\npanic: runtime error: nil pointer dereference\n");
            assert_eq!(log.excused_matches, excused);
        }
    }
}
