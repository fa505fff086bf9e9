//! Tells a replica that is stuck from one that is catching up.

use std::collections::BTreeMap;

use crate::Subject;
use history::{EventRef, History};

use super::replica::{Replica, answers, early_answer, group_of};
use crate::shared::damaged_nodes::DamagedNodes;
use crate::shared::final_state::FinalState;
use crate::shared::suspicions::suspicion::{Experiment, Suspicion, Symptom, story_of};
use crate::words;

/// The replicas whose last answers cannot be compared with those of their group.
pub fn lagging_replicas(history: &History) -> Vec<Suspicion> {
    let Some(experiment) = Experiment::of(history) else {
        return Vec::new();
    };
    let first: BTreeMap<&str, EventRef<'_>> = answers(history).rev().collect();
    let last: BTreeMap<&str, EventRef<'_>> = answers(history).collect();
    let replicas = Vec::from_iter(
        last.iter()
            .filter_map(|(node, &event)| Replica::of(node, event)),
    );
    let (damaged, state) = (
        DamagedNodes::of(history),
        FinalState::of(history, history.end()),
    );
    let is_intact = |node| damaged.damaged_since(node).is_none();
    let suspect = |(&node, &event): (&&str, &EventRef<'_>)| {
        let new = |symptom, text| Suspicion::new(symptom, Subject::Node(node.to_owned()), text);
        let not_compared = new(Symptom::Unobserved, format!("{node} was not compared")).unprovable(
            event.time().saturating_sub(first[node].time()),
            experiment.bounds.settle_ns,
        );
        let Some(own) = replicas.iter().find(|one| one.node == node) else {
            return event
                .error()
                .filter(|&error| error != "down")
                .map(|_| not_compared);
        };
        let peers = replicas
            .iter()
            .filter(|one| group_of(one.event) == group_of(event));
        let ahead = peers.max_by_key(|one| (is_intact(one.node), one.position))?;
        let differs = !own.differing_names(ahead).is_empty();
        if own.position == ahead.position && (own.position.is_some() || !differs) {
            return None;
        }
        let (symptom, unchanged_ns, what) = match (own.position, ahead.position) {
            (Some(at), Some(end))
                if at < end
                    && (differs || lacked_consumed_data(history, own, ahead))
                    && is_intact(own.node)
                    && state.must_serve =>
            {
                // A log may grow by itself. Reaching its end at the first reading is enough then.
                let marker = Replica::of(ahead.node, first[ahead.node]).and_then(|it| it.position);
                if !own.is_idle() && marker.is_none_or(|marker| at >= marker) {
                    return Some(not_compared);
                }
                let what = format!(
                    "{node} stayed at position {at}, behind {} at {end},",
                    ahead.node
                );
                (Symptom::Behind, own.unchanged_ns, what)
            }
            (None, None) if own.is_idle() || ahead.is_idle() => {
                let what = format!("{node} and {} kept different data", ahead.node);
                (
                    Symptom::MissingData,
                    own.unchanged_ns.min(ahead.unchanged_ns),
                    what,
                )
            }
            _ => return Some(not_compared),
        };
        let from = event.time().saturating_sub(unchanged_ns);
        let (_, began) = answers(history).find(|it| it.0 == node && it.1.time() >= from)?;
        // The last row is marked as the violation.
        let earlier =
            answers(history).rfind(|it| it.0 == ahead.node && it.1.index() < event.index());
        let story = story_of([
            (event, "it has not advanced"),
            (began, "the replica is behind"),
            (
                earlier.map_or(ahead.event, |it| it.1),
                "the most advanced replica",
            ),
        ]);
        let suspicion = new(symptom, format!("{what} for {}", words::span(unchanged_ns)));
        let runnable_ns = experiment.runnable.between(from, event.time());
        Some(suspicion.decide(runnable_ns, experiment.bounds.stuck_ns, story))
    };
    last.iter().filter_map(suspect).collect()
}

/// Whether a replica, at its present position, lacked data that the final reads have removed since.
/// One that stopped while a queue was empty looks like one that has seen it drained.
fn lacked_consumed_data(history: &History, own: &Replica<'_>, ahead: &Replica<'_>) -> bool {
    let early = early_answer(history, own.node).zip(early_answer(history, ahead.node));
    early.is_some_and(|(before, other)| {
        before.position == own.position
            && before.position < other.position
            && !before.differing_names(&other).is_empty()
    })
}
