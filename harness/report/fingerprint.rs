//! Fingerprints, which identify the same violation across runs.
//!
//! A fingerprint is the property, the kind of violation and, for some kinds, a detail:
//! `split-brain:two-leaders-at-once`, `crash:unexpected-exit-of-db:signal-11`.

use checkers::{Violation, prose};
use history::History;

/// The fingerprint of a violation of this property. Without a kind, it is the [`precise_fingerprint`].
pub fn violation_fingerprint(property: &str, violation: &Violation, history: &History) -> String {
    match &violation.kind {
        Some(kind) => refine(kind.fingerprint(property), violation.detail.clone()),
        None => precise_fingerprint(property, &violation.clone(), history),
    }
}

/// The fingerprint that a counterexample's summary suggests.
pub fn fingerprint(property: &str, counterexample: &Violation, history: &History) -> String {
    prose::kind(counterexample, history).fingerprint(property)
}

/// The [`fingerprint`], refined by the normalized log line, the exit status, or the rest of a custom
/// checker's message.
pub fn precise_fingerprint(
    property: &str,
    counterexample: &Violation,
    history: &History,
) -> String {
    let coarse = fingerprint(property, counterexample, history);
    refine(coarse, prose::detail(property, counterexample, history))
}

fn refine(coarse: String, detail: Option<String>) -> String {
    const SHOWN_CHARS: usize = 80;
    match detail.filter(|detail| !detail.is_empty()) {
        None => coarse,
        Some(detail) if detail.chars().count() <= SHOWN_CHARS => format!("{coarse}:{detail}"),
        Some(detail) => format!(
            "{coarse}:{detail:.SHOWN_CHARS$}-{:.8}",
            records::results::digest_of(detail.as_bytes())
        ),
    }
}

#[cfg(test)]
mod tests {
    use checkers::Row;

    use super::*;
    use crate::fixtures;

    #[test]
    fn custom_fingerprints_use_the_full_message() {
        let (_, history) = fixtures::stale_write_run();
        for (message, expected) in [
            ("order 7 was late", "ours:order:was-late"),
            ("order 8 was late\norder 9 was late", "ours:order:was-late"),
            ("order 7 was charged twice", "ours:order:was-charged-twice"),
            ("Billing: c1 lost a1f3.", "ours:billing:lost"),
            ("3 orders vanished", "ours:orders-vanished"),
            ("negative balance", "ours:negative-balance"),
        ] {
            let counterexample = Violation {
                summary: message.to_owned(),
                rows: Vec::new(),
                ..Violation::default()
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
                is_context: false,
                transaction: None,
            })
            .collect();
        let of = |summary: &str| {
            let counterexample = Violation {
                summary: summary.to_owned(),
                rows: rows.clone(),
                ..Violation::default()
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
