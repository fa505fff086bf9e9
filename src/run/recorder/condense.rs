//! Checks the finished parts of register keys during a long run, and leaves those that are
//! linearizable out of the history that is checked at the end.
//!
//! A successful `write` that overlaps no other operation on its key fixes the key's state. The
//! operations from one such write to the next form a segment. Removing a segment that is
//! linearizable and has no indeterminate operation does not change whether the history is
//! linearizable. Segments are also kept as samples, so that every kind of result at every server
//! appears once in each period, and every longer gap or latency is exact.

use std::collections::HashMap;

use checkers::Budget;
use checkers::linearizable::{self, models::Register};
use history::{Event, Header, HistoryBuilder, Kind, Process};
use serde_json::{Value, json};

/// The number of events after which a batch is condensed.
const BATCH_EVENTS: usize = 100_000;
/// The longest time that an event waits for its batch, in nanoseconds.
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
    /// The key of each process's open operation.
    open: HashMap<Process, Option<Value>>,
}

#[derive(Default)]
struct Segment {
    /// Whether it begins and ends in this batch.
    is_closed: bool,
    is_kept: bool,
}

#[derive(Default)]
struct KeyState {
    open: usize,
    /// The current segment, if it began in this batch.
    segment: Option<usize>,
    /// The invocation of the write that has had the key to itself so far.
    lone_write: Option<usize>,
}

/// The operations of a batch that began and ended in it, and their segments.
struct Segmented {
    /// The indices of each operation's events, and its segment.
    ops: Vec<([usize; 2], Option<usize>)>,
    segments: Vec<Segment>,
}

impl Condenser {
    pub fn new(header: Header, period_ns: u64) -> Condenser {
        Condenser {
            header,
            period_ns,
            batch: Vec::new(),
            open: HashMap::new(),
        }
    }

    /// Adds an event. Returns whether the batch should be taken now.
    pub fn push(&mut self, event: &Event) -> bool {
        self.batch.push(event.clone());
        self.batch.len() >= BATCH_EVENTS
            || event.time - self.batch[0].time >= BATCH_NS
            || event.process == Process::nemesis()
            || event.f == history::MEMBER_READ
    }

    /// The events of the batch that the history keeps, with a count of the others.
    pub fn take_batch(&mut self) -> Vec<Event> {
        let mut events = std::mem::take(&mut self.batch);
        let mut segmented = self.split_into_segments(&events);
        let is_sample = self.keep_samples(&events, &mut segmented);
        let mut is_dropped = vec![false; events.len()];
        let (mut ok, mut fail) = (0_u64, 0_u64);
        for (&(both, segment), is_sample) in segmented.ops.iter().zip(is_sample) {
            let segment = segment.map(|at| &segmented.segments[at]);
            if !is_sample && segment.is_some_and(|it| it.is_closed && !it.is_kept) {
                both.into_iter().for_each(|at| is_dropped[at] = true);
                *[&mut fail, &mut ok][usize::from(events[both[1]].kind == Kind::Ok)] += 1;
            }
        }
        let dropped = events.iter().zip(&is_dropped).filter(|it| *it.1);
        if ok == 0 || !self.is_linearizable(dropped.map(|it| it.0), events.len()) {
            return events;
        }
        let (time, counts) = (events[0].time, json!({ "ok": ok, "fail": fail }));
        let summary = Event::new(
            time,
            Process::observer(),
            Kind::Info,
            checkers::CONDENSED,
            counts,
        );
        let mut is_dropped = is_dropped.into_iter();
        events.retain(|_| is_dropped.next() != Some(true));
        events.insert(0, summary);
        events
    }

    fn split_into_segments(&mut self, events: &[Event]) -> Segmented {
        let mut keys: HashMap<Option<Value>, KeyState> = HashMap::new();
        for key in self.open.values() {
            keys.entry(key.clone()).or_default().open += 1;
        }
        let mut invocations: HashMap<&Process, usize> = HashMap::new();
        let (mut ops, mut segments) = (Vec::new(), Vec::<Segment>::new());
        for (at, event) in events.iter().enumerate() {
            if event.kind == Kind::Invoke {
                self.open.insert(event.process.clone(), event.key.clone());
                invocations.insert(&event.process, at);
                let key = keys.entry(event.key.clone()).or_default();
                key.lone_write = (key.open == 0 && event.f == "write").then_some(at);
                key.open += 1;
                continue;
            }
            let invoked = invocations.get(&event.process).copied();
            // An unsolicited event of a client does not complete its operation.
            if invoked.is_some_and(|invoked| events[invoked].f != event.f) {
                continue;
            }
            let Some(key) = self.open.remove(&event.process) else {
                continue;
            };
            invocations.remove(&event.process);
            let key = keys.entry(key).or_default();
            key.open -= 1;
            if event.kind == Kind::Ok && invoked.is_some() && key.lone_write == invoked {
                if let Some(previous) = key.segment.replace(segments.len()) {
                    segments[previous].is_closed = true;
                }
                segments.push(Segment::default());
            }
            ops.extend(invoked.map(|invoked| ([invoked, at], key.segment)));
        }
        Segmented { ops, segments }
    }

    /// Keeps the segments that have a needed operation. Returns whether each operation is needed; one
    /// that failed had no effect, and is kept without its segment.
    fn keep_samples(&self, events: &[Event], segmented: &mut Segmented) -> Vec<bool> {
        let Segmented { ops, segments } = segmented;
        let mut is_needed = vec![false; ops.len()];
        let mut need = |op: usize, segments: &mut [Segment]| {
            is_needed[op] = true;
            if let ([_, end], Some(segment)) = ops[op] {
                segments[segment].is_kept |= events[end].kind != Kind::Fail;
            }
        };
        // For each kind of result: when one was last kept, and its latest operation.
        let mut kinds = HashMap::new();
        for (op, &([invoked, completed], segment)) in ops.iter().enumerate() {
            let (begin, end) = (&events[invoked], &events[completed]);
            let code = end.error.as_deref().and_then(|it| it.split(':').next());
            let kind = (&end.f, &end.node, end.kind, code);
            let (kept_ns, previous) = kinds.entry(kind).or_insert((None::<u64>, op));
            if end.time - events[ops[*previous].0[1]].time >= self.period_ns {
                need(*previous, segments);
            }
            let is_due = kept_ns.is_none_or(|ns| end.time - ns >= self.period_ns);
            let is_unusual = end.kind == Kind::Info
                || end.time - begin.time >= self.period_ns
                || !matches!(end.process, Process::Number(_))
                || completed + LAST_EVENTS_KEPT >= events.len();
            if is_due || is_unusual {
                need(op, segments);
            }
            if is_due || is_unusual || segment.is_none_or(|at| segments[at].is_kept) {
                *kept_ns = Some(end.time);
            }
            *previous = op;
        }
        for (_, last) in kinds.into_values() {
            need(last, segments);
        }
        is_needed
    }

    fn is_linearizable<'a>(&self, events: impl Iterator<Item = &'a Event>, count: usize) -> bool {
        let mut builder = HistoryBuilder::new(self.header.clone());
        for event in events {
            if builder.push(event).is_err() {
                return false;
            }
        }
        let budget = Budget::new(STEPS_PER_EVENT * count as u64, Budget::DEFAULT_BYTES);
        let history = builder.finish();
        linearizable::is_linearizable::<Register>(&history, &budget.on_threads(1)) == Some(true)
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
                let (f, value) = [("read", json!(null)), ("write", json!(step))]
                    [random.below(2) as usize]
                    .clone();
                let event = Event::new(time, Process::Number(*process), Kind::Invoke, f, value);
                *open = Some(event.with_key(random.below(2)));
                events.extend(open.clone());
                continue;
            };
            let written = &mut values[usize::from(event.key == Some(json!(1)))];
            (event.time, event.kind) = (time, Kind::Ok);
            if event.f == "read" {
                let age = stale_at.take_if(|at| *at <= step).map_or(1, |_| 30);
                event.value = written[written.len() - age].clone();
            } else if random.chance(0.002) {
                (event.kind, *process) = (Kind::Info, *process + 3);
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
        let mut builder = HistoryBuilder::new(header);
        for batch in events.chunks(9_001) {
            batch.iter().for_each(|event| _ = condenser.push(event));
            for kept in condenser.take_batch() {
                builder.push(&kept).unwrap();
            }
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
                Vec::from_iter(gaps.filter(|(from, to)| to - from > 2 * PERIOD_NS))
            };
            let kept = history.events().filter(|event| event.kind() == Kind::Ok);
            let expected = long_gaps(ok().map(|event| event.time).collect());
            assert_eq!(expected.len(), 1);
            assert_eq!(long_gaps(kept.map(|it| it.time()).collect()), expected);
        }
    }
}
