//! Tells the switch which step each tapped client is in.

use std::collections::BTreeMap;

use cluster::Tap;
use cluster::actions::step::{HANDOVER, RELEASED};
use serde_json::Value;
use workloads::generator::Invocation;

#[derive(Default)]
pub struct Steps {
    /// The name and tap of each tapped client, by its index.
    pub taps: BTreeMap<usize, (String, Tap)>,
    /// The only key whose operations are steps, if the workload has one.
    pub key: Option<Value>,
    /// The key of each client whose last call is an acquire that is still open.
    waiting: BTreeMap<usize, Value>,
    /// The steps that the switch has yet to learn.
    begun: BTreeMap<usize, &'static str>,
}

impl Steps {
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

    pub fn on_completion(&mut self, client: usize, op: &Invocation) {
        self.waiting.remove(&client);
        for (&waiter, key) in &self.waiting {
            if op.f == "release" && *key == op.key {
                self.begun.entry(waiter).or_insert(RELEASED);
            }
        }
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
}
