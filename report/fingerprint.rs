//! Fingerprints, which identify the same violation across runs.
//!
//! A fingerprint is the property and the kind of violation: `split-brain:two-leaders-at-once`. A
//! counterexample's summary begins with its kind, so the fingerprint takes the words before the
//! first one that varies between runs: a number, node, client or key. If that leaves nothing, it
//! uses the functions that the summary names: `linearizable:read+write`.

use std::collections::BTreeSet;

use checkers::{Counterexample, log_pattern};
use history::{History, Process, Rule};

/// Filler words that are dropped from the end of a fingerprint.
const FILLER_WORDS: &[&str] = &["at", "by", "for", "from", "in", "of", "on", "the", "with"];
/// Words that introduce a name or number, which varies between runs.
const BEFORE_NAMES: &[&str] = &["key", "process"];

/// The fingerprint of a violation of this property.
pub fn fingerprint(property: &str, counterexample: &Counterexample, history: &History) -> String {
    let kind = violation_kind(&counterexample.summary, history);
    let suffix = if kind.is_empty() {
        Vec::from_iter(functions_in_summary(counterexample, history)).join("+")
    } else {
        kind
    };
    match suffix.as_str() {
        "" => property.to_owned(),
        suffix => format!("{property}:{suffix}"),
    }
}

/// The [`fingerprint`], refined by the normalized log line, the exit status, or the rest of a custom
/// checker's message.
pub fn precise_fingerprint(
    property: &str,
    counterexample: &Counterexample,
    history: &History,
) -> String {
    const SHOWN_CHARS: usize = 80;
    let detail = match property {
        "log-pattern" => log_pattern::matched_line(counterexample).map(log_pattern::normalize),
        "crash" => counterexample
            .summary
            .rsplit_once(": ")
            .map(|(_, how)| slug(how)),
        _ if checkers::find(property).is_none()
            && history.header.follows(Rule::CUSTOM_FINGERPRINTS) =>
        {
            Some(normalize_custom_message(&counterexample.summary, history))
        }
        _ => None,
    };
    let coarse = fingerprint(property, counterexample, history);
    match detail.filter(|detail| !detail.is_empty()) {
        None => coarse,
        Some(detail) if detail.chars().count() <= SHOWN_CHARS => format!("{coarse}:{detail}"),
        Some(detail) => format!(
            "{coarse}:{detail:.SHOWN_CHARS$}-{:.8}",
            crate::results::digest_of(detail.as_bytes())
        ),
    }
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
    // A quoted pattern comes from the configuration, so it is the same in every run.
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
    checkers::servers(history).contains(&word)
        || clients.any(|(_, client)| client == word)
        || ids(history.process_count()).any(is_process)
        || ids(history.key_count()).any(|id| history.key_value(id).as_str() == Some(word))
}

/// The client functions that occur in both the counterexample's events and its summary.
fn functions_in_summary<'h>(
    counterexample: &Counterexample,
    history: &'h History,
) -> BTreeSet<&'h str> {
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

/// Converts text to lowercase words joined by single dashes.
fn slug(text: &str) -> String {
    let words = text.split(|c: char| !c.is_alphanumeric());
    let words: Vec<String> = words
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect();
    words.join("-")
}

#[cfg(test)]
mod tests {
    use checkers::Row;

    use super::*;
    use crate::fixtures;

    #[test]
    fn custom_fingerprints_use_the_full_message_except_in_old_histories() {
        let (_, mut history) = fixtures::stale_write_run();
        for (rules, message, expected) in [
            (2, "order 7 was late", "ours:order:was-late"),
            (
                2,
                "order 8 was late\norder 9 was late",
                "ours:order:was-late",
            ),
            (
                2,
                "order 7 was charged twice",
                "ours:order:was-charged-twice",
            ),
            (2, "Billing: c1 lost a1f3.", "ours:billing:lost"),
            (2, "3 orders vanished", "ours:orders-vanished"),
            (2, "negative balance", "ours:negative-balance"),
            (1, "order 7 was late", "ours:order"),
        ] {
            let extra = &mut history.header.extra;
            extra.insert("rules".to_owned(), rules.into());
            let counterexample = Counterexample {
                summary: message.to_owned(),
                rows: Vec::new(),
            };
            assert_eq!(
                precise_fingerprint("ours", &counterexample, &history),
                expected
            );
        }
    }

    /// Each table row lists the summaries of one bug from different runs.
    #[test]
    fn runs_of_one_bug_have_one_fingerprint() {
        let (_, history) = fixtures::stale_write_run();
        let rows: Vec<Row> = (0..history.len().min(9))
            .map(|event| Row {
                event,
                note: String::new(),
            })
            .collect();
        let of = |summary: &str| {
            let counterexample = Counterexample {
                summary: summary.to_owned(),
                rows: rows.clone(),
            };
            fingerprint("p", &counterexample, &history)
        };
        for (summaries, expected) in [
            (
                &[
                    "Two leaders at once for 7.1 s (bound 1.0 s): n2 and n1",
                    "Two leaders at once for 10 s (bound 1.0 s): n1 and n3",
                ][..],
                "p:two-leaders-at-once",
            ),
            (
                &["Two leaders in term 2: n3 and n1"],
                "p:two-leaders-in-term",
            ),
            (
                &[
                    "Lease on L expired at least 1.5 s early: c2 got it",
                    "Lease on L expired at least 1 s early: c1 could not renew it",
                ],
                "p:lease",
            ),
            (&["G1a: T3 read what T1 never wrote"], "p:g1a"),
            (
                &["Forbidden pattern `panic: \\d+` found in x.log on n1"],
                "p:forbidden-pattern-panic-d",
            ),
            (
                &[
                    "key 1: acquire by process 5 on c1 returned 7",
                    "process 7 on c2 did acquire 9 of L",
                ],
                "p:acquire",
            ),
            (&["c1 did something"], "p"),
        ] {
            for summary in summaries {
                assert_eq!(of(summary), expected, "{summary}");
            }
        }
    }
}
