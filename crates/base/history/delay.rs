//! Delays the completions of a history to allow for clock error.
//!
//! Two operations are ordered in real time if one completed before the other was invoked. With
//! clock error, that is certain only if the gap exceeds the error. Otherwise the first completion
//! is delayed so that they overlap:
//!
//! ```text
//! recorded     [--- write 1 ---]  [--- read -> 0 ---]
//! delayed      [--- write 1 ------]                       the read is now concurrent
//! ```
//!
//! Checkers that use only the order of events can therefore ignore clocks.

use crate::columns::{IdColumn, IntColumn};
use crate::event::Kind;
use crate::history::{History, NONE};

impl History {
    /// A copy in which each completion is moved after all invocations that occur within `by_ns` of
    /// it, but not past the next event of its process. Timestamps are unchanged.
    pub fn answered_late(&self, by_ns: u64) -> History {
        let mut next = vec![usize::MAX; self.len()];
        let mut last = vec![usize::MAX; self.process_count()];
        for (at, next) in next.iter_mut().enumerate().rev() {
            let process = self.processes.get(at) as usize;
            *next = std::mem::replace(&mut last[process], at);
        }
        self.delay_completions(by_ns, |completion| next[completion])
    }

    /// Like [`History::answered_late`], but a completion may move past the next event of its
    /// process.
    pub fn answered_late_by_clocks(&self, by_ns: u64) -> History {
        self.delay_completions(by_ns, |_| usize::MAX)
    }

    /// Delays each completion by `by_ns`, but not past the event index that `limit` returns for it.
    fn delay_completions(&self, by_ns: u64, limit: impl Fn(usize) -> usize) -> History {
        let is_completion = |at: usize| self.kinds[at] != Kind::Invoke && self.partners[at] != NONE;
        // For each completion: the index of the event that it will precede, and its own index.
        let mut completions: Vec<(usize, usize)> = Vec::new();
        let mut after = 0;
        for at in (0..self.len()).filter(|&at| is_completion(at)) {
            let end = self.times.get(at).saturating_add(by_ns);
            while after < self.len() && self.times.get(after) <= end {
                after += 1;
            }
            completions.push((after.min(limit(at)), at));
        }
        completions.sort_unstable();
        let mut completions = completions.into_iter().peekable();
        let mut order = Vec::with_capacity(self.len());
        for at in 0..=self.len() {
            while let Some((_, completion)) = completions.next_if(|&(before, _)| before <= at) {
                order.push(completion);
            }
            if at < self.len() && !is_completion(at) {
                order.push(at);
            }
        }
        self.with_events_reordered(&order)
    }

    fn with_events_reordered(&self, order: &[usize]) -> History {
        let mut new_index = vec![NONE; order.len()];
        for (at, &event) in (0..).zip(order) {
            new_index[event] = at;
        }
        let narrow = |column: &IntColumn| {
            let mut sorted = IntColumn::default();
            order.iter().for_each(|&at| sorted.push(column.get(at)));
            sorted
        };
        let sparse = |column: &IdColumn| IdColumn::collect(order.iter().map(|&at| column.get(at)));
        let partner = |&at: &usize| match self.partners[at] {
            NONE => NONE,
            partner => new_index[partner as usize],
        };
        let recorded = |&at: &usize| self.event(at).recorded() as u32;
        History {
            harness: Default::default(),
            header: self.header.clone(),
            times: narrow(&self.times),
            kinds: order.iter().map(|&at| self.kinds[at]).collect(),
            fs: narrow(&self.fs),
            processes: narrow(&self.processes),
            nodes: sparse(&self.nodes),
            keys: sparse(&self.keys),
            packed: narrow(&self.packed),
            errors: sparse(&self.errors),
            partners: order.iter().map(partner).collect(),
            recorded: order.iter().map(recorded).collect(),
            function_names: self.function_names.clone(),
            process_names: self.process_names.clone(),
            node_names: self.node_names.clone(),
            key_values: self.key_values.clone(),
            error_names: self.error_names.clone(),
            values: self.values.clone(),
            damage: self.damage.clone(),
            is_imported: self.is_imported,
            fields: self.fields.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, Process};
    use serde_json::json;

    fn event(time: u64, process: u64, kind: Kind) -> Event {
        Event::new(time, Process::Number(process), kind, "write", json!(time)).with_key(process)
    }

    #[test]
    fn completions_move_after_nearby_invocations() {
        let history = History::from_iter([
            event(0, 1, Kind::Invoke),
            event(10, 1, Kind::Ok),
            event(10, 2, Kind::Invoke),
            event(12, 1, Kind::Invoke),
            event(13, 3, Kind::Invoke),
            event(20, 2, Kind::Fail),
        ]);
        let recorded = |history: &History| -> Vec<usize> {
            history.events().map(|event| event.recorded()).collect()
        };
        assert_eq!(recorded(&history), [0, 1, 2, 3, 4, 5]);
        assert_eq!(recorded(&history.answered_late(0)), [0, 2, 1, 3, 4, 5]);
        assert_eq!(recorded(&history.answered_late(3)), [0, 2, 1, 3, 4, 5]);
        let late = history.answered_late_by_clocks(3);
        assert_eq!(recorded(&late), [0, 2, 3, 4, 1, 5]);
        for event in late.events() {
            let before = history.event(event.recorded());
            assert_eq!(event.to_event(), before.to_event());
            let partner = event.partner().map(|partner| partner.recorded());
            assert_eq!(partner, before.partner().map(|partner| partner.index()));
        }
    }
}
