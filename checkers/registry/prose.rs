//! Identifies a violation that has only a summary: that of a custom checker, or of a model
//! that a program of the user's specifies.
//!
//! The kind is the summary's words before the first one that varies between runs: a number, node,
//! client or key. If that leaves nothing, it is the functions that the summary names.

use std::collections::BTreeSet;

use history::{History, Process};

use crate::words::slug;
use crate::{Violation, ViolationKind};

/// Filler words that are dropped from the end of a fingerprint.
const FILLER_WORDS: &[&str] = &["at", "by", "for", "from", "in", "of", "on", "the", "with"];
/// Words that introduce a name or number, which varies between runs.
const BEFORE_NAMES: &[&str] = &["key", "process"];

/// The kind that a counterexample's summary suggests.
pub fn kind(counterexample: &Violation, history: &History) -> ViolationKind {
    match violation_kind(&counterexample.summary, history).as_str() {
        "" => ViolationKind::involving(functions_in_summary(counterexample, history)),
        name => ViolationKind::named(name),
    }
}

/// The rest of the message of a checker that is not built in.
pub fn detail(property: &str, counterexample: &Violation, history: &History) -> Option<String> {
    let is_custom = crate::find(property).is_none();
    is_custom.then(|| normalize_custom_message(&counterexample.summary, history))
}

/// The words of a custom checker's message after its [`violation_kind`], without numbers, ids and
/// names. Lines that differ only in those count once, in any order.
fn normalize_custom_message(message: &str, history: &History) -> String {
    let is_fixed = |word: &&str| {
        !word.contains(|c: char| c.is_ascii_digit()) && !is_node_client_or_key(word, history)
    };
    let wording = |line: &str| {
        let words = line
            .split_whitespace()
            .map(|word| word.trim_matches(|c: char| !c.is_alphanumeric()));
        slug(&words.filter(is_fixed).collect::<Vec<_>>().join(" "))
    };
    let lines: BTreeSet<String> = message.lines().map(wording).collect();
    let whole = slug(&Vec::from_iter(lines).join(" "));
    let rest = whole
        .strip_prefix(&violation_kind(message, history))
        .filter(|rest| rest.is_empty() || rest.starts_with('-'));
    slug(rest.unwrap_or(&whole))
}

/// The kind of violation: the summary's words before the first one that varies between runs.
fn violation_kind(summary: &str, history: &History) -> String {
    // A quoted name is the same in every run.
    if let Some((title, rest)) = summary.split_once(" `")
        && let Some((pattern, _)) = rest.split_once('`')
    {
        return slug(&format!("{title} {pattern}"));
    }
    let title = summary.split(": ").next().unwrap_or_default();
    let words = title.split_whitespace().take_while(|word| {
        let word = word.trim_matches(|c: char| !c.is_alphanumeric());
        !word.starts_with(|c: char| c.is_ascii_digit())
            && !word.is_empty()
            && !BEFORE_NAMES.contains(&word)
            && !is_node_client_or_key(word, history)
    });
    let mut words: Vec<&str> = words.collect();
    while words.last().is_some_and(|word| FILLER_WORDS.contains(word)) {
        words.pop();
    }
    slug(&words.join(" "))
}

fn is_node_client_or_key(word: &str, history: &History) -> bool {
    let clients = history.header.params.get("clients");
    let mut clients = clients
        .and_then(|clients| clients.as_object())
        .into_iter()
        .flatten();
    let ids = |count| (0..count).filter_map(|id| u32::try_from(id).ok());
    let is_process = |id| matches!(history.process_name(id), Process::Name(name) if name == word);
    crate::servers(history).contains(&word)
        || clients.any(|(_, client)| client == word)
        || ids(history.process_count()).any(is_process)
        || ids(history.key_count()).any(|id| history.key_value(id).as_str() == Some(word))
}

/// The client functions that occur in both the counterexample's events and its summary.
fn functions_in_summary<'h>(counterexample: &Violation, history: &'h History) -> BTreeSet<&'h str> {
    let events = counterexample
        .rows
        .iter()
        .filter(|row| row.event < history.len());
    let events = events.map(|row| history.event(row.event));
    let of_clients = events.filter(|event| !event.is_nemesis() && !event.is_observer());
    let words = counterexample.summary.split_whitespace();
    let is_named = |f: &&str| words.clone().any(|word| word == *f);
    of_clients.map(|event| event.f()).filter(is_named).collect()
}
