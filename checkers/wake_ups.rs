//! `wake-ups`: a failover does not wake a herd of candidates.

use std::collections::{BTreeMap, BTreeSet};

use history::{EventRef, History, NONE, Op};
use verdict::params::{Param, Takes};

use crate::actors::{Actors, THREADS};
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject,
    ViolationKind,
};
use analysis::unknown::not_applicable;

const HERD_EFFECT: ViolationKind = ViolationKind::new("herd-effect", "Herd effect");

const LIMIT: Param = Param {
    name: "max_wake_ups",
    takes: Takes::Count,
    default: "1",
    about: "maximum wake-ups per failover",
};

/// How many wake-ups a counterexample shows.
const SHOWN: usize = 5;

pub(crate) static WAKE_UPS: Property = Property {
    name: "wake-ups",
    aliases: &[],
    promise: "A failover wakes no more waiting candidates than the limit.",
    method: "\
This checks for the herd effect, in which all candidates wake up although only one can take over.
A **wake-up** is a successful `wait`, which returns the token of the candidate that left. Wake-ups
are grouped by election and token, regardless of time. The limit applies to every departure,
because a candidate can die before it learns that it leads. The verdict is `unknown` if too few
candidates waited to exceed it.

### Example

Then A's departure wakes both B and C, and the default limit is one wake-up.",
    declaration: Declaration::reading(Functions::Named(&[
        "wait", "acquire", "renew", "release", "put", "get",
    ])),
    params: &[LIMIT, THREADS],
    counts: metrics! {
        number "candidates": "client threads that waited",
        number "failovers": "leaders whose departure woke a candidate",
        number "wake_ups": "wake-ups in total",
        number "per_failover_median": "median number of wake-ups per failover",
        number "per_departure_max": "most wake-ups after one leader or other candidate left",
    },
    evidence: &[Evidence::of(&["failovers"], 1)],
    example: Example {
        history: r#"0-1 A acquire E null -> {"token":1}
            2-5 B wait E null -> {"token":1}
            3-6 C wait E null -> null"#,
        change: ("-> null", r#"-> {"token":1}"#),
    },
    // Not `Lasting`, which would stop a run before it has measured a whole failover.
    laws: &[Law::Longer],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let actors = Actors::of(history);
    let mut candidates = BTreeSet::new();
    let mut departures: BTreeMap<(u32, i64), Vec<EventRef<'_>>> = BTreeMap::new();
    for op in history.ops_of(&["wait"]).filter(|op| op.is_ok()) {
        candidates.insert(actors.of_process(op.process_id()));
        if let Some(departed) = election_and_token(op) {
            departures
                .entry(departed)
                .or_default()
                .extend(op.completion);
        }
    }
    let candidates = candidates.len() as u64;
    if candidates == 0 {
        return not_applicable("no candidate waited");
    }
    let leaders: BTreeSet<_> = history
        .ops_of(&["acquire"])
        .filter_map(election_and_token)
        .collect();
    let mut failovers: Vec<u64> = leaders
        .iter()
        .filter_map(|leader| Some(departures.get(leader)?.len() as u64))
        .collect();
    failovers.sort_unstable();
    let sizes = || departures.values().map(|woken| woken.len() as u64);
    let limit = history.header.param_u64(LIMIT.name).unwrap_or(1);
    let result = match departures.iter().max_by_key(|(_, woken)| woken.len()) {
        Some((&(_, token), woken)) if woken.len() as u64 > limit => {
            explain_excess_wake_ups(token, woken, limit)
        }
        _ if candidates <= limit => CheckResult::unknown(Reason::Coverage(format!(
            "too few candidates waited ({candidates}) to exceed `max-wake-ups` ({limit}); lower \
             it, or use more `processes`"
        ))),
        _ => CheckResult::valid(),
    };
    result
        .count("candidates", candidates)
        .count("failovers", failovers.len() as u64)
        .count("wake_ups", sizes().sum())
        .count(
            "per_failover_median",
            failovers.get(failovers.len() / 2).copied().unwrap_or(0),
        )
        .count("per_departure_max", sizes().max().unwrap_or(0))
}

/// The election and the token that a successful operation returned.
fn election_and_token(op: Op<'_>) -> Option<(u32, i64)> {
    let token = op.output()?.get("token")?.as_i64()?;
    Some((op.key_id().unwrap_or(NONE), token))
}

fn explain_excess_wake_ups(token: i64, woken: &[EventRef<'_>], limit: u64) -> CheckResult {
    let mut story = Story::default();
    for &event in woken.iter().take(SHOWN) {
        story.add(event, format!("{} wakes up", words::who(event)));
    }
    let summary = format!(
        "{HERD_EFFECT}: {} wake-ups after the candidate with token {token} left; the limit is {limit}",
        woken.len()
    );
    CheckResult::invalid(story.violation(HERD_EFFECT, Subject::System, summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::oracle;
    use crate::{Checker, Verdict, script};

    #[test]
    fn agrees_with_a_brute_force_oracle() {
        oracle::assert_agrees(&WAKE_UPS, |history| {
            let cause = |op: Op<'_>| Some((op.key_id(), op.output()?.get("token")?.to_json()));
            let causes: Vec<_> = history.ops_of(&["wait"]).filter_map(cause).collect();
            (0..causes.len()).any(|at| causes[..at].contains(&causes[at]))
        });
    }

    #[test]
    fn a_pass_needs_a_failover_and_enough_candidates() {
        let example = WAKE_UPS.example().history;
        for text in [
            example.replacen(":1}", ":9}", 1),
            format!("param max_wake_ups 2\n{example}"),
        ] {
            let history = script::history("herd", &text);
            let found = crate::run(&WAKE_UPS, &history, &Budget::unlimited());
            assert!(matches!(found.verdict, Verdict::Unknown(_)), "{text}");
        }
    }
}
