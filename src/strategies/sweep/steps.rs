//! Chooses the steps to sweep from recordings of quiet conversations.

use std::collections::BTreeMap;

use cluster::actions::step::{Direction, HANDOVER, Message};
use history::History;

use super::record::Step;

/// Beyond these counts, a message is taken for the repetition of a poll. Without a decoder all messages
/// of a step share one count.
const REPETITIONS_MAX: u64 = 3;
const UNDECODED_MAX: u64 = 8;

/// The distinct steps of the subject, in order. Keep-alives count only while it holds the lock.
pub(super) fn recorded_steps(history: &History) -> Vec<Step> {
    let events = history
        .harness_events()
        .filter(|it| it.is_observer() && it.f() == checkers::MESSAGE);
    let mut steps = Vec::new();
    for it in events.filter_map(|it| serde_json::from_value::<Message>(it.value().to_json()).ok()) {
        let most = if it.command.is_empty() {
            UNDECODED_MAX
        } else {
            REPETITIONS_MAX
        };
        let is_wanted =
            !it.step.is_empty() && (1..=most).contains(&it.nth) && it.counts_in(&it.step);
        let step = Step {
            step: it.step,
            is_request: it.direction == Direction::Request,
            command: it.command,
            nth: it.nth,
        };
        if is_wanted && !steps.contains(&step) {
            steps.push(step);
        }
    }
    steps
}

/// The steps that every recording has, and so do not depend on timing.
pub(super) fn stable(recordings: &[Vec<Step>]) -> Vec<Step> {
    let first = recordings.first().into_iter().flatten();
    first
        .filter(|step| recordings.iter().all(|other| other.contains(step)))
        .cloned()
        .collect()
}

/// Whether a script sweeps a step. Holding and releasing are the same in all scripts, giving up
/// begins like waiting, and a takeover like taking a free lock. `stable` has the steps of each script.
pub(super) fn is_swept(script: &str, step: &Step, stable: &BTreeMap<&str, Vec<Step>>) -> bool {
    let is_in = |other| stable.get(other).is_some_and(|steps| steps.contains(step));
    match script {
        "alone" => true,
        "waits" => step.step == "acquire" || step.step == HANDOVER,
        "gives-up" => step.step == "acquire" && !is_in("waits"),
        workloads::TAKES_OVER => step.step == "acquire" && !is_in("alone"),
        _ => false,
    }
}
