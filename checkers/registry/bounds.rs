//! The bounds that a user can set, and what a history needs for each to be checked.
//!
//! A checker may pass on other evidence than its bound is about, so a pass alone does not show that.

use analysis::leaders::views;
use history::{Header, History};
use liveness::writes::WriteClassifier;
use serde_json::Value;

use crate::{CheckResult, Reason, Verdict};

/// The header field that lists the bounds which the user set, as opposed to derived ones.
const FIELD: &str = "bounds";

/// A test of a history, and what to say if it fails.
type Need = (fn(&History) -> bool, &'static str);

const WRITES: Need = (
    |history| {
        let functions = WriteClassifier::of(history);
        history
            .ops()
            .any(|op| op.is_ok() && functions.is_write(&op))
    },
    "nothing was written: use a workload that writes",
);
const LEADERS: Need = (
    |history| views(history).any(|it| it.leader.is_some()),
    "no server named a leader: report `leader` in the client's `status`",
);
const CLAIMS: Need = (
    |history| views(history).any(|it| it.is_claim()),
    "no server named itself as the leader: report `leader` in the client's `status`",
);
const TERMS: Need = (
    |history| views(history).any(|it| it.known_term().is_some()),
    "no server reported a term: report `term` in the client's `status`, or use `max-leader-changes`",
);

/// A bound's header parameter, its checker, and what it needs beyond that checker's own evidence.
const BOUNDS: &[(&str, &str, Option<Need>)] = &[
    ("availability_bound_ms", "availability", Some(WRITES)),
    ("outage_bound_ms", "availability", Some(WRITES)),
    ("leaderless_bound_ms", "availability", Some(CLAIMS)),
    ("overlapping_leaders_bound_ms", "split-brain", Some(CLAIMS)),
    ("max_terms", "election-churn", Some(TERMS)),
    ("max_leader_changes", "election-churn", Some(LEADERS)),
    ("loss_bound_ms", "loss-notice", None),
    ("max_wake_ups", "wake-ups", None),
    ("silence_bound_ms", "watch", None),
];

/// Records which of these parameters, all set by the user, are bounds.
pub fn record<'n>(header: &mut Header, params: impl IntoIterator<Item = &'n String>) {
    for name in params
        .into_iter()
        .filter(|&name| BOUNDS.iter().any(|it| it.0 == name))
    {
        if let Value::Array(all) = header
            .extra
            .entry(FIELD)
            .or_insert(Value::Array(Vec::new()))
        {
            all.push(name.as_str().into());
        }
    }
}

fn is_set(header: &Header, param: &str) -> bool {
    let recorded = header.extra.get(FIELD).and_then(Value::as_array);
    // Only a run derives bounds.
    recorded.is_some_and(|all| all.iter().any(|it| it == param))
        || !header.is_of_run() && header.params.get(param).is_some_and(|it| !it.is_null())
}

fn spelled(param: &str) -> String {
    param.trim_end_matches("_ms").replace('_', "-")
}

/// The bounds that the user set, as a suite spells them, each with its checker.
pub fn set_in(header: &Header) -> impl Iterator<Item = (String, &'static str)> {
    let set = BOUNDS.iter().filter(|it| is_set(header, it.0));
    set.map(|it| (spelled(it.0), it.1))
}

/// Turns a pass into `unknown` if the history cannot show whether a bound of the checker was met.
pub(crate) fn downgrade_if_unchecked(
    checker: &str,
    history: &History,
    mut found: CheckResult,
) -> CheckResult {
    for &(param, owner, need) in BOUNDS {
        if let Some((is_met, why)) = need
            && owner == checker
            && found.verdict == Verdict::Valid
            && is_set(&history.header, param)
            && !is_met(history)
        {
            let why = format!("`{}` was not checked, because {why}", spelled(param));
            found.verdict = Verdict::Unknown(Reason::NotApplicable(why));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bound_of_a_checker_is_listed() {
        for checker in crate::CHECKERS {
            for name in checker.params().iter().map(|it| it.name) {
                let is_listed = BOUNDS
                    .iter()
                    .any(|it| (it.0, it.1) == (name, checker.name()));
                assert_eq!(
                    is_listed,
                    name.ends_with("_bound_ms") || name.starts_with("max_"),
                    "{name}"
                );
            }
        }
    }
}
