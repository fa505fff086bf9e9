//! An integer counter.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use history::Header;
use rustc_hash::FxHashMap;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};
use verdict::words;

use crate::model::{CounterexampleOp, Effect, Model, NEVER, RecordedOp, Shortcut, Timed};
use crate::ranks;

/// An integer counter.
pub struct Counter {
    initial: i64,
}

impl Model for Counter {
    const NAME: &'static str = "counter";
    const ABOUT: &'static str = "\
A number that starts at 0, or at the value of the parameter `initial`. `add` adds an integer, or 1
if it has no argument. `read` returns the number.";
    const METHOD: &'static str = "\
The fast algorithm applies if all additions have the same amount.";
    const PARAMS: &'static [Param] = &[params::INITIAL];

    /// The counter's value, wide enough that no sum overflows.
    type State = i128;
    type Op = CounterOp;

    fn of_header(header: &Header) -> Result<Counter, String> {
        let initial = header
            .params
            .get("initial")
            .filter(|value| !value.is_null());
        let initial = initial.map_or(Some(0), serde_json::Value::as_i64);
        let initial = initial.ok_or("the parameter `initial` of a counter must be an integer")?;
        Ok(Counter { initial })
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        _: &mut Numbers,
    ) -> Result<Option<CounterOp>, String> {
        match recorded.f {
            "add" => {
                let by = if recorded.input.is_null() {
                    Some(1)
                } else {
                    recorded.input.as_i64()
                };
                let by = by.ok_or("its argument is not an integer")?;
                Ok((by != 0 && !recorded.failed()).then_some(CounterOp::Add(by)))
            }
            "read" | "final-read" => match recorded.output() {
                None => Ok(None),
                Some(value) => {
                    let value = value.as_i64().ok_or("its result is not an integer")?;
                    Ok(Some(CounterOp::Read(value)))
                }
            },
            _ => recorded.unknown("`add` and `read`"),
        }
    }

    fn observes(&self, op: &Self::Op) -> bool {
        matches!(op, CounterOp::Read(_))
    }

    fn initial(&self) -> i128 {
        self.initial.into()
    }

    fn effect(&self, op: &CounterOp) -> Effect<i128> {
        match *op {
            CounterOp::Add(_) => Effect::Any,
            CounterOp::Read(value) => Effect::Observes(value.into()),
        }
    }

    fn step(&self, &state: &i128, op: &CounterOp) -> Option<i128> {
        match *op {
            CounterOp::Add(by) => Some(state + i128::from(by)),
            CounterOp::Read(value) => (state == i128::from(value)).then_some(state),
        }
    }

    fn commutes(&self, a: &CounterOp, b: &CounterOp) -> bool {
        matches!((a, b), (CounterOp::Add(_), CounterOp::Add(_)))
    }

    fn shortcut(&self, ops: &[Timed<CounterOp>]) -> Shortcut {
        let mut added = ops.iter().filter_map(|timed| match timed.op {
            CounterOp::Add(by) => Some(by),
            CounterOp::Read(_) => None,
        });
        let by = added.next().unwrap_or(1);
        if added.all(|other| other == by) {
            return first_unlinearizable_op(ops, self.initial, by)
                .map_or(Shortcut::Linearizable, Shortcut::At);
        }
        first_out_of_bounds_read(ops, self.initial).map_or(Shortcut::None, Shortcut::At)
    }

    fn why(&self, ops: &[CounterexampleOp<CounterOp>], _: &[Timed<CounterOp>]) -> Option<String> {
        let (last, others) = ops.split_last()?;
        let others: Vec<&str> = others.iter().map(|shown| shown.words.as_str()).collect();
        Some(if others.is_empty() {
            format!(
                "{} is not a possible sum of the increments up to that point",
                last.words
            )
        } else {
            format!(
                "{} is inconsistent with {}",
                last.words,
                words::all_of(&others)
            )
        })
    }
}

/// An operation on a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CounterOp {
    /// Adds this amount.
    Add(i64),
    /// A read that returned this value.
    Read(i64),
}

/// The first operation, in completion order, that cannot be linearized when all increments equal
/// `increment`. Increments take effect as late as possible, and a pending read matches as soon as
/// the counter has its value.
fn first_unlinearizable_op(
    ops: &[Timed<CounterOp>],
    initial: i64,
    increment: i64,
) -> Option<usize> {
    let seen = |value: i64| {
        let difference = i128::from(value) - i128::from(initial);
        (difference % i128::from(increment) == 0).then_some(difference / i128::from(increment))
    };
    let mut count: i128 = 0;
    let mut happened = vec![false; ops.len()];
    let mut open = BinaryHeap::new();
    // Pending reads, by the number of increments that they observed.
    let mut waiting: FxHashMap<i128, Vec<usize>> = FxHashMap::default();
    let mut calls = ops.iter().enumerate().peekable();
    for (ret, index) in ranks::completion_order(ops) {
        let index = index as usize;
        while let Some((called, timed)) = calls.next_if(|(_, timed)| timed.call < ret) {
            match timed.op {
                CounterOp::Add(_) => open.push(Reverse((timed.ret, called))),
                CounterOp::Read(value) => match seen(value) {
                    Some(seen) if seen == count => happened[called] = true,
                    Some(seen) => waiting.entry(seen).or_default().push(called),
                    None => {}
                },
            }
        }
        if happened[index] {
            continue;
        }
        let until = match ops[index].op {
            CounterOp::Add(_) => {
                happened[index] = true;
                count += 1;
                for read in waiting.remove(&count).into_iter().flatten() {
                    happened[read] = true;
                }
                continue;
            }
            CounterOp::Read(value) => seen(value).filter(|&seen| seen > count),
        };
        let Some(until) = until else {
            return Some(index);
        };
        while count < until {
            let next = std::iter::from_fn(|| open.pop())
                .map(|Reverse((_, add))| add)
                .find(|&add: &usize| !happened[add]);
            let Some(add) = next else { return Some(index) };
            happened[add] = true;
            count += 1;
            for read in waiting.remove(&count).into_iter().flatten() {
                happened[read] = true;
            }
        }
    }
    None
}

/// The first read, in completion order, whose value is outside the bounds given by the definite and
/// the possible increments.
fn first_out_of_bounds_read(ops: &[Timed<CounterOp>], initial: i64) -> Option<usize> {
    let sums = |mut ranks: Vec<(u32, i64)>| {
        ranks.sort_unstable();
        let mut sum: (i128, i128) = (0, 0);
        let summed = ranks.into_iter().map(move |(rank, by)| {
            sum.0 += i128::from(by.max(0));
            sum.1 += i128::from(by.min(0));
            (rank, sum)
        });
        summed.collect::<Vec<(u32, (i128, i128))>>()
    };
    let adds = |rank: fn(&Timed<CounterOp>) -> u32| {
        let added = ops.iter().filter_map(|timed| match timed.op {
            CounterOp::Add(by) => Some((rank(timed), by)),
            CounterOp::Read(_) => None,
        });
        sums(added.filter(|(rank, _)| *rank != NEVER).collect())
    };
    let before = |sums: &[(u32, (i128, i128))], end: u32| {
        let count = sums.partition_point(|&(rank, _)| rank < end);
        count.checked_sub(1).map_or((0, 0), |at| sums[at].1)
    };
    let (recorded, over) = (adds(|timed| timed.call), adds(|timed| timed.ret));
    let returns = ranks::completion_order(ops);
    let wrong = returns.into_iter().find(|&(ret, index)| {
        let read = &ops[index as usize];
        let CounterOp::Read(value) = read.op else {
            return false;
        };
        let (may, must) = (before(&recorded, ret), before(&over, read.call));
        let value = i128::from(value) - i128::from(initial);
        value < must.0 + may.1 || value > may.0 + must.1
    });
    wrong.map(|(_, index)| index as usize)
}
