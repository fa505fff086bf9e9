//! Tells the switch which step each tapped client is in, and adds their messages to the history.

use std::collections::BTreeMap;

use cluster::actions::step::HANDOVER;
use cluster::{Cluster, Tap};
use history::clock::Clock;
use history::{Event, Kind, Process};
use serde_json::{Value, json};
use workloads::generator::Invocation;

use crate::suite::Cell;

/// The switch keeps more, so that a secret that begins within this length is whole when it is masked.
const TEXT_CHARS: usize = 240;

#[derive(Default)]
pub struct Steps {
    /// The name and tap of each tapped client, by its index.
    taps: BTreeMap<usize, (String, Tap)>,
    /// The only key whose operations are steps, if the workload has one.
    key: Option<Value>,
    /// The key of each client whose last call is an acquire that is still open.
    waiting: BTreeMap<usize, Value>,
    /// The steps that the switch has yet to learn.
    begun: BTreeMap<usize, &'static str>,
}

impl Steps {
    /// Starts the taps. They miss the connections that a client has opened before.
    pub async fn start(cell: &Cell, cluster: &Cluster) -> Result<Steps, cluster::Error> {
        let key = cell
            .workload
            .header_params(&cell.workload_params)
            .remove(workloads::HOLDER_KEY);
        let (mut steps, tapped) = (
            Steps {
                key,
                ..Steps::default()
            },
            cell.tapped_clients(),
        );
        for (index, name) in cell.roster().clients.into_iter().enumerate() {
            if let Some(node) = cluster.node(&name).filter(|_| tapped.contains(&name)) {
                let tap = cluster.network().tap(node.index())?;
                tap.take_messages().await?;
                steps.taps.insert(index, (name, tap));
            }
        }
        Ok(steps)
    }

    pub fn on_invoke(&mut self, client: usize, op: &Invocation) {
        if self.taps.is_empty() {
            return;
        }
        let step = if self.key.as_ref().is_none_or(|key| *key == op.key) {
            op.f
        } else {
            ""
        };
        self.begun.insert(client, step);
        self.waiting.remove(&client);
        if step == "acquire" {
            self.waiting.insert(client, op.key.clone());
        } else if step == "release" {
            let waiters = self.waiting.iter().filter(|(_, key)| **key == op.key);
            self.begun
                .extend(waiters.map(|(&waiter, _)| (waiter, HANDOVER)));
        }
    }

    pub fn on_completion(&mut self, client: usize) {
        self.waiting.remove(&client);
    }

    pub fn has_news(&self) -> bool {
        !self.begun.is_empty()
    }

    /// Returns once the switch knows the steps, which must be before the clients get their requests.
    pub async fn announce(&mut self) {
        for (client, step) in std::mem::take(&mut self.begun) {
            if let Some((_, tap)) = self.taps.get(&client) {
                // If the switch is gone, taking the messages fails the run.
                let _ = tap.begin_step(step.to_owned()).await;
            }
        }
    }

    /// The messages as events, with the times of the run and without secrets.
    pub async fn take_messages(
        &self,
        cell: &Cell,
        clock: Clock,
    ) -> Result<Vec<Event>, cluster::Error> {
        let (mut events, began_ns) = (
            Vec::new(),
            cluster::clock::monotonic_ns().saturating_sub(clock.now()),
        );
        for (name, tap) in self.taps.values() {
            for mut message in tap.take_messages().await? {
                message.at_ns = message.at_ns.saturating_sub(began_ns);
                message.delivered_ns = message.delivered_ns.map(|ns| ns.saturating_sub(began_ns));
                message.text = readable(
                    &cell
                        .resource
                        .secrets()
                        .hide(cell.system.secrets().hide(message.text)),
                );
                events.push(
                    Event::new(
                        0,
                        Process::observer(),
                        Kind::Info,
                        checkers::MESSAGE,
                        json!(message),
                    )
                    .with_node(name),
                );
            }
        }
        Ok(events)
    }
}

/// The printable words at the start of a payload.
fn readable(payload: &str) -> String {
    let start = String::from_iter(payload.chars().take(TEXT_CHARS));
    Vec::from_iter(
        start
            .split(|c: char| !c.is_ascii_graphic())
            .filter(|word| !word.is_empty()),
    )
    .join(" ")
}
