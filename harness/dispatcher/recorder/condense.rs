//! Checks the finished parts of register keys during a long run, and leaves those that are
//! linearizable out of the history that is checked at the end.
//!
//! A successful `write` that overlaps no other operation on its key fixes the key's state. The
//! operations from one such write to the next form a segment. A linearizable segment without an
//! indeterminate operation can be removed, or reduced to its first write and any other operations
//! that are linearizable with it: neither changes whether the history is linearizable. Segments are
//! reduced to samples, so that every kind of result at every server appears about once in each
//! period, and every much longer gap or latency is exact. So is every gap of a client, and of a key
//! since its first error.

mod segments;

use std::collections::{BTreeMap, HashMap, HashSet};

use checkers::Budget;
use checkers::linearizable::{self, models::Register};
use history::{Event, Header, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

use self::segments::{OpenKeys, Operation, Segmented};

/// The number of new events after which a batch is condensed.
const BATCH_EVENTS: usize = 100_000;
/// The longest time that a batch collects new events, in nanoseconds.
const BATCH_NS: u64 = 10_000_000_000;
/// The last events of a batch are kept. A fault ends a batch, and a stale read shows what was
/// written just before it.
const LAST_EVENTS_KEPT: usize = 500;
/// The search steps allowed for each event; a harder batch is left to the final check.
const STEPS_PER_EVENT: u64 = 20;

pub(super) struct Condenser {
    header: Header,
    period_ns: u64,
    batch: Vec<Event>,
    /// How many events at the start of the batch remain from the previous one. They get a second
    /// pass, because the segments at its end were not finished.
    carried: usize,
    /// The operations that are open at the start of the batch.
    open: OpenKeys,
    /// The keys that had an error. Sampling all keys would keep most of a run with many keys.
    failed_keys: HashSet<Value>,
}

/// What has samples of its own.
#[derive(PartialEq, Eq, Hash)]
enum Unit<'a> {
    Server(Option<&'a str>),
    Client(&'a Process),
    Key(&'a Value),
}

impl Condenser {
    pub fn new(header: Header, period_ns: u64) -> Condenser {
        Condenser {
            header,
            period_ns,
            batch: Vec::new(),
            carried: 0,
            open: OpenKeys::default(),
            failed_keys: HashSet::new(),
        }
    }

    /// Adds an event, and returns the events that are ready for the history.
    pub fn push(&mut self, event: &Event) -> Vec<Event> {
        self.batch.push(event.clone());
        if event
            .error
            .as_deref()
            .is_some_and(|error| !error.starts_with("mismatch"))
        {
            self.failed_keys.extend(event.key.clone());
        }
        let new = &self.batch[self.carried..];
        if event.process == Process::nemesis() || event.f == history::MEMBER_READ {
            self.take_all()
        } else if new.len() >= BATCH_EVENTS || event.time - new[0].time >= BATCH_NS {
            self.take_first(self.carried)
        } else {
            Vec::new()
        }
    }

    /// All remaining events that the history keeps.
    pub fn take_all(&mut self) -> Vec<Event> {
        self.take_first(self.batch.len())
    }

    /// Condenses the batch, and returns what remains of its first `count` events.
    fn take_first(&mut self, count: usize) -> Vec<Event> {
        let events = std::mem::take(&mut self.batch);
        let (mut ready, mut is_dropped) = (Vec::new(), vec![false; events.len()]);
        let dropped = self.find_redundant_operations(&events);
        // What cannot be verified by itself must not hold up the next batch.
        let count = dropped.as_ref().map_or(events.len(), |_| count);
        if let Some(dropped) = dropped.filter(|dropped| !dropped.is_empty()) {
            let is_ok = |op: &&Operation| events[op.completed].kind == Kind::Ok;
            let ok = dropped.iter().filter(is_ok).count();
            let mut functions: BTreeMap<&str, [u64; 2]> = BTreeMap::new();
            for op in &dropped {
                functions.entry(&events[op.invoked].f).or_default()[usize::from(!is_ok(&op))] += 1;
            }
            let counts = json!({ "ok": ok, "fail": dropped.len() - ok, "functions": functions });
            let (process, f) = (Process::observer(), checkers::CONDENSED);
            ready.push(Event::new(events[0].time, process, Kind::Info, f, counts));
            for op in dropped {
                (is_dropped[op.invoked], is_dropped[op.completed]) = (true, true);
            }
        }
        for (at, event) in events.into_iter().enumerate() {
            match (is_dropped[at], at < count) {
                (true, _) => {}
                (false, true) => ready.push(event),
                (false, false) => self.batch.push(event),
            }
        }
        ready.iter().for_each(|event| _ = self.open.advance(event));
        self.carried = self.batch.len();
        ready
    }

    /// The operations that the history does not need; `None` if a segment may not be linearizable.
    fn find_redundant_operations(&self, events: &[Event]) -> Option<Vec<Operation>> {
        let Segmented { ops, mut segments } = Segmented::of(events, self.open.clone());
        segments.retain(|segment| {
            segment.iter().all(|&op| {
                let at = ops[op].completed;
                events[at].kind != Kind::Info && at + LAST_EVENTS_KEPT < events.len()
            })
        });
        let is_linearizable =
            |selected: &[usize]| self.is_linearizable(events, selected.iter().map(|&op| ops[op]));
        if !segments.is_empty() && !is_linearizable(&segments.concat()) {
            return None;
        }
        let (is_sample, mut dropped) = (self.choose_samples(events, &ops), Vec::new());
        for segment in &segments {
            let samples = segment.iter().copied().filter(|&op| is_sample[op]);
            let kept = segments::with_sources(samples.collect(), segment, &ops, events);
            if kept.is_empty() || is_linearizable(&kept) {
                let others = segment.iter().filter(|op| !kept.contains(op));
                dropped.extend(others.map(|&op| ops[op]));
            }
        }
        Some(dropped)
    }

    /// Whether each operation is needed to measure progress, gaps and latencies.
    fn choose_samples(&self, events: &[Event], ops: &[Operation]) -> Vec<bool> {
        let mut is_sample = vec![false; ops.len()];
        // For each kind of result: when one was last sampled, and its latest operation.
        let mut kinds = HashMap::new();
        for (at, op) in ops.iter().enumerate() {
            let (begin, end) = (&events[op.invoked], &events[op.completed]);
            let code = end.error.as_deref().and_then(|it| it.split(':').next());
            is_sample[at] = end.time - begin.time >= self.period_ns
                || !matches!(end.process, Process::Number(_));
            let key = end
                .key
                .as_ref()
                .filter(|key| self.failed_keys.contains(key));
            let units = [
                Unit::Server(end.node.as_deref()),
                Unit::Client(&end.process),
            ];
            for unit in units.into_iter().chain(key.map(Unit::Key)) {
                let (sampled_ns, previous) = kinds
                    .entry((&end.f, unit, end.kind, code))
                    .or_insert((None::<u64>, at));
                is_sample[*previous] |=
                    end.time - events[ops[*previous].completed].time >= self.period_ns;
                is_sample[at] |= sampled_ns.is_none_or(|ns| end.time - ns >= self.period_ns);
                if is_sample[at] {
                    *sampled_ns = Some(end.time);
                }
                *previous = at;
            }
        }
        for (_, last) in kinds.into_values() {
            is_sample[last] = true;
        }
        is_sample
    }

    fn is_linearizable(&self, events: &[Event], ops: impl Iterator<Item = Operation>) -> bool {
        let mut selected = Vec::from_iter(ops.flat_map(|op| [op.invoked, op.completed]));
        selected.sort_unstable();
        let mut builder = HistoryBuilder::new(self.header.clone());
        if !selected.iter().all(|&at| builder.push(&events[at]).is_ok()) {
            return false;
        }
        let steps = STEPS_PER_EVENT * selected.len() as u64;
        let budget = Budget::new(steps, Budget::DEFAULT_BYTES).on_threads(1);
        linearizable::is_linearizable::<Register>(&builder.finish(), &budget) == Some(true)
    }
}

#[cfg(test)]
mod tests {
    use history::History;

    use workloads::random::Seed;

    use super::*;

    const PERIOD_NS: u64 = 2_000;

    /// A run on two registers, with timeouts and an outage. With `is_broken`, one read is stale.
    fn simulated_events(seed: u64, is_broken: bool) -> Vec<Event> {
        let (mut random, mut events) = (Seed::new(seed).stream(), Vec::new());
        let mut values = [vec![Value::Null], vec![Value::Null]];
        let mut threads: [(u64, Option<Event>); 3] = [(0, None), (1, None), (2, None)];
        let mut stale_at = is_broken.then(|| 5_000 + random.below(20_000));
        for step in 0..30_000 {
            let time = step + if step > 15_000 { 5 * PERIOD_NS } else { 0 };
            let (process, open) = &mut threads[random.below(3) as usize];
            let Some(mut event) = open.take() else {
                let key = random.below(2);
                let (f, value) = match (random.below(3), values[key as usize].last()) {
                    (0, Some(old)) if !old.is_null() => ("cas", json!([old, step])),
                    (1, _) => ("write", json!(step)),
                    _ => ("read", Value::Null),
                };
                let event = Event::new(time, Process::Number(*process), Kind::Invoke, f, value);
                *open = Some(event.with_key(key));
                events.extend(open.clone());
                continue;
            };
            let written = &mut values[usize::from(event.key == Some(json!(1)))];
            (event.time, event.kind) = (time, Kind::Ok);
            if event.f == "read" {
                let age = stale_at.take_if(|at| *at <= step).map_or(1, |_| 30);
                event.value = written[written.len() - age].clone();
            } else if event.f == "cas" && written.last() == Some(&event.value[0]) {
                written.push(event.value[1].clone());
            } else if event.f == "cas" {
                (event.kind, event.error) = (Kind::Fail, Some("mismatch".to_owned()));
            } else if random.chance(0.002) {
                (event.kind, *process) = (Kind::Info, *process + 3);
                event.error = Some("timeout".to_owned());
                written.extend(random.chance(0.5).then(|| event.value.clone()));
            } else {
                written.push(event.value.clone());
            }
            events.push(event);
        }
        events
    }

    fn condensed(events: &[Event]) -> History {
        let header = Header::new("register", &[]);
        let mut condenser = Condenser::new(header.clone(), PERIOD_NS);
        let (mut builder, mut kept) = (HistoryBuilder::new(header), Vec::new());
        for batch in events.chunks(9_001) {
            kept.extend(batch.iter().flat_map(|event| condenser.push(event)));
            kept.extend(condenser.take_first(condenser.carried));
        }
        for event in kept.iter().chain(&condenser.take_all()) {
            builder.push(event).unwrap();
        }
        builder.finish()
    }

    #[test]
    fn condensing_keeps_the_verdict_the_counts_and_the_gaps() {
        for (seed, is_broken) in (0..20).map(|seed| (seed, seed % 2 == 1)) {
            let events = simulated_events(seed, is_broken);
            let history = condensed(&events);
            let found = linearizable::is_linearizable::<Register>(&history, &Budget::unlimited());
            assert_eq!(found, Some(!is_broken), "seed {seed}");
            assert!(is_broken || history.len() < events.len() / 4, "seed {seed}");

            let coverage = checkers::find("coverage").unwrap();
            let counted = coverage.check(&history, &Budget::unlimited()).counted("ok");
            let ok = || events.iter().filter(|event| event.kind == Kind::Ok);
            assert_eq!(counted, Some(ok().count() as u64));

            let long_gaps = |times: Vec<u64>| {
                let gaps = times.windows(2).map(|pair| (pair[0], pair[1]));
                Vec::from_iter(gaps.filter(|(from, to)| to - from > 4 * PERIOD_NS))
            };
            let kept = history.events().filter(|event| event.kind() == Kind::Ok);
            let expected = long_gaps(ok().map(|event| event.time).collect());
            assert_eq!(expected.len(), 1);
            assert_eq!(long_gaps(kept.map(|it| it.time()).collect()), expected);
            for key in [0, 1] {
                let all = ok().filter(|it| it.key == Some(json!(key)));
                let kept = history.events().filter(|it| {
                    it.kind() == Kind::Ok && it.key().and_then(|key| key.as_u64()) == Some(key)
                });
                assert_eq!(
                    long_gaps(kept.map(|it| it.time()).collect()),
                    long_gaps(all.map(|it| it.time).collect()),
                    "key {key}"
                );
            }
        }
    }
}
