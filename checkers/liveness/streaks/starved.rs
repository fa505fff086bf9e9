//! Finds one server or client that gets nothing from a queue whose messages go to the others.

use std::collections::BTreeMap;

use history::EventRef;
use rustc_hash::{FxHashMap, FxHashSet};
use verdict::Subject;
use verdict::ident::Ident;

use super::consumers::found_queue_empty;
use super::streak::Streak;
use crate::final_state::FinalState;
use crate::requests::{Request, Requests};
use crate::suspicion::Symptom;

/// How often deliveries must alternate between consumers to rule out a queue with one active consumer.
const ALTERNATIONS_MIN: usize = 10;

/// For each server and each client, the requests since its last delivery that missed a waiting message.
pub(crate) fn passed_over<'h>(requests: &Requests<'h>, state: &FinalState<'_>) -> Vec<Streak<'h>> {
    let empty = requests
        .all
        .iter()
        .filter(|it| it.is_write && found_queue_empty(&it.op));
    let consuming = FxHashSet::from_iter(empty.map(|it| it.op.invoke.f_id()));
    let mut queues: BTreeMap<_, (FxHashMap<Ident, EventRef<'h>>, Vec<&Request<'h>>)> =
        BTreeMap::new();
    for it in requests
        .all
        .iter()
        .filter(|it| !consuming.is_empty() && it.is_write && it.is_served())
    {
        let (acknowledged, takes) = queues.entry(it.op.key_id()).or_default();
        if consuming.contains(&it.op.invoke.f_id()) {
            takes.push(it)
        } else {
            acknowledged.extend(
                it.op
                    .completion
                    .map(|reply| (Ident::of(it.op.input()), reply)),
            )
        }
    }
    let mut streaks = Vec::new();
    for (acknowledged, takes) in queues.values() {
        // From each request on, the oldest message that was delivered.
        let mut oldest = Vec::from_iter(
            takes
                .iter()
                .map(|it| acknowledged.get(&Ident::of(it.op.output()?)).copied()),
        );
        for at in (1..oldest.len()).rev() {
            oldest[at - 1] = oldest[at - 1]
                .into_iter()
                .chain(oldest[at])
                .min_by_key(|it| it.index());
        }
        let missed = |it: &Request<'h>| {
            let message =
                (*oldest.get(takes.partition_point(|later| later.op.start() <= it.end))?)?;
            (message.time().max(state.healed_ns) < it.op.start()).then_some(message)
        };
        for is_server in [true, false] {
            let consumer = |it: &Request<'h>| {
                if is_server {
                    it.op.node().filter(|node| !state.down.contains(node))
                } else {
                    requests.clients[it.thread as usize]
                }
            };
            let mut receivers = Vec::from_iter(
                takes
                    .iter()
                    .filter(|it| it.op.is_ok())
                    .map(|it| consumer(it)),
            );
            receivers.dedup();
            let mut misses: BTreeMap<&str, Vec<&Request<'h>>> = BTreeMap::new();
            for &it in takes.iter().filter(|_| receivers.len() > ALTERNATIONS_MIN) {
                let Some(own) = consumer(it).map(|name| misses.entry(name).or_default()) else {
                    continue;
                };
                if it.op.is_ok() {
                    own.clear()
                } else {
                    own.extend(missed(it).map(|_| it))
                }
            }
            streaks.extend(misses.into_iter().filter_map(|(name, own)| {
                Some(Streak {
                    symptom: Symptom::StalledConsumers,
                    subject: if is_server {
                        Subject::Node(name.into())
                    } else {
                        Subject::Client(name.into())
                    },
                    what: format!(
                        "messages were waiting, but {} returned nothing at {name}",
                        own.first()?.op.f()
                    ),
                    cause: (
                        missed(own.first()?)?,
                        "a message is acknowledged, and goes to another consumer later",
                    ),
                    requests: own.iter().map(|it| it.op).collect(),
                })
            }));
        }
    }
    streaks
}
