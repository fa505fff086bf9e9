//! Tracks the keys that a generator program uses, so that each is read after a fault.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;

#[derive(Debug, Default)]
pub(super) struct UsedKeys {
    /// The number of nemesis events so far.
    pub fault_events: Arc<AtomicU64>,
    /// Each key's position in the order of first use, and the number of nemesis events at its latest
    /// successful operation.
    keys: HashMap<Value, (usize, Option<u64>)>,
}

impl UsedKeys {
    pub fn record_use(&mut self, key: &Value, has_succeeded: bool) {
        let next = self.keys.len();
        let (_, seen) = self.keys.entry(key.clone()).or_insert((next, None));
        if has_succeeded {
            *seen = Some(self.fault_events.load(Ordering::Relaxed));
        }
    }

    /// Whether a fault has begun or ended since the last successful operation on a key.
    pub fn is_at_risk(&self, key: &Value) -> bool {
        let seen = self.keys.get(key).and_then(|entry| entry.1);
        seen.is_some_and(|seen| seen < self.fault_events.load(Ordering::Relaxed))
    }

    pub fn in_order(&self) -> Vec<Value> {
        let mut all = Vec::from_iter(&self.keys);
        all.sort_unstable_by_key(|(_, entry)| entry.0);
        all.into_iter().map(|(key, _)| key.clone()).collect()
    }
}
