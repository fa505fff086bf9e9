//! Tells a replica that is stuck from one that is catching up.

use std::collections::BTreeMap;

use crate::Subject;
use history::{EventRef, History, ValueRef};

use super::replica::{IDLE_NS, Replica, STALLED, answers, early_answer, group_of};
use crate::words;
use analysis::damaged_nodes::DamagedNodes;
use liveness::suspicion::{Experiment, Suspicion, Symptom, story_of};

/// How often a replica must repeat a milestone, without advancing, to be in a loop.
const REPEATS_MIN: u64 = 50;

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
        liveness::final_state(history, history.end()),
    );
    let is_intact = |node: &str| damaged.damaged_since(node).is_none();
    let suspect = |(&node, &event): (&&str, &EventRef<'_>)| {
        let new = |symptom, text| Suspicion::new(symptom, Subject::Node(node.to_owned()), text);
        let not_compared = new(Symptom::Unobserved, format!("{node} was not compared")).unprovable(
            event.time().saturating_sub(first[node].time()),
            experiment.bounds.settle_ns,
        );
        let unread = event.error().filter(|&error| error != "down");
        let unread = unread.map(|_| not_compared.clone());
        // A server may be unreadable during each attempt to load a snapshot.
        let since_ns = event.time().saturating_sub(experiment.bounds.stuck_ns);
        let own = Replica::of(node, event).or_else(|| {
            unread
                .as_ref()
                .and_then(|_| last_readable(history, node, since_ns))
        });
        let Some(own) = &own else {
            return unread;
        };
        let event = own.event;
        let peers = replicas
            .iter()
            .filter(|one| group_of(one.event) == group_of(event));
        let Some(ahead) = peers.max_by_key(|one| (is_intact(one.node), one.position)) else {
            return unread;
        };
        let differs = !own.differing_names(ahead).is_empty();
        if own.position == ahead.position && (own.position.is_some() || !differs) {
            return unread;
        }
        let repeated = repeated_milestone(history, own, ahead);
        let (symptom, unchanged_ns, what) = match (own.position, ahead.position) {
            (Some(at), Some(end))
                if at < end
                    && (differs
                        || repeated.is_some()
                        || lacked_consumed_data(history, own, ahead))
                    && is_intact(own.node)
                    && state.must_serve =>
            {
                // A log may grow by itself. Reaching its end at the first reading is enough then.
                let marker = Replica::of(ahead.node, first[ahead.node]).and_then(|it| it.position);
                if own.stalled_ns < IDLE_NS && marker.is_none_or(|marker| at >= marker) {
                    return Some(not_compared);
                }
                let how = match (repeated, own.stalled_ns > own.unchanged_ns) {
                    (Some((name, count)), _) => format!("logged `{name}` {count} times but stayed"),
                    (None, true) => "made no lasting progress and was".to_owned(),
                    (None, false) => "stayed".to_owned(),
                };
                let what = format!(
                    "{node} {how} at position {at}, behind {} at {end},",
                    ahead.node
                );
                (Symptom::Behind, own.stalled_ns, what)
            }
            (None, None) if own.is_idle() || ahead.is_idle() => {
                let what = format!("{node} and {} kept different data", ahead.node);
                (
                    Symptom::MissingData,
                    own.stalled_ns.min(ahead.stalled_ns),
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
        // A loop keeps a server waiting for the CPU of a busy host, but also proves that it ran.
        let runnable_ns = match repeated {
            Some(_) => unchanged_ns,
            None => experiment.runnable.between(from, event.time()),
        };
        Some(experiment.decide(suspicion, runnable_ns, experiment.bounds.stuck_ns, story))
    };
    last.iter().filter_map(suspect).collect()
}

/// A server's last answer since this time that says when it advanced.
fn last_readable<'h>(history: &'h History, node: &str, since_ns: u64) -> Option<Replica<'h>> {
    let mut recent = answers(history)
        .rev()
        .take_while(|it| it.1.time() >= since_ns);
    let (node, event) = recent.find(|it| it.0 == node && it.1.value().get(STALLED).is_some())?;
    Replica::of(node, event)
}

/// A milestone that a replica has kept logging since it last advanced, unlike the one `ahead`, with
/// its count.
fn repeated_milestone<'h>(
    history: &History,
    own: &Replica<'h>,
    ahead: &Replica<'_>,
) -> Option<(&'h str, u64)> {
    let counts = own.event.value().get("milestones")?.as_map()?;
    let from = own.event.time().saturating_sub(own.stalled_ns);
    let mut readable = answers(history).filter(|it| it.0 == own.node && it.1.error().is_none());
    let (_, began) = readable.find(|it| it.1.time() >= from)?;
    let count = |event: EventRef<'_>, name: &str| {
        let count = event
            .value()
            .get("milestones")
            .and_then(|all| all.get(name));
        count.and_then(ValueRef::as_u64).unwrap_or(0)
    };
    counts
        .map(|(name, _)| {
            (
                name,
                count(own.event, name).saturating_sub(count(began, name)),
            )
        })
        .filter(|&(name, times)| times >= REPEATS_MIN && times / 10 > count(ahead.event, name))
        .max_by_key(|&(_, times)| times)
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
